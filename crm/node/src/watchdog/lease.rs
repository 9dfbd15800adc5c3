//! Decides when this node arms, feeds and disarms its watchdog.
//!
//! The node holds a *lease*. It is renewed whenever the ring confirms a view with quorum, and while the node
//! can neither run nor be given a resource. The node promises its peers that the host is reset within a fixed
//! time after the last renewal.
//!
//! Invariants:
//! - a feed with some timeout leaves twice that timeout until the promised time, because closing the device
//!   feeds it once more;
//! - if the device has expired without effect, the daemon resets the host before the promised time;
//! - a promise is withdrawn, and all members of a quorate view have that message, before the watchdog is
//!   disarmed or the time is extended.

use std::time::Duration;

use crm_api::watchdog::{Device, State};
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Instant, timers};

/// The interval between attempts to arm a watchdog, whose driver may be loaded after the daemon's start.
const RETRY: Duration = Duration::from_secs(5);
/// A normal change of the membership is over within this time, and causes no warning.
const WARNING_MIN: Duration = Duration::from_secs(2);
/// How late a watchdog may fire before the daemon resets the host itself. Together with a round of the feeder,
/// this fits into the spare timeout of the first invariant, which is at least a second.
const EXPIRY_TOLERANCE: Duration = Duration::from_millis(500);

/// The driver's next step with the watchdog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchdogOrder {
    Wait,
    /// Open the device, then call [`crate::Node::watchdog_armed`].
    Arm {
        /// The value of `fencing-watchdog-device`; `None` for the host's own configuration.
        device: Option<String>,
        /// The preferred timeout.
        timeout: Duration,
    },
    /// Let the device's [`Feeder`] go on. The host must be reset by this time.
    Feed(Instant),
    /// Log that the host will be reset after about this time, and write files to disk.
    Warn(Duration),
    Disarm,
}

/// The settings from which a promise follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    /// See [`WatchdogOrder::Arm`].
    pub(crate) device: Option<String>,
    pub(crate) grace_period: Duration,
    /// Of the grace period. It lengthens the lease, but not the timeout for a host that hangs.
    pub(crate) extension: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Withdrawal {
    Announced,
    Delivered,
}

/// Feeds a watchdog for as long as the last [`WatchdogOrder::Feed`] allows. It needs nothing else of the node, so
/// the driver runs it at real-time priority: a stalled main loop resets the host only when the lease ends.
#[derive(Clone, Copy, Debug)]
pub struct Feeder {
    timeout: Duration,
    short_timeout: Option<Duration>,
    expires_at: Instant,
}

impl Feeder {
    /// For a device that has just been fed with its full timeout.
    pub fn new(now: Instant, device: &Device) -> Feeder {
        let seconds = |seconds: u32| Duration::from_secs(seconds.into());
        let timeout = seconds(device.timeout_s);
        Feeder {
            timeout,
            short_timeout: device.short_timeout_s.map(seconds),
            expires_at: now + timeout,
        }
    }

    /// The timeout with which to restart the countdown now. Once the full one no longer fits, the short one gives
    /// the node time to stop its resources.
    pub fn feed(&mut self, now: Instant, reset_by: Instant) -> Option<Duration> {
        for timeout in [Some(self.timeout), self.short_timeout].into_iter().flatten() {
            if now + 2 * timeout <= reset_by && now + timeout > self.expires_at {
                self.expires_at = now + timeout;
                return Some(timeout);
            }
        }
        None
    }

    /// Whether the device should have reset the host by now. Some accept every command, and never fire.
    pub fn is_overdue(&self, now: Instant) -> bool {
        now >= self.expires_at + EXPIRY_TOLERANCE
    }
}

struct Armed {
    device: Device,
    has_warned: bool,
}

impl Armed {
    fn timeout(&self) -> Duration {
        Duration::from_secs(self.device.timeout_s.into())
    }

    /// The timeout of the last feeds before a reset.
    fn last_timeout(&self) -> Duration {
        Duration::from_secs(self.device.short_timeout_s.unwrap_or(self.device.timeout_s).into())
    }
}

