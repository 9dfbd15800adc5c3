//! Rolling reboots. A command for the nodes needs root, so only the command line offers one.

use admin_ops::operate::reboot::{self, New, Plan, Progress};
use serde::Deserialize;

use super::input::{Body, Params, WriteOptions};
use super::strict::NoBody;
use crate::caller::{Caller, Reply};
use crate::problem::Problem;

/// Refuses `dry_run`, which would otherwise be ignored.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NoOptions {}

/// The reboot that is in progress or has failed.
#[utoipa::path(get, path = "/api/v1/reboot", operation_id = "show_reboot", tag = "nodes", responses(
    (status = 200, description = "Its progress; `null` if there is none", body = Option<Progress>),
))]
pub(crate) async fn show(caller: Caller) -> Reply<Option<Progress>> {
    caller.reply(|cluster| reboot::progress(&cluster.cib()?)).await
}

/// Drain and reboot nodes one at a time, waiting for redundancy after each.
#[utoipa::path(post, path = "/api/v1/reboot", operation_id = "begin_reboot", tag = "nodes", request_body = New,
    params(WriteOptions), responses(
    (status = 200, description = "The reboot has begun, unless this is a dry run", body = Plan),
    (status = 403, description = "The user is restricted by ACLs", body = Problem),
    (status = 409, description = "The reboot is not safe, or another has not finished", body = Problem),
))]
pub(crate) async fn begin(
    caller: Caller,
    Params(WriteOptions { dry_run }): Params<WriteOptions>,
    Body(new): Body<New>,
) -> Reply<Plan> {
    caller.ensure_full_access().await?;
    let planned = caller.reply(move |cluster| {
        let plan = reboot::plan(cluster, &new, false)?;
        if !dry_run {
            reboot::begin(cluster, &plan, None)?;
        }
        Ok(plan)
    });
    planned.await
}

/// Continue a reboot that has failed.
#[utoipa::path(post, path = "/api/v1/reboot/resume", operation_id = "resume_reboot", tag = "nodes", responses(
    (status = 200, description = "Its progress", body = Option<Progress>),
    (status = 404, description = "There is no reboot", body = Problem),
))]
pub(crate) async fn resume(
    caller: Caller,
    _: Params<NoOptions>,
    _: NoBody,
) -> Reply<Option<Progress>> {
    caller
        .reply(|cluster| {
            reboot::resume(cluster, false).and_then(|_| reboot::progress(&cluster.cib()?))
        })
        .await
}

/// Reboot no further node.
#[utoipa::path(delete, path = "/api/v1/reboot", operation_id = "cancel_reboot", tag = "nodes", responses(
    (status = 200, description = "A message that names a node left in standby", body = String,
     content_type = "application/json"),
    (status = 404, description = "There is no reboot", body = Problem),
))]
pub(crate) async fn cancel(caller: Caller, _: Params<NoOptions>, _: NoBody) -> Reply<String> {
    caller.reply(reboot::cancel).await
}
