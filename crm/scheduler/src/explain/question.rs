//! A question about a resource, and the facts that a plan has about it.

use super::causes::{Causes, Whose};
use super::fact::{Fact, Origin};
use super::parts::left_behind;
use super::subject::{Subject, promotable};
use super::{nodes, promotion, same};
use crate::base::NodeIx;

/// The outcome that counts as a different answer. Node indices are the same in all plans of one configuration.
#[derive(Clone, Debug)]
pub(super) enum Goal {
    /// The resource runs on any node.
    Somewhere,
    /// The resource runs on this node.
    On(NodeIx),
    /// The resource does not run on this node.
    NotOn(NodeIx),
    /// The resource runs on a different set of nodes.
    Otherwise(Vec<NodeIx>),
    /// All members of a group run, or all parts of a bundle's replicas.
    Complete,
    /// An instance is promoted.
    Promoted,
    /// The instance on this node is promoted.
    PromotedOn(NodeIx),
}

impl Goal {
    /// The first thing that a resource lacks, on the node that was `asked` about or at all.
    pub(super) fn of(subject: &Subject<'_>, asked: Option<NodeIx>) -> Goal {
        let is_promotable = promotable(subject.plan, subject.parts[0]).is_some();
        let steps = match asked {
            Some(node) => {
                [Some(Goal::On(node)), is_promotable.then_some(Goal::PromotedOn(node)), None]
            }
            None => [
                Some(Goal::Somewhere),
                Some(Goal::Complete),
                is_promotable.then_some(Goal::Promoted),
            ],
        };

        let lacking = steps.into_iter().flatten().find(|goal| !goal.is_met(subject));
        lacking.unwrap_or_else(|| asked.map_or(Goal::Otherwise(subject.places()), Goal::NotOn))
    }

    pub(super) fn is_met(&self, subject: &Subject<'_>) -> bool {
        let (plan, runs) = (subject.plan, subject.runs_on());
        match self {
            Goal::Somewhere => !runs.is_empty(),
            Goal::On(node) => runs.contains(node),
            Goal::NotOn(node) => !runs.contains(node),
            Goal::Otherwise(nodes) => !same(&subject.places(), nodes),
            Goal::Complete => {
                !runs.is_empty()
                    && subject.parts.iter().all(|rsc| left_behind(plan, *rsc).is_empty())
            }
            Goal::Promoted => !subject.promoted().is_empty(),
            Goal::PromotedOn(node) => {
                let mut promoted = subject.promoted().into_iter();
                promoted.any(|at| at == *node || promotion::host(plan, at) == *node)
            }
        }
    }

    /// Whether to report remedies. A resource that runs as intended needs none.
    pub(super) fn needs_remedy(&self) -> bool {
        !matches!(self, Goal::NotOn(_) | Goal::Otherwise(_))
    }

    /// The node that was asked about.
    pub(super) fn node(&self) -> Option<NodeIx> {
        match self {
            Goal::On(node) | Goal::NotOn(node) | Goal::PromotedOn(node) => Some(*node),
            _ => None,
        }
    }
}

/// The facts about a resource.
pub(super) struct Findings {
    /// Why it lacks its goal, and the causes of that in turn.
    pub(super) causes: Vec<Fact>,
    /// The reasons for and against each node, in the order of the output.
    pub(super) nodes: Vec<(NodeIx, Vec<Fact>)>,
}

impl Findings {
    pub(super) fn new(subject: &Subject<'_>, asked: Option<NodeIx>) -> Findings {
        let plan = subject.plan;
        let all_nodes = || plan.node_order.iter().rev().copied();
        let mut causes = Causes::new(plan, &subject.parts);
        for &rsc in &subject.parts {
            causes.blockers(rsc);
        }

        let mut questions = Vec::new();
        if asked.is_some() || subject.runs_on().is_empty() {
            let wanted = all_nodes().filter(|node| asked.is_none_or(|asked| asked == *node));
            questions.extend(wanted.map(|node| (subject.on(node), node)));
        }
        // Other nodes do not matter for a resource that has one, and cannot start there.
        if asked.is_none() && !subject.places().is_empty() {
            questions.retain(|(_, node)| subject.places().contains(node));
        }
        causes.absent(&questions, Whose::Own);
        for &rsc in &subject.parts {
            causes.incomplete(rsc);
        }

        if let Some(clone) = promotable(plan, subject.parts[0]) {
            let is_none_promoted = subject.promoted().is_empty();
            if is_none_promoted && !subject.runs_on().is_empty() {
                let text = format!("no instance of {} can be promoted", plan[clone].def.id);
                causes.add(vec![Fact::new(Origin::Context, text)]);
            }
            if is_none_promoted || asked.is_some() {
                causes.unpromoted(clone, asked, Whose::Own);
            }
        }

        let nodes = all_nodes().map(|node| (node, nodes::facts(plan, subject.on(node), node)));
        Findings { causes: causes.into_facts(), nodes: nodes.collect() }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Fact> {
        self.causes.iter().chain(self.nodes.iter().flat_map(|(_, facts)| facts))
    }

    /// The causes, and what counts against one node or against all.
    pub(super) fn against(&self, node: Option<NodeIx>) -> impl Iterator<Item = &Fact> {
        let wanted = self.nodes.iter().filter(move |(at, _)| node.is_none_or(|node| node == *at));
        let against = wanted.flat_map(|(_, facts)| facts).filter(|fact| fact.is_against());
        self.causes.iter().chain(against)
    }
}
