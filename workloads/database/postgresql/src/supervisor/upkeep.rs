//! The periodic work on a running server, and on the data that was moved aside.

use anyhow::Context as _;
use database_replication::{Local, Server, Shared, State};

use super::Supervisor;
use crate::directory::Control;
use crate::layout::Layout;
use crate::self_test::SelfTest;
use crate::{former, jobs, maintenance, peers, room, server, settings, slots};

impl Supervisor {
    pub(super) fn upkeep(
        &mut self,
        local: &Local,
        shared: Option<&Shared>,
        state: State,
    ) -> anyhow::Result<()> {
        let needs_role = state == State::Primary && self.role_hash.is_none();
        let is_due = self.schedule.is_upkeep_due();
        // A planned move may follow the creation of a slot at once.
        if !needs_role && !is_due && !self.slots.have_changed(&self.config) {
            return Ok(());
        }
        if let Err(error) = self.kept_data.update(&self.config.place.data) {
            self.notice(&format!("{error:#}"));
        }

        let Some(log) = local.server.log() else { return Ok(()) };
        if !self.server.is_up() {
            return Ok(());
        }
        self.schedule.upkeep_begins();

        let removed = settings::clean_auto_file(&self.config.place.data)?;
        if !removed.is_empty() {
            self.notice(&format!(
                "{} was set with ALTER SYSTEM, which has been undone",
                removed.join(", ")
            ));
        }
        let has_inherited = settings::inherit_from_auto_file(&self.config)?;
        self.write_settings(has_inherited || !removed.is_empty())?;

        let Some(sql) = self.server.session() else { return Ok(()) };
        if needs_role {
            let hash = maintenance::ensure_role(sql, &self.config)
                .context("cannot create the role for replication")?;
            self.role_hash = Some(hash);
        }

        if self.latest_run.observer.is_replay_paused {
            let control = Control::read(&self.installation, &self.config.place.data)?;
            self.latest_run.observer.has_low_limits = server::has_low_limits(sql, &control)?;
        }

        // Slots come before the checks, because the standbys of a new primary are waiting for them.
        let mut maintained = Ok(());
        if let Some(Shared { reports, .. }) = shared
            && let Some(postmaster) = self.server.postmaster()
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
        if self.schedule.is_check_due(self.tempo.dozes_since()) {
            self.check_server(state)?;
            self.retry_settings();
        }
        maintained
    }

    /// Keeps a primary's account of what is at stake up to date.
    pub(super) fn take_census(&mut self, local: &Local) -> anyhow::Result<()> {
        self.latest_run.census.collect();
        let (Server::Primary { log, .. }, Some(sql)) = (&local.server, self.server.session())
        else {
            return Ok(());
        };

        let end = log.position.offset;
        let is_current = self.tempo.dozes_since().is_some()
            && self.latest_run.census.findings.as_of == Some(end);
        // The first one must not delay the promotion.
        if is_current || self.last_report.state != State::Primary {
            return Ok(());
        }
        Ok(self.latest_run.census.advance(sql, &self.config, self.installation.version, end)?)
    }

    /// Starts and collects the checks that run on threads of their own.
    pub(super) fn advance_probes(&mut self, state: State) {
        self.latest_run.inspection.advance(&self.config, self.tempo.dozes_since());

        // Only a primary of this cluster creates the role.
        let has_role =
            self.cluster.record.is_some() && matches!(state, State::Primary | State::Streaming);
        if has_role && self.config.policy.instances > 1 {
            let details = &self.last_report.details;
            let login = || peers::login(&self.config, &self.installation, details);
            self.self_test.advance(self.monitor.now(), details, self.tempo.dozes_since(), login);
        } else {
            self.self_test = SelfTest::default();
        }
    }

    fn check_server(&mut self, state: State) -> anyhow::Result<()> {
        let Some(sql) = self.server.session() else { return Ok(()) };
        let known = self.latest_run.checked.certificate.as_ref();
        let certificate = crate::certificate::loaded(sql, &self.config, known)?;
        self.latest_run.checked = maintenance::check_settings(sql, &self.config)?;
        self.latest_run.checked.certificate = certificate;
        self.schedule.checked();
        self.replication.is_logical = self.latest_run.checked.is_logical;
        if state == State::Primary {
            self.latest_run.checked.vacuum_problems = maintenance::horizon(sql)?.problems();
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
}
