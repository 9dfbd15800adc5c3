//! Finds the transient node attributes that a change of the CIB affects.

use std::collections::BTreeSet;

use cib_xml::{Node, path_of};

/// How the transient attributes of two CIBs differ.
#[derive(Debug, Default)]
pub struct TransientChanges<'a> {
    /// The attributes that were added, changed or removed on any node.
    pub names: BTreeSet<&'a str>,
    /// Whether a reference, a rule or the score of a set differs, which may add or hide any attribute.
    pub affects_all: bool,
}

impl<'a> TransientChanges<'a> {
    /// Compares two `<cib>` elements.
    pub fn between(before: Node<'a>, after: Node<'a>) -> TransientChanges<'a> {
        let mut changes = TransientChanges::default();
        for entry in entries(before).symmetric_difference(&entries(after)) {
            match entry.name {
                Some(name) => _ = changes.names.insert(name),
                None => changes.affects_all = true,
            }
        }
        changes
    }
}

/// An element below `transient_attributes`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Entry<'a> {
    /// Tells a copy in another set from the original.
    path: String,
    xml_attributes: Vec<(&'a str, &'a str)>,
    /// The node attribute, if the element is a plain `nvpair`.
    name: Option<&'a str>,
}

fn entries(cib: Node<'_>) -> BTreeSet<Entry<'_>> {
    let states = cib.children_named("status").flat_map(Node::children);
    let tops = states.flat_map(|state| state.children_named("transient_attributes"));

    let mut entries = BTreeSet::new();
    for element in tops.flat_map(Node::descendants).filter(|node| node.is_element()) {
        let xml_attributes = Vec::from_iter(element.attrs());
        let has_only = |names: &[&str]| xml_attributes.iter().all(|(name, _)| names.contains(name));

        let name = match element.name() {
            "transient_attributes" | "instance_attributes" | "utilization" if has_only(&["id"]) => {
                continue;
            }
            "nvpair" if has_only(&["id", "name", "value"]) => element.attr("name"),
            _ => None,
        };
        entries.insert(Entry { path: path_of(element), xml_attributes, name });
    }
    entries
}
