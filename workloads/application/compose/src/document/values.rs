//! Reads the usual shapes of a setting: a text, a flag, a list, or a list of `NAME=VALUE`.

use super::yaml::YamlNode;

/// `NAME=VALUE` for each map entry, or the items of a list, each with its YAML node.
pub(crate) fn pairs(part: &YamlNode) -> Vec<(String, &YamlNode)> {
    if !part.is_map() {
        return part
            .items()
            .iter()
            .filter_map(|item| Some((item.text()?.to_owned(), item)))
            .collect();
    }

    let mut pairs = Vec::new();
    for (name, part) in part.entries() {
        let limits =
            || Some(format!("{name}={}:{}", part.get("soft")?.text()?, part.get("hard")?.text()?));
        let text = match part.text() {
            Some(_) if part.is_null() => Some(name.clone()),
            Some(value) => Some(format!("{name}={value}")),
            None => limits(),
        };
        match text {
            Some(text) => pairs.push((text, part)),
            None => part.reject(),
        }
    }
    pairs
}

pub(crate) fn texts(part: Option<&YamlNode>) -> Vec<String> {
    let items = part.map(YamlNode::items).unwrap_or_default();
    items.iter().filter_map(YamlNode::text).map(str::to_owned).collect()
}

/// A setting of a map, unless it is empty.
pub(crate) fn text<'a>(map: &'a YamlNode, key: &str) -> Option<&'a str> {
    map.get(key)?.text().filter(|text| !text.is_empty())
}

pub(crate) fn is_true(map: &YamlNode, key: &str) -> bool {
    map.get(key).and_then(YamlNode::flag) == Some(true)
}

/// The name of a network or volume that must exist already; `None` if the project creates it.
pub(crate) fn external_name<'a>(key: &'a str, declared: &'a YamlNode) -> Option<&'a str> {
    let external = declared.get("external")?;
    let name = text(declared, "name").or_else(|| text(external, "name")).unwrap_or(key);
    (external.is_map() || external.flag() == Some(true)).then_some(name)
}

/// The values of a list or map of settings, as options.
pub(crate) fn as_options(option: &str, part: Option<&YamlNode>) -> Vec<String> {
    let settings = part.map(pairs).unwrap_or_default();
    settings.iter().map(|(setting, _)| format!("--{option}={setting}")).collect()
}

/// What stands for a secret in a file that the cluster has printed.
pub(crate) const MASK: &str = "(masked)";
