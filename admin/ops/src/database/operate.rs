//! Changing the primary of a database, and rebuilding a standby.

use std::time::Duration;

use crm_failover::promotion::Occasion;
use crm_procedures::claims::Claims;
use crm_procedures::database::best_standby;
use crm_procedures::guard::{Disruption, Interruption};
use crm_procedures::kinds::{Switchover, Work};
use database_replication::{Request, State, election};

use super::{ProgressFn, Snapshot, request_on_member, wait};
use crate::disruption::DisruptionPolicy;
use crate::procedure::{self, Follower};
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
/// If there is no primary, or no such standby that is streaming and may be promoted.
pub fn switchover_target(
    cluster: &mut Cluster,
    id: &str,
    to: Option<&str>,
) -> anyhow::Result<(String, String)> {
    let snapshot = Snapshot::read(cluster, id)?;
    let (primary, report) = snapshot.primary().ok_or_else(|| no_primary(id))?;
    let barred = snapshot.barred(Occasion::Switchover);

    let target = match to {
        Some(node) => match snapshot.report(node)?.state {
            State::Primary => node,
            _ if snapshot.report(node)?.can_succeed(report) => node,
            state => {
                return Err(unsafe_refusal(format!(
                    "{node} is {}, and must be streaming",
                    state.name()
                )));
            }
        },
        None => best_standby(report, &snapshot.reports, &barred).ok_or_else(|| {
            let mut reasons: Vec<&str> = barred.values().map(String::as_str).collect();
            reasons.dedup();
            unsafe_refusal(if reasons.is_empty() {
                format!("no standby of {id} is streaming")
            } else {
                format!("no streaming standby of {id} can be promoted: {}", reasons.join("; "))
            })
        })?,
    };
    if target != primary
        && let Some(reason) = barred.get(target)
    {
        return Err(unsafe_refusal(format!("{target} cannot be promoted: {reason}")));
    }
    Ok((primary.to_owned(), target.to_owned()))
}

fn no_primary(id: &str) -> anyhow::Error {
    unsafe_refusal(format!("{id} has no primary; see 'systole database status {id}'"))
}

/// Has `node` take over from the running primary, and waits until it accepts writes at the address.
///
/// # Errors
/// If it does not.
pub fn switchover(
    cluster: &mut Cluster,
    id: &str,
    node: &str,
    policy: DisruptionPolicy,
) -> anyhow::Result<()> {
    let work = Work::Switchover(Switchover::new(id, node));
    procedure::run(cluster, work, policy, Follower::to_the_end(&mut |_| {}))?;
    settle::settle(cluster, PROMOTION_TIME, |_| {}).map(drop)
}

/// The dry run of [`switchover`].
///
/// # Errors
/// If it would be refused.
pub fn check_switchover(
    cluster: &mut Cluster,
    id: &str,
    node: &str,
    policy: DisruptionPolicy,
) -> anyhow::Result<()> {
    let found =
        procedure::objections(cluster, &Work::Switchover(Switchover::new(id, node)), policy)?;
    if found.is_empty() { Ok(()) } else { Err(crate::disruption::refusal(&found)) }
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
    request_on_member(cluster, id, node, Request::AcceptDataLoss)?;

    let what =
        format!("{node} was not promoted (a constraint may forbid it: see 'systole explain {id}')");
    wait(cluster, id, (&what, PROMOTION_TIME), |snapshot| {
        Ok(snapshot.primary().is_some_and(|(primary, _)| primary == node))
    })?;
    settle::settle(cluster, PROMOTION_TIME, |_| {}).map(drop)
}

/// Has a standby replace its data with a new copy. Returns once that has begun.
///
/// # Errors
/// If the node is the primary, there is none to copy from, or the standby is held or needed for commits.
pub fn rebuild(
    cluster: &mut Cluster,
    id: &str,
    node: &str,
    policy: DisruptionPolicy,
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

    // A standby that does not stream is of no use to anyone, and a reboot may be waiting for its repair.
    if before.report(node)?.state == State::Streaming {
        let disruption = Disruption::Server {
            database: id.to_owned(),
            node: node.to_owned(),
            interruption: Interruption::Rebuild,
        };
        procedure::ensure_may_disrupt(
            cluster,
            &Claims::on_resources([&before.id]),
            &disruption,
            policy,
        )?;
    }

    request_on_member(cluster, id, node, Request::Rebuild)?;
    wait(cluster, id, ("the copy did not start", BEGIN_TIME), |snapshot| {
        let report = snapshot.report(node)?;
        Ok(report.state == State::Copying || ![0, started].contains(&report.details.started_ms))
    })?;
    on_progress(&format!("{node} is copying the data from {primary}"));
    Ok(())
}
