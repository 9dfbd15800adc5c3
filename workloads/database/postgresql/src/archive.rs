//! The driver of [`Archiver`], which archives the WAL that a change of the primary leaves behind.

mod command;
mod spool;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context;
use common_fs::durable;
use common_fs::shortage;
use database_replication::archive::{
    Archiver, Decision, Memory, Mode, Problem, Settings, Task, View,
};
use database_replication::{Archiving, Data, Local, Report, Role, Shared, State};
use nix::sys::signal::Signal;

use crate::config::Place;
use crate::directory::write_file;
use crate::installation::Installation;
use crate::journal::Journal;
use crate::observe::QUERY_TIME;
use crate::sql::Connection;
use crate::{processes, untrusted};
pub(crate) use command::{ServerArchiver, expand};
use spool::Spool;
pub(crate) use spool::{forget_copied_marks, keep_out_of_archive, save_pending};

/// The time between listings while nothing happens.
const INTERVAL: Duration = Duration::from_millis(400);
const MEMORY_FILE: &str = "ledger.json";
/// The operator creates this file to give up missing segments.
const ACCEPT_FILE: &str = "accept-gap";

/// What the supervisor has observed in this step.
pub(super) struct Instance<'a> {
    pub(super) now: Duration,
    pub(super) node: &'a str,
    pub(super) place: &'a Place,
    pub(super) installation: &'a Installation,
    pub(super) sql: Option<&'a Connection>,
    pub(super) postmaster: Option<i32>,
    pub(super) segment_bytes: u64,
    pub(super) local: &'a Local,
    pub(super) shared: Option<&'a Shared>,
}

#[derive(Default)]
pub(super) struct Archive {
    archiver: Archiver,
    spool: Option<Spool>,
    stored: Memory,
    decision: Decision,
    archiving: Option<Archiving>,
    /// When the last step was, and the server's role then.
    stepped: Option<(Duration, Option<Role>)>,
    worker: Option<JoinHandle<Result<(), String>>>,
    /// A repair or a stop may be waiting for the worker.
    hurries: Arc<AtomicBool>,
}

impl Archive {
    /// See [`Decision::keeps_log`].
    pub(super) fn keeps_wal(&self) -> bool {
        self.decision.keeps_log
    }

