//! Compares the agents' calls with earlier plans. This is stricter than the constraints, and only applies to runs
//! in which nothing changes or fails.
//!
//! - No graph has a cycle.
//! - If a plan orders one operation before another, and later plans still want both, the first has ended
//!   before the second begins. The first plan is the one that `crm_simulate` makes, which the specification
//!   cases check.
//! - A post-notification is sent if the operation that it reports has begun, and before the actions ordered
//!   after it.
//! - In the end the same resources are active, in the same roles, as in an undisturbed run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use cib_xml::{Doc, Node};
use crm_executor::Operation;
use crm_graph::{Action, ActionKind, Synapse, Transition};

use crate::replanning::cib::Active;
use crate::replanning::cluster::Run;

/// An operation or fencing action, independent of the plan that contains it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Step {
    pub(crate) resource: String,
    /// Such as `start`, `probe`, `post-promote` or `fence-on`.
    pub(crate) what: String,
    pub(crate) node: String,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} on {}", self.what, self.resource, self.node)
    }
}

impl Step {
    fn new<'a>(
        (resource, action, node): (&str, &str, &str),
        meta: impl Fn(&str) -> Option<&'a str>,
    ) -> Step {
        let meta = |name: &str| meta(&format!("CRM_meta_{name}")).unwrap_or("0");
        let what = match action {
            "monitor" if meta("interval") == "0" => "probe".to_owned(),
            "notify" => format!("{}-{}", meta("notify_type"), meta("notify_operation")),
            _ => action.to_owned(),
        };
        Step { resource: resource.to_owned(), what, node: node.to_owned() }
    }

    pub(crate) fn of(operation: &Operation, node: &str) -> Step {
        let meta = |name: &str| operation.params.iter().find(|p| p.0 == name).map(|p| &*p.1);
        Step::new((&operation.resource, &operation.action, node), meta)
    }

    pub(crate) fn fence(node: &str, action: &str) -> Step {
        Step { resource: "node".to_owned(), what: format!("fence-{action}"), node: node.to_owned() }
    }

    /// `None` for actions that change nothing but records, and for recurring monitors.
    fn planned(action: &Action) -> Option<Step> {
        let node = action.on_node.as_deref()?;
        match (action.kind, &*action.operation) {
            (ActionKind::Cluster, "stonith") => {
                Some(Step::fence(node, action.attribute("CRM_meta_stonith_action")?))
            }
            (ActionKind::Resource, name) if !matches!(name, "cancel" | "delete") => {
                let named = (&*action.resource.as_ref()?.id, name, node);
                Some(Step::new(named, |name| action.attribute(name)))
                    .filter(|s| s.what != "monitor")
            }
            _ => None,
        }
    }

    fn is_notification(&self) -> bool {
        self.what.starts_with("pre-") || self.what.starts_with("post-")
    }

    fn is_fence(&self) -> bool {
        matches!(&*self.what, "fence-off" | "fence-reboot")
    }

    /// Whether this is a post-notification about `other`.
    fn reports(&self, other: &Step) -> bool {
        self.resource == other.resource && self.what.strip_prefix("post-") == Some(&other.what)
    }

    fn is_active(&self, active: &Active) -> bool {
        active.contains_key(&(self.resource.clone(), self.node.clone()))
    }
}

#[derive(Default)]
pub(crate) struct Checker {
    pub(crate) steps: Vec<Step>,
    /// The clone of each cloned primitive.
    clones: BTreeMap<String, String>,
    in_flight: Vec<Step>,
    /// For each step that is still wanted, those that have to end first.
    waits_for: BTreeMap<Step, BTreeSet<Step>>,
    /// The post-notifications of the current plan.
    notifications: BTreeSet<Step>,
    /// Post-notifications whose operation has begun.
    owed: BTreeSet<Step>,
    /// Resources that a plan starts. For a remote node it means that notifications may find no connection.
    started: BTreeSet<String>,
    /// Resources that have been migrated live.
    migrated: BTreeSet<String>,
    faults: Vec<String>,
    log: Vec<String>,
}

