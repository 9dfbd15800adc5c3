//! When the periodic work on a running server is due.
//!
//! Invariants:
//! - All of it is due at once after a start of the server.
//! - A server reloads its settings in the background. So they count as applied only after a check that has begun some time
//!   after the reload, and checks are frequent until then.

use std::time::{Duration, Instant};

/// Bounds how late a slot follows its consumer, and a manual change is reverted.
pub(super) const UPKEEP_EVERY: Duration = Duration::from_secs(1);
/// A check parses all of the server's configuration files.
pub(super) const CHECK_EVERY: Duration = Duration::from_secs(10);
/// The same while neither those files nor the data change. Only the expiry of saved WAL needs it.
const CALM_CHECK_EVERY: Duration = Duration::from_secs(300);
/// The time for the server's processes to read their settings again.
const RELOAD_TIME: Duration = Duration::from_millis(100);

pub(super) struct Schedule {
    upkeep_at: Option<Instant>,
    checked_at: Option<Instant>,
    /// When the server's settings were last written and reloaded.
    reloaded_at: Instant,
}

impl Schedule {
    pub(super) fn new() -> Schedule {
        Schedule { upkeep_at: None, checked_at: None, reloaded_at: Instant::now() }
    }

    pub(super) fn is_upkeep_due(&self) -> bool {
        let every = if self.since_reload() < UPKEEP_EVERY { RELOAD_TIME } else { UPKEEP_EVERY };
        self.upkeep_at.is_none_or(|at| at.elapsed() >= every)
    }

    /// `calm_since` is the time since which nothing has changed, if the supervisor dozes.
    pub(super) fn is_check_due(&self, calm_since: Option<Instant>) -> bool {
        let Some(checked_at) = self.checked_at else { return true };
        let is_unchanged = calm_since.is_some_and(|since| checked_at > since);
        let every = if is_unchanged { CALM_CHECK_EVERY } else { CHECK_EVERY };
        checked_at < self.reloaded_at + UPKEEP_EVERY || checked_at.elapsed() >= every
    }

    pub(super) fn are_settings_applied(&self) -> bool {
        self.checked_at.is_some_and(|at| at >= self.reloaded_at + RELOAD_TIME)
    }

    pub(super) fn since_reload(&self) -> Duration {
        self.reloaded_at.elapsed()
    }

    pub(super) fn server_started(&mut self) {
        self.upkeep_at = None;
        self.checked_at = None;
    }

    pub(super) fn hasten_upkeep(&mut self) {
        self.upkeep_at = None;
    }

    pub(super) fn upkeep_begins(&mut self) {
        self.upkeep_at = Some(Instant::now());
    }

    pub(super) fn checked(&mut self) {
        self.checked_at = Some(Instant::now());
    }

    pub(super) fn reloaded(&mut self) {
        self.reloaded_at = Instant::now();
    }
}
