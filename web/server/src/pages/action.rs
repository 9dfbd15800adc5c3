//! Operator actions with preview and confirmation.
//!
//! Both steps use the same URL: `GET` shows the effects, and its form submits the configuration version they
//! were predicted for. If the version has changed, the preview is shown again.

use askama::Template;
use axum::Json;
use axum::extract::{Form, FromRequest, Path, Request, State as Shared};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use serde::Deserialize;

use super::frame::{ConsoleUser, Frame, PageError, render};
use crate::api::change::{ChangeResponse, Changed};
use crate::api::input::{Body, Params, RestoreOptions, WriteOptions};
use crate::api::{configuration, nodes, resources};
use crate::app::App;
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
    change: Changed,
}

/// A description of the action.
struct Plan {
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
}

#[derive(Deserialize)]
struct Confirmation {
    version: String,
}

impl FromRequest<App> for ActionRequest {
    type Rejection = PageError;

    async fn from_request(request: Request, app: &App) -> Result<ActionRequest, PageError> {
        let path = request.uri().path_and_query().map_or("/", |path| path.as_str()).to_owned();
        if request.method().is_safe() {
            return Ok(ActionRequest { path, agreed: None });
        }
        match Form::<Confirmation>::from_request(request, app).await {
            Ok(Form(Confirmation { version })) => Ok(ActionRequest { path, agreed: Some(version) }),
            Err(refused) => Err(Problem::new(refused.status(), refused.body_text()).into()),
        }
    }
}

impl ActionRequest {
    fn write_options(&self) -> WriteOptions {
        WriteOptions { dry_run: self.agreed.is_none(), version: self.agreed.clone() }
    }

    fn respond(
        self,
        frame: Frame,
        plan: Plan,
        answer: ChangeResponse,
    ) -> Result<Response, PageError> {
        let change = match answer {
            Ok((_, Json(change))) => change,
            Err(problem) if problem.code() == StatusCode::PRECONDITION_FAILED => {
                let path = self.path.trim_end_matches(OUTDATED).trim_end_matches(['?', '&']);
                let sign = if path.contains('?') { '&' } else { '?' };
                return Ok(Redirect::to(&format!("{path}{sign}{OUTDATED}")).into_response());
            }
            Err(problem) => return Err(problem.into()),
        };
        let Plan { title, note, back, acts } = plan;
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
    Params(order): Params<resources::Order>,
    step: ActionRequest,
) -> Result<Response, PageError> {
    use resources::Order;
    let title = match &order {
        Order::Enable => format!("Start {id}"),
        Order::Disable => format!("Stop {id}, and keep it stopped"),
        Order::Manage => format!("Resume managing {id}"),
        Order::Unmanage => format!("Stop managing {id}"),
        Order::Move { node } => format!("Move {id} to {node}"),
        Order::Ban { node } => format!("Ban {id} from {node}"),
        Order::Clear => format!("Let the cluster choose the node for {id} again"),
        Order::Restart => format!("Restart {id}"),
        Order::CleanUp { .. } => format!("Clear the failures of {id}"),
    };
    let note = match &order {
        Order::Restart => "The resource is stopped completely, then started again.",
        Order::Unmanage => {
            "The resource stays in its current state, and the cluster does not stop or \
            recover it."
        }
        Order::Move { .. } => {
            "The resource stays on that node until you let the cluster choose the node \
            again."
        }
        Order::CleanUp { .. } => {
            "The cluster clears the failures, probes the current state, and retries the failed operations."
        }
        _ => "",
    };
    let acts = matches!(order, Order::CleanUp { .. });
    let plan = Plan { title, note, back: format!("/resources/{id}"), acts };
    let (frame, id, write_options) =
        (Frame::new(&app, &user, "overview"), Path(id), step.write_options());
    let answer = resources::act(Shared(app), user, id, write_options, Body(order)).await;
    step.respond(frame, plan, answer)
}

/// Handles an action on a node.
pub(super) async fn node(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(name): Path<String>,
    Params(order): Params<nodes::Order>,
    step: ActionRequest,
) -> Result<Response, PageError> {
    use nodes::Order;
    let (title, note) = match &order {
        Order::Standby => (
            format!("Move all resources off {name}"),
            "The node remains a cluster member, but runs no resources until you take it out of standby.",
        ),
        Order::Unstandby => (format!("Let resources run on {name} again"), ""),
        Order::Maintenance => (
            format!("Put {name} into maintenance"),
            "The node's resources keep running, but the cluster does not monitor or recover them.",
        ),
        Order::Unmaintenance => (format!("Take {name} out of maintenance"), ""),
        Order::Fence => {
            let text = "nodes can only be fenced from the command line";
            let remedy = format!("systole stonith fence {name}");
            return Err(Problem::new(StatusCode::NOT_FOUND, text).remedy(remedy).into());
        }
        Order::ConfirmFenced { .. } => {
            let text = "a node can only be confirmed as down from the command line";
            let remedy = format!("systole stonith confirm {name} --i-have-checked");
            return Err(Problem::new(StatusCode::NOT_FOUND, text).remedy(remedy).into());
        }
    };
    let plan = Plan { title, note, back: format!("/nodes/{name}"), acts: false };
    let (frame, name, write_options) =
        (Frame::new(&app, &user, "overview"), Path(name), step.write_options());
    let answer = nodes::act(Shared(app), user, name, write_options, Body(order)).await;
    step.respond(frame, plan, answer)
}

/// Handles undoing a configuration change.
pub(super) async fn undo(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
    step: ActionRequest,
) -> Result<Response, PageError> {
    let title = format!("Undo the change {id}");
    let plan = Plan { title, note: "", back: "/history".to_owned(), acts: false };
    let frame = Frame::new(&app, &user, "history");
    let restoring =
        RestoreOptions { write_options: step.write_options(), resets_agent_state: false };
    let answer = configuration::undo_change(Shared(app), user, Path(id), restoring).await;
    step.respond(frame, plan, answer)
}

/// Query parameters of the page shown after a change.
#[derive(Deserialize)]
pub(super) struct After {
    /// The resulting version; empty if the change cannot be undone.
    pub(super) done: Option<String>,
}
