//! Replaces the database with a backup, which one member restores in place of its data.
//!
//! The restored data counts as another database. It takes effect with one compare-and-swap of the record, against
//! the record at the beginning of the restore. So a promotion in the meantime makes the restore fail.
//!
//! Invariants:
//! - The former data returns unless that write has succeeded, and only once it can no longer succeed.
//! - The restored data is neither promoted nor copied while the former data may still return.

use super::{Action, Member, Next, Shared, View};
use crate::{Job, JobError, Local, Outcome, Record, Report, Reports, Role, Server, Staged, State};

/// How many earlier databases a record names.
const REPLACES_MAX: usize = 4;

/// The latest order to restore.
#[derive(Clone)]
pub(super) struct Restore {
    id: u64,
    phase: Phase,
}

impl Restore {
    /// Whether its job has begun. Until then, a job or staged data belongs to an earlier order.
    fn has_begun(&self) -> bool {
        match self.phase {
            Phase::Ordered => false,
            Phase::Running(_) | Phase::Done => true,
            Phase::Failed { has_begun, .. } => has_begun,
        }
    }
}

#[derive(Clone)]
enum Phase {
    Ordered,
    /// With the record that the restored database is to replace.
    Running(Box<Record>),
    Failed {
        reason: String,
        has_begun: bool,
    },
    Done,
}

impl Member {
    /// Accepts an order to restore. A repeated one is ignored.
    pub fn order_restore(&mut self, id: u64) {
        if self.restore.as_ref().is_some_and(|restore| restore.id == id) {
            return;
        }

        self.restore = Some(Restore { id, phase: Phase::Ordered });
        self.reset_backoff();
        if self.office.wanted() == Role::Primary || self.is_hands_off {
            self.fail_restore("the instance is promoted or paused");
        } else if !self.policy.members.may_lead(&self.name) {
            // Only this member would have the data, so none could be promoted.
            self.fail_restore("this node is never promoted");
        }
    }

    pub(super) fn fail_restore(&mut self, reason: &str) {
        if let Some(restore) = &mut self.restore
            && matches!(restore.phase, Phase::Ordered | Phase::Running(_))
        {
            restore.phase =
                Phase::Failed { reason: reason.to_owned(), has_begun: restore.has_begun() };
        }
    }

    pub(super) fn restore_job_ended(&mut self, result: Result<(), JobError>) {
        let is_of_latest_order = self.restore.as_ref().is_some_and(Restore::has_begun);
        if is_of_latest_order && let Err(error) = result {
            self.fail_restore(error.reason());
        }
        self.reset_backoff();
    }

    pub(super) fn restore_is_idle(&self, local: &Local) -> bool {
        !matches!(local.job, Some(Job::Restore { .. } | Job::UndoRestore))
    }

    /// A failure is only reported once the former data is back, or the other members have to do without it.
    pub(super) fn restore_outcome(&self, is_staged: bool) -> Option<(u64, Outcome)> {
        let restore = self.restore.as_ref()?;
        let outcome = match &restore.phase {
            Phase::Failed { reason, .. } if !is_staged => Outcome::Failed(reason.clone()),
            Phase::Failed { reason, has_begun: true } if self.retries.undos.failures() > 1 => {
                Outcome::Failed(format!(
                    "{reason}; its former data cannot be put back: {}",
                    self.retries.undos.reason()
                ))
            }
            Phase::Done if !is_staged => Outcome::Succeeded,
            _ => Outcome::Running,
        };
        Some((restore.id, outcome))
    }

    /// The next step of a restore or of its rollback, which take precedence over the work of a standby.
    pub(super) fn restore(&mut self, view: View<'_>) -> Option<Next> {
        let View { local, shared, .. } = view;
        if let Some(shared) = shared {
            self.fail_outdated_restore(local, shared);
        }

        let phase = self.restore.as_ref().map(|restore| &restore.phase);
        let is_wanted = matches!(phase, Some(Phase::Ordered | Phase::Running(_)));

        match &local.job {
            Some(Job::Restore { .. }) if matches!(phase, Some(Phase::Running(_))) => {
                return Some(Next::Stuck("its data is being restored".to_owned()));
            }
            Some(Job::Restore { .. }) => return Some(Next::Do(Action::CancelJob)),
            Some(Job::UndoRestore) => return Some(wait("its former data is being put back")),
            _ if !is_wanted && local.staged.is_none() => return None,
            Some(_) => return Some(wait("a restore waits for other work on its data")),
            None => {}
        }
        if matches!(local.server, Server::Stopping(_)) {
            return Some(wait("the server is stopping"));
        }

        let Some(shared) = shared else { return Some(wait("a restore waits for the cluster")) };
        let record = shared.record.as_ref();
        match &local.staged {
            Some(staged) => Some(self.conclude_restore(view, staged, record, &shared.reports)),
            None => self.begin_restore(view, record),
        }
    }

