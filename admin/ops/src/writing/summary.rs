//! Short reports of what a change did.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::Role;
use cib_xml::{Doc, Node};

use crate::shared::edit::KINDS;
use crate::state::status::view_of;
use crate::syntax::text;
use crate::writing::preview;

/// One sentence for each entry of the configuration that was created, updated or deleted. Values are omitted,
/// as they may be secrets.
pub fn entries(before: &Doc, after: &Doc) -> Vec<String> {
    let (old, new) = (entries_by_name(before), entries_by_name(after));
    let changed = new.iter().filter(|(name, text)| old.get(*name) != Some(text));
    let deleted = old.keys().filter(|name| !new.contains_key(*name));
    let mut lines: Vec<String> = changed
        .map(|(name, _)| {
            format!("{} {name}.", if old.contains_key(name) { "Updated" } else { "Created" })
        })
        .chain(deleted.map(|name| format!("Deleted {name}.")))
        .collect();
    if lines.is_empty() && !preview::differences(before, after).is_empty() {
        lines.push("Updated the CIB.".to_owned());
    }
    lines
}

/// The ids of the resources, constraints and other entries that a change deletes, and the names of such options.
pub fn deleted(before: &Doc, after: &Doc) -> Vec<String> {
    let kept = BTreeSet::from_iter(named_entries(after));
    let gone = named_entries(before).into_iter().filter(|entry| !kept.contains(entry));
    gone.map(|(_, name)| name.to_owned()).collect()
}

/// The section and the name of each entry. The cluster itself restores the entries of its nodes.
fn named_entries(cib: &Doc) -> Vec<(&str, &str)> {
    let mut all = Vec::new();
    for section in cib.root().children_named("configuration").flat_map(Node::children) {
        let names: Vec<&str> = match section.name() {
            "nodes" => Vec::new(),
            "resources" => {
                let is_resource = |element: &Node<'_>| {
                    element.name() == "template" || KINDS.contains(&element.name())
                };
                section
                    .descendants()
                    .filter(is_resource)
                    .filter_map(|resource| resource.attr("id"))
                    .collect()
            }
            "crm_config" | "rsc_defaults" | "op_defaults" => section
                .children()
                .flat_map(Node::children)
                .filter_map(|pair| pair.attr("name"))
                .collect(),
            _ => section.children().filter_map(|entry| entry.attr("id")).collect(),
        };
        all.extend(names.into_iter().map(|name| (section.name(), name)));
    }
    all
}

fn entries_by_name(cib: &Doc) -> BTreeMap<String, String> {
    // For the user, these exist even while they are empty.
    const OPTIONS: [(&str, &str); 3] = [
        ("property", "the cluster options"),
        ("defaults", "the resource defaults"),
        ("op-defaults", "the operation defaults"),
    ];
    let mut all = BTreeMap::from(OPTIONS.map(|(_, name)| (name.to_owned(), String::new())));
    for text::Object { kind, id, text } in text::objects(cib) {
        let id = id.unwrap_or_default();
        let name = match OPTIONS.iter().find(|(known, _)| *known == kind) {
            Some((_, name)) => (*name).to_owned(),
            None if kind == "primitive" => format!("resource {id}"),
            None if text::is_constraint(&kind) => format!("constraint {id}"),
            None => format!("{kind} {id}"),
        };
        all.entry(name).or_default().push_str(&text);
    }
    all
}

/// One sentence for each resource that is new, or whose nodes or roles have changed.
pub fn placements(before: &Doc, after: &Doc) -> Vec<String> {
    let old = nodes_by_resource(before);
    let new = nodes_by_resource(after).into_iter();
    new.filter(|(id, nodes)| old.get(id) != Some(nodes))
        .map(|(id, nodes)| match nodes.is_empty() {
            true => format!("{id} is stopped."),
            false => format!("{id} is running on {}.", Vec::from_iter(nodes).join(", ")),
        })
        .collect()
}

fn nodes_by_resource(cib: &Doc) -> BTreeMap<String, BTreeSet<String>> {
    let view = view_of(cib.clone());
    let mut all: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for rsc in view.resources.iter().filter(|rsc| rsc.children.is_empty()) {
        let role = if rsc.role == Role::Promoted { " (promoted)" } else { "" };
        let nodes = rsc.nodes.iter().map(|node| format!("{}{role}", view.nodes[*node].name));
        all.entry(rsc.shown_id.to_string()).or_default().extend(nodes);
    }
    all
}
