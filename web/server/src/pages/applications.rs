//! The pages of applications: their list, one application with its services and revisions, and its rollback.

use admin_ops::records::logs::Logs;
use admin_ops::workloads::application::{self, Application, Replica, ServiceState};
use admin_ops::writing::procedure::ProcedureState;
use askama::Template;
use axum::extract::{Path, Query, State as Shared};
use axum::response::Response;
use serde::Deserialize;

use super::confirmation::{Action, Step};
use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::severity::Severity;
use super::time::Timestamp;
use crate::app::App;
use crate::caller::Caller;
use crate::problem::Problem;

const LOG_LINES: u32 = 20;

/// The severity of the state of an application, a service or a replica.
pub(super) fn tone(state: &str) -> Severity {
    match state {
        "healthy" | "running" => Severity::Good,
        "starting" | "stopping" => Severity::Busy,
        "degraded" | "unknown" => Severity::Warning,
        "down" | "failed" | "restarting" => Severity::Bad,
        _ => Severity::Off,
    }
}

/// The replicas worth a row: a job has one only while it runs.
pub(super) fn shown_replicas(service: &ServiceState) -> Vec<&Replica> {
    service.replicas.iter().filter(|replica| service.wanted > 0 || replica.node.is_some()).collect()
}

/// An image's name and tag, and the beginning of its digest.
pub(super) fn short_image(image: &str) -> String {
    match image.split_once("@sha256:") {
        Some((name, digest)) => format!("{name} ({})", digest.get(..12).unwrap_or(digest)),
        None => image.to_owned(),
    }
}

#[derive(Template)]
#[template(path = "applications.html")]
struct ListPage {
    frame: Frame,
    applications: Vec<Application>,
}

pub(super) async fn list(Shared(app): Shared<App>, ConsoleUser(user): ConsoleUser) -> PageResult {
    let frame = Frame::new(&app, &user, "applications");
    let applications = crate::api::applications::list(Caller::new(&app, user)).await?.0;
    render(&ListPage { frame, applications })
}

#[derive(Template)]
#[template(path = "application.html")]
struct Page {
    frame: Frame,
    application: Application,
    /// Whether a deployment, rollback or removal is in progress.
    is_changing: bool,
    logs: Option<Logs>,
    at: String,
}

pub(super) async fn show(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(name): Path<String>,
) -> PageResult {
    let frame = Frame::new(&app, &user, "applications");
    let caller = Caller::new(&app, user);
    caller.ensure_full_access().await?;

    let read = caller.reply(move |cluster| {
        let mut application = application::show(cluster, &name)?;
        let is_changing =
            application.procedure.as_ref().is_some_and(|one| one.state != ProcedureState::Failed);

        // Each step of a deployment refreshes the page, and these queries run a command for every container.
        let mut logs = None;
        if !is_changing {
            application::add_usage(cluster, &mut application.services);
            logs = application::logs(cluster, &name, &[], None, LOG_LINES).ok();
        }
        Ok((application, is_changing, logs))
    });
    let (application, is_changing, logs) = read.await?.0;
    render(&Page { frame, application, is_changing, logs, at: Timestamp::now() })
}

#[derive(Deserialize)]
pub(super) struct Choice {
    revision: u64,
}

pub(super) async fn roll_back(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(name): Path<String>,
    Query(Choice { revision }): Query<Choice>,
    step: Step,
) -> Result<Response, Problem> {
    let frame = Frame::new(&app, &user, "applications");
    let caller = Caller::new(&app, user);
    caller.ensure_full_access().await?;

    let outcome = step.take(&caller, |writer| {
        let name = name.clone();
        writer.run(move |cluster, transaction| {
            application::begin_rollback(cluster, transaction, &name, Some(revision))
        })
    });
    let outcome = outcome.await?;

    let action = Action {
        note: "A rollback runs no job, and does not restore data.",
        ..Action::new(
            format!("Roll {name} back to revision {revision}"),
            &format!("/applications/{name}"),
        )
    };
    step.respond(frame, action, outcome)
}
