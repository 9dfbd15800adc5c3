//! Failover readiness metrics.

use admin_ops::judge::readiness::{NodeState, Report, State};
use prometheus_client::registry::Registry;

use super::many;

pub(super) fn register(to: &mut Registry, report: &Report) {
    let states = report.resources.iter().map(|resource| {
        let state = match resource.state {
            State::NotReady => "not-ready",
            State::Restricted => "restricted",
            State::Unknown => "unknown",
            State::Ready => "ready",
        };
        (vec![("resource", resource.id.clone()), ("state", state.to_owned())], 1.0)
    });
    let help = "Whether each running resource could fail over: ready, unknown, restricted or not-ready; always 1";
    many(to, "systole_resource_failover", help, states);
    // A series for every resource on every node would be too many.
    let defects = report.resources.iter().flat_map(|resource| {
        let nodes = resource.nodes.iter().filter(|node| node.state == NodeState::NotReady);
        nodes
            .map(|node| (vec![("node", node.name.clone()), ("resource", resource.id.clone())], 1.0))
    });
    let help = "The nodes that could not take over a resource because of a defect; always 1";
    many(to, "systole_resource_node_not_ready", help, defects);
}
