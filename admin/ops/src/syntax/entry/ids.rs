//! Generated ids for elements that users do not name.
//!
//! The schema requires an id on most elements, but an entry names only its top-level element. When an entry is changed,
//! each nested element reuses the id of its counterpart in the previous version, which keeps the diff minimal. Other
//! elements get a new id of the form `PREFIX-SUFFIX`, as in `vip-monitor-10s`: the prefix is the id of the nearest
//! ancestor that has one, and the suffix describes the element.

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

/// Whether an element of this name gets a generated id if it has none.
fn needs_id(name: &str) -> bool {
    // These have no id, or one that cannot be generated: it refers to another element, or is the number of a node.
    const NEVER_GENERATED: [&str; 6] =
        ["configuration", "obj_ref", "resource_ref", "role", "fencing-topology", "node"];
    !CONTAINERS.contains(&name) && !NEVER_GENERATED.contains(&name)
}

/// Id prefix of node attributes.
const NODE_PREFIX: &str = "nodes-";

/// Copies `new` and assigns all ids, reusing those in `old` where possible. Generated ids avoid `used` and
/// are added to it.
pub(crate) fn with_ids(new: Node<'_>, old: Option<Node<'_>>, used: &mut BTreeSet<String>) -> Doc {
    let mut doc = Doc::new(new.name());
    let root = doc.root_id();
    used.extend(old.into_iter().flat_map(ids_in));
    IdGenerator { used }.copy(&mut doc, root, new, old, "");
    doc
}

/// Assigns ids to descendants that lack one.
pub(crate) fn complete(doc: &mut Doc, element: NodeId) {
    let mut used: BTreeSet<String> = ids_in(doc.node(element)).collect();
    let mut generator = IdGenerator { used: &mut used };

    // The elements still to visit, each with the prefix for its id.
    let mut pending = vec![(element, String::new())];
    while let Some((current, prefix)) = pending.pop() {
        let node = doc.node(current);
        let has_id = node.attr("id").is_some() || node.attr("id-ref").is_some();
        if !has_id && needs_id(node.name()) {
            let id = generator.generate(node, &prefix);
            doc.set_attr(current, "id", &id);
        }

        let node = doc.node(current);
        let child_prefix = prefix_for_children(node, node.attr("id"), &prefix);
        pending.extend(node.children().map(|child| (child.id(), child_prefix.clone())));
    }
}

/// The id prefix for the children of an element: its `id`, or else the `prefix` that it has inherited.
fn prefix_for_children(element: Node<'_>, id: Option<&str>, prefix: &str) -> String {
    match id {
        // The id of a node is a number, which is not a valid XML name.
        Some(id) if element.name() == "node" => format!("{NODE_PREFIX}{id}"),
        Some(id) => id.to_owned(),
        None => prefix.to_owned(),
    }
}

/// All ids in an element.
pub(crate) fn ids_in(element: Node<'_>) -> impl Iterator<Item = String> {
    element.descendants().filter_map(|node| node.attr("id")).map(str::to_owned)
}

/// Generates ids that are not in `used`, and adds them to it.
struct IdGenerator<'a> {
    used: &'a mut BTreeSet<String>,
}

impl IdGenerator<'_> {
    /// Copies the attributes and descendants of `new` into the empty element `target`, and assigns their ids. `old` is
    /// the previous version of `new`.
    fn copy(
        &mut self,
        doc: &mut Doc,
        target: NodeId,
        new: Node<'_>,
        old: Option<Node<'_>>,
        prefix: &str,
    ) {
        let mut id = new.attr("id").or(old.and_then(|old| old.attr("id"))).map(str::to_owned);
        if id.is_none() && needs_id(new.name()) {
            id = Some(self.generate(new, prefix));
        }

        // Attributes that `old` has keep their order, and come first.
        let old_names = old.into_iter().flat_map(|old| old.attrs()).map(|(name, _)| name);
        let new_names = new.attrs().map(|(name, _)| name);
        for name in old_names.chain(["id"]).chain(new_names) {
            let value = if name == "id" { id.as_deref() } else { attribute_value(name, new, old) };
            if let Some(value) = value {
                doc.set_attr(target, name, value);
            }
        }

        let child_prefix = prefix_for_children(new, id.as_deref(), prefix);
        for (child, old_child) in pair_children(new, old) {
            let element = doc.append_element(target, child.name());
            self.copy(doc, element, child, old_child, &child_prefix);
        }
    }

    /// Generates an unused id for an element. If the natural one is taken, `-2`, `-3` and so on are tried.
    fn generate(&mut self, element: Node<'_>, prefix: &str) -> String {
        let suffix = id_suffix(element, prefix);
        let base = xml_id(&match (prefix, suffix.as_str()) {
            ("", suffix) => suffix.to_owned(),
            (prefix, "") => prefix.to_owned(),
            (prefix, suffix) => format!("{prefix}-{suffix}"),
        });

        let mut id = base.clone();
        let mut number = 1;
        while self.used.contains(&id) {
            number += 1;
            id = format!("{base}-{number}");
        }
        self.used.insert(id.clone());
        id
    }
}

