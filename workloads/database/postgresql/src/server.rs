//! The server as a child of the supervisor.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use common_fs::shortage;
use database_replication::shutdown::{self, Activity, Consumer, Shutdown, Step};
use database_replication::{Policy, Position, Reports, Role};
use nix::sys::signal::{SigSet, Signal};

use super::activity::{Sample, transfers};
use super::archive::ServerArchiver;
use super::config::Config;
use super::confinement::{Failure, recent_denial};
use super::directory::{Control, Directory, RECOVERY_SIGNAL};
use super::installation::{Installation, output};
use super::journal::Journal;
use super::observe::QUERY_TIME;
use super::processes::{end_server, has_title, is_titled, of_server, resume_server, signal};
use super::senders;
use super::server_log::last_error;
use super::settings::main_file;
use super::sql::Connection;
use super::watchdog::Watchdog;

/// The time between observations of a shutdown.
const SHUTDOWN_POLL: Duration = Duration::from_millis(250);

/// Settings that must be at least as high on a standby as on its primary, with their names in the control
/// file.
const AT_LEAST: [(&str, &str); 5] = [
    ("max_connections", "max_connections setting"),
    ("max_locks_per_transaction", "max_locks_per_xact setting"),
    ("max_prepared_transactions", "max_prepared_xacts setting"),
    ("max_wal_senders", "max_wal_senders setting"),
    ("max_worker_processes", "max_worker_processes setting"),
];

/// Whether a standby has replayed a record with higher limits than its own.
pub(super) fn has_low_limits(sql: &Connection, control: &Control) -> anyhow::Result<bool> {
    let tests = AT_LEAST.map(|(name, field)| {
        format!("current_setting('{name}')::bigint < {}", control.number(field))
    });
    let rows = sql.query(&format!("select {}", tests.join(" or ")), QUERY_TIME)?;
    Ok(rows.concat() == ["t"])
}

/// A running postmaster.
pub(super) struct Postmaster {
    pub(super) pid: i32,
    /// The role at startup or at the last observation.
    pub(super) role: Role,
    pub(super) started_ms: u64,
    /// Settings that have the primary's value instead of a lower configured one.
    pub(super) raised: Vec<String>,
    data: PathBuf,
    stopping: Option<Stopping>,
}

struct Stopping {
    since: Instant,
    observed_at: Instant,
    transfers: Vec<String>,
    archiver: ServerArchiver,
    shutdown: Shutdown,
    /// The shutdown checkpoint, once a primary has written it while WAL senders remain.
    checkpoint: Option<Position>,
}

impl Postmaster {
    /// `ended` is called with the reason once no process of the server is left.
    pub(super) fn start(
        config: &Config,
        installation: &Installation,
        directory: &mut Directory,
        role: Role,
        watchdog: Watchdog,
        ended: impl FnOnce(Failure) + Send + 'static,
    ) -> anyhow::Result<Postmaster> {
        let data = &config.place.data;
        // An adopted server may still be running.
        end_server(data, shutdown::TIME_MAX, config.response_timeout)?;
        // Remove the stale pid file, because the pid may have been reused after a reboot.
        let _ = fs::remove_file(data.join("postmaster.pid"));
        // A backup tool leaves this. A primary would recover from the archive, and choose its own timeline.
        common_fs::durable::remove(&data.join(RECOVERY_SIGNAL))?;
        let server = || {
            let mut server = installation.command("postgres");
            server
                .arg("-D")
                .arg(data)
                .arg(format!("--config-file={}", main_file(config).display()));
            server
        };
        let (mut command, mut raised) = (server(), Vec::new());
        // The generated file has the lines of the one that `ALTER SYSTEM` may name.
        command.arg(format!("--ident-file={}", config.place.home.join("pg_ident.conf").display()));
        if role == Role::Standby {
            let wal = directory.wal()?;
            wal.forget_skips()?;
            wal.restore_lengths()?;
            wal.complete_first_segment()?;
            directory.mark_as_standby()?;
            let control = Control::read(installation, data)?;
            for (name, recorded) in AT_LEAST.map(|(name, field)| (name, control.number(field))) {
                let configured = output(server().args(["-C", name]))?;
                if configured.trim().parse().is_ok_and(|configured: u64| configured < recorded) {
                    command.arg(format!("--{name}={recorded}"));
                    raised.push(name.to_owned());
                }
            }
        }
        // Block signals that would kill the postmaster before it installs its handlers and unblocks them.
        let deferred = SigSet::from_iter([Signal::SIGHUP, Signal::SIGINT]);
        // SAFETY: between fork and exec only pthread_sigmask is called, which is async-signal-safe.
        unsafe { command.pre_exec(move || Ok(deferred.thread_block()?)) };
        let logs = config.place.home.join("log");
        let log = common_fs::volatile::create(logs.join("start.log"))
            .context("cannot create the server's log")?;
        let mut child = shortage::spawn(command.stdout(log.try_clone()?).stderr(log))
            .context("cannot run postgres")?;
        let (pid, data) = (i32::try_from(child.id())?, data.clone());
        let stall_time = config.response_timeout;
        shortage::try_thread(None, move || {
            let status = child.wait();
            // Backends outlive a killed postmaster, and could still acknowledge commits.
            while let Err(error) = end_server(&data, Duration::ZERO, stall_time) {
                watchdog.note_unkillable(error.to_string());
            }

            // A server that is refused something exits with an error. After any other end, a switchover may be waiting.
            let has_failed = status.as_ref().is_ok_and(|status| matches!(status.code(), Some(1..)));
            let denial = if has_failed { recent_denial() } else { None };
            let reason = match status {
                Ok(status) if status.code().is_some() => {
                    last_error(&logs, &data).unwrap_or(status.to_string())
                }
                Ok(status) => format!("the postmaster was terminated by {status}"),
                Err(error) => error.to_string(),
            };
            ended(Failure { reason, denial });
        })?;
        let started_ms = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default();
        Ok(Postmaster {
            pid,
            role,
            started_ms,
            raised,
            data: config.place.data.clone(),
            stopping: None,
        })
    }

