//! The state of the cluster, as `systole status --json` prints it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::shape;
use crate::caller::{Caller, Reply};
use crate::problem::Problem;

/// The cluster status, as visible to the user.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Status {
    /// The cluster's name.
    pub(crate) cluster: String,
    /// The DC, if one is elected.
    pub(crate) dc: Option<String>,
    /// Whether this partition has quorum.
    pub(crate) quorate: bool,
    /// All nodes.
    pub(crate) nodes: Vec<Node>,
    /// The top-level resources.
    pub(crate) resources: Vec<Resource>,
    /// Failed operations.
    pub(crate) failures: Vec<Failure>,
    /// The latest fencing attempt per node.
    pub(crate) fencing: Vec<Fencing>,
    /// Urgent problems and their remedies.
    pub(crate) attention: Vec<String>,
    /// The time of this snapshot, in seconds since the epoch.
    pub(crate) at_s: i64,
}

/// A node.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Node {
    /// The node name.
    pub(crate) name: String,
    /// The node state as text, such as `online, standby`.
    pub(crate) state: String,
    /// Whether the node is the DC.
    pub(crate) dc: bool,
    /// The outage timeline, while the node is absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) absence: Option<Absence>,
    /// Whether the other members can fence the node (`Yes`, `Reduced`, `No`, `Unknown`), if that is verified.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fence_ready: Option<String>,
}

/// A node outage. Times are milliseconds since the epoch.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Absence {
    /// The node.
    pub(crate) node: String,
    /// When the outage began.
    pub(crate) since_ms: u64,
    /// Whether the node shut down cleanly.
    pub(crate) announced: bool,
    /// When and why the node was declared lost.
    pub(crate) given_up: Option<GivenUp>,
    /// When fencing was confirmed.
    pub(crate) fenced_ms: Option<u64>,
    /// When the node rejoined.
    pub(crate) back_ms: Option<u64>,
    /// The remaining grace period.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) left_ms: Option<u64>,
}

/// Why a missing node was declared lost.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct GivenUp {
    /// The time of the decision, in milliseconds since the epoch.
    pub(crate) at_ms: u64,
    /// The DC that made the decision.
    pub(crate) by: String,
    /// `time-over` or `power-off`.
    pub(crate) reason: String,
}

/// A resource.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Resource {
    /// The resource id.
    pub(crate) id: String,
    /// The agent, or the resource kind in brackets.
    pub(crate) agent: String,
    /// `Started`, `Stopped`, `Promoted`, `Starting` and so on; empty if it has members.
    pub(crate) state: String,
    /// The nodes where the resource is active.
    pub(crate) nodes: Vec<String>,
    /// When the resource entered this state on these nodes, in seconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) since_s: Option<i64>,
    /// Notable conditions, such as `disabled` or `blocked`.
    pub(crate) notes: Vec<String>,
    /// The resource's members or instances.
    #[schema(no_recursion)]
    pub(crate) members: Vec<Resource>,
}

/// A failed operation.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Failure {
    /// The operation, such as `vip_monitor_10000`.
    pub(crate) operation: String,
    /// The node.
    pub(crate) node: String,
    /// The agent's exit code.
    pub(crate) code: i32,
    /// The agent's exit reason; may be empty.
    pub(crate) reason: String,
    /// The time of the failure, in seconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) at_s: Option<i64>,
}

/// The latest fencing attempt on a node.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Fencing {
    /// The node.
    pub(crate) target: String,
    /// `reboot`, `off` or `on`.
    pub(crate) action: String,
    /// `pending`, `done` or `failed`.
    pub(crate) state: String,
    /// The failure reason; for a pending operation, why the previous attempt failed.
    pub(crate) reason: Option<String>,
    /// Whether fencing has failed too often to be retried immediately.
    pub(crate) given_up: bool,
}

/// The state of the cluster.
#[utoipa::path(
    get,
    path = "/api/v1/status", operation_id = "show_status",
    tag = "status",
    responses(
        (status = 200, description = "The cluster status", body = Status),
        (status = 401, description = "Not logged in", body = Problem),
        (status = 503, description = "The cluster is unavailable", body = Problem),
    )
)]
pub(crate) async fn status(caller: Caller) -> Reply<Status> {
    caller.reply(|cluster| shape(&admin_ops::status::of(cluster)?)).await
}
