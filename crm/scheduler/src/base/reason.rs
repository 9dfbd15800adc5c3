//! The origins of scores. Only a plan that is to be explained records them.

use cib_model::Str;

use super::{ActionIx, NodeIx};

/// The source of a score, or of a decision to stop a resource. Constraints are given by their indices in the
/// lists of the phase `Constrained`, which has one entry for each resource or pair of resources.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// The connection to a guest node may run anywhere.
    RemoteConnectionDefault,
    /// A location constraint, or the node's health.
    Location(usize),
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
    /// A failure after which the resource stays stopped, as with `on-fail=stop`.
    StoppedByFailure,
    /// The resource was found active on several nodes.
    MultiplyActive,
    /// The resource is the connection to a node that shuts down.
    NodeShutdown,
    /// The fail count has reached `migration-threshold`.
    MigrationThreshold,
    /// A container has exited, and is restarted on the same node after a pause.
    AwaitsRestart,
    /// A ticket is not granted, was lost or is in standby. The constraint is an index into the model's.
    Ticket { ticket: usize, constraint: usize },
    /// The same, if only the promoted role needs the ticket.
    PromotionTicket { ticket: usize, constraint: usize },
    /// The resource's role was limited before the assignment, by `target-role` or by one of its vetoes.
    TargetRole,
    /// The promotion score that the agent has set.
    AgentScore,
    /// The agent has set no promotion score.
    NoAgentScore,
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
    /// A colocation in which the resource is the dependent.
    Colocation(usize),
    /// The preferences of the dependent of this colocation.
    Dependent(usize),
    /// An address follows a clone by this colocation, and the instance on the node does not serve.
    NotServing(usize),
    /// Two interleaved clones are ordered by these actions, and the first has no instance on the same node.
    Unpaired { first: ActionIx, then: ActionIx },
}

/// One contribution to a score on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Contribution {
    pub(crate) node: NodeIx,
    /// The score that was added.
    pub(crate) score: i32,
    pub(crate) why: Reason,
}
