//! The configuration as a whole: its XML, its options, and the history of its changes.

use std::collections::BTreeMap;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::{HeaderName, HeaderValue, header};
use cib_xml::{Doc, Style};
use cli_operator::changes::details;
use cli_operator::edit::no_such;
use cli_operator::{Cluster, change as preview, property, undo};
use crm_history::{Change, Entry};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::change::{self, Answer, Outcome};
use super::input::{Body, IfMatch, Manner, Params, Restoring, RestoringQuery};
use crate::access::User;
use crate::app::App;
use crate::problem::Problem;
use crate::record;

type Xml = ([(HeaderName, HeaderValue); 1], [(HeaderName, HeaderValue); 1], String);

/// The CIB, with configuration and status, as far as the user may see it.
#[utoipa::path(get, path = "/api/v1/configuration", operation_id = "show_configuration", tag = "configuration", responses(
    (status = 200, description = "The CIB; `ETag` is the version of its configuration",
     body = String, content_type = "application/xml"),
))]
pub(crate) async fn show(State(app): State<App>, user: User) -> Result<Xml, Problem> {
    let cib = app.daemon.run(&user.name, change::read).await?;
    let kind = [(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"))];
    Ok((kind, change::etag(&change::version(&cib)), cib.root().to_xml(Style::Pretty)))
}

/// Replace the sections of the configuration that the body contains, and leave all others. The state of
/// resource agents is left alone unless `reset_agent_state` is set.
#[utoipa::path(put, path = "/api/v1/configuration", operation_id = "replace_configuration", tag = "configuration",
    request_body(content = String, content_type = "application/xml",
                 description = "A CIB, or its element `configuration`"),
    params(RestoringQuery, IfMatch), responses(Outcome))]
pub(crate) async fn replace(
    State(app): State<App>,
    user: User,
    restoring: Restoring,
    body: Bytes,
) -> Answer {
    change::restore(&app, &user, restoring, move |_, cib| {
        preview::with_file(cib, &Doc::parse(&text_base::decode(body.to_vec())?)?)
    })
    .await
}

/// The options of the cluster that are set.
#[utoipa::path(get, path = "/api/v1/properties", operation_id = "list_properties", tag = "configuration", responses(
    (status = 200, description = "Names and values", body = BTreeMap<String, String>),
))]
pub(crate) async fn properties(
    State(app): State<App>,
    user: User,
) -> Result<Json<BTreeMap<String, String>>, Problem> {
    let all = app
        .daemon
        .run(&user.name, |cluster| Ok(property::list(&cluster.cib()?).into_iter().collect()));
    all.await.map(Json)
}

/// Set options of the cluster; `null` removes one, so that its default applies.
#[utoipa::path(patch, path = "/api/v1/properties", operation_id = "set_properties", tag = "configuration",
    request_body = BTreeMap<String, Option<String>>,
    params(Manner, IfMatch), responses(Outcome))]
pub(crate) async fn set_properties(
    State(app): State<App>,
    user: User,
    manner: Manner,
    Body(options): Body<BTreeMap<String, Option<String>>>,
) -> Answer {
    let pair =
        |(name, value): (String, Option<String>)| format!("{name}={}", value.unwrap_or_default());
    let pairs: Vec<String> = options.into_iter().map(pair).collect();
    let plan = move |_: &mut _, cib: &Doc| {
        property::check(&pairs)?;
        property::set(cib, &pairs)
    };
    change::make(&app, &user, manner, plan).await
}

/// A change of the configuration.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = PastChange)]
pub(crate) struct Past {
    /// The version that it led to.
    pub(crate) id: String,
    /// When, in milliseconds since the epoch.
    pub(crate) at_ms: u64,
    /// Who made it; empty if it came from another partition.
    pub(crate) user: String,
    /// The user's program.
    pub(crate) client: String,
    /// The node that it came from.
    pub(crate) node: String,
    /// What was changed, a line each; `null` if it was too large to be recorded.
    pub(crate) changes: Option<Vec<String>>,
}

/// How far to look back.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Extent {
    /// How many of the newest entries of this node's record to search; at most and by default 1000.
    limit: Option<u32>,
}

impl Extent {
    /// The most entries to search.
    pub(super) fn limit(&self) -> u32 {
        self.limit.unwrap_or(u32::MAX)
    }
}

fn past(cluster: &mut Cluster, id: Option<String>, limit: u32) -> anyhow::Result<Vec<Change>> {
    let changes =
        record::entries(cluster, id, limit)?.into_iter().filter_map(|entry| match entry {
            Entry::Change(change) => Some(change),
            _ => None,
        });
    Ok(changes.collect())
}

/// A change with its differences in words.
pub(crate) fn told(change: Change) -> Past {
    let doc = |xml: &Option<String>| xml.as_deref().and_then(|xml| Doc::parse(xml).ok());
    let reverse = doc(&change.reverse).unwrap_or_else(|| Doc::new("diff"));
    Past {
        changes: doc(&change.patch).map(|patch| details(&patch, &reverse)),
        id: change.id,
        at_ms: change.at_ms,
        user: change.user,
        client: change.client,
        node: change.node,
    }
}

/// The latest changes of the configuration, the newest last.
#[utoipa::path(get, path = "/api/v1/configuration/history", operation_id = "list_changes", tag = "configuration", params(Extent),
    responses(
        (status = 200, description = "The changes that this node has recorded", body = Vec<Past>),
        (status = 403, description = "Access rules apply to the user", body = Problem),
    )
)]
pub(crate) async fn history(
    State(app): State<App>,
    user: User,
    Params(extent): Params<Extent>,
) -> Result<Json<Vec<Past>>, Problem> {
    let all = app.daemon.run(&user.name, move |cluster| {
        let changes = past(cluster, None, extent.limit())?;
        Ok(changes.into_iter().map(told).collect())
    });
    all.await.map(Json)
}

/// Undo a change, and keep later ones. The state of resource agents is left alone unless
/// `reset_agent_state` is set.
#[utoipa::path(post, path = "/api/v1/configuration/history/{id}/undo", operation_id = "undo_change", tag = "configuration",
    params(("id" = String, Path, description = "Its id"), RestoringQuery, IfMatch), responses(Outcome))]
pub(crate) async fn take_back(
    State(app): State<App>,
    user: User,
    Path(id): Path<String>,
    restoring: Restoring,
) -> Answer {
    change::restore(&app, &user, restoring, move |cluster, cib| {
        let Some(change) = past(cluster, Some(id.clone()), 1)?.pop() else {
            return Err(no_such(format!("this node has no record of a change '{id}'")));
        };
        undo::undone(cib, &change)
    })
    .await
}
