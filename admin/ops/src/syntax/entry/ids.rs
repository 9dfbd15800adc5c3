//! Generated ids for elements that users do not name.
//!
//! Elements built from tokens have no nested ids. They reuse the ids of matching elements in the previous
//! version, which keeps the diff minimal; the rest get new ids.

use std::collections::BTreeSet;

use cib_xml::{Doc, Node, NodeId};

use crate::shared::edit::xml_id;

/// Elements that occur once in their parent and have no id.
pub(super) const CONTAINERS: [&str; 10] = [
    "docker",
    "network",
    "operations",
    "podman",
    "select",
    "select_attributes",
    "select_fencing",
    "select_nodes",
    "select_resources",
    "storage",
];

/// Whether an element gets a generated id. The ids of other elements' children derive from the parent's.
fn needs_id(name: &str) -> bool {
    let others = ["configuration", "obj_ref", "resource_ref", "role", "fencing-topology", "node"];
    !CONTAINERS.contains(&name) && !others.contains(&name)
}

/// Id prefix of node attributes.
const NODES: &str = "nodes-";

/// Copies `new` and assigns all ids, reusing those in `old` where possible. Generated ids avoid `used` and
/// are added to it.
pub(crate) fn with_ids(new: Node<'_>, old: Option<Node<'_>>, used: &mut BTreeSet<String>) -> Doc {
    let mut doc = Doc::new(new.name());
    let root = doc.root_id();
    used.extend(old.into_iter().flat_map(ids_in));
    Ids { used }.copy(&mut doc, root, new, old, "");
    doc
}

/// Assigns ids to descendants that lack one.
pub(crate) fn complete(doc: &mut Doc, element: NodeId) {
    let mut used: BTreeSet<String> = ids_in(doc.node(element)).collect();
    let ids = &mut Ids { used: &mut used };
    let mut open = vec![(element, String::new())];
    while let Some((at, owner)) = open.pop() {
        let node = doc.node(at);
        let is_complete = node.attr("id").is_some() || node.attr("id-ref").is_some();
        if !is_complete && needs_id(node.name()) {
            let id = ids.fresh(node, &owner);
            doc.set_attr(at, "id", &id);
        }
        let node = doc.node(at);
        let owner = owner_in(node, node.attr("id").map(str::to_owned), &owner);
        open.extend(node.children().map(|child| (child.id(), owner.clone())));
    }
}

/// Id prefix for an element's children.
fn owner_in(element: Node<'_>, id: Option<String>, owner: &str) -> String {
    match id {
        // The id of a node is a number, which is not a valid XML name.
        Some(id) if element.name() == "node" => format!("{NODES}{id}"),
        id => id.unwrap_or_else(|| owner.to_owned()),
    }
}

/// All ids in an element.
pub(crate) fn ids_in(element: Node<'_>) -> impl Iterator<Item = String> {
    element.descendants().filter_map(|node| node.attr("id")).map(str::to_owned)
}

struct Ids<'a> {
    used: &'a mut BTreeSet<String>,
}

