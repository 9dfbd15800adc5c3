//! The timers that follow from the token timeout. The manual explains them in `timers.md`.
//!
//! One rule determines them: with fencing, a disturbance that is shorter than the token timeout stops no
//! resource, and fences or resets no node. The *grace period* is the token timeout, unless a setting asks for
//! less. It begins when a node is missed, a moment after the disturbance, and that moment is the time in which
//! a returning node joins. Where no other timer relies on the grace period, the controller extends it to match
//! the patience of Corosync.

use std::time::Duration;

use crate::Instant;

/// The longest pause before a failed fence is repeated. The second of two racing nodes allows for it.
pub const FENCE_PAUSE_MAX: Duration = Duration::from_secs(10);

/// How long a partition that has gained quorum waits for nodes that it has not lost itself. The ports of a
/// recovering network do not all come up at once.
pub const SETTLE: Duration = Duration::from_secs(1);

/// The ring retries a failed merge after at most this time.
const MERGE_RETRY: Duration = Duration::from_secs(5);

/// The age up to which the ring's last confirmation of a view counts as current. An idle ring confirms it
/// every 200 ms, as of one rotation earlier.
pub const CONFIRMATION_AGE: Duration = Duration::from_secs(1);

/// The interval at which a daemon feeds its watchdog: several times per [`CONFIRMATION_AGE`].
pub const FEED_INTERVAL: Duration = Duration::from_millis(250);

/// The time from the end of a disturbance until the node has a confirmed view with quorum again, including
/// the age of its last confirmation when the disturbance began.
const REJOIN: Duration = Duration::from_secs(2);

/// The default of SBD, which nearly all watchdogs support.
const WATCHDOG_TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// By how much a host's clock and watchdog may be slower than the clock of a peer, in percent. Oscillators
/// differ far less, but chrony slews a clock by up to 8.3 %.
pub const DRIFT_PERCENT: u32 = 10;

/// How long a partition without quorum keeps its resources. If other partitions may start them without a
/// fence, the stops need a head start.
pub fn without_quorum(grace_period: Duration, is_protected_by_fencing: bool) -> Duration {
    if is_protected_by_fencing { grace_period } else { grace_period / 2 }
}

/// The time beyond its grace period for a missing node that is in contact with all members again.
pub fn joining(grace_period: Duration) -> Duration {
    grace_period.min(MERGE_RETRY)
}

/// How long after an agent's timeout its result may still arrive from a remote node, which enforces the timeout
/// itself. TCP doubles its retransmission interval, so an outage can hold data up for twice its length.
pub fn remote_result(grace_period: Duration) -> Duration {
    2 * grace_period
}

/// The default timeout of a watchdog, in whole seconds. It outlasts a pause of the whole grace period that
/// begins just before a feed.
pub fn watchdog_timeout(grace_period: Duration) -> Duration {
    let needed = grace_period + CONFIRMATION_AGE;
    let seconds = needed.as_secs() + u64::from(needed.subsec_nanos() > 0);
    Duration::from_secs(seconds).max(WATCHDOG_TIMEOUT_MIN)
}

/// How long after the last confirmation of its quorum a node must keep feeding a watchdog with this timeout,
/// to outlast a disturbance of the whole grace period.
pub fn feeding(grace_period: Duration, watchdog_timeout: Duration) -> Duration {
    (grace_period + REJOIN).saturating_sub(watchdog_timeout).max(CONFIRMATION_AGE)
}

/// The time after the last confirmation of its quorum by which a host is reset, on its own clock. The timeout
/// counts twice: a hung daemon may be killed just before the watchdog expires, and the kernel feeds a watchdog
/// once more when its device is closed.
pub fn reset_within(grace_period: Duration, watchdog_timeout: Duration) -> Duration {
    feeding(grace_period, watchdog_timeout) + 2 * watchdog_timeout
}

/// How long a peer must wait until this time has certainly passed on another host.
pub fn with_drift(time: Duration) -> Duration {
    time + time * DRIFT_PERCENT / 100
}

/// The recent absences of a node. They decay, so that brief cuts never add up to a fence. Only a node that is
/// absent for more than a third of the time gets a shorter and shorter grace period.
#[derive(Clone, Copy, Debug, Default)]
pub struct AbsenceMeter {
    /// The time of absence that has not decayed, as of `changed_at`.
    debt: Duration,
    changed_at: Instant,
    is_absent: bool,
}

impl AbsenceMeter {
    /// Records that the node has left, and returns the part of its grace period that it has used already.
    pub fn left(&mut self, now: Instant, grace_period: Duration) -> Duration {
        if !self.is_absent {
            self.debt = self.debt.saturating_sub(now.since(self.changed_at) / 2);
            self.changed_at = now;
            self.is_absent = true;
        }
        // One earlier disturbance of any tolerated length costs nothing.
        self.debt.saturating_sub(grace_period).min(grace_period)
    }

    /// Records that the node has joined.
    pub fn returned(&mut self, now: Instant, grace_period: Duration) {
        if !self.is_absent {
            return;
        }
        let absence = now.since(self.changed_at);
        // A longer absence was an outage, and the cluster has dealt with it.
        self.debt = if absence < grace_period { self.debt + absence } else { Duration::ZERO };
        self.debt = self.debt.min(2 * grace_period);
        self.changed_at = now;
        self.is_absent = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_millis(3650);

    /// The number of the first absence in an endless series that outlasts its grace period.
    fn first_fenced(absent_ms: u64, present_ms: u64) -> Option<u32> {
        let absence = Duration::from_millis(absent_ms);
        let mut meter = AbsenceMeter::default();
        let mut now = Instant(0);
        for number in 1..1000 {
            if meter.left(now, GRACE) + absence >= GRACE {
                return Some(number);
            }
            now = now + absence;
            meter.returned(now, GRACE);
            now = now + Duration::from_millis(present_ms);
        }
        None
    }

    #[test]
    fn brief_absences_never_add_up() {
        for (absent_ms, present_ms) in [(800, 2200), (500, 1000), (3600, 7200)] {
            assert_eq!(first_fenced(absent_ms, present_ms), None, "{absent_ms}, {present_ms}");
        }
    }

    #[test]
    fn a_node_that_is_mostly_absent_runs_out_of_grace() {
        assert_eq!(first_fenced(3600, 100), Some(3));
        assert_eq!(first_fenced(2000, 1000), Some(5));
        assert_eq!(first_fenced(500, 500), Some(29));
    }

    #[test]
    fn a_watchdog_outlasts_the_grace_period() {
        for grace_ms in [0, 3000, 3650, 4300, 12_100, 31_300] {
            let grace_period = Duration::from_millis(grace_ms);
            assert!(watchdog_timeout(grace_period) > grace_period + FEED_INTERVAL);

            for timeout in [Duration::from_secs(3), watchdog_timeout(grace_period)] {
                assert!(feeding(grace_period, timeout) + timeout >= grace_period + REJOIN);
            }
        }
    }

    #[test]
    fn three_nodes_wait_twelve_seconds_for_a_watchdog() {
        let wait = with_drift(reset_within(GRACE, watchdog_timeout(GRACE)));
        assert_eq!(wait, Duration::from_millis(12_100));
    }
}
