//! The part of a deployment that gets existing data onto the application's storage.
//!
//! ```text
//! New ─► Checking ─► Checked ─► Copying ─► InUse ─► Retiring ─► Ended
//!                       ▲          └─────────┴────► Abandoning ───┘
//!         the users of the data are stopped here
//! ```

use cib_model::container::copy::{self, Job};
use common_text::command;
use crm_procedures::observation::Observation;
use crm_procedures::step::{Action, Age, Cause, Failure, Step};
use crm_procedures::task::{Call, Reply, Task};
use serde::{Deserialize, Serialize};

use crate::application::relocation::{Relocation, Replicated};

/// The time limit for the copy, which reports no progress.
pub const COPY_S: u64 = 86_400;
/// For the other jobs. They measure the data, or wait for containers.
const JOB_S: u64 = 900;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Copying {
    stage: Stage,
    token: String,
    /// The number of the deployment's tasks that precede the copy.
    pub(super) after_tasks: usize,
    /// What the history has said before, in case the copy is abandoned.
    pub(super) earlier: Option<Replicated>,
    /// For the deployment's result.
    pub(super) remark: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    #[default]
    New,
    Checking,
    Checked,
    Copying,
    InUse,
    Retiring,
    Abandoning,
    Ended,
}

/// Fails unless the node with the data can copy it.
pub(super) fn ensure_possible(
    relocation: &Relocation,
    seen: &Observation<'_>,
) -> Result<(), Failure> {
    let Relocation { node, storage, transfers, .. } = relocation;
    if !seen.online.contains(node) {
        return Err(Cause::Refused
            .because(format!("{node} has the data, but is not an online cluster node")));
    }

    let is_mounted = seen.instances_of(&storage.id).any(|one| one.is_up && one.node == *node);
    if !is_mounted && !transfers.is_empty() {
        return Err(Cause::Refused.because(format!(
            "{node} has the data, but {} does not run there; run {}, deploy, and then run {}",
            storage.id,
            command!("systole resource move {} {}", storage.id, node),
            command!("systole resource clear {}", storage.id)
        )));
    }
    Ok(())
}

impl Copying {
    pub(super) fn is_unused(&self) -> bool {
        self.stage == Stage::New
    }

    /// Whether the copy is the next thing to do, once so many tasks are done.
    pub(super) fn is_due(&self, done_tasks: usize) -> bool {
        matches!(self.stage, Stage::Checked | Stage::Copying) && done_tasks == self.after_tasks
    }

    pub(super) fn is_in_use(&self) -> bool {
        self.stage == Stage::InUse
    }

    /// Whether the plain containers may have been stopped, and the node has yet to conclude its part.
    pub(super) fn is_open(&self) -> bool {
        matches!(self.stage, Stage::Copying | Stage::InUse)
    }

    fn job(&self) -> Option<copy::Step> {
        match self.stage {
            Stage::Checking => Some(copy::Step::Check),
            Stage::Copying => Some(copy::Step::Copy),
            Stage::Retiring => Some(copy::Step::Retire),
            Stage::Abandoning => Some(copy::Step::Abandon),
            Stage::New | Stage::Checked | Stage::InUse | Stage::Ended => None,
        }
    }

    fn key(&self, step: copy::Step) -> String {
        format!("data-{}-{}", self.token, step.name())
    }

    pub(super) fn task(&self, relocation: &Relocation) -> Option<Task> {
        let step = self.job()?;
        let job = Job {
            step,
            token: self.token.clone(),
            storage: relocation.storage.clone(),
            transfers: relocation.transfers.clone(),
            containers: relocation.containers.clone(),
        };
        let json = serde_json::to_string(&job).expect("all keys are strings");
        let call = Call {
            agent: "container".into(),
            action: copy::ACTION,
            parameters: vec![(copy::PARAMETER.to_owned(), json)],
            timeout_s: if step == copy::Step::Copy { COPY_S } else { JOB_S },
        };

        // Each job has a queue of its own, because one has to interrupt the copy.
        let key = self.key(step);
        Some(Task {
            node: relocation.node.clone(),
            queue: key.clone(),
            key,
            call,
            reply: Reply::Json,
        })
    }

