//! What ACLs hide is unknown. The scheduler would take a node without a state for lost, and its resources for stopped.

use std::collections::BTreeSet;

use crm_scheduler::overview::NodeSort;

use super::{Resource, ResourceState};
use crate::state::ClusterState;

/// The configured nodes and members of which the user sees the name, but not the state.
pub(super) fn nodes(cluster: &ClusterState) -> BTreeSet<&str> {
    if !cluster.has_partial_cib() {
        return BTreeSet::new();
    }

    let configured = cluster.view.nodes.iter().filter(|node| node.sort == NodeSort::Cluster);
    let mut hidden: BTreeSet<&str> = configured.map(|node| &*node.name).collect();
    for (_, name, is_member) in &cluster.info.nodes {
        if *is_member {
            hidden.insert(name);
        }
    }

    if let Some(status) = cluster.cib.root().child("status") {
        for name in status.children_named("node_state").filter_map(|state| state.attr("uname")) {
            hidden.remove(name);
        }
    }
    hidden
}

/// Call if there are such nodes, or others whose state cannot be known.
pub(super) fn mark_unknown(resources: &mut [Resource]) {
    for resource in resources {
        mark_unknown(&mut resource.members);
        if resource.state == ResourceState::Stopped {
            resource.state = ResourceState::Unknown;
        }
        resource.instances = None;
    }
}
