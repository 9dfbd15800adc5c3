//! Failover readiness: whether each running resource would be served again after the loss of its node.

use std::collections::BTreeMap;

use crm_service::Mode;
use serde::Serialize;
use utoipa::ToSchema;

use crate::failover::{self, Assessment, Candidate, Failover, Kind, Obstacle, Survey, assess};
use crate::state::ClusterState;

pub use crate::failover::Effort;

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
    /// The node whose loss was assessed.
    #[serde(skip)]
    pub host: String,
    /// What decides the state, unless the nodes that could run the resource do.
    #[serde(skip)]
    pub obstacle: Option<Obstacle>,
}

/// Whether a resource could fail over. With `not-ready`, a defect prevents it; with `restricted`,
/// constraints, the nodes' states or a lack of quorum do.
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
    /// Assesses the fence, the quorum, the data and the nodes that could take over.
    pub fn of(cluster: &ClusterState, effort: Effort) -> Report {
        let results = cluster.checks.clone().unwrap_or_default();
        let survey = Survey::new(&cluster.view, &results);
        let of_services = service_obstacles(cluster);

        let mut resources = Vec::new();
        for assessment in assess(&survey, effort) {
            let host = &assessment.host;
            let mut obstacles = vec![of_services.get(assessment.name.as_str()).cloned()];
            if assessment.needs_fence {
                obstacles.push(failover::fence(cluster, host));
            }
            if assessment.needs_quorum {
                obstacles.push(failover::quorum(cluster, host));
            }
            if !of_services.is_empty() {
                let whole = cluster
                    .services
                    .iter()
                    .find(|service| service.parts.contains(&assessment.name));
                let mut companions = assessment.companions(&survey);
                companions.extend(whole.map(|service| service.id.as_str()));
                obstacles.push(missing_copy(cluster, &companions));
                obstacles.push(inherited(
                    cluster,
                    &of_services,
                    host,
                    &assessment.prerequisites(&survey),
                ));
            }

            let mut resource = Resource::from(assessment);
            if let Some(obstacle) = failover::worst(obstacles) {
                resource.apply(obstacle);
            }
            resources.push(resource);
        }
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

/// Why the clients of replicated services would not be served after the loss of the primary's node.
fn service_obstacles(cluster: &ClusterState) -> BTreeMap<&str, Obstacle> {
    let mut found = BTreeMap::new();
    for service in cluster.services.iter().filter(|service| service.mode == Mode::Managed) {
        let obstacle = match failover::takeover(cluster, service) {
            Ok(takeover) => takeover.shortcoming,
            Err(obstacle) => Some(obstacle),
        };
        found.extend(obstacle.map(|obstacle| (service.id.as_str(), obstacle)));
    }
    found
}

/// The defect of a resource that must run with a primary whose data no other node has.
fn missing_copy(cluster: &ClusterState, companions: &[&str]) -> Option<Obstacle> {
    let mut services = companions.iter().filter_map(|id| cluster.service(id));
    let service = services.find(|service| service.lack_of_copies.is_some())?;
    let reason = format!("{} lacks a second current copy", service.title());
    Some(Obstacle { kind: Kind::Defect, need: failover::Need::Data, reason })
}

/// The doubt about a resource that follows a primary on the same node. The constraint may be optional.
fn inherited(
    cluster: &ClusterState,
    of_services: &BTreeMap<&str, Obstacle>,
    host: &str,
    prerequisites: &[&str],
) -> Option<Obstacle> {
    let is_here =
        |id: &&&str| cluster.service(id).is_some_and(|service| service.primary() == Some(host));
    let (id, obstacle) =
        prerequisites.iter().filter(is_here).find_map(|id| of_services.get_key_value(id))?;
    let reason = format!("it depends on {id}, which is not ready to fail over");
    Some(Obstacle { kind: Kind::Doubt, need: obstacle.need, reason })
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
            host: one.host,
            obstacle: None,
        }
    }
}

impl Resource {
    /// Lowers the state, unless the lack of a node has made it as bad already.
    fn apply(&mut self, obstacle: Obstacle) {
        let (state, verdict) = match obstacle.kind {
            Kind::Defect => (State::NotReady, "would not be recovered"),
            Kind::Restriction => (State::Restricted, "would not be recovered"),
            Kind::Doubt => (State::Unknown, "unknown"),
        };
        if self.state <= state || self.state == State::Restricted {
            return;
        }

        self.state = state;
        self.target = None;
        self.summary = format!("{verdict}: {}", obstacle.reason);
        self.obstacle = Some(obstacle);
    }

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
