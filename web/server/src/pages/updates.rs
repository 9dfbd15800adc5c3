//! The pages that begin, resume and abort a rolling update.

use admin_ops::operate::update::{self, Action, Settings};
use askama::Template;
use axum::extract::{Form, Path, State as Shared};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use serde::Deserialize;

use super::confirmation::{Outcome, Preview, Step};
use super::frame::{ConsoleUser, Frame, PageResult, render};
use crate::api::input::{Body, Params};
use crate::api::updates::{self, New};
use crate::app::App;
use crate::caller::{Caller, Condition, Writer};
use crate::problem::Problem;

#[derive(Deserialize)]
pub(super) struct Decision {
    action: Action,
}

pub(super) async fn act(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
    Form(decision): Form<Decision>,
) -> Result<Redirect, Problem> {
    let writer = Writer {
        caller: Caller::new(&app, user),
        dry_run: false,
        condition: Condition::None,
        path: String::new(),
    };
    writer.caller.ensure_full_access().await?;
    writer
        .run(move |cluster, transaction| update::act(cluster, transaction, &id, decision.action))
        .await?;
    Ok(Redirect::to("/procedures#update"))
}

/// The form for a new update. It is posted for the preview too, because parameters may be secret.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Fields {
    resource: String,
    set: String,
    healthy_time: String,
    deadline: String,
    pause_after_first: bool,
    confirmation: Option<String>,
}

#[derive(Template)]
#[template(path = "update_form.html")]
struct FormPage {
    frame: Frame,
    candidates: Vec<String>,
    fields: Fields,
    preview: Option<Preview>,
    error: Option<String>,
}

async fn form_page(frame: Frame, caller: &Caller, fields: Fields) -> Result<FormPage, Problem> {
    caller.ensure_full_access().await?;
    let candidates = caller.reply(|cluster| Ok(update::candidates(&cluster.cib()?))).await?.0;
    Ok(FormPage { frame, candidates, fields, preview: None, error: None })
}

pub(super) async fn form(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Params(fields): Params<Fields>,
) -> PageResult {
    let frame = Frame::new(&app, &user, "procedures");
    render(&form_page(frame, &Caller::new(&app, user), fields).await?)
}

pub(super) async fn submit(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    uri: Uri,
    Form(fields): Form<Fields>,
) -> Result<Response, Problem> {
    let frame = Frame::new(&app, &user, "procedures");
    let caller = Caller::new(&app, user);
    let given = |text: &str| Some(text.trim().to_owned()).filter(|text| !text.is_empty());
    let new = || New {
        resource: Some(fields.resource.clone()),
        set: Some(fields.set.clone()),
        configuration: None,
        settings: Settings {
            healthy_time: given(&fields.healthy_time),
            deadline: given(&fields.deadline),
            pause_after_first: fields.pause_after_first,
        },
    };
    let step = Step::new(uri, fields.confirmation.clone());
    let outcome = step.take(&caller, |writer| updates::begin(writer, Body(new()))).await;

    let (status, preview, error) = match outcome {
        Ok(Outcome::Done(_)) => return Ok(Redirect::to("/procedures#update").into_response()),
        Ok(Outcome::Preview(preview)) => (StatusCode::OK, Some(preview), None),
        Err(problem) => (problem.code(), None, Some(problem.detail)),
    };
    let page = FormPage { preview, error, ..form_page(frame, &caller, fields).await? };
    Ok((status, render(&page)?).into_response())
}
