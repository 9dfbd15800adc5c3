//! The predicted effects and risks of fencing a node.

use cib_xml::Doc;
use crm_fencer::Ready;

use crate::Cluster;
use crate::state::status::view_of;
use crate::writing::preview;

/// Reasons not to fence a node now.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn risks(cluster: &mut Cluster, name: &str) -> anyhow::Result<Vec<String>> {
    let mut found = Vec::new();
    if loses_quorum(cluster, name)? {
        found.push(format!(
            "Without {name}, the cluster loses quorum and cannot recover resources."
        ));
    }
    if cluster.info()?.name == name {
        found.push(format!("You are connected to {name}, and will lose this connection."));
    }
    let readiness = cluster.readiness()?.into_iter();
    let unready = readiness.filter(|ready| ready.node == name && ready.state == Ready::No);
    found.extend(unready.map(|ready| format!("{ready}.")));
    Ok(found)
}

fn loses_quorum(cluster: &mut Cluster, name: &str) -> anyhow::Result<bool> {
    let ring = cluster.membership_if_allowed()?;
    Ok(ring.is_some_and(|ring| ring.quorate && !ring.has_quorum_without(&[name])))
}

/// What ends with a node, and the actions that the cluster takes once it is known to be down.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn effects_of_loss(
    cluster: &mut Cluster,
    cib: &Doc,
    node: &str,
) -> anyhow::Result<Vec<String>> {
    let mut after = cib.clone();
    if loses_quorum(cluster, node)? {
        after.set_attr(cib.root_id(), "have-quorum", "0");
    }
    let states =
        cib.root().child("status").into_iter().flat_map(|s| s.children_named("node_state"));
    for state in states.filter(|state| state.attr("uname") == Some(node)) {
        for child in state.children() {
            after.detach(child.id());
        }
        for (name, value) in
            [("in_ccm", "false"), ("crmd", "offline"), ("join", "down"), ("expected", "down")]
        {
            after.set_attr(state.id(), name, value);
        }
    }

    let view = view_of(cib.clone());
    let running = view.nodes.iter().filter(|own| *own.name == *node).flat_map(|own| &own.running);
    let ended = running.map(|ix| format!("Interrupt {} ( {node} )", view.resources[*ix].id));
    Ok(ended.chain(preview::effects(&after)).collect())
}
