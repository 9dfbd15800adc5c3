//! The failed operations that a status lists.

use cib_model::{parse_op_key, parse_score};
use crm_scheduler::overview::{NodeView, Overview, RscHistoryView};

use super::Failure;

const UNKNOWN_CODE: i32 = -1;

pub(super) fn all(view: &Overview) -> Vec<Failure> {
    let mut found = Vec::new();
    for failed in &view.failed {
        found.push(Failure {
            operation: failed.op.key().unwrap_or("an operation").to_owned(),
            node: view.nodes[failed.node].name.to_string(),
            code: failed.op.rc.unwrap_or(UNKNOWN_CODE),
            reason: failed.op.exit_reason().unwrap_or_default().to_owned(),
            at_s: failed.op.last_rc_change(),
        });
    }

    for history in &view.history {
        for entry in &history.resources {
            if is_forgotten(view, history.node, entry) {
                found.extend(most_counted(&view.nodes[history.node], entry));
            }
        }
    }
    found
}

/// Whether a fail count keeps a resource off a node whose history has no failure of it. A restart of the daemon or a
/// takeover loses the history, but keeps the count.
pub(super) fn is_forgotten(view: &Overview, node: usize, entry: &RscHistoryView) -> bool {
    if !(1..=entry.fail_count).contains(&view.resources[entry.rsc].ban_after) {
        return false;
    }
    let failed_here = view.failed.iter().filter(|failed| failed.node == node);
    let mut keys = failed_here.filter_map(|failed| parse_op_key(failed.op.key()?));
    !keys.any(|(id, _, _)| *id == *entry.id)
}

/// The operation with the highest fail count.
fn most_counted(node: &NodeView, entry: &RscHistoryView) -> Option<Failure> {
    let prefix = format!("fail-count-{}#", entry.id);
    let counts = node
        .attrs
        .iter()
        .filter_map(|(name, count)| Some((parse_score(count)?, name.strip_prefix(&prefix)?)));
    let (_, operation) = counts.max()?;

    Some(Failure {
        operation: format!("{}_{operation}", entry.id),
        node: node.name.to_string(),
        code: UNKNOWN_CODE,
        reason: "only its fail count is left; the node's log has the reason".to_owned(),
        at_s: (entry.last_failure > 0).then_some(entry.last_failure),
    })
}
