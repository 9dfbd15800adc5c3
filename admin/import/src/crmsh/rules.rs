//! Rules and scores in the syntax of crm.

use anyhow::{Context, bail, ensure};
use cib_xml::NodeId;

use super::prefixes::{label, reference};
use crate::state::ImportState;
use crate::words::{COMPARISONS, Words, name_of, one_of, shown};

/// Converts a score such as `inf` to CIB syntax.
pub(super) fn score(word: &str) -> anyhow::Result<String> {
    let points = match &*word.strip_prefix(['-', '+']).unwrap_or(word).to_ascii_lowercase() {
        "inf" | "infinity" | "mandatory" => "INFINITY".to_owned(),
        "advisory" => "0".to_owned(),
        number => {
            let number = number.parse::<u32>().ok();
            number.with_context(|| format!("'{}' is not a score", shown(word)))?.to_string()
        }
    };
    Ok(if word.starts_with('-') { format!("-{points}") } else { points })
}

/// The words after `rule`: `[$id=ID] [$role=ROLE] [SCORE:] CONDITION [and|or CONDITION]...`
pub(super) fn read(
    found: &mut ImportState,
    words: &mut Words<'_>,
    parent: NodeId,
) -> anyhow::Result<NodeId> {
    if let Some(rule) = reference(found, words, parent, "rule")? {
        return Ok(rule);
    }
    let id = found.id(parent, words.prefixed("$id=").unwrap_or_default(), "rule");
    let rule = found.define(parent, "rule", &id)?;
    let role = words.prefixed("$role=").or_else(|| words.prefixed("role="));
    found.set(rule, &[("role", role.unwrap_or_default())]);
    let points = label(words).unwrap_or("inf");
    match score(points) {
        Ok(score) => found.set(rule, &[("score", &score)]),
        Err(_) => found.set(rule, &[("score-attribute", points)]),
    }
    let mut joint = None;
    for at in 0.. {
        condition(found, words, rule, at)?;
        let Some(next) = words.keyword(&["and", "or"]) else { break };
        ensure!(joint.replace(next).is_none_or(|last| last == next), "'and' and 'or' are mixed");
    }
    found.set(rule, &[("boolean-op", joint.unwrap_or("and"))]);
    Ok(rule)
}

fn condition(
    found: &mut ImportState,
    words: &mut Words<'_>,
    rule: NodeId,
    at: usize,
) -> anyhow::Result<()> {
    let id = found.id(rule, "", &at.to_string());
    if words.accept("date") {
        let element = found.element(rule, "date_expression", &[("id", &id)]);
        return date(found, words, element);
    }
    let element = found.element(rule, "expression", &[("id", &id)]);
    if let Some(operation) = words.keyword(&["defined", "not_defined"]) {
        found
            .set(element, &[("attribute", words.take("the attribute")?), ("operation", operation)]);
        return Ok(());
    }
    let (attribute, word) = (words.take("the condition")?, words.take("the comparison")?);
    let (kind, operation) = word.split_once(':').unwrap_or(("", word));
    let operation = one_of(operation, &COMPARISONS);
    let operation = operation.with_context(|| format!("'{}' is not a comparison", shown(word)))?;
    let value = words.take_if(|_| true).context("the value of the comparison is missing")?;
    // 'param{NAME}' compares with a parameter of the resource.
    let source = value.strip_suffix('}').and_then(|value| value.split_once('{'));
    let (source, value) = source.unwrap_or(("", value));
    found.set(
        element,
        &[
            ("attribute", attribute),
            ("operation", operation),
            ("type", kind),
            ("value-source", source),
        ],
    );
    found.doc.set_attr(element, "value", value);
    Ok(())
}

/// `lt DATE`, `gt DATE`, `in start=DATE end=DATE`, `in start=DATE FIELD=COUNT...` or `spec FIELD=RANGE...`
fn date(found: &mut ImportState, words: &mut Words<'_>, element: NodeId) -> anyhow::Result<()> {
    const FIELDS: [&str; 15] = [
        "start",
        "end",
        "years",
        "months",
        "weeks",
        "days",
        "hours",
        "minutes",
        "seconds",
        "monthdays",
        "weekdays",
        "yeardays",
        "yearsdays",
        "weekyears",
        "moon",
    ];
    let (operation, inner) = match words.take("the comparison")? {
        operation @ ("lt" | "gt") => {
            let limit = if operation == "lt" { "end" } else { "start" };
            found.set(element, &[("operation", operation), (limit, words.take("the date")?)]);
            return Ok(());
        }
        "in" | "in_range" => ("in_range", "duration"),
        "spec" | "date_spec" => ("date_spec", "date_spec"),
        other => bail!("'date {}' is not a condition", shown(other)),
    };
    found.set(element, &[("operation", operation)]);
    let all =
        words.take_while(|word| FIELDS.contains(&name_of(word))).into_iter().map(str::to_owned);
    let (own, fields): (Vec<String>, Vec<String>) =
        all.partition(|pair| FIELDS[..2].contains(&name_of(pair)));
    found.set_written(element, &own)?;
    if !fields.is_empty() {
        let inner = found.part(element, inner);
        found.set_written(inner, &fields)?;
    }
    Ok(())
}
