//! Replaces sections of the configuration with those of a file, keeping what the cluster maintains.

mod fragment;

use admin_base::agent_state::marks;
use anyhow::Context as _;
use cib_store::unconfirmed;
use cib_xml::{Doc, Node, NodeId};
use crm_procedures::registry::is_record;

/// Options that the cluster maintains; a file need not contain them.
pub const CLUSTER_MAINTAINED_OPTIONS: [&str; 4] =
    ["have-watchdog", "dc-version", "cluster-infrastructure", "cluster-name"];

/// Whether a block of cluster options is a record that the cluster maintains, and no file can set.
pub fn is_maintained_block(block: Node<'_>) -> bool {
    is_record(workloads_list::ALL, block) || unconfirmed::is_holder(block)
}

/// The CIB that results from applying `file`: a CIB, a configuration, a section, or one element of a section.
///
/// # Errors
/// If the file has no configuration.
pub fn with_file(live: &Doc, file: &Doc) -> anyhow::Result<Doc> {
    let root = file.root();
    let wanted = match root.name() {
        "cib" => root.child("configuration").context("the file has no <configuration>")?,
        "configuration" => root,
        _ => return with_file(live, &fragment::configuration(live, root)?),
    };
    let mut doc = live.clone();
    let configuration =
        doc.root().child("configuration").context("the CIB has no <configuration>")?.id();
    for section in wanted.children() {
        let old = doc.node(configuration).child(section.name()).map(Node::id);
        let new = doc.copy_detached(section);
        let before = old.and_then(|old| doc.node(old).next_sibling()).map(Node::id);
        if let Some(old) = old {
            doc.detach(old);
        }
        doc.attach(configuration, new, before);
        if section.name() == "nodes" {
            keep_members(&mut doc, live, new);
            keep_unchanged_nodes(&mut doc, live, new);
        }
        if section.name() == "crm_config" {
            keep_maintained_options(&mut doc, live, new);
            keep_unconfirmed(&mut doc, live, new);
            copy_records(&mut doc, live);
        }
    }
    marks::copy_missing_marks(&mut doc, live);
    Ok(doc)
}

/// The cluster would add its members again at once. A file from another cluster may have other ids for their names,
/// which would make second nodes of them.
fn keep_members(doc: &mut Doc, live: &Doc, nodes: NodeId) {
    let mut members = crm_health::preview::members(live);
    let present = Vec::from_iter(cib_model::node_names(live.root()).map(|(id, _)| id));
    members.retain(|(id, _)| present.iter().any(|known| known == id));
    // In their present order, or the preview would report that they move.
    members.sort_by_key(|(id, _)| present.iter().position(|known| known == id));

    for (id, name) in members {
        let find = |attribute, value: &str| {
            doc.node(nodes)
                .children()
                .find(|node| node.attr(attribute) == Some(value))
                .map(Node::id)
        };
        match find("uname", &name).or_else(|| find("id", &id)) {
            Some(node) => doc.set_attrs(node, &[("id", &id), ("uname", &name)]),
            None => {
                doc.append_with(nodes, "node", &[("id", &id), ("uname", &name)]);
            }
        }
    }
}

/// A node without the empty blocks that the removal of an attribute leaves behind, as at the end of a standby.
pub(crate) fn without_empty_blocks(node: Node<'_>) -> Doc {
    let mut own = Doc::from_node(node);
    let is_empty =
        |block: &Node<'_>| block.children().next().is_none() && block.attr("id-ref").is_none();
    for block in Vec::from_iter(own.root().children().filter(is_empty).map(Node::id)) {
        own.detach(block);
    }
    own
}

/// A node that differs from the file only in empty blocks stays as it is.
fn keep_unchanged_nodes(doc: &mut Doc, live: &Doc, nodes: NodeId) {
    for present in cib_model::section(live.root(), "nodes").into_iter().flat_map(Node::children) {
        let plain = without_empty_blocks(present);
        let is_same = |wanted: &Node<'_>| {
            wanted.attr("id") == present.attr("id")
                && without_empty_blocks(*wanted).root().is_written_as(plain.root())
        };
        let Some(wanted) = doc.node(nodes).children().find(is_same).map(Node::id) else { continue };

        let copy = doc.copy_detached(present);
        doc.attach(nodes, copy, Some(wanted));
        doc.detach(wanted);
    }
}

/// Keeps the live state of a change that awaits confirmation; the file may be older.
fn keep_unconfirmed(doc: &mut Doc, live: &Doc, new: NodeId) {
    let old = doc.node(new).children().find(|element| unconfirmed::is_holder(*element));
    let (old, next) = (old.map(Node::id), old.and_then(Node::next_sibling).map(Node::id));
    if let Some(old) = old {
        doc.detach(old);
    }
    if let Some(holder) = unconfirmed::holder(live) {
        let copy = doc.copy_detached(holder);
        doc.attach(new, copy, next);
    }
}

/// Whether two CIBs have the same configuration, apart from the records of procedures.
pub fn has_same_configuration(one: &Doc, other: &Doc) -> bool {
    let mut other = other.clone();
    copy_records(&mut other, one);
    let both = one.root().child("configuration").zip(other.root().child("configuration"));
    both.is_some_and(|(one, other)| one.is_written_as(other))
}

