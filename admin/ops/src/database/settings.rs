//! Changing the settings of a database, with the restarts that they need.

use std::time::Duration;

use admin_base::checks::Agents;
use anyhow::bail;
use database_replication::{Report, Request, State, list};

use super::operate::{switchover, switchover_target};
use super::{ProgressFn, Snapshot, find, parameter, request_on_member, wait};
use crate::edit::refused;
use crate::{Cluster, ErrorKind, change, resource, settle};

/// Names that are parameters of the agent. All others are settings of the server.
const PARAMETERS: [&str; 9] = [
    "copies",
    "copy_command",
    "durability",
    "hba",
    "keep_diverged",
    "max_lag",
    "rejoin",
    "response_timeout",
    "restart_within",
];
const APPLY_TIME: Duration = Duration::from_secs(60);
const RESTART_TIME: Duration = Duration::from_secs(600);

/// Applies `NAME=VALUE` items; an empty value resets one. With `restarts`, also restarts the servers that need it.
///
/// # Errors
/// If a setting is invalid, or a standby does not start with it. The former settings are restored then.
pub fn set(
    cluster: &mut Cluster,
    id: &str,
    items: &[String],
    restarts: bool,
    agents: &dyn Agents,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<()> {
    let before = Snapshot::read(cluster, id)?;
    let primitive = find(&before.cib, id)?;
    let old = parameter(primitive, "settings").unwrap_or_default();
    let usage = |reason: String| ErrorKind::Usage.error(reason);
    let (mut settings, mut pairs) = (list::settings(&old).map_err(usage)?, Vec::new());
    for item in items {
        let own = item.split_once('=').map(|(name, value)| (name.replace('-', "_"), value));
        if let Some((name, value)) = own.filter(|(name, _)| PARAMETERS.contains(&name.as_str())) {
            check_parameter(&name, value).map_err(usage)?;
            pairs.push(format!("{name}={value}"));
            continue;
        }
        let (name, value) = list::setting(item).map_err(usage)?;
        if list::MANAGED.contains(&name.as_str()) {
            return Err(ErrorKind::Invalid
                .error(format!("nothing was changed: {name} is managed by Systole")));
        }
        settings.retain(|(known, _)| *known != name);
        settings.extend((!item.ends_with('=')).then_some((name, value)));
    }
    let new = list::join(&settings);
    pairs.push(format!("settings={new}"));
    let restored: Vec<String> = pairs
        .iter()
        .filter_map(|pair| pair.split_once('='))
        .map(|(name, _)| format!("{name}={}", parameter(primitive, name).unwrap_or_default()))
        .collect();
    write(cluster, id, &pairs, agents)?;
    let applied = await_settings(cluster, id, &new).and_then(|()| match restarts {
        true => restart_standbys(cluster, id, on_progress),
        false => Ok(()),
    });
    if let Err(error) = applied {
        write(cluster, id, &restored, agents)?;
        return Err(
            ErrorKind::Invalid.error(format!("the previous settings were restored: {error}"))
        );
    }
    if restarts { restart_primary(cluster, id, on_progress) } else { Ok(()) }
}

/// An invalid parameter would fail the reload, and stop the database on all nodes.
fn check_parameter(name: &str, value: &str) -> Result<(), String> {
    let (is_valid, expected) = match name {
        _ if value.is_empty() => return Ok(()),
        "durability" => {
            (value.parse::<database_replication::Durability>().is_ok(), "strict, degrade or async")
        }
        "rejoin" => {
            (value.parse::<database_replication::Rejoin>().is_ok(), "rewind, copy or manual")
        }
        "max_lag" => (value.parse::<u64>().is_ok(), "a number of bytes"),
        "keep_diverged" => (value.parse::<u32>().is_ok(), "a number of days"),
        "copy_command" | "hba" => return Ok(()),
        _ => (value.parse::<u32>().is_ok_and(|number| number > 0), "a positive number"),
    };
    if is_valid { Ok(()) } else { Err(format!("{name}={value} is not {expected}")) }
}

fn write(
    cluster: &mut Cluster,
    id: &str,
    pairs: &[String],
    agents: &dyn Agents,
) -> anyhow::Result<()> {
    let cib = cluster.cib()?;
    let Some(operation) = resource::set(&cib, id, "instance_attributes", pairs)? else {
        return Ok(());
    };
    change::preview(&cib, &change::after(&cib, &operation).map_err(refused)?, agents)?;
    cluster.write(operation)?;
    settle::settle(cluster, APPLY_TIME, |_| {}).map(drop)
}

fn await_settings(cluster: &mut Cluster, id: &str, settings: &str) -> anyhow::Result<()> {
    let is_applied =
        |snapshot: &Snapshot| Ok(snapshot.reports.values().all(|r| r.details.settings == settings));
    let snapshot = wait(cluster, id, ("the settings were not applied", APPLY_TIME), is_applied)?;
    match snapshot.reports.values().find_map(|report| report.details.settings_error.as_ref()) {
        Some(error) => bail!("{error}"),
        None => Ok(()),
    }
}

fn is_pending(report: &Report) -> bool {
    !report.details.pending_restart.is_empty()
}

/// One at a time, so that commits go on.
fn restart_standbys(
    cluster: &mut Cluster,
    id: &str,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<()> {
    let snapshot = Snapshot::read(cluster, id)?;
    let mut standbys = snapshot
        .reports
        .iter()
        .filter(|(_, report)| report.state != State::Primary && is_pending(report));
    standbys.try_for_each(|(node, report)| restart(cluster, id, node, report, on_progress))
}

fn restart(
    cluster: &mut Cluster,
    id: &str,
    node: &str,
    before: &Report,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<()> {
    on_progress(&format!("Restarting {node} for {}", before.details.pending_restart.join(", ")));
    request_on_member(cluster, id, node, Request::Restart)?;
    let is_back = |snapshot: &Snapshot| {
        let report = snapshot.report(node)?;
        if let Some(problem) = report.problem.as_ref().filter(|_| report.state == State::Waiting) {
            bail!("{node}: {problem}");
        }
        let counts =
            snapshot.record.as_ref().is_some_and(|record| record.quorum.voters.contains(node));
        let is_ready = report.state == before.state && (report.state != State::Streaming || counts);
        Ok(is_ready && report.details.started_ms != before.details.started_ms)
    };
    wait(cluster, id, (&format!("{node} did not restart"), RESTART_TIME), is_back).map(drop)
}

/// A standby keeps a limit such as `max_connections` at the primary's value. So a switchover can raise it, but only a
/// restart in place can lower it, after which the standbys follow.
fn restart_primary(
    cluster: &mut Cluster,
    id: &str,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<()> {
    let snapshot = Snapshot::read(cluster, id)?;
    let Some((primary, report)) = snapshot.primary().filter(|(_, report)| is_pending(report))
    else {
        return Ok(());
    };
    let target = switchover_target(cluster, id, None).ok().map(|(_, node)| node);
    match target.filter(|node| snapshot.reports.get(node).is_some_and(|report| !is_pending(report)))
    {
        Some(node) => {
            on_progress(&format!("Switching over from {primary} to {node}"));
            switchover(cluster, id, &node)?;
        }
        None => restart(cluster, id, primary, report, on_progress)?,
    }
    // The standbys must have applied the primary's record of the new values.
    let end = Snapshot::read(cluster, id)?.primary().and_then(|(_, report)| report.position);
    let expected = |node: &String| {
        snapshot
            .reports
            .get(node)
            .is_some_and(|r| matches!(r.state, State::Primary | State::Streaming))
    };
    wait(cluster, id, ("the standbys did not catch up", RESTART_TIME), |now| {
        let has_it = |report: &Report| {
            report.position >= end && matches!(report.state, State::Primary | State::Streaming)
        };
        Ok(now.reports.iter().all(|(node, report)| !expected(node) || has_it(report)))
    })?;
    restart_standbys(cluster, id, on_progress)
}
