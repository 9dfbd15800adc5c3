//! Changing the primary of a database, and rebuilding a standby.

use std::time::Duration;

use database_replication::{Request, State, election};

use super::{ProgressFn, Snapshot, request_on_member, wait};
use crate::{Cluster, ErrorKind, settle};

/// Longer than a member's request stays valid, and than a shutdown may take.
const PROMOTION_TIME: Duration = Duration::from_secs(150);
/// How long a member may take to begin a copy.
const BEGIN_TIME: Duration = Duration::from_secs(90);

fn unsafe_refusal(reason: String) -> anyhow::Error {
    ErrorKind::Refused.error(format!("nothing was changed: {reason}"))
}

/// The present primary, and the node that a switchover would promote: `to`, or the standby with the least lag.
///
/// # Errors
/// If there is no primary, or no such standby that is streaming.
pub fn switchover_target(
    cluster: &mut Cluster,
    id: &str,
    to: Option<&str>,
) -> anyhow::Result<(String, String)> {
    let snapshot = Snapshot::read(cluster, id)?;
    let (primary, report) = snapshot.primary().ok_or_else(|| no_primary(id))?;
    let target = match to {
        Some(node) => match snapshot.report(node)?.state {
            State::Primary | State::Streaming => node,
            state => {
                return Err(unsafe_refusal(format!(
                    "{node} is {}, and must be streaming",
                    state.name()
                )));
            }
        },
        None => {
            let streaming =
                snapshot.reports.iter().filter(|(_, report)| report.state == State::Streaming);
            let best =
                streaming.min_by_key(|(node, own)| (!own.is_candidate, report.lag.get(*node)));
            best.ok_or_else(|| unsafe_refusal(format!("no standby of {id} is streaming")))?.0
        }
    };
    Ok((primary.to_owned(), target.to_owned()))
}

fn no_primary(id: &str) -> anyhow::Error {
    unsafe_refusal(format!("{id} has no primary; see 'systole database status {id}'"))
}

/// Has `node` take over from the running primary, and waits until it accepts writes at the address.
///
/// # Errors
/// If it does not.
pub fn switchover(cluster: &mut Cluster, id: &str, node: &str) -> anyhow::Result<()> {
    request_promotion(cluster, id, node, Request::Switchover)
}

fn request_promotion(
    cluster: &mut Cluster,
    id: &str,
    node: &str,
    request: Request,
) -> anyhow::Result<()> {
    request_on_member(cluster, id, node, request)?;
    let what =
        format!("{node} was not promoted (a constraint may forbid it: see 'systole explain {id}')");
    wait(cluster, id, (&what, PROMOTION_TIME), |snapshot| {
        let Some(((primary, report), record)) = snapshot.primary().zip(snapshot.record.as_ref())
        else {
            return Ok(false);
        };
        // A forced promotion may have no standby to wait for.
        let has_copies =
            report.lag.len() >= record.quorum.copies as usize || request != Request::Switchover;
        Ok(primary == node && has_copies)
    })?;
    settle::settle(cluster, PROMOTION_TIME, |_| {}).map(drop)
}

/// What may be lost if `node` is promoted now; `None` for nothing.
///
/// # Errors
/// If there is a primary, or the node has no server that could be promoted.
pub fn loss(cluster: &mut Cluster, id: &str, node: &str) -> anyhow::Result<Option<String>> {
    let snapshot = Snapshot::read(cluster, id)?;
    if let Some((primary, _)) = snapshot.primary() {
        return Err(unsafe_refusal(format!(
            "{primary} is the primary: use 'systole database switchover {id} --to {node}'"
        )));
    }
    let report = snapshot.report(node)?;
    let Some(record) = &snapshot.record else {
        return Err(unsafe_refusal(format!(
            "{id} has not been created yet; see 'systole database status {id}'"
        )));
    };
    if !matches!(report.state, State::Detached | State::Streaming)
        || report.system.as_ref() != Some(&record.system)
    {
        return Err(unsafe_refusal(format!(
            "{node} has no running replica of {id}: it is {}",
            report.state.name()
        )));
    }
    let why = match election::outlook(record, &snapshot.reports) {
        Ok((_, best)) if report.position.is_some_and(|at| snapshot.reports[best].continues(at)) => {
            return Ok(None);
        }
        Ok((_, best)) => format!("{best} has commits that {node} cannot fetch"),
        Err(obstacle) => obstacle.to_string(),
    };
    let end = report.position.map_or_else(
        || "the last local commit".to_owned(),
        |position| format!("WAL position {position}"),
    );
    Ok(Some(format!(
        "Commits after {end} on {node} may be lost: {why}. If {} returns with such commits, they are discarded, and \
         their WAL is saved in its directory 'diverged'.",
        record.primary
    )))
}

/// Promotes `node` although commits may be lost; see [`loss`].
///
/// # Errors
/// If it is not promoted.
pub fn promote(cluster: &mut Cluster, id: &str, node: &str) -> anyhow::Result<()> {
    request_promotion(cluster, id, node, Request::AcceptDataLoss)
}

/// Has a standby replace its data with a new copy. Returns once that has begun.
///
/// # Errors
/// If the node is the primary, or there is none to copy from.
pub fn rebuild(
    cluster: &mut Cluster,
    id: &str,
    node: &str,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<()> {
    let before = Snapshot::read(cluster, id)?;
    let started = before.report(node)?.details.started_ms;
    let (primary, _) = before.primary().ok_or_else(|| no_primary(id))?;
    if primary == node {
        return Err(unsafe_refusal(format!(
            "{node} is the primary: run 'systole database switchover {id}' first"
        )));
    }
    request_on_member(cluster, id, node, Request::Rebuild)?;
    wait(cluster, id, ("the copy did not start", BEGIN_TIME), |snapshot| {
        let report = snapshot.report(node)?;
        Ok(report.state == State::Copying || ![0, started].contains(&report.details.started_ms))
    })?;
    on_progress(&format!("{node} is copying the data from {primary}"));
    Ok(())
}
