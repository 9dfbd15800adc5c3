//! Explains the placement of a resource in plain sentences.
//!
//! Facts come from a plan that has kept the origin of each score, and of each blocked action. A fact about another
//! resource leads to that resource's facts, until they end at something that the user can change.
//!
//! Decisive facts are found by experiment: each changeable fact is changed in a copy of the model, which is then
//! planned again. A change that alters the result is decisive, and the smallest one is the remedy.

mod actions;
mod bans;
mod blockers;
mod causes;
mod change;
mod constraints;
mod fact;
mod failures;
mod nodes;
mod parts;
mod promotion;
mod question;
mod rules;
mod search;
mod subject;
mod text;
mod waits;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cib_model::{Model, Str, Time, readable_score};
use cib_schema::similar;
use serde::Serialize;

use self::causes::{Causes, Whose};
use self::fact::{Fact, sentences};
use self::question::{Findings, Goal};
use self::search::{Found, Search};
use self::subject::Subject;
use crate::actions::NO_NODE;
use crate::base::{ActionFlags, NodeIx, RscIx, Variant};
use crate::ordering::Ordered;
use crate::plan::Plan;
use crate::status::PlanFlags;
pub(crate) use blockers::commands_to_manage;
pub use change::Change;
pub use fact::Origin;
pub use text::action_lines;

/// The answer to "why is it (not) there?".
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Explanation {
    /// The resource that was asked about.
    pub resource: String,
    /// The node that was asked about, if any.
    pub node: Option<String>,
    /// The answer in a sentence or two.
    pub verdict: String,
    /// Why the resource does not run, is not promoted or is not managed, each followed by its own causes.
    pub causes: Vec<String>,
    /// Reasons for and against each node (or the one that was asked about).
    pub nodes: Vec<NodeExplanation>,
    /// The decisive facts: without any one of these the answer would differ.
    pub decisive: Vec<String>,
    /// Changes that would alter the answer, smallest first; each was verified by planning again.
    pub remedies: Vec<Remedy>,
    /// The planned actions on the resource, with their reasons.
    pub actions: Vec<ActionReason>,
    /// Whether the resource does not run or is not promoted: on the node that was asked about, or else anywhere.
    #[serde(skip)]
    pub shortfall: Option<Shortfall>,
    /// Where the causes come from, and the reasons against the nodes.
    #[serde(skip)]
    pub origins: BTreeSet<Origin>,
}

/// What a resource lacks after the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shortfall {
    /// It runs, but is not promoted.
    Unpromoted,
    /// A member of a group does not run, or a part of a bundle's replica.
    Incomplete,
    Stopped,
}

/// Reasons for and against one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeExplanation {
    pub name: String,
    /// The total score, `None` if the resource may not run there at all.
    pub score: Option<String>,
    /// Whether the resource is active there.
    pub active: bool,
    /// Whether the node was chosen.
    pub chosen: bool,
    /// The score's components, and any other condition that excludes the node.
    pub reasons: Vec<Line>,
}

/// One reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Line {
    /// The contribution to the score, if any.
    pub score: Option<String>,
    pub text: String,
}

/// A change that would alter the answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Remedy {
    /// The steps, all of which are needed.
    pub steps: Vec<Step>,
    /// The effect on the resource.
    pub result: String,
    /// Other resources that would move as well.
    pub follows: Vec<String>,
}

/// A step of a remedy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Step {
    /// Description of the step.
    pub text: String,
    /// The command to run, if there is one.
    pub command: Option<String>,
    #[serde(skip)]
    pub change: Change,
}

/// A planned action and its reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ActionReason {
    /// The action's key, as in the transition graph; includes the instance number for a clone instance.
    #[serde(skip)]
    pub key: String,
    /// The action and its resource.
    pub action: String,
    pub node: Option<String>,
    /// Whether the action is runnable.
    pub possible: bool,
    /// The reason why the action is planned, or why it is unrunnable.
    pub why: String,
}

