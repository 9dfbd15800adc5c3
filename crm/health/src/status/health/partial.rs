//! Partial faults of nodes that are still running, as the members report them.

use std::collections::{BTreeMap, BTreeSet};

use crm_api::faults::{
    DISK_FAILED, DISK_STALLED, DUPLICATE, EXCLUDED, NO_CONTACT, OBJECTED, REJECTED, SMALL_MTU,
    STARVED,
};

use super::{Code, Problem, Remedy};
use crate::state::ClusterState;

pub(super) const DISK_REMEDY: &str =
    "Check that the disk with its CIB (by default /var/lib/pacemaker) works and has free space";

#[derive(Default)]
struct Reports<'a> {
    reporters: Vec<&'a str>,
    causes: BTreeSet<&'a str>,
}

impl Reports<'_> {
    fn cause(&self) -> String {
        Vec::from_iter(self.causes.iter().copied()).join("; ")
    }
}

pub(super) fn problems(cluster: &ClusterState) -> Vec<Problem> {
    let mut found = Vec::new();
    for (node, reports) in by_node(cluster, &[EXCLUDED]) {
        let cause = format!("Node {node} is kept out of the cluster: {}", reports.cause());
        let remedy = "Check its cables, switch ports and firewall, and that its corosync.conf lists all nodes. It rejoins by itself once they work";
        found.push(Problem::new(Code::NodeExcluded, cause, Remedy::repair(remedy)).on(node));
    }

    for (node, reports) in by_node(cluster, &[NO_CONTACT]) {
        let cause = format!("Node {node} cannot join this partition: {}", reports.cause());
        let remedy = "Check the routes and firewalls between these nodes";
        found.push(Problem::new(Code::NodesDisconnected, cause, Remedy::repair(remedy)).on(node));
    }

    for (node, reports) in by_node(cluster, &[DUPLICATE]) {
        let cause = format!("Node {node} runs twice: {}", reports.cause());
        let remedy = "Power off the copy, such as a cloned virtual machine. It is kept out only while the \
                      original runs";
        found.push(Problem::new(Code::NodeDuplicated, cause, Remedy::repair(remedy)).on(node));
    }

    for (node, reports) in by_node(cluster, &[REJECTED]) {
        let cause = format!("Node {node} runs, but its packets are rejected: {}", reports.cause());
        // A node that has missed a change sees the serving nodes as the odd ones.
        let remedy = if cluster.info.quorate {
            format!(
                "This partition has quorum, so its key (/etc/corosync/authkey) and corosync.conf are current. Copy \
                 them to {node}, and restart the daemon there"
            )
        } else {
            format!(
                "If {node} has quorum, its key (/etc/corosync/authkey) and corosync.conf are current, and this \
                 node's are outdated. Copy the current ones to all nodes, and restart the daemon where you change them"
            )
        };
        found.push(Problem::new(Code::NodeRejected, cause, Remedy::repair(remedy)).on(node));
    }

    for node in incompatible(cluster) {
        let cause =
            format!("Node {node} runs, but its release cannot form a cluster with this node's");
        let remedy =
            "Run the same release, or consecutive ones, on all nodes. The log has the versions";
        found.push(Problem::new(Code::NodeRejected, cause, Remedy::repair(remedy)).on(node));
    }

    let starved = by_node(cluster, &[STARVED]);
    for (&node, reports) in &starved {
        let cause = format!("Node {node} is overloaded: {}", reports.cause());
        let remedy =
            "Reduce its load, raise its processor quota, or allow its daemon real-time priority";
        found.push(Problem::new(Code::HostProblem, cause, Remedy::repair(remedy)).on(node));
    }

    for (node, reports) in by_node(cluster, &[SMALL_MTU]) {
        let senders = reports.reporters.join(", ");
        let cause = format!("Large packets from {senders} to {node} are lost: {}", reports.cause());
        let remedy =
            "The cluster uses smaller ones, but services may not; check the MTU along that path";
        found.push(Problem::new(Code::MtuReduced, cause, Remedy::repair(remedy)).on(node));
    }

    for (node, reports) in by_node(cluster, &[DISK_STALLED, DISK_FAILED]) {
        // A daemon that hardly runs completes no write either.
        if starved.contains_key(node) && !by_node(cluster, &[DISK_FAILED]).contains_key(node) {
            continue;
        }
        let cause = format!("Node {node} cannot write its CIB: {}", reports.cause());
        found.push(
            Problem::new(Code::StateDiskFailing, cause, Remedy::repair(DISK_REMEDY)).on(node),
        );
    }

    for (node, reports) in by_node(cluster, &[OBJECTED]) {
        let cause = format!("Node {node} cannot leave the cluster: {}", reports.cause());
        let remedy =
            "End that program there, or unmount what uses the lockspace. The node then leaves";
        found.push(Problem::new(Code::NodeCannotLeave, cause, Remedy::repair(remedy)).on(node));
    }
    found
}

/// The nodes that a program keeps from leaving.
pub(super) fn objected(cluster: &ClusterState) -> BTreeSet<&str> {
    by_node(cluster, &[OBJECTED]).into_keys().collect()
}

/// The nodes that are not members, although their daemons are known to run.
pub(super) fn running_outside(cluster: &ClusterState) -> BTreeSet<&str> {
    by_node(cluster, &[EXCLUDED, NO_CONTACT, REJECTED])
        .into_keys()
        .chain(incompatible(cluster))
        .collect()
}

fn incompatible(cluster: &ClusterState) -> impl Iterator<Item = &str> {
    let peers = cluster.membership.iter().flat_map(|ring| &ring.health.peers);
    peers.filter(|peer| peer.state == "incompatible").map(|peer| peer.name.as_str())
}

/// The reports of online nodes, by faulty node.
fn by_node<'a>(cluster: &'a ClusterState, prefixes: &[&str]) -> BTreeMap<&'a str, Reports<'a>> {
    let mut all: BTreeMap<&str, Reports<'_>> = BTreeMap::new();
    for reporter in cluster.view.nodes.iter().filter(|node| node.online) {
        for (name, cause) in &reporter.attrs {
            let Some(node) = prefixes.iter().find_map(|prefix| name.strip_prefix(prefix)) else {
                continue;
            };
            let reports = all.entry(node).or_default();
            reports.reporters.push(&reporter.name);
            reports.causes.insert(cause);
        }
    }
    all
}
