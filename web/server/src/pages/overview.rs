//! The overview page: cluster health, problems, and what runs where.

mod nodes;
mod rows;

use admin_ops::drill::{self, Step};
use admin_ops::state::status::Witness;
use admin_ops::state::status::health::{Code, Command, Group, Problem, grouped};
use askama::Template;
use axum::extract::{Query, State as Shared};

use super::confirmation::After;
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
    /// After a change that has redirected to this page, the resulting version; see [`After::done`].
    done: Option<String>,
    may_create: bool,
    tone: Severity,
    verdict: String,
    matters: Vec<ProblemEntry>,
    /// The steps of drills that have failed and still count, each with the id of its report.
    failed_steps: Vec<(String, Step)>,
    quorum: String,
    has_quorum: bool,
    forecast: Option<admin_ops::judge::forecast::Table>,
    nodes: Vec<nodes::Card>,
    witness: Option<(Severity, Witness)>,
    databases: Vec<databases::Panel>,
    volumes: Vec<admin_ops::workloads::volume::Volume>,
    services: Vec<rows::Row>,
    devices: Vec<rows::Row>,
    at: String,
}

/// An entry in the list of problems: a root cause, with the problems that follow from it.
struct ProblemEntry {
    problem: Problem,
    consequences: Vec<String>,
    /// The page that previews the remedy's command, and its label.
    button: Option<(String, &'static str)>,
}

impl ProblemEntry {
    fn of(Group { cause, consequences }: &Group<'_>, rights: &Rights) -> ProblemEntry {
        ProblemEntry {
            problem: (*cause).clone(),
            consequences: consequences.iter().map(|problem| problem.as_consequence()).collect(),
            button: cause.steps.iter().find_map(|step| remedy_button(step.typed.as_ref()?, rights)),
        }
    }
}

/// The link and label of a button for a remedy's command, if the user may run it. Only harmless commands get a button:
/// those that clear failures, or end a standby, a maintenance or an unmanaged state.
fn remedy_button(command: &Command, rights: &Rights) -> Option<(String, &'static str)> {
    let may_change_nodes = rights.may_change("nodes", None);
    let (list, name, action, label) = match command {
        Command::CleanUp { resource } | Command::CleanUpRepaired { resource }
            if rights.may_clean_up(resource) =>
        {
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
    let reads_everything = user.reads_everything();
    let read = app.daemon.run(&user.name, move |cluster| {
        let state = State::read(cluster)?;
        let databases = databases::read(cluster, &state, |_| reads_everything);
        // Without quorum, this node does not know the state on which a forecast would rest.
        let has_forecast = reads_everything && state.status.quorate;
        let forecast = if has_forecast { super::forecast::read(cluster) } else { None };
        Ok((state, databases, forecast))
    });
    let (mut state, databases, forecast) = read.await?;

    // The containers of bundles are guest nodes to the cluster, but are not shown as nodes.
    state.status.nodes.retain(|node| nodes::container(&state.view, &node.name).is_none());
    let health = &state.status.health;

    let mut services = Vec::new();
    let mut devices = Vec::new();
    for resource in &state.status.resources {
        let table = if resource.is_fence_device() { &mut devices } else { &mut services };
        table.extend(rows::of(&state, resource));
    }

    let votes = state.ring.as_ref().map(|ring| {
        format!(": {} of {} votes, {} required", ring.total_votes, ring.expected_votes, ring.quorum)
    });
    let has = if state.status.quorate { "has" } else { "has no" };
    let quorum = format!("This partition {has} quorum{}.", votes.unwrap_or_default());

    let witness = state.status.witness.clone().map(|witness| {
        let severity = if witness.voting { Severity::Good } else { Severity::Warning };
        (severity, witness)
    });

    let failed_steps = drill::failed_steps(&state.cib);
    let (mut tone, mut verdict) = (overall(health), health.summary.clone());
    if !failed_steps.is_empty() {
        tone = tone.max(Severity::Warning);
        verdict = format!("A drill has failed. {verdict}");
    }

    render(&Page {
        frame: Frame::new(&app, &user, "overview"),
        cluster: state.status.cluster.clone(),
        done: after.done,
        may_create: rights.may_change("resources", None),
        tone,
        verdict,
        failed_steps,
        matters: grouped(&health.problems)
            .iter()
            .map(|group| ProblemEntry::of(group, &rights))
            .collect(),
        quorum,
        has_quorum: state.status.quorate,
        forecast,
        nodes: nodes::cards(&state),
        witness,
        databases,
        volumes: state.volumes.clone(),
        services,
        devices,
        at: Timestamp::now(),
    })
}
