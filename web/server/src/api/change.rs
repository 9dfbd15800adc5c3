//! The common write path: validation, effect prediction and optional optimistic concurrency control.

use admin_base::agents::Agent;
use admin_base::checks::{Agents, Installed};
use admin_ops::Cluster;
use admin_ops::change::{self, Preview, is_outdated};
use admin_ops::edit::{difference, refused};
use admin_ops::{agent_state, deletion, disruption};
use axum::Json;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use cib_store::{Operation, Version};
use cib_xml::Doc;
use crm_api::Request;
use serde::{Deserialize, Serialize};
use utoipa::{IntoResponses, ToSchema};

use super::input::{RestoreOptions, WriteOptions};
use crate::access::User;
use crate::app::App;
use crate::problem::Problem;

/// Maximum attempts for a version-conditional change while the status keeps changing.
const TRIES_MAX: u32 = 50;

/// The result of a change or dry run.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct Changed {
    /// Whether anything was changed.
    pub(crate) applied: bool,
    /// The changes to the configuration and the recorded status, one per line.
    pub(crate) changes: Vec<String>,
    /// The resulting cluster actions; `null` if they cannot be predicted from the data visible to the user.
    pub(crate) effects: Option<Vec<String>>,
    /// Non-fatal problems that the change introduces.
    pub(crate) warnings: Vec<String>,
    /// Changes that were skipped because they affect state owned by resource agents, one per line.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) left_alone: Vec<String>,
    /// The resulting configuration version, for `If-Match`.
    pub(crate) version: String,
}

/// The possible responses to a change.
#[derive(IntoResponses)]
#[expect(dead_code, reason = "it describes what the handlers return")]
pub(crate) enum Outcome {
    /// The result of the change or dry run.
    #[response(status = 200)]
    Changed(Changed),
    /// Not logged in.
    #[response(status = 401)]
    Unknown(Problem),
    /// The user lacks permission.
    #[response(status = 403)]
    Forbidden(Problem),
    /// An object named in the request does not exist.
    #[response(status = 404)]
    Missing(Problem),
    /// The name is already in use, or the change would interrupt a protected resource.
    #[response(status = 409)]
    Taken(Problem),
    /// The configuration is newer than the version in `If-Match`.
    #[response(status = 412)]
    Outdated(Problem),
    /// The change is invalid.
    #[response(status = 422)]
    Invalid(Problem),
    /// The cluster cannot be changed at the moment.
    #[response(status = 503)]
    Unavailable(Problem),
    /// The cluster did not respond in time; the change may have been applied.
    #[response(status = 504)]
    Late(Problem),
}

/// The response to a change, with the version as `ETag`.
pub(crate) type ChangeResponse = Result<([(HeaderName, HeaderValue); 1], Json<Changed>), Problem>;

/// The version of a configuration.
pub(super) fn version(cib: &Doc) -> String {
    let (admin_epoch, epoch) = Version::of(cib).config();
    format!("{admin_epoch}.{epoch}")
}

pub(super) fn etag(version: &str) -> [(HeaderName, HeaderValue); 1] {
    let value = HeaderValue::from_str(&format!("\"{version}\""));
    [(header::ETAG, value.unwrap_or(HeaderValue::from_static("")))]
}

pub(super) fn answer(changed: Changed) -> ChangeResponse {
    Ok((etag(&changed.version), Json(changed)))
}

/// Agent lookups available to the unprivileged server. Agents validate parameters only as root, so that is
/// left to the verbs.
pub(super) struct Unprivileged;

impl Agents for Unprivileged {
    fn metadata(&self, agent: &Agent) -> Option<String> {
        Installed.metadata(agent)
    }

    fn validate(&self, _agent: &Agent, _params: &[(String, String)]) -> Result<(), String> {
        Ok(())
    }

    fn similar(&self, agent: &Agent) -> Option<String> {
        Installed.similar(agent)
    }
}

/// The CIB as visible to the user, plus its version, which ACLs may hide.
pub(super) fn read(cluster: &mut Cluster) -> anyhow::Result<Doc> {
    let cib = cluster.cib()?;
    if cib.root().attr("epoch").is_some() {
        return Ok(cib);
    }
    let root = Cluster::over(crm_ipc::Client::connect()?).cib_root()?;
    // Read again, so that the version is never newer than the content.
    let mut cib = cluster.cib()?;
    Version::of(&root).write(&mut cib);
    Ok(cib)
}

/// Rejects a change that expects another version.
pub(super) fn check_version(write_options: &WriteOptions, cib: &Doc) -> anyhow::Result<()> {
    let present = version(cib);
    match &write_options.version {
        Some(wanted) if *wanted != present => {
            let text = format!(
                "the configuration has changed: its version is {present}, but this request expected \
                 {wanted}"
            );
            let problem = Problem::new(StatusCode::PRECONDITION_FAILED, text);
            Err(problem
                .remedy("read the configuration again, and retry with the new version")
                .into())
        }
        _ => Ok(()),
    }
}

/// Derives a change from the current CIB and lists the parts that it skips.
type Plan = Box<dyn Fn(&mut Cluster, &Doc) -> anyhow::Result<(Operation, Vec<String>)> + Send>;

