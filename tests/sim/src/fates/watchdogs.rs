//! The hosts' watchdogs, which are exact, and the threads that feed them.

use std::time::Duration;

use crm_api::watchdog::Device;
use crm_node::{Feeder, WatchdogOrder};
use membership_base::Instant;
use membership_base::timers::FEED_INTERVAL;

use super::cluster::{Cluster, Due};

/// An armed watchdog.
#[derive(Clone, Copy)]
pub(super) struct Countdown {
    timeout: Duration,
    expires_at: Instant,
    /// `None` once the daemon has ended.
    feeder: Option<Feeder>,
}

impl Cluster {
    pub(super) fn watchdog_round(&mut self, id: u32) {
        self.after(FEED_INTERVAL.as_millis() as u64, Due::Watchdog(id));
        let now = self.now();
        if self.host(id).watchdog.is_some_and(|countdown| countdown.expires_at <= now) {
            self.moment(&format!("the watchdog of n{id} expires"));
            self.power_off(id);
            return self.power_on(id);
        }

        let host = self.host(id);
        let Some(daemon) = &mut host.daemon else { return };
        if daemon.ring != 0 && !daemon.views.is_waiting() {
            daemon.node.confirm_view(now);
        }
        if daemon.members().len() > 1 {
            host.is_arming = false;
        }

        match daemon.node.watchdog_order(now) {
            WatchdogOrder::Arm { timeout, .. } => {
                let device = Device {
                    path: "/dev/watchdog0".to_owned(),
                    identity: "model".to_owned(),
                    timeout_s: timeout.as_secs() as u32,
                    short_timeout_s: Some(2),
                };
                let feeder = Some(Feeder::new(now, &device));
                host.watchdog = Some(Countdown { timeout, expires_at: now + timeout, feeder });
                daemon.node.watchdog_armed(now, Ok(device));
            }
            WatchdogOrder::Feed(reset_by) => {
                if let Some(countdown) = &mut host.watchdog
                    && let Some(timeout) =
                        countdown.feeder.as_mut().and_then(|it| it.feed(now, reset_by))
                {
                    countdown.timeout = timeout;
                    countdown.expires_at = now + timeout;
                }
            }
            WatchdogOrder::Disarm => host.watchdog = None,
            WatchdogOrder::Wait | WatchdogOrder::Warn(_) => {}
        }
        self.call_node(id, |_, _| {});
    }

    /// The kernel feeds a watchdog whose device is closed without disarming it.
    pub(super) fn close_watchdog(&mut self, id: u32) {
        let now = self.now();
        if let Some(countdown) = &mut self.host(id).watchdog
            && countdown.feeder.take().is_some()
        {
            countdown.expires_at = now + countdown.timeout;
        }
    }
}
