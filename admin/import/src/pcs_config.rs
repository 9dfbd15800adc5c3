//! Reads `pcs config` output.
//!
//! The format changed for resources in pcs 0.10.14 and 0.11.3, for constraints in 0.11.6, and for alerts in
//! 0.11.10. Ids are preserved where present, except for those of single name-value pairs.
//!
//! A parser of a line must use all of its text and all of its nested lines, or fail. `Line::leaf` rejects
//! nested lines where none belong. A test inserts words and lines at every position to check this.

mod alerts;
mod blocks;
mod constraints;
mod layout;
mod lines;
mod resources;
mod rules;
#[cfg(test)]
mod tests;

use std::slice::from_ref;

use anyhow::{Context, anyhow, bail, ensure};
use common_text::command;
use lines::{Line, id_at_end, pairs};

use super::impact::Impact;
use super::pasted::is_command;
use super::state::{ImportState, role};
use super::words::shown;

const SECTIONS: [&str; 21] = [
    "Alerts",
    "Cluster Name",
    "Cluster Properties",
    "Colocation Constraints",
    "Colocation Set Constraints",
    "Corosync Nodes",
    "Fencing Levels",
    "Location Constraints",
    "Location Set Constraints",
    "Operations Defaults",
    "Order Constraints",
    "Order Set Constraints",
    "Ordering Constraints",
    "Pacemaker Nodes",
    "Quorum",
    "Resources",
    "Resources Defaults",
    "Stonith Devices",
    "Tags",
    "Ticket Constraints",
    "Ticket Set Constraints",
];
/// The labels of resources. They are the top level in the output of `pcs resource config`.
const RESOURCES: [&str; 5] = ["Bundle", "Clone", "Group", "Master", "Resource"];
/// Placeholders for empty sections.
const EMPTY: [&str; 3] = ["No alerts defined", "No defaults set", "No tags defined"];
/// Boolean attributes, which pcs prints as 1 and 0.
const SWITCHES: [&str; 6] =
    ["add-host", "enabled", "record-pending", "require-all", "sequential", "symmetrical"];

/// Whether a line is unique to this format.
pub(super) fn is_mark(line: &str) -> bool {
    let line = layout::plain(line);
    let Some((label, _)) = line.split_once(':') else { return false };
    SECTIONS.contains(&label) || RESOURCES.contains(&label)
}

pub(super) fn read(found: &mut ImportState, text: &str) -> anyhow::Result<()> {
    for section in layout::parse(text, &mut found.notes)? {
        import_section(found, &section);
    }
    Ok(())
}

fn import_section(found: &mut ImportState, section: &Line) {
    let label = section.split().0;
    if RESOURCES.contains(&label) {
        return each(found, from_ref(section), resources::read);
    }

    let statements = &section.inner;
    match label {
        "Cluster Name" => each(found, statements, |_, line| Err(line.unexpected())),
        "Corosync Nodes" | "Pacemaker Nodes" => each(found, statements, nodes),
        "Resources" | "Stonith Devices" => each(found, statements, resources::read),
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
        "Alerts" => each(found, statements, alerts::read),
        "Resources Defaults" => {
            each(found, statements, |found, line| blocks::defaults(found, "rsc_defaults", line));
        }
        "Operations Defaults" => {
            each(found, statements, |found, line| blocks::defaults(found, "op_defaults", line));
        }
        "Cluster Properties" => blocks::properties(found, section),
        "Tags" => each(found, statements, tag),
        "Quorum" => each(found, statements, quorum),
        _ => return warn_unknown(found, section),
    }
    check_heading(found, section);
}

/// Accounts for the text after the colon of a section's heading.
fn check_heading(found: &mut ImportState, section: &Line) {
    match section.split() {
        (_, "") | ("Cluster Properties", "cib-bootstrap-options") => {}
        ("Cluster Name", name) if !name.contains(' ') => {
            // This only compares the name: the cluster keeps its own.
            if found.info.is_some() {
                let differing = found.set_properties(vec![format!("cluster-name={name}")]);
                found.note_automatic(section.number, &differing);
            }
        }
        (label, text) => {
            let words: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
            let why = anyhow!("'pcs config' prints no such text after '{label}:'");
            let impact = match section.is_constraint_section() {
                true => Impact::Placement,
                false => impact_of_text(text),
            };
            found.warn_skipped(section.number, &words[..words.len().min(4)], &why, impact);
        }
    }
}

