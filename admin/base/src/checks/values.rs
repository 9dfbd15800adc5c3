//! Values that the schema accepts, but that cannot be what the user meant.

use cib_model::{HIDDEN, parse_duration_seconds, parse_ms, redaction};
use cib_xml::{Doc, Node};

/// Operation times that are not durations, invalid retries, and secrets that were copied from masked output.
pub(super) fn unusable(cib: &Doc) -> Vec<String> {
    // Pacemaker accepts invalid values of its own meta-attributes, so those only cause a warning.
    let mut found = cib_model::invalid_values(cib.root());
    found.retain(|problem| problem.starts_with("monitor-retries="));

    for element in cib.root().child("configuration").into_iter().flat_map(Node::descendants) {
        let name = || element.attr("name").unwrap_or_default();
        let owner = || {
            let owner = element.parent().and_then(Node::parent).unwrap_or(element);
            owner.attr("uname").or(owner.attr("id")).unwrap_or(owner.name())
        };
        match element.name() {
            "op" => found.extend(["interval", "timeout", "start-delay"].iter().filter_map(|key| {
                let value = element.attr(key).filter(|value| !is_duration(value))?;
                Some(format!(
                    "resource {}: {key}={value} of the operation {} is not a duration, such as 500ms, \
                     30s or 2min",
                    owner(),
                    name()
                ))
            })),
            "nvpair" if redaction::has_placeholder(name(), element.attr("value").unwrap_or_default()) => {
 let verb = if element.attr("value") == Some(HIDDEN) { "is" } else { "contains" };
                found.push(format!(
                    "{} of {} {verb} {HIDDEN}, the placeholder for a hidden secret; 'systole config show \
                     --show-secrets' prints the real value",
                    name(),
                    owner()
                ));
            }
            _ => {}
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

fn is_duration(text: &str) -> bool {
    text.is_empty() || parse_ms(text).is_some() || parse_duration_seconds(text).is_some()
}
