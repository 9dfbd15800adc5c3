//! Derives the notable consequences of a fault.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use admin_base::dates::Date;
use admin_base::simulation::SimulationResult;
use cib_model::{Model, base_name};
use crm_health::failover::Ban;
use crm_health::services::{all, is_up, outermost, promoted, running, services_where};
use crm_scheduler::Change;
use crm_scheduler::explain::{Obstacles, obstacles};
use crm_scheduler::overview::{Overview, RscView};

use super::fault::Fault;
use super::{Consequence, Outcome, listed};

/// Maximum number of reasons per consequence.
const REASONS_MAX: usize = 3;

/// Names, grouped by outcome and detail.
type ConsequenceMap = BTreeMap<(Outcome, String), BTreeSet<String>>;

/// The consequences of a fault in an idle cluster.
pub(super) fn of(
    fault: &Fault,
    before: &Overview,
    after: &SimulationResult,
    bans: &[Ban],
) -> Vec<Consequence> {
    let mut found = lost_services(fault, before, after, bans);
    let known: BTreeSet<String> = found.values().flatten().cloned().collect();
    let moves = after.changes.iter().filter_map(|change| disturbance(fault, before, change));
    for (outcome, name, detail) in moves.filter(|(_, name, _)| !known.contains(name)) {
        found.entry((outcome, detail)).or_default().insert(name);
    }
    let is_lost = |node: &String| fault.removes(node) && !matches!(fault, Fault::Standby(_));
    for node in after.fenced.iter().filter(|node| !is_lost(node)) {
        found.entry((Outcome::Fenced, String::new())).or_default().insert(node.clone());
    }
    let consequences = found.into_iter().map(|((outcome, detail), names)| Consequence {
        outcome,
        names: names.into_iter().collect(),
        detail,
    });
    consequences.collect()
}

/// Services that were, or should have been, available before the fault and are not now.
fn lost_services(
    fault: &Fault,
    before: &Overview,
    after: &SimulationResult,
    bans: &[Ban],
) -> ConsequenceMap {
    let now = &after.view;
    let mut found = ConsequenceMap::new();
    let mut add = |outcome: Outcome, name: &str, detail: String| {
        found.entry((outcome, detail)).or_default().insert(name.to_owned());
    };
    let blocked = |rsc: &RscView| rsc.blocked;
    for name in services_where(now, blocked).difference(&services_where(before, blocked)) {
        let detail = format!("an operator intervenes: systole resource cleanup {name}");
        add(Outcome::Blocked, name, detail);
    }
    let ignored = |rsc: &RscView| rsc.failure_ignored;
    for name in services_where(now, ignored).difference(&services_where(before, ignored)) {
        add(Outcome::Down, name, "its failure is ignored (on-fail=ignore)".to_owned());
    }
    let there = match fault {
        Fault::Nothing => services_where(before, |rsc| !rsc.disabled),
        _ => running(before),
    };
    let down: BTreeSet<&str> = &there - &running(now);
    let unpromoted: BTreeSet<&str> = &(&promoted(before) - &promoted(now)) - &down;
    // The first member of a group has the reason why the whole group is down.
    let mut gone: BTreeMap<(Outcome, &str), &str> = BTreeMap::new();
    for (name, ix) in all(before) {
        let part = &before.resources[ix];
        let first = if *part.def.id == *name { &*part.id } else { name };
        for (outcome, these) in [(Outcome::Down, &down), (Outcome::Unpromoted, &unpromoted)] {
            if these.contains(name) {
                gone.entry((outcome, outermost(before, (name, ix), these))).or_insert(first);
            }
        }
    }
    if let Fault::Unfenced(nodes) = fault {
        for (_, name) in gone.into_keys() {
            add(
                Outcome::Blocked,
                name,
                format!("fencing succeeds, or an operator confirms that {} is down", listed(nodes)),
            );
        }
    } else if !gone.is_empty() {
        let time = Date::now().time();
        let model = Arc::new(Model::from_doc(&after.cib, time));
        let known = obstacles(&model, time, gone.values().copied());
        let is_other = |name: &str| !fault.nodes().iter().any(|node| node == name);
        let others = now.nodes.iter().any(|node| is_up(node) && is_other(&node.name));
        let unknown = if others { "no node is allowed to run it" } else { "no other node is up" };
        let is_any_up = now.nodes.iter().any(is_up);
        for ((outcome, name), first) in gone {
            let reason =
                known.get(first).filter(|_| is_any_up).and_then(|o| reason(fault, o, bans));
            add(outcome, name, reason.unwrap_or_else(|| unknown.to_owned()));
        }
    }
    found
}

/// A one-line reason why a service is unavailable.
fn reason(fault: &Fault, obstacles: &Obstacles, bans: &[Ban]) -> Option<String> {
    let Obstacles { causes, nodes, .. } = obstacles;
    if !causes.is_empty() {
        return Some(causes[..causes.len().min(REASONS_MAX)].join("; "));
    }
    // Omit the obvious reason for the node affected by the fault.
    let mut against: Vec<(String, Vec<String>)> = Vec::new();
    for (node, text) in nodes.iter().filter(|(node, _)| !fault.removes(node)) {
        let text = Ban::explain(bans, text);
        match against.iter_mut().find(|(known, _)| *known == text) {
            Some((_, nodes)) => nodes.push(node.clone()),
            None => against.push((text, vec![node.clone()])),
        }
    }
    let against = against.iter().map(|(text, nodes)| format!("on {}: {text}", listed(nodes)));
    let against: Vec<String> = against.take(REASONS_MAX).collect();
    (!against.is_empty()).then(|| format!("it cannot run {}", against.join(", nor ")))
}

/// The side effect of a change on a resource not directly affected by the fault: outcome, name and detail.
fn disturbance(
    fault: &Fault,
    before: &Overview,
    change: &Change,
) -> Option<(Outcome, String, String)> {
    let (id, from, to) = (change.resource.as_ref()?, change.from.as_ref()?, change.to.as_ref()?);
    // A guest node fails with its host.
    let host = before.nodes.iter().find(|node| *node.name == **from).and_then(|node| node.host);
    let host = host.map(|ix| &*before.nodes[ix].name);
    if fault.nodes().iter().any(|node| node == from || Some(node.as_str()) == host) {
        return None;
    }
    let (outcome, detail) = if from != to {
        (Outcome::Moved, format!("from {from} to {to}"))
    } else {
        // A role change may also wait for the clone's instances; that is not a restart.
        let clone = change.awaits.as_ref().filter(|_| change.roles.0 == change.roles.1)?;
        let detail =
            format!("on other nodes too, because of a dependency on all instances of {clone}");
        (Outcome::Restarted, detail)
    };
    // Instance numbers are not stable.
    let is_it = |ix: usize| *before.resources[ix].def.id == *base_name(id);
    let (name, _) = all(before).into_iter().find(|(_, ix)| is_it(*ix))?;
    Some((outcome, name.to_owned(), detail))
}
