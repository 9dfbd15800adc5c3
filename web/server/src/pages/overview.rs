//! The overview page: cluster health, problems and remedies.

use admin_ops::status::{self, Resource, Status};
use askama::Template;
use axum::extract::State as Shared;
use crm_fencer::Ready;

use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::severity::Severity;
use super::state::State;
use super::time::Timestamp;
use crate::app::App;

/// Maximum names listed in a sentence; the rest are counted.
const NAMES_MAX: usize = 3;

#[derive(Template)]
#[template(path = "overview.html")]
struct Page {
    frame: Frame,
    cluster: String,
    tone: Severity,
    verdict: String,
    matters: Vec<Issue>,
    quorum: String,
    nodes: Vec<Node>,
    resources: Vec<Row>,
    at: String,
}

/// An alert.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Issue {
    pub(super) text: String,
    /// The resource whose page has details.
    resource: Option<String>,
}

struct Node {
    name: String,
    tone: Severity,
    state: String,
    is_dc: bool,
    links: String,
    links_tone: Severity,
    fencing: &'static str,
    fencing_tone: Severity,
    running: usize,
}

/// A row of the resource table.
struct Row {
    depth: usize,
    id: String,
    agent: String,
    tone: Severity,
    state: String,
    nodes: Vec<String>,
    since: Option<Timestamp>,
    failure: Option<String>,
}

pub(super) async fn show(Shared(app): Shared<App>, ConsoleUser(user): ConsoleUser) -> PageResult {
    let state = app.daemon.run(&user.name, State::read).await?;
    let matters = matters(&state.status);
    let (tone, verdict) = verdict(&state.status, matters.len());
    let mut resources = Vec::new();
    state.status.resources.iter().for_each(|top| add_rows(&state, top, 0, &mut resources));
    let votes = state.ring.as_ref().map(|ring| {
        format!(": {} of {} votes, {} required", ring.total_votes, ring.expected_votes, ring.quorum)
    });
    let has = if state.status.quorate { "has" } else { "has no" };
    let quorum = format!("This partition {has} quorum{}.", votes.unwrap_or_default());
    render(&Page {
        frame: Frame::new(&app, &user, "overview"),
        cluster: state.status.cluster.clone(),
        tone,
        verdict,
        matters,
        quorum,
        nodes: nodes(&state),
        resources,
        at: Timestamp::now(),
    })
}

fn nodes(state: &State) -> Vec<Node> {
    let node = |node: &admin_ops::status::Node| {
        let (links, links_tone) = match state.links(&node.name) {
            Some((up, all)) if up == all => (format!("{up} of {all} up"), Severity::Good),
            Some((0, all)) => (format!("0 of {all} up"), Severity::Bad),
            Some((up, all)) => (format!("{up} of {all} up"), Severity::Warning),
            None if state.ring.is_some() => ("this node".to_owned(), Severity::Good),
            None => ("not shown".to_owned(), Severity::Off),
        };
        let (fencing, fencing_tone) = match node.fence_ready {
            Some(Ready::Yes) => ("ready", Severity::Good),
            Some(Ready::Reduced) => ("partly ready", Severity::Warning),
            Some(Ready::No) => ("cannot be fenced", Severity::Bad),
            Some(Ready::Unknown) => ("being checked", Severity::Busy),
            None => ("not checked", Severity::Off),
        };
        let known = state.view.nodes.iter().find(|known| *known.name == *node.name);
        Node {
            name: node.name.clone(),
            tone: Severity::of_node(&node.state),
            state: node.state.clone(),
            is_dc: node.dc,
            links,
            links_tone,
            fencing,
            fencing_tone,
            running: known.map_or(0, |known| known.running.len()),
        }
    };
    state.status.nodes.iter().map(node).collect()
}

fn is_disabled(resource: &Resource) -> bool {
    resource.notes.iter().any(|note| note == "disabled")
}

fn is_lost(resource: &Resource) -> bool {
    resource.notes.iter().any(|note| note == status::LOST)
}

/// The number of active and total members of a resource.
pub(super) fn active(resource: &Resource) -> (usize, usize) {
    if resource.members.is_empty() {
        return (usize::from(!resource.nodes.is_empty() && !is_lost(resource)), 1);
    }
    let parts = resource.members.iter().map(active);
    parts.fold((0, 0), |sum, part| (sum.0 + part.0, sum.1 + part.1))
}

