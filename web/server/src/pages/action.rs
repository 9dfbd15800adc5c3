//! Operator actions with preview and confirmation.
//!
//! Both steps use the same URL: `GET` shows the effects, and its form submits the configuration version they
//! were predicted for. If the version has changed, the preview is shown again.

use admin_ops::configure::constraint::{self, NewConstraint};
use admin_ops::operate::command::{Command, NodeAction, ResourceAction};
use admin_ops::writing::preview::Changed;
use askama::Template;
use axum::extract::{Form, FromRequest, Path, Request, State as Shared};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use cib_xml::Doc;
use common_text::command;
use serde::Deserialize;

use super::frame::{ConsoleUser, Frame, PageError, Visitor, render};
use super::new_constraint::Submitted;
use crate::api::input::Params;
use crate::app::App;
use crate::caller::{Caller, ChangeResponse, Writer, Written};
use crate::problem::Problem;

/// Query string added when the configuration changed during the preview.
const OUTDATED: &str = "outdated=true";

#[derive(Template)]
#[template(path = "action.html")]
struct Page {
    frame: Frame,
    title: String,
    note: &'static str,
    back: String,
    path: String,
    is_outdated: bool,
    /// Whether there is nothing to do.
    is_idle: bool,
    /// The node name that the user must type to confirm.
    challenge: Option<String>,
    change: Changed,
}

/// The texts of a preview.
struct Description {
    title: String,
    /// A note on effects that the prediction does not show.
    note: &'static str,
    /// The page to return to.
    back: String,
    /// Whether the action has an effect even without a configuration change.
    acts: bool,
}

/// Whether the request is a preview or a confirmation.
pub(super) struct ActionRequest {
    path: String,
    /// The configuration version whose preview the user confirmed.
    agreed: Option<String>,
    /// The node name that the user typed to confirm.
    typed: String,
    challenge: Option<String>,
}

#[derive(Deserialize)]
struct Confirmation {
    version: String,
    #[serde(default)]
    name: String,
}

impl FromRequest<App> for ActionRequest {
    type Rejection = PageError;

    async fn from_request(request: Request, app: &App) -> Result<ActionRequest, PageError> {
        let path = request.uri().path_and_query().map_or("/", |path| path.as_str()).to_owned();
        if request.method().is_safe() {
            return Ok(ActionRequest { path, agreed: None, typed: String::new(), challenge: None });
        }
        match Form::<Confirmation>::from_request(request, app).await {
            Ok(Form(Confirmation { version, name })) => {
                Ok(ActionRequest { path, agreed: Some(version), typed: name, challenge: None })
            }
            Err(refused) => Err(Problem::new(refused.status(), refused.body_text()).into()),
        }
    }
}

impl ActionRequest {
    fn writer(&self, app: &App, user: Visitor) -> Writer {
        Writer {
            caller: Caller::new(app, user),
            dry_run: self.agreed.is_none(),
            version: self.agreed.clone(),
        }
    }

    /// Previews or executes a command.
    async fn run(
        self,
        app: &App,
        user: Visitor,
        command: Command,
        back: String,
    ) -> Result<Response, PageError> {
        let (title, note, acts) =
            (command.to_string(), command.note(), command.is_cleanup() || self.challenge.is_some());
        let frame = Frame::new(app, &user, "overview");
        let answer = self.writer(app, user).command(command).await;
        self.respond(frame, Description { title, note, back, acts }, answer)
    }

    fn respond(
        self,
        frame: Frame,
        description: Description,
        answer: ChangeResponse,
    ) -> Result<Response, PageError> {
        let change = match answer {
            Ok(Written(change)) => change,
            Err(problem) if problem.code() == StatusCode::PRECONDITION_FAILED => {
                let path = self.path.trim_end_matches(OUTDATED).trim_end_matches(['?', '&']);
                let sign = if path.contains('?') { '&' } else { '?' };
                return Ok(Redirect::to(&format!("{path}{sign}{OUTDATED}")).into_response());
            }
            Err(problem) => return Err(problem.into()),
        };
        let Description { title, note, back, acts } = description;
        if self.agreed.is_some() {
            // Only configuration changes can be undone.
            let id = if change.changes.is_empty() { "" } else { &change.version };
            return Ok(Redirect::to(&format!("{back}?done={id}")).into_response());
        }
        let page = Page {
            frame,
            title,
            note,
            back,
            is_outdated: self.path.ends_with(OUTDATED),
            path: self.path,
            challenge: self.challenge,
            is_idle: change.changes.is_empty() && !acts,
            change,
        };
        Ok(render(&page)?.into_response())
    }
}

