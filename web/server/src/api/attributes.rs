//! Transient node attributes, which are cleared when a node leaves the cluster.

use std::collections::BTreeMap;

use admin_ops::node;
use axum::Json;
use axum::extract::{Path, State};
use crm_api::Request;

use super::change::{self, ChangeResponse, Outcome};
use super::input::{Body, IfMatch, WriteOptions};
use super::resources::changes;
use crate::access::User;
use crate::app::App;
use crate::problem::Problem;

/// The transient attributes of a node.
#[utoipa::path(get, path = "/api/v1/nodes/{name}/transient-attributes", operation_id = "list_transient_attributes", tag = "nodes",
    params(("name" = String, Path, description = "The node name")),
    responses(
        (status = 200, description = "Names and values", body = BTreeMap<String, String>),
        (status = 404, description = "The node does not exist", body = Problem),
    )
)]
pub(crate) async fn list(
    State(app): State<App>,
    user: User,
    Path(name): Path<String>,
) -> Result<Json<BTreeMap<String, String>>, Problem> {
    let all = app.daemon.run(&user.name, move |cluster| {
        node::id(&cluster.cib()?, &cluster.info()?, &name)?;
        Ok(node::transient_attributes(cluster, &name)?.into_iter().collect())
    });
    all.await.map(Json)
}

/// Set transient attributes of a node. `null` removes an attribute, and omitted ones are unchanged. A value
/// of `value++` or `value+=N` increments a number.
#[utoipa::path(patch, path = "/api/v1/nodes/{name}/transient-attributes", operation_id = "set_transient_attributes", tag = "nodes",
    request_body = BTreeMap<String, Option<String>>,
    params(("name" = String, Path, description = "The node name"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn set(
    State(app): State<App>,
    user: User,
    Path(name): Path<String>,
    write_options: WriteOptions,
    Body(attributes): Body<BTreeMap<String, Option<String>>>,
) -> ChangeResponse {
    change::request(&app, &user, write_options, move |cluster, cib| {
        let info = cluster.info()?;
        let pairs = changes(attributes.iter().map(|(name, value)| (name, value.as_ref())))?;
        let updates = node::transient(&name, &pairs)?;
        let recorded = node::recorded(cib, &info, &name, &updates)?;
        Ok((recorded, Request::UpdateAttributes(updates)))
    })
    .await
}
