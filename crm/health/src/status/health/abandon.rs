//! The last resort of every remedy that waits for absent nodes.

use super::{Command, Remedy, partial};
use crate::state::ClusterState;

/// Adds the command that gives up all absent nodes. Without quorum, fewer may not be enough.
pub(super) fn or_abandon_all(cluster: &ClusterState, remedy: Remedy) -> Remedy {
    or_abandon(cluster, remedy, absent(cluster))
}

/// Adds the command that gives up this node, if it is an absent cluster node and that would be accepted.
pub(super) fn or_abandon_node(cluster: &ClusterState, remedy: Remedy, node: &str) -> Remedy {
    let absent = absent(cluster);
    if !cluster.info.quorate || !absent.iter().any(|name| name == node) {
        return remedy;
    }

    let mut nodes = cluster.abandoned_together();
    if !nodes.iter().any(|name| name == node) {
        nodes.push(node.to_owned());
    }
    or_abandon(cluster, remedy, nodes)
}

fn or_abandon(cluster: &ClusterState, remedy: Remedy, nodes: Vec<String>) -> Remedy {
    let running = partial::running_outside(cluster);
    let is_possible = cluster.is_live
        && !cluster.is_on_corosync
        && !cluster.is_in_takeover()
        && !cluster.witness_prefers_others();
    if !is_possible || nodes.is_empty() || nodes.iter().any(|node| running.contains(node.as_str()))
    {
        return remedy;
    }

    let lead = format!(". Only if {} will never return, run", nodes.join(" and "));
    remedy.then(&lead, Command::Abandon { nodes })
}

fn absent(cluster: &ClusterState) -> Vec<String> {
    let full = cluster.info.nodes.iter().filter(|(.., is_member)| !is_member);
    let mut absent: Vec<String> = full.map(|(_, name, _)| name.clone()).collect();

    if let Some(ring) = &cluster.membership {
        for (id, name) in &ring.votes_only {
            if ring.members.iter().all(|(member, ..)| member != id) && !absent.contains(name) {
                absent.push(name.clone());
            }
        }
    }
    absent
}

impl ClusterState {
    /// The lost nodes that can only be abandoned in one command. Members that owe their quorum to a witness store no
    /// change while one of them may be running.
    pub fn abandoned_together(&self) -> Vec<String> {
        let absent = absent(self);
        if !self.info.quorate || absent.len() * 2 < self.info.nodes.len() {
            return Vec::new();
        }

        let is_unfenced =
            |name: &String| self.view.nodes.iter().any(|node| *node.name == **name && node.unclean);
        absent.into_iter().filter(is_unfenced).collect()
    }
}
