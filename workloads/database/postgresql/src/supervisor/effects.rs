//! Executes the member's actions.

use anyhow::Context;
use common_fs::shortage;
use database_replication::{Action, Job, OUTSIDE, Position, Quorum, Repair, Report, Role};
use database_replication::{Record, Server, Shared};

use super::{Event, LatestRun, Supervisor, setup};
use crate::confinement::Failure;
use crate::directory::Marker;
use crate::jobs::Work;
use crate::observe::QUERY_TIME;
use crate::server::Postmaster;
use crate::staging::Staging;
use crate::{cluster, former, settings};

impl Supervisor {
    pub(super) fn carry_out(
        &mut self,
        action: Action,
        shared: Option<&Shared>,
    ) -> anyhow::Result<()> {
        self.tempo.note_change();
        let report = |node: &str| {
            shared.and_then(|shared| shared.reports.get(node)).cloned().unwrap_or_default()
        };
        match action {
            Action::Write(record) => {
                self.journal.note(&format!("writing the record: {record}"));
                let (id, events) = (self.config.place.id.clone(), self.events.clone());
                let old = self.cluster.record.as_ref().map(|(_, text)| text.clone());
                shortage::thread(move || {
                    events
                        .send(Event::RecordWritten(cluster::swap(&id, old.as_deref(), &record)))
                        .is_ok()
                });
            }
            Action::Store(record) => {
                self.directory.update(|marker| marker.record = Some(record.to_string()))?
            }
            Action::NoteSerial(serial) => {
                self.directory.update(|marker| marker.noted_serial = serial)?;
            }
            Action::Adopt => {
                self.journal.note("the data directory has been replaced, and is adopted as it is");
                self.directory.adopt()?;
            }
            Action::Forget => {
                self.journal.note("the database follows an outside primary from now on");
                self.stream.compare_anew();
                self.directory.update(|marker| {
                    let record: Option<Record> =
                        marker.record.take().and_then(|text| text.parse().ok());
                    marker.own_timelines =
                        record.into_iter().flat_map(|record| record.stamps.into_keys()).collect();
                })?;
            }
            Action::Start(role) => {
                self.journal.note(&format!("starting the server as {role:?}"));
                if let Err(error) = self.start_server(role) {
                    let failure = Failure { reason: format!("{error:#}"), denial: None };
                    self.handle(Event::ServerEnded(failure));
                }
            }
            Action::Stop => {
                self.journal.note("stopping the server");
                self.stop_server();
            }
            Action::Kill => {
                self.journal.note("killing the server, which makes no progress");
                self.kill_server();
                self.stop_server();
            }
            Action::ReleaseReplay => self.release_replay()?,
            Action::Disconnect(node) => self.disconnect(&node)?,
            Action::Follow(node) => {
                self.journal.note(&format!("following {}", node.as_deref().unwrap_or("no node")));
                self.replication.upstream = match node.as_deref() {
                    None => None,
                    Some(OUTSIDE) => self.outside_stream(),
                    Some(node) if shared.is_some_and(|shared| shared.record.is_none()) => {
                        self.follower_stream(&report(node).details)
                    }
                    Some(node) => {
                        let conninfo = settings::stream_conninfo(
                            &self.config,
                            &report(node).details,
                            &self.node,
                        );
                        Some((conninfo, settings::slot(&self.node)))
                    }
                };
                self.write_settings(false)?;
                self.server.set_upstream(node);
            }
            Action::Promote(timeline) => {
                self.journal.note(&format!("promoting the server onto timeline {timeline}"));
                // The member fails the promotion when the server exits.
                self.promote(timeline).inspect_err(|_| self.kill_server())?;
            }
            Action::Enforce(quorum) => {
                if quorum != self.replication.quorum {
                    self.journal.note(&format!(
                        "synchronous_standby_names = '{}'",
                        settings::standby_names(&quorum)
                    ));
                    self.needs_replies = quorum.copies > 0;
                }
                self.replication.quorum = quorum;
                self.write_settings(false)?;
            }
            Action::Begin(job) => {
                self.journal.note(&format!("{job:?} begins"));
                let source = match &job {
                    Job::Repair(_, node) if node == OUTSIDE => self.outside_history(),
                    Job::Repair(_, node) => report(node),
                    _ => Report::default(),
                };
                self.begin(job, source);
            }
            Action::CancelJob => self.workshop.cancel(),
            Action::FinishRestore => {
                self.journal.note("the restore has taken effect");
                Staging::remove(&self.config.place)?;
                self.directory.staged = None;
            }
            Action::Discard => self.kept_data.discard(&self.config.place.data, &self.journal),
            Action::PausePoolers => {
                let events = self.events.clone();
                // If the queue is full, the member's own deadline ends its wait.
                self.poolers.pause(move || _ = events.try_send(Event::PoolersPaused));
            }
            Action::ResumePoolers { awaits_address } => self.poolers.resume(awaits_address),
        }
        Ok(())
    }

