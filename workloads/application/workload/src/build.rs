//! Identifies a build of an image that is in no registry.
//!
//! Docker's classic store names an image by the digest of its settings, and its containerd store by that of its manifest.
//! So one build can have an id for each, and nodes compare it by its [`content`].

use cib_model::container::BUILD_SEPARATOR;
use cib_xml::digest::md5_hex;
use serde_json::Value;

/// The settings of an image that decide what its container does.
const SETTINGS: [&str; 10] = [
    "Cmd",
    "Entrypoint",
    "Env",
    "ExposedPorts",
    "Healthcheck",
    "Labels",
    "StopSignal",
    "User",
    "Volumes",
    "WorkingDir",
];

/// A digest of an image's layers and settings, from its element in the output of `image inspect`. `None` if that lists
/// no layers.
pub fn content(image: &Value) -> Option<String> {
    let layers = &image["RootFS"]["Layers"];
    if is_unset(layers) {
        return None;
    }

    let mut text = format!("{} {layers}", image["Architecture"]);
    for name in SETTINGS {
        let value = &image["Config"][name];
        if !is_unset(value) {
            text += &format!(" {name}={value}");
        }
    }
    Some(md5_hex(text.as_bytes()))
}

/// Releases of the engines differ in how they show that.
fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(entries) => entries.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

/// The ids in a list such as that of the parameter `local_image`.
pub fn ids(list: &str) -> impl Iterator<Item = &str> {
    list.split(BUILD_SEPARATOR)
}

/// Whether two lists of ids stand for one build.
pub fn is_same(one: &str, other: &str) -> bool {
    ids(one).any(|id| ids(other).any(|own| own == id))
}

/// The list for a build that the nodes have under the ids `found`. It keeps the `deployed` ids of the same build, because
/// a node may be away, and a changed list restarts the service.
pub(crate) fn list<'a>(found: &[&'a str], deployed: Option<&'a str>) -> String {
    let mut all = Vec::from_iter(deployed.into_iter().flat_map(ids));
    if !all.iter().any(|id| found.contains(id)) {
        all.clear();
    }

    for id in found {
        if !all.contains(id) {
            all.push(id);
        }
    }
    all.join(BUILD_SEPARATOR)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_content_ignores_the_store_but_no_layer_or_setting() {
        let image = |id: &str, layer: &str, settings: Value| {
            content(&json!({"Id": id, "RootFS": {"Layers": [layer]}, "Config": settings})).unwrap()
        };
        let classic =
            image("1", "a", json!({"Hostname": "", "User": "", "Env": null, "Cmd": ["serve"]}));

        assert_eq!(classic, image("2", "a", json!({"Cmd": ["serve"], "Labels": {}})));
        assert_ne!(classic, image("1", "b", json!({"Cmd": ["serve"]})));
        assert_ne!(classic, image("1", "a", json!({"Cmd": ["debug"]})));
        assert_eq!(content(&json!({"Config": {"Cmd": ["serve"]}})), None);
    }

    #[test]
    fn a_list_changes_only_for_a_new_id() {
        assert_eq!(list(&["1", "2", "1"], None), "1,2");
        assert_eq!(list(&["2"], Some("1,2")), "1,2");
        assert_eq!(list(&["2", "1"], Some("1")), "1,2");
        assert_eq!(list(&["3"], Some("1,2")), "3");
    }
}