/// The name is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unknown {
    /// No such resource.
    #[error("resource '{id}' does not exist{}", nearest(.known))]
    Resource {
        /// The name that was asked for.
        id: String,
        /// The most similar existing name.
        known: Option<String>,
    },
    /// No such node.
    #[error("node '{id}' does not exist{}", nearest(.known))]
    Node {
        /// The name that was asked for.
        id: String,
        /// The most similar existing name.
        known: Option<String>,
    },
}

fn nearest(known: &Option<String>) -> String {
    known.as_ref().map_or_else(String::new, |name| format!("; did you mean '{name}'?"))
}

/// Explains why a resource is where it is, or why it is (not) on `node`.
///
/// # Errors
/// If the CIB has no such resource or node.
pub fn explain(
    model: &Arc<Model>,
    now: Time,
    resource: &str,
    node: Option<&str>,
) -> Result<Explanation, Unknown> {
    Explainer::new(model, now).explain(resource, node)
}

/// The conditions that prevent a resource from running or being promoted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacles {
    /// Causes that apply on all nodes.
    pub causes: Vec<String>,
    /// Nodes, each with the strongest reason against it.
    pub nodes: Vec<(String, String)>,
    /// The nodes that lack the capacity for the resource.
    pub full: Vec<String>,
}

/// Finds the obstacles of each of these resources. Unlike [`explain`], this computes only one plan and tries
/// no changes. Unknown names are omitted.
pub fn obstacles<'a>(
    model: &Arc<Model>,
    now: Time,
    resources: impl IntoIterator<Item = &'a str>,
) -> BTreeMap<&'a str, Obstacles> {
    let plan = planned(model.clone(), now);
    let against = |rsc: RscIx, node: NodeIx| {
        Some((plan[node].name.to_string(), nodes::strongest(&plan, rsc, node)?))
    };
    let of = |id: &'a str| {
        let rsc = plan.find_rsc(id)?;
        let mut causes = Causes::new(&plan, &[rsc]);
        causes.blockers(rsc);
        if Subject::of(&plan, rsc).promoted().is_empty() {
            causes.unpromoted(rsc, None, Whose::Own);
        }
        let causes = sentences(&plan, &causes.into_facts());

        let nodes = plan.node_order.iter().filter_map(|node| against(rsc, *node));
        let full = plan.node_order.iter().filter(|node| nodes::lacks_capacity(&plan, rsc, **node));
        let full = full.map(|node| plan[*node].name.to_string()).collect();
        Some((id, Obstacles { causes, nodes: nodes.collect(), full }))
    };
    resources.into_iter().filter_map(of).collect()
}

/// Every action that a running cluster would execute for a CIB, with its reason.
pub fn explain_plan(model: &Arc<Model>, now: Time) -> Vec<ActionReason> {
    let plan = planned(model.clone(), now);
    actions::of_plan(&plan)
}

/// As [`explain_plan`], for an existing plan. Like [`verdict`] and [`effects`], this needs a plan that was made
/// with [`PlanFlags::keep_origins`].
pub fn reasons(plan: &Plan) -> Vec<ActionReason> {
    actions::of_plan(with_origins(plan))
}

/// Describes a plan's outcome for a resource and what limits it; for a clone instance, the outcome for the
/// clone. `None` if there is no such resource.
pub fn verdict(plan: &Plan, resource: &str) -> Option<String> {
    let plan = with_origins(plan);
    let found = plan.find_rsc(resource)?;
    let outermost = plan.outermost(found);
    let rsc = if plan.is_clone(outermost) { outermost } else { found };
    let verdict = Subject::of(plan, rsc).verdict();

    let mut causes = Causes::new(plan, &[rsc]);
    causes.blockers(rsc);
    let causes = sentences(plan, &causes.into_facts());
    Some(match causes.is_empty() {
        true => verdict,
        false => format!("{verdict} Reasons: {}", causes.join("; ")),
    })
}

