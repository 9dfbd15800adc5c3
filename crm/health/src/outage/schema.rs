//! The API description of an [`Outage`](super::Outage), whose fields come from a crate without schemas.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A node outage. Times are milliseconds since the epoch.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Absence {
    /// The node.
    pub node: String,
    /// When the outage began.
    pub since_ms: u64,
    /// Whether the node shut down cleanly.
    pub announced: bool,
    /// When and why the node was declared lost.
    pub given_up: Option<GivenUp>,
    /// When fencing was confirmed.
    pub fenced_ms: Option<u64>,
    /// When the node rejoined.
    pub back_ms: Option<u64>,
    /// The remaining grace period.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left_ms: Option<u64>,
}

/// Why a missing node was declared lost.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct GivenUp {
    /// The time of the decision, in milliseconds since the epoch.
    pub at_ms: u64,
    /// The DC that made the decision.
    pub by: String,
    /// `time-over` or `power-off`.
    pub reason: String,
}
