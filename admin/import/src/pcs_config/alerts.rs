//! Alerts and their recipients in pcs output.

use anyhow::{Context, ensure};
use cib_xml::NodeId;

use super::blocks::block;
use super::lines::Line;
use crate::state::ImportState;
use crate::words::shown;

pub(super) fn read(found: &mut ImportState, line: &Line) -> anyhow::Result<()> {
    let section = found.section("alerts");
    element(found, section, "alert", line)
}

/// An alert or one of its recipients: `KIND: ID (NAME=VALUE)`, or with `NAME: VALUE` below.
fn element(found: &mut ImportState, parent: NodeId, kind: &str, line: &Line) -> anyhow::Result<()> {
    let (label, text) = line.split();
    if !label.eq_ignore_ascii_case(kind) {
        return Err(line.unexpected());
    }

    let (id, target) = text.split_once(" (").unwrap_or((text, ""));
    let new = found.define(parent, kind, id)?;
    let mut own = Vec::new();
    if !target.is_empty() {
        let pair = target.strip_suffix(')');
        own.push(pair.with_context(|| format!("'({}' is not closed", shown(target)))?.to_owned());
    }

    let mut recipients = Vec::new();
    for part in &line.inner {
        match part.split() {
            ("Options" | "Attributes", _) => block(found, new, "instance_attributes", part)?,
            ("Meta options" | "Meta Attributes", _) => block(found, new, "meta_attributes", part)?,
            (name @ ("Description" | "Path" | "Value"), value) => {
                part.leaf()?;
                own.push(format!("{}={value}", name.to_lowercase()));
            }
            ("Recipients", "") if kind == "alert" => recipients.extend(&part.inner),
            _ => return Err(part.unexpected()),
        }
    }

    found.set_written(new, &own)?;
    let required = if kind == "alert" { "path" } else { "value" };
    ensure!(found.doc.node(new).attr(required).is_some(), "{required} is missing");

    for recipient in recipients {
        element(found, new, "recipient", recipient)?;
    }
    Ok(())
}
