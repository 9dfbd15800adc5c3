//! Join timeouts.
//!
//! Planning waits for the join message and the history of every member, because an omitted member could still
//! be executing earlier requests. A slow member is first named in the log and finally evicted. From then on
//! it is an ordinary lost node.

use std::time::Duration;

use membership_base::Instant;

/// Delay before a member that has not joined is first logged. Later reports follow each time the elapsed time
/// doubles.
const FIRST_REPORT: Duration = Duration::from_secs(5);

/// Timer for the members that have not joined since the view began.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Joining {
    began: Instant,
    report_at: Instant,
}

/// The action that is due for members that have not joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Overdue {
    /// Start of the wait.
    pub(crate) began: Instant,
    /// Time waited so far.
    pub(crate) waited: Duration,
    /// Whether the members must be evicted.
    pub(crate) expelled: bool,
}

impl Joining {
    pub(crate) fn new(now: Instant) -> Joining {
        Joining { began: now, report_at: now + FIRST_REPORT }
    }

    /// When to call [`Joining::overdue`].
    pub(crate) fn report_at(&self) -> Instant {
        self.report_at
    }

    /// Returns the action that is due, if any. `limit` is the join timeout.
    pub(crate) fn overdue(&mut self, now: Instant, limit: Duration) -> Option<Overdue> {
        if now < self.report_at {
            return None;
        }
        let (waited, limit) = (now.since(self.began), limit.max(FIRST_REPORT));
        let expelled = waited >= limit;
        let next = if expelled { waited * 2 } else { limit.min(waited * 2) };
        self.report_at = self.began + next;
        Some(Overdue { began: self.began, waited, expelled })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_member_is_logged_with_backoff_and_evicted_on_timeout() {
        let mut joining = Joining::new(Instant(0));
        let mut steps = Vec::new();
        for _ in 0..5 {
            let at = joining.report_at();
            let overdue = joining.overdue(at, Duration::from_secs(30)).expect("it is time");
            assert_eq!(joining.overdue(at, Duration::from_secs(30)), None);
            steps.push((overdue.waited.as_secs(), overdue.expelled));
        }
        assert_eq!(steps, [(5, false), (10, false), (20, false), (30, true), (60, true)]);
    }
}
