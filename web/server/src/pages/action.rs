//! The actions that need no form: on a resource, a node, a constraint, or a change in the history.

use admin_ops::configure::constraint::{self, NewConstraint};
use admin_ops::configure::resource;
use admin_ops::operate::command::{Command, NodeAction, ResourceAction};
use axum::extract::{Path, State as Shared};
use axum::http::StatusCode;
use axum::response::Response;
use common_text::command;

use super::confirmation::{Action, Outcome, Step};
use super::frame::{ConsoleUser, Frame, Visitor};
use super::new_constraint::Submitted;
use super::rights::Rights;
use crate::api::input::Params;
use crate::app::App;
use crate::caller::Caller;
use crate::problem::Problem;

type Answer = Result<Response, Problem>;

/// Previews or executes a command.
async fn run(app: &App, user: Visitor, mut step: Step, command: Command, back: &str) -> Answer {
    let mut action = Action { note: command.note(), ..Action::new(command.to_string(), back) };
    let mut mistake = None;
    if let Command::Node(name, NodeAction::Fence) = &command {
        if step.confirmation.is_some() && step.typed.trim() != name {
            step.confirmation = None;
            mistake = Some(format!(
                "{name} was not fenced, because the name that you entered does not match."
            ));
        }
        action.challenge = Some(name.clone());
    }

    let frame = Frame::new(app, &user, "overview");
    let mut outcome =
        step.take(&Caller::new(app, user), |writer| writer.command(command.clone())).await?;
    if let Outcome::Preview(preview) = &mut outcome {
        action.has_work = Some(command.has_work(&preview.change));
        preview.notice = mistake.or(preview.notice.take());
    }
    step.respond(frame, action, outcome)
}

pub(super) async fn resource(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
    Params(action): Params<ResourceAction>,
    step: Step,
) -> Answer {
    let rights = Rights::of(&app, &user).await?;
    rights.require(match action {
        ResourceAction::Move { .. } | ResourceAction::Ban { .. } | ResourceAction::Clear => {
            rights.may_change("constraints", None)
        }
        ResourceAction::CleanUp { .. } => rights.may_clean_up_part_of(&id),
        _ => rights.may_change("resources", Some(&id)),
    })?;

    let back = format!("/resources/{id}");
    run(&app, user, step, Command::Resource(id, action), &back).await
}

pub(super) async fn node(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(name): Path<String>,
    Params(action): Params<NodeAction>,
    step: Step,
) -> Answer {
    let rights = Rights::of(&app, &user).await?;
    rights.require(match action {
        NodeAction::Fence => rights.may_fence(&name),
        NodeAction::ConfirmFenced { .. } => {
            let text = "a node can only be confirmed as down from the command line";
            let remedy = command!("systole stonith confirm {} --i-have-checked", name).bare();
            return Err(Problem::new(StatusCode::NOT_FOUND, text).remedy(remedy));
        }
        _ => rights.may_change_node(&name),
    })?;

    let back = format!("/nodes/{name}");
    run(&app, user, step, Command::Node(name, action), &back).await
}

pub(super) async fn delete(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
    step: Step,
) -> Answer {
    Rights::of(&app, &user).await?.require_change("resources", Some(&id))?;
    let action = Action {
        note: "The constraints on the resource are deleted with it.",
        next: "/".to_owned(),
        ..Action::new(format!("Delete {id}"), &format!("/resources/{id}"))
    };

    let frame = Frame::new(&app, &user, "overview");
    let caller = Caller::new(&app, user);
    let outcome = step.take(&caller, |writer| {
        let id = id.clone();
        writer.change(move |_, cib| resource::delete(cib, &id))
    });
    let outcome = outcome.await?;
    step.respond(frame, action, outcome)
}

pub(super) async fn create_constraint(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Params(submitted): Params<Submitted>,
    step: Step,
) -> Answer {
    Rights::of(&app, &user).await?.require_change("constraints", None)?;
    let new = NewConstraint::from(submitted.clone());
    let sentence = app.daemon.run(&user.name, move |cluster| {
        Ok(super::constraint::words(new.element(&cluster.cib()?)?.root()))
    });
    let action = Action::new(format!("Add the constraint “{}”", sentence.await?), "/graph");

    let frame = Frame::new(&app, &user, "graph");
    let caller = Caller::new(&app, user);
    let outcome = step.take(&caller, |writer| {
        let new = NewConstraint::from(submitted.clone());
        writer.change(move |_, cib| constraint::create(cib, &new, None))
    });
    let outcome = outcome.await?;
    step.respond(frame, action, outcome)
}

pub(super) async fn delete_constraint(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
    step: Step,
) -> Answer {
    Rights::of(&app, &user).await?.require_change("constraints", None)?;
    let action = Action::new(format!("Delete the constraint {id}"), "/graph");

    let frame = Frame::new(&app, &user, "graph");
    let caller = Caller::new(&app, user);
    let outcome = step.take(&caller, |writer| {
        let id = id.clone();
        writer.change(move |_, cib| constraint::delete(cib, &id))
    });
    let outcome = outcome.await?;
    step.respond(frame, action, outcome)
}

pub(super) async fn undo(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
    step: Step,
) -> Answer {
    let action = Action::new(format!("Undo the change {id}"), "/history");
    let frame = Frame::new(&app, &user, "history");
    let outcome =
        step.take(&Caller::new(&app, user), |writer| writer.undo(id.clone(), false)).await?;
    step.respond(frame, action, outcome)
}
