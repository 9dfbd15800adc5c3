//! Gives services that crash during a deployment the time to come back. A container often exits only because another
//! one does not answer yet, and relies on being restarted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_model::container::START_TIMEOUT;
use cib_model::{RecordedNode, exit};
use crm_procedures::observation::{FailedOperation, Observation};
use serde::{Deserialize, Serialize};

use crate::application::Service;
use crate::application::exits::{MIGRATION_TIMEOUT, RESTART_LIMIT};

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

pub(super) fn start_timeout(service: Option<&Service>) -> Duration {
    let text = service.and_then(|service| service.parameter(START_TIMEOUT));
    let ms = text.and_then(|text| cib_model::parse_ms(&text)).and_then(|ms| u32::try_from(ms).ok());
    Duration::from_millis(ms.unwrap_or(0).into())
}

/// How long a service may keep failing. A container that exits is not migrating, so the time for a migration counts only
/// if it is that of another service, which is `starting` and for which this one may be waiting.
pub(super) fn patience(service: &Service, starting: Option<&Service>) -> Duration {
    let is_for_migration = service.parameter(START_TIMEOUT).as_deref() == Some(MIGRATION_TIMEOUT);
    let own = if is_for_migration { Duration::ZERO } else { start_timeout(Some(service)) };
    let other = starting.filter(|starting| starting.id != service.id);

    PATIENCE.max(own).max(start_timeout(other))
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

#[cfg(test)]
mod tests {
    use cib_xml::Doc;

    use super::*;

    fn service(id: &str, timeout: &str) -> Service {
        let xml = format!(
            "<cib><configuration><resources><bundle id='{id}'><podman image='x'/><instance_attributes id='p'>\
             <nvpair id='t' name='{START_TIMEOUT}' value='{timeout}'/></instance_attributes></bundle></resources>\
             </configuration></cib>"
        );
        Service::of(&Doc::parse(&xml).unwrap(), id, &[]).unwrap()
    }

    #[test]
    fn the_time_for_a_migration_extends_only_the_exits_of_other_services() {
        let ten_minutes = Duration::from_secs(600);
        let web = service("web", MIGRATION_TIMEOUT);
        assert_eq!(patience(&web, Some(&web)), PATIENCE);
        assert_eq!(patience(&web, None), PATIENCE);
        assert_eq!(patience(&service("worker", "66s"), Some(&web)), ten_minutes);

        let set_in_file = service("web", "600s");
        assert_eq!(patience(&set_in_file, Some(&set_in_file)), ten_minutes);
    }
}
