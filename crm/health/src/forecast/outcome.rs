//! The answers of the forecast.

use std::rc::Rc;
use std::time::Duration;

use crm_service::Remedy;

use crate::failover::Candidate;

/// What a failure does to a service.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// Its clients notice nothing.
    StaysUp,
    Recovered(Delay),
    /// It is served again, but may lack acknowledged writes.
    RecoveredWithLoss(Delay, Cause),
    StaysDown(Cause),
    Unknown(Cause),
}

/// The time from a failure until a service is served again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delay {
    /// Until the recovery begins: the ring, the witness and the grace period.
    pub detection: Duration,
    pub fencing: Duration,
    /// The agents, as far as they have been measured, and the waits for the limits on parallel operations.
    pub operations: Duration,
    /// Some step takes an unknown time.
    pub is_minimum: bool,
    /// Some step counts with its timeout, and may end sooner.
    pub is_maximum: bool,
}

/// Why a service is not recovered, or may not be.
#[derive(Clone, Debug)]
pub struct Cause {
    pub need: Need,
    /// Something is broken. Otherwise the configuration or the number of nodes allows no more.
    pub is_defect: bool,
    /// A clause, such as `beta cannot be fenced`.
    pub reason: Rc<str>,
    pub remedy: Rc<Remedy>,
    /// For [`Need::Node`]: the state of each node, with the scheduler's reasons against it.
    pub candidates: Vec<(String, Candidate)>,
    /// The service that the reason is about, if it does not name it.
    pub(super) service: Option<Rc<str>>,
    /// The cause of a service that this one depends on, if it has none of its own.
    pub(super) origin: Option<Rc<Cause>>,
}

/// The part of a recovery that a [`Cause`] concerns.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, utoipa::ToSchema,
)]
#[serde(rename_all = "kebab-case")]
#[schema(as = ForecastNeed)]
pub enum Need {
    Quorum,
    /// A fence device that is configured for the node.
    Device,
    /// One that works.
    Fence,
    /// A fence that works without the lost node's power.
    Power,
    /// Only one side of a split may run the service.
    Exclusion,
    /// A copy with all acknowledged writes.
    Data,
    /// A view of a replication that an agent manages.
    Replication,
    /// Enough standbys that can serve, besides that copy.
    Standby,
    /// A node that can run the service.
    Node,
    /// An instance with a promotion score.
    Score,
    /// A monitor whose failure counts.
    Monitor,
    /// An operator, because the failure blocks the service.
    Operator,
    /// The cluster must be allowed to act.
    Management,
    /// The forecast itself lacks facts or time.
    Facts,
}

impl Outcome {
    pub fn cause(&self) -> Option<&Cause> {
        match self {
            Outcome::StaysUp | Outcome::Recovered(_) => None,
            Outcome::RecoveredWithLoss(_, cause)
            | Outcome::StaysDown(cause)
            | Outcome::Unknown(cause) => Some(cause),
        }
    }

    pub fn delay(&self) -> Option<Delay> {
        match self {
            Outcome::Recovered(delay) | Outcome::RecoveredWithLoss(delay, _) => Some(*delay),
            Outcome::StaysUp | Outcome::StaysDown(_) | Outcome::Unknown(_) => None,
        }
    }

    /// Whether a defect leaves the service without a node. Constraints and standby alone are the operator's decision.
    pub fn is_stranded(&self) -> bool {
        matches!(self, Outcome::StaysDown(cause) if cause.need == Need::Node && cause.is_defect)
    }

    /// Orders outcomes from good to bad.
    pub(super) fn badness(&self) -> (u8, Duration) {
        match self {
            Outcome::StaysUp => (0, Duration::ZERO),
            Outcome::Recovered(delay) => (1, delay.total()),
            Outcome::Unknown(_) => (2, Duration::ZERO),
            Outcome::RecoveredWithLoss(delay, _) => (3, delay.total()),
            Outcome::StaysDown(_) => (4, Duration::ZERO),
        }
    }

    #[must_use]
    pub(super) fn or_worse(self, other: Outcome) -> Outcome {
        if other.badness() > self.badness() { other } else { self }
    }
}

impl Delay {
    /// What the cluster's timers and the fence add.
    pub fn timers(&self) -> Duration {
        self.detection + self.fencing
    }

    pub fn total(&self) -> Duration {
        self.timers() + self.operations
    }
}

impl Cause {
    pub(super) fn new(need: Need, reason: impl Into<Rc<str>>, remedy: Remedy) -> Cause {
        Cause {
            need,
            is_defect: false,
            reason: reason.into(),
            remedy: Rc::new(remedy),
            candidates: Vec::new(),
            service: None,
            origin: None,
        }
    }

    #[must_use]
    pub(super) fn about(self, service: &str) -> Cause {
        Cause { service: Some(service.into()), ..self }
    }

    /// This cause, as that of a service which depends on the one that has it.
    pub(super) fn for_dependent(&self) -> Cause {
        let root = self.root();
        let reason = match &root.service {
            Some(service) => root.reason_for(service).into(),
            None => Rc::clone(&root.reason),
        };
        Cause {
            need: root.need,
            is_defect: false,
            reason,
            remedy: Rc::clone(&root.remedy),
            candidates: Vec::new(),
            service: None,
            origin: Some(Rc::new(root.clone())),
        }
    }

    pub(super) fn root(&self) -> &Cause {
        self.origin.as_deref().unwrap_or(self)
    }

    /// The reason, with the names of the services that it is about.
    pub(super) fn reason_for(&self, names: &str) -> String {
        match self.reason.strip_prefix("it ") {
            Some(predicate) => format!("{names} {predicate}"),
            None => format!("for {names}, {}", self.reason),
        }
    }

    #[must_use]
    pub(super) fn defect_if(self, is_defect: bool) -> Cause {
        Cause { is_defect, ..self }
    }
}
