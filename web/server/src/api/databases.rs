//! Replicated databases, as managed by `systole database`.
//!
//! A change responds with the new status once it is complete. Only the copying of standbys continues
//! afterwards.

use std::collections::BTreeMap;
use std::net::IpAddr;

use admin_base::rules::Installed;
use admin_ops::workloads::database::{self, ProgressFn, Restore, Selection, Status};
use admin_ops::writing::disruption::DisruptionPolicy;
use admin_ops::writing::transaction::Transaction;
use admin_ops::{Cluster, ErrorKind};
use axum::extract::Path;
use crm_api::secret::Secret;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::input::{Body, IfMatch, Params, Starter};
use super::strict::NoBody;
use crate::caller::{Caller, Reply};
use crate::problem::Problem;

/// A PostgreSQL database to create.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewDatabase)]
pub(crate) struct New {
    /// The database name.
    id: String,
    /// The address of the primary; by default there is none.
    #[schema(value_type = Option<String>, nullable = false)]
    address: Option<IpAddr>,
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
    /// Adopt the server although that empties its unlogged tables.
    #[serde(default)]
    empty_unlogged_tables: bool,
    /// A shell command that fills `$PGDATA` from a backup.
    restore: Option<String>,
    /// An outside primary to follow until `promote`, as `host=HOST port=PORT user=USER`.
    follow: Option<String>,
    /// The password for that primary. It is stored as a secret.
    #[schema(value_type = Option<String>)]
    follow_password: Option<Secret>,
    /// Only check the nodes, and list what an adoption would change.
    #[serde(default)]
    dry_run: bool,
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
    /// Restart the standbys one at a time, and then the primary by a switchover.
    Restart {
        /// Only the server on this node. A primary restarts in place.
        node: Option<String>,
        /// Only the servers with a pending restart.
        #[serde(default)]
        pending: bool,
    },
    /// Replace the data with a backup. The database is down meanwhile, and its old data is kept.
    Restore {
        /// A shell command that fills `$PGDATA`.
        command: String,
        /// The node that runs it; by default the primary.
        node: Option<String>,
        /// Only describe what would happen.
        #[serde(default)]
        dry_run: bool,
    },
    /// Delete the old data that restores and rebuilds have kept.
    Discard {
        /// Only list it.
        #[serde(default)]
        dry_run: bool,
    },
    /// Leave the servers to the operator.
    Pause {},
    /// End a pause.
    Resume {},
    /// Replace the data of a standby with a new copy.
    Rebuild {
        /// The standby.
        node: String,
    },
    /// Promote a standby although the node with the latest commits is missing, or stop following an outside
    /// primary.
    Promote {
        /// The standby. Required unless the database follows an outside primary.
        #[schema(nullable = false)]
        node: Option<String>,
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

/// Only some changes have a dry run, as a field of the body. In the query, it must be rejected instead of ignored.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NoParams {}

/// A user who may read no resource must not be told that there is no database.
async fn ensure_sees_resources(caller: &Caller) -> Result<(), Problem> {
    let look = |cluster: &mut Cluster| {
        Ok(admin_ops::configure::resource::resources(&cluster.cib()?).is_some())
    };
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
    params(IfMatch), responses(
    (status = 200, description = "The database is being set up", body = Changed),
    (status = 409, description = "A node is not ready, or the name is in use; nothing was changed", body = Problem),
))]
pub(crate) async fn create(
    starter: Starter,
    _: Params<NoParams>,
    Body(new): Body<New>,
) -> Reply<Changed> {
    change(starter, new.id.clone(), move |cluster, _, tell| {
        // Deserializing a secret does not validate it.
        let password = new.follow_password.map(|secret| Secret::new(secret.expose())).transpose();
        let new = database::New {
            id: new.id,
            address: new.address.map(|ip| ip.to_string()),
            read_address: new.read_address.map(|ip| ip.to_string()),
            nodes: new.nodes,
            hba: new.hba,
            adopt: new.adopt,
            empties_unlogged_tables: new.empty_unlogged_tables,
            restore: new.restore,
            follow: new.follow,
            follow_password: password.map_err(|reason| ErrorKind::Usage.error(reason))?,
            params: new.parameters.into_iter().collect(),
            force: false,
            is_dry_run: new.dry_run,
        };
        let created = database::create(cluster, &new, &Installed, tell)?;
        created.warnings.iter().for_each(|text| tell(text));
        Ok(())
    })
    .await
}

/// Switch over, change settings, restart, restore, discard old data, pause, resume, rebuild a standby, or promote.
#[utoipa::path(post, path = "/api/v1/databases/{id}/actions", operation_id = "act_on_database", tag = "databases",
    request_body = Order, params(("id" = String, Path, description = "The database name"), IfMatch), responses(
    (status = 200, description = "The action completed", body = Changed),
    (status = 404, description = "The database or instance does not exist", body = Problem),
    (status = 409, description = "The action is currently unsafe; nothing was changed", body = Problem),
))]
pub(crate) async fn act(
    starter: Starter,
    Path(id): Path<String>,
    _: Params<NoParams>,
    Body(order): Body<Order>,
) -> Reply<Changed> {
    change(starter, id, move |cluster, id, tell| execute(cluster, id, order, tell)).await
}

