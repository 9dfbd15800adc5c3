//! The forecast, as `systole check --json` prints it, and the drill that has tested it.

use admin_ops::drill::{self, Report};
use admin_ops::judge::forecast::{self, Effort, Table};

use crate::caller::{Caller, Reply};
use crate::problem::Problem;

/// What the failure of each node, or of the witness, would do to the running services.
#[utoipa::path(get, path = "/api/v1/forecast", operation_id = "show_forecast", tag = "status",
    responses(
        (status = 200, description = "The forecast according to the latest checks", body = Table),
        (status = 403, description = "The user is restricted by ACLs", body = Problem),
    )
)]
pub(crate) async fn show(caller: Caller) -> Reply<Table> {
    caller.reply(|cluster| forecast::table(cluster, Effort::QUICK)).await
}

/// The report of the last failover drill, as `systole drill report --json` prints it.
#[utoipa::path(get, path = "/api/v1/drill", operation_id = "show_failover_drill", tag = "status",
    responses((status = 200, description = "The report; `null` if there has been no drill", body = Option<Report>))
)]
pub(crate) async fn last_drill(caller: Caller) -> Reply<Option<Report>> {
    caller.reply(drill::last).await
}
