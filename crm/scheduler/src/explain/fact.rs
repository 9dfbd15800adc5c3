//! One statement of an explanation, with its origin and the change that would remove it.

use std::collections::BTreeMap;

use cib_model::{Str, readable_score};

use super::change::Change;
use super::{Line, by_name, names};
use crate::base::{ActionIx, NodeIx, RscIx};
use crate::ordering::Ordered;

/// What a statement comes from.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// The constraint whose element has this id.
    Constraint(Str),
    /// A cluster option, a meta-attribute, a capacity, or another part of the configuration.
    Setting,
    /// The state of a node, or of the partition.
    Node,
    /// A failed operation.
    Failure,
    /// An attribute that a resource agent sets.
    Agent,
    /// Another resource, on which this one depends without a constraint, as in a group.
    Resource,
    /// What the resource and the node are: a fence device does not run on a guest node, for example.
    Design,
    /// Work that ends by itself, so nothing needs a change.
    Progress,
    /// Two nodes have the same score.
    Tie,
    /// Background, which is no cause by itself.
    Context,
    /// No cause was found. That is a defect of Systole.
    Unknown,
}

/// A further question that a fact raises.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lead {
    /// Why does the resource, or a part of it, not run?
    Stopped(RscIx),
    /// Why is it not on this node?
    Absent(RscIx, NodeIx),
    /// Why is no instance promoted, or not that on this node?
    Unpromoted(RscIx, Option<NodeIx>),
    /// What does the dependent of a colocation have for or against this node?
    Preferences(RscIx, NodeIx),
    /// Why is the action not possible?
    Impossible(ActionIx),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Fact {
    /// The resource that the fact concerns, unless that is the explained one or the text names it.
    pub(super) owner: Option<Str>,
    /// The node that the fact concerns, if any.
    pub(super) node: Option<NodeIx>,
    /// The contribution to the score on that node.
    pub(super) score: Option<i32>,
    pub(super) text: String,
    pub(super) origin: Origin,
    /// The change that would remove the fact.
    pub(super) change: Option<Change>,
    pub(super) lead: Option<Lead>,
}

impl Fact {
    pub(super) fn new(origin: Origin, text: impl Into<String>) -> Fact {
        let text = text.into();
        Fact { owner: None, node: None, score: None, text, origin, change: None, lead: None }
    }

    /// A fact that removing a constraint would end.
    pub(super) fn of_constraint(id: &Str, text: String) -> Fact {
        Fact::new(Origin::Constraint(id.clone()), text).until(Change::RemoveConstraint(id.clone()))
    }

    pub(super) fn unknown() -> Fact {
        let text = "the cause was not found; please report this, with 'systole support-bundle'";
        Fact::new(Origin::Unknown, text)
    }

    pub(super) fn on(self, node: NodeIx) -> Fact {
        Fact { node: Some(node), ..self }
    }

    pub(super) fn scored(self, score: i32) -> Fact {
        Fact { score: Some(score), ..self }
    }

    pub(super) fn until(self, change: impl Into<Option<Change>>) -> Fact {
        Fact { change: change.into(), ..self }
    }

    pub(super) fn leading_to(self, lead: impl Into<Option<Lead>>) -> Fact {
        Fact { lead: lead.into(), ..self }
    }

    /// Whether the fact counts against its node.
    pub(super) fn is_against(&self) -> bool {
        self.score.is_none_or(|score| score < 0)
    }

    pub(super) fn is_cause(&self) -> bool {
        self.origin != Origin::Context
    }

    pub(super) fn line(&self) -> Line {
        let sign = |s: i32| {
            let text = readable_score(s).to_string();
            if s > 0 { format!("+{text}") } else { text }
        };
        Line { score: self.score.map(sign), text: self.text.clone() }
    }

    /// The fact without what differs between nodes that have it in common.
    fn statement(&self) -> Fact {
        Fact { node: None, change: None, lead: None, ..self.clone() }
    }

    fn sentence(&self, plan: &Ordered, nodes: Vec<NodeIx>) -> String {
        let text = match self.line() {
            Line { score: Some(score), text } => format!("{score}, {text}"),
            Line { score: None, text } => text,
        };
        let nodes = by_name(plan, nodes);
        match (&self.owner, nodes.is_empty()) {
            (None, true) => text,
            (None, false) => format!("{}: {text}", names(plan, &nodes)),
            (Some(owner), true) => format!("{owner}: {text}"),
            (Some(owner), false) => format!("{owner} on {}: {text}", names(plan, &nodes)),
        }
    }
}

/// Formats facts as sentences, with one for all nodes that have a fact in common.
pub(super) fn sentences<'a>(
    plan: &Ordered,
    facts: impl IntoIterator<Item = &'a Fact>,
) -> Vec<String> {
    let mut merged: Vec<(&Fact, Vec<NodeIx>)> = Vec::new();
    let mut positions = BTreeMap::new();
    for fact in facts {
        let at = *positions.entry(fact.statement()).or_insert(merged.len());
        if at == merged.len() {
            merged.push((fact, Vec::new()));
        }
        merged[at].1.extend(fact.node);
    }
    merged.into_iter().map(|(fact, nodes)| fact.sentence(plan, nodes)).collect()
}
