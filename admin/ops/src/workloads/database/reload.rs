//! Having the servers of a database read their files again, and finding the settings that have no effect.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::bail;
use database_replication::Request;

use super::{Snapshot, request_on_member, unsafe_refusal, wait};
use crate::Cluster;

/// Each supervisor first tries the files on a scratch server, for up to 15 s.
const RELOAD_TIME: Duration = Duration::from_secs(60);

/// Reloads all running servers, with their certificates. Returns their nodes.
///
/// # Errors
/// If a server does not have its present files in effect afterwards.
pub fn reload(cluster: &mut Cluster, id: &str) -> anyhow::Result<Vec<String>> {
    let snapshot = Snapshot::read(cluster, id)?;
    if snapshot.database.reports.is_empty() {
        return Err(unsafe_refusal(format!("{id} runs on no node")));
    }
    reload_all(cluster, &snapshot)
}

pub(super) fn reload_all(
    cluster: &mut Cluster,
    snapshot: &Snapshot,
) -> anyhow::Result<Vec<String>> {
    let id = &snapshot.id;
    snapshot.ensure_not_paused()?;
    // A node has room for one request, and a procedure may be about to send another.
    snapshot.ensure_unclaimed()?;

    let mut counts = BTreeMap::new();
    for (node, report) in &snapshot.database.reports {
        counts.insert(node.clone(), report.details.reloads);
        request_on_member(cluster, id, node, Request::Reload)?;
    }

    let reloaded = wait(cluster, id, ("the servers were not reloaded", RELOAD_TIME), |snapshot| {
        for (node, count) in &counts {
            if snapshot.report(node)?.details.reloads == *count {
                return Ok(false);
            }
        }
        Ok(true)
    })?;

    let mut errors = Vec::new();
    for node in counts.keys() {
        let error = reloaded.report(node)?.details.reload_error.as_ref();
        errors.extend(error.map(|error| format!("{node}: {error}")));
    }
    if !errors.is_empty() {
        bail!("{id} was not reloaded on all nodes: {}", errors.join("; "));
    }
    Ok(counts.into_keys().collect())
}

/// Why configured settings may not be in effect, apart from pending restarts. One sentence for each reason.
///
/// # Errors
/// If there is no such database.
pub fn settings_without_effect(cluster: &mut Cluster, id: &str) -> anyhow::Result<Vec<String>> {
    let snapshot = Snapshot::read(cluster, id)?;
    let mut reasons = Vec::new();
    for (node, report) in &snapshot.database.reports {
        for name in &report.details.overridden {
            reasons.push(format!(
                "ALTER SYSTEM overrides {name} on {node}: run 'ALTER SYSTEM RESET {name}' there"
            ));
        }
    }

    if snapshot.cluster.instances_of(id).any(|instance| !instance.managed) {
        reasons.push(format!(
            "an instance of {id} is in maintenance or unmanaged, and gets changed parameters only when that ends"
        ));
    }
    Ok(reasons)
}
