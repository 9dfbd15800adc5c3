//! Replicated databases, as managed by `systole database`.
//!
//! A change responds with the new status once it is complete. Only the copying of standbys continues
//! afterwards.

use std::collections::BTreeMap;
use std::net::IpAddr;

use admin_ops::database::Status;
use admin_ops::disruption::DisruptionPolicy;
use admin_ops::{Cluster, ErrorKind, database};
use axum::extract::Path;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::input::{Body, Params};
use super::strict::NoBody;
use crate::caller::{Caller, Reply, Unprivileged};
use crate::problem::Problem;

/// A PostgreSQL database to create.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewDatabase)]
pub(crate) struct New {
    /// The database name.
    id: String,
    /// The address of the primary.
    #[schema(value_type = String)]
    address: IpAddr,
    /// The address of a standby.
    #[schema(value_type = Option<String>)]
    read_address: Option<IpAddr>,
    /// The nodes to run on; by default all.
    #[serde(default)]
    nodes: Vec<String>,
    /// Lines for `pg_hba.conf`.
    #[serde(default)]
    hba: Vec<String>,
    /// The data directory of an existing server to adopt.
    adopt: Option<String>,
    /// Parameters of the agent.
    #[serde(default)]
    parameters: BTreeMap<String, String>,
}

/// An action on a database.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "action", rename_all = "kebab-case", deny_unknown_fields)]
#[schema(as = DatabaseAction)]
pub(crate) enum Order {
    /// Make a standby the primary.
    Switchover {
        /// By default the standby with the least lag.
        to: Option<String>,
    },
    /// Change settings, and restart the servers that need it.
    Set {
        /// An empty value resets a setting.
        settings: BTreeMap<String, String>,
        /// Leave restarts pending.
        #[serde(default)]
        no_restart: bool,
    },
    /// Replace the data of a standby with a new copy.
    Rebuild {
        /// The standby.
        node: String,
    },
    /// Promote a standby although the node with the latest commits is missing.
    Promote {
        /// The standby.
        node: String,
        /// Required if data may be lost. Without it, the error describes the possible loss.
        #[serde(default)]
        accept_data_loss: bool,
    },
}

/// The result of a change.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = DatabaseChanged)]
pub(crate) struct Changed {
    /// The steps that were taken, and warnings.
    messages: Vec<String>,
    /// The database afterwards, unless it was deleted.
    database: Option<Status>,
}

/// These changes have no preview, so `dry_run` must be rejected instead of ignored.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NoParams {}

/// A user who may read no resource must not be told that there is no database.
async fn ensure_sees_resources(caller: &Caller) -> Result<(), Problem> {
    let look =
        |cluster: &mut Cluster| Ok(admin_ops::resource::resources(&cluster.cib()?).is_some());
    let axum::Json(sees_resources) = caller.reply(look).await?;
    if sees_resources { Ok(()) } else { caller.ensure_full_access().await }
}

/// All databases.
#[utoipa::path(get, path = "/api/v1/databases", operation_id = "list_databases", tag = "databases", responses(
    (status = 200, description = "The state of each database", body = Vec<Status>),
))]
pub(crate) async fn list(caller: Caller) -> Reply<Vec<Status>> {
    ensure_sees_resources(&caller).await?;
    let read = |cluster: &mut Cluster| {
        let cib = cluster.cib()?;
        database::all(&cib).into_iter().map(|id| database::status(cluster, id)).collect()
    };
    caller.reply(read).await
}

/// One database.
#[utoipa::path(get, path = "/api/v1/databases/{id}", operation_id = "show_database", tag = "databases",
    params(("id" = String, Path, description = "The database name")), responses(
    (status = 200, description = "The database state", body = Status),
    (status = 404, description = "The database does not exist", body = Problem),
))]
pub(crate) async fn show(caller: Caller, Path(id): Path<String>) -> Reply<Status> {
    ensure_sees_resources(&caller).await?;
    caller.reply(move |cluster| database::status(cluster, &id)).await
}

