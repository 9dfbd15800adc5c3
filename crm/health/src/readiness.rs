//! Failover readiness: whether each running resource would be served again after the loss of its node.
//!
//! It is a view of the forecast: [`assess`] selects the outcomes, [`Report`] shows them, and [`risks`] turns them into
//! problems.

mod assessment;
pub mod risks;

use serde::Serialize;
use utoipa::ToSchema;

use crate::failover::{Candidate, Evidence};
use crate::forecast::{Forecast, Need, Outcome};
use crate::state::ClusterState;

pub use self::assessment::{Assessment, assess, stranded};
pub use crate::forecast::Effort;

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
    /// What its recovery lacks, unless the state is `ready`.
    #[serde(skip)]
    pub need: Option<Need>,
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
    /// Why the node is expected to start the resource.
    pub evidence: EvidenceLevel,
    /// When the resource last started there with its present definition, in milliseconds since the epoch.
    pub started_at_ms: Option<u64>,
}

/// With `served`, the resource has served a client on the node with its present definition. With `started`, it has run
/// there. With `checked`, the node has what the resource is known to need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = NodeReadinessEvidence)]
pub enum EvidenceLevel {
    Served,
    Started,
    Checked,
    Nothing,
}

impl EvidenceLevel {
    pub fn describe(self) -> &'static str {
        match self {
            EvidenceLevel::Served => "it has served a client there",
            EvidenceLevel::Started => "it has run there",
            EvidenceLevel::Checked => "the node has what it is known to need",
            EvidenceLevel::Nothing => "nothing is known",
        }
    }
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
    pub fn of(cluster: &ClusterState, effort: Effort) -> Report {
        Report::by(&Forecast::new(cluster, effort))
    }

    /// For a caller that needs more of the forecast.
    pub fn by(forecast: &Forecast<'_>) -> Report {
        let resources = assess(forecast).into_iter().map(Resource::from).collect();
        Report { resources, pending: forecast.survey.pending() }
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
        let (state, summary) = match &one.outcome {
            Outcome::StaysDown(cause) => {
                let state = if cause.is_defect { State::NotReady } else { State::Restricted };
                match cause.need {
                    Need::Node => (state, "nowhere to fail over".to_owned()),
                    _ => (state, format!("would not be recovered: {}", cause.reason)),
                }
            }
            Outcome::Unknown(cause) => (State::Unknown, format!("unknown: {}", cause.reason)),
            Outcome::StaysUp | Outcome::Recovered(_) | Outcome::RecoveredWithLoss(..) => {
                let target = one.target.as_deref().unwrap_or("another node");
                (State::Ready, format!("can fail over to {target}"))
            }
        };
        let target = if state == State::Ready { one.target } else { None };
        let need = one.outcome.cause().map(|cause| cause.need).filter(|_| state != State::Ready);

        let node = |(name, candidate): (String, Candidate)| {
            let (state, reason, remedy) = match candidate {
                Candidate::Active => (NodeState::Active, None, None),
                Candidate::Ready => (NodeState::Ready, None, None),
                Candidate::Unknown(reason) => (NodeState::Unknown, Some(reason), None),
                Candidate::Excluded(reason) => (NodeState::Excluded, Some(reason), None),
                Candidate::NotReady { reason, remedy } => {
                    (NodeState::NotReady, Some(reason), Some(remedy))
                }
            };
            let is_possible = matches!(state, NodeState::Active | NodeState::Ready);
            let known = one.evidence.get(&name).copied().filter(|_| is_possible);
            let evidence = match known {
                Some(Evidence::Served { .. }) => EvidenceLevel::Served,
                Some(Evidence::Ran { .. }) => EvidenceLevel::Started,
                Some(Evidence::Checked) => EvidenceLevel::Checked,
                Some(Evidence::Nothing) | None => EvidenceLevel::Nothing,
            };
            let started_at_ms = known.and_then(Evidence::at_ms);
            Node { name, state, reason, remedy, evidence, started_at_ms }
        };
        Resource {
            id: one.name,
            state,
            target,
            summary,
            nodes: one.nodes.into_iter().map(node).collect(),
            host: one.host,
            need,
        }
    }
}

impl Resource {
    /// The nodes' states in words, with the names of the nodes that have each.
    pub fn node_lines(&self) -> Vec<(String, String)> {
        let mut lines: Vec<(String, String)> = Vec::new();
        for Node { name, state, reason, remedy, evidence, .. } in &self.nodes {
            let mut text = String::from(match state {
                NodeState::Active => "active",
                NodeState::Ready if *evidence == EvidenceLevel::Served => {
                    "ready, and has served a client there"
                }
                NodeState::Ready if *evidence == EvidenceLevel::Started => {
                    "ready, and has run there"
                }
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