    /// Completes [`Action::Enforce`]. PostgreSQL releases the commits that wait only when a standby replies, and
    /// without new WAL the next reply takes seconds. An empty transaction writes some.
    pub(super) fn prompt_replies(&mut self, server: &Server) -> anyhow::Result<()> {
        let (Server::Primary { enforced, .. }, Some(sql)) = (server, self.server.session()) else {
            return Ok(());
        };
        if self.needs_replies && *enforced == self.replication.quorum {
            self.needs_replies = false;
            sql.query("select pg_current_xact_id()", QUERY_TIME)?;
        }
        Ok(())
    }

    /// What a repair needs to know of the outside primary: its answer, or the history file that the server has fetched.
    fn outside_history(&self) -> Report {
        if let Some(source) = self.stream.comparison().diverged_source() {
            return source;
        }
        let Some((timeline, history)) = self.latest_run.observer.fork.clone() else {
            return Report::default();
        };
        let position = history.fork().map(|fork| Position { timeline, ..fork });
        Report { position, history, ..Report::default() }
    }

    fn kill_server(&self) {
        if let Some(postmaster) = self.server.postmaster() {
            postmaster.kill();
        }
    }

    fn start_server(&mut self, role: Role) -> anyhow::Result<()> {
        if role == Role::Standby {
            let delay = self.delay();
            self.replication =
                settings::Replication { quorum: Quorum::closed(), delay, ..Default::default() };
        }
        self.replication.is_working = false;
        self.note_start(role);
        former::save(&self.config)?;
        settings::clean_auto_file(&self.config.place.data)?;
        settings::inherit_from_auto_file(&self.config)?;
        self.stream.compare_anew();
        crate::mounts::remember(&self.config.place).unwrap_or_else(|error| self.note_error(&error));
        setup::integrate(&self.config, self.installation.version, &self.journal);
        if crate::socket::place(&self.config)? {
            let directory = self.config.socket_dir.display();
            self.journal.note(&format!(
                "{directory} is full, so until its next start only root and the server's user can use the socket"
            ));
        }
        self.write_settings(false)?;
        let events = self.events.clone();
        let ended = move |failure| _ = events.send(Event::ServerEnded(failure));
        let postmaster = Postmaster::start(
            &self.config,
            &self.installation,
            &mut self.directory,
            role,
            self.watchdog.clone(),
            ended,
        )?;
        self.watchdog.watch(Some(postmaster.pid));
        self.server.started(postmaster);
        self.latest_run = LatestRun::default();
        self.schedule.server_started();
        self.slots.forget_errors();
        Ok(())
    }

    fn promote(&mut self, timeline: u32) -> anyhow::Result<()> {
        self.directory.update(|marker| (marker.is_primary, marker.is_tainted) = (true, false))?;
        let wal = self.directory.wal()?;
        wal.complete_first_segment()?;
        wal.skip_to(self.wal_end.unwrap_or_default().timeline, timeline)?;
        self.replication.is_primary = true;
        let sql = self.server.session().context("the server is not responding")?;
        sql.query("select pg_promote(false)", QUERY_TIME).context("cannot promote the server")?;
        Ok(())
    }

    fn begin(&mut self, job: Job, source: Report) {
        let mut config = self.config.clone();
        if matches!(job, Job::Repair(Repair::Copy, _)) {
            let is_complete = Marker::read(&config.place).is_ok_and(|marker| !marker.is_unusable);
            if config.copy_command.is_none() {
                self.workshop.trust_data();
            } else if !self.workshop.try_copy_command(is_complete) {
                self.journal.note("the result of copy_command could not stream, so pg_basebackup is used this time");
                config.copy_command = None;
            }
        }

        let work = Work {
            config,
            installation: self.installation.clone(),
            journal: self.journal.clone(),
            node: self.node.clone(),
            source,
            diverges_at: self.stream.comparison().lineage().diverges_at(),
            end: self.wal_end,
            restore_command: self.workshop.restore_command().to_owned(),
            signals: self.workshop.begin(job.clone()),
        };
        // A repair needs the password file.
        let written = self.write_settings(false);
        let events = self.events.clone();
        shortage::thread(move || {
            events.send(Event::JobEnded(written.and_then(|()| work.run(&job)))).is_ok()
        });
    }
}
