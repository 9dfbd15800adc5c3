//! Fencing drills: fences a node at a planned time to verify that fencing works.
//!
//! The result is stored as a permanent node attribute, so it is replicated and survives restarts.

use std::collections::BTreeMap;
use std::time::Duration;

use admin_base::dates::Date;
use anyhow::{bail, ensure};
use cib_xml::Doc;
use crm_procedures::edit::node_attribute;
use crm_procedures::guard::{Rule, listed};
use crm_procedures::kinds::fence_drill::{
    ATTRIBUTE, BACK_MS, DrillResult, FAILED_WATCHDOG, FENCED_MS, WATCHDOG_ATTRIBUTE,
};
use crm_procedures::kinds::{FenceDrill, Work};
use crm_procedures::step::Cause;
use serde::Serialize;
use utoipa::ToSchema;

use crate::Cluster;
use crate::fence::watchdog;
use crate::shared::edit;
use crate::writing::disruption::{self, DisruptionPolicy};
use crate::writing::procedure::{self, Follower};

const DAY_S: i64 = 86_400;
/// Default number of days after which a drill is overdue.
pub const EVERY_DAYS: u32 = 90;
/// Default timeout for a node to hand over its resources, and to rejoin.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(900);

/// The last drill of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = LastDrill)]
pub struct Last {
    /// The node.
    pub node: String,
    /// The time of the drill, in seconds since the epoch.
    pub at_s: Option<i64>,
    /// `passed` or `failed`, with details; `null` if there was none.
    pub result: Option<String>,
    /// Whether another drill is due.
    pub overdue: bool,
    /// The time until the fence was confirmed, if the drill has passed.
    #[serde(skip)]
    pub fenced_after: Option<Duration>,
}

/// The last drill of each node. The next is overdue `every` days after a passed one.
pub fn last(cib: &Doc, every: u32) -> Vec<Last> {
    let now = Date::now().epoch();
    let nodes = cib_model::section(cib.root(), "nodes");
    let nodes = nodes.into_iter().flat_map(|nodes| nodes.children_named("node"));

    let mut drills = Vec::new();
    for node in nodes {
        let Some(name) = node.attr("uname") else { continue };
        let attributes = edit::pairs_of(node, "instance_attributes");
        let text =
            attributes.iter().find(|(key, _)| key == ATTRIBUTE).map(|(_, value)| value.as_str());
        drills.push(recorded(name, text, now, every));
    }
    drills
}

/// For each node whose last drill has passed, how long its fence took to be confirmed.
pub(crate) fn fence_times(cib: &Doc) -> BTreeMap<String, Duration> {
    let time = |last: Last| Some((last.node, last.fenced_after?));
    last(cib, EVERY_DAYS).into_iter().filter_map(time).collect()
}

/// Parses the drill attribute, which may hold arbitrary user-written text.
fn recorded(node: &str, text: Option<&str>, now: i64, every: u32) -> Last {
    // Text that cannot be parsed is shown as it is, and the drill counts as overdue.
    let result = text.map(str::to_owned);
    let mut last =
        Last { node: node.to_owned(), at_s: None, result, overdue: true, fenced_after: None };
    let Some(text) = text else { return last };
    let Some((date, result)) = DrillResult::split(text) else { return last };
    let Some(at_s) = Date::parse(date).map(|date| date.epoch()) else { return last };

    last.at_s = Some(at_s);
    last.result = Some(text[date.len()..].trim_start().to_owned());
    last.overdue =
        matches!(result, DrillResult::Failed(_)) || now - at_s > i64::from(every) * DAY_S;
    if let DrillResult::Passed { fenced_after, .. } = result {
        last.fenced_after = Some(fenced_after);
    }
    last
}

/// Timings of a passed drill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrillTimings {
    /// Time until the fence was confirmed.
    pub fenced: Duration,
    /// Time from then until the node rejoined.
    pub back: Duration,
}

/// Checks the preconditions of a drill.
///
/// # Errors
/// If the drill would do harm or cannot succeed.
pub fn check(cluster: &mut Cluster, node: &str) -> anyhow::Result<()> {
    check_drill(cluster, node, FenceDrill::new(node, DEFAULT_TIMEOUT.as_secs()))
}

/// Checks the preconditions of a drill of the node's watchdog.
///
/// # Errors
/// As [`check`], and if the node has no armed watchdog.
pub fn check_watchdog(cluster: &mut Cluster, node: &str) -> anyhow::Result<()> {
    watchdog::shared_disks(cluster)?;
    let states = watchdog::survey(cluster, None)?;
    let is_off = states.contains(&(node.to_owned(), crm_api::watchdog::State::Off));
    ensure!(!is_off, "{node} has no armed watchdog: run 'systole stonith watchdog enable' first");

    check_drill(cluster, node, FenceDrill::of_watchdog(node, DEFAULT_TIMEOUT.as_secs()))
}

/// Whether the node's watchdog fired in its last drill. `None` if there was no drill, or if the drill failed for
/// another reason than the watchdog.
pub fn has_watchdog_fired(cib: &Doc, node: &str) -> Option<bool> {
    let text = node_attribute(cib, node, WATCHDOG_ATTRIBUTE)?;
    let (_, result) = DrillResult::split(text)?;
    if !matches!(result, DrillResult::Failed(_)) {
        return Some(true);
    }

    let has_failed_to_fire = node_attribute(cib, node, FAILED_WATCHDOG).is_some();
    if has_failed_to_fire { Some(false) } else { None }
}

