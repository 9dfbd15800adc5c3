//! Main loop heartbeat for the ring and the service manager.
//!
//! The loop iterates at least every [`BEAT`]. If it stalls for [`LOOP_LIMIT`], the ring's thread stops
//! sending, so that the other nodes declare this one lost. Systemd's watchdog, which has a longer timeout
//! (`WatchdogSec` in the unit), then kills and restarts the daemon.

use std::time::{Duration, Instant};

use membership_transport::Pulse;
use sd_notify::NotifyState;
use tracing::debug;

/// Maximum interval between iterations of an idle main loop.
pub(crate) const BEAT: Duration = Duration::from_secs(1);
/// Timeout of one iteration. The slowest step, a change of a large CIB, takes far less than a second, and
/// files are written on other threads. This tolerates a tenfold overload and still detects a hung daemon in
/// time for recovery.
const LOOP_LIMIT: Duration = Duration::from_secs(10);

pub(crate) struct Heartbeat {
    pulse: Pulse,
    /// Keepalive interval for the service manager's watchdog, if enabled.
    watchdog: Option<Duration>,
    notified_at: Option<Instant>,
}

impl Heartbeat {
    pub(crate) fn new() -> Heartbeat {
        // Half of the limit, as sd_watchdog_enabled(3) advises.
        let watchdog = sd_notify::watchdog_enabled().map(|limit| limit / 2);
        Heartbeat { pulse: Pulse::new(LOOP_LIMIT), watchdog, notified_at: None }
    }

    /// The handle for the ring.
    pub(crate) fn pulse(&self) -> Pulse {
        self.pulse.clone()
    }

    /// Records a completed loop iteration.
    pub(crate) fn beat(&mut self) {
        self.pulse.beat();
        if let Some(pause) = self.watchdog
            && self.notified_at.is_none_or(|at| at.elapsed() >= pause)
        {
            notify_manager(NotifyState::Watchdog);
            self.notified_at = Some(Instant::now());
        }
    }
}

/// Notifies the service manager, if there is one.
pub(crate) fn notify_manager(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        debug!("cannot notify the service manager: {error}");
    }
}
