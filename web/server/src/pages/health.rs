//! Rates the status of a cluster and its resources.

use admin_ops::status::{self, Instances, Resource, Status};

use super::severity::Severity;

/// Maximum names listed in a sentence; the rest are counted.
const NAMES_MAX: usize = 3;

/// An alert.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Issue {
    pub(super) text: String,
    /// The resource whose page has details.
    pub(super) resource: Option<String>,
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

/// Whether the members are instances, of which one is enough to provide the service.
fn has_instances(resource: &Resource) -> bool {
    matches!(resource.agent.as_str(), "(clone)" | "(bundle)")
}

/// The resources that should be running but are not.
fn down(resource: &Resource) -> Vec<&str> {
    let (active, _) = active(resource);
    match resource.members.is_empty() {
        _ if is_disabled(resource) || resource.notes.iter().any(|note| note == status::REMOVED) => {
            Vec::new()
        }
        _ if resource
            .instances
            .as_ref()
            .is_some_and(|all| all.running == 0 && all.expected > 0)
            && !is_transitioning(resource) =>
        {
            vec![&resource.id]
        }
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
    let leaves = leaves(resource);
    let noted =
        |what: &str| leaves.iter().flat_map(|leaf| &leaf.notes).any(|note| note.starts_with(what));
    let instances = resource.instances.as_ref();
    let (active, all) = active(resource);
    if noted("blocked") {
        Severity::Bad
    } else if is_transitioning(resource) {
        Severity::Busy
    } else if !down(resource).is_empty() || instances.is_some_and(|all| all.lacks_promoted) {
        Severity::Bad
    } else if noted("failed") || instances.is_some_and(Instances::is_degraded) {
        Severity::Warning
    } else if active == 0 && all > 0 {
        Severity::Off
    } else {
        Severity::Good
    }
}

/// A resource's state and notes.
pub(super) fn words(resource: &Resource) -> String {
    let state = match (&resource.instances, active(resource)) {
        (Some(instances), _) if instances.expected == 0 => "Stopped".to_owned(),
        (Some(instances), _) => instances.to_string(),
        _ if resource.members.is_empty() => resource.state.clone(),
        (None, (active, all)) => format!("{active} of {all} running"),
    };
    [vec![state], resource.notes.clone()].concat().join(", ")
}

/// The primitives of a resource, in order.
pub(super) fn leaves(resource: &Resource) -> Vec<&Resource> {
    match resource.members.is_empty() {
        true => vec![resource],
        false => resource.members.iter().flat_map(leaves).collect(),
    }
}

pub(super) fn is_fence_device(resource: &Resource) -> bool {
    leaves(resource).iter().all(|leaf| leaf.agent.starts_with("stonith:"))
}

/// Ends a text, which may come from an agent, with exactly one full stop.
pub(super) fn sentence(text: &str) -> String {
    format!("{}.", text.trim_end_matches(['.', ' ']))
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
        let text = sentence(&format!("{id}: {action} failed on {}: {why}", failure.node));
        failed.push(id);
        all.push(Issue { text, resource: Some(id.to_owned()) });
    }
    for id in status.resources.iter().flat_map(down).filter(|id| !failed.contains(id)) {
        all.push(Issue { text: format!("{id} is not running."), resource: Some(id.to_owned()) });
    }
    for Resource { id, instances, .. } in
        status.resources.iter().filter(|top| !is_transitioning(top))
    {
        if let Some(Instances { running, expected, .. }) = instances
            && (1..*expected).contains(running)
        {
            let text = format!("{id} has only {running} of its {expected} instances.");
            all.push(Issue { text, resource: Some(id.clone()) });
        }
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
    let services = status.resources.iter().filter(|top| !is_fence_device(top));
    let running = services.filter(|top| active(top).0 > 0).count();
    let those = |matches: fn(&Resource) -> bool| -> Vec<&str> {
        status.resources.iter().filter(|top| matches(top)).map(|top| &*top.id).collect()
    };
    let unpromoted = those(|top| {
        tone(top) == Severity::Bad && top.instances.as_ref().is_some_and(|all| all.lacks_promoted)
    });
    let blocked = those(|top| tone(top) == Severity::Bad);
    let degraded = those(|top| tone(top) == Severity::Warning);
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
    } else if !unpromoted.is_empty() {
        (Severity::Bad, format!("{} running without a primary.", are(&unpromoted)))
    } else if !blocked.is_empty() {
        (Severity::Bad, format!("{} blocked.", are(&blocked)))
    } else if busy {
        (
            Severity::Busy,
            "Transition in progress: resources are being started, stopped or checked.".to_owned(),
        )
    } else if !degraded.is_empty() {
        (Severity::Warning, format!("{} degraded.", are(&degraded)))
    } else if matters > 0 {
        (Severity::Warning, format!("No service is down, but {things} attention."))
    } else {
        let (nodes, resources) = (count(online, "node"), count(running, "service"));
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
        Resource {
            id,
            agent,
            state,
            nodes,
            since_s: None,
            notes: Vec::new(),
            instances: None,
            members,
        }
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
            procedures: Vec::new(),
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
        let well = "Healthy: 2 nodes online, 2 services running.";
        assert_eq!(told(&status(vec![vip(), web("Started")])), (Severity::Good, well.to_owned()));
        let mut one = status(vec![vip(), web("Stopped")]);
        assert_eq!(told(&one), (Severity::Bad, "web is not running.".to_owned()));
        one.resources[1].notes.push("disabled".to_owned());
        assert_eq!(told(&one).0, Severity::Good, "it is meant to be stopped");
        one.nodes[1].state = "offline".to_owned();
        let needs = "No service is down, but 1 issue needs attention.";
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

    #[test]
    fn a_clone_with_a_dead_replica_or_no_primary_is_not_green() {
        let rate = |running, lacks_promoted| {
            let mut clone =
                resource("db", "(clone)", "", vec![resource("pg", "x", "Started", Vec::new())]);
            clone.instances =
                Some(Instances { running, expected: 3, lacks_promoted, missing_on: Vec::new() });
            let verdict = told(&status(vec![clone.clone()]));
            assert_eq!(verdict.0, tone(&clone));
            verdict
        };
        assert_eq!(rate(3, false).0, Severity::Good);
        assert_eq!(rate(2, false), (Severity::Warning, "db is degraded.".to_owned()));
        assert_eq!(rate(3, true), (Severity::Bad, "db is running without a primary.".to_owned()));
        assert_eq!(rate(0, false), (Severity::Bad, "db is not running.".to_owned()));
    }

    #[test]
    fn a_group_is_as_bad_as_its_worst_member() {
        let mut member = resource("fs", "x", "Started", Vec::new());
        member.notes.push("blocked: a stop failed".to_owned());
        let group = resource("site", "(group)", "", vec![member]);
        assert_eq!(told(&status(vec![group])), (Severity::Bad, "site is blocked.".to_owned()));
    }
}
