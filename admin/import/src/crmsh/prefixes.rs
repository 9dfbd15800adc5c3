//! The words that can begin a list or a rule: labels and references.

use anyhow::Context;
use cib_xml::NodeId;

use crate::state::ImportState;
use crate::words::{Words, is_pair, shown};

/// Consumes `WORD:`, which is an id or a score.
pub(super) fn label<'a>(words: &mut Words<'a>) -> Option<&'a str> {
    words.take_if(|word| word.ends_with(':') && !is_pair(word)).map(|word| &word[..word.len() - 1])
}

/// Adds a reference element if the next word is `$id-ref=ID`. ID may also name the resource or constraint
/// that contains the referenced element.
pub(super) fn reference(
    found: &mut ImportState,
    words: &mut Words<'_>,
    parent: NodeId,
    kind: &str,
) -> anyhow::Result<Option<NodeId>> {
    let Some(id) = words.prefixed("$id-ref=") else { return Ok(None) };
    let other =
        found.find(id).and_then(|owner| owner.descendants().find(|node| node.name() == kind));
    let other = other.and_then(|other| other.attr("id")).map(str::to_owned);
    let other = other.with_context(|| format!("there is no {kind} with the id '{}'", shown(id)))?;
    Ok(Some(found.element(parent, kind, &[("id-ref", &other)])))
}
