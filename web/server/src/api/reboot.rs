//! Rolling reboots. A command for the nodes needs root, so only the command line offers one.

use admin_ops::operate::reboot::{self, New, Plan, Progress};

use super::input::{Body, Params, WriteOptions};
use crate::caller::{Caller, Reply};
use crate::problem::Problem;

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
