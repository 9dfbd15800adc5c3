//! The two steps of each change in the console: its preview, and the confirmation of that preview.
//!
//! Both use the same URL. A confirmation whose preview no longer holds gives the new preview. One that is repeated never
//! gets here: see [`crate::replays`].

use std::time::Duration;

use admin_ops::writing::preview::Changed;
use askama::Template;
use axum::extract::{Form, FromRequest, Path, Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Redirect, Response};
use serde::Deserialize;

use super::frame::{ConsoleUser, Frame, render};
use crate::app::App;
use crate::caller::{Caller, ChangeResponse, Condition, Writer, Written};
use crate::problem::Problem;
use crate::replays::Key;

/// The beginning of the paths at which slow actions give their results.
pub(super) const RESULTS: &str = "/actions/";
/// How long one request for such a result waits.
const RESULT_WAIT: Duration = Duration::from_secs(1);

const OUTDATED: &str = "Nothing was changed: the cluster has changed since the preview. The updated effects are shown below.";
const SPENT: &str = "That preview is no longer valid. If you have confirmed it before, see the history for the result. \
    The present effects are shown below.";

/// A request for a preview, or its confirmation.
pub(super) struct Step {
    pub(super) uri: Uri,
    pub(super) confirmation: Option<String>,
    /// The name that the user has typed to confirm.
    pub(super) typed: String,
}

#[derive(Deserialize)]
struct Submitted {
    confirmation: String,
    #[serde(default)]
    name: String,
}

impl FromRequest<App> for Step {
    type Rejection = Problem;

    async fn from_request(request: Request, app: &App) -> Result<Step, Problem> {
        let uri = request.uri().clone();
        if request.method().is_safe() {
            return Ok(Step::new(uri, None));
        }
        match Form::<Submitted>::from_request(request, app).await {
            Ok(Form(Submitted { confirmation, name })) => {
                Ok(Step { uri, confirmation: Some(confirmation), typed: name })
            }
            Err(refused) => Err(Problem::new(refused.status(), refused.body_text())),
        }
    }
}

pub(super) enum Outcome {
    Preview(Preview),
    Done(Changed),
}

/// What `preview.html` shows.
pub(super) struct Preview {
    pub(super) change: Changed,
    /// Why the user gets it instead of a result.
    pub(super) notice: Option<String>,
}

impl Preview {
    pub(super) fn confirmation(&self) -> &str {
        self.change.confirmation.as_deref().unwrap_or_default()
    }
}

impl Step {
    pub(super) fn new(uri: Uri, confirmation: Option<String>) -> Step {
        Step { uri, confirmation, typed: String::new() }
    }

    /// Previews the change that `write` makes, or makes it if its preview has been confirmed and still holds.
    pub(super) async fn take<F: Future<Output = ChangeResponse>>(
        &self,
        caller: &Caller,
        write: impl Fn(Writer) -> F,
    ) -> Result<Outcome, Problem> {
        let writer = |dry_run, condition| Writer {
            caller: caller.clone(),
            dry_run,
            condition,
            path: self.uri.to_string(),
        };

        let mut notice = None;
        if let Some(confirmation) = &self.confirmation {
            notice = match write(writer(false, Condition::Confirmed(confirmation.clone()))).await {
                Ok(Written(change)) => return Ok(Outcome::Done(change)),
                Err(problem) if problem.code() == StatusCode::PRECONDITION_FAILED => Some(OUTDATED),
                Err(problem) if problem.code() == StatusCode::GONE => Some(SPENT),
                Err(problem) => return Err(problem),
            };
        }

        let Written(change) = write(writer(true, Condition::None)).await?;
        Ok(Outcome::Preview(Preview { change, notice: notice.map(str::to_owned) }))
    }

    /// The page with the preview, or the way to the page that follows the change.
    pub(super) fn respond(
        self,
        frame: Frame,
        action: Action,
        outcome: Outcome,
    ) -> Result<Response, Problem> {
        match outcome {
            Outcome::Done(change) => Ok(done(&action.next, &change)),
            Outcome::Preview(preview) => {
                let has_work = action.has_work.unwrap_or(!preview.change.changes.is_empty());
                let page = Page { frame, action, path: self.uri.to_string(), has_work, preview };
                Ok(render(&page)?.into_response())
            }
        }
    }
}

/// Leads to a page that says "Done". Only a change of the configuration can be undone there.
pub(super) fn done(path: &str, change: &Changed) -> Response {
    let id = if change.changes.is_empty() { "" } else { &change.version };
    Redirect::to(&format!("{path}?done={id}")).into_response()
}

/// Query parameters of the page shown after a change.
#[derive(Deserialize)]
pub(super) struct After {
    /// The resulting version; empty if the change cannot be undone.
    pub(super) done: Option<String>,
}

/// What a page says about an action that needs no further input.
pub(super) struct Action {
    pub(super) title: String,
    /// Effects that the prediction does not show.
    pub(super) note: &'static str,
    /// The page to return to without the action, and the one that follows it.
    pub(super) back: String,
    pub(super) next: String,
    /// By default, whether the configuration changes.
    pub(super) has_work: Option<bool>,
    /// The name that the user must type to confirm.
    pub(super) challenge: Option<String>,
}

impl Action {
    pub(super) fn new(title: String, back: &str) -> Action {
        Action {
            title,
            note: "",
            back: back.to_owned(),
            next: back.to_owned(),
            has_work: None,
            challenge: None,
        }
    }
}

#[derive(Template)]
#[template(path = "action.html")]
struct Page {
    frame: Frame,
    action: Action,
    path: String,
    has_work: bool,
    preview: Preview,
}

#[derive(Template)]
#[template(path = "in_progress.html")]
struct InProgressPage {
    frame: Frame,
}

/// The result of a confirmed action, or a page that asks for it again.
pub(super) async fn await_result(
    State(app): State<App>,
    ConsoleUser(user): ConsoleUser,
    Path(confirmation): Path<String>,
) -> Result<Response, Problem> {
    let Some(replay) = app.replays.find(Key::of_form(&user.name, &confirmation)) else {
        let problem =
            Problem::new(StatusCode::GONE, "this server no longer has the result of that action");
        return Err(problem.remedy("see the history and the planned work"));
    };
    if let Ok(response) = tokio::time::timeout(RESULT_WAIT, replay.response()).await {
        return Ok(response);
    }

    let page = render(&InProgressPage { frame: Frame::new(&app, &user, "procedures") })?;
    Ok((StatusCode::ACCEPTED, [(header::REFRESH, "2")], page).into_response())
}