/// Whether the members are clone instances, of which one is enough.
fn has_instances(resource: &Resource) -> bool {
    matches!(resource.agent.as_str(), "(clone)" | "(bundle)")
}

/// The resources that should be running but are not.
fn down(resource: &Resource) -> Vec<&str> {
    let (active, _) = active(resource);
    match resource.members.is_empty() {
        _ if is_disabled(resource) => Vec::new(),
        true if active == 0 && (resource.state == "Stopped" || is_lost(resource)) => {
            vec![&resource.id]
        }
        true => Vec::new(),
        false if has_instances(resource) && active > 0 => Vec::new(),
        false => {
            let parts: Vec<&str> = resource.members.iter().flat_map(down).collect();
            if active == 0 && !parts.is_empty() { vec![&resource.id] } else { parts }
        }
    }
}

/// The severity of a resource's state, including its members.
pub(super) fn tone(resource: &Resource) -> Severity {
    let noted = |what: &str| resource.notes.iter().any(|note| note.starts_with(what));
    let (active, all) = active(resource);
    if noted("blocked") {
        Severity::Bad
    } else if resource.state.ends_with("ing") {
        Severity::Busy
    } else if !down(resource).is_empty() {
        Severity::Bad
    } else if noted("failed") {
        Severity::Warning
    } else if active == 0 && all > 0 {
        Severity::Off
    } else {
        Severity::Good
    }
}

fn add_rows(state: &State, resource: &Resource, depth: usize, rows: &mut Vec<Row>) {
    let mut words = vec![match (resource.members.is_empty(), active(resource)) {
        (true, _) => resource.state.clone(),
        (false, (active, all)) => format!("{active} of {all} running"),
    }];
    words.extend(resource.notes.iter().cloned());
    let past = state.past(&resource.id, &resource.nodes);
    rows.push(Row {
        depth,
        id: resource.id.clone(),
        agent: resource.agent.clone(),
        tone: tone(resource),
        state: words.join(", "),
        nodes: if resource.members.is_empty() { resource.nodes.clone() } else { Vec::new() },
        since: past.since,
        failure: past.failure,
    });
    // A clone has an instance for each node, including nodes that are down.
    let spare = |member: &Resource| {
        has_instances(resource)
            && active(resource).0 > 0
            && active(member).0 == 0
            && member.notes.is_empty()
    };
    for member in resource.members.iter().filter(|member| !spare(member)) {
        add_rows(state, member, depth + 1, rows);
    }
}

/// The alerts, each with a remedy or a link to one.
pub(super) fn matters(status: &Status) -> Vec<Issue> {
    let plain = |text: &String| Issue { text: text.clone(), resource: None };
    let mut all: Vec<Issue> = status.attention.iter().map(plain).collect();
    for node in &status.nodes {
        let told =
            status.attention.iter().any(|text| text.contains(&format!("Node {} ", node.name)));
        if Severity::of_node(&node.state) >= Severity::Warning && !told {
            let since =
                node.absence.as_ref().map_or(String::new(), |away| format!(" {}", away.since()));
            let text = format!("Node {} is {}{since}.", node.name, node.state);
            all.push(Issue { text, resource: None });
        }
    }
    let mut failed = Vec::new();
    for failure in &status.failures {
        let Some((id, action, _)) = cib_model::parse_op_key(&failure.operation) else { continue };
        let why = match failure.reason.as_str() {
            "" => cib_model::exit_status_text(failure.code),
            reason => reason,
        };
        let text = format!("{id}: {action} failed on {}: {why}.", failure.node);
        failed.push(id);
        all.push(Issue { text, resource: Some(id.to_owned()) });
    }
    for id in status.resources.iter().flat_map(down).filter(|id| !failed.contains(id)) {
        all.push(Issue { text: format!("{id} is not running."), resource: Some(id.to_owned()) });
    }
    all
}

/// `a, b and c`.
pub(super) fn list(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [first @ .., last] if names.len() <= NAMES_MAX => {
            format!("{} and {last}", first.join(", "))
        }
        _ => format!("{} and {} more", names[..NAMES_MAX].join(", "), names.len() - NAMES_MAX),
    }
}