/// Applies the change that `plan` derives from the current CIB.
pub(crate) fn make(
    app: &App,
    user: &User,
    write_options: WriteOptions,
    plan: impl Fn(&mut Cluster, &Doc) -> anyhow::Result<Operation> + Send + 'static,
) -> impl Future<Output = ChangeResponse> {
    let plan: Plan = Box::new(move |cluster, cib| Ok((plan(cluster, cib)?, Vec::new())));
    apply_plan(app, user, write_options, plan)
}

/// Restores the configuration that `plan` returns, which may predate the agents' state.
pub(super) fn restore(
    app: &App,
    user: &User,
    RestoreOptions { write_options, resets_agent_state }: RestoreOptions,
    plan: impl Fn(&mut Cluster, &Doc) -> anyhow::Result<Doc> + Send + 'static,
) -> impl Future<Output = ChangeResponse> {
    let plan: Plan = Box::new(move |cluster, cib| {
        let mut after = plan(cluster, cib)?;
        let left_alone =
            if resets_agent_state { Vec::new() } else { agent_state::keep(cib, &mut after) };
        Ok((difference(cib, &after), left_alone))
    });
    apply_plan(app, user, write_options, plan)
}

/// Non-generic, so that it is compiled only once.
async fn apply_plan(
    app: &App,
    user: &User,
    write_options: WriteOptions,
    plan: Plan,
) -> ChangeResponse {
    let has_full_access = app.daemon.has_full_access(&user.name).await?;
    let make = move |cluster: &mut Cluster, stops: &mut deletion::Stops| {
        for _ in 0..TRIES_MAX {
            let before = read(cluster)?;
            check_version(&write_options, &before)?;
            let (operation, left_alone) = plan(cluster, &before)?;
            let (after, preview) = expected(&before, &operation, has_full_access)?;
            let is_configuration = version(&after) != version(&before);
            // Status changes, such as a revoked ticket, record facts and are never blocked.
            if has_full_access && is_configuration {
                disruption::ensure_none(&before, &after)?;
            }
            let applied = !write_options.dry_run && !preview.changes.is_empty();
            if applied {
                if has_full_access {
                    stops.prepare(cluster, &before, &after)?;
                }
                let operation = match write_options.version {
                    // The status has no client-visible version.
                    Some(_) if is_configuration => change::only_after(&before, operation),
                    _ => operation,
                };
                match cluster.ask(Request::Cib { operation, force: false }) {
                    Err(error) if write_options.version.is_some() && is_outdated(&error) => {
                        continue;
                    }
                    result => result?,
                };
            }
            return Ok(Changed {
                applied,
                changes: preview.changes,
                effects: Some(preview.effects).filter(|_| has_full_access),
                warnings: preview.warnings,
                left_alone,
                version: version(if applied { &after } else { &before }),
            });
        }
        let text = "the cluster status is changing too quickly to apply a conditional change";
        let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE, text);
        Err(problem.remedy("try again later, or without 'If-Match'").into())
    };
    let changed = app.daemon.run(&user.name, |cluster| deletion::with_stops(cluster, make));
    answer(changed.await?)
}

/// Sends the daemon a request that is not a configuration change. `plan` also returns what the cluster will
/// record, from which the effects are predicted.
pub(super) async fn request(
    app: &App,
    user: &User,
    write_options: WriteOptions,
    plan: impl FnOnce(&mut Cluster, &Doc) -> anyhow::Result<(Operation, Request)> + Send + 'static,
) -> ChangeResponse {
    let has_full_access = app.daemon.has_full_access(&user.name).await?;
    let changed = app.daemon.run(&user.name, move |cluster| {
        let before = read(cluster)?;
        check_version(&write_options, &before)?;
        let (recorded, request) = plan(cluster, &before)?;
        let (_, preview) = expected(&before, &recorded, has_full_access)?;
        if !write_options.dry_run {
            cluster.ask(request)?;
        }
        Ok(Changed {
            applied: !write_options.dry_run,
            changes: preview.changes,
            effects: Some(preview.effects).filter(|_| has_full_access),
            warnings: preview.warnings,
            left_alone: Vec::new(),
            version: version(&before),
        })
    });
    answer(changed.await?)
}

/// The CIB after an operation, and the effects visible to the user.
fn expected(
    before: &Doc,
    operation: &Operation,
    has_full_access: bool,
) -> anyhow::Result<(Doc, Preview)> {
    match has_full_access {
        true => predicted(before, operation),
        false => seen(before, operation),
    }
}

/// The configuration after an operation, and the resulting cluster actions.
fn predicted(before: &Doc, operation: &Operation) -> anyhow::Result<(Doc, Preview)> {
    let after = change::after(before, operation).map_err(refused)?;
    let mut preview = change::preview(before, &after, &Unprivileged)?;
    preview.warnings.extend(deletion::warning(before, &after));
    Ok((after, preview))
}

/// Like `predicted`, for a user with a partial view. That view may be invalid and yields no plan; the daemon
/// validates the whole CIB.
fn seen(before: &Doc, operation: &Operation) -> anyhow::Result<(Doc, Preview)> {
    let after = change::after(before, operation).map_err(|error| {
        let text = format!(
            "this change requires parts of the configuration that the user cannot read: \
            {error}"
        );
        Problem::new(StatusCode::FORBIDDEN, text)
    })?;
    let changes = change::differences(before, &after);
    Ok((after, Preview { changes, ..Preview::default() }))
}
