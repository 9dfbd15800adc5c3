//! The events on which people set alerts in their logs, and the level of each.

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
