//! The state of the cluster, as `systole status --json` prints it.

use admin_ops::state::status::health::Health;
use admin_ops::state::status::{self, Status};

use crate::caller::{Caller, Reply};
use crate::problem::Problem;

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
    caller.reply(status::of).await
}

/// The problems of the cluster, as `systole health --json` prints them.
#[utoipa::path(
    get,
    path = "/api/v1/health", operation_id = "show_health",
    tag = "status",
    responses(
        (status = 200, description = "The health of the cluster, whether good or bad", body = Health),
        (status = 401, description = "Not logged in", body = Problem),
        (status = 503, description = "The cluster is unavailable", body = Problem),
    )
)]
pub(crate) async fn health(caller: Caller) -> Reply<Health> {
    caller.reply(|cluster| Ok(status::of(cluster)?.health)).await
}
