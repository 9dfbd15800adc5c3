//! Resources: primitives, groups, clones, bundles and their instances.

use std::sync::Arc;

use bitflags::bitflags;
use cib_model::{Attrs, ResourceDef, Role, Str};
use fixedbitset::FixedBitSet;

use super::names::Sym;
use super::table::Table;
use super::{ActionIx, Contribution, NodeIx, Reason, RscIx};

pub(crate) use cib_model::ResourceKind as Variant;

bitflags! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct RscFlags: u32 {
        /// No longer in the configuration.
        const REMOVED = 1 << 0;
        /// The cluster may start and stop the resource.
        const MANAGED = 1 << 1;
        /// Must not be touched because of a failure.
        const BLOCKED = 1 << 2;
        /// A removed resource that ran inside another one.
        const REMOVED_LAUNCHED = 1 << 3;
        /// Instances are notified of actions on their peers.
        const NOTIFY = 1 << 4;
        /// Identified by its id: not an anonymous instance.
        const UNIQUE = 1 << 5;
        const FENCE_DEVICE = 1 << 6;
        const PROMOTABLE = 1 << 7;
        /// Not assigned yet.
        const UNASSIGNED = 1 << 8;
        /// Being assigned.
        const ASSIGNING = 1 << 9;
        /// The resource's scores are being added to those of colocated resources.
        const UPDATING_NODES = 1 << 10;
        const RESTARTING = 1 << 11;
        /// Recovery requires a stop, not just a demotion.
        const STOP_IF_FAILED = 1 << 12;
        const RELOAD = 1 << 13;
        /// A remote connection that may run on a remote node.
        const REMOTE_NESTING_ALLOWED = 1 << 14;
        const CRITICAL = 1 << 15;
        const FAILED = 1 << 16;
        /// The connection to a remote node.
        const REMOTE_CONNECTION = 1 << 17;
        const START_PENDING = 1 << 18;
        /// Probed only on nodes that a constraint enables.
        const EXCLUSIVE_PROBES = 1 << 19;
        /// If multiply active, only the unexpected instances are stopped.
        const STOP_UNEXPECTED = 1 << 20;
        const MIGRATABLE = 1 << 21;
        /// A failure was ignored.
        const IGNORE_FAILURE = 1 << 22;
        const REPLICA_CONTAINER = 1 << 23;
        const MAINTENANCE = 1 << 24;
        const NEEDS_QUORUM = 1 << 25;
        const NEEDS_FENCING = 1 << 26;
        const NEEDS_UNFENCING = 1 << 27;
        /// Considered active on a node only because a probe or migration failed there.
        const UNCONFIRMED = 1 << 28;
    }
}

/// The node that a resource was assigned to, with its score there.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Assignment {
    pub(crate) node: NodeIx,
    pub(crate) score: i32,
}

/// Recovery policy for a resource that is active on several nodes (`multiple-active`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MultiplyActive {
    #[default]
    Restart,
    Stop,
    Block,
    Unexpected,
}

/// Clone-specific data.
#[derive(Clone, Debug, Default)]
pub(crate) struct CloneData {
    pub(crate) max: i32,
    pub(crate) node_max: i32,
    pub(crate) promoted_max: i32,
    pub(crate) promoted_node_max: i32,
    pub(crate) total: i32,
    pub(crate) ordered: bool,
    /// It is configured as globally unique, but has a primitive that does not support that.
    pub(crate) is_forced_anonymous: bool,
    /// Promotion scores were added to node scores.
    pub(crate) promotion_added: bool,
    /// Instances were sorted for promotion.
    pub(crate) promotion_constrained: bool,
}

/// A replica of a bundle: a container and its associated resources.
#[derive(Clone, Debug)]
pub(crate) struct Replica {
    pub(crate) offset: i32,
    pub(crate) ipaddr: Option<Str>,
    /// The node inside the container.
    pub(crate) node: Option<NodeIx>,
    pub(crate) ip: Option<RscIx>,
    pub(crate) child: Option<RscIx>,
    pub(crate) container: RscIx,
    pub(crate) remote: Option<RscIx>,
}

/// Bundle-specific data.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bundle {
    /// Maximum number of containers.
    pub(crate) max: i32,
    /// Maximum number of containers on one node.
    pub(crate) per_host: i32,
    pub(crate) child: Option<RscIx>,
    pub(crate) replicas: Vec<Replica>,
}

