//! Login retry policy: when to restart, with which cipher suite, and when to fail.
//!
//! Open Session and RAKP message 1 cannot be retransmitted, because many BMCs choose a new session id or
//! random number for each copy and invalidate their first response. The handshake restarts instead, and only
//! responses to the latest attempt count. Late responses to earlier attempts are used to adapt the timeout.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::crypto::CipherSuite;

/// Initial response timeout, until the BMC is known to be slower.
const FIRST_WAIT: Duration = Duration::from_millis(1250);
/// Unanswered attempts before the next suite is tried. Some BMCs ignore unsupported suites, but one lost
/// datagram should not cause a downgrade.
const SILENCES_PER_SUITE: u32 = 2;
/// Unanswered attempts before the timeout doubles. Each attempt may occupy a BMC session.
const SILENCES_BEFORE_BACKOFF: u32 = 4;
/// Maximum login restarts after errors that a duplicated datagram can cause.
const GLITCHES_MAX: u32 = 2;
/// Overall login timeout, as a multiple of the step timeout.
const STEPS_MAX: u32 = 8;

/// The requests of a login.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    Open,
    Rakp1,
    Rakp3,
    Privilege,
}

/// The attempts of one login.
pub(super) struct Attempts {
    /// How long the login may make no progress.
    timeout: Duration,
    began: Duration,
    progressed: Duration,
    furthest: Step,
    /// The suites that the BMC has not refused; the first one is in use.
    suites: Vec<CipherSuite>,
    /// The status codes with which the BMC rejected the other suites.
    pub(super) refusals: Vec<u8>,
    silences: u32,
    glitches: u32,
    /// When the unanswered requests were sent, by tag.
    sent: BTreeMap<u8, Duration>,
    /// The current response timeout.
    pub(super) wait: Duration,
    /// The longest response time observed.
    pub(super) latency: Duration,
}

impl Attempts {
    /// `suites` must not be empty.
    pub(super) fn new(now: Duration, timeout: Duration, suites: &[CipherSuite]) -> Attempts {
        let count = u32::try_from(suites.len()).unwrap_or(u32::MAX);
        Attempts {
            timeout,
            began: now,
            progressed: now,
            furthest: Step::Open,
            suites: suites.to_vec(),
            refusals: Vec::new(),
            silences: 0,
            glitches: 0,
            sent: BTreeMap::new(),
            wait: FIRST_WAIT.min(timeout / count.saturating_mul(SILENCES_PER_SUITE)),
            latency: Duration::ZERO,
        }
    }

    pub(super) fn suite(&self) -> CipherSuite {
        self.suites[0]
    }

    /// When the login last made progress.
    pub(super) fn progressed(&self) -> Duration {
        self.progressed
    }

    pub(super) fn deadline(&self) -> Duration {
        (self.progressed + self.timeout).min(self.began + self.timeout * STEPS_MAX)
    }

    /// Records a sent request; requests outside the session have a tag.
    pub(super) fn sent(&mut self, now: Duration, step: Step, tag: Option<u8>) {
        self.sent.extend(tag.map(|tag| (tag, now)));
        if step > self.furthest {
            (self.furthest, self.progressed) = (step, now);
        }
    }

    /// Records a response to this or an earlier attempt.
    pub(super) fn record_response(&mut self, now: Duration, tag: u8) {
        let Some(sent) = self.sent.remove(&tag) else { return };
        self.latency = self.latency.max(now.saturating_sub(sent));
        if self.latency * 2 > self.wait {
            (self.wait, self.progressed) = (self.latency * 2, now);
        }
    }

    /// Records an unanswered attempt.
    pub(super) fn unanswered(&mut self) {
        self.silences += 1;
        if self.silences.is_multiple_of(SILENCES_PER_SUITE) {
            self.suites.rotate_left(1);
        }
        if self.silences >= SILENCES_BEFORE_BACKOFF {
            self.wait = self.wait.saturating_mul(2).min(self.timeout);
        }
    }

    /// Records that the BMC rejected the current suite. Returns whether another is left.
    pub(super) fn refused(&mut self, now: Duration, status: u8) -> bool {
        self.refusals.push(status);
        if self.suites.len() == 1 {
            return false;
        }
        self.suites.remove(0);
        (self.furthest, self.progressed) = (Step::Open, now);
        true
    }

    /// The two sides disagree about the state of the handshake. Returns whether to start over.
    pub(super) fn out_of_step(&mut self, now: Duration) -> bool {
        self.glitches += 1;
        (self.furthest, self.progressed) = (Step::Open, now);
        self.glitches <= GLITCHES_MAX
    }
}
