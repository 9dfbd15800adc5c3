//! Actions, and relations between them.

use bitflags::bitflags;
use cib_model::{Attrs, Str};
use crm_graph::{FenceAction, PlannedFence};
use smallvec::SmallVec;

use super::{ActionIx, NodeIx, RscIx, Sym};

bitflags! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct ActionFlags: u32 {
        /// Only orders others, and is not executed.
        const PSEUDO = 1 << 0;
        /// Can be executed.
        const RUNNABLE = 1 << 1;
        /// Need not be executed.
        const OPTIONAL = 1 << 2;
        /// Goes into the graph even if it is optional.
        const ALWAYS_IN_GRAPH = 1 << 3;
        const ATTRS_EVALUATED = 1 << 4;
        /// Can be part of a live migration.
        const MIGRATABLE = 1 << 5;
        const ADDED_TO_GRAPH = 1 << 6;
        /// A stop that cleans up after an interrupted migration.
        const MIGRATION_ABORT = 1 << 7;
        /// A recurring action whose parameters changed.
        const RESCHEDULE = 1 << 8;
        const DETECT_LOOP = 1 << 9;
        const INPUTS_MERGED = 1 << 10;
        /// Can be done by the DC on behalf of the node.
        const ON_DC = 1 << 11;
    }
}

bitflags! {
    /// How the two actions of a relation ("first" and "then") depend on each other.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct OrderFlags: u32 {
        /// If both are executed, "first" comes first.
        const ORDERED = 1 << 0;
        /// Only applies if "first" is not part of a migration.
        const IF_FIRST_UNMIGRATABLE = 1 << 1;
        /// If "then" is required, so is "first".
        const THEN_IMPLIES_FIRST = 1 << 2;
        /// If "first" is required, so is "then".
        const FIRST_IMPLIES_THEN = 1 << 3;
        /// If "then" is required and its resource is promoted, "first" is required.
        const PROMOTED_THEN_IMPLIES_FIRST = 1 << 4;
        /// "First" is runnable only if "then" is runnable and migratable.
        const UNMIGRATABLE_THEN_BLOCKS = 1 << 5;
        /// "Then" is runnable only if "first" is.
        const UNRUNNABLE_FIRST_BLOCKS = 1 << 6;
        /// If "first" is unrunnable, "then" is executed instead of being a pseudo-action.
        const FIRST_ELSE_THEN = 1 << 7;
        /// If "first" is required, so is "then" for the instance on the same node.
        const FIRST_IMPLIES_SAME_NODE_THEN = 1 << 8;
        /// The start of a container, and a probe of the connection to the node in it.
        const NESTED_REMOTE_PROBE = 1 << 9;
        /// The stop and the start of a restart.
        const INTERMEDIATE_STOP = 1 << 10;
        /// Never both at the same time, in either order.
        const SERIALIZE = 1 << 11;
        /// Only applies if both are on the same node.
        const IF_ON_SAME_NODE = 1 << 12;
        /// If "then" is required, "first" goes into the graph.
        const THEN_IMPLIES_FIRST_GRAPHED = 1 << 13;
        /// If "first" is required, "then" goes into the graph.
        const FIRST_IMPLIES_THEN_GRAPHED = 1 << 14;
        /// The order does not apply in reverse (`symmetrical=false`).
        const ASYMMETRIC = 1 << 15;
        /// Only applies on the same node, or on the target of a migration.
        const IF_ON_SAME_NODE_OR_TARGET = 1 << 16;
        /// "Then" is runnable if enough of its "first" actions are.
        const MIN_RUNNABLE = 1 << 17;
        /// Only applies if "first" is required and on the same node.
        const IF_REQUIRED_ON_SAME_NODE = 1 << 18;
        /// Applies even if "first" is on a guest node that runs in the resource of "then".
        const GUEST_ALLOWED = 1 << 19;
        /// If "then" is required, "first" becomes optional.
        const THEN_CANCELS_FIRST = 1 << 20;
    }
}

/// The prerequisite for executing an action.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Requires {
    #[default]
    Nothing,
    Quorum,
    Fencing,
}

/// The reaction to a failed operation, mildest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OnFail {
    #[default]
    Ignore,
    Demote,
    Restart,
    ResetRemote,
    RestartContainer,
    Ban,
    Block,
    Stop,
    Standby,
    Fence,
}

/// A relation, as seen from one of its two actions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rel {
    pub(crate) action: ActionIx,
    pub(crate) flags: OrderFlags,
    /// Whether the relation is an input in the graph.
    pub(crate) graphed: bool,
}

/// Relations on one side of an action, usually few.
pub(crate) type Rels = SmallVec<[Rel; 4]>;

#[derive(Debug)]
pub(crate) struct Action {
    pub(crate) rsc: Option<RscIx>,
    pub(crate) node: Option<NodeIx>,
    /// Identifies the action together with the resource and the interval.
    pub(crate) name: Sym,
    pub(crate) interval: u32,
    pub(crate) task: Sym,
    pub(crate) cancel_task: Option<Sym>,
    pub(crate) flags: ActionFlags,
    pub(crate) needs: Requires,
    pub(crate) reason: Option<Str>,
    /// Boxed, because few actions have one.
    pub(crate) fence: Option<Box<PlannedFence>>,
    /// The action that the reason refers to, if any.
    pub(crate) cause: Option<ActionIx>,
    pub(crate) priority: i32,
    pub(crate) meta: Attrs,
    pub(crate) extra: Attrs,
    /// Index of the action's definition among the resource's operations.
    pub(crate) op: Option<usize>,
    /// Relations to predecessors, newest last.
    pub(crate) before: Rels,
    /// Relations to successors, newest last.
    pub(crate) after: Rels,
    pub(crate) runnable_before: i32,
    pub(crate) required_runnable_before: i32,
}

impl Action {
    /// Whether all of these flags are set.
    pub(crate) fn is(&self, flags: ActionFlags) -> bool {
        self.flags.contains(flags)
    }

    pub(crate) fn any(&self, flags: ActionFlags) -> bool {
        self.flags.intersects(flags)
    }

    pub(crate) fn set(&mut self, flags: ActionFlags) {
        self.flags |= flags;
    }

    pub(crate) fn clear(&mut self, flags: ActionFlags) {
        self.flags -= flags;
    }

    /// Whether the action recurs, or cancels a recurring action.
    pub(crate) fn recurs(&self) -> bool {
        self.meta.get("interval").is_some_and(|interval| interval != "0")
    }

    /// The operation of a fencing action: `off`, `reboot` or `on`.
    pub(crate) fn fencing_op(&self) -> &str {
        self.fence_action().map_or("", FenceAction::name)
    }

    pub(crate) fn fence_action(&self) -> Option<FenceAction> {
        self.fence.as_ref().map(|fence| fence.action)
    }
}