/// The part of a generated id that describes the element.
fn id_suffix(element: Node<'_>, prefix: &str) -> String {
    let attr = |name: &str| element.attr(name).unwrap_or_default();
    match element.name() {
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
        "instance_attributes" if prefix.starts_with(NODE_PREFIX) => String::new(),
        other => other.to_owned(),
    }
}

/// The value that the copy of `new` gets for an attribute. That is the value in `new`, unless it would differ from
/// `old` without the user having changed anything.
fn attribute_value<'a>(name: &str, new: Node<'a>, old: Option<Node<'a>>) -> Option<&'a str> {
    // The cluster maintains the node type.
    if new.name() == "node" && name == "type" {
        return old?.attr(name);
    }

    if name == "boolean-op"
        && let Some(old) = old
    {
        // The operator of a rule is irrelevant with fewer than two conditions.
        if new.children().count() < 2 {
            return old.attr(name);
        }
        // 'and' is the default, so it is not added.
        if old.attr(name).is_none() && new.attr(name) == Some("and") {
            return None;
        }
    }
    new.attr(name)
}

/// Pairs each child of `new` with its previous version among the children of `old`.
///
/// The pairs are sorted by element name, in the order in which the names occur in `old`. New names come last.
fn pair_children<'a>(new: Node<'a>, old: Option<Node<'a>>) -> Vec<(Node<'a>, Option<Node<'a>>)> {
    let old_children: Vec<Node<'a>> = old.into_iter().flat_map(|old| old.children()).collect();

    let mut unpaired = old_children.clone();
    let mut pairs = Vec::new();
    for child in new.children() {
        match find_counterpart(child, &unpaired) {
            Some(ix) => pairs.push((child, Some(unpaired.remove(ix)))),
            None => pairs.push((child, None)),
        }
    }

    pairs.sort_by_cached_key(|(child, _)| {
        old_children.iter().position(|old| old.name() == child.name()).unwrap_or(usize::MAX)
    });
    pairs
}

/// The index of the previous version of `new` in `candidates`.
fn find_counterpart(new: Node<'_>, candidates: &[Node<'_>]) -> Option<usize> {
    let find = |is_match: &dyn Fn(Node<'_>) -> bool| {
        candidates.iter().position(|old| old.name() == new.name() && is_match(*old))
    };
    let agrees_in = |old: Node<'_>, attribute: &str| old.attr(attribute) == new.attr(attribute);

    if new.attr("id").is_some() {
        return find(&|old| agrees_in(old, "id"));
    }

    // Prefer an element that has not changed.
    if let Some(ix) = find(&|old| has_same_attributes(old, new)) {
        return Some(ix);
    }

    // Otherwise match by name, if the element has one. Operations of the same name differ in their interval.
    let key = ["name", "uname"].into_iter().find(|key| new.attr(key).is_some());
    let has_same_key = |old: Node<'_>| key.is_none_or(|key| agrees_in(old, key));
    find(&|old| has_same_key(old) && agrees_in(old, "interval")).or_else(|| find(&has_same_key))
}

/// Whether `old`, apart from its id, has exactly the attributes of `new`.
fn has_same_attributes(old: Node<'_>, new: Node<'_>) -> bool {
    let old_count = old.attrs().filter(|(name, _)| *name != "id").count();
    old_count == new.attrs().count()
        && new.attrs().all(|(name, value)| old.attr(name) == Some(value))
}

/// Whether two elements are equivalent: attribute order is ignored, and child order matters only within one
/// kind.
pub(crate) fn same(a: Node<'_>, b: Node<'_>) -> bool {
    if a.name() != b.name() || BTreeSet::from_iter(a.attrs()) != BTreeSet::from_iter(b.attrs()) {
        return false;
    }

    let children_of_a = children_by_name(a);
    let children_of_b = children_by_name(b);
    children_of_a.len() == children_of_b.len()
        && children_of_a.into_iter().zip(children_of_b).all(|(a, b)| same(a, b))
}

/// The child elements, sorted by name. Those of the same name keep their order.
fn children_by_name(element: Node<'_>) -> Vec<Node<'_>> {
    let mut children: Vec<Node<'_>> = element.children().collect();
    children.sort_by_key(|child| child.name());
    children
}
