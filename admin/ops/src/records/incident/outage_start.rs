//! When clients lost a service. The cluster only knows when it noticed, so this gives a range.

use crm_history::Reason;
use crm_history::incident::{Operation, PARTLY_SERVED, SERVE, UncleanExit};

use super::Interruption;
use super::cases::{Case, NodeFault};
use super::services::Services;

/// A node fails at most this long before its loss: it misses a heartbeat, or is evicted for not hearing the others.
const SILENCE_MS: u64 = 1000;

/// Sets the earliest and latest beginning of each interruption.
pub(super) fn estimate(case: &mut Case<'_>, services: &Services<'_>) {
    let mut interruptions = std::mem::take(&mut case.interruptions);
    for one in &mut interruptions {
        widen_for_node(one, case, services);
        widen_for_failures(one, case, services);
        one.latest_ms = one.latest_ms.min(one.end_ms().unwrap_or(u64::MAX)).max(one.since_ms);
    }
    case.interruptions = interruptions;
}

fn began_ms((end_ms, op): &(u64, &Operation)) -> u64 {
    end_ms.saturating_sub(op.ran_ms)
}

fn widen_for_failures(one: &mut Interruption, case: &Case<'_>, services: &Services<'_>) {
    for failure @ (end_ms, op) in &case.failures {
        let is_during = one.since_ms <= *end_ms && one.end_ms().is_none_or(|ms| *end_ms <= ms);
        if op.resource != one.resource || op.node != one.from || !is_during {
            continue;
        }

        // What a node notices after it was cut off follows from that, and did not begin earlier.
        let is_cause = |fault: &NodeFault<'_>| {
            let is_then_absent = fault.back_ms.is_none_or(|ms| *end_ms < ms);
            fault.node == op.node
                && fault.loss.is_some()
                && fault.at_ms <= one.since_ms
                && is_then_absent
        };
        if case.nodes.iter().any(is_cause) {
            continue;
        }

        let earliest_ms = began_ms(failure).saturating_sub(services.unnoticed_ms(op));
        one.earliest_ms = one.earliest_ms.min(earliest_ms);

        // An agent can hang, or be refused, while its service works.
        let is_first = began_ms(failure) == one.since_ms;
        let is_in_doubt = op.failure.as_ref().is_some_and(|failure| match &*op.action {
            "monitor" => failure.timed_out && is_first,
            SERVE => failure.code == PARTLY_SERVED,
            _ => false,
        });
        if is_in_doubt {
            one.latest_ms = ended_ms(one, case);
        }
    }
}

fn widen_for_node(one: &mut Interruption, case: &Case<'_>, services: &Services<'_>) {
    let end_ms = one.end_ms().unwrap_or(u64::MAX);

    // A remote node has the name of its connection, whose failure is the first sign of its loss.
    let is_connection =
        |(at_ms, op): &&(u64, &Operation)| op.resource == one.from && *at_ms <= one.since_ms;
    if let Some(failure) = case.failures.iter().find(is_connection) {
        one.latest_ms = ended_ms(one, case);
        one.since_ms = began_ms(failure);
        one.earliest_ms = one.since_ms.saturating_sub(services.unnoticed_ms(failure.1));
        if one.downtime_ms.is_some() {
            one.downtime_ms = Some(end_ms - one.since_ms);
        }
        return;
    }

    let is_cause = |fault: &&NodeFault<'_>| {
        let is_absent =
            fault.at_ms <= one.since_ms && fault.back_ms.is_none_or(|ms| one.since_ms < ms);
        fault.node == one.from && is_absent
    };
    let Some(fault) = case.nodes.iter().find(is_cause) else { return };
    if !fault.is_deliberate {
        one.earliest_ms = one.earliest_ms.min(one.since_ms.saturating_sub(SILENCE_MS));
    }

    // Otherwise the node may have served clients until the resource was stopped.
    let was_reset =
        fault.fenced.is_none() && matches!(fault.restart, Some((_, UncleanExit::HostReset)));
    let was_off = matches!(fault.declared, Some((_, Reason::PowerOff)));
    if !was_reset && !was_off {
        one.latest_ms = ended_ms(one, case);
    }
}

/// When a stop, a demotion or a fence had certainly ended a service. Without one, it may never have been down.
fn ended_ms(one: &Interruption, case: &Case<'_>) -> u64 {
    let is_its_stop = |(_, op): &&(u64, &Operation)| {
        op.resource == one.resource
            && op.node == one.from
            && matches!(&*op.action, "stop" | "demote")
    };
    let stops = case.operations.iter().filter(is_its_stop).map(|(at_ms, _)| *at_ms);
    let faults = case.nodes.iter().filter(|fault| fault.node == one.from);
    let fences = faults.filter_map(|fault| Some(fault.fenced?.0));
    stops
        .chain(fences)
        .filter(|at_ms| *at_ms >= one.since_ms)
        .min()
        .or(one.end_ms())
        .unwrap_or(one.since_ms)
}
