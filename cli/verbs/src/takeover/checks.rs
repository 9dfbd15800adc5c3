//! Finds the obstacles to a switch in the collected facts.

mod back;
#[cfg(test)]
mod tests;

use admin_base::rules::{Input, Surroundings, Topic, Unasked};
use admin_ops::fence::audit::Severity::{self, Error, Warning};
use cib_model::NoQuorumPolicy;
use cib_xml::{Doc, Node};
use common_text::command;
use crm_procedures::takeover::record::{BLOCK, is_leased};

use super::cluster::{is_ready, model};
use super::facts::{Facts, agents};
use super::findings::Finding;
use super::stack::Stack;

/// The packages whose removal is part of a switch.
const REPLACED: [&str; 8] = [
    "corosync",
    "pacemaker",
    "pacemaker-cli",
    "pacemaker-cli-utils",
    "pacemaker-common",
    "pacemaker-remote",
    "pacemaker-schemas",
    "systole",
];

struct Findings<'a> {
    node: &'a str,
    all: Vec<Finding>,
}

impl Findings<'_> {
    fn cluster(&mut self, severity: Severity, what: String, remedy: &str) {
        self.all.push(Finding { severity, nodes: Vec::new(), what, remedy: remedy.to_owned() });
    }

    fn node(&mut self, severity: Severity, what: String, remedy: &str) {
        let nodes = vec![self.node.to_owned()];
        self.all.push(Finding { severity, nodes, what, remedy: remedy.to_owned() });
    }
}

pub(super) fn examine(facts: &Facts) -> Vec<Finding> {
    let mut found = Findings { node: &facts.node.name, all: Vec::new() };
    // Nodes that have switched already are absent.
    if !is_ready(&facts.live.cib) {
        state(facts, &mut found);
    }
    match facts.target {
        Stack::Systole => configuration(facts, &mut found),
        Stack::Pacemaker => back::configuration(facts, &mut found),
    }
    packages(facts, &mut found);
    start_state(facts, &mut found);
    host(facts, &mut found);
    found.all
}

pub(super) fn unfinished() -> Finding {
    Finding {
        severity: Warning,
        nodes: Vec::new(),
        what: "a switch is unfinished, so no resource is monitored or recovered".to_owned(),
        remedy: "run the command without --check".to_owned(),
    }
}

fn state(facts: &Facts, found: &mut Findings<'_>) {
    for node in &facts.absent {
        found.cluster(
            Error,
            format!("{node} is not online"),
            "start it or remove it from the cluster; with a vote-only node, see 'Switch by hand' in the manual",
        );
    }
    if !facts.plan.is_empty() {
        found.cluster(
            Error,
            format!("Systole's plan for the current state is not empty: {}", facts.plan.join(", ")),
            "let the cluster settle; for the reasons, run 'systole explain --file' on the output of 'cibadmin --query'",
        );
    }
    for node in facts.live.online(true) {
        found.cluster(
            Error,
            format!("the remote, guest or bundle node {node} cannot be probed in maintenance mode"),
            "disable its resource for the switch",
        );
    }
    for ticket in admin_base::tickets::all(&facts.live.cib) {
        if ticket.is_granted() && is_leased(&ticket.attributes) {
            found.cluster(
                Error,
                format!(
                    "booth could move the ticket {} while its resources cannot be stopped",
                    ticket.id
                ),
                "grant the ticket to another site for the switch",
            );
        }
    }
    if facts.node.runs_dlm {
        let what = "DLM is running, and its locks do not survive the switch".to_owned();
        found.node(Error, what, "disable its resource, and the resources that depend on it");
    }
    let policy = model(&facts.live.cib).options.no_quorum_policy();
    if !facts.is_concurrent && (facts.node.has_watchdog || policy == NoQuorumPolicy::Fence) {
        found.cluster(
            Error,
            "the last nodes to switch would lose quorum, and could fence themselves".to_owned(),
            "use --ssh, which stops all nodes together",
        );
    }
}

fn configuration(facts: &Facts, found: &mut Findings<'_>) {
    let cib = &facts.live.cib;
    let (stateless, surroundings) = (without_state(cib), Surroundings::default());
    let input = Input::new(&stateless, &Unasked, &surroundings);
    for finding in input.findings(|rule| rule.topic == Topic::Pacemaker) {
        if finding.class.is_error() {
            found.cluster(Error, finding.what, "correct the configuration");
        } else {
            found.cluster(Warning, finding.what, "make sure that you do not rely on this setting");
        }
    }

    let features = cib.root().attr("crm_feature_set").unwrap_or_default();
    if version(features) > version(cib_model::FEATURE_SET) {
        let what = format!("the CIB has the feature set {features}, which is too new");
        found.cluster(Error, what, "use a newer release of Systole");
    }
    for (id, agent) in agents(cib) {
        if agent.class == "stonith" && !crm_fencer::is_agent_name(&agent.name) {
            let what = format!("{id} uses the Linux-HA fence agent {}", agent.name);
            found.cluster(Error, what, "replace it with an agent of the package fence-agents");
        }
        if agent.name == "ClusterMon" {
            let what = format!("{id} runs Pacemaker's crm_mon, which cannot connect to Systole");
            found.cluster(Warning, what, "restart it after the switch");
        }
    }
    let alerts = cib_model::section(cib.root(), "alerts").into_iter().flat_map(Node::children);
    for path in alerts.filter_map(|alert| alert.attr("path")) {
        if path.starts_with("/usr/share/pacemaker/") && path.ends_with(".sample") {
            let what = format!("the alert agent {path} is removed with Pacemaker's package");
            found.cluster(Error, what, "copy it on all nodes, and change the alert's path");
        }
    }
}

