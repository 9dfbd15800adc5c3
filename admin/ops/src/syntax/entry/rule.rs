//! Rules as text, in `pcs` syntax:
//!
//! ```text
//! [score=S] [role=R] EXPRESSION
//! EXPRESSION: CONDITION and|or CONDITION …        ( EXPRESSION )
//! CONDITION:  defined ATTRIBUTE                   not_defined ATTRIBUTE
//!             ATTRIBUTE lt|gt|lte|gte|eq|ne VALUE ATTRIBUTE lt:number VALUE
//!             date lt|gt DATE                     date in_range DATE to DATE
//!             date in_range DATE to duration hours=2
//!             date-spec hours=9-17 weekdays=1-5
//!             resource CLASS:PROVIDER:NAME        op NAME [interval=10s]
//! ```

use std::iter::Peekable;
use std::slice::Iter;

use anyhow::{Context, bail, ensure};
use cib_xml::{Doc, Node, NodeId};

/// Maximum nesting depth of expressions.
const DEPTH_MAX: u32 = 16;
const COMPARISONS: [&str; 6] = ["lt", "gt", "lte", "gte", "eq", "ne"];
const USAGE: &str = "a rule consists of conditions such as 'pingd lt 1', 'defined pingd', 'date gt \
    2026-12-31' and 'date-spec hours=9-17', joined by 'and' or 'or'";

type Words<'a> = Peekable<Iter<'a, String>>;

/// Parses a rule's tokens into its element.
pub(super) fn parse(doc: &mut Doc, rule: NodeId, words: &[String]) -> anyhow::Result<()> {
    let mut words = words.iter().peekable();
    let is_option = |word: &&String| {
        ["score=", "score-attribute=", "role="].iter().any(|name| word.starts_with(name))
    };
    while let Some(option) = words.next_if(is_option) {
        let (name, value) = option.split_once('=').unwrap_or_default();
        doc.set_attr(rule, name, value);
    }
    alternatives(doc, rule, &mut words, 0)?;
    match words.next() {
        None => Ok(()),
        Some(word) => bail!("'{word}' is not expected here; {USAGE}"),
    }
}

/// Parses conditions joined by `or` into a rule element. `and` binds more tightly.
fn alternatives(
    doc: &mut Doc,
    rule: NodeId,
    words: &mut Words<'_>,
    depth: u32,
) -> anyhow::Result<()> {
    ensure!(depth < DEPTH_MAX, "parentheses in the rule are nested too deeply");
    let mut groups = vec![vec![condition(doc, words, depth)?]];
    while let Some(word) = words.next_if(|word| matches!(word.as_str(), "and" | "or")) {
        if word == "or" {
            groups.push(Vec::new());
        }
        let next = condition(doc, words, depth)?;
        groups.last_mut().into_iter().for_each(|group| group.push(next));
    }
    let is_all = groups.len() == 1;
    if groups.iter().map(Vec::len).sum::<usize>() > 1 {
        doc.set_attr(rule, "boolean-op", if is_all { "and" } else { "or" });
    }
    for group in groups {
        let inner = match is_all || group.len() == 1 {
            true => rule,
            false => {
                let inner = doc.append_element(rule, "rule");
                doc.set_attr(inner, "boolean-op", "and");
                inner
            }
        };
        group.into_iter().for_each(|condition| doc.attach(inner, condition, None));
    }
    Ok(())
}

