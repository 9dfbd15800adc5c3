//! The work beside the member: WAL archiving, the choice of the password, and the edits of the configuration.

use std::time::{Duration, Instant};

use database_replication::archive::Progress;
use database_replication::{Local, Report, Shared, State};

use super::Supervisor;
use crate::archive::Instance;

const HAND_OVER_POLL: Duration = Duration::from_millis(50);

impl Supervisor {
    /// Makes the edits of the definition that fall to the recorded primary.
    pub(super) fn correct_definition(&mut self) {
        let record = self.cluster.record.as_ref();
        if record.is_none_or(|(record, _)| record.primary != self.node) {
            return;
        }

        let policy = &self.config.policy;
        self.corrections.close_creation_order(policy, &self.journal);
        if !self.cluster.is_hands_off {
            self.corrections.upgrade_read_address(&policy.id, &self.journal);
        }
    }

    /// Finds and records what this member's promotion has destroyed.
    pub(super) fn track_losses(&mut self, shared: &Shared, state: State) -> anyhow::Result<()> {
        if state == State::Primary
            && let Some(record) = &shared.record
            && let Some(sql) = self.server.session()
        {
            self.losses.judge(record, sql, &self.config, self.installation.version)?;
        }
        self.losses.observe(&self.node, shared)?;
        self.losses.record(&self.config.place.id, &self.journal)
    }

    /// Records what was archived during the stop of the instance, and lets another member adopt that.
    pub(super) fn hand_over_ledger(&mut self) -> anyhow::Result<()> {
        let mut report = self.last_report.clone();
        if report.archive == Progress::default() {
            return Ok(());
        }

        let local = self.observe();
        self.step_duties(&local, None, &mut report);
        let amender = self.cluster.amender();
        amender.report_archive(&report.archive)?;

        let began = Instant::now();
        while !report.archive.may_be_withdrawn(&self.node, &amender.reports()?, began.elapsed()) {
            std::thread::sleep(HAND_OVER_POLL);
        }
        Ok(())
    }

    /// Must run before the member's action, which may start the server or a repair.
    pub(super) fn step_duties(
        &mut self,
        local: &Local,
        shared: Option<&Shared>,
        report: &mut Report,
    ) {
        let now = self.now();
        let instance = Instance {
            now,
            node: &self.node,
            place: &self.config.place,
            installation: &self.installation,
            sql: self.server.session(),
            postmaster: self.server.postmaster().map(|postmaster| postmaster.pid),
            segment_bytes: self.directory.segment_bytes(),
            local,
            shared,
        };
        self.archive.update(&instance, report);
        self.replication.keeps_wal = self.archive.keeps_wal();

        let upstream = local.upstream.as_deref();
        if let Err(error) = self.passwords.update(now, &self.config, report.state, upstream) {
            self.note_error(&error);
        }
    }
}