#[derive(Default)]
pub(crate) struct Lease {
    renewed_at: Option<Instant>,
    /// The timeout of a watchdog in the host's own configuration. It is promised from the start, because the
    /// daemon exits if it cannot be armed.
    own_timeout: Option<Duration>,
    /// See [`crate::SelfFencing::confirmation_lag`].
    pub(crate) lag: Duration,
    /// The identity or path of a device that is fed like any other, but promises nothing.
    pub(crate) failed_drill: Option<String>,
    terms: Option<Terms>,
    withdrawal: Option<Withdrawal>,
    armed: Option<Armed>,
    /// Why the last attempt to arm has failed, and its time.
    failure: Option<(String, Instant)>,
}

impl Lease {
    pub(crate) fn new(own_timeout: Option<Duration>, grace_period: Duration) -> Lease {
        let terms =
            own_timeout.map(|_| Terms { device: None, grace_period, extension: Duration::ZERO });
        Lease { own_timeout, terms, ..Lease::default() }
    }

    /// Call before anything was promised.
    pub(crate) fn start_with_extension(&mut self, extension: Duration) {
        if let Some(terms) = &mut self.terms {
            terms.extension = extension;
        }
    }

    pub(crate) fn device(&self) -> Option<&Device> {
        self.armed.as_ref().map(|armed| &armed.device)
    }

    /// Why the device is not relied on, with the remedy.
    pub(crate) fn distrust_of(&self, device: &Device) -> Option<String> {
        let Device { path, identity, .. } = device;
        let failed = self.failed_drill.as_ref()?;
        (failed == identity || failed == path).then(|| {
            format!("{path} ({identity}) has failed its drill: repair it or use another watchdog, and repeat 'systole stonith watchdog drill'")
        })
    }

    fn is_distrusted(&self) -> bool {
        match self.device() {
            Some(device) => self.distrust_of(device).is_some(),
            None => self.failed_drill.is_some(),
        }
    }

    pub(crate) fn renew(&mut self, at: Instant) {
        self.renewed_at = self.renewed_at.max(Some(at));
    }

    /// The timeout on which the promise is based.
    fn timeout(&self) -> Option<Duration> {
        self.own_timeout.or(self.armed.as_ref().map(Armed::timeout))
    }

    /// The time after a renewal by which the host is reset, on its own clock.
    fn reset_within(&self) -> Option<Duration> {
        let terms = self.terms.as_ref()?;
        Some(timers::reset_within(terms.grace_period + terms.extension, self.timeout()?))
    }

    /// How long the peers must wait after they have lost this node.
    pub(crate) fn promise(&self) -> Option<Duration> {
        if self.withdrawal.is_some() || self.is_distrusted() {
            return None;
        }
        if mutant(Mutant::ShortPromise) {
            return self.armed.as_ref().map(Armed::last_timeout);
        }
        Some(timers::with_drift(self.reset_within()? + self.lag))
    }

    /// All members of a quorate view have learned that there is no promise.
    pub(crate) fn withdrawn(&mut self) {
        if self.withdrawal.is_some() {
            self.withdrawal = Some(Withdrawal::Delivered);
        }
    }

    pub(crate) fn is_wanted(&self) -> bool {
        self.terms.is_some()
    }

    pub(crate) fn state(&self) -> State {
        if self.withdrawal.is_some() {
            return State::Unknown;
        }
        if let Some(reason) = self.device().and_then(|device| self.distrust_of(device)) {
            return State::Unusable(reason);
        }
        if let Some(Armed { device, .. }) = &self.armed {
            let within = timers::with_drift(self.reset_within().unwrap_or_default() + self.lag);
            let within_ms = u64::try_from(within.as_millis()).unwrap_or(u64::MAX);
            return State::Armed { device: device.clone(), within_ms };
        }
        match &self.failure {
            Some((reason, _)) => State::Unusable(reason.clone()),
            None if self.is_wanted() => State::Unknown,
            None => State::Off,
        }
    }

    /// The next step, for the settings that are `wanted` now.
    pub(crate) fn order(&mut self, now: Instant, wanted: Option<Terms>) -> WatchdogOrder {
        if self.terms != wanted || self.withdrawal.is_some() {
            let is_promised = self.reset_within().is_some() && !self.is_distrusted();
            if is_promised && self.withdrawal != Some(Withdrawal::Delivered) {
                self.withdrawal = Some(Withdrawal::Announced);
            } else {
                self.terms = wanted;
                self.withdrawal = None;
                self.failure = None;
                if self.own_timeout.is_none() && self.armed.take().is_some() {
                    return WatchdogOrder::Disarm;
                }
            }
        }

        match self.armed {
            Some(_) => self.feed(now),
            None => self.arm(now),
        }
    }

