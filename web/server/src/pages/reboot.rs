//! Previews, begins, resumes and cancels a rolling reboot.

use admin_ops::Cluster;
use admin_ops::operate::reboot::{self, New};
use admin_ops::writing::preview::Changed;
use admin_ops::writing::transaction::{Transaction, version};
use axum::extract::{Form, State};
use axum::response::{IntoResponse, Redirect, Response};
use serde::Deserialize;

use super::confirmation::{Action, Step};
use super::frame::{ConsoleUser, Frame};
use crate::api::input::Params;
use crate::app::App;
use crate::caller::Caller;
use crate::problem::Problem;

#[derive(Deserialize)]
pub(super) struct Selection {
    /// Empty for all nodes.
    node: Option<String>,
}

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "lowercase")]
pub(super) enum Decision {
    Resume,
    Cancel,
}

/// Without a selection, this is the page for planned work.
pub(super) async fn begin(
    State(app): State<App>,
    ConsoleUser(user): ConsoleUser,
    Params(Selection { node }): Params<Selection>,
    step: Step,
) -> Result<Response, Problem> {
    let Some(node) = node else { return Ok(Redirect::to("/procedures").into_response()) };
    let frame = Frame::new(&app, &user, "procedures");
    let caller = Caller::new(&app, user);
    caller.ensure_full_access().await?;

    let title = format!("Reboot {}", if node.is_empty() { "all nodes" } else { &node });
    let nodes = Vec::from_iter((!node.is_empty()).then_some(node));
    let new = New { all: nodes.is_empty(), nodes, timeout_s: None };
    let outcome = step.take(&caller, |writer| {
        let new = new.clone();
        writer.run(move |cluster, transaction| reboot(cluster, transaction, &new))
    });
    let outcome = outcome.await?;
    step.respond(
        frame,
        Action { has_work: Some(true), ..Action::new(title, "/procedures") },
        outcome,
    )
}

fn reboot(cluster: &mut Cluster, transaction: &Transaction, new: &New) -> anyhow::Result<Changed> {
    let version = version(&transaction.read(cluster)?);
    let plan = reboot::plan(cluster, new, false)?;
    let applied = !transaction.dry_run;
    if applied {
        reboot::begin(cluster, &plan, None)?;
    }

    let mut effects = vec![format!("Drain and reboot {}", plan.nodes.join(", then "))];
    effects.extend(plan.effects);
    Ok(Changed {
        applied,
        effects: Some(effects),
        warnings: plan.warnings,
        version,
        ..Changed::default()
    })
}

pub(super) async fn act(
    State(app): State<App>,
    ConsoleUser(user): ConsoleUser,
    Form(decision): Form<Decision>,
) -> Result<Redirect, Problem> {
    let caller = Caller::new(&app, user);
    let next = match decision {
        Decision::Resume => {
            caller.reply(|cluster| reboot::resume(cluster, false)).await.map(|_| "/procedures")
        }
        // The overview shows a node that stays in standby.
        Decision::Cancel => caller.reply(reboot::cancel).await.map(|_| "/"),
    };
    Ok(Redirect::to(next?))
}
