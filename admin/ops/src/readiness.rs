//! Failover readiness: whether each running resource has a node that could take over.

#[cfg(test)]
pub(crate) mod tests;

use std::time::{Duration, Instant};

use crm_api::Request;
use crm_failover::{Assessment, Candidate, Failover, Survey, assess};
use crm_scheduler::overview::Overview;
use serde::Serialize;
use utoipa::ToSchema;

use crate::{Cluster, ErrorKind, model_of};

pub use crm_failover::Effort;
pub use crm_readiness::Results;

/// How long to wait for repeated checks: longer than the timeout of one check.
const RECHECK_WAIT: Duration = Duration::from_secs(25);
const RECHECK_POLL: Duration = Duration::from_millis(300);

/// The failover readiness of all running resources.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = FailoverReadiness)]
pub struct Report {
    /// The managed primitives and bundles that are running, except fence devices.
    pub resources: Vec<Resource>,
    /// The nodes that have not finished their checks.
    pub pending: Vec<String>,
}

/// The failover readiness of a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = ResourceReadiness)]
pub struct Resource {
    /// The resource id.
    pub id: String,
    /// Whether the resource could fail over.
    pub state: State,
    /// The node that would take over, if the state is `ready`.
    pub target: Option<String>,
    /// The state in words.
    pub summary: String,
    /// Whether each node could run the resource.
    pub nodes: Vec<Node>,
}

/// Whether a resource could fail over. With `not-ready`, a defect prevents it; with `restricted`,
/// constraints or the nodes' states do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = ResourceReadinessState)]
pub enum State {
    NotReady,
    Restricted,
    Unknown,
    Ready,
}

/// Whether a node could run a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = NodeReadiness)]
pub struct Node {
    /// The node name.
    pub name: String,
    /// Whether the node could run the resource.
    pub state: NodeState,
    /// The reason, unless the state is `active` or `ready`.
    pub reason: Option<String>,
    /// The remedy, if the state is `not-ready`.
    pub remedy: Option<String>,
}

/// A node's state for a resource. With `excluded`, constraints or the node's own state rule it out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = NodeReadinessState)]
pub enum NodeState {
    Active,
    Ready,
    Unknown,
    NotReady,
    Excluded,
}

impl Report {
    /// Assesses a cluster with these results of its checks.
    pub fn of(view: &Overview, results: &Results, effort: Effort) -> Report {
        let survey = Survey::new(view, results);
        let resources = assess(&survey, effort).into_iter().map(Resource::from).collect();
        Report { resources, pending: survey.pending() }
    }

    /// The worst state of any resource.
    pub fn worst(&self) -> State {
        self.resources.iter().map(|resource| resource.state).min().unwrap_or(State::Ready)
    }

    /// The number of resources in each state, as a sentence.
    pub fn summary(&self) -> String {
        let count = |states: &[State], words: &str| {
            let count = self.resources.iter().filter(|one| states.contains(&one.state)).count();
            (count > 0).then(|| format!("{count} {words}"))
        };
        let parts = [
            count(&[State::NotReady, State::Restricted], "with nowhere to fail over"),
            count(&[State::Unknown], "unknown"),
            count(&[State::Ready], "ready to fail over"),
        ];
        match parts.into_iter().flatten().collect::<Vec<_>>().join(", ").as_str() {
            "" => "No running resource is checked.".to_owned(),
            counts => format!("Resources: {counts}."),
        }
    }
}

impl From<Assessment> for Resource {
    fn from(one: Assessment) -> Resource {
        let nowhere = if one.is_stranded() { State::NotReady } else { State::Restricted };
        let (state, summary, target) = match one.failover {
            Failover::Ready(node) => (State::Ready, format!("can fail over to {node}"), Some(node)),
            Failover::Unknown(why) => (State::Unknown, format!("unknown: {why}"), None),
            Failover::Nowhere => (nowhere, "nowhere to fail over".to_owned(), None),
        };
        let node = |(name, candidate)| {
            let (state, reason, remedy) = match candidate {
                Candidate::Active => (NodeState::Active, None, None),
                Candidate::Ready => (NodeState::Ready, None, None),
                Candidate::Unknown(reason) => (NodeState::Unknown, Some(reason), None),
                Candidate::Excluded(reason) => (NodeState::Excluded, Some(reason), None),
                Candidate::NotReady { reason, remedy } => {
                    (NodeState::NotReady, Some(reason), Some(remedy))
                }
            };
            Node { name, state, reason, remedy }
        };
        Resource {
            id: one.name,
            state,
            target,
            summary,
            nodes: one.nodes.into_iter().map(node).collect(),
        }
    }
}

impl Resource {
    /// The nodes' states in words, with the names of the nodes that have each.
    pub fn node_lines(&self) -> Vec<(String, String)> {
        let mut lines: Vec<(String, String)> = Vec::new();
        for Node { name, state, reason, remedy } in &self.nodes {
            let mut text = String::from(match state {
                NodeState::Active => "active",
                NodeState::Ready => "ready",
                NodeState::Unknown => "unknown",
                NodeState::NotReady => "not ready",
                NodeState::Excluded => "excluded",
            });
            text.extend(reason.iter().map(|reason| format!(": {reason}")));
            text.extend(remedy.iter().map(|remedy| format!("; {remedy}")));
            match lines.iter_mut().find(|(_, known)| *known == text) {
                Some((names, _)) => *names += &format!(", {name}"),
                None => lines.push((name.clone(), text)),
            }
        }
        lines
    }
}

fn read(cluster: &mut Cluster) -> anyhow::Result<(Overview, Results)> {
    let denied = "failover readiness covers the whole configuration, but ACLs restrict this user";
    let results = cluster.failover_checks()?.ok_or_else(|| ErrorKind::Denied.error(denied))?;
    let (model, now) = model_of(cluster.cib()?);
    Ok((crm_scheduler::overview::overview(model, now), results))
}

/// Assesses the cluster with the latest results.
///
/// # Errors
/// If the user is restricted by ACLs; others as [`Cluster::ask`].
pub fn report(cluster: &mut Cluster, effort: Effort) -> anyhow::Result<Report> {
    read(cluster).map(|(view, results)| Report::of(&view, &results, effort))
}

/// Makes all nodes repeat their checks, and waits a limited time for the results.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn recheck(cluster: &mut Cluster) -> anyhow::Result<()> {
    if cluster.failover_checks()?.is_none_or(|results| results.is_empty()) {
        return Ok(());
    }
    cluster.ask(Request::RepeatFailoverChecks)?;
    let since = Instant::now();
    loop {
        let began = Instant::now();
        let (view, results) = read(cluster)?;
        if Survey::new(&view, &results).pending().is_empty() || since.elapsed() >= RECHECK_WAIT {
            return Ok(());
        }
        std::thread::sleep(RECHECK_POLL.max(began.elapsed()));
    }
}
