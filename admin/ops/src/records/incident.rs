//! Incidents: a failure with its cause, its effects and the recovery.
//!
//! They are computed from the incident log and the CIB. Both are replicated, so all members agree.

mod cases;
mod cause;
mod clocks;
mod losses;
mod lost_data;
mod outage_start;
mod remaining;
mod report;
mod services;
mod targets;
#[cfg(test)]
mod tests;
mod total_outages;
mod two_copies;

use std::collections::BTreeMap;

use cib_xml::Doc;
use common_text::format::duration;
use crm_api::{Request, Response};
use crm_health::status::health::crash_loops;
use crm_history::incident::Event;
use crm_scheduler::overview::Overview;
use serde::Serialize;
use utoipa::ToSchema;

use crate::Cluster;
use crate::shared::edit::no_such;
use crate::state::status;
pub(crate) use cause::of_operation as cause_of;
pub(crate) use report::past_tense;
pub use targets::TargetResult;

/// A failure and the cluster's recovery from it. Times are milliseconds since the epoch.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Incident {
    /// The start time in UTC, such as `20261227-115344`, with a suffix if that is not unique.
    pub id: String,
    /// When the node fell silent, or the cluster noticed another failure.
    pub at_ms: u64,
    /// The time of the last event.
    pub last_ms: u64,
    pub state: State,
    pub cause: Cause,
    /// Whether a drill has caused it.
    pub is_drill: bool,
    /// The cause and the recovery in one line.
    pub summary: String,
    /// The shortest downtime that clients can have seen.
    pub downtime_min_ms: Option<u64>,
    /// The longest downtime that clients can have seen.
    pub downtime_max_ms: Option<u64>,
    /// The interrupted resources.
    pub resources: Vec<Interruption>,
    /// The present `recovery-target` of each service among those.
    pub targets: Vec<TargetResult>,
    /// The parts of the downtime.
    pub phases: Vec<Phase>,
    /// The main events, oldest first.
    pub timeline: Vec<Step>,
    /// The nodes and services that are still down or not redundant, each with a remedy.
    pub remaining: Vec<String>,
    /// The last log lines of the failed nodes and resources.
    pub logs: Vec<LogExcerpt>,
    /// The nodes that failed or were fenced.
    pub nodes: Vec<String>,
    /// For each fenced node, what has shown that it was down.
    #[serde(default)]
    pub proofs: Vec<String>,
    /// The ids of the recovery's transitions.
    pub transitions: Vec<String>,
}

impl Incident {
    /// The summary without the cause.
    pub fn recovery(&self) -> Option<&str> {
        self.summary.strip_prefix(&self.cause.text)?.strip_prefix("; ")
    }

    /// The downtime that clients saw, in words.
    pub fn downtime(&self) -> Option<String> {
        Some(range(self.downtime_min_ms?, self.downtime_max_ms?))
    }

    /// The time of a step, relative to the start.
    pub fn offset(&self, step: &Step) -> String {
        format!("+{}", duration(step.at_ms.saturating_sub(self.at_ms)))
    }
}

/// `ongoing` while a service is down, `degraded` while redundancy is reduced, otherwise `resolved`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = IncidentState)]
pub enum State {
    Ongoing,
    Degraded,
    Resolved,
}

impl State {
    pub fn name(self) -> &'static str {
        match self {
            State::Ongoing => "ongoing",
            State::Degraded => "degraded",
            State::Resolved => "resolved",
        }
    }
}

/// The first failure of an incident.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = IncidentCause)]
pub struct Cause {
    /// `power-loss`, `network`, `partial-fault`, `unresponsive`, `host-reset`, `daemon-crash`, `daemon-error`,
    /// `fenced`, `resource-failed`, `unavailable`, `ran-twice`, `operation-failed` or `operation-timeout`.
    pub kind: String,
    pub node: String,
    pub resource: Option<String>,
    /// Such as `alpha lost power`.
    pub text: String,
    /// How the cluster knows the cause.
    pub evidence: String,
}

/// A period in which a resource was not available.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Interruption {
    pub resource: String,
    pub role: Role,
    /// The node where the resource was active.
    pub from: String,
    /// The node where the resource came back, if it has.
    pub to: Option<String>,
    /// When its node fell silent, or the cluster noticed its failure or began to stop it.
    pub since_ms: u64,
    /// The earliest time at which clients can have lost the resource.
    pub earliest_ms: u64,
    /// The latest such time.
    pub latest_ms: u64,
    /// `null` until the resource is back.
    pub downtime_ms: Option<u64>,
    /// It came back without a start or promotion, as a primary does whose commits have only waited.
    #[serde(skip)]
    has_resumed: bool,
}

/// The subject of an interruption: a resource (`started`), a clone's promoted role, or one `instance` of a clone
/// or replica of a bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = InterruptedRole)]
pub enum Role {
    Promoted,
    Started,
    Instance,
}

impl Interruption {
    fn begun(since_ms: u64, resource: &str, role: Role, node: &str) -> Interruption {
        Interruption {
            resource: resource.to_owned(),
            role,
            from: node.to_owned(),
            to: None,
            since_ms,
            earliest_ms: since_ms,
            latest_ms: since_ms,
            downtime_ms: None,
            has_resumed: false,
        }
    }

    /// The resource with its role.
    pub fn name(&self) -> String {
        match self.role {
            Role::Started => self.resource.clone(),
            Role::Promoted => format!("{} (promoted)", self.resource),
            Role::Instance => format!("{} (one instance)", self.resource),
        }
    }

