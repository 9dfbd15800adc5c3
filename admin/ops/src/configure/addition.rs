//! Adds an entry of any kind to the configuration.

use cib_store::Operation;
use cib_xml::Doc;

use crate::configure::{object, property};

/// Builds the operation that adds an entry. Entries for nodes and for the unconditional option set update the
/// existing element instead.
///
/// # Errors
/// If the entry is invalid or its id is taken.
pub fn add(cib: &Doc, kind: &str, words: &[String]) -> anyhow::Result<Operation> {
    let has_rule = words.iter().any(|word| word == "rule");
    match (kind, words) {
        ("node", [node, attributes @ ..]) => {
            object::update(cib, object::find(cib, kind, node)?, attributes)
        }
        ("property" | "defaults" | "op-defaults", _) if !has_rule => {
            property::set_defaults(cib, kind, words)
        }
        _ => object::create(cib, kind, words),
    }
}
