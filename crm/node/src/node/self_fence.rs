//! Decides when this node must reset its own host: by letting its watchdog expire, or on request.

use std::collections::BTreeMap;
use std::time::Duration;

use crm_api::watchdog::Device;
use crm_controller::{Level, WatchdogOf};
use crm_fencer::{Configuration, Record};
use membership_base::{Incarnation, Instant, NodeId, timers};

use super::sbd::SbdWatch;
use super::{Node, watchdog_drill};
use crate::watchdog::lease::{Lease, Terms, WatchdogOrder};
use crate::{Effect, Setup};

/// The properties of the host that its self-fencing depends on.
#[derive(Clone, Copy, Debug, Default)]
pub struct SelfFencing {
    /// By how much the times passed to [`Node::confirm_view`] may be too late. Zero for a proof.
    pub confirmation_lag: Duration,
    /// If the node is fenced through SBD disks.
    pub disks: Option<DiskTimeouts>,
}

/// The timeouts on the SBD disks.
#[derive(Clone, Copy, Debug)]
pub struct DiskTimeouts {
    pub watchdog: Duration,
    /// How long a node that has missed a message may keep feeding its watchdog.
    pub leeway: Duration,
}

impl DiskTimeouts {
    /// Part of the leeway that is kept for slow clocks and for the reset itself.
    const MARGIN: Duration = Duration::from_secs(1);

    /// The `msgwait` timeout with which a node outlasts the loss of both its disks and its network for this
    /// grace period. `None` if the current one is enough.
    pub fn needed_msgwait(&self, grace_period: Duration) -> Option<Duration> {
        let needed =
            timers::with_drift(timers::feeding(grace_period, self.watchdog)) + Self::MARGIN;
        (needed > self.leeway).then(|| needed + self.watchdog)
    }

    /// How long after its last confirmation a view still vouches for the node.
    fn vouches_for(&self, grace_period: Duration, lag: Duration) -> Duration {
        let limit = self.leeway.saturating_sub(Self::MARGIN + lag);
        let limit = limit * 100 / (100 + timers::DRIFT_PERCENT);
        timers::feeding(grace_period, self.watchdog).min(limit)
    }
}

pub(super) struct SelfFence {
    pub(super) lease: Lease,
    pub(super) disks: Option<DiskTimeouts>,
    pub(super) sbd: SbdWatch,
    pub(super) drill: Option<watchdog_drill::Drill>,
    /// See [`crate::Input::GraceExtension`].
    pub(super) grace_extension: Duration,
    /// `fencing-timeout`.
    pub(super) fence_timeout_ms: u64,
    /// `fencing-watchdog-device`.
    pub(super) device: Option<String>,
    /// The promise that the controller announces.
    announced: Option<Duration>,
    /// The last confirmation of any view.
    pub(super) confirmed_at: Option<Instant>,
    /// The last time at which no other partition could fence this node without its knowledge.
    vouched_at: Option<Instant>,
    /// The node counts as fenced because it ran nothing, so its daemon may start again.
    pub(super) rejoins: bool,
}

impl SelfFence {
    /// The stored CIB applies until the node has joined, so that its first join message has the watchdog.
    pub(super) fn new(setup: &Setup) -> SelfFence {
        let now = cib_model::Time::from_epoch(i64::try_from(setup.wall_ms / 1000).unwrap_or(0));
        let options = cib_model::cluster_options(setup.cib.root(), now);
        let mut lease = Lease::new(setup.watchdog, setup.grace_period);
        lease.failed_drill = watchdog_drill::failed_device(&setup.cib, &setup.nodes[&setup.local]);

        SelfFence {
            announced: lease.promise(),
            lease,
            disks: None,
            sbd: SbdWatch::new(&options),
            drill: None,
            grace_extension: Duration::ZERO,
            fence_timeout_ms: 0,
            device: options.watchdog_device().map(str::to_owned),
            confirmed_at: None,
            vouched_at: None,
            rejoins: false,
        }
    }
}

impl Node {
    /// Describes the host; call it before the first input.
    #[must_use]
    pub fn with_self_fencing(mut self, host: SelfFencing) -> Node {
        self.self_fence.disks = host.disks;
        self.self_fence.lease.lag = host.confirmation_lag;
        self.announce_watchdog(Instant(0));
        self
    }

    /// Records that all members of the last view were still in its ring at this time. The driver calls this
    /// at least once per [`timers::CONFIRMATION_AGE`], unless the ring is ahead of that view.
    pub fn confirm_view(&mut self, at: Instant) {
        if self.is_in_emergency() || self.awaits_names() {
            return;
        }
        let state = &mut self.self_fence;
        state.confirmed_at = Some(at);

        // During a full cluster shutdown, the last nodes have no quorum.
        let leaves_last = self.controller.leaves_last();
        if self.view.quorate || leaves_last {
            state.lease.renew(at);
        }
        if (self.view.quorate && self.view.sole) || leaves_last {
            state.vouched_at = Some(at);
        }
    }

    /// Whether the node has no resources, and gets none before it has processed a view with quorum. In a view
    /// that had quorum, an order to start one may still be queued.
    fn is_idle(&self) -> bool {
        (!self.view.quorate || self.is_in_emergency()) && !self.executor.holds_resources()
    }

    /// Whether the driver must call [`Node::watchdog_order`] once per [`timers::FEED_INTERVAL`].
    pub fn uses_watchdog(&self) -> bool {
        self.self_fence.lease.is_wanted()
    }

