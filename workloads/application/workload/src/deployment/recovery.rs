//! Gives services that crash during a deployment the time to come back. A container often exits only because another
//! one does not answer yet, and relies on being restarted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_model::{RecordedNode, exit};
use crm_procedures::observation::{FailedOperation, Observation};
use serde::{Deserialize, Serialize};

use crate::application::Service;
use crate::application::exits::RESTART_LIMIT;

/// How long a service may keep failing, unless its start timeout is longer. This is the default of that timeout.
pub(super) const PATIENCE: Duration = Duration::from_secs(90);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Recovery {
    /// The services that have failed, and have not run since.
    awaited: BTreeSet<String>,
    /// When each service first failed since the last task ended, in seconds since the epoch.
    first_failures: BTreeMap<String, i64>,
}

impl Recovery {
    pub(super) fn awaited(&self) -> &BTreeSet<String> {
        &self.awaited
    }

    /// Notes a failure. Returns whether the service still has time.
    pub(super) fn allows(&mut self, id: &str, now_s: i64, patience: Duration) -> bool {
        self.awaited.insert(id.to_owned());
        let first_s = *self.first_failures.entry(id.to_owned()).or_insert(now_s);
        now_s.abs_diff(first_s) < patience.as_secs()
    }

    /// Notes that a service runs. Returns whether it was awaited.
    pub(super) fn is_back(&mut self, id: &str) -> bool {
        self.awaited.remove(id)
    }

    /// Call when another service has been started: the others may have been waiting for it.
    pub(super) fn renew(&mut self) {
        self.first_failures.clear();
    }
}

/// Whether a failure is an exit of the container, after which the cluster restarts it.
pub(super) fn is_retried_exit(
    seen: &Observation<'_>,
    service: &Service,
    failure: &FailedOperation,
) -> bool {
    if service.parameter(RESTART_LIMIT).as_deref() == Some("0") {
        return false;
    }

    for node in RecordedNode::all(seen.facts.cib.root()) {
        let Some(record) = node.history().remove(&failure.resource) else { continue };
        let operations = record.operations.values().filter(|one| one.operation == failure.action);
        let mut results = operations.filter_map(|one| one.result.as_ref());
        // The id of a failure ends with its call.
        if results.any(|result| {
            result.code == exit::NOT_RUNNING && failure.id.ends_with(&format!(" {}", result.call))
        }) {
            return true;
        }
    }
    false
}