    /// For a stop of the instance: returns whether the task in progress, if any, has ended.
    pub(super) fn wind_down(&mut self) -> bool {
        // The last update must not be skipped.
        self.stepped = None;
        self.hurries.store(true, Ordering::Relaxed);
        self.worker.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Advances the work, and adds its state and problems to the report.
    pub(super) fn update(&mut self, instance: &Instance<'_>, report: &mut Report) {
        let stepped = self.step(instance, report).and_then(|()| self.store());

        let mut problems = Vec::from_iter(report.problem.take());
        problems.extend(
            stepped.err().map(|error| format!("its WAL archiving is unchecked: {error:#}")),
        );
        if let Some(spool) = &self.spool {
            problems.extend(self.decision.problems.iter().map(|problem| describe(problem, spool)));
        }

        report.problem = (!problems.is_empty()).then(|| problems.join("; "));
        report.details.is_archive_failing = !self.decision.problems.is_empty();
        report.details.archiving.clone_from(&self.archiving);
        report.needs = report.needs.min(self.decision.needs.unwrap_or(u64::MAX));
        report.archive = self.archiver.progress();
    }

    fn step(&mut self, instance: &Instance<'_>, own: &Report) -> anyhow::Result<()> {
        let Instance { now, node, local, shared, segment_bytes, .. } = *instance;
        if let Some(worker) = self.worker.take_if(|worker| worker.is_finished()) {
            let result = worker.join().unwrap_or_else(|_| Err("the task panicked".to_owned()));
            self.archiver.task_ended(now, result);
            self.stepped = None;
        }

        let files = match &local.data {
            Data::Present(files) if segment_bytes > 0 => files,
            _ => {
                self.hurries.store(true, Ordering::Relaxed);
                self.archiver.data_is_absent();
                return Ok(());
            }
        };
        let role = local.server.role();
        if self.stepped.is_some_and(|(at, former)| former == role && now < at + INTERVAL) {
            return Ok(());
        }

        let spool = self.open(instance.place, &files.system);
        let accept_file = spool.directory.join(ACCEPT_FILE);
        let answer = ask_archiver(instance);
        let settings = answer.as_ref().map(|answer| answer.settings);
        let accepts_gap = own.state == State::Primary && settings.is_some() && accept_file.exists();
        if accepts_gap {
            durable::remove(&accept_file)?;
            Journal::of(instance.place)
                .note("the operator has accepted the gap in the WAL archive");
        }

        let files = &spool.list()?;
        self.archiving = match &answer {
            Some(answer) if answer.settings.mode != Mode::Off => {
                Some(Archiving { pending: files.ready.len(), ..answer.archiving.clone() })
            }
            _ => None,
        };

        let server = &local.server;
        let view =
            View { now, node, own, server, shared, settings, files, segment_bytes, accepts_gap };
        self.decision = self.archiver.step(&view);
        self.stepped = Some((now, role));

        if let Some(task) = self.decision.task.take() {
            self.begin(
                instance,
                spool,
                task,
                answer.map(|answer| answer.command).unwrap_or_default(),
            );
        }
        if self.decision.switches_segment
            && let Some(sql) = instance.sql
        {
            // An empty segment would not be completed.
            sql.query(
                "select pg_logical_emit_message(false, 'systole', ''), pg_switch_wal()",
                QUERY_TIME,
            )?;
        }
        Ok(())
    }

    /// Loads the memory when a database is first seen. The other members replace one that is lost.
    fn open(&mut self, place: &Place, system: &str) -> Spool {
        let spool = Spool::of(place, system);
        if self.spool.as_ref() != Some(&spool) {
            let bytes = untrusted::read(&spool.directory.join(MEMORY_FILE)).unwrap_or_default();
            self.stored = serde_json::from_slice(&bytes).unwrap_or_default();
            self.archiver = Archiver::new(self.stored.clone());
            self.spool = Some(spool.clone());
        }
        spool
    }

    fn store(&mut self) -> anyhow::Result<()> {
        let memory = self.archiver.memory();
        if let Some(Spool { directory, .. }) = &self.spool
            && *memory != self.stored
        {
            durable::create_directories(directory, 0o700)
                .with_context(|| format!("cannot create {}", directory.display()))?;
            write_file(&directory.join(MEMORY_FILE), &serde_json::to_string(memory)?)?;
            self.stored = memory.clone();
        }
        Ok(())
    }

    fn begin(&mut self, instance: &Instance<'_>, spool: Spool, task: Task, template: String) {
        self.hurries = Arc::default();
        let hurries = Arc::clone(&self.hurries);
        let place = instance.place.clone();
        let installation = instance.installation.clone();
        let postmaster = instance.postmaster;

        // A reload wakes the server's archiver, which otherwise looks at its queue once a minute.
        let wake_archiver = move || {
            if let Some(pid) = postmaster {
                processes::signal(pid, Signal::SIGHUP);
            }
        };

        let work = move || -> anyhow::Result<()> {
            let _lock = spool.lock()?;
            match task {
                Task::Save(name) => spool.save(&name),
                Task::SaveSkipped(name) => spool.save_skipped(&name),
                // The archiver has given up on the refused file, with others behind it.
                Task::Discard(name) if name.ends_with(".partial") => {
                    spool.discard(&name).inspect(|()| wake_archiver())
                }
                Task::Discard(name) => spool.discard(&name),
                Task::Withhold(names) => spool.withhold(names.iter()),
                Task::HandOver(name) => spool.hand_over(&name).inspect(|()| wake_archiver()),
                Task::Archive(name, timeout) => {
                    let mut shell = installation.shell(&command::expand(
                        &template,
                        &spool.source(&name),
                        &name,
                    ));
                    shell.current_dir(&place.data);
                    command::run(
                        shell,
                        &place.home.join("log/agent-archive.log"),
                        timeout,
                        &hurries,
                    )?;
                    Journal::of(&place).note(&format!("archived {name}"));
                    spool.discard(&name)
                }
            }
        };
        self.worker = Some(shortage::thread(move || work().map_err(|error| format!("{error:#}"))));
    }
}

/// What the server says about its archiver.
struct Answer {
    settings: Settings,
    command: String,
    archiving: Archiving,
}

fn ask_archiver(instance: &Instance<'_>) -> Option<Answer> {
    const QUERY: &str = "
        select current_setting('archive_mode'), current_setting('archive_command'),
               current_setting('archive_library'), last_failed_time > coalesce(last_archived_time, '-infinity'),
               last_archived_wal, extract(epoch from last_archived_time)::bigint
        from pg_stat_archiver";

    instance.local.server.log()?;
    let rows = instance.sql?.query_prepared(&[QUERY], QUERY_TIME).ok()?;
    let [mode, command, library, is_failing, last_file, last_s] = &rows.first()?[..] else {
        return None;
    };

    let mode = match mode.as_str() {
        "off" => Mode::Off,
        "always" => Mode::Always,
        _ => Mode::AsPrimary,
    };
    let has_command = library.is_empty() && !command.trim().is_empty();
    Some(Answer {
        settings: Settings { mode, has_command, is_failing: is_failing == "t" },
        command: command.clone(),
        archiving: Archiving {
            last_file: (!last_file.is_empty()).then(|| last_file.clone()),
            last_s: last_s.parse().ok(),
            pending: 0,
        },
    })
}

fn describe(problem: &Problem, spool: &Spool) -> String {
    let directory = spool.directory.display();
    match problem {
        Problem::Server(name) => format!(
            "its WAL archiver fails or hangs at {name}: see its server log, and repair the archive or its settings"
        ),
        Problem::Backlog { first, error } => format!(
            "the WAL archive may have a gap from {first}, which waits on this node{}: repair the archive, or \
             archive the WAL files in {directory} by hand and delete them",
            error.as_ref().map(|error| format!(" ({error})")).unwrap_or_default()
        ),
        Problem::Gap { first, last } => format!(
            "the WAL archive may have a gap from {first} to {last}: bring back the former primary, or take a \
             new base backup and then run 'touch {directory}/{ACCEPT_FILE}' on this node"
        ),
    }
}
