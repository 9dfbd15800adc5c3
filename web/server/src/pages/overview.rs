//! The overview page: cluster health, problems, and what runs where.

mod nodes;
mod rows;

use admin_ops::state::status::Witness;
use admin_ops::state::status::health::{Code, Command, Group, Problem, grouped};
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
    matters: Vec<Matter>,
    quorum: String,
    forecast: Option<admin_ops::judge::forecast::Table>,
    nodes: Vec<nodes::Card>,
    witness: Option<(Severity, Witness)>,
    databases: Vec<databases::Panel>,
    volumes: Vec<admin_ops::workloads::volume::Volume>,
    services: Vec<rows::Row>,
    devices: Vec<rows::Row>,
    at: String,
}

struct Matter {
    problem: Problem,
    consequences: Vec<String>,
    /// The page that previews the remedy's command, and its label.
    button: Option<(String, &'static str)>,
}

impl Matter {
    fn of(Group { cause, consequences }: &Group<'_>, rights: &Rights) -> Matter {
        Matter {
            problem: (*cause).clone(),
            consequences: consequences.iter().map(|problem| problem.as_consequence()).collect(),
            button: cause.steps.iter().find_map(|step| button(step.typed.as_ref()?, rights)),
        }
    }
}

/// Only for commands that give nothing up.
fn button(command: &Command, rights: &Rights) -> Option<(String, &'static str)> {
    let may_change_nodes = rights.may_change("nodes", None);
    let (list, name, action, label) = match command {
        Command::CleanUp { resource } if rights.may_clean_up(resource) => {
            ("resources", resource, "clean-up", "Clear failures")
        }
        Command::Manage { resource } if rights.may_change("resources", Some(resource)) => {
            ("resources", resource, "manage", "Manage again")
        }
        Command::Unstandby { node } if may_change_nodes => {
            ("nodes", node, "unstandby", "End standby")
        }
        Command::EndNodeMaintenance { node } if may_change_nodes => {
            ("nodes", node, "unmaintenance", "End maintenance")
        }
        _ => return None,
    };
    Some((format!("/{list}/{name}/change?action={action}"), label))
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
        let forecast = if sees_all { super::forecast::read(cluster) } else { None };
        Ok((state, databases, forecast))
    });
    let (mut state, databases, forecast) = read.await?;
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
        matters: grouped(&health.problems).iter().map(|group| Matter::of(group, &rights)).collect(),
        quorum: format!("This partition {has} quorum{}.", votes.unwrap_or_default()),
        forecast,
        nodes: nodes::cards(&state),
        witness: state.status.witness.clone().map(|witness| {
            (if witness.voting { Severity::Good } else { Severity::Warning }, witness)
        }),
        databases,
        volumes: state.volumes.clone(),
        services,
        devices,
        at: Timestamp::now(),
    })
}
