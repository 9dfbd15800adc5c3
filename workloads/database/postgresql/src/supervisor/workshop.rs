//! The job that runs in another thread, and what one job leaves for the next.
//!
//! Invariants:
//! - At most one job runs.
//! - `copy_command` is not used twice in a row unless its result has streamed in between, or was incomplete.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use database_replication::Job;

use crate::jobs::Signals;

#[derive(Default)]
pub(super) struct Workshop {
    running: Option<(Job, Arc<Signals>)>,
    /// The shell command of the latest order to restore.
    restore_command: String,
    /// The data comes from `copy_command`, and has not streamed yet.
    has_unproven_copy: bool,
}

impl Workshop {
    pub(super) fn job(&self) -> Option<&Job> {
        self.running.as_ref().map(|(job, _)| job)
    }

    pub(super) fn is_replacing_data(&self) -> bool {
        self.job().is_some_and(Job::replaces_data)
    }

    /// In percent.
    pub(super) fn progress(&self) -> Option<u8> {
        self.running.as_ref().map(|(_, signals)| signals.progress.load(Ordering::Relaxed))
    }

    pub(super) fn restore_command(&self) -> &str {
        &self.restore_command
    }

    pub(super) fn order_restore(&mut self, command: String) {
        self.restore_command = command;
    }

    /// Call before a copy, if there is a `copy_command`. Returns whether to use it.
    pub(super) fn try_copy_command(&mut self, is_data_complete: bool) -> bool {
        let has_failed = self.has_unproven_copy && is_data_complete;
        self.has_unproven_copy = !has_failed;
        !has_failed
    }

    /// Call when the data streams, or is about to be copied without `copy_command`.
    pub(super) fn trust_data(&mut self) {
        self.has_unproven_copy = false;
    }

    /// Returns the signals for the job's thread.
    pub(super) fn begin(&mut self, job: Job) -> Arc<Signals> {
        debug_assert_eq!(self.job(), None, "{job:?} begins");
        let signals = Arc::default();
        self.running = Some((job, Arc::clone(&signals)));
        signals
    }

    pub(super) fn cancel(&self) {
        if let Some((_, signals)) = &self.running {
            signals.is_cancelled.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn end(&mut self) -> Option<Job> {
        self.running.take().map(|(job, _)| job)
    }
}
