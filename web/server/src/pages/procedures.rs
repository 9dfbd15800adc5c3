//! Lists, resumes and cancels procedures.

use admin_ops::disruption::DisruptionPolicy;
use admin_ops::intervention::{self, Action};
use admin_ops::procedure::{self, Procedure};
use askama::Template;
use axum::extract::{Form, State};
use axum::response::Redirect;
use serde::Deserialize;

use super::frame::{ConsoleUser, Frame, PageError, PageResult, render};
use crate::app::App;
use crate::caller::Caller;

#[derive(Template)]
#[template(path = "procedures.html")]
struct Page {
    frame: Frame,
    procedures: Vec<Procedure>,
}

#[derive(Deserialize)]
pub(super) struct Decision {
    procedure: String,
    action: Action,
}

pub(super) async fn show(State(app): State<App>, ConsoleUser(user): ConsoleUser) -> PageResult {
    let frame = Frame::new(&app, &user, "procedures");
    let mut procedures = Caller::new(&app, user).reply(procedure::list).await?.0;
    procedures.reverse();
    render(&Page { frame, procedures })
}

pub(super) async fn act(
    State(app): State<App>,
    ConsoleUser(user): ConsoleUser,
    Form(Decision { procedure, action }): Form<Decision>,
) -> Result<Redirect, PageError> {
    let caller = Caller::new(&app, user);
    let acted = caller.reply(move |cluster| {
        intervention::act(cluster, &procedure, action, DisruptionPolicy::NOW)
    });
    Ok(acted.await.map(|_| Redirect::to("/procedures"))?)
}
