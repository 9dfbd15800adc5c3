//! Warns about the settings that no step has read, so that none is dropped silently.

use std::collections::BTreeMap;

use crate::document::naming::NAME_MAX;
use crate::document::yaml::YamlNode;

/// Warnings about unused settings.
pub(crate) fn warn_skipped(root: &YamlNode) -> Vec<String> {
    root.get("version").inspect(|version| version.accept());
    // What no service uses has no effect in Compose either.
    for kind in ["networks", "volumes", "secrets", "configs"] {
        for (_, part) in root.get(kind).map(YamlNode::entries).unwrap_or_default() {
            part.accept_if_unread();
        }
    }

    let mut notes = Vec::new();
    // Maps each setting to the services that have it.
    let mut settings: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (line, keys) in root.unused() {
        let keys: Vec<String> =
            keys.into_iter().map(|key| key.chars().take(NAME_MAX).collect()).collect();
        let path = keys.join(".");
        match &keys.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["services", service, setting @ ..] if !setting.is_empty() => {
                settings
                    .entry(setting.join("."))
                    .or_default()
                    .push(format!("{service} (line {line})"));
            }
            _ => notes.push(format!("line {line}: {path} is ignored")),
        }
    }
    let settings = settings.into_iter().map(|(key, mut places)| {
        places.dedup();
        format!("{key} is ignored in {}", places.join(", "))
    });
    settings.chain(notes).collect()
}
