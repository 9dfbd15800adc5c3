//! Changing the primary of a database, and rebuilding a standby.

use std::time::Duration;

use common_text::command;
use crm_procedures::claims::Claims;
use crm_procedures::guard::{Disruption, Interruption};
use crm_procedures::kinds::Work;
use database_replication::{OUTSIDE, Position, Request, State, election};
use database_workload::Switchover;

use super::{
    ProgressFn, Promotion, Snapshot, follow, no_primary, request_on_member, unsafe_refusal, wait,
};
use crate::state::settle;
use crate::writing::disruption::DisruptionPolicy;
use crate::writing::procedure::{self, Follower};
use crate::{Cluster, ErrorKind};

/// Longer than a member's request stays valid, and than a shutdown may take.
const PROMOTION_TIME: Duration = Duration::from_secs(150);
/// How long a member may take to begin a copy.
const BEGIN_TIME: Duration = Duration::from_secs(90);

/// The present primary, and the node that a switchover would promote: `to`, or the standby with the least lag.
///
/// # Errors
/// If there is no primary, or no such standby that is streaming and may be promoted.
pub fn switchover_target(
    cluster: &mut Cluster,
    id: &str,
    to: Option<&str>,
) -> anyhow::Result<(String, String)> {
    crate::state::paths::refresh(cluster)?;
    let snapshot = Snapshot::read(cluster, id)?;
    snapshot.ensure_not_paused()?;
    let (primary, report) = snapshot.primary().ok_or_else(|| no_primary(id))?;
    let barred = snapshot.barred();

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
        None => best_successor(&snapshot, id, &barred).ok_or_else(|| {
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

/// A standby that clients would not reach is chosen only if there is no other.
fn best_successor<'a>(
    snapshot: &'a Snapshot,
    id: &str,
    barred: &std::collections::BTreeMap<String, String>,
) -> Option<&'a str> {
    let mut avoided = crm_health::paths::unreachable(&snapshot.cluster.view, id);
    avoided.extend(barred.clone());
    snapshot.database.best_successor(&avoided).or_else(|| snapshot.database.best_successor(barred))
}

fn switchover_work(id: &str, node: &str, policy: DisruptionPolicy) -> Work {
    Work::new(Switchover::new(id, node).accepting_unready(policy.is_forced()))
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
    switchover_with_progress(cluster, id, node, policy, &mut |_| {})
}

/// As [`switchover`], and says what it waits for.
///
/// # Errors
/// As [`switchover`].
pub fn switchover_with_progress(
    cluster: &mut Cluster,
    id: &str,
    node: &str,
    policy: DisruptionPolicy,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<()> {
    let work = switchover_work(id, node, policy);
    procedure::run(cluster, work, policy, Follower::to_the_end(on_progress))?;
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
    let found = procedure::objections(cluster, &switchover_work(id, node, policy), policy)?;
    if found.is_empty() { Ok(()) } else { Err(crate::writing::disruption::refusal(&found)) }
}

/// Checks a promotion. Only a database that follows an outside primary needs no `node`.
///
/// # Errors
/// If there is a primary, or the node has no server that could be promoted.
pub fn plan_promotion(
    cluster: &mut Cluster,
    id: &str,
    node: Option<&str>,
) -> anyhow::Result<Promotion> {
    plan_promotion_at(cluster, id, node, None)
}

/// As [`plan_promotion`]. A follower also has to reach the `position` at which the other site has stopped.
///
/// # Errors
/// See [`plan_promotion`].
pub fn plan_promotion_at(
    cluster: &mut Cluster,
    id: &str,
    node: Option<&str>,
    position: Option<Position>,
) -> anyhow::Result<Promotion> {
    let snapshot = Snapshot::read(cluster, id)?;
    if snapshot.database.follows_outside {
        return follow::plan_promotion(cluster, id, node, position);
    }

    if position.is_some() {
        let reason = format!("{id} follows no outside primary, so --position does not apply");
        return Err(ErrorKind::Usage.error(reason));
    }
    let Some(node) = node else {
        let reason = format!("{id} follows no outside primary: name the standby with --node");
        return Err(ErrorKind::Usage.error(reason));
    };
    Ok(Promotion { node: node.to_owned(), loss: loss(&snapshot, node)? })
}

fn loss(snapshot: &Snapshot, node: &str) -> anyhow::Result<Option<String>> {
    let id = &snapshot.id;
    if let Some((primary, _)) = snapshot.primary() {
        return Err(unsafe_refusal(format!(
            "{primary} is the primary: use {}",
            command!("systole database switchover {} --to {}", id, node)
        )));
    }
    let report = snapshot.report(node)?;
    let Some(record) = &snapshot.database.record else {
        return Err(unsafe_refusal(format!(
            "{id} has not been created yet; see {}",
            command!("systole database status {}", id)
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
    let why = match election::outlook(record, &snapshot.database.reports) {
        Ok((_, best))
            if report.position.is_some_and(|at| snapshot.database.reports[best].continues(at)) =>
        {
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

/// As [`promote_as_planned`], without a plan, so commits may be lost.
///
/// # Errors
/// If `node` is not promoted.
pub fn promote(cluster: &mut Cluster, id: &str, node: &str) -> anyhow::Result<String> {
    let loss = Some("The promotion was not checked.".to_owned());
    promote_as_planned(cluster, id, &Promotion { node: node.to_owned(), loss })
}

/// Carries out the result of [`plan_promotion`], even if commits may be lost. Returns the new primary.
///
/// # Errors
/// If the node is not promoted.
pub fn promote_as_planned(
    cluster: &mut Cluster,
    id: &str,
    promotion: &Promotion,
) -> anyhow::Result<String> {
    let node = promotion.node.as_str();
    let before = Snapshot::read(cluster, id)?;
    let has_followed = before.database.follows_outside;
    if has_followed {
        follow::end(cluster, &before, promotion)?;
    } else {
        request_on_member(cluster, id, node, Request::AcceptDataLoss)?;
    }

    // After following, the members elect the most advanced one, which may have changed meanwhile.
    let what = format!(
        "{node} was not promoted (a constraint may forbid it: see {})",
        command!("systole explain {}", id)
    );
    let after = wait(cluster, id, (&what, PROMOTION_TIME), |snapshot| {
        Ok(snapshot.primary().is_some_and(|(primary, _)| has_followed || primary == node))
    })?;
    settle::settle(cluster, PROMOTION_TIME, |_| {})?;
    Ok(after.primary().map_or(node, |(primary, _)| primary).to_owned())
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
    before.ensure_not_paused()?;
    let primary = match before.primary() {
        Some((primary, _)) => primary,
        None if before.database.follows_outside => OUTSIDE,
        None => return Err(no_primary(id)),
    };
    if primary == node {
        return Err(unsafe_refusal(format!(
            "{node} is the primary: run {} first",
            command!("systole database switchover {}", id)
        )));
    }

    // A standby that does not stream is of no use to anyone, and a reboot may be waiting for its repair.
    if before.report(node)?.state == State::Streaming {
        let disruption = Disruption::Server {
            service: id.to_owned(),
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