/// Check all nodes, and create a database with its address.
#[utoipa::path(post, path = "/api/v1/databases", operation_id = "create_database", tag = "databases", request_body = New,
    responses(
    (status = 200, description = "The database is being set up", body = Changed),
    (status = 409, description = "A node is not ready, or the name is in use; nothing was changed", body = Problem),
))]
pub(crate) async fn create(
    caller: Caller,
    _: Params<NoParams>,
    Body(new): Body<New>,
) -> Reply<Changed> {
    let New { id, address, read_address, nodes, hba, adopt, parameters } = new;
    let (address, read_address) = (address.to_string(), read_address.map(|ip| ip.to_string()));
    let params = parameters.into_iter().collect();
    let new = database::New {
        id: id.clone(),
        address,
        read_address,
        nodes,
        hba,
        adopt,
        params,
        force: false,
    };
    change(&caller, id, move |cluster, _, tell| {
        let created = database::create(cluster, &new, &Unprivileged, tell)?;
        created.warnings.iter().for_each(|text| tell(text));
        Ok(())
    })
    .await
}

/// Switch over, change settings, rebuild a standby, or force a promotion.
#[utoipa::path(post, path = "/api/v1/databases/{id}/actions", operation_id = "act_on_database", tag = "databases",
    request_body = Order, params(("id" = String, Path, description = "The database name")), responses(
    (status = 200, description = "The action completed", body = Changed),
    (status = 404, description = "The database or instance does not exist", body = Problem),
    (status = 409, description = "The action is currently unsafe; nothing was changed", body = Problem),
))]
pub(crate) async fn act(
    caller: Caller,
    Path(id): Path<String>,
    _: Params<NoParams>,
    Body(order): Body<Order>,
) -> Reply<Changed> {
    change(&caller, id, move |cluster, id, tell| match order {
        Order::Switchover { to } => {
            match database::switchover_target(cluster, id, to.as_deref())? {
                (old, new) if old == new => Ok(()),
                (_, new) => database::switchover(cluster, id, &new, DisruptionPolicy::NOW),
            }
        }
        Order::Set { settings, no_restart } => {
            let items: Vec<String> =
                settings.iter().map(|(name, value)| format!("{name}={value}")).collect();
            database::set(
                cluster,
                id,
                &items,
                !no_restart,
                DisruptionPolicy::NOW,
                &Unprivileged,
                tell,
            )
        }
        Order::Rebuild { node } => {
            database::rebuild(cluster, id, &node, DisruptionPolicy::NOW, tell)
        }
        Order::Promote { node, accept_data_loss } => {
            match database::loss(cluster, id, &node)? {
                Some(loss) if !accept_data_loss => return Err(ErrorKind::Refused.error(loss)),
                loss => loss.iter().for_each(|text| tell(text)),
            }
            database::promote(cluster, id, &node)
        }
    })
    .await
}

/// Stop a database and remove it from the cluster. Its data is kept.
#[utoipa::path(delete, path = "/api/v1/databases/{id}", operation_id = "delete_database", tag = "databases",
    params(("id" = String, Path, description = "The database name")), responses(
    (status = 200, description = "The database was deleted", body = Changed),
    (status = 404, description = "The database does not exist", body = Problem),
))]
pub(crate) async fn delete(
    caller: Caller,
    Path(id): Path<String>,
    _: Params<NoParams>,
    _: NoBody,
) -> Reply<Changed> {
    change(&caller, id, |cluster, id, tell| {
        database::delete(cluster, id, DisruptionPolicy::NOW).map(|text| tell(&text))
    })
    .await
}

async fn change(
    caller: &Caller,
    id: String,
    work: impl FnOnce(&mut Cluster, &str, database::ProgressFn<'_>) -> anyhow::Result<()>
    + Send
    + 'static,
) -> Reply<Changed> {
    caller.ensure_full_access().await?;
    let run = move |cluster: &mut Cluster| {
        let mut messages = Vec::new();
        work(cluster, &id, &mut |text| messages.push(text.to_owned()))?;
        let exists = database::all(&cluster.cib()?).contains(&id.as_str());
        let database = exists.then(|| database::status(cluster, &id)).transpose()?;
        Ok(Changed { messages, database })
    };
    caller.reply(run).await
}
