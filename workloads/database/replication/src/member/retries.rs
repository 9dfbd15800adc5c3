//! The backoff after failed starts and jobs.

use std::time::Duration;

/// The pause doubles with each failure, between these limits.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Each kind of work has its own backoff, so that undoing a failed creation from a backup does not end that of the job.
#[derive(Clone, Default)]
pub(super) struct Retries {
    pub(super) starts: Attempts,
    pub(super) jobs: Attempts,
    pub(super) undos: Attempts,
}

/// The failures of one kind of work since its last success.
#[derive(Clone, Default)]
pub(super) struct Attempts {
    failures: u32,
    next: Duration,
    /// Of the latest failure.
    reason: String,
    /// The latest failure is that of a start, because another program has the server's port.
    is_port_taken: bool,
}

impl Attempts {
    pub(super) fn failures(&self) -> u32 {
        self.failures
    }

    pub(super) fn reason(&self) -> &str {
        &self.reason
    }

    pub(super) fn is_port_taken(&self) -> bool {
        self.is_port_taken
    }

    pub(super) fn is_due(&self, now: Duration) -> bool {
        now >= self.next
    }

    pub(super) fn failed(&mut self, now: Duration, reason: String) {
        let pause = match self.failures {
            // Most first failures are crashes.
            0 => Duration::ZERO,
            earlier => PAUSE_MIN.saturating_mul(1 << earlier.min(16)).min(PAUSE_MAX),
        };
        let failures = self.failures.saturating_add(1);
        *self = Attempts { failures, next: now + pause, reason, is_port_taken: false };
    }

    pub(super) fn lacked_port(&mut self) {
        self.is_port_taken = true;
    }

    /// Makes the shortest pause, without counting a failure.
    pub(super) fn pause(&mut self, now: Duration) {
        self.next = now + PAUSE_MIN;
    }

    /// Ends the pause, and keeps the count.
    pub(super) fn hasten(&mut self) {
        self.next = Duration::ZERO;
    }

    pub(super) fn reset(&mut self) {
        *self = Attempts::default();
    }
}
