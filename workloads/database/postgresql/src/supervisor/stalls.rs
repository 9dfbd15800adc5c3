//! Collects the symptoms of a stall, and applies the member's remedies.

use std::time::Duration;

use database_replication::restore_command::Deadline;
use database_replication::{Data, Log, Role, Server, Symptoms, restore_command};
use nix::sys::signal::Signal;

use super::{SharedMonitor, Supervisor};
use crate::cluster::Amender;
use crate::histories::Comparison;
use crate::observe::QUERY_TIME;
use crate::outside::Evidence;
use crate::server_log::Refusals;
use crate::watchdog::Watchdog;
use crate::{diagnosis, processes, settings};

const AMEND_EVERY: Duration = Duration::from_secs(1);

/// PostgreSQL names the sessions that replay waits for only if the conflict is about a lock. Even then,
/// `pg_blocking_pids` finds nothing for the startup process.
const END_CONFLICTS: &str = "
    select pg_terminate_backend(session.pid) from pg_stat_activity session, pg_stat_activity startup
    where startup.backend_type = 'startup' and session.backend_type = 'client backend'
      and session.pid <> pg_backend_pid() and case
          when startup.wait_event_type = 'Lock' then session.pid in (
              select other.pid from pg_locks other join pg_locks wanted using (database, relation)
              where wanted.pid = startup.pid and not wanted.granted)
          when startup.wait_event ~ '^(RecoveryConflict|BufferPin)' then session.state <> 'idle'
      end";

/// Reports hung storage in place of the loop, which uses that storage too. Never returns.
pub(super) fn report_for_hung_loop(
    monitor: &SharedMonitor,
    watchdog: &Watchdog,
    amender: &Amender,
) {
    loop {
        std::thread::sleep(AMEND_EVERY);
        let Some(stall) = watchdog.storage_stall() else { continue };
        watchdog.note_reports(&amender.reports().unwrap_or_default());

        let is_hung = monitor.lock().step_time(monitor.now()) >= AMEND_EVERY;
        if is_hung {
            let keeps_score = monitor.lock().is_primary();
            // A failure is retried in the next round.
            let _ = amender.report_impairment(stall, keeps_score);
        }
    }
}

/// The evidence on why a standby does not stream. Only [`Supervisor::watch_stream`] collects it, once in each step.
#[derive(Default)]
pub(super) struct StreamWatch {
    refusals: Refusals,
    restore_deadline: Deadline,
    /// With the history of an outside primary.
    comparison: Comparison,
    outside: Evidence,
}

impl StreamWatch {
    pub(super) fn comparison(&self) -> &Comparison {
        &self.comparison
    }

    pub(super) fn outside(&self) -> &Evidence {
        &self.outside
    }

    /// Call when the data, or the primary that it is to follow, may have changed.
    pub(super) fn compare_anew(&mut self) {
        self.comparison = Comparison::default();
    }
}

impl Supervisor {
    /// Collects what explains why a standby does not stream.
    pub(super) fn watch_stream(&mut self, server: &Server) {
        let is_detached = matches!(
            server,
            Server::Standby { is_streaming: false, .. } | Server::Starting(Role::Standby)
        );
        if is_detached && self.server.upstream().is_some() {
            self.stream.refusals.update(&self.config.place);
        } else {
            self.stream.refusals.pause();
        }

        self.watch_restore_command(server, is_detached);
        self.choose_language(server);

        if matches!(server, Server::Standby { is_streaming: true, .. }) {
            self.workshop.trust_data();
        }
        self.stream.comparison.update(&self.config, &self.installation, server);

        // A stream may come from a standby of the other site, so a quiet one is examined too.
        let follows = self.config.outside.is_some();
        let is_quiet = |log: &Log| is_detached || self.last_report.position == Some(log.position);
        match server {
            Server::Standby { log, .. }
                if follows && log.received <= log.position.offset && is_quiet(log) =>
            {
                let segment_bytes = self.directory.segment_bytes();
                self.stream.outside.update(
                    &self.config,
                    &self.installation,
                    log.position,
                    segment_bytes,
                );
            }
            _ => self.stream.outside = Evidence::default(),
        }
    }

    /// The server logs in English unless it works. One that only fails to answer a query keeps its language.
    fn choose_language(&mut self, server: &Server) {
        let is_working = match server {
            Server::Primary { .. } => true,
            Server::Standby { is_streaming, .. } => *is_streaming,
            Server::Down | Server::Starting(_) | Server::Stopping(_) => return,
        };
        if std::mem::replace(&mut self.replication.is_working, is_working) != is_working {
            self.write_settings(false).unwrap_or_else(|error| self.note_error(&error));
        }
    }