/// The CIB without the record of the switch, its nodes and their state. In an unfinished switch, those of the other
/// stack look lost.
fn without_state(cib: &Doc) -> Doc {
    let sections = [cib_model::section(cib.root(), "nodes"), cib.root().child("status")];
    let record =
        cib_model::section(cib.root(), "crm_config").and_then(|options| options.find_id(BLOCK));

    let mut copy = cib.clone();
    for entry in sections.into_iter().flatten().flat_map(Node::children).chain(record) {
        copy.detach(entry.id());
    }
    copy
}

fn packages(Facts { node, transaction, target, .. }: &Facts, found: &mut Findings<'_>) {
    let is_changed = |name: &&str| match transaction {
        Ok(planned) => planned.version(name).is_some() || planned.removed.iter().any(|r| r == name),
        Err(_) => REPLACED.contains(name),
    };
    let held: Vec<&str> =
        node.held_packages.iter().map(String::as_str).filter(is_changed).collect();
    if !held.is_empty() {
        let names = held.join(" ");
        let what =
            format!("{target} cannot be installed while these packages are on hold: {names}");
        let unhold = command!("apt-mark unhold").with(held);
        return found.node(Error, what, &format!("run: {}", unhold.bare()));
    }

    match transaction {
        Err(reason) => found.node(
            Error,
            format!("{target} cannot be installed: {}", reason.replace('\n', " ")),
            "name each required package file with --package, or update the package lists",
        ),
        Ok(transaction) => {
            for name in transaction.removed.iter().filter(|name| !REPLACED.contains(&name.as_str()))
            {
                let what = format!("installing {target} also removes the package {name}");
                found.node(Warning, what, "make sure that no resource needs it");
            }
        }
    }
}

/// The node joins the new stack as after a boot, which must not change whether it is in standby.
fn start_state(Facts { node, live, .. }: &Facts, found: &mut Findings<'_>) {
    let (state, effect) = match (node.start_state, live.is_in_standby(&node.name)) {
        (Some("standby"), false) => ("standby", "put the node into standby"),
        (Some("online"), true) => ("online", "end the node's standby"),
        _ => return,
    };
    found.node(
        Error,
        format!("PCMK_node_start_state={state} would {effect} during the switch"),
        "remove it from /etc/default/pacemaker or /etc/sysconfig/pacemaker until the switch is complete",
    );
}

fn host(Facts { node, target, .. }: &Facts, found: &mut Findings<'_>) {
    for obstacle in &node.refused {
        let remedy = obstacle.remedy.as_deref().unwrap_or("correct corosync.conf");
        found.node(Error, obstacle.what.clone(), remedy);
    }
    for what in &node.ineffective {
        found.node(Warning, what.clone(), "make sure that you do not rely on this setting");
    }
    for agent in &node.missing_agents {
        let severity = if agent.class == "stonith" { Error } else { Warning };
        let what = format!("the agent {agent} is not installed");
        found.node(severity, what, "install its package, unless this node never uses it");
    }
    for file in &node.unit_files {
        let what = format!("{file} was written for {}", target.other());
        found.node(Warning, what, &format!("remove it, or adapt it to the units of {target}"));
    }
    for unit in &node.dependent_units {
        let what = format!("systemd stops {unit} together with {}", target.other());
        found.node(Error, what, "stop it for the switch, or remove that dependency from its unit");
    }
    if !node.differing_plans.is_empty() {
        found.node(
            Warning,
            format!(
                "Systole does not reproduce Pacemaker's plans {}",
                node.differing_plans.join(", ")
            ),
            "review the differences with 'systole compare' on that node",
        );
    }
}

/// The first three numbers of a feature set or a package version.
fn version(text: &str) -> [u32; 3] {
    let without_epoch = text.rsplit(':').next().unwrap_or(text);
    let mut numbers = without_epoch.split(|c: char| !c.is_ascii_digit());
    [(); 3].map(|()| numbers.next().and_then(|number| number.parse().ok()).unwrap_or(0))
}
