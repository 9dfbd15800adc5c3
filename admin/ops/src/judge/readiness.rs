//! Failover readiness: whether each running resource would be served again after the loss of its node.

#[cfg(test)]
pub(crate) mod tests;

use std::time::{Duration, Instant};

use crm_api::Request;
use crm_health::ClusterState;

use crate::state::facts;
use crate::{Cluster, ErrorKind};

pub use crm_health::failover::Survey;
pub use crm_health::readiness::{Effort, Node, NodeState, Report, Resource, State};
pub use crm_readiness::Results;

/// How long to wait for repeated checks: longer than the timeout of one check.
const RECHECK_WAIT: Duration = Duration::from_secs(25);
const RECHECK_POLL: Duration = Duration::from_millis(300);

/// Reads the state of a cluster for a user whom ACLs do not restrict.
pub(crate) fn read(cluster: &mut Cluster) -> anyhow::Result<ClusterState> {
    let denied = "failover readiness covers the whole configuration, but ACLs restrict this user";
    let state = facts::for_forecast(cluster)?;
    if state.is_restricted() { Err(ErrorKind::Denied.error(denied)) } else { Ok(state) }
}

/// Assesses the cluster with the latest results.
///
/// # Errors
/// If the user is restricted by ACLs; others as [`Cluster::ask`].
pub fn report(cluster: &mut Cluster, effort: Effort) -> anyhow::Result<Report> {
    Ok(Report::of(&read(cluster)?, effort))
}

/// Makes all nodes repeat their checks and try their fence devices, and waits a limited time for the results.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn recheck(cluster: &mut Cluster) -> anyhow::Result<()> {
    if cluster.failover_checks()?.is_none_or(|results| results.is_empty()) {
        return Ok(());
    }
    cluster.ask(Request::RepeatFailoverChecks)?;
    let since = Instant::now();
    crate::state::paths::refresh(cluster)?;
    loop {
        let began = Instant::now();
        let ClusterState { facts, view, .. } = read(cluster)?;
        let results = facts.checks.unwrap_or_default();
        let awaits_devices =
            facts.prospects.is_some_and(|prospects| !prospects.rechecked_devices.is_empty());
        let is_done = !awaits_devices && Survey::new(&view, &results).pending().is_empty();
        if is_done || since.elapsed() >= RECHECK_WAIT {
            return Ok(());
        }
        std::thread::sleep(RECHECK_POLL.max(began.elapsed()));
    }
}
