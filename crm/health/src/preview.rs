//! What the cluster does after a change of its configuration.
//!
//! The plan is made for the state that will really exist: the DC adds its members again at once if a change has removed
//! them.

use std::sync::Arc;

use cib_model::{Model, Time, section};
use cib_xml::{Doc, Node};
use crm_scheduler::{Plan, PlanFlags, schedule_model};
use membership_base::mutant::{Mutant, mutant};

/// The plan for a CIB that is about to be written.
pub fn plan(after: &Doc, now: Time) -> Plan {
    schedule_model(model(after, now), now, PlanFlags::for_explanation(), 0)
}

/// The model of the [`completed`] CIB.
pub fn model(after: &Doc, now: Time) -> Arc<Model> {
    Arc::new(Model::from_doc(&Arc::new(completed(after)), now))
}

/// A CIB that is about to be written, as the DC will complete it.
pub fn completed(after: &Doc) -> Doc {
    let mut cib = after.clone();
    if !mutant(Mutant::PreviewWithoutMembers) {
        restore_members(&mut cib);
    }
    cib
}

/// Gives each cluster node that the status knows an entry with its id and name.
fn restore_members(cib: &mut Doc) {
    let Some(nodes) = section(cib.root(), "nodes").map(Node::id) else { return };

    for (id, name) in members(cib) {
        let known = cib.node(nodes).children().find(|node| node.attr("id") == Some(&id));
        match known.map(Node::id) {
            Some(known) => cib.set_attr(known, "uname", &name),
            None => {
                cib.append_with(nodes, "node", &[("id", &id), ("uname", &name)]);
            }
        }
    }
}

/// The ids and names of the cluster nodes in the status.
pub fn members(cib: &Doc) -> Vec<(String, String)> {
    let states =
        cib.root().children_named("status").flat_map(|status| status.children_named("node_state"));
    let of_members = states.filter(|state| state.attr("remote_node") != Some("true"));
    let identity =
        |state: Node<'_>| Some((state.attr("id")?.to_owned(), state.attr("uname")?.to_owned()));
    of_members.filter_map(identity).collect()
}
