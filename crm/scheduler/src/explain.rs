//! Explains the placement of a resource in plain sentences.
//!
//! Facts come from the tables of a finished plan: the contributions to each score, and the conditions that
//! block a node or an action. Decisive facts are found by experiment: each changeable fact is changed in a
//! copy of the model, which is then planned again. A change that alters the result is decisive, and the
//! smallest one is the remedy.

mod actions;
mod bans;
mod causes;
mod change;
mod facts;
mod search;
mod subject;
mod text;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cib_model::{Model, Str, Time, readable_score};
use cib_schema::similar;
use facts::Fact;
use search::Goal;
use serde::Serialize;
use subject::Subject;

use crate::actions::NO_NODE;
use crate::base::{ActionFlags, NodeIx, RscIx, Variant};
use crate::ordering::Ordered;
use crate::plan::Plan;
use crate::status::PlanFlags;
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
    /// Causes that prevent the resource from running or being managed on any node.
    pub causes: Vec<String>,
    /// Reasons for and against each node (or the one that was asked about).
    pub nodes: Vec<NodeExplanation>,
    /// The decisive facts: without any one of these the answer would differ.
    pub decisive: Vec<String>,
    /// Changes that would alter the answer, smallest first; each was verified by planning again.
    pub remedies: Vec<Remedy>,
    /// The planned actions on the resource, with their reasons.
    pub actions: Vec<ActionReason>,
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
    let plan = planned(model.clone(), now);
    let subject = Subject::find(&plan, resource).ok_or_else(|| Unknown::Resource {
        id: resource.to_owned(),
        known: similar(resource, plan.rscs.iter().map(|r| &*r.id)).map(str::to_owned),
    })?;
    let asked = match node {
        None => None,
        Some(name) => Some(plan.find_node(name).ok_or_else(|| Unknown::Node {
            id: name.to_owned(),
            known: similar(name, plan.nodes.iter().map(|n| &*n.name)).map(str::to_owned),
        })?),
    };
    Ok(Explainer { subject, asked }.explain(model, now))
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
        Some((plan[node].name.to_string(), facts::strongest(&plan, rsc, node)?))
    };
    let of = |id: &'a str| {
        let rsc = plan.find_rsc(id)?;
        // Skip the first fact, which only states that no instance is promoted.
        let promotion = causes::of_promotion(&plan, rsc).into_iter().skip(1);
        let causes = causes::of(&plan, rsc).into_iter().chain(promotion).map(|fact| fact.text);
        let nodes = plan.node_order.iter().filter_map(|node| against(rsc, *node));
        let full = plan.node_order.iter().filter(|node| facts::lacks_capacity(&plan, rsc, **node));
        let full = full.map(|node| plan[*node].name.to_string()).collect();
        Some((id, Obstacles { causes: causes.collect(), nodes: nodes.collect(), full }))
    };
    resources.into_iter().filter_map(of).collect()
}

/// Every action that a running cluster would execute for a CIB, with its reason.
pub fn explain_plan(model: &Arc<Model>, now: Time) -> Vec<ActionReason> {
    let plan = planned(model.clone(), now);
    actions::of_plan(&plan)
}

/// As [`explain_plan`], for an existing plan.
pub fn reasons(plan: &Plan) -> Vec<ActionReason> {
    actions::of_plan(plan.ordered())
}

/// Describes a plan's outcome for a resource and what limits it; for a clone instance, the outcome for the
/// clone. `None` if there is no such resource.
pub fn verdict(plan: &Plan, resource: &str) -> Option<String> {
    let plan = plan.ordered();
    let found = plan.find_rsc(resource)?;
    let outermost = plan.outermost(found);
    let rsc = if plan.is_clone(outermost) { outermost } else { found };
    let verdict = Subject::of(plan, rsc).verdict();
    let causes: Vec<String> = causes::of(plan, rsc).into_iter().map(|fact| fact.text).collect();
    Some(match causes.is_empty() {
        true => verdict,
        false => format!("{verdict} Reasons: {}", causes.join("; ")),
    })
}

/// The changes of a plan, one per line. Unlike Pacemaker's wording in [`Plan::summary`], this gives the
/// reason why a stopped resource has no node.
pub fn effects(plan: &Plan) -> Vec<String> {
    let ordered = plan.ordered();
    let changes = plan.summary().iter().map(|change| {
        let text = change.text.split_whitespace().collect::<Vec<_>>().join(" ");
        let rsc = change.resource.as_deref().and_then(|id| ordered.find_rsc(id));
        let node = change.from.as_deref().and_then(|name| ordered.find_node(name));
        match (rsc, node) {
            (Some(rsc), Some(node)) if change.reason.as_deref() == Some(NO_NODE) => {
                let why = facts::without_node(ordered, rsc, node);
                text.replace(&format!(" due to {NO_NODE}"), &format!(": {why}"))
            }
            _ => text,
        }
    });
    changes.collect()
}

