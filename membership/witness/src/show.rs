//! Status output in the format of `corosync-qdevice-tool` and `corosync-qnetd-tool`.

use std::fmt::Write;
use std::time::Duration;

use membership_base::{Instant, NodeId};
use membership_qdevice::client::{Settings, Status};
use membership_qdevice::server::{Connection, Node, Server};
use membership_qdevice::wire::{Algorithm, Heuristics, Tls};

use crate::Options;

fn tls(tls: Tls) -> &'static str {
    match tls {
        Tls::Off => "Unsupported",
        Tls::On => "Supported",
        Tls::Required => "Required",
    }
}

fn list<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    let nodes: Vec<String> = nodes.into_iter().map(NodeId::to_string).collect();
    nodes.join(", ")
}

/// `corosync-qdevice-tool -s`.
pub(crate) fn node(
    settings: &Settings,
    device: &membership_conf::Device,
    status: &Status,
    now: Instant,
    verbose: bool,
) -> String {
    let yes = |yes: bool| if yes { "Yes" } else { "No" };
    let ms = |time: Duration| format!("{}ms", time.as_millis());
    let ago = |at: Instant| format!("{} s ago", now.since(at).as_secs());
    let mut lines = vec![("Qdevice information\n-------------------", String::new())];
    lines.push(("Model:\t\t\t", "Net".to_owned()));
    lines.push(("Node ID:\t\t", settings.me.to_string()));
    if verbose {
        lines.push(("HB interval:\t\t", ms(device.timeout)));
        lines.push(("Sync HB interval:\t", ms(device.sync_timeout)));
    }
    let nodes = settings.nodes.iter().enumerate();
    let nodes: Vec<String> = nodes.map(|(n, id)| format!("\n    {n}\tNode ID = {id}")).collect();
    lines.push(("Configured node list:", nodes.concat()));
    if verbose {
        lines.push(("Ring ID:\t\t", status.ring.to_string()));
    }
    lines.push(("Membership node list:\t", list(&status.members)));
    if verbose {
        lines.push(("Quorate:\t\t", yes(status.quorate).to_owned()));
    }
    lines.push(("\nQdevice-net information\n----------------------", String::new()));
    lines.push(("Cluster name:\t\t", settings.cluster.clone()));
    lines.push(("QNetd host:\t\t", format!("{}:{}", device.host, device.port)));
    if verbose {
        lines.push(("Connect timeout:\t", ms(device.connect_timeout)));
        lines.push(("HB interval:\t\t", ms(settings.heartbeat)));
        lines.push(("TLS:\t\t\t", tls(settings.tls).to_owned()));
    }
    lines.push(("Algorithm:\t\t", settings.algorithm.to_string()));
    lines.push(("Tie-breaker:\t\t", settings.tie_breaker.to_string()));
    if verbose {
        let keeps = match (settings.algorithm, settings.keep_active) {
            (Algorithm::FfSplit, true) => "Enabled",
            (Algorithm::FfSplit, false) => "Disabled",
            _ => "Algorithm hard-coded",
        };
        lines.push(("KAP Tie-breaker:\t", keeps.to_owned()));
        let polls = match status.vote {
            Some(true) => "Yes (cast vote)",
            Some(false) => "Yes",
            None => "No",
        };
        lines.push(("Poll timer running:\t", polls.to_owned()));
    }
    let state = match (status.connected, status.connecting) {
        (true, _) => "Connected",
        (false, true) => "Connecting",
        (false, false) => "Connect failed",
    };
    lines.push(("State:\t\t\t", state.to_owned()));
    if settings.checks.is_some() {
        lines.push(("Heuristics result:\t", status.heuristics.to_string()));
    }
    if verbose && status.connected {
        let secured = if status.secured { "Yes (client certificate sent)" } else { "No" };
        lines.push(("TLS active:\t\t", secured.to_owned()));
        lines.extend(status.connected_at.map(|at| ("Connected since:\t", ago(at))));
        lines.extend(status.last_reply_at.map(|at| ("Echo reply received:\t", ago(at))));
    }
    let lines: Vec<String> = lines.iter().map(|(name, value)| format!("{name}{value}\n")).collect();
    lines.concat()
}

