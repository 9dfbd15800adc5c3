//! The logs of a resource.

use admin_ops::records::logs::{self, Logs};
use axum::extract::Path;
use serde::Deserialize;
use utoipa::IntoParams;

use super::input::Params;
use crate::caller::{Caller, Reply};
use crate::problem::Problem;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(crate) struct Selection {
    /// Only the lines from this node.
    node: Option<String>,
    /// The number of lines; the default is 50, and the maximum 1000.
    lines: Option<u32>,
}

/// The end of a resource's logs on all nodes, and the lines saved at its last failure.
#[utoipa::path(get, path = "/api/v1/resources/{id}/logs", operation_id = "show_resource_logs", tag = "resources",
    params(("id" = String, Path, description = "The resource id"), Selection),
    responses(
        (status = 200, description = "The logs", body = Logs),
        (status = 403, description = "The user is restricted by ACLs", body = Problem),
        (status = 404, description = "There is no such resource or node", body = Problem),
    )
)]
pub(crate) async fn show(
    caller: Caller,
    Path(id): Path<String>,
    Params(Selection { node, lines }): Params<Selection>,
) -> Reply<Logs> {
    caller
        .reply(move |cluster| logs::of(cluster, &id, node.as_deref(), lines.unwrap_or(logs::LINES)))
        .await
}