    fn watch_restore_command(&mut self, server: &Server, is_detached: bool) {
        // A promotion may run `recovery_end_command`, which is no concern of this deadline.
        let mut command = None;
        if is_detached
            && !self.replication.is_primary
            && let Some(postmaster) = self.server.postmaster()
        {
            let find = || {
                let mut all = processes::children(postmaster.pid).into_iter();
                all.find(|pid| processes::is_titled(*pid, "startup"))
            };
            let startup = self.latest_run.observer.startup_pid.or_else(find);
            command = startup.and_then(|pid| processes::children(pid).first().copied());
        }

        let seen = restore_command::Observation {
            command,
            is_streaming: matches!(server, Server::Standby { is_streaming: true, .. }),
            has_upstream: self.server.upstream().is_some(),
            refusals: self.stream.refusals.count,
        };
        let was_overdue = self.stream.restore_deadline.is_overdue();
        self.stream.restore_deadline.observe(self.monitor.now(), seen);
        if self.stream.restore_deadline.is_overdue() && !was_overdue {
            self.journal
                .note("restore_command does not end, so the server is restarted without it");
        }

        let bypasses_archive = self.stream.restore_deadline.bypasses_archive();
        if std::mem::replace(&mut self.replication.bypasses_archive, bypasses_archive)
            != bypasses_archive
        {
            self.write_settings(false).unwrap_or_else(|error| self.note_error(&error));
        }
    }

    pub(super) fn symptoms(&self, data: &Data, server: &Server) -> Symptoms {
        let mut symptoms = Symptoms::default();
        if let Some(log) = server.log() {
            let is_primary = matches!(server, Server::Primary { .. });
            self.watchdog.note_flushed(if is_primary { log.position.offset } else { log.received });
            symptoms.profile = self.latest_run.checked.profile.clone();
            if let Some(profile) = &mut symptoms.profile {
                profile.defects = self.latest_run.inspection.defects();
                profile.failover_slots.clone_from(&self.slots.for_failover);
            }
            symptoms.replay = self.latest_run.observer.replay;
            symptoms.is_paused = self.latest_run.observer.is_replay_paused;
            symptoms.has_forked = self.latest_run.observer.fork.is_some();
            symptoms.has_low_limits = self.latest_run.observer.has_low_limits;
            symptoms.has_receiver = self.latest_run.observer.receiver_pid.is_some();
            symptoms.waiting_commits.clone_from(&self.latest_run.observer.waiting_commits);
            symptoms.awaits_log = is_primary && self.latest_run.observer.awaits_wal;
        }
        if *data == Data::Foreign {
            symptoms.read_error = diagnosis::read_error(&self.config.place.data);
        }

        symptoms.lineage = self.stream.comparison.lineage();
        symptoms.refusals =
            self.stream.restore_deadline.counted_refusals(self.stream.refusals.count);
        symptoms.has_hung_restore_command = self.stream.restore_deadline.is_overdue();
        symptoms.storage_stall = self.watchdog.storage_stall();
        symptoms.rejection = self.watchdog.rejection();
        symptoms.silence = self.watchdog.silence();
        symptoms.reaches = self.peers.reached();
        symptoms
    }

    pub(super) fn release_replay(&self) -> anyhow::Result<()> {
        processes::resume_server(&self.config.place.data);

        let Some(sql) = self.server.session() else { return Ok(()) };
        let ended = sql.query(END_CONFLICTS, QUERY_TIME)?.len();
        if ended > 0 {
            self.journal.note(&format!("sessions that held up replay were terminated: {ended}"));
        }
        if self.latest_run.observer.is_replay_paused {
            self.journal.note("resuming the paused replay");
            sql.query("select pg_wal_replay_resume()", QUERY_TIME)?;
        }
        Ok(())
    }

    pub(super) fn disconnect(&self, node: &str) -> anyhow::Result<()> {
        let Some(sql) = self.server.session() else { return Ok(()) };
        self.journal
            .note(&format!("terminating the WAL sender for {node}, which acknowledges nothing"));

        let query = format!(
            "select pid, pg_terminate_backend(pid) from pg_stat_replication where application_name = '{}'",
            settings::slot(node)
        );
        let rows = sql.query(&query, QUERY_TIME)?;
        for pid in rows.iter().filter_map(|row| row.first()?.parse().ok()) {
            processes::signal(pid, Signal::SIGCONT);
        }
        Ok(())
    }
}
