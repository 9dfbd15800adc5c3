//! Name-value lists for resources, nodes, defaults and the cluster.

use anyhow::ensure;
use cib_xml::{Node, NodeId};

use super::prefixes::{label, reference};
use super::rules;
use crate::state::ImportState;
use crate::words::{Words, is_pair, shown};

/// `[$id=ID] [SCORE:] [rule ...] NAME=VALUE...`, as a new block of `parent`.
pub(super) fn block(
    found: &mut ImportState,
    words: &mut Words<'_>,
    parent: NodeId,
    kind: &str,
) -> anyhow::Result<()> {
    if reference(found, words, parent, kind)?.is_some() {
        return Ok(());
    }
    let id = found.id(parent, words.prefixed("$id=").unwrap_or_default(), kind);
    let block = found.define(parent, kind, &id)?;
    if let Some(score) = label(words) {
        found.set(block, &[("score", &rules::score(score)?)]);
    }
    if words.accept("rule") {
        rules::read(found, words, block)?;
    }
    found.fill(block, &words.pairs()?)
}

/// Whether a list begins without its keyword.
pub(super) fn begins(words: &Words<'_>) -> bool {
    words.peek().is_some_and(|word| is_pair(word) || word.starts_with("$id") || word == "rule")
}

/// `node [ID:] NAME[:TYPE] [description=TEXT] [attributes ...] [utilization ...]`
pub(super) fn node(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<()> {
    // The id and type belong to the old cluster. Here they are derived from the membership.
    let id = words.prefixed("$id=").or_else(|| words.ahead(1).and_then(|_| label(words)));
    let word = words.take("the name")?;
    let (name, kind) = word.split_once(':').unwrap_or((word, ""));
    ensure!(
        ["", "member", "normal", "remote", "ping"].contains(&kind),
        "'{}' is not a node type",
        shown(kind)
    );
    if words.peek().is_none() {
        found.nodes.push(name.to_owned());
        return Ok(());
    }
    let node = found.node(name, id)?;
    found.set(node, &[("description", words.prefixed("description=").unwrap_or_default())]);
    let mut next = if begins(words) { Some("attributes") } else { None };
    while let Some(list) = next.take().or_else(|| words.keyword(&["attributes", "utilization"])) {
        let kind = if list == "attributes" { "instance_attributes" } else { list };
        found.update(node, kind, &words.pairs()?)?;
    }
    Ok(())
}

/// `property`, `rsc_defaults` or `op_defaults`. The pairs are merged into the block with the same id.
pub(super) fn options(
    found: &mut ImportState,
    words: &mut Words<'_>,
    keyword: &str,
    line: usize,
) -> anyhow::Result<()> {
    let (section, kind, usual) = match keyword {
        "property" => ("crm_config", "cluster_property_set", "cib-bootstrap-options"),
        "rsc_defaults" => (keyword, "meta_attributes", "rsc-options"),
        _ => (keyword, "meta_attributes", "op-options"),
    };
    let id = words.prefixed("$id=").or_else(|| label(words)).unwrap_or(usual);
    let has_rule = words.accept("rule");

    // crmsh takes an id without its colon for an option without a value, which has no effect.
    if !has_rule
        && words.ahead(1).is_some_and(is_pair)
        && let Some(word) = words.take_if(|word| !word.contains(['=', ':', '$', '@']))
        && word != id
    {
        found.note(&format!(
            "'{}' is ignored, and the options are set in {id}, as in crmsh; an id needs a colon",
            shown(word)
        ));
    }

    if keyword == "property" && id == usual && !has_rule {
        let pairs = words.pairs()?;
        ensure!(!pairs.iter().any(|pair| pair.ends_with('=')), "a value is empty or ends with '='");
        let own = found.set_properties(pairs);
        found.note_automatic(line, &own);
        return Ok(());
    }
    let section = found.section(section);
    let named =
        |id: &str| found.find(id).filter(|block| block.parent().map(Node::id) == Some(section));
    // Release 0.1.0 imported defaults with that suffix.
    let known = named(id).or_else(|| named(&format!("{id}-{kind}"))).map(Node::id);
    // The cluster's own defaults would take precedence over a second block.
    let own = found
        .plain_block(section, kind)
        .filter(|own| id == usual && !has_rule && !found.is_new(*own));
    let block = match known.or(own) {
        Some(block) => block,
        None => found.define(section, kind, id)?,
    };
    if has_rule {
        let old = found.doc.node(block).child("rule").map(Node::id);
        ensure!(
            old.is_some() || found.doc.node(block).child("nvpair").is_none(),
            "the rule would also restrict the existing options of {id}; use a separate id"
        );
        old.into_iter().for_each(|old| found.doc.detach(old));
        let rule = rules::read(found, words, block)?;
        let first = found.doc.node(block).child("nvpair").map(Node::id);
        found.move_to(block, rule, first);
    }
    found.mark_changed(block);
    found.fill(block, &words.pairs()?)
}