    /// Fails a restore that can no longer take effect, so that its job does not run on for hours.
    fn fail_outdated_restore(&mut self, local: &Local, shared: &Shared) {
        let Some(restore) = &self.restore else { return };
        let record = shared.record.as_ref();
        if restore.has_begun() && has_taken_effect(local, record) {
            return;
        }

        // A promotion that has recorded its timeline does not change the record again.
        let leads = |report: &Report| report.is_promoted || report.state == State::Primary;
        if shared.reports.values().any(leads) {
            self.fail_restore("the database has a primary");
        } else if matches!(&restore.phase, Phase::Running(base) if record != Some(base)) {
            self.fail_restore("the replication record has changed meanwhile");
        }
    }

    fn begin_restore(&mut self, view: View<'_>, record: Option<&Record>) -> Option<Next> {
        let restore = self.restore.as_mut()?;
        let (Phase::Ordered, Some(record)) = (&restore.phase, record) else {
            self.fail_restore("the database has not been created");
            return None;
        };
        if view.local.server != Server::Down {
            return Some(Next::Do(Action::Stop));
        }

        restore.phase = Phase::Running(Box::new(record.clone()));
        Some(Next::Do(Action::Begin(Job::Restore { id: restore.id, serial: record.serial })))
    }

    fn conclude_restore(
        &mut self,
        view: View<'_>,
        staged: &Staged,
        record: Option<&Record>,
        reports: &Reports,
    ) -> Next {
        if has_taken_effect(view.local, record) {
            if let Some(restore) = &mut self.restore
                && restore.has_begun()
            {
                restore.phase = Phase::Done;
            }
            return Next::Do(Action::FinishRestore);
        }

        if let Some(Restore { phase: Phase::Running(base), .. }) = &self.restore {
            if self.retries.starts.failures() == 0 {
                return self.commit_restore(view, base, reports);
            }
            let reason =
                format!("the restored server does not start: {}", self.retries.starts.reason());
            self.fail_restore(&reason);
        }
        self.roll_back(view, staged, record)
    }

    /// Data is only recorded once a server has started with it.
    fn commit_restore(&self, view: View<'_>, base: &Record, reports: &Reports) -> Next {
        let files = match (&view.local.server, view.local.files()) {
            (Server::Standby { .. }, Some(files)) => files,
            (Server::Down, _) => return Next::Do(Action::Start(Role::Standby)),
            _ => return wait("the restored server is starting"),
        };

        // Both databases use one archive, so the next timeline must be new to both.
        let mut timeline = base.timeline.max(files.newest_timeline);
        for report in reports.values().filter(|report| report.has_data_of(base)) {
            timeline = timeline.max(report.newest_timeline).max(report.reserved_timeline);
        }

        let mut replaces = vec![base.system.clone()];
        replaces.extend(base.replaces.iter().take(REPLACES_MAX - 1).cloned());
        Next::Do(Action::Write(Record {
            serial: base.serial + 1,
            system: files.system.clone(),
            timeline,
            primary: self.name.clone(),
            replaces,
            ..Record::default()
        }))
    }

    fn roll_back(&self, view: View<'_>, staged: &Staged, record: Option<&Record>) -> Next {
        // A write of the new record may still be in flight. A later serial makes it fail. An earlier
        // record has been reverted, and must not get a serial that hides the members' later copies.
        if let Some(record) = record
            && staged.system.is_some()
            && record.serial == staged.serial
        {
            return Next::Do(Action::Write(Record { serial: staged.serial + 1, ..record.clone() }));
        }

        if view.local.server != Server::Down {
            return Next::Do(Action::Stop);
        }
        if !self.retries.undos.is_due(view.now) {
            return Next::Wait(format!(
                "its former data cannot be put back: {}",
                self.retries.undos.reason()
            ));
        }
        Next::Do(Action::Begin(Job::UndoRestore))
    }
}

/// Whether the record names the staged data, even if another restore has replaced it since.
fn has_taken_effect(local: &Local, record: Option<&Record>) -> bool {
    let system = local.staged.as_ref().and_then(|staged| staged.system.as_ref());
    let (Some(record), Some(system)) = (record, system) else { return false };
    record.system == *system || record.replaces.contains(system)
}

fn wait(reason: &str) -> Next {
    Next::Wait(reason.to_owned())
}
