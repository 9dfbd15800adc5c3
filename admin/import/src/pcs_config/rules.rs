//! Rules in pcs output: one line per condition.

use admin_ops::syntax::entry;
use anyhow::{bail, ensure};
use cib_xml::{Node, NodeId};

use super::attributes;
use super::lines::{Line, id_at_end, value};
use crate::state::ImportState;
use crate::words::{COMPARISONS, TYPES};

/// Whether a line begins a rule: `Rule: …`, or `Rule (expired): …`.
pub(super) fn is_rule(line: &Line) -> bool {
    line.label() == "Rule"
}

/// Adds a rule to an element.
pub(super) fn read(found: &mut ImportState, parent: NodeId, line: &Line) -> anyhow::Result<()> {
    ensure!(is_rule(line), "line {}: '{}' is not a rule", line.number, line.text);
    let (options, id) = id_at_end(line.split().1);
    let (options, id) = (attributes(options)?, found.id(parent, id, "rule"));
    found.ensure_new(&id)?;
    let rule = found.element(parent, "rule", &[("id", &id)]);
    found.set_written(rule, &options)?;
    for part in &line.inner {
        match is_rule(part) {
            true => read(found, rule, part)?,
            false => condition(found, rule, part)?,
        }
    }
    Ok(())
}

fn condition(found: &mut ImportState, rule: NodeId, line: &Line) -> anyhow::Result<()> {
    let ("Expression", text) = line.split() else {
        bail!("line {}: '{}' is not a condition", line.number, line.text);
    };
    let (text, id) = id_at_end(text);
    // Fields of a date have a line and an id of their own.
    let (fields, fields_id) = match &line.inner[..] {
        [] => ("", ""),
        [fields] if matches!(fields.split().0, "Date Spec" | "Duration") => {
            fields.leaf()?;
            id_at_end(fields.split().1)
        }
        [other] | [_, other, ..] => return Err(other.unexpected()),
    };
    let mut words = words(text)?;
    words.extend(attributes(fields)?);
    let mut condition = entry::condition(&words)?;
    let (root, inner) = (condition.root_id(), condition.root().children().next().map(Node::id));
    let id = found.id(rule, id, "expression");
    condition.set_attr(root, "id", &id);
    ensure!(inner.is_some() || line.inner.is_empty(), "line {}: this is no date", line.number);
    if let Some(inner) = inner {
        let own = format!("{id}-fields");
        condition.set_attr(inner, "id", if fields_id.is_empty() { &own } else { fields_id });
    }
    found.doc.append_copy(rule, condition.root());
    Ok(())
}

/// Translates a condition to the tokens that [`entry::condition`] expects.
fn words(text: &str) -> anyhow::Result<Vec<String>> {
    let parts: Vec<&str> = text.splitn(3, ' ').collect();
    let words = match parts[..] {
        // The fields follow.
        [""] => vec!["date-spec"],
        [attribute, how, rest] if attribute != "date" && COMPARISONS.contains(&how) => {
            // A type precedes the value.
            let (how, text) = match rest.split_once(' ').filter(|(kind, _)| TYPES.contains(kind)) {
                Some((kind, text)) => (format!("{how}:{kind}"), text),
                None => (how.to_owned(), rest),
            };
            return Ok(vec![attribute.to_owned(), how, value(attribute, text)?]);
        }
        _ => text.split_whitespace().collect(),
    };
    Ok(words.into_iter().map(str::to_owned).collect())
}