fn planned(model: Arc<Model>, now: Time) -> Ordered {
    crate::schedule_model(model, now, PlanFlags::for_live_cluster(), 0).into_ordered()
}

struct Explainer<'a> {
    subject: Subject<'a>,
    asked: Option<NodeIx>,
}

impl Explainer<'_> {
    fn explain(&self, model: &Arc<Model>, now: Time) -> Explanation {
        let (subject, plan) = (&self.subject, self.subject.plan);
        let causes = causes::of_all(plan, &subject.parts);
        let promotion = causes::of_promotion(plan, subject.parts[0]);
        let wanted: Vec<NodeIx> = match self.asked {
            Some(node) => vec![node],
            None => plan.node_order.iter().rev().copied().collect(),
        };
        let mut changes = BTreeSet::new();
        let mut facts: Vec<Fact> = causes.iter().chain(&promotion).cloned().collect();
        let mut nodes = Vec::new();
        for node in &wanted {
            let own = facts::of_node(plan, subject.on(*node), *node);
            nodes.push(self.node(*node, &own));
            facts.extend(own);
        }
        // Facts about the nodes that were not asked about may be decisive too.
        for node in plan.node_order.iter().filter(|n| !wanted.contains(n)) {
            facts.extend(facts::of_node(plan, subject.on(*node), *node));
        }
        changes.extend(facts.iter().filter_map(|f| f.change.clone()));
        let goal = self.goal(&promotion);
        let found = search::search(subject, model, now, &goal, &changes);
        let mut decisive: Vec<String> = Vec::new();
        let mut to_sentence = BTreeSet::new();
        for fact in &facts {
            let decides = fact.change.as_ref().is_some_and(|c| found.single.contains(c));
            if decides && to_sentence.insert(fact.change.as_ref()) {
                decisive.push(fact.to_sentence(plan));
            }
        }
        let texts = |facts: &[Fact]| facts.iter().map(|f| f.text.clone()).collect::<Vec<_>>();
        let mut all = texts(&causes);
        all.extend(texts(&promotion));
        all.dedup();
        let mut explanation = Explanation {
            resource: subject.name.to_string(),
            node: self.asked.map(|n| plan[n].name.to_string()),
            verdict: self.verdict(),
            causes: all,
            nodes,
            decisive,
            remedies: found.remedies,
            actions: subject
                .parts
                .iter()
                .flat_map(|rsc| actions::of_resource(plan, *rsc))
                .collect(),
        };
        if explanation.decisive.is_empty()
            && let Some(text) = self.tie()
        {
            explanation.decisive.push(text);
        }
        explanation
    }

    /// The outcome that counts as a different answer.
    fn goal(&self, promotion: &[Fact]) -> Goal {
        let (chosen, runs) = (self.subject.places(), self.subject.runs_on());
        match self.asked {
            Some(node) if runs.contains(&node) => Goal::NotOn(node),
            Some(node) => Goal::On(node),
            None if !promotion.is_empty() => Goal::Promoted,
            None if runs.is_empty() => Goal::Somewhere,
            None => Goal::Otherwise(chosen),
        }
    }

    fn node(&self, node: NodeIx, facts: &[Fact]) -> NodeExplanation {
        let (subject, plan) = (&self.subject, self.subject.plan);
        let leaf = facts::leaf(plan, subject.on(node), node);
        let score = plan[leaf].allowed.score(node);
        let roles = facts::against_promotion(plan, leaf, node);
        NodeExplanation {
            name: plan[node].name.to_string(),
            score: score.map(readable_score).map(|s| s.to_string()),
            active: subject.active().contains(&node),
            chosen: subject.places().contains(&node),
            reasons: facts.iter().map(Fact::line).chain(roles).collect(),
        }
    }

    fn verdict(&self) -> String {
        let mut text = self.subject.verdict();
        if let Some(node) = self.asked.filter(|n| !self.subject.afterwards().contains(n)) {
            text.push_str(&format!(" It will not run on {}.", self.subject.plan[node].name));
        }
        text
    }

    /// The tie-break between equal scores.
    fn tie(&self) -> Option<String> {
        let plan = self.subject.plan;
        let leaf = facts::leaf(plan, self.subject.on(self.asked?), self.asked?);
        let chosen = plan[leaf].assigned_node()?;
        let asked = self.asked.filter(|n| *n != chosen)?;
        let row = &plan[leaf].allowed;
        (row.score(asked) == row.score(chosen) && plan.available(asked)).then(|| {
            format!(
                "Both nodes have the same score; {} is chosen because it has fewer resources or \
                 comes first.",
                plan[chosen].name
            )
        })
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
