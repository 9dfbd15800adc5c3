//! Incidents: failures with their causes and the recovery.

use admin_ops::records::incident::{self, Incident};
use axum::extract::Path;

use crate::caller::{Caller, Reply};
use crate::problem::Problem;

/// All incidents, oldest first.
#[utoipa::path(get, path = "/api/v1/incidents", operation_id = "list_incidents", tag = "incidents",
    responses(
        (status = 200, description = "The incidents", body = Vec<Incident>),
        (status = 403, description = "The user is restricted by ACLs", body = Problem),
    )
)]
pub(crate) async fn list(caller: Caller) -> Reply<Vec<Incident>> {
    caller.reply(incident::list).await
}

/// An incident.
#[utoipa::path(get, path = "/api/v1/incidents/{id}", operation_id = "show_incident", tag = "incidents",
    params(("id" = String, Path, description = "The incident id")),
    responses(
        (status = 200, description = "The incident", body = Incident),
        (status = 403, description = "The user is restricted by ACLs", body = Problem),
        (status = 404, description = "There is no such incident", body = Problem),
    )
)]
pub(crate) async fn show(caller: Caller, Path(id): Path<String>) -> Reply<Incident> {
    caller.reply(move |cluster| incident::find(cluster, &id)).await
}
