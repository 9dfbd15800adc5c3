//! Reads `pcs config` output.
//!
//! The format changed for resources in pcs 0.10.14 and 0.11.3, for constraints in 0.11.6, and for alerts in
//! 0.11.10. Ids are preserved where present.

mod constraints;
mod lines;
mod resources;
mod rules;
#[cfg(test)]
mod tests;

use std::slice::from_ref;

use admin_ops::text::for_shell;
use anyhow::{Context, bail};
use cib_xml::NodeId;
use lines::{Line, pairs};

use super::state::{ImportState, role};

/// Section headers that are always present, and resource lines from 'pcs resource config'.
const MARKS: [&str; 8] = [
    "Cluster Name",
    "Resources",
    "Stonith Devices",
    "Cluster Properties",
    "Resource",
    "Group",
    "Clone",
    "Bundle",
];
/// Placeholders for empty sections.
const EMPTY: [&str; 3] = ["No alerts defined", "No defaults set", "No tags defined"];
/// Boolean attributes, which pcs prints as 1 and 0.
const SWITCHES: [&str; 6] =
    ["add-host", "enabled", "record-pending", "require-all", "sequential", "symmetrical"];

/// Whether a line is unique to this format.
pub(super) fn is_mark(line: &str) -> bool {
    let name = line.trim().split_once(':').map(|(name, _)| name);
    name.is_some_and(|name| MARKS.contains(&name) || name.ends_with(" Constraints"))
}

pub(super) fn read(found: &mut ImportState, text: &str) -> anyhow::Result<()> {
    let sections = lines::lines(text, &mut found.notes)?;
    sections.iter().for_each(|section| import_section(found, section));
    Ok(())
}

fn import_section(found: &mut ImportState, section: &Line) {
    let statements = &section.inner;
    match section.split().0 {
        // The cluster keeps its name, and the next section has the same nodes.
        "Cluster Name" | "Corosync Nodes" => {}
        "Pacemaker Nodes" => {
            let names = statements.iter().flat_map(|line| line.text.split_whitespace());
            found.nodes.extend(names.map(str::to_owned));
        }
        "Resources" | "Stonith Devices" => each(found, statements, resources::read),
        // Output of 'pcs resource config'.
        "Resource" | "Group" | "Clone" | "Bundle" => {
            each(found, from_ref(section), resources::read);
        }
        "Fencing Levels" => each(found, statements, levels),
        "Location Constraints" => constraints::locations(found, statements),
        "Location Set Constraints" => each(found, statements, |_, _| constraints::no_set()),
        "Colocation Constraints" | "Colocation Set Constraints" => {
            constraints::relations(found, "rsc_colocation", statements);
        }
        "Ordering Constraints" | "Order Constraints" | "Order Set Constraints" => {
            constraints::relations(found, "rsc_order", statements);
        }
        "Ticket Constraints" | "Ticket Set Constraints" => {
            constraints::relations(found, "rsc_ticket", statements);
        }
        "Alerts" => each(found, statements, alert),
        "Resources Defaults" => {
            each(found, statements, |found, line| defaults(found, "rsc_defaults", line));
        }
        "Operations Defaults" => {
            each(found, statements, |found, line| defaults(found, "op_defaults", line));
        }
        "Cluster Properties" => each(found, statements, |found, line| {
            found.set_properties(vec![setting(line)?]);
            Ok(())
        }),
        "Tags" => each(found, statements, |found, line| {
            let members = line.inner.iter().flat_map(|line| line.text.split_whitespace());
            found.tag(&line.text, &members.collect::<Vec<_>>())
        }),
        "Quorum" => each(found, statements, quorum),
        _ => warn_skipped(found, section, "'pcs config' has no such section"),
    }
}

/// Imports statements, each atomically.
fn each(
    found: &mut ImportState,
    statements: &[Line],
    read: impl Fn(&mut ImportState, &Line) -> anyhow::Result<()>,
) {
    for line in statements.iter().filter(|line| !EMPTY.contains(&line.text.as_str())) {
        if let Err(error) = found.whole(line.number, |found| read(found, line)) {
            warn_skipped(found, line, &format!("{error:#}"));
        }
    }
}

fn warn_skipped(found: &mut ImportState, line: &Line, why: &str) {
    let begun = line.text.split_whitespace().take(4).collect::<Vec<_>>().join(" ");
    found.notes.push(format!("line {}: '{begun} …' is skipped: {why}", line.number));
}

/// Formats `NAME=VALUE` in CIB syntax.
fn attribute(name: &str, value: &str) -> String {
    let value = match value {
        "0" if SWITCHES.contains(&name) => "false",
        "1" if SWITCHES.contains(&name) => "true",
        value if name.ends_with("role") => role(value),
        value => value,
    };
    format!("{name}={value}")
}

/// Parses text that contains only attributes and ids.
fn attributes(text: &str) -> anyhow::Result<Vec<String>> {
    let pairs = pairs(text)?;
    let pairs = pairs.iter().filter_map(|pair| pair.split_once('='));
    Ok(pairs.map(|(name, value)| attribute(name, value)).collect())
}

/// Splits attributes into names and values.
fn split(attributes: &[String]) -> Vec<(&str, &str)> {
    attributes.iter().filter_map(|text| text.split_once('=')).collect()
}

