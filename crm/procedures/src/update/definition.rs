//! The parts of a definition that can differ between instances, here called parameters: instance attributes, and
//! a bundle's container settings, ports and storage.

use cib_model::container::Engine;
use cib_xml::{Doc, Node, NodeId};

const CONTAINER: [&str; 4] = ["image", "run-command", "options", "network"];

/// The clones and bundles of a CIB.
pub(crate) fn targets(cib: &Doc) -> impl Iterator<Item = Node<'_>> {
    let all = cib_model::section(cib.root(), "resources").into_iter().flat_map(Node::children);
    all.filter(|element| matches!(element.name(), "clone" | "master" | "bundle"))
}

fn is_same(one: Node<'_>, other: Node<'_>) -> bool {
    one.name() == other.name() && one.attr("id") == other.attr("id")
}

/// The same clone or bundle in another CIB.
pub(crate) fn counterpart<'a>(cib: &'a Doc, target: Node<'_>) -> Option<Node<'a>> {
    targets(cib).find(|other| is_same(*other, target))
}

/// A CIB with only these resources.
pub(crate) fn excerpt<'a>(resources: impl Iterator<Item = Node<'a>>) -> Doc {
    let mut doc = Doc::new("cib");
    let configuration = doc.append_element(doc.root_id(), "configuration");
    let section = doc.append_element(configuration, "resources");
    for resource in resources {
        doc.append_copy(section, resource);
    }
    doc
}

/// Whether two versions of a resource have different parameters. Members that only one has do not count.
pub fn differ(one: Node<'_>, other: Node<'_>) -> bool {
    let mut copy = Doc::from_node(one);
    let root = copy.root_id();
    copy_parameters(&mut copy, root, other);
    content(copy.root()) != content(one)
}

/// The elements and attributes of a tree, without ids, comments and the order of attributes.
fn content(top: Node<'_>) -> Vec<(&str, Vec<(&str, &str)>)> {
    let elements = top.descendants().filter(|node| node.is_element());
    let all = elements.map(|element| {
        let mut attrs: Vec<_> = element.attrs().filter(|(name, _)| *name != "id").collect();
        attrs.sort_unstable();
        (element.name(), attrs)
    });
    all.collect()
}

/// Gives the resources in `cib` the parameters that they have in `source`.
pub fn adopt(cib: &mut Doc, source: &Doc) {
    for from in targets(source) {
        if let Some(to) = counterpart(cib, from).map(Node::id) {
            copy_parameters(cib, to, from);
        }
    }
}

fn copy_parameters(doc: &mut Doc, to: NodeId, from: Node<'_>) {
    replace_children(doc, to, Some(from), "instance_attributes");
    replace_children(doc, to, Some(from), "storage");
    let network = from.child("network");
    let has_ports = network.is_some_and(|network| network.child("port-mapping").is_some());
    let own = doc.node(to).child("network").map(Node::id);
    if let Some(own) = own.or_else(|| has_ports.then(|| doc.append_element(to, "network"))) {
        replace_children(doc, own, network, "port-mapping");
    }
    for child in from.children() {
        let own = doc.node(to).children().find(|own| is_same(*own, child)).map(Node::id);
        match (own, child.name()) {
            (Some(own), "primitive" | "group") => copy_parameters(doc, own, child),
            (Some(own), element) if Engine::named(element).is_some() => {
                for name in CONTAINER {
                    match child.attr(name) {
                        Some(value) => doc.set_attr(own, name, value),
                        None => _ = doc.remove_attr(own, name),
                    }
                }
            }
            _ => {}
        }
    }
}

/// Replaces the children with this name, each in its place.
fn replace_children(doc: &mut Doc, to: NodeId, from: Option<Node<'_>>, name: &str) {
    let old: Vec<NodeId> = doc.node(to).children_named(name).map(Node::id).collect();
    for (at, new) in from.into_iter().flat_map(|from| from.children_named(name)).enumerate() {
        let copy = doc.copy_detached(new);
        let following = new.next_sibling().filter(|_| old.is_empty());
        let following =
            following.and_then(|next| doc.node(to).children().find(|c| is_same(*c, next)));
        let before = old.get(at).copied().or(following.map(Node::id));
        doc.attach(to, copy, before);
    }
    old.into_iter().for_each(|element| doc.detach(element));
}
