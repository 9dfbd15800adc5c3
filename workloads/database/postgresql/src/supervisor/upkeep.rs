//! The periodic work on a running server, and on the data that was moved aside.

use std::time::Instant;

use anyhow::Context as _;
use database_replication::{Local, Shared, State};

use super::{CHECK_EVERY, MEDIUM_PAUSE, Supervisor, UPKEEP_EVERY};
use crate::directory::Control;
use crate::layout::Layout;
use crate::self_test::SelfTest;
use crate::{aside, former, jobs, maintenance, room, server, settings, slots};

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
        if !needs_role && self.upkeep_at.is_some_and(|at| at.elapsed() < every) {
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
        if let Some(Shared { reports, .. }) = shared {
            maintained = self.slots.maintain(&slots::Instance {
                config: &self.config,
                sql,
                version: self.installation.version,
                node: &self.node,
                nodes: &self.cluster.nodes,
                reports,
                state,
                has_room: room::has_room_for_wal(&self.config.place),
                end: log.position.offset,
            });
        }

        self.inspection.advance(&self.config);
        self.test_own_login(state);
        let is_checked = self
            .checked_at
            .is_some_and(|at| at >= self.reloaded_at + UPKEEP_EVERY && at.elapsed() < CHECK_EVERY);
        if !is_checked {
            self.check_server(state)?;
            self.retry_settings();
        }
        maintained
    }

    fn test_own_login(&mut self, state: State) {
        // Only a primary of this cluster creates the role.
        let has_role =
            self.cluster.record.is_some() && matches!(state, State::Primary | State::Streaming);
        if has_role && self.config.policy.instances > 1 {
            let login = self.own_login();
            self.self_test.advance(self.monitor.now(), login);
        } else {
            self.self_test = SelfTest::default();
        }
    }

    fn check_server(&mut self, state: State) -> anyhow::Result<()> {
        let Some(sql) = &self.sql else { return Ok(()) };
        self.checked = maintenance::check_settings(sql, &self.config)?;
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
        self.deletion.get_or_insert_with(|| std::thread::spawn(delete));
    }
}