fn check_drill(cluster: &mut Cluster, node: &str, drill: FenceDrill) -> anyhow::Result<()> {
    let info = cluster.info()?;
    let is_member = cluster.membership()?.members.iter().any(|(_, name, ..)| name == node);
    ensure!(is_member, "{node} is not a member of the cluster: see 'systole node list'");
    ensure!(info.name != node, "{node} is the local node: run the drill on another node");

    let work = Work::new(drill);
    // `Forced` leaves only the objections that --force cannot override.
    let objections = procedure::objections(cluster, &work, DisruptionPolicy::Forced)?;
    if objections.iter().any(|objection| objection.rule == Rule::Claim) {
        return Err(disruption::refusal(&objections));
    }
    ensure!(objections.is_empty(), "{}", listed(&objections));
    Ok(())
}

/// Drains a node, fences it, and waits until it rejoins. Draining and rejoining each time out after
/// `max_wait`.
///
/// # Errors
/// If the drill fails; the error includes the node's resulting state.
pub fn execute(
    cluster: &mut Cluster,
    node: &str,
    max_wait: Duration,
    consent: DisruptionPolicy,
    on_step: impl FnMut(&str),
) -> anyhow::Result<DrillTimings> {
    check(cluster, node)?;
    run_to_completion(
        cluster,
        FenceDrill::new(node, max_wait.as_secs()),
        max_wait,
        consent,
        on_step,
    )
}

/// Like [`execute`], but lets the node's watchdog expire instead of fencing the node.
///
/// # Errors
/// As [`execute`].
pub fn expire_watchdog(
    cluster: &mut Cluster,
    node: &str,
    max_wait: Duration,
    consent: DisruptionPolicy,
    on_step: impl FnMut(&str),
) -> anyhow::Result<DrillTimings> {
    check_watchdog(cluster, node)?;
    run_to_completion(
        cluster,
        FenceDrill::of_watchdog(node, max_wait.as_secs()),
        max_wait,
        consent,
        on_step,
    )
}

/// Starts the drill as a procedure of the cluster, and waits for its result.
fn run_to_completion(
    cluster: &mut Cluster,
    drill: FenceDrill,
    max_wait: Duration,
    consent: DisruptionPolicy,
    mut on_step: impl FnMut(&str),
) -> anyhow::Result<DrillTimings> {
    let work = Work::new(drill);
    let follower = Follower { timeout: max_wait, ..Follower::to_the_end(&mut on_step) };
    let result = procedure::attempt(cluster, work, consent, follower)?;
    match result.cause {
        Some(Cause::Failed) => bail!("the drill failed: {}", result.summary),
        Some(cause) => return Err(procedure::error(cause.because(result.summary))),
        None => {}
    }

    let time = |name| Duration::from_millis(result.figures.get(name).copied().unwrap_or(0));
    Ok(DrillTimings { fenced: time(FENCED_MS), back: time(BACK_MS) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drill_is_overdue_without_recent_pass() {
        let now = Date::parse("2026-12-20 05:00:00Z").unwrap().epoch();
        let is_overdue = |text| recorded("a", text, now, 90).overdue;
        assert!(is_overdue(None));
        assert!(!is_overdue(Some("2026-12-01 05:00:00Z passed: fenced after 2.0 s")));
        assert!(is_overdue(Some("2026-08-01 05:00:00Z passed: fenced after 2.0 s")));
        assert!(is_overdue(Some("2026-12-01 05:00:00Z failed: what has passed is wrong")));
        assert!(is_overdue(Some("last week")));
        assert_eq!(Date::from_epoch(now).text(true), "2026-12-20 05:00:00Z", "as it is recorded");
    }

    #[test]
    fn only_a_passed_drill_has_a_fence_time() {
        let node = |name: &str, result: &str| {
            format!(
                "<node id='{name}' uname='{name}'><instance_attributes id='{name}-a'><nvpair id='{name}-d' \
                 name='fence-drill' value='2026-12-01 05:00:00Z {result}'/></instance_attributes></node>"
            )
        };
        let nodes = [
            node("a", "passed: fenced after 12.5 s, back after 90.0 s"),
            node("b", "failed: the node was fenced after 3.0 s, but did not rejoin"),
            node("c", "passed: fenced after 1e300 s"),
        ];
        let xml =
            format!("<cib><configuration><nodes>{}</nodes></configuration></cib>", nodes.concat());
        let times = fence_times(&Doc::parse(&xml).unwrap());
        assert_eq!(times, [("a".to_owned(), Duration::from_millis(12_500))].into());
    }

    #[test]
    fn parses_drill_time_and_result() {
        let told = |text| {
            let last = recorded("a", Some(text), 0, 90);
            (last.at_s, last.result.unwrap())
        };
        let failed = "failed: the password is wrong".to_owned();
        assert_eq!(
            told("1970-01-02 00:00:00Z failed: the password is wrong"),
            (Some(DAY_S), failed)
        );
        assert_eq!(told("last week"), (None, "last week".to_owned()));
    }
}
