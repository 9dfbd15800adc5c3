//! Fencing drills: fences a node at a planned time to verify that fencing works.
//!
//! The result is stored as a permanent node attribute, so it is replicated and survives restarts.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use admin_base::dates::Date;
use anyhow::{Context, bail, ensure};
use cib_model::Model;
use cib_xml::Doc;
use crm_api::Request;
use crm_fencer::Ready;
use crm_scheduler::explain::explain_plan;
use crm_scheduler::overview::{Overview, RscView, overview};
use serde::Serialize;
use utoipa::ToSchema;

use crate::disruption::DisruptionPolicy;
use crate::node::{self, others_have_quorum, remaining_on};
use crate::transaction::Transaction;
use crate::{Cluster, edit, model_of};

/// The attribute with the result of a node's last drill: date and time in UTC, `passed` or `failed`, and details.
const ATTRIBUTE: &str = "fence-drill";
const DAY_S: i64 = 86_400;
/// Default number of days after which a drill is overdue.
pub const EVERY_DAYS: u32 = 90;
/// Default timeout for a node to hand over its resources, and to rejoin.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(900);
/// Poll interval.
const PAUSE: Duration = Duration::from_millis(500);
/// Number of consecutive polls in which the cluster must be idle.
const IDLE: u32 = 5;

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
}

/// The last drill of each node. The next is overdue `every` days after a passed one.
pub fn last(cib: &Doc, every: u32) -> Vec<Last> {
    let now = Date::now().epoch();
    let nodes = cib_model::section(cib.root(), "nodes");
    let nodes = nodes.into_iter().flat_map(|nodes| nodes.children_named("node"));
    let last = nodes.filter_map(|node| {
        let pairs = edit::pairs_of(node, "instance_attributes");
        let text = pairs.into_iter().find(|(name, _)| name == ATTRIBUTE).map(|(_, v)| v);
        Some(recorded(node.attr("uname")?, text.as_deref(), now, every))
    });
    last.collect()
}

/// Parses the drill attribute, which may hold arbitrary user-written text.
fn recorded(node: &str, text: Option<&str>, now: i64, every: u32) -> Last {
    let known = text.and_then(|text| {
        let end = [" passed", " failed"].into_iter().filter_map(|word| text.find(word)).min()?;
        Some((Date::parse(&text[..end])?.epoch(), &text[end + 1..]))
    });
    let passed = known.filter(|(_, result)| result.starts_with("passed"));
    Last {
        node: node.to_owned(),
        at_s: known.map(|(at_s, _)| at_s),
        result: known.map(|(_, result)| result).or(text).map(str::to_owned),
        overdue: passed.is_none_or(|(at_s, _)| now - at_s > i64::from(every) * DAY_S),
    }
}

/// A progress message during a drill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProgressMessage<'a> {
    /// The next step.
    Step(&'a str),
    /// A non-fatal failure.
    Warning(&'a str),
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
    let seen = snapshot(cluster)?;
    check_snapshot(cluster, node, &seen)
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
    mut on_progress: impl FnMut(ProgressMessage<'_>),
) -> anyhow::Result<DrillTimings> {
    Drill { cluster, node, max_wait, consent, on_progress: &mut on_progress }.run()
}

/// A snapshot of the cluster state.
struct Snapshot {
    model: Arc<Model>,
    view: Overview,
}

impl Snapshot {
    /// Active resources, excluding fence devices, which are usable even when stopped.
    fn services(&self) -> BTreeSet<String> {
        let is_active = |rsc: &&RscView| rsc.children.is_empty() && !rsc.nodes.is_empty();
        let active = self.view.resources.iter().filter(is_active);
        let services = active.filter(|rsc| rsc.def.class.as_deref() != Some("stonith"));
        services.map(|rsc| rsc.shown_id.to_string()).collect()
    }
}

fn snapshot(cluster: &mut Cluster) -> anyhow::Result<Snapshot> {
    let (model, now) = model_of(cluster.cib()?);
    Ok(Snapshot { view: overview(model.clone(), now), model })
}

fn check_snapshot(cluster: &mut Cluster, node: &str, seen: &Snapshot) -> anyhow::Result<()> {
    let info = cluster.info()?;
    ensure!(
        info.nodes.iter().any(|(_, name, member)| name == node && *member),
        "{node} is not a member of the cluster: see 'systole node list'"
    );
    ensure!(info.name != node, "{node} is the local node: run the drill on another node");
    let ring = cluster.membership()?;
    ensure!(
        others_have_quorum(&ring, &[node]),
        "without {node} the other nodes have no quorum: first start the offline nodes, and the witness if \
         there is one"
    );
    let awkward = seen.view.nodes.iter().any(|n| *n.name == *node && n.maintenance);
    ensure!(
        !awkward && !seen.view.in_maintenance,
        "the resources of {node} cannot move in maintenance mode: disable maintenance mode first"
    );
    let readiness = cluster.readiness()?;
    let dead = readiness.iter().find(|r| r.node == *node && r.state == Ready::No);
    if let Some(readiness) = dead {
        bail!("the drill would fail: {readiness}");
    }
    Ok(())
}

struct Drill<'a> {
    cluster: &'a mut Cluster,
    node: &'a str,
    max_wait: Duration,
    consent: DisruptionPolicy,
    on_progress: &'a mut dyn FnMut(ProgressMessage<'_>),
}

