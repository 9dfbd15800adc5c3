//! Planned work of any kind. Each kind begins at its own route.

use admin_ops::operate::intervention::{self, Action};
use admin_ops::writing::disruption::DisruptionPolicy;
use admin_ops::writing::procedure::{self, Procedure};
use axum::extract::Path;
use serde::Deserialize;
use utoipa::ToSchema;

use super::input::{Body, Params};
use crate::caller::{Caller, Reply};
use crate::problem::Problem;

/// Refuses `dry_run`, which would otherwise be ignored.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NoOptions {}

/// A decision about a procedure.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ProcedureOrder)]
pub(crate) struct Order {
    action: Action,
}

/// The latest procedures that have ended, and then those in progress.
#[utoipa::path(get, path = "/api/v1/procedures", operation_id = "list_procedures", tag = "procedures", responses(
    (status = 200, description = "All procedures, or only the caller's own if ACLs apply", body = Vec<Procedure>),
))]
pub(crate) async fn list(caller: Caller) -> Reply<Vec<Procedure>> {
    caller.reply(procedure::list).await
}

/// Resume or cancel a procedure.
#[utoipa::path(post, path = "/api/v1/procedures/{id}/actions", operation_id = "act_on_procedure", tag = "procedures",
    request_body = Order, params(("id" = String, Path, description = "The procedure's id")), responses(
    (status = 200, description = "A message about the effect", body = String, content_type = "application/json"),
    (status = 404, description = "The procedure is not in progress", body = Problem),
    (status = 409, description = "The procedure is not in a state for the action", body = Problem),
))]
pub(crate) async fn act(
    caller: Caller,
    Path(id): Path<String>,
    _: Params<NoOptions>,
    Body(Order { action }): Body<Order>,
) -> Reply<String> {
    caller
        .reply(move |cluster| intervention::act(cluster, &id, action, DisruptionPolicy::NOW))
        .await
}
