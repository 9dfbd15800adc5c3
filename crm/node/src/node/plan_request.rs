//! The plan that the controller has requested, while it waits for this node's writes to the CIB.
//!
//! Before a plan, the node may have to record that the leaving members take quorum with them (see
//! `full_stop.rs`). The plan then waits for that write too.
//!
//! Invariant: that write is attempted at most once for a plan, so a failing write cannot hold up
//! planning forever.

#[derive(Default)]
pub(super) struct PlanRequest {
    /// The controller's number for the plan that is waiting.
    waiting: Option<u32>,
    /// The last plan for which the write was attempted.
    quorum_written_for: Option<u32>,
}

impl PlanRequest {
    /// Requests a plan. It replaces any plan that is still waiting.
    pub(super) fn set(&mut self, plan: u32) {
        self.waiting = Some(plan);
    }

    /// Takes the waiting plan, to pass it to the scheduler.
    pub(super) fn take(&mut self) -> Option<u32> {
        self.waiting.take()
    }

    /// Whether a plan is waiting for which the write has not been attempted.
    pub(super) fn allows_quorum_write(&self) -> bool {
        self.waiting.is_some() && self.waiting != self.quorum_written_for
    }

    pub(super) fn note_quorum_write(&mut self) {
        debug_assert!(self.allows_quorum_write(), "a plan allows only one attempt");
        self.quorum_written_for = self.waiting;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_plan_allows_one_quorum_write() {
        let mut request = PlanRequest::default();
        assert!(!request.allows_quorum_write());

        for plan in [1, 2] {
            request.set(plan);
            assert!(request.allows_quorum_write());
            request.note_quorum_write();
            assert!(!request.allows_quorum_write());
        }

        assert_eq!(request.take(), Some(2));
        assert_eq!(request.take(), None);
        assert!(!request.allows_quorum_write());
    }
}