/// Summarizes the cluster state in one sentence.
pub(super) fn verdict(status: &Status, matters: usize) -> (Severity, String) {
    let down: Vec<&str> = status.resources.iter().flat_map(down).collect();
    let (running, _) =
        status.resources.iter().map(active).fold((0, 0), |sum, part| (sum.0 + part.0, 0));
    let busy = status.resources.iter().any(is_transitioning);
    let things = if matters == 1 { "1 issue needs" } else { &format!("{matters} issues need") };
    let online = status.nodes.iter().filter(|node| node.state.starts_with("online")).count();
    if !status.quorate {
        (Severity::Bad, "This partition has no quorum, so it cannot start resources.".to_owned())
    } else if status.dc.is_none() {
        (Severity::Busy, "The cluster is forming.".to_owned())
    } else if !down.is_empty() && busy {
        (Severity::Busy, format!("Transition in progress: {} not running yet.", are(&down)))
    } else if !down.is_empty() {
        (Severity::Bad, format!("{} not running.", are(&down)))
    } else if busy {
        (
            Severity::Busy,
            "Transition in progress: resources are being started, stopped or checked.".to_owned(),
        )
    } else if matters > 0 {
        (Severity::Warning, format!("All resources are running, but {things} attention."))
    } else {
        let (nodes, resources) = (count(online, "node"), count(running, "resource"));
        (Severity::Good, format!("Healthy: {nodes} online, {resources} running."))
    }
}

/// Formats a count with its noun.
fn count(number: usize, thing: &str) -> String {
    format!("{number} {thing}{}", if number == 1 { "" } else { "s" })
}

fn are(names: &[&str]) -> String {
    format!("{} {}", list(names), if names.len() == 1 { "is" } else { "are" })
}

fn is_transitioning(resource: &Resource) -> bool {
    resource.state.ends_with("ing") || resource.members.iter().any(is_transitioning)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resource(id: &str, agent: &str, state: &str, members: Vec<Resource>) -> Resource {
        let nodes = if state == "Started" { vec!["node1".to_owned()] } else { Vec::new() };
        let (id, agent, state) = (id.to_owned(), agent.to_owned(), state.to_owned());
        Resource { id, agent, state, nodes, since_s: None, notes: Vec::new(), members }
    }

    fn status(resources: Vec<Resource>) -> Status {
        let node = |name: &str| admin_ops::status::Node {
            name: name.to_owned(),
            state: "online".to_owned(),
            dc: name == "node1",
            absence: None,
            fence_ready: None,
        };
        Status {
            cluster: "test".to_owned(),
            dc: Some("node1".to_owned()),
            quorate: true,
            nodes: vec![node("node1"), node("node2")],
            resources,
            failures: Vec::new(),
            fencing: Vec::new(),
            attention: Vec::new(),
            at_s: 0,
        }
    }

    fn told(status: &Status) -> (Severity, String) {
        verdict(status, matters(status).len())
    }

    #[test]
    fn summary_reports_most_severe_problem() {
        let vip = || resource("vip", "ocf:heartbeat:IPaddr2", "Started", Vec::new());
        let web = |state| resource("web", "systemd:nginx", state, Vec::new());
        let well = "Healthy: 2 nodes online, 2 resources running.";
        assert_eq!(told(&status(vec![vip(), web("Started")])), (Severity::Good, well.to_owned()));
        let mut one = status(vec![vip(), web("Stopped")]);
        assert_eq!(told(&one), (Severity::Bad, "web is not running.".to_owned()));
        one.resources[1].notes.push("disabled".to_owned());
        assert_eq!(told(&one).0, Severity::Good, "it is meant to be stopped");
        one.nodes[1].state = "offline".to_owned();
        let needs = "All resources are running, but 1 issue needs attention.";
        assert_eq!(told(&one), (Severity::Warning, needs.to_owned()));
        one.quorate = false;
        assert_eq!(told(&one).0, Severity::Bad);
        assert_eq!(told(&status(vec![vip(), web("Starting")])).0, Severity::Busy);
    }

    #[test]
    fn one_instance_of_a_clone_is_enough_and_a_group_needs_all_members() {
        let parts = || {
            let part = |state| resource("db", "ocf:heartbeat:pgsql", state, Vec::new());
            vec![part("Started"), part("Stopped")]
        };
        assert!(down(&resource("db-clone", "(clone)", "", parts())).is_empty());
        assert_eq!(down(&resource("all", "(group)", "", parts())), ["db"]);
        let none = vec![resource("db", "x", "Stopped", Vec::new())];
        assert_eq!(down(&resource("db-clone", "(clone)", "", none)), ["db-clone"]);
        assert_eq!(list(&["a", "b", "c", "d", "e"]), "a, b, c and 2 more");
        assert_eq!(list(&["a", "b"]), "a and b");
    }
}