/// A block's name-value pairs: inline, or one per nested line.
fn block(block: &Line) -> anyhow::Result<Vec<String>> {
    if let Some(rule) = block.inner.iter().find(|line| rules::is_rule(line)) {
        bail!("line {}: rules are not supported here", rule.number);
    }
    // Otherwise, this is the block's id.
    let own = Some(block.split().1).filter(|text| text.contains('='));
    let inner = block.inner.iter().map(|line| line.text.as_str());
    let all: Vec<Vec<String>> =
        own.into_iter().chain(inner).map(pairs).collect::<Result<_, _>>()?;
    Ok(all.concat())
}

/// `NAME: VALUE` or `NAME=VALUE`.
fn setting(line: &Line) -> anyhow::Result<String> {
    match line.split() {
        (name, value) if !value.is_empty() && !name.contains('=') => Ok(format!("{name}={value}")),
        _ => {
            let found = pairs(&line.text)?.into_iter().next().filter(|pair| !pair.ends_with('='));
            found.context("the value is missing")
        }
    }
}

/// The levels of one target.
fn levels(found: &mut ImportState, line: &Line) -> anyhow::Result<()> {
    let (kind, target) = line.split();
    // Until pcs 0.10.10, a pattern looks like a name.
    let is_name = |c: char| c.is_alphanumeric() || "-_.".contains(c);
    let target = match (kind, target.split_once('=')) {
        ("Target (regexp)", _) => vec![("target-pattern", target)],
        ("Target" | "Target (attribute)", Some((name, value))) => {
            vec![("target-attribute", name), ("target-value", value)]
        }
        ("Target", None) if !target.chars().all(is_name) => vec![("target-pattern", target)],
        ("Target" | "Target (node)", None) => vec![("target", target)],
        _ => bail!("'{kind}' is not a target"),
    };
    for level in &line.inner {
        let text = level.text.strip_prefix("Level ").unwrap_or(&level.text);
        let parts = text.split_once(" - ").or_else(|| text.split_once(": "));
        let (index, devices) =
            parts.with_context(|| format!("line {}: invalid fencing level", level.number))?;
        found.level("", &target, index, &devices.replace(' ', ","))?;
    }
    Ok(())
}

/// An alert with its recipients.
fn alert(found: &mut ImportState, line: &Line) -> anyhow::Result<()> {
    let section = found.section("alerts");
    let alert = agent(found, section, ["alert", "path"], line)?;
    let recipients = line.inner.iter().filter(|part| part.split().0 == "Recipients");
    for recipient in recipients.flat_map(|part| &part.inner) {
        agent(found, alert, ["recipient", "value"], recipient)?;
    }
    Ok(())
}

/// An alert or one of its recipients: `KIND: ID (NAME=VALUE)`, or with `NAME: VALUE` below.
fn agent(
    found: &mut ImportState,
    parent: NodeId,
    [element, name]: [&str; 2],
    line: &Line,
) -> anyhow::Result<NodeId> {
    let below = |kind: &str| {
        let part =
            line.inner.iter().map(Line::split).find(|part| part.0.eq_ignore_ascii_case(kind));
        part.map(|(_, text)| text)
    };
    let (id, value) = line.split().1.split_once(" (").unwrap_or((line.split().1, ""));
    let value = value.strip_prefix(name).and_then(|text| text.strip_prefix('=')?.strip_suffix(')'));
    let value = value.or_else(|| below(name)).with_context(|| format!("{name} is missing"))?;
    let new = found.define(parent, element, id)?;
    found.set(new, &[(name, value), ("description", below("description").unwrap_or_default())]);
    for part in &line.inner {
        match part.split().0 {
            "Options" | "Attributes" => {
                found.pairs(new, "instance_attributes", &block(part)?)?;
            }
            "Meta options" | "Meta Attributes" => {
                found.pairs(new, "meta_attributes", &block(part)?)?;
            }
            "Description" | "Path" | "Value" | "Recipients" => {}
            _ => bail!("line {}: '{}' is not supported here", part.number, part.text),
        }
    }
    Ok(new)
}

/// A block of defaults, or a single default: until 0.10.6, pcs prints no blocks.
fn defaults(found: &mut ImportState, section: &str, line: &Line) -> anyhow::Result<()> {
    let parent = found.section(section);
    let (kind, rest) = line.split();
    if !kind.starts_with("Meta Attrs") {
        return found.update(parent, "meta_attributes", &[setting(line)?]);
    }
    let (id, options) = rest.split_once(' ').unwrap_or((rest, ""));
    let block = found.define(parent, "meta_attributes", id)?;
    found.set(block, &split(&attributes(options)?));
    let (conditions, values): (Vec<&Line>, Vec<&Line>) =
        line.inner.iter().partition(|line| rules::is_rule(line));
    conditions.into_iter().try_for_each(|rule| rules::read(found, block, rule))?;
    values.into_iter().try_for_each(|value| found.fill(block, &pairs(&value.text)?))
}

/// Settings that belong in `corosync.conf`.
fn quorum(_: &mut ImportState, line: &Line) -> anyhow::Result<()> {
    let settings = |line: &Line| line.inner.iter().map(setting).collect::<anyhow::Result<Vec<_>>>();
    if line.split().0 != "Device" {
        return match settings(line)? {
            none if none.is_empty() => Ok(()),
            some => bail!("set {} in the section 'quorum' of corosync.conf", some.join(" ")),
        };
    }
    let mut device = Vec::new();
    for part in &line.inner {
        match part.split() {
            ("Model", model) => device.extend(["model".to_owned(), model.to_owned()]),
            ("Heuristics", _) => device.push("heuristics".to_owned()),
            _ => device.push(setting(part)?),
        }
        device.extend(settings(part)?);
    }
    bail!("add the witness with 'systole quorum device add {}'", for_shell(&device))
}
