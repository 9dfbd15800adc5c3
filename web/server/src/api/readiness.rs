//! Failover readiness, as `systole readiness --json` prints it.

use admin_ops::judge::readiness::{self, Effort, Report};

use crate::caller::{Caller, Reply};
use crate::problem::Problem;

/// Whether each running resource could fail over.
#[utoipa::path(get, path = "/api/v1/readiness", operation_id = "show_failover_readiness", tag = "status",
    responses(
        (status = 200, description = "The readiness according to the latest checks", body = Report),
        (status = 403, description = "The user is restricted by ACLs", body = Problem),
    )
)]
pub(crate) async fn show(caller: Caller) -> Reply<Report> {
    caller.reply(|cluster| readiness::report(cluster, Effort::QUICK)).await
}

/// Repeat the readiness checks on all nodes, and wait up to 25 seconds for their results.
#[utoipa::path(post, path = "/api/v1/readiness/checks", operation_id = "check_failover_readiness", tag = "status",
    responses(
        (status = 200, description = "The readiness according to the new checks", body = Report),
        (status = 403, description = "The user is restricted by ACLs", body = Problem),
    )
)]
pub(crate) async fn check(caller: Caller) -> Reply<Report> {
    let report = caller.reply(|cluster| {
        readiness::recheck(cluster)?;
        readiness::report(cluster, Effort::THOROUGH)
    });
    report.await
}
