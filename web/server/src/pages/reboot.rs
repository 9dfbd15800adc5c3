//! Previews, begins, resumes and cancels a rolling reboot.

use admin_ops::operate::reboot::{self, New, Plan};
use askama::Template;
use axum::extract::{Form, State};
use axum::response::Redirect;
use serde::Deserialize;

use super::frame::{ConsoleUser, Frame, PageError, PageResult, render};
use crate::api;
use crate::api::input::{Body, Params, WriteOptions};
use crate::app::App;
use crate::caller::Caller;
use crate::problem::Problem;

#[derive(Template)]
#[template(path = "reboot.html")]
struct Page {
    frame: Frame,
    /// Empty for all nodes.
    node: String,
    plan: Plan,
}

#[derive(Deserialize)]
pub(super) struct Selection {
    node: Option<String>,
}

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "lowercase")]
pub(super) enum Action {
    Begin { node: String },
    Resume,
    Cancel,
}

async fn begin(caller: Caller, node: &str, dry_run: bool) -> Result<Plan, Problem> {
    let nodes = Vec::from_iter((!node.is_empty()).then(|| node.to_owned()));
    let new = New { all: nodes.is_empty(), nodes, timeout_s: None };
    Ok(api::reboot::begin(caller, Params(WriteOptions { dry_run }), Body(new)).await?.0)
}

/// Without a selection, this is the page for planned work.
pub(super) async fn preview(
    State(app): State<App>,
    ConsoleUser(user): ConsoleUser,
    Params(Selection { node }): Params<Selection>,
) -> PageResult {
    let Some(node) = node else {
        return super::procedures::show(State(app), ConsoleUser(user)).await;
    };
    let frame = Frame::new(&app, &user, "procedures");
    let plan = begin(Caller::new(&app, user), &node, true).await?;
    render(&Page { frame, node, plan })
}

pub(super) async fn act(
    State(app): State<App>,
    ConsoleUser(user): ConsoleUser,
    Form(action): Form<Action>,
) -> Result<Redirect, PageError> {
    let caller = Caller::new(&app, user);
    let next = match action {
        Action::Begin { node } => begin(caller, &node, false).await.map(|_| "/procedures"),
        Action::Resume => {
            caller.reply(|cluster| reboot::resume(cluster, false)).await.map(|_| "/procedures")
        }
        // The overview shows a node that stays in standby.
        Action::Cancel => caller.reply(reboot::cancel).await.map(|_| "/"),
    };
    Ok(Redirect::to(next?))
}
