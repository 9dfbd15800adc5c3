//! Transient node attributes, which are cleared when a node leaves the cluster.

use std::collections::BTreeMap;

use admin_ops::state::node;
use admin_ops::writing::preview::Changed;
use admin_ops::writing::transaction::version;
use axum::extract::Path;
use crm_api::Request;

use super::input::{Body, IfMatch, WriteOptions, reject_masked_secrets};
use super::outcome::Outcome;
use super::resources::changes;
use crate::caller::{Caller, ChangeResponse, Reply, Writer};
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
    caller: Caller,
    Path(name): Path<String>,
) -> Reply<BTreeMap<String, String>> {
    let all = caller.reply(move |cluster| {
        node::id(&cluster.cib()?, &cluster.info()?, &name)?;
        Ok(admin_ops::shared::edit::redacted(node::transient_attributes(cluster, &name)?))
    });
    all.await
}

/// Set transient attributes of a node. `null` removes an attribute, and omitted ones are unchanged. A value
/// of `value++` or `value+=N` increments a number.
#[utoipa::path(patch, path = "/api/v1/nodes/{name}/transient-attributes", operation_id = "set_transient_attributes", tag = "nodes",
    request_body = BTreeMap<String, Option<String>>,
    params(("name" = String, Path, description = "The node name"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn set(
    writer: Writer,
    Path(name): Path<String>,
    Body(attributes): Body<BTreeMap<String, Option<String>>>,
) -> ChangeResponse {
    writer
        .run(move |cluster, transaction| {
            let (cib, info) = (transaction.read(cluster)?, cluster.info()?);
            reject_masked_secrets(
                attributes.iter().filter_map(|(name, value)| Some((&**name, value.as_deref()?))),
            )?;
            let updates = node::transient(&name, &changes(&attributes)?)?;
            // The effects are predicted from what the cluster will record.
            let changed =
                transaction.predict(&cib, &node::recorded(&cib, &info, &name, &updates)?)?;
            if !transaction.dry_run {
                cluster.ask(Request::UpdateAttributes(updates))?;
            }
            Ok(Changed { applied: !transaction.dry_run, version: version(&cib), ..changed })
        })
        .await
}
