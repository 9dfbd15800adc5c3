//! Health checks for load balancers and monitoring: whether the cluster works on this node, and whether a
//! resource would serve a client here. The result is the status code;
//! no login is needed.

use std::sync::Arc;
use std::time::Duration;

use admin_ops::state::status::{ClusterState, Serving, serving};
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use cib_model::Role;
use crm_api::Info;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::app::App;
use crate::cached::Cached;
use crate::daemon::Daemon;
use crate::problem::Problem;

/// Cache lifetime, because many load balancers poll frequently.
const AGE: Duration = Duration::from_millis(250);

/// State shared by the handlers.
#[derive(Clone)]
pub(crate) struct HealthState {
    daemon: Daemon,
    latest: Arc<Cached<ClusterState>>,
}

impl HealthState {
    async fn seen(&self) -> Result<Arc<ClusterState>, Problem> {
        self.latest
            .get(self.daemon.run_as_server(admin_ops::state::facts::for_load_balancers))
            .await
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
    // `get` also answers HEAD. OPTIONS is HAProxy's default.
    Router::new()
        .route("/health", get(health).options(health))
        .route("/primary", get(primary).options(primary))
        .route("/replica", get(replica).options(replica))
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
    /// The most WAL that a standby may have left to replay: bytes, or a size such as `16MB`. A standby whose
    /// lag is unknown fails the check. A primary has no lag.
    lag: Option<String>,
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
    /// Why the check fails although the resource is active here.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
}

/// Whether to route writes to this node: the resource is promoted here, or is active here and not promotable.
#[utoipa::path(get, path = "/primary", operation_id = "primary", tag = "health", params(ResourceQuery), responses(
    (status = 200, description = "Writes should be routed to this node", body = Part),
    (status = 400, description = "The lag limit is invalid", body = Problem),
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
    (status = 400, description = "The lag limit is invalid", body = Problem),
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
    ResourceQuery { resource, lag }: ResourceQuery,
    wanted: impl Fn(Role) -> bool,
) -> Result<(StatusCode, Json<Part>), Problem> {
    let lag_max = lag.as_deref().map(parse_size).transpose()?;
    let facts = look.seen().await?;
    let node = facts.info.name.clone();
    let Some(mut found) = serving(&facts, &resource, &node) else {
        let text = format!("resource '{resource}' does not exist");
        return Err(Problem::new(StatusCode::NOT_FOUND, text));
    };

    // A partitioned node's state may be stale.
    if !Health::of(&facts.info).is_good() {
        found = Serving::default();
    }

    let reason = found.obstacle.or_else(|| excess_lag(&found, lag_max?)).map(str::to_owned);
    let is_good = found.role.is_some_and(wanted) && reason.is_none();
    let role = found.role.map(|role| format!("{role:?}"));
    Ok((status(is_good), Json(Part { node, resource, role, reason })))
}

fn excess_lag(found: &Serving, lag_max: u64) -> Option<&'static str> {
    match (found.role?, found.lag_bytes) {
        (Role::Unpromoted, None) => Some("the lag is unknown"),
        (Role::Unpromoted, Some(lag)) if lag > lag_max => Some("the lag exceeds the limit"),
        _ => None,
    }
}

/// As in PostgreSQL, units are powers of 1024.
fn parse_size(text: &str) -> Result<u64, Problem> {
    let invalid = || {
        let problem = Problem::new(StatusCode::BAD_REQUEST, format!("lag={text} is not a size"));
        problem.remedy("give a whole number of bytes, or of kB, MB, GB or TB")
    };

    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    let factor: u64 = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "kb" | "kib" => 1 << 10,
        "mb" | "mib" => 1 << 20,
        "gb" | "gib" => 1 << 30,
        "tb" | "tib" => 1 << 40,
        _ => return Err(invalid()),
    };
    number.parse().ok().and_then(|number| factor.checked_mul(number)).ok_or_else(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recorded;

    #[test]
    fn a_lag_limit_is_a_size() {
        assert_eq!(["0", "512", "16MB"].map(|text| parse_size(text).unwrap()), [0, 512, 16 << 20]);
        for text in ["", "-1", "1.5MB", "5s", "MB", "99999999999TB"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_unknown_lag_fails_only_a_standby() {
        let passes = |role, lag_bytes| {
            excess_lag(&Serving { role: Some(role), obstacle: None, lag_bytes }, 10).is_none()
        };
        assert!(passes(Role::Promoted, None) && passes(Role::Unpromoted, Some(10)));
        assert!(!passes(Role::Unpromoted, None) && !passes(Role::Unpromoted, Some(11)));
    }

    #[test]
    fn reports_role_of_local_instance() {
        let now = admin_base::dates::Date::now().time();
        let facts = ClusterState::of(
            workloads_list::ALL,
            admin_ops::state::facts::Facts::new(Info::default(), recorded::cib().into(), now),
        );
        let role = |id: &str, node: &str| serving(&facts, id, node).map(|found| found.role);
        assert_eq!(role("db-clone", "node1"), Some(Some(Role::Promoted)));
        assert_eq!(role("db", "node2"), Some(Some(Role::Unpromoted)));
        assert_eq!(role("db", "node3"), Some(None));
        assert_eq!(role("vip", "node1"), Some(Some(Role::Started)));
        assert_eq!(role("vip", "node2"), Some(None));
        assert_eq!(role("web", "node1"), Some(None), "one of the group's members is stopped");
        assert_eq!(role("nothing", "node1"), None);
    }
}
