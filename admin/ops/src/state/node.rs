//! Looks up nodes, and builds the changes of their permanent and transient attributes.

use admin_base::dates::Date;
use cib_model::RecordedNode;
use cib_model::write::{self, NodeIdentity};
use cib_store::Operation;
use cib_xml::{Doc, quoted};
use common_text::command;
use crm_api::Info;
use crm_attributes::{Change, Update};
use crm_scheduler::overview::{Overview, RscView};

use crate::Cluster;
use crate::shared::edit::{self, append, merge, pair, unknown, xml_id};
use crate::state::status;

/// A node's id, as text. A remote node's id is its name.
///
/// # Errors
/// If the node does not exist; the error lists the existing nodes.
pub fn id(cib: &Doc, info: &Info, node: &str) -> anyhow::Result<String> {
    match info.nodes.iter().find(|(_, name, _)| name == node) {
        Some((id, ..)) => Ok(id.to_string()),
        None if cib_model::remote_nodes(cib.root()).any(|remote| remote.name == node) => {
            Ok(node.to_owned())
        }
        None => {
            let names: Vec<&str> = info.nodes.iter().map(|(_, n, _)| n.as_str()).collect();
            Err(unknown("node", node, &names))
        }
    }
}

/// The configured spelling of a node name, matched case-insensitively; `node` itself if unknown.
pub fn spelling(cib: &Doc, info: &Info, node: &str) -> String {
    let members = info.nodes.iter().map(|(_, name, _)| name.clone());
    let names = members.chain(cib_model::remote_nodes(cib.root()).map(|remote| remote.name));
    let similar = names.filter(|name| name.eq_ignore_ascii_case(node));
    // Two names may differ only in case, so prefer an exact match.
    similar.min_by_key(|name| name != node).unwrap_or_else(|| node.to_owned())
}

/// Resources still active on a node being drained, each with the reason.
pub fn remaining_on(view: &Overview, node: &str) -> Vec<String> {
    let is_active_on_node = |rsc: &&RscView| {
        rsc.children.is_empty() && rsc.nodes.iter().any(|ix| *view.nodes[*ix].name == *node)
    };
    let describe = |rsc: &RscView| {
        let notes: Vec<String> = status::notes(view, rsc).iter().map(ToString::to_string).collect();
        let reason = match &rsc.pending {
            Some(operation) => format!("{operation} in progress"),
            None if notes.is_empty() => "not stopped yet".to_owned(),
            None => notes.join(", "),
        };
        format!("{} ({reason})", rsc.shown_id)
    };
    view.resources.iter().filter(is_active_on_node).map(describe).collect()
}

/// Builds the operation that sets a permanent attribute, or removes it if the value is empty.
///
/// # Errors
/// If the node does not exist, or an attribute to be removed is not set.
pub fn set(
    cib: &Doc,
    info: &Info,
    node: &str,
    name: &str,
    value: &str,
) -> anyhow::Result<Operation> {
    let id = id(cib, info, node)?;
    if value.is_empty() {
        let xpath =
            format!("/cib/configuration/nodes/node[@id='{id}']//nvpair[@name={}]", quoted(name));
        let what = format!(
            "attribute {name} on node {node}; see {}",
            command!("systole node attribute {}", node)
        );
        return edit::delete(cib, &xpath, &what);
    }

    let mut doc = Doc::new("nodes");
    let root = doc.root_id();
    let element = append(&mut doc, root, "node", &[("id", &id), ("uname", node)]);
    let is_remote = info.nodes.iter().all(|(_, name, _)| name != node);
    if is_remote {
        doc.set_attr(element, "type", "remote");
    }

    let block_id = format!("nodes-{id}");
    let block = append(&mut doc, element, "instance_attributes", &[("id", &block_id)]);
    let pair_id = xml_id(&format!("{block_id}-{name}"));
    append(&mut doc, block, "nvpair", &[("id", &pair_id), ("name", name), ("value", value)]);
    Ok(merge("nodes", &doc))
}

/// The transient attributes of a node, with their values.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn transient_attributes(
    cluster: &mut Cluster,
    node: &str,
) -> anyhow::Result<Vec<(String, String)>> {
    let found = cluster.attributes(None, Some(node.to_owned()))?;
    Ok(found.into_iter().map(|(name, _, value)| (name, value)).collect())
}

/// Builds transient attribute updates from `NAME=VALUE` pairs; an empty value removes one.
///
/// # Errors
/// If an item is not a `name=value` pair.
pub fn transient(node: &str, pairs: &[String]) -> anyhow::Result<Vec<Update>> {
    let update = |text: &String| {
        let (name, value) = pair(text)?;
        let change = if value.is_empty() { Change::Delete } else { Change::parse(value) };
        Ok(Update::new(node, name, change))
    };
    pairs.iter().map(update).collect()
}

/// The update that makes a node stop its resources and leave the cluster.
pub fn shutdown(node: &str) -> Update {
    Update::set(node, "shutdown", &Date::now().epoch().to_string())
}

