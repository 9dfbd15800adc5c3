//! An edit of the cluster's configuration that is tried on a thread, because a write may wait for another node's fence.

use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use common_fs::shortage;

use crate::journal::Journal;

/// No such edit is urgent, and each failure adds a line to the journal.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// At most one attempt runs at a time.
#[derive(Default)]
pub(super) struct Chore<T> {
    running: Option<JoinHandle<anyhow::Result<T>>>,
    began_at: Option<Instant>,
}

impl<T: Send + 'static> Chore<T> {
    /// Does nothing before the result of the last attempt has been taken, or if that attempt is recent.
    pub(super) fn attempt(&mut self, edit: impl FnOnce() -> anyhow::Result<T> + Send + 'static) {
        if self.running.is_none() && self.began_at.is_none_or(|at| at.elapsed() >= RETRY_AFTER) {
            self.began_at = Some(Instant::now());
            self.running = Some(shortage::thread(edit));
        }
    }

    /// Takes the result of an attempt that has succeeded. An error goes to the journal, after the words `failure`.
    pub(super) fn result(&mut self, journal: &Journal, failure: &str) -> Option<T> {
        let thread = self.running.take_if(|thread| thread.is_finished())?;
        match thread.join().ok()? {
            Ok(result) => Some(result),
            Err(error) => {
                journal.note(&format!("{failure}: {error:#}"));
                None
            }
        }
    }
}