impl Checker {
    pub(crate) fn new(cib: &Doc) -> Checker {
        let mut clones = BTreeMap::new();
        for clone in cib.root().descendants().filter(|element| element.name() == "clone") {
            let id = |element: Node<'_>| element.attr("id").unwrap_or_default().to_owned();
            let members = clone.descendants().filter(|element| element.name() == "primitive");
            clones.extend(members.map(|member| (id(member), id(clone))));
        }
        Checker { clones, ..Checker::default() }
    }

    pub(crate) fn note(&mut self, text: String) {
        self.log.push(text);
    }

    pub(crate) fn fail(&mut self, text: String) {
        self.note(format!("FAULT: {text}"));
        self.faults.push(text);
    }

    pub(crate) fn note_plan(&mut self, plan: &Transition) {
        let steps = plan.synapses.iter().filter_map(|synapse| Step::planned(&synapse.action));
        let names: Vec<String> = steps.map(|step| step.to_string()).collect();
        self.note(format!("plan {}: {}", plan.id, names.join(", ")));
        self.log.extend(plan.shortfalls.iter().map(|text| format!("warning: {text}")));
    }

    /// Called when the DC begins to execute a plan.
    pub(crate) fn planned(&mut self, plan: &Transition) {
        let graph = Graph::new(plan);
        // Plan 0 is never executed.
        let name = |a: &Action| format!("{}@{}", a.key, a.on_node.as_deref().unwrap_or_default());
        let cycle: Vec<String> = plan.in_cycles().into_iter().map(name).collect();
        if plan.id > 0 && !cycle.is_empty() {
            self.fail(format!("plan {} has a cycle: {}", plan.id, cycle.join(", ")));
        }
        let wanted: BTreeSet<&Step> = graph.steps.values().collect();
        self.note_plan(plan);
        let started = wanted.iter().filter(|step| step.what == "start");
        self.started.extend(started.map(|step| step.resource.clone()));
        self.waits_for.retain(|then, _| wanted.contains(then));
        for (then, firsts) in &mut self.waits_for {
            // The instances of an ordered clone may be numbered differently in each plan.
            let clone = self.clones.get(&then.resource);
            let is_sibling = |s: &Step| {
                s.node != then.node && clone.is_some() && self.clones.get(&s.resource) == clone
            };
            let is_peer =
                |s: &Step| s.what == then.what && (s.resource == then.resource || is_sibling(s));
            let is_due = |s: &Step| (wanted.contains(s) && !is_peer(s)) || self.owed.contains(s);
            // A later plan may drop a fencing action, or the operation that a pre-notification announces.
            let goes_on = |s: &Step| {
                self.in_flight.contains(s) && !s.is_fence() && !s.what.starts_with("pre-")
            };
            firsts.retain(|first| is_due(first) || goes_on(first));
        }
        for (id, then) in graph.steps.iter().filter(|(_, step)| !self.in_flight.contains(step)) {
            self.waits_for.entry(then.clone()).or_default().extend(graph.steps_before(*id));
        }
        let is_post = |step: &&Step| step.what.starts_with("post-");
        self.notifications = wanted.into_iter().filter(is_post).cloned().collect();
    }

    pub(crate) fn begins(&mut self, step: Step, active: &Active) {
        self.note(format!("  {step} begins"));
        let firsts = self.waits_for.remove(&step).unwrap_or_default();
        let cleans_up =
            |first: &Step| first.what == "stop" && self.migrated.contains(&first.resource);
        let counts = |first: &&Step| match first.is_notification() {
            true => self.can_be_sent(first, active),
            // Orderings after the probes of other resources only avoid needless work.
            false if first.what == "probe" => {
                first.resource == step.resource && !step.is_notification()
            }
            false => first.is_active(active) || !cleans_up(first),
        };
        if let Some(first) = firsts.iter().filter(|first| **first != step).find(counts) {
            self.fail(format!("{step} begins before the end of {first}"));
        }
        let is_stopping = |n: &Step| {
            let is_its = |s: &&Step| (&s.resource, &s.node) == (&n.resource, &n.node);
            self.in_flight.iter().filter(is_its).any(|s| s.what == "stop")
        };
        let stays = |n: &Step| n.is_active(active) && !is_stopping(n);
        let is_due = |n: &&Step| n.reports(&step) && (step.what == "start" || stays(n));
        self.owed.extend(self.notifications.iter().filter(is_due).cloned());
        if step.what == "migrate_from" {
            // The resource is then active on the target, and the stop on the source only cleans up.
            self.migrated.insert(step.resource.clone());
        } else if step.what == "start" {
            self.migrated.remove(&step.resource);
        } else if step.what == "stop" {
            self.owed.retain(|n| (&n.resource, &n.node) != (&step.resource, &step.node));
        }
        self.steps.push(step.clone());
        self.in_flight.push(step);
    }

