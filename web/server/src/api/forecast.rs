//! The forecast, as `systole check --json` prints it.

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
