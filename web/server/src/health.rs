//! Health checks for load balancers and monitoring: whether the cluster works on this node, and whether a
//! resource is active here. The result is the status code; no login is needed.

use std::sync::Arc;
use std::time::Duration;

use admin_ops::status::{role, view_of};
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use cib_model::{ResourceKind, Role};
use crm_api::Info;
use crm_scheduler::overview::{Overview, RscView};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::app::App;
use crate::cached::Cached;
use crate::daemon::Daemon;
use crate::problem::Problem;

/// Cache lifetime, because many load balancers poll frequently.
const AGE: Duration = Duration::from_millis(250);

/// A snapshot of this node's state.
pub(crate) struct Snapshot {
    info: Info,
    view: Overview,
}

/// State shared by the handlers.
#[derive(Clone)]
pub(crate) struct HealthState {
    daemon: Daemon,
    latest: Arc<Cached<Snapshot>>,
}

impl HealthState {
    async fn seen(&self) -> Result<Arc<Snapshot>, Problem> {
        let look = self.daemon.run_as_server(|cluster| {
            Ok(Snapshot { info: cluster.info()?, view: view_of(cluster.cib()?) })
        });
        self.latest.get(look).await
    }
}

/// This node's health.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Health {
    /// The node.
    pub(crate) node: String,
    /// Whether the node is a cluster member.
    pub(crate) member: bool,
    /// Whether the node's partition has quorum.
    pub(crate) quorate: bool,
    /// The DC, if there is one.
    pub(crate) dc: Option<String>,
}

impl Health {
    fn of(info: &Info) -> Health {
        let member = info.nodes.iter().any(|(_, name, member)| *name == info.name && *member);
        Health { node: info.name.clone(), member, quorate: info.quorate, dc: info.dc.clone() }
    }

    fn is_good(&self) -> bool {
        self.member && self.quorate && self.dc.is_some()
    }
}

pub(crate) fn routes<S>(app: &App) -> Router<S> {
    let look = HealthState { daemon: app.daemon.clone(), latest: Arc::new(Cached::new(AGE)) };
    Router::new()
        .route("/health", get(health))
        .route("/primary", get(primary))
        .route("/replica", get(replica))
        .with_state(look)
}

fn status(good: bool) -> StatusCode {
    if good { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

/// Whether this node is a working member of a cluster with quorum.
#[utoipa::path(get, path = "/health", operation_id = "health", tag = "health", responses(
    (status = 200, description = "The node is a working member with quorum", body = Health),
    (status = 503, description = "The node is not a working member with quorum, or its daemon is not \
        responding", body = Health),
))]
pub(crate) async fn health(
    State(look): State<HealthState>,
) -> Result<(StatusCode, Json<Health>), Problem> {
    let health = Health::of(&look.seen().await?.info);
    Ok((status(health.is_good()), Json(health)))
}

/// The resource to check.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ResourceQuery {
    /// The id of the resource. For a clone, either its own id or its child's.
    resource: String,
}

/// A resource's role on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Part {
    /// The node.
    pub(crate) node: String,
    /// The resource.
    pub(crate) resource: String,
    /// `Started`, `Promoted` or `Unpromoted`; `null` if the resource is not active here, or this node is not
    /// a working cluster member.
    pub(crate) role: Option<String>,
}

/// Whether to route writes to this node: the resource is promoted here, or is active here and not promotable.
#[utoipa::path(get, path = "/primary", operation_id = "primary", tag = "health", params(ResourceQuery), responses(
    (status = 200, description = "Writes should be routed to this node", body = Part),
    (status = 404, description = "The resource does not exist", body = Problem),
    (status = 503, description = "Writes should not be routed to this node", body = Part),
))]
pub(crate) async fn primary(
    State(look): State<HealthState>,
    Query(which): Query<ResourceQuery>,
) -> Result<(StatusCode, Json<Part>), Problem> {
    part(&look, which, |role| matches!(role, Role::Promoted | Role::Started)).await
}

/// Whether to route read-only clients to this node: the resource is promotable and active here, but not
/// promoted.
#[utoipa::path(get, path = "/replica", operation_id = "replica", tag = "health", params(ResourceQuery), responses(
    (status = 200, description = "Read-only clients should be routed to this node", body = Part),
    (status = 404, description = "The resource does not exist", body = Problem),
    (status = 503, description = "Read-only clients should not be routed to this node", body = Part),
))]
pub(crate) async fn replica(
    State(look): State<HealthState>,
    Query(which): Query<ResourceQuery>,
) -> Result<(StatusCode, Json<Part>), Problem> {
    part(&look, which, |role| role == Role::Unpromoted).await
}

async fn part(
    look: &HealthState,
    ResourceQuery { resource }: ResourceQuery,
    wanted: impl Fn(Role) -> bool,
) -> Result<(StatusCode, Json<Part>), Problem> {
    let seen = look.seen().await?;
    let node = seen.info.name.clone();
    let Some(role) = role_on(&seen.view, &resource, &node) else {
        let text = format!("resource '{resource}' does not exist");
        return Err(Problem::new(StatusCode::NOT_FOUND, text));
    };
    // A partitioned node's state may be stale.
    let role = role.filter(|_| Health::of(&seen.info).is_good());
    let good = role.is_some_and(wanted);
    let role = role.map(|role| format!("{role:?}"));
    Ok((status(good), Json(Part { node, resource, role })))
}

/// The role of a resource on a node, if it is active there; `None` if there is no such resource.
fn role_on(view: &Overview, id: &str, node: &str) -> Option<Option<Role>> {
    let node = view.nodes.iter().position(|known| *known.name == *node);
    let named = |rsc: &&RscView| *rsc.id == *id || *rsc.shown_id == *id || *rsc.def.id == *id;
    let mut found = view.resources.iter().filter(named).peekable();
    found.peek()?;
    Some(node.and_then(|node| found.filter_map(|rsc| role_of(view, rsc, node)).max()))
}

fn role_of(view: &Overview, rsc: &RscView, node: usize) -> Option<Role> {
    let mut parts = rsc.children.iter().map(|part| role_of(view, &view.resources[*part], node));
    match rsc.def.kind {
        _ if rsc.children.is_empty() => {
            let active = rsc.nodes.contains(&node) && !rsc.failed;
            active.then(|| role(view, rsc))
        }
        // A group is active only if all its members are.
        ResourceKind::Group => parts.by_ref().collect::<Option<Vec<Role>>>()?.into_iter().min(),
        _ => parts.flatten().max(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recorded;

    #[test]
    fn reports_role_of_local_instance() {
        let view = view_of(recorded::cib());
        let role = |id: &str, node: &str| role_on(&view, id, node);
        assert_eq!(role("db-clone", "node1"), Some(Some(Role::Promoted)));
        assert_eq!(role("db", "node2"), Some(Some(Role::Unpromoted)));
        assert_eq!(role("db", "node3"), Some(None));
        assert_eq!(role("vip", "node1"), Some(Some(Role::Started)));
        assert_eq!(role("vip", "node2"), Some(None));
        assert_eq!(role("web", "node1"), Some(None), "one of the group's members is stopped");
        assert_eq!(role("nothing", "node1"), None);
    }
}
