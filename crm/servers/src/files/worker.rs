//! Does this node's tasks, one at a time, and collects the result of each step.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crm_api::reload::{Failure, FailureKind, Reload};
use membership_base::Instant;

use super::tasks::Task;
use super::trial::{Progress, TrialId};
use crate::job::FileJob;
use crate::server::Server;

/// Longer than a test of the configuration may take. A job that needs more is on a file system that hangs.
const JOB_TIMEOUT: Duration = Duration::from_secs(60);

/// A trial, and its round.
pub(super) type StepId = (TrialId, u32);

/// The tasks of one step, or a scan.
pub(super) struct Work {
    pub(super) server: Arc<Server>,
    /// `None` if no trial waits for it.
    step: Option<StepId>,
    tasks: VecDeque<Task>,
    result: Result<Progress, Failure>,
}

impl Work {
    pub(super) fn new(server: Arc<Server>, step: Option<StepId>, tasks: Vec<Task>) -> Work {
        let result = Ok(Progress::Changed { test: None, saved: None, reload: None });
        Work { server, step, tasks: tasks.into(), result }
    }

    pub(super) fn succeed(&mut self, progress: Progress) {
        if self.result.is_ok() {
            self.result = Ok(progress);
        }
    }

    /// Only a scan is still done afterwards.
    pub(super) fn fail(&mut self, failure: Failure) {
        if self.result.is_ok() {
            self.result = Err(failure);
        }
        self.tasks.retain(|task| matches!(task, Task::Files(FileJob::Scan { .. })));
    }

    /// The reload that the step reports, if it is one that does.
    pub(super) fn reload(&mut self) -> Option<&mut Option<Reload>> {
        match &mut self.result {
            Ok(Progress::Changed { reload, .. }) => Some(reload),
            _ => None,
        }
    }

    pub(super) fn skip_the_rest(&mut self) {
        self.tasks.clear();
    }

    fn is_indispensable(&self) -> bool {
        self.tasks.iter().any(Task::is_indispensable)
    }
}

/// The task in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Doing {
    Scan {
        since: Instant,
    },
    /// Any other job on the files.
    Change,
    Reload {
        is_required: bool,
    },
    Verify,
}

#[derive(Default)]
pub(super) struct Worker {
    /// The first one is in progress.
    queue: VecDeque<Work>,
    doing: Option<Doing>,
    job_deadline: Option<Instant>,
    results: VecDeque<(StepId, Result<Progress, Failure>)>,
}

impl Worker {
    pub(super) fn add(&mut self, work: Work) {
        self.queue.push_back(work);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }

    pub(super) fn has_work_for(&self, id: &str) -> bool {
        self.queue.iter().any(|work| work.server.id == id)
    }

    /// Whether a server's files are being changed, or have yet to be committed or brought back.
    pub(super) fn changes_files_of(&self, id: &str) -> bool {
        self.queue.iter().enumerate().any(|(at, work)| {
            let is_changing = at == 0 && self.doing == Some(Doing::Change);
            work.server.id == id && (is_changing || work.is_indispensable())
        })
    }

    /// The next task, unless one is in progress.
    pub(super) fn begin(&mut self, now: Instant) -> Option<(Arc<Server>, Task)> {
        self.drop_finished();
        if self.doing.is_some() {
            return None;
        }

        let work = self.queue.front_mut()?;
        let task = work.tasks.pop_front()?;

        self.doing = Some(match task {
            Task::Files(FileJob::Scan { .. }) => Doing::Scan { since: now },
            Task::Files(_) => Doing::Change,
            Task::Reload { is_required, .. } => Doing::Reload { is_required },
            Task::Verify { .. } => Doing::Verify,
        });
        self.job_deadline = matches!(task, Task::Files(_)).then(|| now + JOB_TIMEOUT);
        Some((Arc::clone(&work.server), task))
    }

    /// Takes the results of the work whose last task has ended.
    pub(super) fn drop_finished(&mut self) {
        while self.doing.is_none()
            && let Some(Work { step, result, .. }) =
                self.queue.pop_front_if(|work| work.tasks.is_empty())
        {
            self.results.extend(step.map(|step| (step, result)));
        }
    }

    /// Whether the work in progress has restarted its server.
    pub(super) fn has_restarted(&self) -> bool {
        let result = self.queue.front().map(|work| &work.result);
        matches!(result, Some(Ok(Progress::Changed { reload: Some(one), .. })) if one.is_restart)
    }

    /// Ends the task in progress, and returns its work.
    pub(super) fn end(&mut self) -> Option<(Doing, &mut Work)> {
        self.job_deadline = None;
        Some((self.doing.take()?, self.queue.front_mut()?))
    }

    /// Call when the trial has ended early. The work that it leaves is done without a result.
    pub(super) fn abandon(&mut self) {
        let is_busy = self.doing.is_some();
        for (at, mut work) in std::mem::take(&mut self.queue).into_iter().enumerate() {
            let is_current = at == 0 && is_busy;
            let is_changing = is_current && self.doing == Some(Doing::Change);
            if work.step.take().is_some() && !work.is_indispensable() && !is_changing {
                work.skip_the_rest();
            }
            if is_current || !work.tasks.is_empty() {
                self.queue.push_back(work);
            }
        }
    }

    /// Fails the steps that wait for a job that hangs, so that the other nodes go on.
    pub(super) fn handle_timeout(&mut self, now: Instant) {
        if self.job_deadline.take_if(|at| *at <= now).is_none() {
            return;
        }
        self.job_deadline = Some(now + JOB_TIMEOUT);

        let reason = format!("its files have not been accessible for {} s", JOB_TIMEOUT.as_secs());
        for step in self.queue.iter().filter_map(|work| work.step.clone()) {
            self.results.push_back((step, Err(FailureKind::Other.because(&reason))));
        }
        self.abandon();
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.job_deadline
    }

    pub(super) fn poll_result(&mut self) -> Option<(StepId, Result<Progress, Failure>)> {
        self.results.pop_front()
    }
}