    /// Whether the program has been replaced since the start, as by a minor upgrade.
    pub(super) fn is_outdated(&self) -> bool {
        let program = fs::read_link(format!("/proc/{}/exe", self.pid)).unwrap_or_default();
        program.to_string_lossy().ends_with(" (deleted)")
    }

    pub(super) fn reload(&self) {
        signal(self.pid, Signal::SIGHUP);
    }

    pub(super) fn stop(&mut self, shutdown: Shutdown) {
        self.stopping.get_or_insert_with(|| Stopping {
            since: Instant::now(),
            observed_at: Instant::now(),
            transfers: Vec::new(),
            archiver: ServerArchiver::default(),
            shutdown,
            checkpoint: None,
        });
        signal(self.pid, Signal::SIGINT);
        signal(self.pid, Signal::SIGCONT);
        resume_server(&self.data);
    }

    pub(super) fn kill(&self) {
        signal(self.pid, Signal::SIGKILL);
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stopping.is_some()
    }

    /// Follows a requested shutdown, and kills the server if it is overdue.
    pub(super) fn watch_shutdown(&mut self, installation: &Installation, others: &Others<'_>) {
        let Some(stopping) = &mut self.stopping else { return };
        if stopping.observed_at.elapsed() < SHUTDOWN_POLL {
            return;
        }

        let activity = stopping.observe(installation, &self.data, self.pid);
        if matches!(activity, Activity::Archiving | Activity::Finished) {
            // The server will never write again, so a promotion need not wait for its exit.
            self.role = Role::Standby;
        }
        if activity == Activity::Finished {
            // Before version 18, the postmaster waits for a connection that has arrived during the shutdown, until its
            // client sends a request.
            for pid in of_server(&self.data) {
                if pid != self.pid && !has_title(pid) {
                    signal(pid, Signal::SIGTERM);
                }
            }
        }

        // This is repeated, because a sender can block once more while it reports its exit.
        for pid in stopping.needless_senders(&self.data, others) {
            signal(pid, Signal::SIGTERM);
        }

        let is_urgent = others.awaits_stop
            || (activity == Activity::Archiving
                && shutdown::is_awaited(others.own, &(others.reports)()));
        let transfer = stopping.archiver.observe(&self.data, activity == Activity::Archiving);
        match stopping.shutdown.step(stopping.since.elapsed(), activity, transfer, is_urgent) {
            Step::Wait => {}
            Step::EndArchiving => stopping.archiver.end_after_file(),
            Step::Kill => {
                stopping.archiver.kill();
                self.kill();
            }
        }
    }
}

/// What a shutdown needs to know of the rest of the database.
pub(super) struct Others<'a> {
    pub(super) own: &'a str,
    pub(super) policy: &'a Policy,
    pub(super) journal: &'a Journal,
    /// Fetches the current reports.
    pub(super) reports: &'a dyn Fn() -> Reports,
    /// The whole instance is being stopped.
    pub(super) awaits_stop: bool,
}

impl Stopping {
    fn needless_senders(&mut self, data: &Path, others: &Others<'_>) -> Vec<i32> {
        let senders = senders::list(data);
        let is_handed_over = self.checkpoint.is_some_and(|checkpoint| {
            let reports = (others.reports)();
            shutdown::is_handed_over(others.own, checkpoint, &others.policy.members, &reports)
        });

        let elapsed = self.since.elapsed();
        for (pid, kind) in
            self.shutdown.watch_consumers(elapsed, &senders, self.checkpoint.is_some())
        {
            if kind == Consumer::Logical {
                others.journal.note(&format!(
                    "the logical consumer of WAL sender {pid} has not caught up in {} s, and is cut off: check that it \
                     lacks no changes",
                    elapsed.as_secs()
                ));
            }
        }
        self.shutdown.needless(elapsed, &senders, is_handed_over)
    }

    fn observe(&mut self, installation: &Installation, data: &Path, postmaster: i32) -> Activity {
        self.observed_at = Instant::now();

        // Refusing and logging connection attempts is no progress.
        let mut workers = of_server(data);
        workers.retain(|pid| *pid != postmaster && has_title(*pid) && !is_titled(*pid, "logger"));

        let runs = |kind: &str| workers.iter().any(|pid| is_titled(*pid, kind));
        if (workers.is_empty() || runs("archiver") || runs("walsender"))
            && let Ok(control) = Control::read(installation, data)
            && control.is_shut_down()
        {
            if workers.is_empty() {
                return Activity::Finished;
            }
            if !runs("walsender") {
                return Activity::Archiving;
            }
            self.checkpoint = Some(control.reached());
        }

        let earlier = std::mem::take(&mut self.transfers);
        let mut is_busy = false;
        for pid in workers {
            let sample = Sample::of(pid);
            is_busy |= sample.is_runnable() || sample.awaits_storage();
            self.transfers.push(transfers(pid));
        }
        if is_busy || self.transfers != earlier { Activity::Working } else { Activity::Idle }
    }
}
