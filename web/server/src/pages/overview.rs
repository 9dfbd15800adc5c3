//! The overview page: cluster health, problems, and what runs where.

mod nodes;
mod rows;

use admin_ops::status::health::{Code, Problem};
use askama::Template;
use axum::extract::{Query, State as Shared};

use super::action::After;
use super::databases;
use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::health::overall;
use super::rights::Rights;
use super::severity::Severity;
use super::state::State;
use super::time::Timestamp;
use crate::app::App;

#[derive(Template)]
#[template(path = "overview.html")]
struct Page {
    frame: Frame,
    cluster: String,
    done: Option<String>,
    may_create: bool,
    tone: Severity,
    verdict: String,
    matters: Vec<Problem>,
    quorum: String,
    nodes: Vec<nodes::Card>,
    databases: Vec<databases::Panel>,
    volumes: Vec<admin_ops::volume::Volume>,
    services: Vec<rows::Row>,
    devices: Vec<rows::Row>,
    at: String,
}

/// The path and title of the page that has the buttons for a problem's remedy.
fn page_of(problem: &Problem) -> Option<(&'static str, &'static str)> {
    let is_about_procedure =
        matches!(problem.code, Code::ProcedureInterrupted | Code::ProcedureRunning);
    is_about_procedure.then_some(("/procedures", "Show planned work"))
}

pub(super) async fn show(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Query(after): Query<After>,
) -> PageResult {
    let rights = Rights::of(&app, &user).await?;
    let sees_all = user.reads_everything();
    let read = app.daemon.run(&user.name, move |cluster| {
        let state = State::read(cluster)?;
        let databases = databases::read(cluster, &state, |_| sees_all);
        Ok((state, databases))
    });
    let (mut state, databases) = read.await?;
    state.status.nodes.retain(|node| nodes::container(&state.view, &node.name).is_none());
    let health = &state.status.health;
    let (mut services, mut devices) = (Vec::new(), Vec::new());
    for top in &state.status.resources {
        let table = if top.is_fence_device() { &mut devices } else { &mut services };
        table.extend(rows::of(&state, top));
    }
    let votes = state.ring.as_ref().map(|ring| {
        format!(": {} of {} votes, {} required", ring.total_votes, ring.expected_votes, ring.quorum)
    });
    let has = if state.status.quorate { "has" } else { "has no" };
    render(&Page {
        frame: Frame::new(&app, &user, "overview"),
        cluster: state.status.cluster.clone(),
        done: after.done,
        may_create: rights.may_change("resources", None),
        tone: overall(health),
        verdict: health.summary.clone(),
        matters: health.problems.clone(),
        quorum: format!("This partition {has} quorum{}.", votes.unwrap_or_default()),
        nodes: nodes::cards(&state),
        databases,
        volumes: state.volumes.clone(),
        services,
        devices,
        at: Timestamp::now(),
    })
}