/// The changes of a plan, one per line. Unlike Pacemaker's wording in [`Plan::summary`], this gives the
/// reason why a stopped resource has no node.
pub fn effects(plan: &Plan) -> Vec<String> {
    let ordered = with_origins(plan);
    let changes = plan.summary().iter().map(|change| {
        let text = change.text.split_whitespace().collect::<Vec<_>>().join(" ");
        let rsc = change.resource.as_deref().and_then(|id| ordered.find_rsc(id));
        let node = change.from.as_deref().and_then(|name| ordered.find_node(name));
        match (rsc, node) {
            (Some(rsc), Some(node)) if change.reason.as_deref() == Some(NO_NODE) => {
                let why = nodes::without_node(ordered, rsc, node);
                text.replace(&format!(" due to {NO_NODE}"), &format!(": {why}"))
            }
            _ => text,
        }
    });
    changes.collect()
}

fn with_origins(plan: &Plan) -> &Ordered {
    debug_assert!(plan.ordered().config.keep_origins, "the plan cannot be explained");
    plan.ordered()
}

fn planned(model: Arc<Model>, now: Time) -> Ordered {
    crate::schedule_model(model, now, PlanFlags::for_explanation(), 0).into_ordered()
}

/// Answers several questions about one CIB.
pub struct Explainer {
    plan: Ordered,
}

impl Explainer {
    pub fn new(model: &Arc<Model>, now: Time) -> Explainer {
        Explainer { plan: planned(model.clone(), now) }
    }

    /// See [`explain`].
    ///
    /// # Errors
    /// If the CIB has no such resource or node.
    pub fn explain(&self, resource: &str, node: Option<&str>) -> Result<Explanation, Unknown> {
        let (subject, asked) = self.look_up(resource, node)?;
        let goal = Goal::of(&subject, asked);
        let findings = Findings::new(&subject, asked);
        let found = Search { subject: &subject, goal: &goal }.run(&findings);
        Ok(answer(&subject, &goal, &findings, found))
    }

    /// As [`Explainer::explain`], without the decisive facts and the remedies, which take many more plans.
    ///
    /// # Errors
    /// If the CIB has no such resource or node.
    pub fn describe(&self, resource: &str, node: Option<&str>) -> Result<Explanation, Unknown> {
        let (subject, asked) = self.look_up(resource, node)?;
        let goal = Goal::of(&subject, asked);
        let findings = Findings::new(&subject, asked);
        Ok(answer(&subject, &goal, &findings, Found::default()))
    }

    fn look_up(
        &self,
        resource: &str,
        node: Option<&str>,
    ) -> Result<(Subject<'_>, Option<NodeIx>), Unknown> {
        let plan = &self.plan;
        let subject = Subject::find(plan, resource).ok_or_else(|| Unknown::Resource {
            id: resource.to_owned(),
            known: similar(resource, plan.rscs.iter().map(|r| &*r.id)).map(str::to_owned),
        })?;

        let Some(name) = node else { return Ok((subject, None)) };
        let asked = plan.find_node(name).ok_or_else(|| Unknown::Node {
            id: name.to_owned(),
            known: similar(name, plan.nodes.iter().map(|n| &*n.name)).map(str::to_owned),
        })?;
        Ok((subject, Some(asked)))
    }
}

fn answer(subject: &Subject<'_>, goal: &Goal, findings: &Findings, found: Found) -> Explanation {
    let (plan, asked) = (subject.plan, goal.node());

    let is_decisive = |fact: &&Fact| fact.change.as_ref().is_some_and(|c| found.single.contains(c));
    let mut decisive: Vec<&Fact> = findings.all().filter(is_decisive).collect();
    let mut causes: Vec<&Fact> = findings.causes.iter().collect();
    if decisive.is_empty() {
        let is_own_tie = |fact: &&Fact| fact.origin == Origin::Tie && fact.owner.is_none();
        (decisive, causes) = causes.into_iter().partition(is_own_tie);
    }

    let mut verdict = subject.verdict();
    match *goal {
        Goal::On(node) if !subject.afterwards().contains(&node) => {
            verdict += &format!(" It will not run on {}.", plan[node].name);
        }
        Goal::PromotedOn(node) if !subject.promoted().is_empty() => {
            verdict += &format!(" It will not be promoted on {}.", plan[node].name);
        }
        _ => {}
    }

    let wanted = findings.nodes.iter().filter(|(node, _)| asked.is_none_or(|asked| asked == *node));
    Explanation {
        resource: subject.name.to_string(),
        node: asked.map(|node| plan[node].name.to_string()),
        verdict,
        causes: sentences(plan, causes),
        nodes: wanted.map(|(node, facts)| node_explanation(subject, *node, facts)).collect(),
        decisive: sentences(plan, decisive),
        remedies: found.remedies,
        actions: subject.parts.iter().flat_map(|rsc| actions::of_resource(plan, *rsc)).collect(),
        shortfall: match goal {
            Goal::Somewhere | Goal::On(_) => Some(Shortfall::Stopped),
            Goal::Complete => Some(Shortfall::Incomplete),
            Goal::Promoted | Goal::PromotedOn(_) => Some(Shortfall::Unpromoted),
            Goal::NotOn(_) | Goal::Otherwise(_) => None,
        },
        origins: findings.against(asked).map(|fact| fact.origin.clone()).collect(),
    }
}

