//! The driver of [`login::SelfTest`].

use std::process::Command;
use std::thread::JoinHandle;
use std::time::Duration;

use database_replication::login;

use crate::installation::output_within;

const TIMEOUT: Duration = Duration::from_secs(4);

/// Runs a command of [`peers::login`](crate::peers::login).
pub(super) fn attempt(mut login: Command) -> Result<(), String> {
    output_within(&mut login, TIMEOUT).map(drop).map_err(|error| format!("{error:#}"))
}

#[derive(Default)]
pub(super) struct SelfTest {
    attempt: Option<JoinHandle<Result<(), String>>>,
    machine: login::SelfTest,
}

impl SelfTest {
    pub(super) fn advance(&mut self, now: Duration, login: Command) {
        if let Some(attempt) = self.attempt.take_if(|attempt| attempt.is_finished()) {
            self.machine.attempt_ended(now, attempt.join().unwrap_or(Ok(())));
        }
        if self.attempt.is_none() && self.machine.is_due(now) {
            self.attempt = Some(std::thread::spawn(move || attempt(login)));
        }
    }

    pub(super) fn problem(&self) -> Option<String> {
        self.machine.problem()
    }
}
