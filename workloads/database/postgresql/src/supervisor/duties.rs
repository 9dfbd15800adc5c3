//! The work beside the member: WAL archiving, the choice of the password, and the edits of the configuration.

use std::time::{Duration, Instant};

use common_fs::shortage;
use database_replication::archive::Progress;
use database_replication::{Local, Report, Shared};

use super::{CHECK_EVERY, Supervisor};
use crate::archive::Instance;
use crate::cluster;

const HAND_OVER_POLL: Duration = Duration::from_millis(50);
/// The former rule only returns with a saved configuration, and still keeps the address on a standby meanwhile.
const READ_ADDRESS_EVERY: Duration = Duration::from_secs(60);

impl Supervisor {
    /// Keeps any copy of the configuration from creating the database again. This also covers a database from release
    /// 0.4.0, and a parameter that someone has removed.
    pub(super) fn close_creation_order(&mut self) {
        let policy = &self.config.policy;
        let is_open = policy.initial_primary.is_some() && !policy.adopts;
        let is_responsible =
            self.cluster.record.as_ref().is_some_and(|(record, _)| record.primary == self.node);
        let is_due = self.order_closed_at.is_none_or(|at| at.elapsed() >= CHECK_EVERY);
        if !is_open || !is_responsible || !is_due {
            return;
        }

        // A write may wait for the fence of another node.
        self.order_closed_at = Some(Instant::now());
        let (id, journal) = (policy.id.clone(), self.journal.clone());
        shortage::thread(move || {
            if let Err(error) = cluster::close_creation_order(&id) {
                journal.note(&format!("cannot set the parameter adopt: {error:#}"));
            }
        });
    }

    /// Gives the read address of an earlier release's database its present rule, once all instances report their fitness.
    pub(super) fn upgrade_read_address(&mut self, shared: &Shared) {
        let is_due =
            self.read_address_checked_at.is_none_or(|at| at.elapsed() >= READ_ADDRESS_EVERY);
        let are_all_upgraded = shared.reports.len() >= self.config.policy.instances
            && shared.reports.values().all(|report| report.details.stakes.is_some());
        if !is_due || !are_all_upgraded || self.cluster.is_hands_off {
            return;
        }

        self.read_address_checked_at = Some(Instant::now());
        let id = self.config.policy.id.clone();
        let journal = self.journal.clone();
        shortage::thread(move || {
            if let Err(error) = cluster::upgrade_read_address(&id) {
                journal.note(&format!("cannot update the rule of the read address: {error:#}"));
            }
        });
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
            sql: self.sql.as_ref(),
            postmaster: self.postmaster.as_ref().map(|postmaster| postmaster.pid),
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
