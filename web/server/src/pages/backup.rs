//! Downloads a backup, and restores one after a preview.

use admin_ops::recovery::backup::Backup;
use admin_ops::writing::preview::Changed;
use askama::Template;
use axum::extract::{Form, State};
use axum::response::{IntoResponse, Redirect, Response};
use serde::Deserialize;

use super::frame::{ConsoleUser, Frame, PageError, PageResult, render};
use crate::api;
use crate::app::App;
use crate::caller::{Caller, Writer};
use crate::problem::Problem;

#[derive(Template)]
#[template(path = "backup.html")]
struct Page {
    frame: Frame,
    /// The backup to confirm, and its effects.
    preview: Option<(Backup, Changed)>,
}

#[derive(Deserialize)]
pub(super) struct Upload {
    backup: String,
    /// The configuration version whose preview the user confirmed.
    version: Option<String>,
}

pub(super) async fn show(State(app): State<App>, ConsoleUser(user): ConsoleUser) -> PageResult {
    let frame = Frame::new(&app, &user, "backup");
    Caller::new(&app, user).ensure_full_access().await?;
    render(&Page { frame, preview: None })
}

pub(super) async fn restore(
    State(app): State<App>,
    ConsoleUser(user): ConsoleUser,
    Form(Upload { backup, version }): Form<Upload>,
) -> Result<Response, PageError> {
    // The preview carries the backup to the next request, but must not repeat its keys.
    let backup = Backup { private: None, ..Backup::parse(&backup).map_err(Problem::from)? };
    let frame = Frame::new(&app, &user, "backup");
    let writer = Writer { caller: Caller::new(&app, user), dry_run: version.is_none(), version };
    let change = api::backup::restore(writer, backup.to_text().into()).await?.0;
    Ok(match change.applied {
        true => Redirect::to(&format!("/history?done={}", change.version)).into_response(),
        false => render(&Page { frame, preview: Some((backup, change)) })?.into_response(),
    })
}
