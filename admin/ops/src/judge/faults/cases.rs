//! The events that are put to the forecast.

use std::collections::BTreeSet;

use cib_model::Role;
use crm_health::forecast::{Event, Forecast, Kind};
use crm_health::services;
use crm_scheduler::overview::{NodeSort, Overview};

use super::listed;

/// With more members, only the isolation of each member and one split into halves are tried.
pub(super) const EXHAUSTIVE_MAX: usize = 6;

/// Some events as a clause, such as `node1 is lost and fencing fails`.
pub(super) fn title(view: &Overview, events: &[Event]) -> String {
    let clause = |event: &Event| match event {
        Event::Loss(loss) => {
            let nodes = listed(&Vec::from_iter(loss.nodes.iter().cloned()));
            let verb = if loss.nodes.len() == 1 { "is" } else { "are" };
            if loss.kind == Kind::SwitchedOff {
                return format!("{nodes} {verb} lost");
            }

            let mut rest = members(view);
            rest.retain(|node| !loss.nodes.contains(node));
            format!("{nodes} {verb} cut off from {}", listed(&rest))
        }
        Event::Drain { node } => format!("{node} is in standby"),
        Event::Change(_) => "the configuration changes".to_owned(),
        Event::Crash { service, node } if is_promoted(view, service, node) => {
            format!("the promoted instance of {service} fails on {node}")
        }
        Event::Crash { service, node } => format!("{service} fails on {node}"),
        Event::FailedStart { service, node } => format!("{service} then fails to start on {node}"),
        Event::FailedStop { service, node } => format!("{service} then fails to stop on {node}"),
        Event::FailedFence { .. } => "fencing fails".to_owned(),
    };
    Vec::from_iter(events.iter().map(clause)).join(" and ")
}

fn is_promoted(view: &Overview, service: &str, node: &str) -> bool {
    let own = services::all(view).into_iter().filter(|(name, _)| *name == service);
    own.map(|(_, ix)| &view.resources[ix]).any(|rsc| {
        rsc.role == Role::Promoted
            && services::host(view, rsc).is_some_and(|host| *host.name == *node)
    })
}

/// The names of the members that are up.
pub(super) fn members(view: &Overview) -> Vec<String> {
    let up =
        view.nodes.iter().filter(|node| services::is_up(node) && node.sort == NodeSort::Cluster);
    up.map(|node| node.name.to_string()).collect()
}

/// Each member is lost, each node is drained, and each service crashes, also its promoted instance.
pub(super) fn single(view: &Overview) -> Vec<Event> {
    let mut all =
        Vec::from_iter(members(view).iter().map(|node| Event::loss(Kind::SwitchedOff, [node])));
    for node in view.nodes.iter().filter(|node| services::is_up(node)) {
        if !node.standby && node.sort != NodeSort::Guest {
            all.push(Event::Drain { node: node.name.to_string() });
        }
    }

    let mut seen = BTreeSet::new();
    for (name, ix) in services::all(view) {
        let rsc = &view.resources[ix];
        if let Some(node) = services::host(view, rsc).filter(|_| rsc.managed)
            && seen.insert((name, rsc.role == Role::Promoted))
        {
            all.push(Event::Crash { service: name.to_owned(), node: node.name.to_string() });
        }
    }
    all
}

/// The losses of two members that leave a quorum.
pub(super) fn pairs(view: &Overview, forecast: &Forecast<'_>) -> Vec<Event> {
    let members = members(view);
    let mut all = Vec::new();
    for (at, one) in members.iter().enumerate() {
        for other in &members[at + 1..] {
            if forecast.has_quorum_without(&[one, other]) {
                all.push(Event::loss(Kind::SwitchedOff, [one, other]));
            }
        }
    }
    all
}

/// The smaller side of each split into two partitions is cut off. Of two halves, either may lose the witness.
pub(super) fn partitions(view: &Overview, has_witness: bool) -> Vec<Event> {
    let members = members(view);
    let count = members.len();
    let sides: Vec<Vec<&String>> = if count > EXHAUSTIVE_MAX {
        let alone = members.iter().map(|node| vec![node]);
        std::iter::once(members[..count / 2].iter().collect()).chain(alone).collect()
    } else {
        let subset = |bits: usize| (0..count).filter(move |at| bits & (1 << at) != 0);
        (1..1 << count).map(|bits| subset(bits).map(|at| &members[at]).collect()).collect()
    };

    let is_smaller = |side: &Vec<&String>| {
        let is_first = has_witness || *side[0] == members[0];
        2 * side.len() < count || (2 * side.len() == count && is_first)
    };
    sides.into_iter().filter(is_smaller).map(|side| Event::loss(Kind::CutOff, side)).collect()
}