/// Handles an action on a resource.
pub(super) async fn resource(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
    Params(action): Params<ResourceAction>,
    step: ActionRequest,
) -> Result<Response, PageError> {
    let back = format!("/resources/{id}");
    step.run(&app, user, Command::Resource(id, action), back).await
}

/// Handles an action on a node.
pub(super) async fn node(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(name): Path<String>,
    Params(action): Params<NodeAction>,
    mut step: ActionRequest,
) -> Result<Response, PageError> {
    match action {
        NodeAction::Fence if step.agreed.is_some() && step.typed.trim() != name => {
            let text =
                format!("{name} was not fenced, because the name that you entered does not match");
            return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, text).into());
        }
        NodeAction::Fence => step.challenge = Some(name.clone()),
        NodeAction::ConfirmFenced { .. } => {
            let text = "a node can only be confirmed as down from the command line";
            let remedy = command!("systole stonith confirm {} --i-have-checked", name).bare();
            return Err(Problem::new(StatusCode::NOT_FOUND, text).remedy(remedy).into());
        }
        _ => {}
    }
    let back = format!("/nodes/{name}");
    step.run(&app, user, Command::Node(name, action), back).await
}

/// Handles the deletion of a resource.
pub(super) async fn delete(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
    step: ActionRequest,
) -> Result<Response, PageError> {
    let back = if step.agreed.is_some() { "/".to_owned() } else { format!("/resources/{id}") };
    let note = "The constraints on the resource are deleted with it.";
    let description = Description { title: format!("Delete {id}"), note, back, acts: false };
    let frame = Frame::new(&app, &user, "overview");
    let answer = step
        .writer(&app, user)
        .change(move |_, cib| admin_ops::configure::resource::delete(cib, &id))
        .await;
    step.respond(frame, description, answer)
}

/// Handles the creation of a constraint.
pub(super) async fn create_constraint(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Params(submitted): Params<Submitted>,
    step: ActionRequest,
) -> Result<Response, PageError> {
    let new = NewConstraint::from(submitted.clone());
    let sentence = app.daemon.run(&user.name, move |cluster| {
        Ok(super::constraint::words(new.element(&cluster.cib()?)?.root()))
    });
    let title = format!("Add the constraint “{}”", sentence.await?);
    let description = Description { title, note: "", back: "/graph".to_owned(), acts: false };

    let frame = Frame::new(&app, &user, "graph");
    let new = NewConstraint::from(submitted);
    let plan = move |_: &mut _, cib: &Doc| constraint::create(cib, &new, None);
    let answer = step.writer(&app, user).change(plan).await;
    step.respond(frame, description, answer)
}

/// Handles the deletion of a constraint.
pub(super) async fn delete_constraint(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
    step: ActionRequest,
) -> Result<Response, PageError> {
    let title = format!("Delete the constraint {id}");
    let description = Description { title, note: "", back: "/graph".to_owned(), acts: false };
    let frame = Frame::new(&app, &user, "graph");
    let answer = step.writer(&app, user).change(move |_, cib| constraint::delete(cib, &id)).await;
    step.respond(frame, description, answer)
}

/// Handles undoing a configuration change.
pub(super) async fn undo(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
    step: ActionRequest,
) -> Result<Response, PageError> {
    let title = format!("Undo the change {id}");
    let description = Description { title, note: "", back: "/history".to_owned(), acts: false };
    let frame = Frame::new(&app, &user, "history");
    let answer = step.writer(&app, user).undo(id, false).await;
    step.respond(frame, description, answer)
}

/// Query parameters of the page shown after a change.
#[derive(Deserialize)]
pub(super) struct After {
    /// The resulting version; empty if the change cannot be undone.
    pub(super) done: Option<String>,
}
