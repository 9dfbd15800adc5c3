//! The state that lists show on a terminal. Scripts get the same lines as ever.

use std::collections::BTreeMap;
use std::io::IsTerminal;

use admin_ops::state::status::{self, Resource, Status};

use crate::session::Session;

/// The status for a list that a person reads. `None` otherwise, and if it is not available.
pub(crate) fn status_for_terminal(session: &mut Session) -> Option<Status> {
    if session.json || !std::io::stdout().is_terminal() {
        return None;
    }
    let status = status::of(session).ok()?;

    // A file may have only a configuration.
    let is_known = session.is_live() || status.nodes.iter().any(|node| node.is_online());
    is_known.then_some(status)
}

/// The resource with this id, at any depth. For the primitive of a clone, that is the clone.
pub(crate) fn find<'a>(resources: &'a [Resource], id: &str) -> Option<&'a Resource> {
    for resource in resources {
        let is_cloned =
            resource.instances.is_some() && resource.leaves().iter().all(|leaf| leaf.id == id);
        if resource.id == id || is_cloned {
            return Some(resource);
        }
        if let Some(member) = find(&resource.members, id) {
            return Some(member);
        }
    }
    None
}

/// Such as `Promoted on alpha; Unpromoted on beta`, with the notes of all its parts.
pub(crate) fn state(resource: &Resource) -> String {
    let mut nodes_by_state: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    let mut notes = Vec::new();
    for leaf in resource.leaves() {
        nodes_by_state
            .entry(leaf.state.to_string())
            .or_default()
            .extend(leaf.nodes.iter().map(String::as_str));
        notes.extend(leaf.notes.iter().map(ToString::to_string));
    }
    notes.sort_unstable();
    notes.dedup();

    let mut parts = Vec::new();
    for (state, mut nodes) in nodes_by_state {
        nodes.sort_unstable();
        nodes.dedup();
        parts.push(if nodes.is_empty() {
            state
        } else {
            format!("{state} on {}", nodes.join(", "))
        });
    }
    let notes = if notes.is_empty() { String::new() } else { format!(" ({})", notes.join(", ")) };
    parts.join("; ") + &notes
}

/// Prints each line with a second column.
pub(crate) fn print_columns(rows: &[(String, String)]) {
    let rows = Vec::from_iter(rows.iter().map(|(first, second)| [first, second]));
    for line in common_text::format::table(&rows, 2) {
        outln!("{line}");
    }
}
