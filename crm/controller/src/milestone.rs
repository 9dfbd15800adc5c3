//! The events on which people set alerts in their logs, and the level of each.
//!
//! Log parsers for Pacemaker match some of these lines, so the functions here keep their wording. `logs.md` lists them.
//! Such parsers take the first word for the name of a daemon.

use std::fmt::Display;

use crate::Level;

/// An event whose level does not depend on the place that logs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Milestone {
    QuorumLost,
    QuorumGained,
    /// A node has left the membership, and may be back in a moment.
    NodeLeft,
    /// The cluster no longer waits for a node that did not shut down.
    NodeLost,
    FenceScheduled,
    NodeFenced,
    FenceFailed,
    /// A node is given access to shared storage, as at each start.
    Unfencing,
    OperationFailed,
}

impl Milestone {
    /// None is lower than Pacemaker's level for the same event.
    pub(crate) fn level(self) -> Level {
        match self {
            Milestone::FenceFailed => Level::Error,
            Milestone::QuorumLost
            | Milestone::NodeLost
            | Milestone::FenceScheduled
            | Milestone::NodeFenced
            | Milestone::OperationFailed => Level::Warning,
            Milestone::QuorumGained | Milestone::NodeLeft | Milestone::Unfencing => Level::Notice,
        }
    }
}

/// `crm history node` matches the first part, and Google's parser the second.
pub(crate) fn fence_scheduled(target: &str, action: impl Display) -> String {
    format!("crmd: Node {target} will be fenced: * Fence ({action}) {target}")
}

pub(crate) fn fence_result(outcome: &str) -> String {
    format!("crmd: Result of fencing operation: {outcome}")
}

pub(crate) fn operation_result(action: &str, resource: &str, node: &str, outcome: &str) -> String {
    format!("crmd: Result of {action} operation for {resource} on {node}: {outcome}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_the_lines_that_parsers_match() {
        let page = include_str!("../../../manual/src/logs.md");
        for line in [
            fence_scheduled("NODE", "reboot"),
            fence_result("…"),
            operation_result("ACTION", "RESOURCE", "NODE", "…"),
        ] {
            assert!(page.contains(&format!("`{line}`")), "{line}");
        }
    }
}
