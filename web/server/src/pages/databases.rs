//! The replication state of a database, and its switchover.

use admin_ops::Cluster;
use admin_ops::shared::error::full_text;
use admin_ops::state::status::health::{Problem, sentence};
use admin_ops::workloads::database::{self, Activity, Instance, Status};
use admin_ops::writing::preview::Changed;
use admin_ops::writing::transaction::{Transaction, version};
use axum::extract::{Path, State as Shared};
use axum::response::{IntoResponse, Redirect, Response};
use serde::Deserialize;

use super::confirmation::{Action, Outcome, Step};
use super::frame::{ConsoleUser, Frame};
use super::severity::Severity;
use super::state::State;
use crate::api::input::Params;
use crate::app::App;
use crate::caller::Caller;

pub(super) struct Panel {
    pub(super) id: String,
    pub(super) tone: Severity,
    /// Address and durability.
    pub(super) about: String,
    /// The expected outcome if the primary failed.
    pub(super) outlook: String,
    pub(super) servers: Vec<Server>,
    /// The standbys that are offered for a switchover.
    pub(super) successors: Vec<String>,
}

pub(super) struct Server {
    pub(super) node: String,
    pub(super) tone: Severity,
    pub(super) state: String,
    pub(super) lag: String,
    pub(super) note: String,
}

#[derive(Deserialize)]
pub(super) struct Successor {
    /// Empty for the standby with the least lag.
    #[serde(default)]
    to: String,
}

pub(super) async fn switch_over(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
    Params(Successor { to }): Params<Successor>,
    step: Step,
) -> Result<Response, crate::problem::Problem> {
    let frame = Frame::new(&app, &user, "overview");
    let caller = Caller::new(&app, user);
    caller.ensure_full_access().await?;

    // The best standby may be another one by the time of the confirmation, so the URL has to name it.
    if to.is_empty() {
        let best = caller.reply(move |cluster| database::switchover_target(cluster, &id, None));
        let (_, to) = best.await?.0;
        return Ok(Redirect::to(&format!("{}?to={to}", step.uri.path())).into_response());
    }

    let outcome = step.take(&caller, |writer| {
        let (id, to) = (id.clone(), to.clone());
        writer.run(move |cluster, transaction| switchover(cluster, transaction, &id, &to))
    });
    let outcome = outcome.await?;

    let has_work =
        matches!(&outcome, Outcome::Preview(preview) if preview.change.effects.is_some());
    let action = Action::new(format!("Switch {id} over to {to}"), &format!("/resources/{id}"));
    step.respond(frame, Action { has_work: Some(has_work), ..action }, outcome)
}

/// There are no effects if `to` is the primary already.
fn switchover(
    cluster: &mut Cluster,
    transaction: &Transaction,
    id: &str,
    to: &str,
) -> anyhow::Result<Changed> {
    let mut changed =
        Changed { version: version(&transaction.read(cluster)?), ..Changed::default() };
    let (from, to) = database::switchover_target(cluster, id, Some(to))?;
    if from == to {
        return Ok(changed);
    }

    if transaction.dry_run {
        database::check_switchover(cluster, id, &to, transaction.policy)?;
    } else {
        database::switchover(cluster, id, &to, transaction.policy)?;
        changed.applied = true;
    }
    changed.effects = Some(vec![
        format!(
            "The primary on {from} shuts down, and returns as a standby. Its clients must reconnect."
        ),
        format!(
            "{to} becomes the primary once it has all commits. Resources that follow the primary move with it."
        ),
    ]);
    Ok(changed)
}

/// The selected databases. Select none for a user who cannot read the whole CIB: with part of the replication
/// state hidden, a healthy database would look broken.
pub(super) fn read(
    cluster: &mut Cluster,
    state: &State,
    is_selected: impl Fn(&str) -> bool,
) -> Vec<Panel> {
    let panel = |id: &str| match database::status(cluster, id) {
        Ok(status) => Panel::of(status, &state.status.health.problems, state.status.quorate),
        // One unreadable database must not hide the rest of the page.
        Err(error) => Panel {
            id: id.to_owned(),
            tone: Severity::Warning,
            about: String::new(),
            outlook: sentence(&format!("The state is unknown: {}", full_text(&error))),
            servers: Vec::new(),
            successors: Vec::new(),
        },
    };
    database::all(&state.cib).into_iter().filter(|id| is_selected(id)).map(panel).collect()
}

impl Panel {
    fn of(status: Status, problems: &[Problem], has_quorum: bool) -> Panel {
        let own: Vec<&Problem> =
            problems.iter().filter(|problem| problem.is_about(&status.id)).collect();
        let tone = match status.primary {
            Some(_) if status.can_fail_over => Severity::Good,
            Some(_) => Severity::Warning,
            None if status.paused || !has_quorum => Severity::Warning,
            // The resource's state shows whether that is intended.
            None if status.instances.iter().all(|one| one.activity.is_none()) => Severity::Off,
            None if status.follows.is_some() => Severity::Good,
            None => Severity::Bad,
        };
        let address = status.address.map(|address| format!("{address}, ")).unwrap_or_default();
        let mut successors = Vec::new();
        if status.primary.is_some() && !status.paused {
            let is_streaming = |one: &&Instance| one.activity == Some(Activity::Streaming);
            successors
                .extend(status.instances.iter().filter(is_streaming).map(|one| one.node.clone()));
        }
        Panel {
            id: status.id,
            successors,
            tone,
            about: format!("{address}port {}, durability {}", status.port, status.durability),
            outlook: status.outlook,
            servers: status
                .instances
                .into_iter()
                .map(|one| server(one, &own, tone == Severity::Off))
                .collect(),
        }
    }
}

fn server(instance: Instance, problems: &[&Problem], is_database_stopped: bool) -> Server {
    let Instance { node, role, state, problem, pending_restart, special, .. } = instance;
    let tone = match instance.activity {
        _ if is_database_stopped => Severity::Off,
        Some(Activity::Primary | Activity::Streaming) => Severity::Good,
        None | Some(Activity::Detached) => Severity::Warning,
        _ => Severity::Busy,
    };
    let own = problems.iter().copied().filter(|problem| problem.is_on(&node));
    let tone = tone.max(Severity::of_problems(own));

    let notes = [
        (instance.synchronous && instance.activity == Some(Activity::Streaming))
            .then(|| "synchronous".to_owned()),
        (!special.is_empty()).then(|| special.join(", ")),
        instance.upstream.map(|upstream| format!("fed by {upstream}")),
        instance.copy_progress.map(|percent| format!("{percent}% copied")),
        (!pending_restart.is_empty())
            .then(|| format!("restart needed for {}", pending_restart.join(", "))),
        problem,
    ];
    Server {
        node,
        tone,
        lag: match instance.lag_bytes {
            _ if matches!(instance.activity, None | Some(Activity::Primary)) => String::new(),
            Some(bytes) => size(bytes),
            None => "unknown".to_owned(),
        },
        state: if role == state { role } else { format!("{role}, {state}") },
        note: Vec::from_iter(notes.into_iter().flatten()).join("; "),
    }
}

fn size(bytes: u64) -> String {
    bytesize::ByteSize(bytes).to_string().replace(' ', "\u{a0}")
}

#[cfg(test)]
mod tests {
    #[test]
    fn lag_has_a_readable_unit() {
        let sizes = [0, 1536, 16 << 20].map(|bytes| super::size(bytes).replace('\u{a0}', " "));
        assert_eq!(sizes, ["0 B", "1.5 KiB", "16.0 MiB"]);
    }
}
