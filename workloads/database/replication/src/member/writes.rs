//! A member's writes of the record.
//!
//! Invariants:
//! - At most one write is under way.
//! - A write that has failed may still take effect. That doubt ends only with a later write that succeeds.

use std::time::Duration;

use crate::Record;

/// Most failures are lost races, which the next read of the record settles.
const RETRY_AFTER: Duration = Duration::from_millis(200);

#[derive(Clone, Default)]
pub(super) struct Writes {
    state: State,
}

#[derive(Clone, Default)]
enum State {
    #[default]
    Settled,
    Running {
        record: Record,
        follows_failure: bool,
    },
    Failed {
        retry_at: Duration,
    },
}

impl Writes {
    pub(super) fn is_running(&self) -> bool {
        matches!(self.state, State::Running { .. })
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        matches!(self.state, State::Failed { .. } | State::Running { follows_failure: true, .. })
    }

    pub(super) fn may_begin(&self, now: Duration) -> bool {
        match self.state {
            State::Settled => true,
            State::Running { .. } => false,
            State::Failed { retry_at } => now >= retry_at,
        }
    }

    pub(super) fn begin(&mut self, now: Duration, record: Record) {
        debug_assert!(self.may_begin(now));
        self.state = State::Running { record, follows_failure: self.is_in_doubt() };
    }

    /// Returns the record that has been written.
    pub(super) fn succeeded(&mut self) -> Option<Record> {
        debug_assert!(self.is_running());
        match std::mem::take(&mut self.state) {
            State::Running { record, .. } => Some(record),
            State::Settled | State::Failed { .. } => None,
        }
    }

    pub(super) fn failed(&mut self, now: Duration) {
        debug_assert!(self.is_running());
        self.state = State::Failed { retry_at: now + RETRY_AFTER };
    }
}