#[derive(Debug)]
pub(crate) struct Rsc {
    pub(crate) id: Str,
    /// Instance number within a clone or bundle, taken from the id.
    pub(crate) number: i64,
    pub(crate) variant: Variant,
    pub(crate) def: Arc<ResourceDef>,
    /// In an outermost resource: the value of `Status::changes` after the latest change of a part or an action.
    pub(crate) changed_at: u64,
    /// The id that an anonymous instance has in a node's history.
    pub(crate) history_id: Option<Str>,
    pub(crate) parent: Option<RscIx>,
    pub(crate) children: Vec<RscIx>,
    pub(crate) meta: Attrs,
    pub(crate) utilization: Vec<(Str, i32)>,
    pub(crate) params: Vec<(Option<NodeIx>, Attrs)>,
    pub(crate) flags: RscFlags,
    pub(crate) priority: i32,
    pub(crate) promotion_priority: i32,
    pub(crate) stickiness: i32,
    /// Number of failures after which the resource is banned from a node.
    pub(crate) ban_after_failures: i32,
    pub(crate) failure_expiration_ms: u32,
    pub(crate) remote_reconnect_ms: u32,
    pub(crate) orig_role: Role,
    pub(crate) next_role: Role,
    pub(crate) multiply_active: MultiplyActive,
    /// Nodes where the resource is active.
    pub(crate) active: Vec<NodeIx>,
    pub(crate) assigned: Option<Assignment>,
    pub(crate) allowed: Table,
    /// What has stopped or blocked the resource regardless of its scores, in a plan that keeps origins. Newest last.
    pub(crate) vetoes: Vec<Reason>,
    /// Where an instance's priority for promotion comes from, in a plan that keeps origins.
    pub(crate) promotion_origins: Vec<Contribution>,
    /// Nodes where the resource's state is known.
    pub(crate) probed: FixedBitSet,
    /// The resource that this one runs in.
    pub(crate) launcher: Option<RscIx>,
    pub(crate) launched: Vec<RscIx>,
    pub(crate) pending_action: Option<Sym>,
    pub(crate) pending_node: Option<NodeIx>,
    /// The nodes on which a stop is pending.
    pub(crate) pending_stops: Vec<NodeIx>,
    /// Start time of the pending action, in seconds since the epoch.
    pub(crate) pending_since: Option<i64>,
    /// Starts and promotions whose post-notifications are still outstanding.
    pub(crate) untold: Vec<(NodeIx, Sym)>,
    pub(crate) dangling_sources: Vec<NodeIx>,
    pub(crate) partial_source: Option<NodeIx>,
    pub(crate) partial_target: Option<NodeIx>,
    pub(crate) lock_node: Option<NodeIx>,
    pub(crate) lock_time: i64,
    /// Actions, newest last.
    pub(crate) actions: Vec<ActionIx>,
    /// For groups: members start in order.
    pub(crate) group_ordered: bool,
    /// For groups: members run on the same node.
    pub(crate) group_colocated: bool,
    pub(crate) clone: CloneData,
    pub(crate) bundle: Bundle,
}

fn instance_number(id: &str) -> i64 {
    let at = id.rfind(':').or_else(|| id.rfind('-'));
    at.and_then(|at| cib_model::scan_int(&id[at + 1..])).unwrap_or(0)
}

impl Rsc {
    pub(crate) fn new(id: Str, def: Arc<ResourceDef>, parent: Option<RscIx>) -> Rsc {
        Rsc {
            number: instance_number(&id),
            id,
            variant: def.kind,
            def,
            changed_at: 0,
            history_id: None,
            parent,
            children: Vec::new(),
            meta: Attrs::new(),
            utilization: Vec::new(),
            params: Vec::new(),
            flags: RscFlags::UNASSIGNED,
            priority: 0,
            promotion_priority: 0,
            stickiness: 0,
            ban_after_failures: cib_model::INFINITY,
            failure_expiration_ms: 0,
            remote_reconnect_ms: 0,
            orig_role: Role::Stopped,
            next_role: Role::Unknown,
            multiply_active: MultiplyActive::Restart,
            active: Vec::new(),
            assigned: None,
            allowed: Table::default(),
            vetoes: Vec::new(),
            promotion_origins: Vec::new(),
            probed: FixedBitSet::new(),
            launcher: None,
            launched: Vec::new(),
            pending_action: None,
            pending_node: None,
            pending_stops: Vec::new(),
            pending_since: None,
            untold: Vec::new(),
            dangling_sources: Vec::new(),
            partial_source: None,
            partial_target: None,
            lock_node: None,
            lock_time: 0,
            actions: Vec::new(),
            group_ordered: false,
            group_colocated: false,
            clone: CloneData::default(),
            bundle: Bundle::default(),
        }
    }

    /// Whether all of these flags are set.
    pub(crate) fn is(&self, flags: RscFlags) -> bool {
        self.flags.contains(flags)
    }

    pub(crate) fn any(&self, flags: RscFlags) -> bool {
        self.flags.intersects(flags)
    }

    pub(crate) fn set(&mut self, flags: RscFlags) {
        self.flags |= flags;
    }

    pub(crate) fn clear(&mut self, flags: RscFlags) {
        self.flags -= flags;
    }

    pub(crate) fn is_known_on(&self, node: NodeIx) -> bool {
        self.probed.contains(node.at())
    }

    pub(crate) fn set_known_on(&mut self, node: NodeIx) {
        if self.probed.len() <= node.at() {
            self.probed.grow((node.at() + 1).next_multiple_of(64));
        }
        self.probed.insert(node.at());
    }

    pub(crate) fn assigned_node(&self) -> Option<NodeIx> {
        self.assigned.map(|a| a.node)
    }
}
