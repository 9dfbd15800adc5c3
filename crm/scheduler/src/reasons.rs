//! Records the contributions to scores, cheaply enough to do so in every plan.

use cib_model::Str;

use crate::base::{NodeIx, RscIx};

/// The source of a score contribution.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The connection to a guest node may run anywhere.
    RemoteConnectionDefault,
    /// The location constraint, rule or health strategy with this id.
    Location(Str),
    /// The resource stays where it is.
    Stickiness,
    /// The resource is unmanaged, so it stays where it is.
    NotManaged,
    /// The resource is no longer configured.
    Removed,
    /// An operation with `on-fail=migrate` failed.
    FailedOperation,
    /// A stop failed.
    FailedStop,
    /// A probe found that the resource cannot run on the node.
    FailedProbe,
    /// A failure that bans the resource from the node.
    HardError,
    /// A failure that bans the resource from all nodes.
    FatalError,
    /// The fail count has reached `migration-threshold`.
    MigrationThreshold,
    /// A container has exited, and is restarted on the same node after a pause.
    AwaitsRestart,
    /// The ticket is not granted, was lost or is in standby.
    Ticket,
    /// `target-role` stops the resource.
    TargetRole,
    /// The instance limit has been reached.
    InstanceLimit,
    /// The node does not have enough capacity.
    Utilization,
    /// The resource is locked to a node that was shut down.
    ShutdownLock,
    /// The resource requires unfencing, which has failed for the node.
    UnfencingFailed,
    /// The node joined a frozen partition after the loss of quorum.
    JoinedWithoutQuorum,
    /// Clients could not reach the resource, or one that moves with it, on the node. The text gives the
    /// resource and the reason.
    Unreachable(Str),
    /// The colocation with this id.
    Colocation(Str),
}

/// One contribution to a score.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contribution {
    pub rsc: RscIx,
    pub node: NodeIx,
    /// The score that was added.
    pub score: i32,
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

    /// The contributions to the score of `rsc` on `node`.
    pub fn of(&self, rsc: RscIx, node: NodeIx) -> impl Iterator<Item = &Contribution> {
        self.scores.iter().filter(move |c| c.rsc == rsc && c.node == node)
    }
}
