//! Connects to the own server as a standby would. Existing streams survive a setting that rules out new ones, so such
//! a fault would otherwise show only at the next failover.

use std::process::Command;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::installation::output_within;

/// Each attempt costs a process and a TLS handshake.
const INTERVAL: Duration = Duration::from_secs(30);
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// Fewer failures in a row can come from a change of the password, or from a moment of overload.
const FAILURES_MIN: u32 = 4;
const TIMEOUT: Duration = Duration::from_secs(4);

/// Runs a command of [`peers::login`](crate::peers::login).
pub(super) fn attempt(mut login: Command) -> Result<(), String> {
    output_within(&mut login, TIMEOUT).map(drop).map_err(|error| format!("{error:#}"))
}

#[derive(Default)]
pub(super) struct SelfTest {
    attempt: Option<JoinHandle<Result<(), String>>>,
    ended_at: Option<Instant>,
    failures: u32,
    reason: String,
}

impl SelfTest {
    pub(super) fn advance(&mut self, login: Command) {
        if let Some(attempt) = self.attempt.take_if(|attempt| attempt.is_finished()) {
            self.ended_at = Some(Instant::now());
            match attempt.join().unwrap_or(Ok(())) {
                Ok(()) => self.failures = 0,
                Err(reason) => {
                    self.failures = self.failures.saturating_add(1);
                    self.reason = reason;
                }
            }
        }

        let pause = if self.failures > 0 { RETRY_AFTER } else { INTERVAL };
        if self.attempt.is_none() && self.ended_at.is_none_or(|at| at.elapsed() >= pause) {
            self.attempt = Some(std::thread::spawn(move || attempt(login)));
        }
    }

    pub(super) fn problem(&self) -> Option<String> {
        if self.failures < FAILURES_MIN {
            return None;
        }
        Some(format!(
            "no standby could connect to it anew: {}; check its certificate, settings and firewall",
            self.reason
        ))
    }
}