/// The CIB change that results from these transient attribute updates.
///
/// # Errors
/// If the node does not exist.
pub fn recorded(
    cib: &Doc,
    info: &Info,
    node: &str,
    updates: &[Update],
) -> anyhow::Result<Operation> {
    let node = NodeIdentity { id: id(cib, info, node)?, name: node.to_owned() };
    let state = RecordedNode::all(cib.root()).find(|state| state.id() == Some(&*node.id));

    let mut writes = Vec::new();
    for update in updates {
        let existing = state.and_then(|s| s.transient_attributes().find(|a| a.name == update.name));
        let old_pair =
            state.and_then(|s| s.transient_values().find(|(name, _)| *name == update.name));
        let old_value = old_pair.map(|(_, value)| value.to_owned());
        let Some(value) = update.change.result(old_value.as_ref()) else { continue };

        writes.push(write::Update::Attribute {
            node: node.clone(),
            set: existing.and_then(|existing| existing.set).map(str::to_owned),
            name: update.name.clone(),
            value,
            utilization: existing.is_some_and(|existing| existing.utilization),
        });
    }
    Ok(Operation::record(&writes))
}

#[cfg(test)]
mod tests {
    use crm_api::{Membership, RingHealth};
    use membership_base::NodeId;

    use super::*;
    use crate::writing::preview;

    #[test]
    fn remaining_resources_are_listed_with_reason() {
        let left = |meta: &str, stop: &str| {
            let op = "<lrm_rsc_op id=\"db_last_0\" operation_key=\"db_start_0\" operation=\"start\" \
                      interval=\"0\" call-id=\"2\" rc-code=\"0\" op-status=\"0\" \
                      transition-key=\"1:1:0:a\" transition-magic=\"0:0;1:1:0:a\"/>";
            let state = "in_ccm=\"true\" crmd=\"online\" join=\"member\" expected=\"member\"";
            let text = format!(
                "<cib validate-with=\"pacemaker-4.0\" have-quorum=\"1\"><configuration><crm_config/><nodes>\
                 <node id=\"1\" uname=\"a\"/><node id=\"2\" uname=\"b\"/></nodes><resources><primitive \
                 id=\"db\" class=\"ocf\" provider=\"x\" type=\"y\"><meta_attributes id=\"m\">{meta}\
                 </meta_attributes></primitive></resources><constraints/></configuration><status>\
                 <node_state id=\"1\" uname=\"a\" {state}><lrm id=\"1\"><lrm_resources><lrm_resource id=\"db\" \
                 class=\"ocf\" provider=\"x\" type=\"y\">{op}{stop}</lrm_resource></lrm_resources></lrm>\
                 </node_state><node_state id=\"2\" uname=\"b\" {state}/></status></cib>"
            );
            let view = status::view_of(Doc::parse(&text).unwrap());
            assert_eq!(remaining_on(&view, "b"), [""; 0]);
            remaining_on(&view, "a")
        };
        let unmanaged = "<nvpair id=\"n\" name=\"is-managed\" value=\"false\"/>";
        let stop = "<lrm_rsc_op id=\"db_stop_0\" operation_key=\"db_stop_0\" operation=\"stop\" \
                    interval=\"0\" call-id=\"-1\" rc-code=\"193\" op-status=\"-1\" \
                    transition-key=\"2:2:0:a\" transition-magic=\"-1:193;2:2:0:a\"/>";
        assert_eq!(left(unmanaged, ""), ["db (not managed)"]);
        assert_eq!(left("", ""), ["db (not stopped yet)"]);
        assert_eq!(left("", stop), ["db (stop in progress)"]);
    }

    #[test]
    fn a_witness_that_is_down_does_not_replace_a_node() {
        let ring = |holders: &[u32]| -> Membership {
            let ring = serde_json::json!({
                "local": 1, "ring": 1, "representative": 1, "quorate": true, "expected_votes": 3,
                "highest_expected": 3, "total_votes": 3, "quorum": 2, "flags": [],
                "members": [[1, "a", 1, ""], [2, "b", 1, ""]], "device": [1, holders], "links": [],
                "health": RingHealth::default(), "votes_only": []
            });
            serde_json::from_value(ring).unwrap()
        };
        assert!(ring(&[1, 2]).has_quorum_without(&["b"]));
        assert!(!ring(&[]).has_quorum_without(&["b"]));
        assert!(!ring(&[1, 2]).has_quorum_without(&["a", "b"]));
    }

    #[test]
    fn transient_attributes_are_updated_in_place() {
        let cib = Doc::parse(
            "<cib admin_epoch=\"0\" epoch=\"3\" num_updates=\"7\"><configuration><crm_config/><nodes/>\
             <resources/><constraints/></configuration><status><node_state id=\"1\" uname=\"a\">\
             <transient_attributes id=\"1\"><instance_attributes id=\"own\"><nvpair id=\"own-load\" \
             name=\"load\" value=\"5\"/><nvpair id=\"own-old\" name=\"old\" value=\"1\"/>\
             </instance_attributes></transient_attributes></node_state></status></cib>",
        );
        let cib = cib.unwrap();
        let info = Info { nodes: vec![(NodeId(1), "a".to_owned(), true)], ..Info::default() };
        let pairs = ["load=value++", "old=", "new=x"].map(str::to_owned);
        let updates = transient("a", &pairs).unwrap();
        let after = preview::after(&cib, &recorded(&cib, &info, "a", &updates).unwrap()).unwrap();
        let state = RecordedNode::all(after.root()).next().unwrap();
        let values: Vec<_> = state.transient_values().collect();
        assert_eq!(values, [("load", "6"), ("new", "x")]);
        assert!(recorded(&cib, &info, "b", &updates).is_err());
    }
}
