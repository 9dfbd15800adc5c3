//! Canonical form of a configuration, for comparing equivalent ones.

use cib_xml::{Doc, Node};

/// Elements with meaningful ids. All other ids are generated, differently by each tool.
const NAMED: [&str; 7] =
    ["primitive", "template", "group", "clone", "tag", "obj_ref", "resource_ref"];
/// Elements that can be ignored when empty.
const CONTAINERS: [&str; 4] =
    ["instance_attributes", "meta_attributes", "utilization", "operations"];
const DEFAULTS: [(&str, &str); 5] = [
    ("boolean-op", "and"),
    ("first-action", "start"),
    ("then-action", "start"),
    ("rsc-role", "Started"),
    ("with-rsc-role", "Started"),
];

/// One line for each entry of each section, sorted.
pub(crate) fn lines(cib: &str) -> Vec<String> {
    let doc = Doc::parse(cib).unwrap();
    let sections = doc.root().child("configuration").unwrap().children();
    let entries =
        sections.flat_map(|section| section.children().map(move |entry| (section, entry)));
    let mut lines: Vec<String> = entries
        .filter_map(|(section, entry)| Some(format!("{}: {}", section.name(), text(entry)?)))
        .collect();
    lines.sort();
    lines
}

fn text(element: Node<'_>) -> Option<String> {
    let name = element.name();
    let attributes = element
        .attrs()
        .filter(|own| !DEFAULTS.contains(own) && (own.0 != "id" || NAMED.contains(&name)));
    let attributes = attributes.map(|(name, value)| match (name, value) {
        ("interval", _) => format!("{name}={}", cib_model::parse_interval_ms(Some(value))),
        (_, "Master") => format!("{name}=Promoted"),
        (_, "Slave") => format!("{name}=Unpromoted"),
        _ => format!("{name}={value:?}")
            .replace("\"Promoted\"", "Promoted")
            .replace("\"Unpromoted\"", "Unpromoted"),
    });
    let mut attributes: Vec<String> = attributes.collect();
    attributes.sort();
    let is_ordered =
        |child: &Node<'_>| ["primitive", "resource_set", "resource_ref"].contains(&child.name());
    let mut inner: Vec<String> =
        element.children().filter(|child| !is_ordered(child)).filter_map(text).collect();
    inner.sort();
    inner.extend(element.children().filter(is_ordered).filter_map(text));
    let is_empty = inner.is_empty() && CONTAINERS.contains(&name);
    (!is_empty).then(|| format!("{name}({})[{}]", attributes.join(" "), inner.join(", ")))
}