/// `corosync-qnetd-tool -s`.
pub(crate) fn witness(machine: &Server, options: &Options, verbose: bool) -> String {
    let address = options.address.map_or_else(|| "*".to_owned(), |address| address.to_string());
    let settings = &options.settings;
    let required = settings.certificate_required && settings.tls != Tls::Off;
    let certificate = if required { " (client certificate required)" } else { "" };
    let mut text = format!(
        "QNetd address:\t\t\t{address}:{}\n\
         TLS:\t\t\t\t{}{certificate}\n\
         Connected clients:\t\t{}\n\
         Connected clusters:\t\t{}\n",
        options.port,
        tls(settings.tls),
        machine.connections(),
        machine.clusters().count(),
    );
    if verbose {
        let size = membership_qdevice::wire::MESSAGE_MAX;
        let max = settings.connections_max;
        // Writing to a string cannot fail.
        let _ = write!(
            text,
            "Maximum allowed clients:\t{max}\nMaximum send/receive size:\t{size}/{size} bytes\n"
        );
    }
    text
}

/// `corosync-qnetd-tool -l`, for one cluster or all.
pub(crate) fn clusters(machine: &Server, wanted: Option<&str>, verbose: bool) -> String {
    let mut text = String::new();
    for (name, connections) in machine.clusters() {
        if wanted.is_some_and(|wanted| !wanted.is_empty() && wanted != name) {
            continue;
        }
        let nodes: Vec<(&Connection, &Node)> =
            connections.iter().filter_map(|c| Some((*c, c.node.as_ref()?))).collect();
        let Some((_, first)) = nodes.first() else { continue };
        let split = first.init.algorithm == Algorithm::FfSplit;
        let keeps = split && nodes.iter().all(|(_, node)| node.keep_active);
        let _ = write!(
            text,
            "Cluster \"{name}\":\n    Algorithm:\t\t{}{}\n    Tie-breaker:\t{}\n",
            first.init.algorithm,
            if keeps { " (KAP Tie-breaker)" } else { "" },
            first.init.tie_breaker
        );
        nodes.iter().for_each(|(connection, node)| text += &one(connection, node, verbose));
    }
    text
}

fn one(connection: &Connection, node: &Node, verbose: bool) -> String {
    let mut lines = vec![format!("Client address:\t\t{}", connection.address)];
    if verbose {
        lines.push(format!("HB interval:\t\t{}ms", node.init.heartbeat_ms));
    }
    lines.extend(node.config_version.map(|n| format!("Configuration version:\t{n}")));
    if !node.voter.configured.is_empty() {
        lines.push(format!("Configured node list:\t{}", list(&node.voter.configured)));
    }
    if verbose {
        lines.push(format!("Ring ID:\t\t{}", node.voter.ring));
    }
    if !node.voter.members.is_empty() {
        lines.push(format!("Membership node list:\t{}", list(&node.voter.members)));
    }
    if verbose || node.voter.heuristics != Heuristics::Undefined {
        lines.push(format!("Heuristics:\t\t{}", node.voter.heuristics));
    }
    if verbose {
        let active = if connection.secured { "Yes" } else { "No" };
        let verified = connection.certificate.as_ref().map(|_| " (client certificate verified)");
        lines.push(format!("TLS active:\t\t{active}{}", verified.unwrap_or_default()));
    }
    lines.extend(node.vote.map(|vote| format!("Vote:\t\t\t{vote}")));
    let lines: Vec<String> = lines.iter().map(|line| format!("        {line}\n")).collect();
    format!("    Node ID {}:\n{}", node.init.node, lines.concat())
}
