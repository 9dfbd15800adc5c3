//! XML files that contain one section of the configuration, or one element of a section.

use anyhow::{Context, bail};
use cib_xml::{Doc, Node};

use crate::syntax::xml_file::SECTIONS;

/// A `<configuration>` with the section that results from the fragment. An element replaces the one of its kind
/// with the same id, or is appended.
pub(super) fn configuration(live: &Doc, fragment: Node<'_>) -> anyhow::Result<Doc> {
    let (mut doc, kind) = (Doc::new("configuration"), fragment.name());
    let root = doc.root_id();
    if SECTIONS.iter().any(|(section, _)| *section == kind) {
        doc.append_copy(root, fragment);
        return Ok(doc);
    }
    let Some((name, _)) = SECTIONS.iter().find(|(_, kinds)| kinds.contains(&kind)) else {
        bail!(
            "the root element is <{kind}>; expected <cib>, <configuration>, a section such as <resources>, or \
             an element such as <primitive> or <rsc_order>"
        );
    };
    let id = fragment.attr("id").with_context(|| format!("<{kind}> has no id"))?;
    let section = match cib_model::section(live.root(), name) {
        Some(section) => doc.append_copy(root, section),
        None => doc.append_element(root, name),
    };
    let old = doc
        .node(section)
        .descendants()
        .find(|old| old.name() == kind && old.attr("id") == Some(id));
    let (parent, old) = (old.and_then(Node::parent).map_or(section, Node::id), old.map(Node::id));
    let new = doc.copy_detached(fragment);
    doc.attach(parent, new, old);
    if let Some(old) = old {
        doc.detach(old);
    }
    Ok(doc)
}
