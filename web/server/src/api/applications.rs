//! Applications from Compose files. They are deployed with the command line, which reads their files.

use admin_ops::workloads::application::{self, Application};
use axum::extract::Path;
use serde::Deserialize;
use utoipa::ToSchema;

use super::input::{Body, IfMatch, WriteOptions};
use super::outcome::Outcome;
use crate::caller::{Caller, ChangeResponse, Reply, Writer};
use crate::problem::Problem;

/// All applications, without the processor and memory use of their replicas.
#[utoipa::path(get, path = "/api/v1/applications", operation_id = "list_applications", tag = "applications", responses(
    (status = 200, description = "The applications", body = Vec<Application>),
    (status = 403, description = "The user is restricted by ACLs", body = Problem),
))]
pub(crate) async fn list(caller: Caller) -> Reply<Vec<Application>> {
    caller.ensure_full_access().await?;
    caller.reply(application::list).await
}

/// An application's services, replicas and revisions.
#[utoipa::path(get, path = "/api/v1/applications/{name}", operation_id = "show_application", tag = "applications",
    params(("name" = String, Path, description = "The application's name")), responses(
    (status = 200, description = "The application", body = Application),
    (status = 403, description = "The user is restricted by ACLs", body = Problem),
    (status = 404, description = "There is no such application", body = Problem),
))]
pub(crate) async fn show(caller: Caller, Path(name): Path<String>) -> Reply<Application> {
    caller.ensure_full_access().await?;
    let read = caller.reply(move |cluster| {
        let mut found = application::show(cluster, &name)?;
        application::add_usage(cluster, &mut found.services);
        Ok(found)
    });
    read.await
}

/// The revision to return to.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ApplicationRollback)]
pub(crate) struct Rollback {
    /// By default, the latest one that differs from what is configured.
    pub(crate) revision: Option<u64>,
}

/// Begin a rollback. The response does not wait for its outcome.
#[utoipa::path(post, path = "/api/v1/applications/{name}/rollback", operation_id = "roll_back_application",
    tag = "applications", request_body = Rollback,
    params(("name" = String, Path, description = "The application's name"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn roll_back(
    writer: Writer,
    Path(name): Path<String>,
    Body(rollback): Body<Rollback>,
) -> ChangeResponse {
    writer.caller.ensure_full_access().await?;
    writer
        .run(move |cluster, transaction| {
            application::begin_rollback(cluster, transaction, &name, rollback.revision)
        })
        .await
}
