//! Transition graph types: produced by the scheduler and executed by the controller.
//!
//! A [`Transition`] is a set of [`Synapse`]s. A synapse fires its action once all of its inputs have
//! completed. The two sides share only this crate: the controller never links the scheduler.

#![forbid(unsafe_code)]

mod dependencies;
mod fate;
mod precedence;
mod reach;
mod stakes;
mod xml;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use dependencies::{Dependencies, Order, Relations, Task};
pub use fate::{FenceAction, Ground, PlannedFence, Proof};
pub use precedence::{Turn, Yielding};
pub use stakes::{NodeSet, Stake, Stakes, YieldReason};

/// A string shared between the actions of a plan.
pub type Str = Arc<str>;

/// The node attribute with the time at which a node was unfenced.
pub const NODE_UNFENCED: &str = "#node-unfenced";

/// The node attribute that is set from a failed unfencing until a successful one.
pub const UNFENCING_FAILED: &str = "#unfencing-failed";

/// The attribute of a node that has rejoined during its fence, for as long as its device may still power it off.
pub const FENCE_RECALLED: &str = "#fence-recalled";

/// A complete plan, computed from one CIB at one point in time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transition {
    /// Transition number; part of every transition key.
    pub id: u32,
    /// `cluster-delay`, as configured (for example `60s`).
    pub cluster_delay: String,
    /// `fencing-timeout`, as configured.
    pub fencing_timeout: String,
    /// Value for `failed-stop-offset`.
    pub failed_stop_offset: String,
    /// Value for `failed-start-offset`.
    pub failed_start_offset: String,
    /// `batch-limit`: how many actions may run at a time in the cluster, 0 for no limit.
    pub batch_limit: i32,
    /// `migration-limit`, if set.
    pub migration_limit: Option<i32>,
    /// When to plan again even if nothing has changed, in seconds since the epoch.
    pub recheck_by: Option<i64>,
    /// The actions and their dependencies.
    pub synapses: Vec<Synapse>,
    /// Dependencies that are not part of the plan. Actions that depend on them are not executed in this
    /// transition.
    pub outside: Vec<Outside>,
    /// Names of the nodes whose shutdown is blocked, each with the reason.
    pub detained: Vec<(Str, Str)>,
    /// Empty unless the plan is for a running cluster.
    pub dependencies: Dependencies,
    /// Ids of the actions that belong to earlier transitions: pending starts and promotions, and their
    /// post-notifications.
    pub resumed: Vec<u32>,
    /// Whether `no-quorum-policy=freeze` applies, so that no later plan would start what this one stops.
    pub is_frozen: bool,
    /// The safety orderings that the scheduler has dropped, and the limits that it has exhausted.
    pub shortfalls: Vec<String>,
    /// Empty unless the plan is for a running cluster.
    pub stakes: Stakes,
}

/// An action that is not part of the plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outside {
    /// The action, without its parameters.
    pub action: Action,
    /// For a pseudo-action, the ids of the [`Action`]s that it would wait for.
    pub inputs: Vec<u32>,
}

/// One action and the actions that have to complete before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Synapse {
    /// Number of the synapse within the transition.
    pub id: u32,
    /// Higher priorities start first when actions are throttled.
    pub priority: i32,
    pub action: Action,
    /// Ids of the [`Action`]s that must complete first.
    pub inputs: Vec<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActionKind {
    /// An operation of a resource, on a node (`rsc_op`).
    Resource,
    /// A pseudo-action that only orders other actions (`pseudo_event`).
    Pseudo,
    /// An action of the cluster itself (`crm_event`): `stonith`, `do_shutdown`,
    /// `clear_failcount`, `lrm_delete`.
    Cluster,
}

/// An action in the graph.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Action {
    /// Number of the action within the transition.
    pub id: u32,
    pub kind: ActionKind,
    /// `start`, `stop`, `monitor`, `notify`, `stonith`, …
    pub operation: Str,
    /// `RESOURCE_OPERATION_INTERVAL`, the key under which its result is recorded.
    pub key: String,
    /// The key with the clone instance's number, where it differs from `key`.
    pub internal_key: Option<String>,
    /// Name of the target node.
    pub on_node: Option<Str>,
    /// The target node's id in the CIB.
    pub on_node_uuid: Option<Str>,
    /// The connection host, if `on_node` is a remote or guest node.
    pub router_node: Option<Str>,
    /// The resource, for resource actions and those that concern one.
    pub resource: Option<Arc<Resource>>,
    /// Parameters and `CRM_meta_*` values, sorted by name.
    pub attributes: Vec<(Str, Str)>,
    /// Ids of the nodes that this action takes down.
    pub downed: Vec<Str>,
    /// Parameters whose names are not XML names (they start with a digit).
    pub params: Vec<(Str, Str)>,
    /// Names of the parameters that are configured for this operation only. Not written to XML.
    pub own_params: Vec<Str>,
    /// Ids of remote nodes with whether they are now in maintenance, for `maintenance_nodes`.
    pub maintenance: Vec<(Str, bool)>,
    /// Time of the resource's shutdown lock on this node, in seconds since the epoch.
    pub shutdown_lock: Option<i64>,
    /// Human-readable reason for the action.
    pub reason: Option<Str>,
    /// Set if the operation is `stonith`.
    pub fence: Option<PlannedFence>,
}

impl Action {
    /// The value of attribute `name`.
    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.iter().find(|(n, _)| **n == *name).map(|(_, v)| &**v)
    }
}

/// The `<primitive>` of an action: the resource and its agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resource {
    /// The id used by the executor (without instance number for anonymous clones).
    pub id: Str,
    /// The id with instance number, where it differs.
    pub long_id: Option<Str>,
    /// `ocf`, `systemd`, `stonith`, `lsb`, `service`.
    pub class: Str,
    /// The provider, for classes that have one.
    pub provider: Option<Str>,
    /// The agent's name.
    pub agent: Str,
}
