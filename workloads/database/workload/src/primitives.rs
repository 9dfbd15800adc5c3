//! The resources of `ocf:systole:postgresql`.

use cib_model::section;
use cib_xml::{Doc, Node};

/// The ids and primitives of all databases.
pub fn databases(cib: &Doc) -> impl Iterator<Item = (&str, Node<'_>)> {
    let is_database = |primitive: &Node<'_>| {
        let template = primitive.attr("template").and_then(|id| cib.root().find_id(id));
        let agent = template.unwrap_or(*primitive);
        agent.attr("provider") == Some("systole") && agent.attr("type") == Some("postgresql")
    };
    let all = section(cib.root(), "resources").into_iter().flat_map(Node::descendants);
    all.filter(|element| element.name() == "primitive")
        .filter(is_database)
        .filter_map(|primitive| Some((primitive.attr("id")?, primitive)))
}

/// The elements that hold a database's server settings.
pub fn settings_of(primitive: Node<'_>) -> impl Iterator<Item = Node<'_>> {
    primitive.descendants().filter(|pair| pair.attr("name") == Some("settings"))
}
