//! Resources that fencing does not protect.

use cib_xml::Node;

use crate::section::section;

/// Whether a partition with quorum starts some resource without waiting for a fence (`requires=quorum`). Fence
/// devices and connections to remote nodes do no harm if they run twice.
pub fn has_unprotected_resources(cib: Node<'_>) -> bool {
    let is_harmless = |element: Node<'_>| {
        element.attr("class") == Some("stonith") || element.attr("type") == Some("remote")
    };
    let is_unprotected = |pair: Node<'_>| {
        pair.attr("name") == Some("requires")
            && pair.attr("value").is_some_and(|value| value.eq_ignore_ascii_case("quorum"))
            && !std::iter::successors(pair.parent(), |element| element.parent()).any(is_harmless)
    };
    let sections = ["resources", "rsc_defaults"].map(|name| section(cib, name));
    sections.into_iter().flatten().any(|section| section.descendants().any(is_unprotected))
}