/// Replaces the records of procedures with those in `source`, in the same places.
pub(crate) fn copy_records(doc: &mut Doc, source: &Doc) {
    let Some(options) = cib_model::section(doc.root(), "crm_config").map(Node::id) else { return };
    let old = doc
        .node(options)
        .children()
        .filter(|block| is_record(workloads_list::ALL, *block))
        .map(Node::id);
    for block in old.collect::<Vec<_>>() {
        doc.detach(block);
    }

    // From the last to the first, so that each finds its successor.
    let blocks =
        cib_model::section(source.root(), "crm_config").into_iter().flat_map(Node::children);
    let records: Vec<Node<'_>> =
        blocks.filter(|block| is_record(workloads_list::ALL, *block)).collect();
    for record in records.into_iter().rev() {
        let next = record.next_sibling().and_then(|next| next.attr("id"));
        let next =
            doc.node(options).children().find(|block| next.is_some() && block.attr("id") == next);
        let next = next.map(Node::id);
        let copy = doc.copy_detached(record);
        doc.attach(options, copy, next);
    }
}

/// Keeps options that the cluster maintains and that the file does not set.
fn keep_maintained_options(doc: &mut Doc, live: &Doc, new: NodeId) {
    let sets = cib_model::section(live.root(), "crm_config");
    for set in sets.into_iter().flat_map(|c| c.children_named("cluster_property_set")) {
        let said = |name| doc.node(new).descendants().any(|n| n.attr("name") == Some(name));
        let pairs = set.children_named("nvpair").filter(|pair| {
            pair.attr("name")
                .is_some_and(|name| CLUSTER_MAINTAINED_OPTIONS.contains(&name) && !said(name))
        });
        let pairs: Vec<Node<'_>> = pairs.collect();
        if pairs.is_empty() {
            continue;
        }
        let found = doc.node(new).children().find(|s| s.attr("id") == set.attr("id"));
        let into = match found.map(Node::id) {
            Some(found) => found,
            None => {
                let copy = doc.copy_shallow(set);
                doc.attach(new, copy, None);
                copy
            }
        };
        // Insert them first, as the cluster does.
        let first = doc.node(into).children().next().map(Node::id);
        for pair in pairs {
            let copy = doc.copy_detached(pair);
            doc.attach(into, copy, first);
        }
    }
}

#[cfg(test)]
mod tests {
    use cib_store::{Context, Requester};

    use super::*;
    use crate::syntax::diff::between;
    use crate::writing::preview::differences;

    const LIVE: &str = "<cib epoch=\"3\"><configuration><crm_config><cluster_property_set id=\"o\">\
        <nvpair id=\"o-dc\" name=\"dc-version\" value=\"1\"/><nvpair id=\"o-s\" \
        name=\"stonith-enabled\" value=\"false\"/></cluster_property_set></crm_config><nodes/>\
        <resources><primitive id=\"a\" class=\"ocf\" provider=\"x\" type=\"y\"/></resources>\
        <constraints/></configuration><status/></cib>";

    fn changes(file: &str) -> Vec<String> {
        let live = Doc::parse(LIVE).unwrap();
        let after = with_file(&live, &Doc::parse(file).unwrap()).unwrap();
        between(&live, &after)
    }

    #[test]
    fn an_existing_state_is_not_a_change() {
        assert!(changes(LIVE).is_empty());
        assert!(changes("<configuration/>").is_empty());
        let same = "<configuration><crm_config><cluster_property_set id=\"o\"><nvpair id=\"o-s\" \
                    name=\"stonith-enabled\" value=\"false\"/></cluster_property_set></crm_config>\
                    </configuration>";
        assert!(changes(same).is_empty(), "{:?}", changes(same));
    }

    #[test]
    fn applying_a_file_preserves_confirmation_state() {
        let text = LIVE.replace("epoch=\"3\"", "admin_epoch=\"0\" epoch=\"3\" num_updates=\"7\"");
        let live = Doc::parse(&text).unwrap();
        let after = Doc::parse(&text.replace("type=\"y\"", "type=\"z\"")).unwrap();
        let waits =
            unconfirmed::change(&live, &after, std::time::Duration::ZERO, "2030-01-01 00:00:00Z")
                .unwrap();
        let mut waiting = live.clone();
        let who = Requester::default();
        cib_store::apply(&mut waiting, &waits, &Context::of(&who)).unwrap();
        assert!(unconfirmed::holder(&with_file(&waiting, &live).unwrap()).is_some());
        assert!(unconfirmed::holder(&with_file(&live, &waiting).unwrap()).is_none());
        assert_eq!(differences(&waiting, &with_file(&waiting, &waiting).unwrap()), [""; 0]);
    }

    #[test]
    fn members_keep_their_entries_and_ids() {
        let nodes = "<nodes><node id='1' uname='a'/><node id='2' uname='b'/></nodes>";
        let status =
            "<status><node_state id='2' uname='b'/><node_state id='1' uname='a'/></status>";
        let live =
            Doc::parse(&LIVE.replace("<nodes/>", nodes).replace("<status/>", status)).unwrap();

        for file in ["<nodes/>", "<nodes><node id='xxx' uname='a'/></nodes>"] {
            let after = with_file(&live, &Doc::parse(file).unwrap()).unwrap();
            assert_eq!(between(&live, &after), [""; 0], "{file}");
        }
    }

    #[test]
    fn file_replaces_section() {
        let told = changes(
            "<configuration><resources><primitive id=\"b\" class=\"ocf\" provider=\"x\" \
             type=\"y\"/></resources></configuration>",
        );
        assert_eq!(told, ["- primitive a ocf:x:y", "+ primitive b ocf:x:y"]);
        assert!(with_file(&Doc::parse(LIVE).unwrap(), &Doc::parse("<x/>").unwrap()).is_err());
    }
}
