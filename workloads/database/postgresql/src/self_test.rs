//! The driver of [`login::SelfTest`].

use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use common_fs::shortage;
use database_replication::{Details, login};

use crate::installation::output_within;

const TIMEOUT: Duration = Duration::from_secs(4);

/// Runs a command of [`peers::login`](crate::peers::login).
pub(super) fn attempt(mut login: Command) -> Result<(), String> {
    output_within(&mut login, TIMEOUT).map(drop).map_err(|error| format!("{error:#}"))
}

/// The server logs nothing about a connection that is closed before its first byte.
fn connect(address: SocketAddr) -> Result<(), String> {
    TcpStream::connect_timeout(&address, TIMEOUT).map(drop).map_err(|error| error.to_string())
}

#[derive(Default)]
pub(super) struct SelfTest {
    attempt: Option<JoinHandle<Result<(), String>>>,
    machine: login::SelfTest,
    /// When the latest real login began, unless an attempt has failed since.
    logged_in_at: Option<Instant>,
}

impl SelfTest {
    /// `calm_since` is the time since which neither the server's data nor its configuration has changed, if that is known.
    pub(super) fn advance(
        &mut self,
        now: Duration,
        own: &Details,
        calm_since: Option<Instant>,
        login: impl FnOnce() -> Command,
    ) {
        if let Some(attempt) = self.attempt.take_if(|attempt| attempt.is_finished()) {
            let result = attempt.join().unwrap_or(Ok(()));
            if result.is_err() {
                self.logged_in_at = None;
            }
            self.machine.attempt_ended(now, result);
        }
        if self.attempt.is_some() || !self.machine.is_due(now) {
            return;
        }

        // Only the network can have broken a login since then, and a bare connection shows that at a tenth of the cost.
        let is_proven = calm_since.is_some_and(|since| self.logged_in_at > Some(since));
        if is_proven && let Ok(host) = own.host.parse() {
            let address = SocketAddr::new(host, own.port);
            self.attempt = Some(shortage::thread(move || connect(address)));
            return;
        }

        let login = login();
        self.logged_in_at = Some(Instant::now());
        self.attempt = Some(shortage::thread(move || attempt(login)));
    }

    pub(super) fn problem(&self) -> Option<String> {
        self.machine.problem()
    }
}
