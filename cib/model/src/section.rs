//! Configuration sections.

use cib_xml::Node;

/// A section of the configuration, such as `resources`. `cib` is the outermost element.
pub fn section<'a>(cib: Node<'a>, name: &str) -> Option<Node<'a>> {
    cib.child("configuration")?.child(name)
}

/// The elements within the resources section that have an id, each with that id.
pub fn identified_in_resources(cib: Node<'_>) -> impl Iterator<Item = (&str, Node<'_>)> {
    let elements = section(cib, "resources").into_iter().flat_map(|all| all.descendants());
    elements.filter_map(|element| Some((element.attr("id")?, element)))
}