impl Ids<'_> {
    /// Copies the contents of `new` into the element `at`. `owner` is the nearest enclosing id.
    fn copy(
        &mut self,
        doc: &mut Doc,
        at: NodeId,
        new: Node<'_>,
        old: Option<Node<'_>>,
        owner: &str,
    ) {
        let id = new.attr("id").or(old.and_then(|old| old.attr("id"))).map(str::to_owned);
        let id = id.or_else(|| needs_id(new.name()).then(|| self.fresh(new, owner)));
        // Preserve attribute order.
        let known = old.into_iter().flat_map(|old| old.attrs()).map(|(name, _)| name);
        let names: Vec<&str> =
            known.chain(["id"]).chain(new.attrs().map(|(name, _)| name)).collect();
        for name in names {
            let value = if name == "id" { id.as_deref() } else { new.attr(name) };
            let value = match old.filter(|_| name == "boolean-op") {
                // The operator is irrelevant with fewer than two conditions, and 'and' is the default.
                Some(old) if new.children().count() < 2 => old.attr(name),
                Some(old) if old.attr(name).is_none() => value.filter(|joint| *joint != "and"),
                // The cluster maintains the node type.
                _ if new.name() == "node" && name == "type" => old.and_then(|old| old.attr(name)),
                _ => value,
            };
            if let Some(value) = value {
                doc.set_attr(at, name, value);
            }
        }
        let owner = owner_in(new, id, owner);
        let former: Vec<Node<'_>> = old.into_iter().flat_map(|old| old.children()).collect();
        let mut taken = BTreeSet::new();
        let mut children: Vec<(usize, Node<'_>, Option<Node<'_>>)> = Vec::new();
        for child in new.children() {
            let counterpart = counterpart(child, &former, &taken);
            taken.extend(counterpart);
            // Preserve the order of element kinds.
            let rank = former.iter().position(|other| other.name() == child.name());
            let rank = rank.unwrap_or(usize::MAX);
            children.push((rank, child, counterpart.map(|ix| former[ix])));
        }
        children.sort_by_key(|(rank, ..)| *rank);
        for (_, child, old) in children {
            let element = doc.append_element(at, child.name());
            self.copy(doc, element, child, old, &owner);
        }
    }

    /// Generates an id from the element's properties.
    fn fresh(&mut self, new: Node<'_>, owner: &str) -> String {
        let attr = |name: &str| new.attr(name).unwrap_or_default();
        let own = match new.name() {
            "nvpair" | "attribute" => attr("name").to_owned(),
            "op" => format!("{}-{}", attr("name"), attr("interval")),
            "acl_permission" => attr("kind").to_owned(),
            "resource_set" => "set".to_owned(),
            "port-mapping" => format!("port-{}{}", attr("port"), attr("range")),
            "storage-mapping" => "storage".to_owned(),
            "fencing-level" => {
                let target = ["target", "target-pattern", "target-value"].map(attr).concat();
                format!("fl-{target}-{}", attr("index"))
            }
            "cluster_property_set" => "cib-bootstrap-options".to_owned(),
            // Match the node attribute ids of other tools.
            "instance_attributes" if owner.starts_with(NODES) => String::new(),
            other => other.to_owned(),
        };
        let id = match (owner, &*own) {
            ("", own) => own.to_owned(),
            (owner, "") => owner.to_owned(),
            (owner, own) => format!("{owner}-{own}"),
        };
        let id = xml_id(&id);
        let mut names = std::iter::once(id.clone()).chain((2..).map(|n| format!("{id}-{n}")));
        // The range is unbounded, so a free id exists.
        let free = names.find(|name| !self.used.contains(name)).unwrap_or(id);
        self.used.insert(free.clone());
        free
    }
}

/// Finds the previous version of `new` in `former`.
fn counterpart(new: Node<'_>, former: &[Node<'_>], taken: &BTreeSet<usize>) -> Option<usize> {
    let free = || {
        let all = former.iter().enumerate().filter(|(ix, _)| !taken.contains(ix));
        all.filter(|(_, old)| old.name() == new.name())
    };
    if new.attr("id").is_some() {
        return free().find(|(_, old)| old.attr("id") == new.attr("id")).map(|(ix, _)| ix);
    }
    let equal = |old: &Node<'_>| {
        let own = old.attrs().filter(|(name, _)| *name != "id").count();
        own == new.attrs().count() && new.attrs().all(|(name, value)| old.attr(name) == Some(value))
    };
    // Some elements are identified by name, regardless of other changes.
    let name = ["name", "uname"].into_iter().find(|name| new.attr(name).is_some());
    let same = |old: &Node<'_>| name.is_none_or(|name| old.attr(name) == new.attr(name));
    let interval = |old: &Node<'_>| old.attr("interval") == new.attr("interval");
    let found = free().find(|(_, old)| equal(old));
    let found = found.or_else(|| free().find(|(_, old)| same(old) && interval(old)));
    found.or_else(|| free().find(|(_, old)| same(old))).map(|(ix, _)| ix)
}

/// Whether two elements are equivalent: attribute order is ignored, and child order matters only within one
/// kind.
pub(crate) fn same(a: Node<'_>, b: Node<'_>) -> bool {
    let attributes = |node: Node<'_>| {
        node.attrs().map(|(n, v)| (n.to_owned(), v.to_owned())).collect::<BTreeSet<_>>()
    };
    let children = |node: Node<'_>| {
        let mut children: Vec<(String, NodeId)> =
            node.children().map(|c| (c.name().to_owned(), c.id())).collect();
        children.sort_by(|x, y| x.0.cmp(&y.0));
        children
    };
    let (of_a, of_b) = (children(a), children(b));
    a.name() == b.name()
        && of_a.len() == of_b.len()
        && attributes(a) == attributes(b)
        && of_a.iter().zip(&of_b).all(|((_, x), (_, y))| same(a.doc().node(*x), b.doc().node(*y)))
}