    fn can_be_sent(&self, notification: &Step, active: &Active) -> bool {
        notification.is_active(active) && !self.started.contains(&notification.node)
    }

    pub(crate) fn ends(&mut self, step: &Step) {
        self.note(format!("  {step} ends"));
        let at = self.in_flight.iter().position(|known| known == step);
        self.in_flight.remove(at.unwrap());
        self.owed.remove(step);
        self.waits_for.values_mut().for_each(|firsts| _ = firsts.remove(step));
    }

    /// Returns the steps, the faults and the log.
    pub(crate) fn finish(mut self, active: &Active) -> (Vec<Step>, Vec<String>, Vec<String>) {
        if let Some(lost) = self.owed.iter().find(|step| self.can_be_sent(step, active)) {
            self.fail(format!("{lost} is never sent"));
        }
        (self.steps, self.faults, self.log)
    }
}

/// Compares a disturbed run with the undisturbed one. Nodes may differ: a resource that is between its stop and its
/// start has no stickiness, and nodes with equal scores are chosen by what runs there at the moment.
pub(crate) fn same_outcome(calm: &Run, disturbed: &Run) -> Option<String> {
    if !calm.converged {
        return None;
    }
    if !disturbed.converged {
        return Some("it does not converge".to_owned());
    }
    let counts = |run: &Run| {
        let mut counts: BTreeMap<(String, bool), usize> = BTreeMap::new();
        for ((resource, _), promoted) in &run.active {
            *counts.entry((cib_model::base_name(resource).to_owned(), *promoted)).or_default() += 1;
        }
        counts
    };
    let (planned, found) = (counts(calm), counts(disturbed));
    let differs = planned.keys().chain(found.keys()).find(|k| planned.get(k) != found.get(k))?;
    let role = if differs.1 { "promoted" } else { "active" };
    let count = |all: &BTreeMap<_, usize>| all.get(differs).copied().unwrap_or(0);
    Some(format!(
        "{} ends {role} {} times instead of {}",
        differs.0,
        count(&found),
        count(&planned)
    ))
}

struct Graph<'a> {
    synapses: BTreeMap<u32, &'a Synapse>,
    steps: BTreeMap<u32, Step>,
}

impl<'a> Graph<'a> {
    fn new(plan: &'a Transition) -> Graph<'a> {
        let synapses: BTreeMap<_, _> = plan.synapses.iter().map(|s| (s.action.id, s)).collect();
        let step = |(id, synapse): (&u32, &&Synapse)| Some((*id, Step::planned(&synapse.action)?));
        Graph { steps: synapses.iter().filter_map(step).collect(), synapses }
    }

    /// The steps that an action waits for, directly or through notifications and other actions that are not steps.
    fn steps_before(&self, id: u32) -> Vec<Step> {
        let (mut found, mut seen, mut todo) = (Vec::new(), BTreeSet::new(), vec![id]);
        while let Some(at) = todo.pop() {
            let inputs = self.synapses.get(&at).into_iter().flat_map(|synapse| &synapse.inputs);
            for input in inputs.filter(|input| seen.insert(**input)) {
                let step = self.steps.get(input);
                found.extend(step.cloned());
                todo.extend(step.is_none_or(Step::is_notification).then_some(input));
            }
        }
        found
    }
}