    /// `None` until the current job has ended.
    fn result(&self, node: &str, seen: &Observation<'_>) -> Option<Result<String, String>> {
        let result = seen.facts.tasks.get(&(node.to_owned(), self.key(self.job()?)))?;
        Some(result.clone().map_err(|reason| format!("{node}: {reason}")))
    }

    /// Has the node check the copy before anything is stopped. `None` once it has.
    pub(super) fn check(
        &mut self,
        application: &str,
        relocation: &Relocation,
        seen: &Observation<'_>,
    ) -> Result<Option<Step>, Failure> {
        let Relocation { node, storage, .. } = relocation;
        if let Err(failure) = ensure_possible(relocation, seen) {
            // Nothing has been stopped, so there is time for a recovery of the storage.
            if seen.is_at_rest(&storage.id) {
                return Err(failure);
            }
            return Ok(Some(Step::Wait { limit_s: JOB_S, failure }));
        }

        if self.stage == Stage::New {
            let (admin_epoch, epoch) = cib_store::Version::of(&seen.facts.cib).config();
            self.token = format!("{application}-{admin_epoch}.{epoch}");
            self.stage = Stage::Checking;
            return Ok(Some(Action::new(format!("Checking the data on {node}")).into()));
        }

        match self.result(node, seen) {
            None => Ok(Some(Step::wait(JOB_S, &format!("{node} did not check the data")))),
            Some(Err(reason)) => Err(Cause::Refused.because(reason)),
            Some(Ok(_)) => {
                self.stage = Stage::Checked;
                Ok(None)
            }
        }
    }

    /// `None` once the copy is complete. The caller must put it to use with the same step.
    pub(super) fn copy(
        &mut self,
        relocation: &Relocation,
        seen: &Observation<'_>,
    ) -> Result<Option<Step>, Failure> {
        let Relocation { node, storage, transfers, containers, .. } = relocation;
        // After a reboot of the node, its containers may have written to the origins again.
        ensure_possible(relocation, seen).map_err(|_| {
            Cause::Failed.because(format!("{node} or {} was lost during the copy", storage.id))
        })?;

        if self.stage == Stage::Checked {
            self.stage = Stage::Copying;
            let is_any_running = containers.iter().any(|container| container.is_running);
            let note = match (is_any_running, transfers.is_empty()) {
                (_, true) => format!("Stopping the plain containers on {node}"),
                (true, false) => format!(
                    "Stopping the plain containers on {node}, and copying their data to {}",
                    storage.id
                ),
                (false, false) => format!("Copying the data on {node} to {}", storage.id),
            };
            return Ok(Some(Action::new(note).into()));
        }

        match self.result(node, seen) {
            None => Ok(Some(Step::wait(COPY_S, &format!("{node} did not copy the data")))),
            Some(Err(reason)) => Err(Cause::Failed.because(reason)),
            Some(Ok(_)) => {
                self.stage = Stage::InUse;
                Ok(None)
            }
        }
    }

    /// The application stays on the copy.
    pub(super) fn retire(&mut self) -> Action {
        self.stage = Stage::Retiring;
        Action::new("Taking the original data out of service")
    }

    /// The application returns to the origins.
    pub(super) fn abandon(&mut self) -> Action {
        self.stage = Stage::Abandoning;
        Action::new("Returning to the original data")
    }

    /// Follows one of those two. `None` if there is nothing to wait for. A failure only becomes a remark.
    pub(super) fn conclude(
        &mut self,
        relocation: &Relocation,
        seen: &Observation<'_>,
        age: Age,
    ) -> Option<Step> {
        if !matches!(self.stage, Stage::Retiring | Stage::Abandoning) {
            return None;
        }

        let node = &relocation.node;
        self.remark = match self.result(node, seen) {
            Some(Ok(remark) | Err(remark)) => remark,
            None if seen.online.contains(node) && age.elapsed.as_secs() < JOB_S => {
                return Some(Step::wait(u64::MAX, ""));
            }
            None if self.stage == Stage::Retiring => format!(
                "{node} did not answer, so remove the plain containers there and rename the outdated data yourself"
            ),
            None if relocation.containers.is_empty() => String::new(),
            None => format!("{node} did not answer, so start the plain containers there yourself"),
        };
        self.stage = Stage::Ended;
        Some(Action::new(format!("The work on {node} has ended")).into())
    }
}
