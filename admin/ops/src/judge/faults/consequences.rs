//! Words the forecast's answer as consequences.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::base_name;
use crm_health::forecast::{self, Event, Fate, Need, Outlook};
use crm_health::services::{all, outermost, promoted};
use crm_scheduler::Change;
use crm_scheduler::overview::Overview;

use super::{Consequence, Outcome};

/// Names, grouped by outcome and detail.
#[derive(Default)]
pub(super) struct Consequences(BTreeMap<(Outcome, String), BTreeSet<String>>);

impl Consequences {
    pub(super) fn add(&mut self, outcome: Outcome, name: &str, detail: &str) {
        self.0.entry((outcome, detail.to_owned())).or_default().insert(name.to_owned());
    }

    pub(super) fn into_list(self) -> Vec<Consequence> {
        let consequence = |((outcome, detail), names)| Consequence {
            outcome,
            names: Vec::from_iter(names),
            detail,
        };
        self.0.into_iter().map(consequence).collect()
    }
}

pub(super) fn of(events: &[Event], before: &Overview, outlook: &Outlook<'_>) -> Vec<Consequence> {
    let mut found = Consequences::default();
    let failed_fence = events.iter().find_map(|event| match event {
        Event::FailedFence { node } => Some(node.as_str()),
        _ => None,
    });
    for (node, cause) in outlook.unfenced.iter().filter(|_| failed_fence.is_none()) {
        let detail =
            if cause.need == Need::Device { "" } else { "see 'systole stonith readiness'" };
        found.add(Outcome::Unfenced, node, detail);
    }
    for node in &outlook.fenced {
        found.add(Outcome::Fenced, node, "");
    }

    let with_promoted = promoted(before);
    let mut affected: BTreeMap<Outcome, BTreeMap<&str, String>> = BTreeMap::new();
    for fate in &outlook.fates {
        if let Some((outcome, detail)) =
            of_fate(fate, with_promoted.contains(fate.service), failed_fence)
        {
            affected.entry(outcome).or_default().insert(fate.service, detail);
        }
    }

    let mut named = BTreeSet::new();
    for (outcome, details) in affected {
        let these: BTreeSet<&str> = details.keys().copied().collect();

        // The first member of a group has the reason why the whole group is down.
        for (name, ix) in all(before).into_iter().filter(|(name, _)| these.contains(name)) {
            let whole = outermost(before, (name, ix), &these);
            if named.insert(whole) {
                found.add(outcome, whole, &details[name]);
            }
        }
    }

    let nodes = events.first().map(Event::nodes).unwrap_or_default();
    for change in outlook.changes.iter().filter(|change| !change.blocked) {
        if let Some((outcome, name, detail)) = disturbance(&nodes, before, change)
            && !named.contains(name.as_str())
        {
            found.add(outcome, &name, &detail);
        }
    }
    found.into_list()
}

/// `failed_fence` is the node whose fence is supposed to fail.
fn of_fate(
    fate: &Fate<'_>,
    has_promoted: bool,
    failed_fence: Option<&str>,
) -> Option<(Outcome, String)> {
    let cause = fate.outcome.cause()?;
    let outcome = match (&fate.outcome, cause.need) {
        (forecast::Outcome::Unknown(_), _) => Outcome::Unknown,
        // Otherwise the node's own consequence says that.
        (_, Need::Device | Need::Fence) => {
            let until =
                format!("fencing succeeds, or an operator confirms that {} is down", failed_fence?);
            return Some((Outcome::Blocked, until));
        }
        (_, Need::Operator) => {
            return Some((
                Outcome::Blocked,
                "an operator intervenes with 'systole resource cleanup'".to_owned(),
            ));
        }
        (_, Need::Monitor) => Outcome::Unnoticed,
        (_, Need::Exclusion) => Outcome::Duplicated,
        (forecast::Outcome::RecoveredWithLoss(..), _) => Outcome::Lossy,
        (_, Need::Score | Need::Data | Need::Node) if has_promoted => Outcome::Unpromoted,
        _ => Outcome::Down,
    };
    Some((outcome, cause.reason.to_string()))
}

/// The side effect of a change on a resource not directly affected by the fault: outcome, name and detail.
fn disturbance(
    affected: &[&str],
    before: &Overview,
    change: &Change,
) -> Option<(Outcome, String, String)> {
    let (id, from, to) = (change.resource.as_ref()?, change.from.as_ref()?, change.to.as_ref()?);
    // A guest node fails with its host.
    let host = before.nodes.iter().find(|node| *node.name == **from).and_then(|node| node.host);
    let host = host.map(|ix| &*before.nodes[ix].name);
    if affected.iter().any(|node| node == from || Some(*node) == host) {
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