fn warn_unknown(found: &mut ImportState, section: &Line) {
    let why = match section.last_number() {
        last if last > section.number => {
            anyhow!("the section is unknown or not supported; it extends to line {last}")
        }
        _ => anyhow!("'pcs config' has no such line"),
    };
    warn_skipped(found, section, &why);
}

/// Imports statements, each atomically.
fn each(
    found: &mut ImportState,
    statements: &[Line],
    mut read: impl FnMut(&mut ImportState, &Line) -> anyhow::Result<()>,
) {
    for line in statements {
        if EMPTY.contains(&line.text.as_str()) && line.inner.is_empty() {
            continue;
        }
        if let Err(error) = found.whole(line.number, |found| read(found, line)) {
            warn_skipped(found, line, &error);
        }
    }
}

fn warn_skipped(found: &mut ImportState, line: &Line, why: &anyhow::Error) {
    let begin: Vec<String> = line.text.split_whitespace().take(4).map(str::to_owned).collect();
    found.warn_skipped(line.number, &begin, why, impact(line));
}

/// What is lost if a line is skipped with its nested lines.
fn impact(line: &Line) -> Impact {
    if line.is_constraint && !is_command(&line.text) {
        return Impact::Placement;
    }
    line.inner.iter().map(impact).fold(impact_of_text(&line.text), Impact::max)
}

fn impact_of_text(text: &str) -> Impact {
    const PLACING: [&str; 8] =
        ["Bundle:", "Clone:", "Constraints:", "Group:", "Master:", "avoids", "prefers", "then"];

    let words: Vec<&str> = text.split_whitespace().collect();
    match words.iter().any(|word| PLACING.contains(word)) {
        true => Impact::Placement,
        false => Impact::of_options(&words),
    }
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

/// Parses text that contains only attributes.
fn attributes(text: &str) -> anyhow::Result<Vec<String>> {
    let pairs = pairs(text)?;
    let pairs = pairs.iter().filter_map(|pair| pair.split_once('='));
    Ok(pairs.map(|(name, value)| attribute(name, value)).collect())
}

/// Names of nodes, which are compared with the cluster's.
fn nodes(found: &mut ImportState, line: &Line) -> anyhow::Result<()> {
    found.nodes.extend(line.leaf()?.split_whitespace().map(str::to_owned));
    Ok(())
}

fn tag(found: &mut ImportState, line: &Line) -> anyhow::Result<()> {
    let mut members = Vec::new();
    for member in &line.inner {
        members.extend(member.leaf()?.split_whitespace());
    }
    found.tag(&line.text, &members)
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
        ("Target" | "Target (node)" | "Node", None) => vec![("target", target)],
        _ => bail!("'{}' is not a target", shown(kind)),
    };

    ensure!(!line.inner.is_empty(), "the target has no levels");
    for level in &line.inner {
        let (text, id) = id_at_end(level.leaf()?);
        let text = text.strip_prefix("Level ").unwrap_or(text);
        let parts = text.split_once(" - ").or_else(|| text.split_once(": "));
        let (index, devices) =
            parts.with_context(|| format!("line {}: invalid fencing level", level.number))?;
        found.level(id, &target, index, &devices.replace(' ', ","))?;
    }
    Ok(())
}

/// Settings that belong in `corosync.conf`.
fn quorum(_: &mut ImportState, line: &Line) -> anyhow::Result<()> {
    let nested = |line: &Line| -> anyhow::Result<Vec<String>> {
        let settings = line.inner.iter().map(blocks::settings);
        Ok(settings.collect::<anyhow::Result<Vec<_>>>()?.concat())
    };

    match line.split() {
        ("Options", "") if line.inner.is_empty() => return Ok(()),
        ("Options", "") => {
            bail!("set {} in the section 'quorum' of corosync.conf", nested(line)?.join(" "));
        }
        ("Device", "") => {}
        _ => return Err(line.unexpected()),
    }

    let mut device = Vec::new();
    for part in &line.inner {
        match part.split() {
            ("Model", model) => device.extend(["model".to_owned(), model.to_owned()]),
            ("Heuristics", "") => device.push("heuristics".to_owned()),
            _ => device.extend(blocks::settings(part)?),
        }
        device.extend(nested(part)?);
    }
    bail!("add the witness with {}", command!("systole quorum device add").with(device))
}
