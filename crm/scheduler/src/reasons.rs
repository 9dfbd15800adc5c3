//! Records what contributed to scores, cheaply enough to do so in every plan.

use cib_model::Str;

use crate::base::{NodeIx, RscIx};

/// What contributed to a score.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The connection to a guest node may run anywhere.
    RemoteConnectionDefault,
    /// The location constraint, rule or health strategy with this id.
    Location(Str),
    /// The resource stays where it is.
    Stickiness,
    /// It is not managed, so it stays there.
    NotManaged,
    /// It is no longer configured.
    Removed,
    /// An operation with `on-fail=migrate` failed.
    FailedOperation,
    /// A stop failed.
    FailedStop,
    /// A probe found that it cannot run there.
    FailedProbe,
    /// A failure after which it cannot run there.
    HardError,
    /// A failure after which it cannot run anywhere.
    FatalError,
    /// Its fail count has reached `migration-threshold`.
    MigrationThreshold,
    /// The ticket is not granted, was lost or is in standby.
    Ticket,
    /// `target-role` stops it.
    TargetRole,
    /// There are enough instances.
    InstanceLimit,
    /// The node does not have enough capacity.
    Utilization,
    /// It is locked to a node that was shut down.
    ShutdownLock,
    /// It requires unfencing, and that has failed for the node.
    UnfencingFailed,
    /// The node joined a frozen partition after the loss of quorum.
    JoinedWithoutQuorum,
    /// Clients could not reach it there, or a resource that it moves with; this says which and why.
    Unreachable(Str),
    /// The colocation with this id.
    Colocation(Str),
}

/// One contribution to a score.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contribution {
    /// The resource.
    pub rsc: RscIx,
    /// The node.
    pub node: NodeIx,
    /// The score that was added.
    pub score: i32,
    /// What it comes from.
    pub why: Reason,
}

/// All contributions, in the order in which they were made.
#[derive(Clone, Debug, Default)]
pub struct Reasons {
    scores: Vec<Contribution>,
}

impl Reasons {
    pub(crate) fn score(&mut self, rsc: RscIx, node: NodeIx, score: i32, why: &Reason) {
        self.scores.push(Contribution { rsc, node, score, why: why.clone() });
    }

    /// What contributed to the score of `rsc` on `node`.
    pub fn of(&self, rsc: RscIx, node: NodeIx) -> impl Iterator<Item = &Contribution> {
        self.scores.iter().filter(move |c| c.rsc == rsc && c.node == node)
    }
}