fn execute(
    cluster: &mut Cluster,
    id: &str,
    order: Order,
    tell: ProgressFn<'_>,
) -> anyhow::Result<()> {
    match order {
        Order::Switchover { to } => {
            match database::switchover_target(cluster, id, to.as_deref())? {
                (old, new) if old == new => Ok(()),
                (_, new) => database::switchover(cluster, id, &new, DisruptionPolicy::NOW),
            }
        }
        Order::Set { settings, no_restart } => {
            let items: Vec<String> =
                settings.iter().map(|(name, value)| format!("{name}={value}")).collect();
            database::set(cluster, id, &items, !no_restart, DisruptionPolicy::NOW, &Installed, tell)
        }
        Order::Restart { node, pending } => {
            let selection = Selection { node, is_pending_only: pending };
            let result = database::restart(cluster, id, selection, DisruptionPolicy::NOW, tell)?;
            tell(&result);
            Ok(())
        }
        Order::Restore { command, node, dry_run } => {
            let restore =
                Restore::plan(cluster, id, &command, node.as_deref(), DisruptionPolicy::NOW)?;
            for sentence in restore.describe() {
                tell(&sentence);
            }
            if dry_run { Ok(()) } else { restore.run(cluster, DisruptionPolicy::NOW, tell) }
        }
        Order::Discard { dry_run } => {
            let kept = database::discardable(cluster, id)?;
            for (node, directories) in &kept {
                tell(&format!("{node}: {}", directories.join(", ")));
            }
            if dry_run { Ok(()) } else { database::discard(cluster, id, &kept) }
        }
        Order::Pause {} => database::pause(cluster, id).map(drop),
        Order::Resume {} => database::resume(cluster, id).map(drop),
        Order::Rebuild { node } => {
            database::rebuild(cluster, id, &node, DisruptionPolicy::NOW, tell)
        }
        Order::Promote { node, accept_data_loss } => {
            let promotion = database::plan_promotion(cluster, id, node.as_deref())?;
            if let Some(loss) = &promotion.loss {
                if !accept_data_loss {
                    return Err(ErrorKind::Refused.error(loss.clone()));
                }
                tell(loss);
            }
            database::promote_as_planned(cluster, id, &promotion).map(drop)
        }
    }
}

/// Stop a database and remove it from the cluster. Its data is kept.
#[utoipa::path(delete, path = "/api/v1/databases/{id}", operation_id = "delete_database", tag = "databases",
    params(("id" = String, Path, description = "The database name"), IfMatch), responses(
    (status = 200, description = "The database was deleted", body = Changed),
    (status = 404, description = "The database does not exist", body = Problem),
))]
pub(crate) async fn delete(
    starter: Starter,
    Path(id): Path<String>,
    _: Params<NoParams>,
    _: NoBody,
) -> Reply<Changed> {
    change(starter, id, |cluster, id, tell| {
        database::delete(cluster, id, DisruptionPolicy::NOW).map(|text| tell(&text))
    })
    .await
}

async fn change(
    Starter { caller, version }: Starter,
    id: String,
    work: impl FnOnce(&mut Cluster, &str, ProgressFn<'_>) -> anyhow::Result<()> + Send + 'static,
) -> Reply<Changed> {
    caller.ensure_full_access().await?;
    let run = move |cluster: &mut Cluster| {
        Transaction { version, ..Transaction::new(DisruptionPolicy::NOW) }.read(cluster)?;

        let mut messages = Vec::new();
        work(cluster, &id, &mut |text| messages.push(text.to_owned()))?;
        let exists = database::all(&cluster.cib()?).contains(&id.as_str());
        let database = exists.then(|| database::status(cluster, &id)).transpose()?;
        Ok(Changed { messages, database })
    };
    caller.reply(run).await
}
