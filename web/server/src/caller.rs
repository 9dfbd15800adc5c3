//! Queries and changes on behalf of the logged-in user, for the API and the console.

use std::time::Duration;

use admin_ops::Cluster;
use admin_ops::judge::faults::{resilience, targets};
use admin_ops::judge::verify;
use admin_ops::operate::command::Command;
use admin_ops::recovery::{agent_state, undo};
use admin_ops::shared::edit::{difference, no_such};
use admin_ops::writing::disruption::DisruptionPolicy;
use admin_ops::writing::preview::{Changed, Previewed};
use admin_ops::writing::transaction::Transaction;
use axum::Json;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use cib_store::Operation;
use cib_store::acl::Scope;
use cib_xml::Doc;

use crate::access::User;
use crate::app::App;
use crate::daemon::Daemon;
use crate::previews::Previews;
use crate::problem::Problem;
use crate::record;

/// Timeout for the stop of a restart.
const STOP_TIMEOUT: Duration = Duration::from_secs(50);

/// The response to a query.
pub(crate) type Reply<T> = Result<Json<T>, Problem>;
/// The response to a change.
pub(crate) type ChangeResponse = Result<Written, Problem>;

/// The logged-in user's access to the cluster.
#[derive(Clone)]
pub(crate) struct Caller {
    daemon: Daemon,
    previews: Previews,
    pub(crate) name: String,
}

impl FromRequestParts<App> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Caller, Problem> {
        Ok(Caller::new(app, User::from_request_parts(parts, app).await?))
    }
}

impl Caller {
    pub(crate) fn new(app: &App, user: impl Into<User>) -> Caller {
        Caller {
            daemon: app.daemon.clone(),
            previews: app.previews.clone(),
            name: user.into().name,
        }
    }

    /// Runs `work` with the user's permissions, and responds with its result.
    pub(crate) async fn reply<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Cluster) -> anyhow::Result<T> + Send + 'static,
    ) -> Reply<T> {
        self.daemon.run(&self.name, work).await.map(Json)
    }

    /// Rejects users whom ACLs restrict, because this request needs data that ACLs cannot filter.
    pub(crate) async fn ensure_full_access(&self) -> Result<(), Problem> {
        if self.daemon.has_full_access(&self.name).await? {
            return Ok(());
        }
        let text =
            format!("user {} is restricted by ACLs, but this request needs full access", self.name);
        let remedy = "give the user a role with 'write xpath=/cib', and no role with 'deny'";
        Err(Problem::new(StatusCode::FORBIDDEN, text).remedy(remedy))
    }
}

/// Makes one change for the user.
#[derive(Clone)]
pub(crate) struct Writer {
    pub(crate) caller: Caller,
    pub(crate) dry_run: bool,
    pub(crate) condition: Condition,
    /// The path of the request. A confirmation is valid only where it was offered.
    pub(crate) path: String,
}

/// What a change depends on.
#[derive(Clone)]
pub(crate) enum Condition {
    None,
    /// The configuration still has this version.
    Version(String),
    /// The change has the effects of the preview with this confirmation.
    Confirmed(String),
}

impl Writer {
    /// Runs `work` in the transaction that the request asks for. For a confirmation, a dry run precedes that.
    pub(crate) async fn run(
        self,
        mut work: impl FnMut(&mut Cluster, &Transaction) -> anyhow::Result<Changed> + Send + 'static,
    ) -> ChangeResponse {
        let Writer { caller: Caller { daemon, previews, name }, dry_run, condition, path } = self;
        let (version, seen) = match condition {
            Condition::None => (None, None),
            Condition::Version(version) => (Some(version), None),
            Condition::Confirmed(confirmation) => {
                let seen = previews.take(&name, &path, &confirmation)?;
                (Some(seen.version.clone()), Some(seen))
            }
        };

        let is_restricted = daemon.scope(&name).await? == Scope::Part;
        let changed = daemon.run(&name, move |cluster| {
            let transaction = Transaction {
                policy: DisruptionPolicy::NOW,
                is_strict: version.is_some(),
                version,
                exempts_status: true,
                dry_run,
                is_restricted,
                surroundings: |cib| verify::on_this_host(cib, Vec::new()),
            };
            match &seen {
                Some(seen) => transaction.confirm(cluster, seen, &mut work),
                None => work(cluster, &transaction),
            }
        });

        let mut changed = changed.await?;
        if dry_run {
            changed.confirmation = Some(previews.offer(&name, &path, Previewed::of(&changed))?);
        }
        Ok(Written(changed))
    }

