//! The configuration as a whole: XML, cluster options and change history.

use std::collections::BTreeMap;

use admin_ops::configure::property;
use admin_ops::syntax::diff::of_record;
use admin_ops::syntax::replace;
use admin_ops::writing::transaction::{read_with_version, version};
use axum::body::Bytes;
use axum::extract::Path;
use axum::http::{HeaderName, HeaderValue, header};
use cib_xml::{Doc, Style};
use crm_history::Change;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::input::{Body, IfMatch, Params, Restorer, RestoringQuery, WriteOptions};
use super::outcome::Outcome;
use super::strict::NoBody;
use crate::caller::{Caller, ChangeResponse, Reply, Writer, etag};
use crate::problem::Problem;
use crate::record;

type Xml = ([(HeaderName, HeaderValue); 1], [(HeaderName, HeaderValue); 1], String);

/// The CIB, including configuration and status, as visible to the user. This export can be applied again, so it
/// is not redacted: it has every password that the user's ACLs allow them to read.
#[utoipa::path(get, path = "/api/v1/configuration", operation_id = "show_configuration", tag = "configuration", responses(
    (status = 200, description = "The CIB; `ETag` is the version of its configuration",
     body = String, content_type = "application/xml"),
))]
pub(crate) async fn show(caller: Caller) -> Result<Xml, Problem> {
    let cib = caller.reply(read_with_version).await?.0;
    let kind = [(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"))];
    Ok((kind, etag(&version(&cib)), cib.root().to_xml(Style::Pretty)))
}

/// Replace the configuration sections contained in the body, keeping all others. Resource agent state is
/// preserved unless `reset_agent_state` is set.
#[utoipa::path(put, path = "/api/v1/configuration", operation_id = "replace_configuration", tag = "configuration",
    request_body(content = String, content_type = "application/xml",
                 description = "A CIB, or its `configuration` element"),
    params(RestoringQuery, IfMatch), responses(Outcome))]
pub(crate) async fn replace(
    Restorer(writer, resets_agent_state): Restorer,
    body: Bytes,
) -> ChangeResponse {
    admin_base::complexity::check_configuration(&body).map_err(super::input::too_large)?;

    writer
        .restore(resets_agent_state, move |_, cib| {
            let mut after =
                replace::with_file(cib, &Doc::parse(&common_text::decode(body.to_vec())?)?)?;
            admin_ops::syntax::text::completeness::check_xml(cib, &after)?;
            admin_ops::operate::update::keep_digests(cib, &mut after);
            Ok(after)
        })
        .await
}

/// The configured cluster options.
#[utoipa::path(get, path = "/api/v1/properties", operation_id = "list_properties", tag = "configuration", responses(
    (status = 200, description = "Names and values", body = BTreeMap<String, String>),
))]
pub(crate) async fn properties(caller: Caller) -> Reply<BTreeMap<String, String>> {
    caller
        .reply(|cluster| Ok(admin_ops::shared::edit::redacted(property::list(&cluster.cib()?))))
        .await
}

/// Set cluster options. `null` resets an option to its default.
#[utoipa::path(patch, path = "/api/v1/properties", operation_id = "set_properties", tag = "configuration",
    request_body = BTreeMap<String, Option<String>>,
    params(WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn set_properties(
    writer: Writer,
    Body(options): Body<BTreeMap<String, Option<String>>>,
) -> ChangeResponse {
    let pair =
        |(name, value): (String, Option<String>)| format!("{name}={}", value.unwrap_or_default());
    let pairs: Vec<String> = options.into_iter().map(pair).collect();
    let plan = move |_: &mut _, cib: &Doc| {
        property::check(&pairs)?;
        property::set(cib, &pairs)
    };
    writer.change(plan).await
}

/// A change of the configuration.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = PastChange)]
pub(crate) struct Past {
    /// The resulting configuration version.
    pub(crate) id: String,
    /// The time of the change, in milliseconds since the epoch.
    pub(crate) at_ms: u64,
    /// The author; empty if the change came from another partition.
    pub(crate) user: String,
    /// The client program.
    pub(crate) client: String,
    /// The originating node.
    pub(crate) node: String,
    /// The changes, one per line; `null` if they were too large to record.
    pub(crate) changes: Option<Vec<String>>,
}

/// Limits the history search.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct HistoryLimit {
    /// The number of most recent entries to search in this node's history; the default and maximum is 1000.
    limit: Option<u32>,
}

impl HistoryLimit {
    /// The effective limit.
    pub(super) fn limit(&self) -> u32 {
        self.limit.unwrap_or(u32::MAX)
    }
}

/// Converts a change, describing its differences as text.
fn from_record(change: Change, cib: &cib_xml::Doc) -> Past {
    let changes = of_record(&change, Some(cib));
    let Change { id, at_ms, user, client, node, .. } = change;
    Past { id, at_ms, user, client, node, changes }
}

/// Recent configuration changes, oldest first.
#[utoipa::path(get, path = "/api/v1/configuration/history", operation_id = "list_changes", tag = "configuration", params(HistoryLimit),
    responses(
        (status = 200, description = "The changes that this node has recorded", body = Vec<Past>),
        (status = 403, description = "The user is restricted by ACLs", body = Problem),
    )
)]
pub(crate) async fn history(
    caller: Caller,
    Params(extent): Params<HistoryLimit>,
) -> Reply<Vec<Past>> {
    let all = caller.reply(move |cluster| {
        let changes = record::changes(cluster, None, extent.limit())?;
        let cib = cluster.cib()?;
        Ok(changes.into_iter().map(|change| from_record(change, &cib)).collect())
    });
    all.await
}

/// Undo a change while keeping later ones. Resource agent state is preserved unless `reset_agent_state` is
/// set.
#[utoipa::path(post, path = "/api/v1/configuration/history/{id}/undo", operation_id = "undo_change", tag = "configuration",
    params(("id" = String, Path, description = "The change id"), RestoringQuery, IfMatch), responses(Outcome))]
pub(crate) async fn undo_change(
    Restorer(writer, resets_agent_state): Restorer,
    Path(id): Path<String>,
    _: NoBody,
) -> ChangeResponse {
    writer.undo(id, resets_agent_state).await
}