/// Parses a condition into a detached element.
fn condition(doc: &mut Doc, words: &mut Words<'_>, depth: u32) -> anyhow::Result<NodeId> {
    let mut next = || words.next().map(String::as_str).context(USAGE);
    let mut element = |name: &str, attributes: &[(&str, &str)]| {
        let mut new = Doc::new(name);
        let root = new.root_id();
        attributes.iter().for_each(|(name, value)| new.set_attr(root, name, value));
        doc.copy_detached(new.root())
    };
    match next()? {
        "(" => {
            let inner = element("rule", &[]);
            alternatives(doc, inner, words, depth + 1)?;
            let end = words.next();
            ensure!(end.is_some_and(|word| word == ")"), "a ')' is missing in the rule");
            Ok(inner)
        }
        operation @ ("defined" | "not_defined") => {
            Ok(element("expression", &[("attribute", next()?), ("operation", operation)]))
        }
        "date" => match next()? {
            "lt" => Ok(element("date_expression", &[("operation", "lt"), ("end", next()?)])),
            "gt" => Ok(element("date_expression", &[("operation", "gt"), ("start", next()?)])),
            "in_range" => {
                let start = next()?;
                ensure!(
                    next()? == "to",
                    "a date range must have the form 'date in_range DATE to DATE'"
                );
                let (range, end) = (("operation", "in_range"), next()?);
                if end != "duration" {
                    return Ok(element(
                        "date_expression",
                        &[range, ("start", start), ("end", end)],
                    ));
                }
                let period = element("date_expression", &[range, ("start", start)]);
                fields(doc, period, "duration", words)?;
                Ok(period)
            }
            other => bail!("'date {other}' is not a condition; {USAGE}"),
        },
        "date-spec" => {
            let date = element("date_expression", &[("operation", "date_spec")]);
            fields(doc, date, "date_spec", words)?;
            Ok(date)
        }
        "resource" => {
            let agent = next()?;
            let parts: Vec<&str> = agent.split(':').collect();
            let names: &[&str] = match parts.len() {
                3 => &["class", "provider", "type"],
                2 => &["class", "type"],
                _ => bail!("'{agent}' is not of the form CLASS:PROVIDER:NAME; parts may be empty"),
            };
            let given = names.iter().copied().zip(parts).filter(|(_, part)| !part.is_empty());
            Ok(element("rsc_expression", &given.collect::<Vec<_>>()))
        }
        "op" => {
            let name = ("name", next()?);
            let interval = words.next_if(|word| word.starts_with("interval="));
            let interval = interval.and_then(|word| word.split_once('='));
            let all: Vec<(&str, &str)> = [name].into_iter().chain(interval).collect();
            Ok(element("op_expression", &all))
        }
        attribute => {
            let comparison = next()?;
            let (operation, kind) = comparison.split_once(':').unwrap_or((comparison, ""));
            let is_known = COMPARISONS.contains(&operation)
                && matches!(kind, "" | "string" | "integer" | "number" | "version");
            ensure!(is_known, "'{attribute} {comparison}' is not a condition; {USAGE}");
            let value = next()?;
            let kind = Some(("type", kind)).filter(|(_, kind)| !kind.is_empty());
            let all = [("attribute", attribute), ("operation", operation)].into_iter();
            let all: Vec<(&str, &str)> = all.chain(kind).chain([("value", value)]).collect();
            Ok(element("expression", &all))
        }
    }
}

/// Parses the following `NAME=VALUE` tokens as attributes of a new element.
fn fields(doc: &mut Doc, at: NodeId, name: &str, words: &mut Words<'_>) -> anyhow::Result<()> {
    let element = doc.append_element(at, name);
    while let Some((field, value)) = words.peek().and_then(|word| word.split_once('=')) {
        doc.set_attr(element, field, value);
        words.next();
    }
    let has_fields = doc.node(element).attrs().next().is_some();
    ensure!(has_fields, "a date needs fields such as hours=9-17 or weekdays=1-5");
    Ok(())
}

/// Formats a rule as tokens. An invalid rule does not round-trip.
pub(super) fn words(rule: Node<'_>) -> Vec<String> {
    let options = ["score", "score-attribute", "role"];
    let options = options.iter().filter_map(|name| Some(format!("{name}={}", rule.attr(name)?)));
    let mut words: Vec<String> = options.collect();
    expression(rule, 0, &mut words);
    words
}

fn expression(rule: Node<'_>, depth: u32, words: &mut Vec<String>) {
    let joint = rule.attr("boolean-op").unwrap_or("and");
    for (at, condition) in rule.children().enumerate() {
        if at > 0 {
            words.push(joint.to_owned());
        }
        let mut say = |text: &[&str]| words.extend(text.iter().map(|word| (*word).to_owned()));
        let attr = |name: &str| condition.attr(name).unwrap_or_default();
        let fields = |name: &str| -> Vec<String> {
            let fields = condition.child(name).into_iter().flat_map(|element| element.attrs());
            let fields = fields.filter(|(name, _)| *name != "id");
            fields.map(|(name, value)| format!("{name}={value}")).collect()
        };
        match (condition.name(), attr("operation")) {
            ("rule", _) if depth < DEPTH_MAX => {
                words.push("(".to_owned());
                expression(condition, depth + 1, words);
                words.push(")".to_owned());
            }
            ("expression", operation @ ("defined" | "not_defined")) => {
                say(&[operation, attr("attribute")]);
            }
            ("expression", operation) => {
                let kind = condition.attr("type").map(|kind| format!(":{kind}"));
                let operation = format!("{operation}{}", kind.unwrap_or_default());
                say(&[attr("attribute"), &operation, attr("value")]);
            }
            ("date_expression", "lt") => say(&["date", "lt", attr("end")]),
            ("date_expression", "gt") => say(&["date", "gt", attr("start")]),
            ("date_expression", "date_spec") => {
                say(&["date-spec"]);
                words.extend(fields("date_spec"));
            }
            ("date_expression", _) => {
                say(&["date", "in_range", attr("start"), "to"]);
                match condition.attr("end") {
                    Some(end) => words.push(end.to_owned()),
                    None => {
                        words.push("duration".to_owned());
                        words.extend(fields("duration"));
                    }
                }
            }
            ("rsc_expression", _) => {
                let agent = format!("{}:{}:{}", attr("class"), attr("provider"), attr("type"));
                say(&["resource", &agent]);
            }
            ("op_expression", _) => {
                say(&["op", attr("name")]);
                words.extend(condition.attr("interval").map(|every| format!("interval={every}")));
            }
            _ => {}
        }
    }
}