    /// Opening the device feeds it. So it needs a current lease: a watchdog that an earlier daemon has left
    /// armed must be able to expire.
    fn arm(&self, now: Instant) -> WatchdogOrder {
        let is_current = self.renewed_at.is_some_and(|at| now <= at + timers::CONFIRMATION_AGE);
        let is_due = self.failure.as_ref().is_none_or(|(_, at)| now >= *at + RETRY);
        match &self.terms {
            Some(Terms { device, grace_period, .. }) if is_current && is_due => {
                let timeout = self.own_timeout.unwrap_or(timers::watchdog_timeout(*grace_period));
                WatchdogOrder::Arm { device: device.clone(), timeout }
            }
            _ => WatchdogOrder::Wait,
        }
    }

    /// Records the result of [`WatchdogOrder::Arm`]. Returns whether it differs from the previous one.
    pub(crate) fn armed(&mut self, now: Instant, result: Result<Device, String>) -> bool {
        let earlier = self.failure.take().map(|(reason, _)| reason);
        match result {
            Ok(device) => {
                self.armed = Some(Armed { device, has_warned: false });
                true
            }
            Err(reason) => {
                let is_new = earlier.as_ref() != Some(&reason);
                self.failure = Some((reason, now));
                is_new
            }
        }
    }

    fn feed(&mut self, now: Instant) -> WatchdogOrder {
        let within = self.reset_within().unwrap_or_default();
        let grace_period = self
            .terms
            .as_ref()
            .map_or(Duration::ZERO, |terms| terms.grace_period + terms.extension);
        let (Some(armed), Some(renewed_at)) = (&mut self.armed, self.renewed_at) else {
            return WatchdogOrder::Wait;
        };
        let reset_by = renewed_at + within;

        let is_overdue = now.since(renewed_at) > grace_period.max(WARNING_MIN);
        if std::mem::replace(&mut armed.has_warned, is_overdue) != is_overdue && is_overdue {
            return WatchdogOrder::Warn(reset_by.since(now).saturating_sub(armed.last_timeout()));
        }

        if now + 2 * armed.last_timeout() > reset_by {
            return WatchdogOrder::Wait;
        }
        WatchdogOrder::Feed(reset_by)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_millis(3650);

    fn terms(grace_period: Duration) -> Option<Terms> {
        Some(Terms { device: Some("auto".to_owned()), grace_period, extension: Duration::ZERO })
    }

    fn device(timeout_s: u32, short_timeout_s: Option<u32>) -> Device {
        Device { path: "/dev/w".to_owned(), identity: String::new(), timeout_s, short_timeout_s }
    }

    /// A lease that was last renewed, and armed, at time zero.
    fn armed(grace_period: Duration, device: Device) -> Lease {
        let mut lease = Lease::new(None, grace_period);
        lease.renew(Instant(0));
        let order = lease.order(Instant(0), terms(grace_period));
        assert!(matches!(order, WatchdogOrder::Arm { .. }), "{order:?}");
        lease.armed(Instant(0), Ok(device));
        lease
    }

    /// When the watchdog of an isolated node expires, and the latest time if its daemon hangs and then crashes.
    fn resets(lease: &mut Lease, grace_period: Duration) -> (Duration, Duration) {
        resets_with_stall(lease, grace_period, Duration::MAX)
    }

    /// The same if the main loop gives no more orders after some time.
    fn resets_with_stall(
        lease: &mut Lease,
        grace_period: Duration,
        stalls_after: Duration,
    ) -> (Duration, Duration) {
        let mut feeder = Feeder::new(Instant(0), &lease.armed.as_ref().unwrap().device);
        let mut reset_by = Instant(0);
        let mut expiry = lease.timeout().unwrap();
        let mut latest = 2 * expiry;
        let mut elapsed = Duration::ZERO;
        while elapsed < expiry {
            let now = Instant(0) + elapsed;
            if elapsed <= stalls_after
                && let WatchdogOrder::Feed(at) = lease.order(now, terms(grace_period))
            {
                reset_by = at;
            }
            if let Some(timeout) = feeder.feed(now, reset_by) {
                expiry = elapsed + timeout;
                latest = latest.max(expiry + timeout);
            }
            elapsed += Duration::from_millis(50);
        }
        (expiry, latest)
    }

    #[test]
    fn a_stall_of_the_main_loop_does_not_bring_the_reset_forward() {
        let undisturbed = resets(&mut armed(GRACE, device(5, Some(2))), GRACE);
        for seconds in 0..9 {
            let mut lease = armed(GRACE, device(5, Some(2)));
            let stalled = resets_with_stall(&mut lease, GRACE, Duration::from_secs(seconds));
            assert_eq!(stalled, undisturbed, "after {seconds} s");
        }
    }

    #[test]
    fn an_isolated_host_outlasts_the_grace_period_and_keeps_its_promise() {
        for grace_period in [Duration::ZERO, GRACE, Duration::from_secs(30)] {
            for (timeout_s, short) in [(3, None), (5, None), (5, Some(2)), (32, Some(4))] {
                let mut lease = armed(grace_period, device(timeout_s, short));
                let (expiry, latest) = resets(&mut lease, grace_period);
                let case = format!("{grace_period:?}, {timeout_s}, {short:?}");
                assert!(expiry > grace_period + timers::CONFIRMATION_AGE, "{case}: {expiry:?}");
                assert!(timers::with_drift(latest) <= lease.promise().unwrap(), "{case}");
            }
        }
    }

    #[test]
    fn a_silent_watchdog_is_overdue_after_its_expiry_and_before_the_promised_time() {
        for (timeout_s, short) in [(3, None), (5, None), (5, Some(2)), (32, Some(4))] {
            let device = device(timeout_s, short);
            let reset_by = Instant(0) + armed(GRACE, device.clone()).reset_within().unwrap();
            let mut feeder = Feeder::new(Instant(0), &device);

            let mut now = Instant(0);
            while feeder.feed(now, reset_by).is_some() || !feeder.is_overdue(now) {
                now = now + timers::FEED_INTERVAL;
            }

            assert!(feeder.expires_at < now && now < reset_by, "{device:?}: {now:?}");
        }
    }

    #[test]
    fn a_short_timeout_leaves_time_to_stop_resources() {
        let expiry = |short| resets(&mut armed(GRACE, device(5, short)), GRACE).0.as_secs();
        assert_eq!([None, Some(2)].map(expiry), [6, 9]);
    }

    #[test]
    fn a_watchdog_is_not_touched_without_a_lease() {
        let mut lease = Lease::new(None, GRACE);
        assert_eq!(lease.order(Instant(0), terms(GRACE)), WatchdogOrder::Wait);
        lease.renew(Instant(0));
        assert_eq!(lease.order(Instant(0) + GRACE, terms(GRACE)), WatchdogOrder::Wait);
        assert_eq!(lease.promise(), None);
    }

    #[test]
    fn a_missing_device_is_not_promised_and_is_tried_again() {
        let mut lease = Lease::new(None, GRACE);
        let mut arms_at = |seconds| {
            let now = Instant(0) + Duration::from_secs(seconds);
            lease.renew(now);
            let arms = matches!(lease.order(now, terms(GRACE)), WatchdogOrder::Arm { .. });
            if arms {
                lease.armed(now, Err("no device".to_owned()));
            }
            assert_eq!(lease.promise(), None);
            arms
        };
        assert_eq!([0, 1, 5].map(&mut arms_at), [true, false, true]);
        assert_eq!(lease.state(), State::Unusable("no device".to_owned()));
    }

    #[test]
    fn the_promise_is_kept_until_its_withdrawal_is_delivered() {
        let later = Instant(0) + Duration::from_secs(20);
        for wanted in [None, terms(10 * GRACE)] {
            let mut lease = armed(GRACE, device(5, None));
            let order = lease.order(Instant(1), wanted.clone());
            assert_eq!(order, WatchdogOrder::Feed(Instant(0) + Duration::from_secs(11)));
            assert_eq!(lease.promise(), None);

            assert!(matches!(lease.order(later, wanted.clone()), WatchdogOrder::Warn(_)));
            assert_eq!(lease.order(later, wanted.clone()), WatchdogOrder::Wait);

            lease.withdrawn();
            assert_eq!(lease.order(later, wanted), WatchdogOrder::Disarm);
        }
    }
}
