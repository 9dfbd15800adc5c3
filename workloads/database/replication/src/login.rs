//! Judges a server's logins to itself, which are made as a standby's would be.
//!
//! Existing streams survive a setting that rules out new ones, so such a fault would otherwise show only at the next
//! failover.

use std::time::Duration;

/// Each attempt costs a process and a TLS handshake.
const INTERVAL: Duration = Duration::from_secs(30);
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// Fewer failures in a row can come from a change of the password, or from a moment of overload.
const FAILURES_MIN: u32 = 4;
/// The attempts after a change of the settings. Standbys cannot connect meanwhile, so there are fewer.
const ATTEMPTS_AFTER_CHANGE: u32 = 2;

/// The periodic test of one run of a server.
#[derive(Debug, Default)]
pub struct SelfTest {
    next: Duration,
    failures: u32,
    reason: String,
}

impl SelfTest {
    pub fn is_due(&self, now: Duration) -> bool {
        now >= self.next
    }

    pub fn attempt_ended(&mut self, now: Duration, result: Result<(), String>) {
        match result {
            Ok(()) => {
                self.failures = 0;
                self.next = now + INTERVAL;
            }
            Err(reason) => {
                self.failures = self.failures.saturating_add(1);
                self.reason = reason;
                self.next = now + RETRY_AFTER;
            }
        }
    }

    pub fn problem(&self) -> Option<String> {
        if self.failures < FAILURES_MIN {
            return None;
        }
        Some(format!(
            "no standby could connect to it anew: {}; check its certificate, settings and firewall",
            self.reason
        ))
    }
}

/// Why the configured settings are not in effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// A scratch server did not run with them.
    Trial(String),
    /// The running server admitted no standby with them, so the former ones are back.
    Undone(String),
    /// The primary did not start with them, so it runs with the values of its previous start.
    FailedStart(String),
}

impl Refusal {
    /// Judges new settings with which a server runs. `login` makes one attempt. Only a login that has worked with the
    /// former settings says anything about the new ones.
    pub fn after_change(
        has_worked: bool,
        mut login: impl FnMut() -> Result<(), String>,
    ) -> Option<Refusal> {
        if !has_worked {
            return None;
        }

        let mut reason = String::new();
        for _ in 0..ATTEMPTS_AFTER_CHANGE {
            reason = login().err()?;
        }
        Some(Refusal::Undone(reason))
    }

    /// Whether to try the settings again unasked. What they need, such as a certificate, may be provided later, but
    /// a trial on the running server would lock out its standbys each time.
    pub fn may_retry(&self) -> bool {
        matches!(self, Refusal::Trial(_))
    }

    pub fn reason(&self) -> String {
        match self {
            Refusal::Trial(reason) => reason.clone(),
            Refusal::Undone(reason) => format!("no standby could connect with them: {reason}"),
            Refusal::FailedStart(reason) => format!("its server did not start with them: {reason}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result(outcome: char) -> Result<(), String> {
        if outcome == 'x' { Err("refused".to_owned()) } else { Ok(()) }
    }

    #[test]
    fn only_a_lasting_failure_is_reported() {
        for (outcomes, is_reported) in [("xxx.xxx", false), (".xxxx", true), ("xxxx.", false)] {
            let mut test = SelfTest::default();
            for outcome in outcomes.chars() {
                test.attempt_ended(Duration::ZERO, result(outcome));
            }
            assert_eq!(test.problem().is_some(), is_reported, "{outcomes}");
            assert_eq!(test.is_due(RETRY_AFTER), outcomes.ends_with('x'), "{outcomes}");
        }
    }

    #[test]
    fn settings_are_undone_only_if_they_have_broken_the_login() {
        let judge = |has_worked, outcomes: &str| {
            let mut outcomes = outcomes.chars();
            Refusal::after_change(has_worked, || result(outcomes.next().unwrap()))
        };
        assert_eq!(judge(false, ""), None);
        assert_eq!(judge(true, "x."), None);
        assert!(!judge(true, "xx").unwrap().may_retry());
    }
}
