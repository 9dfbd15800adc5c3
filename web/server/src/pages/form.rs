//! Forms that create and edit a resource.
//!
//! A form is submitted twice: for a preview, and then with the confirmation of that preview. It carries
//! the values that it was loaded with, and only fields that the user changed are written. So a form that has been
//! open for a while does not revert other users' changes.

mod change;
mod fields;
#[cfg(test)]
mod tests;

use admin_ops::shared::agents;
use askama::Template;
use axum::extract::{Form, Path, Query, State as Shared};
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use self::fields::{ResourceForm, Subject, Submitted};
use super::confirmation::{self, Outcome, Preview, Step};
use super::frame::{ConsoleUser, Frame, Visitor, render};
use super::rights::Rights;
use crate::app::App;
use crate::caller::Caller;
use crate::once;
use crate::problem::Problem;

type Answer = Result<Response, Problem>;

#[derive(Template)]
#[template(path = "agents.html")]
struct AgentsPage {
    frame: Frame,
    agents: Vec<String>,
    typed: String,
    error: Option<String>,
}

#[derive(Template)]
#[template(path = "form.html")]
struct FormPage {
    frame: Frame,
    form: ResourceForm,
    error: Option<String>,
}

#[derive(Template)]
#[template(path = "form_preview.html")]
struct PreviewPage {
    frame: Frame,
    form: ResourceForm,
    submitted: Submitted,
    preview: Preview,
}

#[derive(Deserialize)]
pub(super) struct Choice {
    #[serde(default)]
    agent: String,
}

/// Asks for an agent, and then shows its form.
pub(super) async fn new(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Query(choice): Query<Choice>,
) -> Answer {
    Rights::of(&app, &user).await?.require_change("resources", None)?;
    let (typed, mut error) = (choice.agent.trim().to_owned(), None);
    if !typed.is_empty() {
        match show(&app, &user, Subject::New(typed.clone())).await {
            Err(problem) if problem.code().is_client_error() => error = Some(problem.to_string()),
            answer => return answer,
        }
    }
    let all = app.daemon.run(&user.name, |_| {
        Ok([agents::names(None)?, agents::names(Some("systemd")).unwrap_or_default()].concat())
    });
    let (frame, agents) = (Frame::new(&app, &user, "overview"), all.await?);
    Ok(render(&AgentsPage { frame, agents, typed, error })?.into_response())
}

pub(super) async fn edit(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
) -> Answer {
    show(&app, &user, Subject::Existing(id)).await
}

pub(super) async fn create(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Query(choice): Query<Choice>,
    uri: Uri,
    Form(submitted): Form<Submitted>,
) -> Answer {
    submit(&app, user, uri, Subject::New(choice.agent.trim().to_owned()), submitted).await
}

pub(super) async fn update(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
    uri: Uri,
    Form(submitted): Form<Submitted>,
) -> Answer {
    submit(&app, user, uri, Subject::Existing(id), submitted).await
}

async fn load(app: &App, user: &Visitor, subject: Subject) -> Result<ResourceForm, Problem> {
    let id = match &subject {
        Subject::New(_) => None,
        Subject::Existing(id) => Some(id.as_str()),
    };
    Rights::of(app, user).await?.require_change("resources", id)?;

    let describe = |name: &str| agents::describe(&agents::installed(name)?);
    app.daemon
        .run(&user.name, move |cluster| ResourceForm::of(&cluster.cib()?, subject, describe))
        .await
}

async fn show(app: &App, user: &Visitor, subject: Subject) -> Answer {
    let (frame, form) = (Frame::new(app, user, "overview"), load(app, user, subject).await?);
    Ok(render(&FormPage { frame, form, error: None })?.into_response())
}

async fn submit(
    app: &App,
    user: Visitor,
    uri: Uri,
    subject: Subject,
    mut submitted: Submitted,
) -> Answer {
    let (frame, mut form) = (Frame::new(app, &user, "overview"), load(app, &user, subject).await?);
    let step = Step::new(uri, submitted.remove(once::FIELD));
    form.fill(&submitted);
    if submitted.contains_key("back") {
        return Ok(render(&FormPage { frame, form, error: None })?.into_response());
    }
    let caller = Caller::new(app, user);
    let outcome = step.take(&caller, |writer| {
        let form = form.clone();
        writer.change(move |_, cib| change::operation(&form, cib))
    });
    let outcome = outcome.await;

    Ok(match outcome {
        Ok(Outcome::Done(change)) => {
            let id = utf8_percent_encode(form.id(), NON_ALPHANUMERIC);
            confirmation::done(&format!("/resources/{id}"), &change)
        }
        Ok(Outcome::Preview(preview)) => {
            render(&PreviewPage { frame, form, submitted, preview })?.into_response()
        }
        Err(problem) => {
            let page = FormPage { frame, form, error: Some(problem.to_string()) };
            (problem.code(), render(&page)?).into_response()
        }
    })
}
