//! Configuration sections.

use cib_xml::Node;

/// A section of the configuration, such as `resources`. `cib` is the outermost element.
pub fn section<'a>(cib: Node<'a>, name: &str) -> Option<Node<'a>> {
    cib.child("configuration")?.child(name)
}
