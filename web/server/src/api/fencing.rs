//! Fencing readiness: the configuration audit and drills.

use std::path::Path;

use admin_ops::Cluster;
use admin_ops::fence::{audit, drill};
use admin_ops::operate::command::{Command, NodeAction};
use admin_ops::shared::corosync_conf::CONF;
use admin_ops::writing::preview::Changed;
use axum::extract::State;
use cib_store::Operation;
use cib_xml::Doc;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::input::{Body, IfMatch, Params, WriteOptions};
use super::outcome::Outcome;
use crate::app::App;
use crate::caller::{Caller, ChangeResponse, Reply, Writer, Written};
use crate::drills::Progress;
use crate::problem::Problem;

/// A problem that may prevent fencing a node.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = AuditFinding)]
pub(crate) struct Finding {
    /// `error` if a node cannot be fenced, or not safely; otherwise `warning`.
    pub(crate) severity: String,
    /// The problem.
    pub(crate) what: String,
    /// The cause in the configuration.
    pub(crate) why: String,
    /// The remedy.
    pub(crate) remedy: String,
}

/// Whether every node can be fenced, based on the configuration and the device checks.
#[utoipa::path(get, path = "/api/v1/fencing/audit", operation_id = "audit_fencing", tag = "fencing", responses(
    (status = 200, description = "The findings, most severe first", body = Vec<Finding>),
    (status = 403, description = "The user is restricted by ACLs", body = Problem),
))]
pub(crate) async fn audit(caller: Caller) -> Reply<Vec<audit::Entry>> {
    caller.ensure_full_access().await?;
    let found = caller.reply(|cluster| {
        let conf = audit::read_conf(Path::new(CONF))?;
        audit::audit(cluster, Some(&conf))
    });
    found.await
}

/// Fencing drills, in which a node is fenced deliberately as a test.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Drills {
    /// All nodes.
    pub(crate) nodes: Vec<drill::Last>,
    /// The latest drill started over HTTP on this node since the server started; `null` for users subject to
    /// ACLs.
    pub(crate) latest: Option<Progress>,
}

/// The drill schedule.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Schedule {
    /// Days after which a drill is overdue; by default 90.
    every: Option<u32>,
}

/// Each node's last drill, and the progress of the latest one.
#[utoipa::path(get, path = "/api/v1/fencing/drills", operation_id = "list_drills", tag = "fencing", params(Schedule), responses(
    (status = 200, description = "The drills", body = Drills),
))]
pub(crate) async fn drills(
    State(app): State<App>,
    caller: Caller,
    Params(schedule): Params<Schedule>,
) -> Reply<Drills> {
    let latest =
        app.daemon.has_full_access(&caller.name).await?.then(|| app.drills.progress()).flatten();
    let every = schedule.every.unwrap_or(drill::EVERY_DAYS);
    let nodes = move |cluster: &mut Cluster| {
        Ok(Drills { nodes: drill::last(&cluster.cib()?, every), latest })
    };
    caller.reply(nodes).await
}

/// A drill to start.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewDrill)]
pub(crate) struct New {
    /// The node to fence, which must not be this server's node.
    node: String,
}

/// Start a drill: move all resources off a node, fence it, and take it out of standby once it is back.
///
/// This takes minutes; `GET` on the same path reports the progress. If the server exits meanwhile, the cluster
/// completes the drill.
#[utoipa::path(post, path = "/api/v1/fencing/drills", operation_id = "begin_drill", tag = "fencing", request_body = New,
    params(WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn begin(
    State(app): State<App>,
    writer: Writer,
    Body(New { node: name }): Body<New>,
) -> ChangeResponse {
    let (trial, target) = (Writer { dry_run: true, ..writer.clone() }, name.clone());
    let Written(expected) =
        trial.change(move |cluster, cib| evacuation(cluster, cib, &target)).await?;
    if !writer.dry_run {
        app.drills.begin(&writer.caller.name, &name)?;
    }
    let confirmation = if writer.dry_run { expected.confirmation.clone() } else { None };
    Ok(Written(Changed { applied: !writer.dry_run, confirmation, ..expected }))
}

/// The first step of a drill, if the drill can succeed.
fn evacuation(cluster: &mut Cluster, cib: &Doc, name: &str) -> anyhow::Result<Operation> {
    drill::check(cluster, name)?;
    Command::Node(name.to_owned(), NodeAction::Standby).operation(cib, &cluster.info()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::testing::described;
    use crate::recorded;

    #[test]
    fn findings_match_schema_and_drills_start_overdue() {
        let found = audit::Entry {
            severity: audit::Severity::Warning,
            what: "what".to_owned(),
            why: "why".to_owned(),
            remedy: "remedy".to_owned(),
        };
        let told: Vec<Finding> = described(&[found]);
        assert_eq!((&*told[0].severity, &*told[0].remedy), ("warning", "remedy"));
        let last = drill::last(&recorded::cib(), drill::EVERY_DAYS);
        assert!(last.len() == 3 && last.iter().all(|last| last.overdue && last.result.is_none()));
    }
}
