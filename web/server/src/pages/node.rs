//! The node page: state, resources, connectivity and fence readiness.

use admin_ops::state::status::role;
use askama::Template;
use axum::extract::{Path, Query, State as Shared};
use axum::http::StatusCode;
use cib_model::redaction;
use crm_api::LinkHealth;

use super::confirmation::After;
use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::rights::Rights;
use super::severity::Severity;
use super::state::State;
use super::time::Timestamp;
use crate::app::App;
use crate::problem::Problem;

#[derive(Template)]
#[template(path = "node.html")]
struct Page {
    frame: Frame,
    name: String,
    tone: Severity,
    state: String,
    is_dc: bool,
    done: Option<String>,
    may_change: bool,
    may_fence: bool,
    is_standby: bool,
    is_maintained: bool,
    /// The outage timeline.
    absence: Option<String>,
    /// A description of the node's fence readiness.
    fencing: String,
    running: Vec<Running>,
    links: Vec<LinkHealth>,
    attributes: Vec<(String, String)>,
    at: String,
}

struct Running {
    id: String,
    role: String,
    since: Option<Timestamp>,
}

pub(super) async fn show(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(name): Path<String>,
    Query(after): Query<After>,
) -> PageResult {
    let rights = Rights::of(&app, &user).await?;
    let read =
        app.daemon.run(&user.name, |cluster| Ok((State::read(cluster)?, cluster.readiness()?)));
    let (state, readiness) = read.await?;
    let node = state.status.nodes.iter().find(|node| node.name == name);
    let view = state.view.nodes.iter().find(|node| *node.name == *name);
    let (Some(node), Some(view)) = (node, view) else {
        let text = match node {
            Some(node) => format!("no details are available for node {name}: {}", node.state),
            None => format!("node {name} does not exist"),
        };
        return Err(Problem::new(StatusCode::NOT_FOUND, text));
    };
    let ready = readiness.iter().find(|ready| ready.node == name);
    let peers = state.ring.iter().flat_map(|ring| &ring.health.peers);
    let running = view.running.iter().map(|rsc| {
        let rsc = &state.view.resources[*rsc];
        let since = state.since(&rsc.shown_id, std::slice::from_ref(&name));
        let role = format!("{:?}", role(&state.view, rsc));
        Running { id: rsc.shown_id.to_string(), role, since }
    });
    // The cluster's own reports are JSON, and other pages show what they mean.
    let readable = view
        .attrs
        .iter()
        .filter(|(name, value)| !(name.starts_with('#') && value.starts_with('{')));
    let attributes =
        readable.map(|(name, value)| (name.to_string(), redaction::value(name, value)));
    render(&Page {
        frame: Frame::new(&app, &user, "overview"),
        tone: Severity::of_node(&node.state),
        state: node.state.to_string(),
        is_dc: node.dc,
        done: after.done,
        may_change: rights.may_change_node(&name),
        may_fence: rights.may_fence(&name),
        is_standby: view.standby,
        is_maintained: view.maintenance,
        absence: node.absence.as_ref().map(|away| format!("Away {}.", away.since())),
        fencing: match ready {
            Some(ready) => ready.to_string(),
            None => "Fence readiness is not checked for this node.".to_owned(),
        },
        running: running.collect(),
        links: peers.filter(|peer| peer.name == name).flat_map(|peer| peer.links.clone()).collect(),
        attributes: attributes.collect(),
        at: Timestamp::now(),
        name,
    })
}