    /// The next step with the watchdog of a host without SBD disks. Execute it at once, then drain
    /// [`Node::poll_effect`].
    pub fn watchdog_order(&mut self, now: Instant) -> WatchdogOrder {
        if self.is_idle() {
            self.self_fence.lease.renew(now);
        }

        let grace_period = self.setup.grace_period;
        let extension = self.self_fence.grace_extension;
        let has_disks = self.self_fence.disks.is_some() || self.self_fence.sbd.claims_watchdog();
        let wanted = match &self.self_fence.device {
            _ if self.setup.watchdog.is_some() => {
                Some(Terms { device: None, grace_period, extension })
            }
            Some(_) if has_disks || self.only_votes() => None,
            Some(device) => Some(Terms { device: Some(device.clone()), grace_period, extension }),
            None => None,
        };
        let order = self.self_fence.lease.order(now, wanted);
        self.announce_watchdog(now);
        order
    }

    /// The result of [`WatchdogOrder::Arm`]. Drain [`Node::poll_effect`] afterwards.
    pub fn watchdog_armed(&mut self, now: Instant, result: Result<Device, String>) {
        let failure = result.as_ref().err().cloned();
        if self.self_fence.lease.armed(now, result)
            && let Some(reason) = failure
        {
            let text = format!("the other nodes cannot rely on a watchdog of this node: {reason}");
            self.log(Level::Error, text);
        }
        self.announce_watchdog(now);
    }

    pub(super) fn announce_watchdog(&mut self, now: Instant) {
        let promise = self.self_fence.lease.promise();
        if self.is_in_emergency()
            || std::mem::replace(&mut self.self_fence.announced, promise) == promise
        {
            return;
        }
        self.controller.handle(now, crm_controller::Input::Watchdog(promise));
        if !self.view.members.is_empty() {
            self.settle(now);
        }
    }

    /// The nodes that watchdog fencing would fail for, each with the reason.
    pub(super) fn without_watchdog(&self, config: &Configuration) -> BTreeMap<String, String> {
        let mut reasons = BTreeMap::new();
        if config.devices.values().all(|device| device.agent != cib_model::WATCHDOG_AGENT) {
            return reasons;
        }

        for (node, name) in &self.setup.nodes {
            let own_votes = self.setup.votes.get(node).copied().unwrap_or(0);
            let reason = if self.controller.watchdog(*node) == WatchdogOf::None {
                "the node has no armed watchdog, or it has failed its drill; see 'systole stonith watchdog status'"
            } else if 2 * own_votes >= self.setup.expected_votes {
                "the other nodes have no majority without this one; add a node or a witness"
            } else {
                continue;
            };
            reasons.insert(name.clone(), reason.to_owned());
        }
        reasons
    }

    /// Whether this node may continue without access to its SBD disks: it has recently had quorum that no
    /// other partition could have, and it is not being fenced. An idle node is also safe.
    pub fn is_vouched_for(&self, now: Instant) -> bool {
        let SelfFence { lease, disks, vouched_at, .. } = &self.self_fence;
        let time = disks.map(|disks| disks.vouches_for(self.setup.grace_period, lease.lag));
        let is_recent = vouched_at.is_some_and(|at| now <= at + time.unwrap_or_default());
        let is_in_charge = is_recent && !self.is_in_emergency();
        let is_idle = !self.view.quorate && self.is_idle();
        (is_in_charge || is_idle) && !self.is_being_fenced()
    }

    pub(super) fn is_being_fenced(&self) -> bool {
        let name = self.name();
        let fences_it = |record: &Record| {
            record.state == crm_fencer::State::Pending
                && record.action.cuts_off()
                && record.target.eq_ignore_ascii_case(name)
        };
        self.fencer.history().any(fences_it)
    }

    /// Notes whether a fence has rightly left this daemon running: a node without resources keeps feeding its
    /// watchdog. It must still restart, because the members treat this incarnation as dead.
    pub(super) fn note_own_fence(&mut self, record: &Record) {
        let is_own = record.target == self.name()
            && record.incarnation == Some(self.setup.incarnation)
            && record.state == crm_fencer::State::Done
            && record.action.cuts_off();
        if !is_own {
            return;
        }
        let Some(id) = &record.device else { return };

        let is_self_fencing = match self.fencer.configuration().devices.get(id) {
            Some(device) => {
                device.agent == cib_model::WATCHDOG_AGENT
                    || crm_fencer::SBD.contains(&device.agent.as_str())
            }
            // The device was added or removed while this node was away.
            None => id == cib_model::WATCHDOG_DEVICE,
        };
        let is_disproved = self.report_outlived_drill(record, id);
        self.self_fence.rejoins =
            (is_self_fencing || is_disproved) && !self.executor.holds_resources();
    }

    /// Handles another member's request to reboot this host.
    pub(super) fn restart_requested(
        &mut self,
        now: Instant,
        (node, incarnation): (NodeId, Option<Incarnation>),
        reason: &str,
    ) {
        if node == self.setup.local
            && incarnation.is_none_or(|incarnation| incarnation == self.setup.incarnation)
        {
            self.restart_host(now, reason);
        }
    }

    /// Reboots this host; if that fails, stops all resources instead.
    pub(super) fn restart_host(&mut self, now: Instant, reason: &str) {
        let text = format!("{reason}: restarting this host");
        self.log(Level::Error, text);
        self.effects.push_back(Effect::RestartHost);
        self.emergency_stop(now, reason);
    }
}
