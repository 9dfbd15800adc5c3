//! Downloads a backup, and restores one after a preview.

use admin_ops::recovery::backup::Backup;
use askama::Template;
use axum::extract::{Form, State};
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::confirmation::{self, Outcome, Preview, Step};
use super::frame::{ConsoleUser, Frame, PageResult, render};
use crate::api;
use crate::app::App;
use crate::caller::Caller;
use crate::problem::Problem;

#[derive(Template)]
#[template(path = "backup.html")]
struct Page {
    frame: Frame,
    /// The backup to confirm, and its effects.
    restoring: Option<(Backup, Preview)>,
}

#[derive(Deserialize)]
pub(super) struct Upload {
    backup: String,
    confirmation: Option<String>,
}

pub(super) async fn show(State(app): State<App>, ConsoleUser(user): ConsoleUser) -> PageResult {
    let frame = Frame::new(&app, &user, "backup");
    Caller::new(&app, user).ensure_full_access().await?;
    render(&Page { frame, restoring: None })
}

pub(super) async fn restore(
    State(app): State<App>,
    ConsoleUser(user): ConsoleUser,
    uri: Uri,
    Form(Upload { backup, confirmation }): Form<Upload>,
) -> Result<Response, Problem> {
    // The preview carries the backup to the next request, but must not repeat its keys.
    let backup = Backup { private: None, ..Backup::parse(&backup).map_err(Problem::from)? };
    let frame = Frame::new(&app, &user, "backup");
    let restore = |writer| api::backup::restore(writer, backup.to_text().into());
    let outcome = Step::new(uri, confirmation).take(&Caller::new(&app, user), restore).await?;

    match outcome {
        Outcome::Done(change) => Ok(confirmation::done("/history", &change)),
        Outcome::Preview(preview) => {
            Ok(render(&Page { frame, restoring: Some((backup, preview)) })?.into_response())
        }
    }
}
