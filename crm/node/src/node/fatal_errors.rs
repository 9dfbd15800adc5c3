//! The errors after which this daemon must leave the cluster.
//!
//! Invariant: neither error can be cleared. After an emergency stop has begun, the other nodes recover
//! this node's resources, so resuming would run them twice. After a failed write, the CIB on disk is
//! out of date. Only a new daemon may take part again.

#[derive(Default)]
pub(super) struct FatalErrors {
    is_emergency: bool,
    has_disk_failed: bool,
}

impl FatalErrors {
    /// Whether the node has left the ring and is stopping its resources; see `emergency_stop.rs`.
    pub(super) fn is_emergency(&self) -> bool {
        self.is_emergency
    }

    /// Whether the node is leaving gracefully because it could not write the CIB.
    pub(super) fn has_disk_failed(&self) -> bool {
        self.has_disk_failed
    }

    pub(super) fn note_emergency(&mut self) {
        debug_assert!(!self.is_emergency, "the emergency stop begins only once");
        self.is_emergency = true;
    }

    pub(super) fn note_disk_failure(&mut self) {
        debug_assert!(!self.has_disk_failed, "a failed disk is handled only once");
        self.has_disk_failed = true;
    }
}