    /// Where the resource went.
    pub fn movement(&self) -> String {
        match &self.to {
            Some(to) if *to == self.from && self.has_resumed => format!("available again on {to}"),
            Some(to) if *to == self.from => format!("recovered on {to}"),
            Some(to) => format!("moved from {} to {to}", self.from),
            None => format!("was on {}", self.from),
        }
    }

    pub fn downtime(&self) -> String {
        match self.end_ms() {
            Some(end_ms) => {
                let min_ms = end_ms.saturating_sub(self.latest_ms);
                format!("{} down", range(min_ms, end_ms - self.earliest_ms))
            }
            None => "not recovered".to_owned(),
        }
    }

    fn end_ms(&self) -> Option<u64> {
        Some(self.since_ms + self.downtime_ms?)
    }
}

/// A part of the downtime.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = IncidentPhase)]
pub struct Phase {
    /// `detection`, `fencing`, `stop`, `waiting` or `start`.
    pub name: String,
    pub duration_ms: u64,
}

/// An event of an incident.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = IncidentStep)]
pub struct Step {
    pub at_ms: u64,
    pub text: String,
}

/// The last log lines before a failure.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct LogExcerpt {
    pub node: String,
    /// `null` for the log of the node's daemon.
    pub resource: Option<String>,
    /// When the lines were saved, in milliseconds since the epoch.
    pub at_ms: u64,
    pub lines: Vec<String>,
}

impl LogExcerpt {
    /// The last lines. A service manager ends the log with its own account of the failure, so the first of them gives
    /// way to an earlier line that reads like the service's error.
    pub fn most_telling(&self, count: usize) -> Vec<String> {
        const WORDS: [&str; 5] = ["emerg", "fatal", "panic", "error", "fail"];

        let (earlier, last) = self.lines.split_at(self.lines.len().saturating_sub(count));
        let with = |word: &&str| earlier.iter().rfind(|line| line.to_lowercase().contains(word));
        match WORDS.iter().find_map(with) {
            Some(error) => std::iter::once(error).chain(last.iter().skip(1)).cloned().collect(),
            None => last.to_vec(),
        }
    }

    fn of(event: &Event, resource: Option<&String>, lines: &[String]) -> Option<LogExcerpt> {
        let (node, resource, at_ms) = (event.author.clone(), resource.cloned(), event.at_ms);
        (!lines.is_empty()).then(|| LogExcerpt { node, resource, at_ms, lines: lines.to_vec() })
    }

    /// The node, or the resource and its node.
    pub fn source(&self) -> String {
        self.resource.as_ref().map_or(self.node.clone(), |id| format!("{id} on {}", self.node))
    }
}

/// All incidents, oldest first.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn list(cluster: &mut Cluster) -> anyhow::Result<Vec<Incident>> {
    Ok(of(&events(cluster)?, &cluster.cib()?))
}

/// The incident with this id.
///
/// # Errors
/// If there is none, and as [`Cluster::ask`].
pub fn find(cluster: &mut Cluster, id: &str) -> anyhow::Result<Incident> {
    let found = list(cluster)?.into_iter().find(|incident| incident.id == id);
    found
        .ok_or_else(|| no_such(format!("there is no incident '{id}'; see 'systole incident list'")))
}

pub(crate) fn events(cluster: &mut Cluster) -> anyhow::Result<Vec<Event>> {
    cluster.ensure_live()?;
    match cluster.ask(Request::Incidents)? {
        Response::Incidents(events) => Ok(events),
        _ => anyhow::bail!("unexpected response from the daemon"),
    }
}

pub(crate) fn of(events: &[Event], cib: &Doc) -> Vec<Incident> {
    let view = &status::view_of(cib.clone());
    let services = services::Services::of(cib, view);
    let mut events = clocks::ordered(events);
    for event in &mut events {
        services.mark_replicas(event);
    }

    let mut cases = cases::of(&events, &services);
    two_copies::add(&events, &mut cases);
    for case in &mut cases {
        // A connection serves no clients. The remote node's resources do.
        case.interruptions.retain(|one| !services.is_connection(&one.resource));
        outage_start::estimate(case, &services);
    }
    total_outages::add_total_outages(&services, &mut cases);
    update_counts(&mut cases, view);

    let targets = crm_health::forecast::targets::all(view).into_iter();
    let targets = Vec::from_iter(targets.map(|target| {
        let lag_ms = target.lag_ms(cib);
        (target, lag_ms)
    }));
    let (mut all, mut counts) = (Vec::new(), BTreeMap::new());
    for (ix, case) in cases.iter().enumerate() {
        let mut incident = report::of(case, view, remaining::of(case, &cases[ix + 1..], view));
        incident.targets = targets::of(&incident, &targets);
        let count = counts.entry(incident.id.clone()).and_modify(|count| *count += 1).or_insert(1);
        if *count > 1 {
            incident.id += &format!("-{count}");
        }
        all.push(incident);
    }
    lost_data::add(&mut all, cib);
    all
}

/// The log gets the count of a crash loop only now and then. While the loop lasts, its node has the current one.
fn update_counts(cases: &mut [cases::Case<'_>], view: &Overview) {
    let reported = crash_loops::reported(view);
    for known in cases.iter_mut().flat_map(|case| &mut case.loops) {
        if known.counter.is_some()
            && let Some(current) = reported.iter().find(|current| known.is_reported_as(current))
        {
            known.failures = known.failures.max(current.failures);
        }
    }
}

fn range(min_ms: u64, max_ms: u64) -> String {
    let shortest = duration(min_ms);
    let longest = duration(max_ms);
    if shortest == longest { shortest } else { format!("{shortest} to {longest}") }
}
