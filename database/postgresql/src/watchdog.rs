//! Detects a hung server or storage, and a server that refuses connections. Each check has its own thread,
//! because it may hang too.

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, sleep};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::config::Config;
use super::journal::Journal;
use super::processes::{is_ready, signal};
use super::sql::{Connection, Error};

const INTERVAL: Duration = Duration::from_secs(2);
/// Timeout multiplier for a postmaster that is still being scheduled. It is overloaded, which a failover
/// would not fix.
const OVERLOAD_FACTOR: u32 = 6;
/// PostgreSQL's tools ignore files with this prefix.
const PROBE_FILE: &str = "pgsql_tmp.systole";
/// Whether only reserved connection slots would be left without the asking session. As a superuser, the agent
/// gets such a slot, but an application does not.
const IS_FULL: &str = "
    select count(*) > current_setting('max_connections')::int
                      - current_setting('superuser_reserved_connections')::int
                      - coalesce(current_setting('reserved_connections', true)::int, 0)
    from pg_stat_activity where backend_type = 'client backend'";

struct State {
    config: Config,
    postmaster: Option<i32>,
    writing_since: Option<Instant>,
    write_error: Option<String>,
    refusal: Option<String>,
}

#[derive(Clone)]
pub(super) struct Watchdog(Arc<Mutex<State>>);

impl Watchdog {
    pub(super) fn start(config: &Config, journal: Journal) -> std::io::Result<Watchdog> {
        let state = State {
            config: config.clone(),
            postmaster: None,
            writing_since: None,
            write_error: None,
            refusal: None,
        };
        let watchdog = Watchdog(Arc::new(Mutex::new(state)));
        let (server, storage) = (watchdog.clone(), watchdog.clone());
        Builder::new().spawn(move || server.check_server(&journal))?;
        Builder::new().spawn(move || storage.check_storage())?;
        Ok(watchdog)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn configure(&self, config: &Config) {
        self.state().config = config.clone();
    }

    pub(super) fn watch(&self, postmaster: Option<i32>) {
        let mut state = self.state();
        state.postmaster = postmaster;
        state.refusal = None;
    }

    /// Why the running server did not serve the latest new connection.
    pub(super) fn refusal(&self) -> Option<String> {
        self.state().refusal.clone()
    }

    /// The storage fault, if any.
    pub(super) fn fault(&self) -> Option<String> {
        let state = self.state();
        let limit = state.config.response_timeout;
        let hangs = state.writing_since.is_some_and(|since| since.elapsed() >= limit);
        let hung = hangs
            .then(|| format!("the storage has not completed a write in {} s", limit.as_secs()));
        hung.or(state.write_error.clone())
    }

    /// Waits for the next check of a running server.
    fn next(&self) -> (Config, i32) {
        loop {
            sleep(INTERVAL);
            let state = self.state();
            if let Some(pid) = state.postmaster {
                return (state.config.clone(), pid);
            }
        }
    }

    /// Only a new connection exercises the postmaster. A rejection, e.g. for too many clients, also counts as
    /// a response.
    fn check_server(&self, journal: &Journal) {
        let (mut watched, mut timeouts) = (0, 0);
        loop {
            let (config, pid) = self.next();
            let before = switches(pid);
            let was_ready = is_ready(&config.place.data);
            let answer = try_connection(&config);
            timeouts = match answer {
                Err(Error::TimedOut) if watched == pid => timeouts + 1,
                Err(Error::TimedOut) => 1,
                _ => 0,
            };
            watched = pid;
            let has_hung = timeouts >= OVERLOAD_FACTOR || (timeouts > 0 && switches(pid) == before);
            if has_hung && self.state().postmaster == Some(pid) {
                journal.note("killing the server, which accepts no connections");
                signal(pid, Signal::SIGKILL);
            }

            // Refusals are normal while a server starts or stops.
            let should_accept = was_ready && is_ready(&config.place.data);
            let mut state = self.state();
            state.refusal = match answer {
                Err(error) if should_accept && state.postmaster == Some(pid) => {
                    Some(error.to_string())
                }
                _ => None,
            };
        }
    }

    fn check_storage(&self) {
        loop {
            let data = self.next().0.place.data;
            self.state().writing_since = Some(Instant::now());
            let written = [data.join(PROBE_FILE), data.join("pg_wal").join(PROBE_FILE)]
                .iter()
                .try_for_each(|path| {
                    let mut file =
                        OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
                    file.write_all(b"Systole checks with this file that the storage works.\n")?;
                    file.sync_data()
                });
            // A full disk is reported separately, and a job may have removed the directory.
            let is_fault = |error: &std::io::Error| {
                !matches!(
                    error.kind(),
                    ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::NotFound
                )
            };
            let mut state = self.state();
            state.writing_since = None;
            state.write_error =
                written.err().filter(is_fault).map(|error| format!("storage failure: {error}"));
        }
    }
}

/// Checks that an application could connect. Only the connection itself can time out.
fn try_connection(config: &Config) -> Result<(), Error> {
    let connection = Connection::open(config, config.response_timeout)?;
    let is_full = connection.query(IS_FULL, INTERVAL).is_ok_and(|rows| rows == [["t"]]);
    connection.close();

    if is_full {
        return Err(Error::Failed("all connection slots are in use or reserved".to_owned()));
    }
    Ok(())
}

/// The lines with a process's context switches, which change whenever it runs.
fn switches(pid: i32) -> Vec<String> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    status.lines().filter(|line| line.contains("ctxt_switches")).map(str::to_owned).collect()
}