    /// Applies the change that `plan` derives from the current CIB.
    pub(crate) async fn change(
        self,
        mut plan: impl FnMut(&mut Cluster, &Doc) -> anyhow::Result<Operation> + Send + 'static,
    ) -> ChangeResponse {
        self.run(move |cluster, transaction| {
            let mut planned = None;
            let mut changed = transaction.apply(cluster, &mut |cluster, cib| {
                let operation = plan(cluster, cib)?;
                planned = Some((cib.clone(), operation.clone()));
                Ok(operation)
            })?;
            if let Some((before, operation)) = planned
                && let Ok(after) = admin_ops::writing::preview::after(&before, &operation)
            {
                changed.warnings.extend(targets::warnings(cluster, &before, &after));
            }
            Ok(changed)
        })
        .await
    }

    pub(crate) async fn command(self, command: Command) -> ChangeResponse {
        self.run(move |cluster, transaction| command.execute(cluster, transaction, STOP_TIMEOUT))
            .await
    }

    /// Restores the configuration that `plan` returns, which may predate the agents' state.
    pub(crate) async fn restore(
        self,
        resets_agent_state: bool,
        plan: impl Fn(&mut Cluster, &Doc) -> anyhow::Result<Doc> + Send + 'static,
    ) -> ChangeResponse {
        self.run(move |cluster, transaction| {
            let (mut left_alone, mut compared) = (Vec::new(), None);
            let mut expected = Vec::new();
            let mut changed = transaction.apply(cluster, &mut |cluster, cib| {
                let mut after = plan(cluster, cib)?;
                admin_ops::shared::passwords::keep_stored(cib, &mut after);
                expected = admin_ops::recovery::expected_data::describe(cib, &after);
                left_alone = if resets_agent_state {
                    agent_state::keep_volumes(cib, &mut after)
                } else {
                    agent_state::keep(cib, &mut after)
                };
                let operation = difference(cib, &after);
                compared.get_or_insert_with(|| (cib.clone(), after));
                Ok(operation)
            })?;
            changed.warnings.extend(expected);
            // Simulate after the write, so that the delay causes no version conflict.
            if let Some((before, after)) = compared.filter(|_| !changed.changes.is_empty()) {
                changed.warnings.extend(resilience::warnings(cluster, &before, &after));
                changed.warnings.extend(targets::warnings(cluster, &before, &after));
            }
            Ok(Changed { left_alone, ..changed })
        })
        .await
    }

    /// Reverts the recorded change with this id.
    pub(crate) async fn undo(self, id: String, resets_agent_state: bool) -> ChangeResponse {
        self.restore(resets_agent_state, move |cluster, cib| {
            let change = record::changes(cluster, Some(id.clone()), 1)?.pop();
            let missing = || no_such(format!("this node has no record of a change '{id}'"));
            undo::undone(cib, &change.ok_or_else(missing)?)
        })
        .await
    }
}

/// The result of a change, sent with its version as `ETag`.
pub(crate) struct Written(pub(crate) Changed);

impl IntoResponse for Written {
    fn into_response(self) -> Response {
        (etag(&self.0.version), Json(self.0)).into_response()
    }
}

pub(crate) fn etag(version: &str) -> [(HeaderName, HeaderValue); 1] {
    let value = HeaderValue::from_str(&format!("\"{version}\""));
    [(header::ETAG, value.unwrap_or(HeaderValue::from_static("")))]
}