impl Drill<'_> {
    fn report_progress(&mut self, text: &str) {
        (self.on_progress)(ProgressMessage::Step(text));
    }

    fn run(mut self) -> anyhow::Result<DrillTimings> {
        let node = self.node;
        let before = snapshot(self.cluster)?;
        check_snapshot(self.cluster, node, &before)?;
        let known = before.view.nodes.iter().find(|known| *known.name == *node);
        let was_standby = known.is_some_and(|known| known.standby);
        if !was_standby {
            self.report_progress(&format!(
                "Moving resources off {node}. If interrupted, run: systole node unstandby {node}"
            ));
            let (cib, info) = (self.cluster.cib()?, self.cluster.info()?);
            Transaction::new(self.consent).commit(self.cluster, cib, &mut |_, cib| {
                node::set(cib, &info, node, "standby", "on")
            })?;
        }
        // The state may have changed since the first check.
        let handed_over = self.drain(&before);
        if let Err(error) = handed_over.and_then(|seen| check_snapshot(self.cluster, node, &seen)) {
            self.end_standby(was_standby)?;
            bail!("{error:#}; {node} was not fenced and can run resources as before");
        }
        let passed = match self.fence() {
            Ok(passed) => passed,
            Err(error) => {
                self.record(&format!("failed: {error:#}"));
                let info = self.cluster.info();
                let is_member =
                    info.is_ok_and(|info| info.nodes.iter().any(|n| n.1 == *node && n.2));
                if is_member {
                    self.end_standby(was_standby)?;
                    bail!("the drill failed: {error:#}. {node} is up and can run resources again");
                }
                bail!(
                    "the drill failed: {error:#}. {node} is not a member and is still in standby. Start \
                     it, then run 'systole node unstandby {node}'"
                );
            }
        };
        self.end_standby(was_standby)?;
        let (fenced, back) = (passed.fenced.as_secs_f64(), passed.back.as_secs_f64());
        self.record(&format!("passed: fenced after {fenced:.1} s, back after {back:.1} s"));
        Ok(passed)
    }

    /// Waits until the node is empty, all its resources run elsewhere, and no action is in flight.
    fn drain(&mut self, before: &Snapshot) -> anyhow::Result<Snapshot> {
        let (since, mut idle) = (Instant::now(), 0);
        loop {
            let seen = snapshot(self.cluster)?;
            let here = remaining_on(&seen.view, self.node);
            let services = seen.services();
            let lost: Vec<String> = before.services().difference(&services).cloned().collect();
            let busy = seen.view.resources.iter().any(|rsc| rsc.pending.is_some())
                || !explain_plan(&seen.model, Date::now().time()).is_empty();
            if here.is_empty() && lost.is_empty() && !busy {
                return Ok(seen);
            }
            idle = if busy { 0 } else { idle + 1 };
            if idle >= IDLE || since.elapsed() > self.max_wait {
                ensure!(here.is_empty(), "{} cannot be moved off the node", here.join(", "));
                ensure!(lost.is_empty(), "{} cannot run on another node", lost.join(", "));
                bail!("the cluster still has pending actions: see 'systole status'");
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Fences the node and waits until it rejoins.
    fn fence(&mut self) -> anyhow::Result<DrillTimings> {
        let node = self.node.to_owned();
        let before = self.cluster.membership()?.ring;
        self.report_progress(&format!("Fencing {node}"));
        let begun = Instant::now();
        self.cluster.ask(Request::Fence {
            target: node.clone(),
            action: "reboot".to_owned(),
            timeout_ms: 60_000,
            delay_ms: Some(0),
            tag: Some("drill".to_owned()),
        })?;
        let fenced = begun.elapsed();
        self.report_progress(&format!(
            "The fence device confirmed the fencing. Waiting for {node} to rejoin"
        ));
        let since = Instant::now();
        loop {
            // An unchanged ring means that the other nodes have not yet noticed the node's loss.
            let ring = self.cluster.membership()?;
            let returned = ring.ring != before && ring.members.iter().any(|m| m.1 == node);
            let is_online = |seen: &Snapshot| {
                seen.view.nodes.iter().any(|n| *n.name == *node && n.online && !n.pending)
            };
            if returned && is_online(&snapshot(self.cluster)?) {
                return Ok(DrillTimings { fenced, back: since.elapsed() });
            }
            let history = self.cluster.fencing_history()?;
            let last = history.iter().rev().find(|(record, _)| record.target == node);
            if let Some(text) = last.and_then(|(record, _)| record.left_off()) {
                bail!("{}", text.trim_end_matches('.'));
            }
            ensure!(
                since.elapsed() < self.max_wait,
                "the node was fenced after {:.1} s, but did not rejoin within {} s",
                fenced.as_secs_f64(),
                self.max_wait.as_secs()
            );
            std::thread::sleep(PAUSE);
        }
    }

    /// Sets a permanent attribute of the node, or removes it if the value is empty.
    fn set(&mut self, name: &str, value: &str) -> anyhow::Result<()> {
        let (cib, info) = (self.cluster.cib()?, self.cluster.info()?);
        self.cluster.write(node::set(&cib, &info, self.node, name, value)?)
    }

    fn end_standby(&mut self, was_standby: bool) -> anyhow::Result<()> {
        if was_standby {
            return Ok(());
        }
        let node = self.node;
        self.set("standby", "")
            .with_context(|| format!("{node} is still in standby: 'systole node unstandby {node}'"))
    }

    /// Records the result. A failure is non-fatal and only reported.
    fn record(&mut self, result: &str) {
        let value = format!("{} {result}", Date::now().utc().text(true));
        if let Err(error) = self.set(ATTRIBUTE, &value) {
            let text = format!("the result of the drill cannot be recorded ({value}): {error:#}");
            (self.on_progress)(ProgressMessage::Warning(&text));
        }
    }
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
