//! The calls of a scenario as text, step by step.
//!
//! Calls are listed for each resource and node, so the order of independent ones does not matter. A
//! recurring monitor is listed when it begins, or when its result or its environment changes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::time::Duration;

use cib_xml::Doc;

use crate::call::Normal;
use crate::scenario::Step;
use crate::{Call, Outcome, Scenario};

pub(crate) struct Transcript {
    suffix: String,
    unordered: bool,
    text: String,
    /// The calls of this step.
    calls: Vec<Call>,
    /// The last call of each recurring monitor, by resource, node and interval.
    monitors: BTreeMap<(String, String, String), Normal>,
    /// The nodes on which each monitor has run since [`Transcript::watch_monitors`].
    watched: BTreeMap<String, BTreeSet<String>>,
}

impl Transcript {
    pub(crate) fn new(scenario: &Scenario) -> Transcript {
        let (text, calls, monitors, watched) = Default::default();
        let (suffix, unordered) = (scenario.suffix.clone(), scenario.unordered);
        Transcript { suffix, unordered, text, calls, monitors, watched }
    }

    /// Adds calls. If any is not a repeated monitor, returns how long they may still run.
    pub(crate) fn add(&mut self, calls: Vec<Call>) -> Option<Duration> {
        let mut runs_for = None;
        for call in calls {
            let call = call.without_suffix(&self.suffix);
            // The placement of a fence device depends on earlier scenarios.
            if call.resource().starts_with("fence-") || self.repeats(&call) {
                continue;
            }
            let timeout =
                call.meta("timeout").parse().ok().filter(|_| call.outcome == Outcome::Hang);
            runs_for = runs_for.max(Some(Duration::from_millis(timeout.unwrap_or(0))));
            self.calls.push(call);
        }
        runs_for
    }

    fn repeats(&mut self, call: &Call) -> bool {
        let (resource, node) = (call.resource().to_owned(), call.node.clone());
        let Some(interval) = call.interval() else {
            if !matches!(call.action.as_str(), "notify" | "alert") {
                self.monitors.retain(|key, _| (&key.0, &key.1) != (&resource, &node));
            }
            return false;
        };
        self.watched.entry(format!("{resource}/{interval}")).or_default().insert(node.clone());
        let normal = call.normal();
        self.monitors.insert((resource, node, interval.to_owned()), normal.clone()) == Some(normal)
    }

    /// Starts recording which monitors still recur.
    pub(crate) fn watch_monitors(&mut self) {
        self.watched.clear();
    }

    pub(crate) fn end_step(&mut self, step: &Step, settled: bool, fenced: &[String], cib: &str) {
        let (alerts, calls): (Vec<_>, Vec<_>) = self.calls.drain(..).partition(Call::is_alert);
        let mut lines = Vec::new();
        if !step.silent {
            lines.extend(by_resource("", &calls));
            lines.extend(by_resource("alerts ", &in_sequence(alerts)));
            lines.extend(order(&calls).filter(|_| !self.unordered));
        }
        if !fenced.is_empty() {
            lines.push(format!("fenced: {}", fenced.join(" ")));
        }
        let monitors =
            self.watched.iter().map(|(name, nodes)| format!("{name} on {}", join(nodes)));
        let monitors: Vec<String> = monitors.collect();
        if !monitors.is_empty() {
            lines.push(format!("monitors: {}", monitors.join(", ")));
        }
        let failures = fail_counts(&cib.replace(&self.suffix, ""));
        if !failures.is_empty() {
            lines.push(format!("fail counts: {}", failures.join(", ")));
        }
        if !settled {
            lines.push("the cluster does not settle".to_owned());
        }
        let _ = writeln!(self.text, "> {}", step.text);
        lines.iter().for_each(|line| _ = writeln!(self.text, "{line}"));
    }

    pub(crate) fn into_text(self) -> String {
        self.text
    }
}

fn join<'a>(words: impl IntoIterator<Item = &'a String>) -> String {
    words.into_iter().map(String::as_str).collect::<Vec<_>>().join(" ")
}

/// Alert agents run concurrently, but their events are numbered.
fn in_sequence(mut alerts: Vec<Call>) -> Vec<Call> {
    let number = |call: &Call| call.get("CRM_alert_node_sequence").parse::<u64>().unwrap_or(0);
    // Attributes are reported by whichever node writes them, and independently of each other.
    for call in alerts.iter_mut().filter(|call| call.name() == "attribute") {
        call.node = "any node".to_owned();
    }
    alerts.sort_by_key(|call| match call.name().as_str() {
        "resource" => (String::new(), number(call)),
        kind => (format!("{kind} {}", call.get("CRM_alert_attribute_name")), number(call)),
    });
    alerts
}

