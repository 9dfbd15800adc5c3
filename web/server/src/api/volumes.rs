//! Replicated volumes. They are created and changed with the command line.

use admin_ops::workloads::volume::{self, Volume};
use axum::extract::Path;

use crate::caller::{Caller, Reply};
use crate::problem::Problem;

/// All volumes, and the DRBD resources that were configured by hand.
#[utoipa::path(get, path = "/api/v1/volumes", operation_id = "list_volumes", tag = "volumes", responses(
    (status = 200, description = "The volumes", body = Vec<Volume>),
))]
pub(crate) async fn list(caller: Caller) -> Reply<Vec<Volume>> {
    caller.reply(volume::list).await
}

/// A volume with its copies.
#[utoipa::path(get, path = "/api/v1/volumes/{name}", operation_id = "show_volume", tag = "volumes",
    params(("name" = String, Path, description = "The volume's name")), responses(
    (status = 200, description = "The volume", body = Volume),
    (status = 404, description = "There is no such volume", body = Problem),
))]
pub(crate) async fn show(caller: Caller, Path(name): Path<String>) -> Reply<Volume> {
    caller.reply(move |cluster| volume::show(cluster, &name)).await
}
