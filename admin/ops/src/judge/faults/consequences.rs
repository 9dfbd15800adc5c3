//! Derives the notable consequences of a fault.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use admin_base::dates::Date;
use admin_base::simulation::SimulationResult;
use cib_model::{Model, base_name};
use crm_health::failover::Ban;
use crm_health::forecast::{self, Cause, Need, Outlook, reason_against};
use crm_health::services::{all, is_up, outermost, promoted, running, services_where};
use crm_scheduler::Change;
use crm_scheduler::explain::obstacles;
use crm_scheduler::overview::{Overview, RscView};

use super::fault::Fault;
use super::{Consequence, Outcome, listed};

/// Names, grouped by outcome and detail.
type ConsequenceMap = BTreeMap<(Outcome, String), BTreeSet<String>>;

/// The consequences of a simulated fault in an idle cluster.
pub(super) fn of(
    fault: &Fault,
    before: &Overview,
    after: &SimulationResult,
    bans: &[Ban],
) -> Vec<Consequence> {
    let mut found = lost_services(fault, before, after, bans);
    add_disturbances(&mut found, fault.nodes(), before, &after.changes);

    let is_lost = |node: &String| fault.removes(node) && !matches!(fault, Fault::Standby(_));
    for node in after.fenced.iter().filter(|node| !is_lost(node)) {
        found.entry((Outcome::Fenced, String::new())).or_default().insert(node.clone());
    }
    flattened(found)
}

/// The consequences that the forecast has for the loss of these nodes. See [`doubts`] for what it does not know.
pub(super) fn of_outlook(
    nodes: &[String],
    before: &Overview,
    outlook: &Outlook<'_>,
) -> Vec<Consequence> {
    let with_promoted = promoted(before);
    let mut affected: BTreeMap<Outcome, BTreeMap<&str, &Cause>> = BTreeMap::new();
    for fate in &outlook.fates {
        let Some(cause) = fate.outcome.cause() else { continue };
        let outcome = match (&fate.outcome, cause.need) {
            // The node's own consequence says that.
            (_, Need::Device | Need::Fence) => continue,
            (_, Need::Exclusion) => Outcome::Duplicated,
            (forecast::Outcome::RecoveredWithLoss(..), _) => Outcome::Lossy,
            (forecast::Outcome::Unknown(_), need) if need != Need::Score => continue,
            (_, Need::Score | Need::Data | Need::Node) if with_promoted.contains(fate.service) => {
                Outcome::Unpromoted
            }
            _ => Outcome::Down,
        };
        affected.entry(outcome).or_default().insert(fate.service, cause);
    }

    let mut found = ConsequenceMap::new();
    for (outcome, causes) in affected {
        let these: BTreeSet<&str> = causes.keys().copied().collect();

        // The first member of a group has the reason why the whole group is down.
        let mut named = BTreeSet::new();
        for (name, ix) in all(before).into_iter().filter(|(name, _)| these.contains(name)) {
            let whole = outermost(before, (name, ix), &these);
            if named.insert(whole) {
                let detail = causes[name].reason.to_string();
                found.entry((outcome, detail)).or_default().insert(whole.to_owned());
            }
        }
    }
    add_disturbances(&mut found, nodes, before, &outlook.changes);

    let mut consequences = of_unfenced(&outlook.unfenced);
    consequences.extend(flattened(found));
    consequences
}

/// The reasons for unknown outcomes that are no consequence.
pub(super) fn doubts(outlook: &Outlook<'_>) -> Vec<String> {
    let mut reasons = Vec::new();
    for fate in &outlook.fates {
        if let forecast::Outcome::Unknown(cause) = &fate.outcome
            && cause.need != Need::Score
        {
            reasons.push(cause.reason.to_string());
        }
    }
    reasons
}

pub(super) fn of_unfenced(unfenced: &[(String, Cause)]) -> Vec<Consequence> {
    let mut found = ConsequenceMap::new();
    for (node, cause) in unfenced {
        let detail =
            if cause.need == Need::Device { "" } else { "see 'systole stonith readiness'" };
        found.entry((Outcome::Unfenced, detail.to_owned())).or_default().insert(node.clone());
    }
    flattened(found)
}

fn flattened(found: ConsequenceMap) -> Vec<Consequence> {
    let consequences = found.into_iter().map(|((outcome, detail), names)| Consequence {
        outcome,
        names: names.into_iter().collect(),
        detail,
    });
    consequences.collect()
}

/// Adds the moves and restarts of services that have no other consequence.
fn add_disturbances(
    found: &mut ConsequenceMap,
    affected: &[String],
    before: &Overview,
    changes: &[Change],
) {
    let known: BTreeSet<String> = found.values().flatten().cloned().collect();
    for change in changes.iter().filter(|change| !change.blocked) {
        if let Some((outcome, name, detail)) = disturbance(affected, before, change)
            && !known.contains(&name)
        {
            found.entry((outcome, detail)).or_default().insert(name);
        }
    }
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
            let is_obvious = |node: &str| fault.removes(&node.to_owned());
            let obstacles = known.get(first).filter(|_| is_any_up);
            let reason = obstacles.and_then(|found| reason_against(found, bans, is_obvious));
            add(outcome, name, reason.unwrap_or_else(|| unknown.to_owned()));
        }
    }
    found
}

/// The side effect of a change on a resource not directly affected by the fault: outcome, name and detail.
fn disturbance(
    affected: &[String],
    before: &Overview,
    change: &Change,
) -> Option<(Outcome, String, String)> {
    let (id, from, to) = (change.resource.as_ref()?, change.from.as_ref()?, change.to.as_ref()?);
    // A guest node fails with its host.
    let host = before.nodes.iter().find(|node| *node.name == **from).and_then(|node| node.host);
    let host = host.map(|ix| &*before.nodes[ix].name);
    if affected.iter().any(|node| node == from || Some(node.as_str()) == host) {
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