fn node_explanation(subject: &Subject<'_>, node: NodeIx, facts: &[Fact]) -> NodeExplanation {
    let plan = subject.plan;
    let rsc = subject.on(node);
    let score = plan[parts::leaf(plan, rsc, node)].allowed.score(node);
    let mut reasons: Vec<Line> = facts.iter().map(Fact::line).collect();

    // The reasons against a promotion are not part of the node's score.
    let instances = promotion::instances(plan, rsc, Some(node)).into_iter();
    for fact in instances.flat_map(|instance| promotion::against(plan, instance)) {
        let score =
            fact.score.map(|score| format!(" {}", readable_score(score))).unwrap_or_default();
        let line = Line { score: None, text: format!("for promotion{score}: {}", fact.text) };
        if fact.is_against() && !facts.contains(&fact) && !reasons.contains(&line) {
            reasons.push(line);
        }
    }

    NodeExplanation {
        name: plan[node].name.to_string(),
        score: score.map(|score| readable_score(score).to_string()),
        active: subject.active().contains(&node),
        chosen: subject.places().contains(&node),
        reasons,
    }
}

/// The primitives that a resource consists of; for a bundle, its containers.
fn primitives(plan: &Ordered, rsc: RscIx) -> Vec<RscIx> {
    let r = &plan[rsc];
    match r.variant {
        Variant::Primitive => vec![rsc],
        Variant::Bundle => r.bundle.replicas.iter().map(|replica| replica.container).collect(),
        _ => r.children.iter().flat_map(|c| primitives(plan, *c)).collect(),
    }
}

fn collect(plan: &Ordered, rsc: RscIx, of: impl Fn(RscIx) -> Vec<NodeIx>) -> Vec<NodeIx> {
    by_name(plan, primitives(plan, rsc).into_iter().flat_map(of).collect())
}

fn by_name(plan: &Ordered, mut nodes: Vec<NodeIx>) -> Vec<NodeIx> {
    nodes.sort_by(|a, b| plan[*a].name.cmp(&plan[*b].name));
    nodes.dedup();
    nodes
}

/// The nodes where a resource is currently active.
fn active(plan: &Ordered, rsc: RscIx) -> Vec<NodeIx> {
    collect(plan, rsc, |p| plan[p].active.clone())
}

/// The nodes that a resource was assigned to, whether or not it can start there.
fn places(plan: &Ordered, rsc: RscIx) -> Vec<NodeIx> {
    collect(plan, rsc, |p| plan[p].assigned_node().into_iter().collect())
}

fn same(a: &[NodeIx], b: &[NodeIx]) -> bool {
    a.len() == b.len() && a.iter().all(|n| b.contains(n))
}

fn names(plan: &Ordered, nodes: &[NodeIx]) -> String {
    let names: Vec<Str> = nodes.iter().map(|n| plan[*n].name.clone()).collect();
    match &names[..] {
        [] => "no node".to_owned(),
        [one] => one.to_string(),
        [most @ .., last] => format!("{} and {last}", most.join(", ")),
    }
}

/// Whether an action is in the plan, or would be if it were runnable.
fn is_needed(plan: &Ordered, action: crate::base::ActionIx) -> bool {
    !plan[action].is(ActionFlags::OPTIONAL)
}
