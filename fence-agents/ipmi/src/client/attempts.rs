//! Login retry policy: when to restart, with which cipher suite, and when to fail.
//!
//! Open Session and RAKP message 1 cannot be retransmitted, because many BMCs choose a new session id or
//! random number for each copy and invalidate their first response. The handshake restarts instead, and only
//! responses to the latest attempt count. Late responses to earlier attempts are used to adapt the timeout.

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

impl Step {
    /// The step as the object of "the BMC refused".
    pub(super) fn name(self) -> &'static str {
        match self {
            Step::Open => "to open a session",
            Step::Rakp1 => "RAKP message 1",
            Step::Rakp3 => "RAKP message 3",
            Step::Privilege => "to set the privilege level",
        }
    }
}

/// Identifies a request of the handshake. A response may lack the tag or the session id.
#[derive(Clone, Copy)]
pub(super) struct Request {
    pub(super) step: Step,
    pub(super) tag: u8,
    pub(super) console_session: u32,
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
    /// The steps at which the BMC rejected the other suites, and its status codes.
    refusals: Vec<(Step, u8)>,
    silences: u32,
    glitches: u32,
    /// The unanswered requests, and when they were sent.
    sent: Vec<(Request, Duration)>,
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
            sent: Vec::new(),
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

    /// Records a request of the handshake.
    pub(super) fn sent(&mut self, now: Duration, request: Request) {
        self.sent.push((request, now));
        self.reached(now, request.step);
    }

    pub(super) fn reached(&mut self, now: Duration, step: Step) {
        if step > self.furthest {
            (self.furthest, self.progressed) = (step, now);
        }
    }

    /// Records a response to this or an earlier attempt. Returns whether it is the first one to a request.
    pub(super) fn record_response(&mut self, now: Duration, to: Request) -> bool {
        let is_answered = |(request, _): &(Request, Duration)| {
            request.step == to.step
                && (request.tag == to.tag || request.console_session == to.console_session)
        };
        let Some(at) = self.sent.iter().position(is_answered) else { return false };
        let (_, sent) = self.sent.remove(at);

        self.latency = self.latency.max(now.saturating_sub(sent));
        if self.latency * 2 > self.wait {
            (self.wait, self.progressed) = (self.latency * 2, now);
        }
        true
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
    pub(super) fn refused(&mut self, now: Duration, step: Step, status: u8) -> bool {
        self.refusals.push((step, status));
        if self.suites.len() == 1 {
            return false;
        }
        self.suites.remove(0);
        (self.furthest, self.progressed) = (Step::Open, now);
        true
    }

    /// The furthest step at which a suite was refused, and the status codes at that step. A suite that got
    /// further says more about the cause.
    pub(super) fn furthest_refusals(&self) -> (Step, Vec<u8>) {
        let furthest = self.refusals.iter().map(|(step, _)| *step).max().unwrap_or(Step::Open);
        let refusals = self.refusals.iter().filter(|(step, _)| *step == furthest);
        (furthest, refusals.map(|(_, status)| *status).collect())
    }

    /// The two sides disagree about the state of the handshake. Returns whether to start over.
    pub(super) fn out_of_step(&mut self, now: Duration) -> bool {
        self.glitches += 1;
        (self.furthest, self.progressed) = (Step::Open, now);
        self.glitches <= GLITCHES_MAX
    }
}
