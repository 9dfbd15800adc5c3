//! Values that the schema accepts, but that cannot be what the user meant.

use cib_model::{HIDDEN, redaction};
use cib_xml::{Doc, Node};

/// Invalid retries, and secrets that were copied from masked output.
pub(super) fn unusable(cib: &Doc) -> Vec<String> {
    // Pacemaker accepts invalid values of its own meta-attributes, so the compatible tools do too.
    let mut found = cib_model::invalid_values(cib.root());
    found.retain(|problem| problem.starts_with("monitor-retries="));

    for element in cib.root().child("configuration").into_iter().flat_map(Node::descendants) {
        let name = || element.attr("name").unwrap_or_default();
        let owner = || {
            let owner = element.parent().and_then(Node::parent).unwrap_or(element);
            owner.attr("uname").or(owner.attr("id")).unwrap_or(owner.name())
        };
        let value = element.attr("value").unwrap_or_default();
        if element.name() == "nvpair" && redaction::has_placeholder(name(), value) {
            let verb = if value == HIDDEN { "is" } else { "contains" };
            found.push(format!(
                "{} of {} {verb} {HIDDEN}, the placeholder for a hidden secret; 'systole config show \
                 --show-secrets' prints the real value",
                name(),
                owner()
            ));
        }

        for (key, value) in element.attrs() {
            if element.name() != "nvpair" && redaction::has_placeholder(key, value) {
                let id = element.attr("id").or_else(|| element.parent()?.attr("id"));
                found.push(format!(
                    "{key} of {} contains {HIDDEN}, the placeholder for a hidden secret; 'systole config \
                     show --show-secrets' prints the real value",
                    id.unwrap_or(element.name())
                ));
            }
        }
    }
    found
}
