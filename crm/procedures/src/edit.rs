//! The changes of the CIB that procedures make.

use cib_store::{Context, Operation, Requester, StoreError, Target, Version};
use cib_xml::{Doc, Node, path_of};

/// The operation that changes nothing.
pub const NOTHING: Operation = Operation::Transaction(Vec::new());

/// The CIB after an operation.
///
/// # Errors
/// If the operation cannot be applied.
pub fn after(before: &Doc, operation: &Operation) -> Result<Doc, StoreError> {
    let who = Requester { user: "root".to_owned(), ..Requester::default() };
    let mut after = before.clone();
    cib_store::apply(&mut after, operation, &Context::of(&who))?;
    Ok(after)
}

/// Combines operations into one transaction. Transactions cannot be nested, so they are flattened.
pub fn all(operations: impl IntoIterator<Item = Operation>) -> Operation {
    let steps = operations.into_iter().flat_map(|operation| match operation {
        Operation::Transaction(steps) => steps,
        one => vec![one],
    });
    Operation::Transaction(steps.collect())
}

/// Makes an operation fail with `NoSuchItem` if the configuration has changed since `cib`.
pub fn if_same_configuration(cib: &Doc, operation: Operation) -> Operation {
    let (admin_epoch, epoch) = Version::of(cib).config();
    only_if(&format!("@admin_epoch='{admin_epoch}' and @epoch='{epoch}'"), operation)
}

/// As [`if_same_configuration`], but also if the status has changed.
pub fn if_same_status(cib: &Doc, operation: Operation) -> Operation {
    let updates = Version::of(cib).num_updates;
    if_same_configuration(cib, only_if(&format!("@num_updates='{updates}'"), operation))
}

/// Makes an operation depend on an XPath predicate for the root element.
pub fn only_if(predicate: &str, operation: Operation) -> Operation {
    let condition = Operation::Modify {
        target: Target::XPath(format!("/cib[{predicate}]/configuration/crm_config")),
        xml: "<crm_config/>".to_owned(),
        allow_create: false,
        score: false,
    };
    all([condition, operation])
}

/// Merges an element into the one with the same id in a section.
pub fn modify(section: &str, element: &Doc, allow_create: bool) -> Operation {
    let target = Target::Section(section.to_owned());
    Operation::Modify { target, xml: element.to_compact_xml(), allow_create, score: false }
}

/// Replaces characters that are invalid in an XML id.
pub fn xml_id(text: &str) -> String {
    text.chars().map(|c| if c.is_alphanumeric() || "-_.".contains(c) { c } else { '.' }).collect()
}

/// An unused id derived from `stem`.
pub fn free_id(cib: &Doc, stem: &str) -> String {
    let mut names = std::iter::once(stem.to_owned()).chain((2..).map(|n| format!("{stem}-{n}")));
    // The range is unbounded, so a free id exists.
    names.find(|name| cib.root().find_id(name).is_none()).unwrap_or_default()
}

pub fn resource<'a>(cib: &'a Doc, id: &str) -> Option<Node<'a>> {
    cib_model::section(cib.root(), "resources")?.find_id(id)
}

/// The id of the outermost resource that contains this one, or else its own.
pub fn outermost<'a>(cib: &'a Doc, id: &'a str) -> &'a str {
    let lineage = std::iter::successors(resource(cib, id), |element| element.parent());
    let top = lineage.take_while(|element| element.name() != "resources").last();
    top.and_then(|top| top.attr("id")).unwrap_or(id)
}

/// Blocks with a rule apply only to some nodes or times, and those without an id are shared.
fn is_plain(block: &Node<'_>) -> bool {
    block.child("rule").is_none() && block.attr("id").is_some()
}

/// [`cib_model::parameter`] of the resource with this id.
pub fn parameter<'a>(cib: &'a Doc, id: &str, name: &str) -> Option<&'a str> {
    cib_model::parameter(resource(cib, id)?, name)
}

/// Updates a name-value pair of a resource in place, or adds it to the first block of this kind. An empty value
/// removes it.
pub fn set_in_resource(resource: Node<'_>, kind: &str, name: &str, value: &str) -> Operation {
    let new_block = format!("{}-{kind}", resource.attr("id").unwrap_or_default());
    set_pair("resources", resource, (kind, &new_block), name, value)
}

/// The same for a permanent attribute of a node. Changes nothing if there is no such node.
pub fn set_in_node(cib: &Doc, node: &str, name: &str, value: &str) -> Operation {
    let mut nodes = cib_model::section(cib.root(), "nodes").into_iter().flat_map(Node::children);
    let Some(element) = nodes.find(|element| element.attr("uname") == Some(node)) else {
        return NOTHING;
    };
    let new_block = format!("nodes-{}", element.attr("id").unwrap_or_default());
    set_pair("nodes", element, ("instance_attributes", &new_block), name, value)
}

/// A permanent attribute that [`set_in_node`] has set.
pub fn node_attribute<'a>(cib: &'a Doc, node: &str, name: &str) -> Option<&'a str> {
    let element = cib_model::section(cib.root(), "nodes")?
        .children()
        .find(|element| element.attr("uname") == Some(node))?;
    let blocks = element.children_named("instance_attributes").filter(is_plain);
    blocks.flat_map(Node::children).find(|pair| pair.attr("name") == Some(name))?.attr("value")
}

pub fn standby(cib: &Doc, node: &str, is_on: bool) -> Operation {
    set_in_node(cib, node, "standby", if is_on { "on" } else { "" })
}

fn set_pair(
    section: &str,
    owner: Node<'_>,
    (kind, new_block): (&str, &str),
    name: &str,
    value: &str,
) -> Operation {
    let id_of = |element: Node<'_>| element.attr("id").unwrap_or_default().to_owned();
    let mut blocks = owner.children_named(kind).filter(is_plain);
    let pairs = blocks.clone().flat_map(|block| block.children_named("nvpair"));
    let existing = pairs.filter(|pair| pair.attr("name") == Some(name));
    if value.is_empty() {
        return all(existing.map(|pair| Operation::DeleteAll { xpath: path_of(pair) }));
    }

    let place = |pair: Node<'_>| Some((id_of(pair.parent()?), pair.attr("id")?.to_owned()));
    let mut places: Vec<(String, String)> = existing.filter_map(place).collect();
    if places.is_empty() {
        let block = blocks.next().map_or_else(|| free_id(owner.doc(), new_block), id_of);
        let pair = free_id(owner.doc(), &xml_id(&format!("{block}-{name}")));
        places.push((block, pair));
    }

    all(places.iter().map(|(block, pair)| {
        let mut doc = Doc::with_attrs(owner.name(), &[("id", &id_of(owner))]);
        let block = doc.append_with(doc.root_id(), kind, &[("id", block)]);
        doc.append_with(block, "nvpair", &[("id", pair), ("name", name), ("value", value)]);
        modify(section, &doc, false)
    }))
}

/// The constraint of `systole resource ban`, which `systole resource clear` removes.
pub(crate) fn ban(resource: &str, node: &str, role: &str) -> Operation {
    let id = cib_model::moves::ban_id(resource, node);
    let attributes =
        [("id", &*id), ("rsc", resource), ("role", role), ("node", node), ("score", "-INFINITY")];
    modify("constraints", &Doc::with_attrs("rsc_location", &attributes), true)
}
