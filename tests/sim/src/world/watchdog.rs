//! The hosts' watchdogs. In some runs each host has one, the hosts' clocks drift, and the fence devices mostly
//! fail. Hosts with an even id have the watchdog in their own configuration, and the cluster arms the others.

use std::time::Duration;

use crm_api::EventKind;
use crm_api::watchdog::Device;
use crm_node::{DiskTimeouts, Feeder, SelfFencing, WatchdogOrder};
use fence_agents_sbd::Timeouts;
use membership_base::timers::{DRIFT_PERCENT, FEED_INTERVAL};
use membership_base::{Instant, NodeId};

use super::host::{Host, TIME_LIMIT};
use super::{What, World};

/// The timeout of a watchdog in a host's own configuration.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The time that Corosync may take to report an isolation, as the daemon calculates it.
const COROSYNC_LAG: Duration = TIME_LIMIT.saturating_add(Duration::from_secs(2));
/// Additional recovery time allowed with watchdog-only fencing.
pub(super) const SLOWER: Duration = Duration::from_secs(120);
/// The failure rate of the fence devices.
pub(super) const DEVICES_FAIL_PER_MILLE: u64 = 700;

/// An armed watchdog.
#[derive(Clone, Copy)]
pub(crate) struct Countdown {
    timeout: Duration,
    /// By the host's clock.
    expires_at: Instant,
    /// The daemon's thread, and the time of its last order.
    feeder: Option<(Feeder, Instant)>,
}

impl Host {
    fn feed(&mut self, now: Instant, timeout: Duration) {
        let expires_at = self.local(now) + timeout;
        self.watchdog = Some(Countdown { timeout, expires_at, feeder: None });
    }

    fn set_feeder(&mut self, feeder: Feeder, reset_by: Instant) {
        if let Some(countdown) = &mut self.watchdog {
            countdown.feeder = Some((feeder, reset_by));
        }
    }

    /// A round of the thread that feeds the watchdog. It also runs while the main loop hangs.
    fn run_feeder(&mut self, now: Instant) {
        let Some((mut feeder, reset_by)) = self.watchdog.and_then(|it| it.feeder) else { return };
        if self.daemon.is_some()
            && now >= self.paused_until
            && let Some(timeout) = feeder.feed(self.local(now), reset_by)
        {
            self.feed(now, timeout);
            self.set_feeder(feeder, reset_by);
        }
    }

    /// When the host is reset, by its clock. The device of every third host is silent for as long as a daemon can
    /// reset the host in its place.
    fn reset_at(&self, now: Instant) -> Option<Instant> {
        let Countdown { expires_at, feeder, .. } = self.watchdog?;
        let has_thread = feeder.is_some() && self.daemon.is_some() && now >= self.paused_until;
        if self.has_dead_watchdog && !has_thread {
            return None;
        }

        let is_silent = has_thread && (self.has_dead_watchdog || self.id.0.is_multiple_of(3));
        match feeder {
            Some((feeder, _)) if is_silent && !feeder.is_overdue(self.local(now)) => None,
            _ => Some(expires_at),
        }
    }

    /// The kernel feeds a watchdog whose device is closed without disarming it.
    pub(super) fn close_watchdog(&mut self, now: Instant) {
        if let Some(Countdown { timeout, expires_at, .. }) = self.watchdog
            && self.local(now) < expires_at
        {
            self.feed(now, timeout);
        }
    }
}

/// The device that accepts this timeout.
pub(super) fn device(timeout: Duration) -> Device {
    Device {
        path: "/dev/watchdog0".to_owned(),
        identity: "simulated".to_owned(),
        timeout_s: u32::try_from(timeout.as_secs()).unwrap_or(u32::MAX),
        short_timeout_s: Some(2),
    }
}

impl World {
    pub(super) fn start_watchdogs(&mut self) {
        if self.workload.has_watchdogs() || self.workload.has_disks() {
            for id in self.names.keys().copied().collect::<Vec<_>>() {
                self.schedule(self.now + FEED_INTERVAL, What::Watchdog(id));
            }
        }
    }

    /// Makes the clocks of the hosts differ by up to the supported drift.
    pub(super) fn let_clocks_drift(&mut self) {
        if self.workload.has_watchdogs() {
            let seed = self.scenario.seed;
            for (id, host) in &mut self.hosts {
                host.slow_percent = (seed + 3 * u64::from(id.0)) % u64::from(DRIFT_PERCENT);
            }
        }
    }

