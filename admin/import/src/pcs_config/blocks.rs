//! Name-value pairs in pcs output: of resources, alerts, defaults and the cluster.

use anyhow::{bail, ensure};
use cib_xml::NodeId;

use super::lines::{Line, distinct, nvpairs, words};
use super::{attributes, each, rules};
use crate::state::ImportState;
use crate::words::{is_pair, shown};

/// Adds `LABEL: NAME=VALUE …`, or `LABEL: ID` with the pairs on nested lines, as a block of this kind.
pub(super) fn block(
    found: &mut ImportState,
    parent: NodeId,
    kind: &str,
    line: &Line,
) -> anyhow::Result<()> {
    let mut pairs = words(line.split().1)?;
    let mut id = None;
    let mut options = Vec::new();
    if pairs.first().is_some_and(|word| !is_pair(word)) {
        id = Some(pairs.remove(0));
        options.extend(pairs.pop_if(|word| word.starts_with("score=")));
    }

    for inner in &line.inner {
        ensure!(!rules::is_rule(inner), "line {}: rules are not supported here", inner.number);
        pairs.extend(nvpairs(inner.leaf()?)?);
    }
    let pairs = distinct(&pairs)?;

    let Some(mut id) = id else { return found.pairs(parent, kind, &pairs) };
    if found.find(&id).is_some() {
        id = found.free_id(&id);
    }
    let block = found.element(parent, kind, &[("id", &id)]);
    found.set_written(block, &options)?;
    found.fill(block, &pairs)
}

/// `NAME: VALUE`, or pairs of the form `NAME=VALUE`.
pub(super) fn settings(line: &Line) -> anyhow::Result<Vec<String>> {
    let text = line.leaf()?;
    let (name, value) = line.split();
    if !value.is_empty() && !name.contains('=') {
        ensure!(!name.contains(' '), "'{}' is not the name of an option", shown(name));
        return Ok(vec![format!("{name}={value}")]);
    }

    let pairs = nvpairs(text)?;
    if pairs.is_empty() || pairs.iter().any(|pair| pair.ends_with('=')) {
        bail!("the value is missing");
    }
    Ok(pairs)
}

pub(super) fn properties(found: &mut ImportState, section: &Line) {
    let mut automatic = Vec::new();
    each(found, &section.inner, |found, line| {
        automatic.extend(found.set_properties(settings(line)?));
        Ok(())
    });
    found.note_automatic(section.number, &automatic);
}

/// A block of defaults, or a single default: until 0.10.6, pcs prints no blocks.
pub(super) fn defaults(found: &mut ImportState, section: &str, line: &Line) -> anyhow::Result<()> {
    let parent = found.section(section);
    if line.label() != "Meta Attrs" {
        return found.update(parent, "meta_attributes", &settings(line)?);
    }

    let rest = line.split().1;
    let (id, options) = rest.split_once(' ').unwrap_or((rest, ""));
    let block = found.define(parent, "meta_attributes", id)?;
    found.set_written(block, &attributes(options)?)?;

    let mut pairs = Vec::new();
    for inner in &line.inner {
        if rules::is_rule(inner) {
            rules::read(found, block, inner)?;
        } else {
            pairs.extend(nvpairs(inner.leaf()?)?);
        }
    }
    found.fill(block, &distinct(&pairs)?)
}
