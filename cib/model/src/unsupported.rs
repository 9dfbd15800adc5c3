//! Detects resources that a running cluster does not support, so that the user can be warned.

use cib_xml::Node;

/// Describes each unsupported resource at or below `element`, naming the resource and the consequence.
pub fn unsupported(element: Node<'_>) -> Vec<String> {
    element.descendants().filter_map(reason).collect()
}

/// Why a resource does not work, or not as configured, if it is of an unsupported kind.
pub(crate) fn reason(element: Node<'_>) -> Option<String> {
    let is_rkt = element.name() == "bundle" && element.child("rkt").is_some();
    let id = element.attr("id").filter(|_| is_rkt)?;
    Some(format!("resource {id}: rkt is not supported; use podman or docker"))
}
