//! What this node has to do for each step of a trial.

use std::sync::Arc;

use super::trial::{Cause, Step, Trial};
use crate::job::FileJob;

/// One piece of a step. A node does them in order.
#[derive(Debug)]
pub(super) enum Task {
    Files(FileJob),
    Reload {
        may_restart: bool,
        is_required: bool,
    },
    /// Asks the server's check. With `awaits_start`, the cluster may be recovering the server.
    Verify {
        awaits_start: bool,
    },
}

impl Task {
    /// Whether the files would be left in between without it, so that it outlives its trial.
    pub(super) fn is_indispensable(&self) -> bool {
        matches!(self, Task::Files(FileJob::Commit { .. } | FileJob::Undo { .. }))
    }
}

pub(super) const SCAN: Task = Task::Files(FileJob::Scan { is_thorough: false });

pub(super) fn of_step(trial: &Trial, local: &str) -> Vec<Task> {
    let is_source = trial.source.as_deref() == Some(local);
    match (trial.step, &trial.offer) {
        (Step::Looking, _) => vec![SCAN],
        (Step::Reading, _) => {
            let is_of_revision = matches!(trial.cause, Cause::CatchUp { .. });
            vec![Task::Files(FileJob::Read { is_of_revision })]
        }
        (Step::Testing, offer) => vec![Task::Files(FileJob::Try {
            files: offer.as_ref().filter(|_| !is_source).map(|(_, files)| Arc::clone(files)),
            overwrites_edits: trial.overwrites_edits(),
            is_running: trial.is_running_on(local),
        })],
        (Step::Reloading, _) if trial.has_applied(local) => {
            vec![Task::Verify { awaits_start: false }]
        }
        (Step::Reloading, _) => {
            // Without an order, an instance that cannot reload gets the files for its next start.
            let is_required = matches!(trial.cause, Cause::Order { .. });
            let reload = Task::Reload { may_restart: trial.may_restart(), is_required };
            vec![reload, Task::Verify { awaits_start: false }]
        }
        (Step::Committing, Some((revision, files))) => {
            let commit = FileJob::Commit { revision: revision.clone(), files: Arc::clone(files) };
            vec![Task::Files(commit), SCAN]
        }
        (Step::Undoing, _) => of_undo(trial, local),
        (Step::Committing | Step::Ended, _) => Vec::new(),
    }
}

/// Brings this node's former files back, and has its server read them if it may have read the others.
pub(super) fn of_undo(trial: &Trial, local: &str) -> Vec<Task> {
    let is_source = trial.source.as_deref() == Some(local);
    let reverts_edits = is_source && trial.report.is_reverted;
    let mut tasks = vec![Task::Files(FileJob::Undo { reverts_edits }), SCAN];

    // The source may have been reloaded by hand before the order.
    let was_reloaded = trial.reloaded.contains(local);
    if (was_reloaded && !is_source) || (reverts_edits && trial.is_running_on(local)) {
        let may_restart = was_reloaded && trial.may_restart();
        tasks.push(Task::Reload { may_restart, is_required: false });
        tasks.push(Task::Verify { awaits_start: true });
    }
    tasks
}
