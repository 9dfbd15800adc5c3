//! Corrects the order of events that differing clocks have reversed.

use crm_history::incident::{Event, Kind};

/// A restart that is recorded this soon after a join has caused it.
const SKEW_MS: u64 = 5000;

/// Moves each restart before the join that resulted from it. A node joins within milliseconds, and its clock
/// may be ahead just after a boot.
pub(super) fn ordered(events: &[Event]) -> Vec<Event> {
    let mut events = events.to_vec();
    for ix in 0..events.len() {
        if matches!(events[ix].kind, Kind::Restarted { .. })
            && let Some(join) = unreported_join(&events[..ix], &events[ix].author)
            && (events[ix].at_ms.abs_diff(events[join].at_ms) <= SKEW_MS
                || !has_later_join(&events[ix..]))
        {
            events[ix].at_ms = events[join].at_ms;
            events[join..=ix].rotate_right(1);
        }
    }
    events
}

/// Whether another node has seen a join after this restart, as when all nodes were reset.
fn has_later_join(from_restart: &[Event]) -> bool {
    let node = &from_restart[0].author;
    let mut of_others = from_restart.iter().filter(|event| event.author != *node);
    let is_join = of_others.find_map(|event| match &event.kind {
        Kind::Members { left, .. } => Some(left.is_empty()),
        _ => None,
    });
    is_join == Some(true)
}

/// The index of a node's join after its last loss, if the node has not reported that join itself.
fn unreported_join(events: &[Event], node: &String) -> Option<usize> {
    let mut join = None;
    for (ix, event) in events.iter().enumerate().rev() {
        let Kind::Members { members, left, .. } = &event.kind else { continue };
        if event.author == *node {
            if left.is_empty() && members.len() > 1 {
                return None;
            }
        } else if members.contains(node) {
            join = Some(ix);
        } else if left.iter().any(|(name, _)| name == node) {
            return join;
        }
    }
    None
}