/// The calls for each resource. Variables common to all calls are listed once, and nodes with identical calls
/// are merged. A call with a `*` has the notification lists of the last `*` line.
fn by_resource(title: &str, calls: &[Call]) -> Vec<String> {
    let mut resources: BTreeMap<&str, BTreeMap<&String, Vec<Normal>>> = BTreeMap::new();
    for call in calls {
        let nodes = resources.entry(call.resource()).or_default();
        nodes.entry(&call.node).or_default().push(call.normal());
    }
    let mut lines = Vec::new();
    for (resource, nodes) in resources {
        let all = || nodes.values().flatten();
        let first = all().next().into_iter().flat_map(|call| &call.variables);
        let is_common = |name: &&String| all().all(|call| call.variables.contains(name));
        let common: Vec<&String> = first.filter(is_common).filter(|_| title.is_empty()).collect();
        let mut groups: Vec<(Vec<&String>, Vec<Normal>)> = Vec::new();
        for (node, calls) in &nodes {
            let mut calls = calls.clone();
            // Monitors with different intervals begin in any order.
            let are_monitors = |a: &Normal, b: &Normal| [a, b].iter().all(|c| c.head.contains('/'));
            for run in calls.chunk_by_mut(are_monitors) {
                run.sort_by_key(|call| call.head.split(' ').next().map(str::to_owned));
            }
            match groups.iter_mut().find(|(_, known)| *known == calls) {
                Some((same, _)) => same.push(node),
                None => groups.push((vec![node], calls)),
            }
        }
        let name = format!("{title}{resource}");
        lines.push(format!("{}: {}", name.trim_end(), join(common.iter().copied())));
        for (nodes, calls) in groups {
            lines.push(format!("  {}", join(nodes)));
            let mut shown = None;
            for Normal { mut head, variables, lists } in calls {
                if let Some(lists) = lists {
                    head += "*";
                    if shown.replace(lists.clone()).as_ref() != Some(&lists) {
                        lines.push(format!("    * {lists}"));
                    }
                }
                let own = join(variables.iter().filter(|variable| !common.contains(variable)));
                lines.push(format!("    {head} {own}"));
            }
        }
    }
    lines.iter().map(|line| line.trim_end().to_owned()).collect()
}

/// The order of the calls on all nodes, without monitors; `None` if it follows from the lists of calls.
fn order(calls: &[Call]) -> Option<String> {
    let calls: Vec<&Call> = calls.iter().filter(|call| call.action != "monitor").collect();
    let places: BTreeSet<_> = calls.iter().map(|call| (call.resource(), &call.node)).collect();
    // A pre-notification is unordered relative to other resources' calls, so it is listed as late as
    // possible.
    let (mut phases, mut deferred) = (Vec::new(), BTreeMap::new());
    for call in calls {
        let resource = call.resource().split(':').next().unwrap_or_default();
        let phase = format!("{} {resource}", call.name());
        phases.extend(deferred.remove(resource).filter(|earlier| *earlier != phase));
        match phase.starts_with("pre-") {
            true => _ = deferred.insert(resource, phase),
            false => phases.push(phase),
        }
    }
    phases.extend(deferred.into_values());
    phases.dedup();
    (places.len() > 1 && phases.len() > 1).then(|| format!("order: {}", phases.join(", ")))
}

/// The fail counts in a CIB. A failure that only has a time has the count `none`.
fn fail_counts(cib: &str) -> Vec<String> {
    let cib = Doc::parse(cib).expect("the CIB is XML");
    let mut counts = BTreeMap::new();
    for state in cib.root().descendants().filter(|element| element.name() == "node_state") {
        let node = state.attr("uname").unwrap_or_default();
        for pair in state.descendants().filter(|element| element.name() == "nvpair") {
            let (name, value) = (pair.attr("name").unwrap_or_default(), pair.attr("value"));
            if let Some(operation) = name.strip_prefix("fail-count-") {
                counts.insert((operation, node), value.unwrap_or_default());
            } else if let Some(operation) = name.strip_prefix("last-failure-") {
                counts.entry((operation, node)).or_insert("none");
            }
        }
    }
    counts
        .iter()
        .map(|((operation, node), count)| format!("{operation}={count} on {node}"))
        .collect()
}