    /// The timeout of the watchdog in a host's own configuration.
    pub(super) fn own_watchdog(&self, id: NodeId) -> Option<Duration> {
        (self.workload.has_watchdogs() && id.0.is_multiple_of(2)).then_some(TIMEOUT)
    }

    pub(super) fn self_fencing(&self) -> SelfFencing {
        let disks = DiskTimeouts { watchdog: TIMEOUT, leeway: Timeouts::default().leeway() };
        SelfFencing {
            confirmation_lag: if self.on_corosync { COROSYNC_LAG } else { Duration::ZERO },
            disks: self.workload.has_disks().then_some(disks),
        }
    }

    /// The watchdog expires, or the daemon runs a round of its main loop.
    pub(super) fn watchdog_round(&mut self, id: NodeId) {
        let now = self.now;
        let host = &self.hosts[&id];
        if host.reset_at(now).is_some_and(|at| host.local(now) >= at) {
            self.trace(|| format!("the watchdog of {id} expires"));
            self.tell(|w| format!("the watchdog of {} restarts it", w.names[&id]));
            self.cut_power(id);
            self.after(500, 3000, What::Boot(id));
        } else if self.paused(id).is_none() {
            self.confirm_view(id);
            self.feed_watchdog(id);
        }
        self.host(id).run_feeder(now);

        let host = &self.hosts[&id];
        let expiry = host.reset_at(now).map(|at| host.global(at).max(now));
        let next = now + FEED_INTERVAL;
        self.schedule(expiry.map_or(next, |expiry| expiry.min(next)), What::Watchdog(id));
    }

    fn confirm_view(&mut self, id: NodeId) {
        let now = self.now;
        let on_corosync = self.on_corosync;
        let host = self.host(id);
        let confirmed_at = match &host.ring {
            _ if on_corosync => Some(now),
            Some(ring) if !ring.gathering => ring.totem.confirmed_at(),
            _ => None,
        };
        let confirmed_at = confirmed_at.map(|at| host.local(at));
        if let Some((daemon, at)) = host.daemon.as_mut().zip(confirmed_at) {
            daemon.node.confirm_view(at);
        }
    }

    fn feed_watchdog(&mut self, id: NodeId) {
        let now = self.now;
        if self.workload.has_disks() {
            if self.look_at_disks(id) {
                self.host(id).feed(now, TIMEOUT);
            }
            return;
        }

        let host = self.host(id);
        let local = host.local(now);
        let Some(daemon) = &mut host.daemon else { return };
        if daemon.node.lets_watchdog_expire(local) {
            if let Some(countdown) = &mut host.watchdog {
                countdown.feeder = None;
            }
            return;
        }

        match daemon.node.watchdog_order(local) {
            WatchdogOrder::Arm { timeout, .. } => {
                daemon.node.watchdog_armed(local, Ok(device(timeout)));
                host.feed(now, timeout);
                host.set_feeder(Feeder::new(local, &device(timeout)), local);
            }
            WatchdogOrder::Feed(reset_by) => {
                if let Some(Countdown { feeder, timeout, .. }) = host.watchdog {
                    let after_drill = Feeder::new(local, &device(timeout));
                    host.set_feeder(feeder.map_or(after_drill, |(feeder, _)| feeder), reset_by);
                }
            }
            WatchdogOrder::Disarm => host.watchdog = None,
            WatchdogOrder::Wait | WatchdogOrder::Warn(_) => {}
        }
        self.drain(id);
    }

    /// Checks a log message in which a node concludes that another one was reset by its watchdog.
    pub(super) fn check_watchdog_wait(&mut self, by: NodeId, text: &str) {
        let Some((name, _)) = text.split_once(" must have been reset by its watchdog") else {
            return;
        };
        let Some((&target, _)) = self.names.iter().find(|(_, known)| *known == name) else {
            return;
        };
        for resource in self.workload.once().chain(self.workload.cloned()) {
            let is_active = self.checker.is_active(resource, target);
            self.checker.require(!is_active, || {
                format!(
                    "watchdog: node {by} counts node {target} as fenced, but {resource} runs there"
                )
            });
        }
    }

    /// A lost node counts as fenced because its watchdog must have expired.
    pub(super) fn watched_fence(&mut self, event: &EventKind) {
        if let EventKind::FencingEnded { target, device: Some(device), error: None, .. } = event
            && device == "watchdog"
            && let Some((id, _)) = self.names.iter().find(|(_, name)| *name == target)
        {
            self.checker.fenced(*id);
        }
    }
}
