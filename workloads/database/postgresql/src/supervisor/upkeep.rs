//! The periodic work on a running server, and on the data that was moved aside.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use common_fs::shortage;
use database_replication::{Local, Server, Shared, State};

use super::{CHECK_EVERY, MEDIUM_PAUSE, Supervisor, UPKEEP_EVERY};
use crate::directory::Control;
use crate::layout::Layout;
use crate::self_test::SelfTest;
use crate::{aside, former, jobs, maintenance, peers, room, server, settings, slots};

/// How often the settings are checked while neither their files nor the data change. Only the expiry of saved WAL needs it.
const CALM_CHECK_EVERY: Duration = Duration::from_secs(300);

impl Supervisor {
    pub(super) fn upkeep(
        &mut self,
        local: &Local,
        shared: Option<&Shared>,
        state: State,
    ) -> anyhow::Result<()> {
        let needs_role = state == State::Primary && self.role_hash.is_none();
        let is_recent = self.reloaded_at.elapsed() < UPKEEP_EVERY;
        let every = if is_recent { MEDIUM_PAUSE } else { UPKEEP_EVERY };
        let is_due = self.upkeep_at.is_none_or(|at| at.elapsed() >= every);
        // A planned move may follow the creation of a slot at once.
        if !needs_role && !is_due && !self.slots.have_changed(&self.config) {
            return Ok(());
        }
        self.list_kept_data();

        let is_stopping = self.postmaster.as_ref().is_none_or(|server| server.is_stopping());
        let Some(log) = local.server.log() else { return Ok(()) };
        if is_stopping {
            return Ok(());
        }
        self.upkeep_at = Some(Instant::now());

        let removed = settings::clean_auto_file(&self.config.place.data)?;
        if !removed.is_empty() {
            self.notice(&format!(
                "{} was set with ALTER SYSTEM, which has been undone",
                removed.join(", ")
            ));
        }
        let has_inherited = settings::inherit_restore_command(&self.config)?;
        self.write_settings(has_inherited || !removed.is_empty())?;

        let Some(sql) = &self.sql else { return Ok(()) };
        if needs_role {
            let hash = maintenance::ensure_role(sql, &self.config)
                .context("cannot create the role for replication")?;
            self.role_hash = Some(hash);
        }

        if self.observer.is_replay_paused {
            let control = Control::read(&self.installation, &self.config.place.data)?;
            self.observer.has_low_limits = server::has_low_limits(sql, &control)?;
        }

        // Slots come before the checks, because the standbys of a new primary are waiting for them.
        let mut maintained = Ok(());
        if let Some(Shared { reports, .. }) = shared
            && let Some(postmaster) = &self.postmaster
        {
            maintained = self.slots.maintain(&slots::Instance {
                config: &self.config,
                sql,
                journal: &self.journal,
                postmaster: postmaster.pid,
                is_hands_off: self.cluster.is_hands_off,
                version: self.installation.version,
                node: &self.node,
                nodes: &self.cluster.nodes,
                reports,
                state,
                has_room: room::has_room_for_wal(&self.config.place),
                end: log.position.offset,
            });
        }

        self.advance_probes(state);
        if self.is_check_due() {
            self.check_server(state)?;
            self.retry_settings();
        }
        maintained
    }

    fn is_check_due(&self) -> bool {
        let Some(checked_at) = self.checked_at else { return true };
        let is_unchanged = self.dozes_since().is_some_and(|since| checked_at > since);
        let every = if is_unchanged { CALM_CHECK_EVERY } else { CHECK_EVERY };
        checked_at < self.reloaded_at + UPKEEP_EVERY || checked_at.elapsed() >= every
    }

    /// Keeps a primary's account of what is at stake up to date.
    pub(super) fn take_census(&mut self, local: &Local) -> anyhow::Result<()> {
        self.census.collect();
        let (Server::Primary { log, .. }, Some(sql)) = (&local.server, &self.sql) else {
            return Ok(());
        };

        let end = log.position.offset;
        let is_current = self.dozes_since().is_some() && self.census.findings.as_of == Some(end);
        // The first one must not delay the promotion.
        if is_current || self.last_report.state != State::Primary {
            return Ok(());
        }
        Ok(self.census.advance(sql, &self.config, self.installation.version, end)?)
    }

    /// Starts and collects the checks that run on threads of their own.
    pub(super) fn advance_probes(&mut self, state: State) {
        self.inspection.advance(&self.config, self.dozes_since());

        // Only a primary of this cluster creates the role.
        let has_role =
            self.cluster.record.is_some() && matches!(state, State::Primary | State::Streaming);
        if has_role && self.config.policy.instances > 1 {
            let details = &self.last_report.details;
            let login = || peers::login(&self.config, &self.installation, details);
            self.self_test.advance(self.monitor.now(), details, self.dozes_since(), login);
        } else {
            self.self_test = SelfTest::default();
        }
    }

    fn check_server(&mut self, state: State) -> anyhow::Result<()> {
        let Some(sql) = &self.sql else { return Ok(()) };
        let known = self.checked.certificate.as_ref();
        let certificate = crate::certificate::loaded(sql, &self.config, known)?;
        self.checked = maintenance::check_settings(sql, &self.config)?;
        self.checked.certificate = certificate;
        self.checked_at = Some(Instant::now());
        self.replication.is_logical = self.checked.is_logical;
        if state == State::Primary {
            self.checked.vacuum_problems = maintenance::horizon(sql)?.problems();
        }

        if state == State::Primary && maintenance::role_hash(sql)? != self.role_hash {
            self.journal
                .note("the replication role was changed by hand, and gets its password again");
            self.role_hash = None;
        }

        jobs::expire_diverged(&self.config);
        if matches!(state, State::Primary | State::Streaming) {
            former::forget(&self.config.place)?;
            Layout::remember(&self.config.place)?;
        }
        Ok(())
    }

    fn list_kept_data(&mut self) {
        self.kept_data = aside::list(&self.config.place.data);

        if let Some(deletion) = self.deletion.take_if(|deletion| deletion.is_finished())
            && let Ok(Err(error)) = deletion.join()
        {
            self.notice(&format!("{error:#}"));
        }
    }

    /// Deletes the data that the operator has seen in the report.
    pub(super) fn discard(&mut self) {
        let doomed = self.kept_data.clone();
        let data = self.config.place.data.clone();
        let journal = self.journal.clone();
        let delete = move || {
            for directory in doomed {
                aside::delete(&directory, &data)?;
                journal.note(&format!("deleted {}", directory.display()));
            }
            Ok(())
        };
        self.deletion.get_or_insert_with(|| shortage::thread(delete));
    }
}
