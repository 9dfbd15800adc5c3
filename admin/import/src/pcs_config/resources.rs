//! Resources and their children in pcs output.

use admin_base::agents::Agent;
use anyhow::{Context, bail, ensure};
use cib_xml::NodeId;

use super::blocks::block;
use super::lines::{Line, distinct, pairs, words};
use super::{attribute, attributes};
use crate::agents::Operations;
use crate::pcs;
use crate::state::ImportState;
use crate::words::{Words, value_of};

pub(super) fn read(found: &mut ImportState, line: &Line) -> anyhow::Result<()> {
    resource(found, line).map(drop)
}

/// Imports `KIND: ID (ABOUT)` with its children. Returns the id.
fn resource<'a>(found: &mut ImportState, line: &'a Line) -> anyhow::Result<&'a str> {
    let (kind, text) = line.split();
    let (id, about) = match text.split_once(" (") {
        Some((id, about)) => {
            (id.trim_end(), pairs(about.strip_suffix(')').context("unclosed bracket")?)?)
        }
        None => (text, Vec::new()),
    };

    let mut members = Vec::new();
    let mut container = Vec::new();
    let mut parts = Vec::new();
    for part in &line.inner {
        let place = || format!("line {}", part.number);
        match part.split().0 {
            "Resource" | "Group" => members.push(resource(found, part).with_context(place)?),
            "Docker" | "Podman" | "Network" | "Port Mapping" | "Storage Mapping"
                if kind == "Bundle" =>
            {
                container.extend(container_words(found, id, part).with_context(place)?);
            }
            _ => parts.push(part),
        }
    }

    let element = match kind {
        "Resource" => found.with_agent("primitive", id, &agent(&about)?)?,
        "Group" => found.entry("resources", "group", id)?,
        "Clone" | "Master" => found.entry("resources", "clone", id)?,
        "Bundle" => pcs::bundle(found, id, &mut Words::new(&container))?,
        _ => bail!("this is not a resource"),
    };
    found.set_written(element, &about)?;

    for part in parts {
        add_part(found, element, part).with_context(|| format!("line {}", part.number))?;
    }
    // pcs 0.9 has no promotable clones, but this element.
    if kind == "Master" {
        found.update(element, "meta_attributes", &["promotable=true".to_owned()])?;
    }
    if !members.is_empty() || matches!(kind, "Group" | "Clone" | "Master") {
        found.enclose(element, &members)?;
    }
    Ok(id)
}

fn agent(about: &[String]) -> anyhow::Result<Agent> {
    let (Some(class), Some(name)) = (value_of(about, "class"), value_of(about, "type")) else {
        bail!("the resource has no agent")
    };
    let provider = value_of(about, "provider").map(str::to_owned);
    Ok(Agent { class: class.to_owned(), provider, name: name.to_owned() })
}

/// Adds a nested line other than a member. Each kind of block may occur several times.
fn add_part(found: &mut ImportState, element: NodeId, part: &Line) -> anyhow::Result<()> {
    match part.split() {
        ("Description", text) => {
            part.leaf()?;
            found.set_written(element, &[format!("description={text}")])
        }
        ("Attributes", _) => block(found, element, "instance_attributes", part),
        ("Meta Attrs" | "Meta Attributes", _) => block(found, element, "meta_attributes", part),
        ("Utilization", _) => block(found, element, "utilization", part),
        ("Operations", _) => {
            for (action, pairs) in operations(part)? {
                ensure!(!pairs.is_empty(), "the operation '{action}' has no options");
                found.operation(element, &action, &distinct(&pairs)?)?;
            }
            Ok(())
        }
        _ => bail!("'{}' is not supported here", part.shown()),
    }
}

/// Operations with their attributes: inline as `ACTION NAME=VALUE … (ID)`, or `ACTION: ID` with nested
/// attributes.
fn operations(line: &Line) -> anyhow::Result<Operations> {
    let mut all = Operations::new();
    add_inline(&mut all, line.split().1)?;

    for operation in &line.inner {
        let (action, id) = operation.split();
        // An editor may have reduced the indentation of the later inline operations.
        if action.contains(' ') {
            add_inline(&mut all, operation.leaf()?)?;
            continue;
        }

        let mut own = vec![format!("id={id}")];
        for line in &operation.inner {
            own.extend(attributes(line.leaf()?)?);
        }
        all.push((action.to_owned(), own));
    }
    Ok(all)
}

fn add_inline(all: &mut Operations, text: &str) -> anyhow::Result<()> {
    for word in words(text)? {
        let option = match bracketed(&word) {
            Some(id) => format!("id={id}"),
            None => match word.split_once('=') {
                Some((name, value)) => attribute(name, value),
                None => {
                    all.push((word, Vec::new()));
                    continue;
                }
            },
        };
        all.last_mut().context("an operation has no name")?.1.push(option);
    }
    Ok(())
}

fn bracketed(word: &str) -> Option<&str> {
    word.strip_prefix('(')?.strip_suffix(')')
}

/// Translates a bundle section to `pcs resource bundle create` arguments.
fn container_words(found: &mut ImportState, id: &str, line: &Line) -> anyhow::Result<Vec<String>> {
    let (kind, options) = line.split();
    let keywords = match kind {
        "Port Mapping" => return mappings("port-map", line),
        "Storage Mapping" => return mappings("storage-map", line),
        "Network" => vec!["network".to_owned()],
        engine => vec!["container".to_owned(), engine.to_lowercase()],
    };
    line.leaf()?;

    if options.contains("add-host=1") {
        found.notes.push(format!(
            "line {}: pcs shows add-host=1 even if it is false; check the bundle {id}",
            line.number
        ));
    }
    Ok([keywords, attributes(options)?].concat())
}

/// One mapping per nested line: `NAME=VALUE … (ID)`.
fn mappings(keyword: &str, line: &Line) -> anyhow::Result<Vec<String>> {
    ensure!(line.split().1.is_empty(), "a mapping needs a line of its own");

    let mut all = Vec::new();
    for mapping in &line.inner {
        let mut options = words(mapping.leaf()?)?;
        if let Some(last) = options.last_mut()
            && let Some(id) = bracketed(last)
        {
            *last = format!("id={id}");
        }
        all.push(keyword.to_owned());
        all.extend(distinct(&options)?);
    }
    Ok(all)
}
