//! Executes the node's decisions about the watchdog.

use std::time::Duration;

use crm_node::{Input, WatchdogOrder};
use membership_base::{Instant, timers};
use tracing::info;

use super::Daemon;
use crate::heartbeat::BEAT;
use crate::self_fence::watchdog::Watchdog;

impl Daemon {
    /// The longest time that the main loop may sleep.
    pub(super) fn beat_interval(&self) -> Duration {
        let is_feeding = self.watchdog.is_some() || self.node.uses_watchdog();
        if is_feeding { timers::FEED_INTERVAL } else { BEAT }
    }

    /// Called in each loop iteration.
    pub(super) fn feed_watchdog(&mut self) {
        // Read in this order, a confirmation is never too late, and never belongs to a later view.
        let now = self.clock.now();
        if let Some(age) = self.ring.confirmation_age()
            && !self.ring.is_ahead_of(self.views_processed)
        {
            let age = age.saturating_sub(self.confirmation_lag);
            self.node.confirm_view(Instant(now.0.saturating_sub((Instant(0) + age).0)));
        }
        self.watchdog_search.feed_stuck();
        if self.follow_drill(now) {
            return;
        }

        let Some(disks) = &mut self.disks else { return self.follow_watchdog_order() };
        let armed = match &self.watchdog {
            Some(Watchdog::Armed(armed)) => Some(armed.description()),
            _ => None,
        };
        self.node.observe_sbd(now, disks.state(), armed);

        let may_live = disks.may_live(self.node.is_vouched_for(now));
        if let Some(watchdog) = &mut self.watchdog
            && let Err(error) = watchdog.feed(may_live)
        {
            self.fail_without_watchdog(&error);
        }
    }

    /// Returns whether the watchdog is left to expire.
    fn follow_drill(&mut self, now: Instant) -> bool {
        let starves = self.node.lets_watchdog_expire(now);
        let has_changed = std::mem::replace(&mut self.lets_watchdog_expire, starves) != starves;

        if has_changed && let Some(Watchdog::Armed(armed)) = &mut self.watchdog {
            if starves {
                armed.starve();
            } else if self.disks.is_none()
                && let Err(error) = armed.lease(&self.clock)
            {
                self.fail_without_watchdog(&error);
            }
        }
        starves
    }

    fn follow_watchdog_order(&mut self) {
        let order = self.node.watchdog_order(self.clock.now());
        let is_arming = matches!(order, WatchdogOrder::Arm { .. });
        self.carry_out_watchdog_order(order);

        // The thread feeds nothing before its first order, and the next iteration may be seconds away.
        if is_arming && self.watchdog.is_some() {
            let order = self.node.watchdog_order(self.clock.now());
            self.carry_out_watchdog_order(order);
        }
    }

    fn carry_out_watchdog_order(&mut self, order: WatchdogOrder) {
        match (order, &mut self.watchdog) {
            (WatchdogOrder::Feed(until), Some(Watchdog::Armed(armed))) => armed.feed_until(until),
            (WatchdogOrder::Warn(left), Some(Watchdog::Armed(armed))) => armed.warn(left),
            (WatchdogOrder::Arm { device: Some(selection), timeout }, None) => {
                self.arm_selected_watchdog(&selection, timeout);
            }
            (WatchdogOrder::Arm { device: None, .. }, Some(own)) => match own.arm(&self.clock) {
                Ok(device) => self.node.watchdog_armed(self.clock.now(), Ok(device)),
                Err(error) => self.fail_without_watchdog(&error),
            },
            (WatchdogOrder::Disarm, watchdog) => {
                if let Some(watchdog) = watchdog.take() {
                    watchdog.disarm();
                }
                info!("the watchdog is disarmed");
            }
            _ => {}
        }
    }

    fn arm_selected_watchdog(&mut self, selection: &str, timeout: Duration) {
        // The node has left the cluster, and its exit would not disarm this watchdog again.
        if self.exit.is_some() {
            return;
        }
        let result = self.watchdog_search.arm(selection, timeout).and_then(|mut armed| {
            let device = armed.lease(&self.clock).map_err(|error| error.to_string())?;
            info!("{} restarts this host if it is not fed for {} s", device.path, device.timeout_s);
            self.watchdog = Some(Watchdog::Armed(armed));
            Ok(device)
        });
        self.node.watchdog_armed(self.clock.now(), result);
    }

    /// The peers rely on a watchdog in the host's own configuration, so the node cannot continue without it.
    fn fail_without_watchdog(&mut self, error: &anyhow::Error) {
        self.watchdog = None;
        self.input(Input::Fail { reason: format!("{error:#}") });
    }
}
