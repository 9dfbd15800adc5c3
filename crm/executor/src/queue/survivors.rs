//! Abandoned runs whose processes have survived SIGKILL, usually because they wait for hung storage.
//!
//! The recovery of such a resource is still attempted, because a stop may release those processes. But it is
//! likely to hang in the same way, and only its failure lets the cluster fence the node.

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::Instant;

use super::Run;
use crate::environment::NATIVE_PROVIDER;
use crate::{Operation, Outcome, RunId, Status, code};

/// How long a step of the recovery may run while a survivor exists.
const RECOVERY_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default)]
pub(super) struct Survivors(BTreeMap<RunId, Survivor>);

#[derive(Clone, Debug)]
struct Survivor {
    resource: String,
    may_activate: bool,
}

impl Survivors {
    pub(super) fn add(&mut self, run: RunId, operation: &Operation) {
        let resource = operation.resource.clone();
        self.0.insert(run, Survivor { resource, may_activate: operation.may_activate() });
    }

    pub(super) fn exited(&mut self, run: RunId) {
        self.0.remove(&run);
    }

    /// Forgets a resource's harmless survivors once its agent works again.
    pub(super) fn note_result(&mut self, operation: &Operation, outcome: &Outcome) {
        let succeeded =
            outcome.status == Status::Done && matches!(outcome.code, code::OK | code::PROMOTED);
        if succeeded && matches!(operation.action.as_str(), "monitor" | "stop") {
            self.0.retain(|_, survivor| {
                survivor.may_activate || survivor.resource != operation.resource
            });
        }
    }

    /// Whether a survivor may still start or promote the resource.
    pub(super) fn may_activate(&self, resource: &str) -> bool {
        self.0.values().any(|survivor| survivor.may_activate && survivor.resource == resource)
    }

    /// When a run is abandoned because of a survivor, if that is before its deadline.
    pub(super) fn cutoff(&self, run: &Run) -> Option<Instant> {
        let operation = &run.job.operation;
        // Another agent's stop may be making progress, as a forced unmount does. Its timeout decides.
        if operation.agent.provider.as_deref() != Some(NATIVE_PROVIDER) {
            return None;
        }

        let is_behind = self.0.values().any(|survivor| survivor.resource == operation.resource);
        if !is_behind || !matches!(operation.action.as_str(), "stop" | "demote" | "notify") {
            return None;
        }
        Some(run.started + RECOVERY_MAX).filter(|cutoff| *cutoff < run.deadline)
    }
}
