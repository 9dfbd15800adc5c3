//! Waiting until all instances of a database are in service.

use std::time::Duration;

use anyhow::bail;
use database_replication::{Report, State};

use super::{ProgressFn, Snapshot, wait};
use crate::Cluster;
use crate::state::settle;

/// Waits until there is a primary, inside or outside the cluster, and every other instance follows it.
///
/// # Errors
/// If an operation fails, or that takes longer than `timeout`.
pub fn wait_until_ready(
    cluster: &mut Cluster,
    id: &str,
    timeout: Duration,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<()> {
    let before = cluster.cib()?;
    let mut told = Vec::new();
    settle::settle(cluster, timeout, |_| {})?;

    wait(cluster, id, ("the database is not ready", timeout), |snapshot| {
        let failures = settle::new_failures(&before, &snapshot.cib);
        if let Some(failure) = failures.iter().find(|text| text.starts_with(id)) {
            bail!("{failure}; see 'systole status'");
        }

        let lines: Vec<String> = snapshot
            .database
            .reports
            .iter()
            .filter_map(|(node, report)| progress(node, report))
            .collect();
        for line in lines.iter().filter(|line| !told.contains(*line)) {
            on_progress(line);
        }
        told = lines;
        Ok(is_ready(snapshot))
    })?;
    settle::settle(cluster, timeout, |_| {}).map(drop)
}

/// Waits until the instance on one node follows the primary, whatever the state of the others.
///
/// # Errors
/// If that takes longer than `timeout`.
pub fn wait_until_serving(
    cluster: &mut Cluster,
    id: &str,
    node: &str,
    timeout: Duration,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<()> {
    let mut told = None;
    wait(cluster, id, (&format!("{node} is not streaming"), timeout), |snapshot| {
        let line = progress(node, snapshot.report(node)?);
        if let Some(text) = line.as_ref().filter(|_| line != told) {
            on_progress(text);
        }
        told = line;

        let database = &snapshot.database;
        Ok(database.serves_on(node) && !database.awaits_vote_of(node))
    })
    .map(drop)
}

/// Describes an instance, unless its state is brief.
fn progress(node: &str, report: &Report) -> Option<String> {
    let is_brief = matches!(report.state, State::Waiting | State::Starting | State::Detached);
    if is_brief && report.problem.is_none() {
        return None;
    }

    let state = report.state.name();
    Some(match (report.details.progress, &report.problem) {
        (Some(percent), _) => format!("{node}: {state} ({} %)", percent / 10 * 10),
        (None, Some(problem)) => format!("{node}: {state}: {problem}"),
        (None, None) => format!("{node}: {state}"),
    })
}

fn is_ready(snapshot: &Snapshot) -> bool {
    let database = &snapshot.database;
    if !database.reports.keys().all(|node| database.serves_on(node)) {
        return false;
    }
    if database.follows_outside {
        return !database.reports.is_empty() && all_instances_report(snapshot);
    }

    let members = &database.members;
    let has_its_role = |(node, report): (&String, &Report)| {
        let is_successor =
            report.state != State::Primary && members.may_lead(node) && members.may_vote(node);
        !database.awaits_vote_of(node) && (report.is_candidate || !is_successor)
    };
    database.primary().is_some() && database.reports.iter().all(has_its_role)
}

fn all_instances_report(snapshot: &Snapshot) -> bool {
    let view = &snapshot.cluster.view;
    let instances = view.resources.iter().filter(|rsc| *rsc.def.id == *snapshot.id);
    let mut nodes = instances.flat_map(|rsc| &rsc.nodes);
    nodes.all(|node| snapshot.database.reports.contains_key(&*view.nodes[*node].name))
}
