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
    or_abandon(cluster, remedy, vec![node.to_owned()])
}

fn or_abandon(cluster: &ClusterState, remedy: Remedy, nodes: Vec<String>) -> Remedy {
    let running = partial::running_outside(cluster);
    let is_possible = cluster.is_live && !cluster.is_on_corosync && !cluster.is_in_takeover();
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
