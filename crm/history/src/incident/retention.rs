//! Chooses the events that a full log drops, so that a bad night does not erase the fences of earlier years.
//!
//! An incident consists of the events around its cause. So an event is as valuable as the rarest one near it.

use super::{Event, Kind};

/// The failure that has led to a fence, and the recovery from it, lie within this time of the fence.
const NEAR_MS: u64 = 120_000;
/// So many events on each side of a rare one share its value. The rest of a flood does not.
const NEIGHBORS_MAX: usize = 100;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Value {
    /// The failures of resources, of which there can be thousands in a day.
    Frequent,
    /// A node has left or returned.
    Membership,
    Fence,
}

fn own_value(event: &Event) -> Value {
    match &event.kind {
        Kind::FenceEnded { error: None, .. } => Value::Fence,
        Kind::Members { .. } | Kind::Outage { .. } | Kind::Restarted { .. } => Value::Membership,
        _ => Value::Frequent,
    }
}

/// The events to drop from a log, which is oldest first, in order to free at least so many events and bytes.
///
/// The newest quarter goes last, whatever its value. Otherwise a log that is full of fences would take nothing else.
pub(super) fn least_valuable<'a>(
    events: &[&'a Event],
    excess_events: usize,
    excess_bytes: usize,
) -> Vec<&'a Event> {
    let values = values(events);
    let newest_quarter = events.len() - events.len() / 4;
    let of_value = |wanted: Value| {
        let values = &values;
        (0..newest_quarter).filter(move |index| values[*index] == wanted)
    };
    let candidates =
        [Value::Frequent, Value::Membership, Value::Fence].into_iter().flat_map(of_value);

    let mut dropped = Vec::new();
    let mut freed_bytes = 0;
    for index in candidates.chain(newest_quarter..events.len()) {
        if dropped.len() >= excess_events && freed_bytes >= excess_bytes {
            break;
        }
        dropped.push(events[index]);
        freed_bytes += events[index].size();
    }
    dropped
}

fn values(events: &[&Event]) -> Vec<Value> {
    let mut values = vec![Value::Frequent; events.len()];
    for (index, rare) in events.iter().enumerate() {
        let value = own_value(rare);
        if value == Value::Frequent {
            continue;
        }

        let is_near = |other: &usize| events[*other].at_ms.abs_diff(rare.at_ms) <= NEAR_MS;
        let before = (0..index).rev().take(NEIGHBORS_MAX).take_while(is_near);
        let after = (index..events.len()).take(NEIGHBORS_MAX + 1).take_while(is_near);
        for neighbor in before.chain(after) {
            values[neighbor] = values[neighbor].max(value);
        }
    }
    values
}
