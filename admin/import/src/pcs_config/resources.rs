//! Resources and their children in pcs output.

use admin_base::agents::Agent;
use anyhow::{Context, bail};

use super::lines::{Line, pairs, words};
use super::{attributes, block};
use crate::pcs;
use crate::state::{ImportState, Parts};
use crate::words::Words;

pub(super) fn read(found: &mut ImportState, line: &Line) -> anyhow::Result<()> {
    resource(found, line).map(drop)
}

/// Imports `KIND: ID (ABOUT)` with its children. Returns the id.
fn resource<'a>(found: &mut ImportState, line: &'a Line) -> anyhow::Result<&'a str> {
    let (kind, text) = line.split();
    let (id, about) = match text.split_once(" (") {
        Some((id, about)) => (id, pairs(about.strip_suffix(')').unwrap_or(about))?),
        None => (text, Vec::new()),
    };
    let about = |name: &str| {
        let mut all = about.iter().filter_map(|pair| pair.split_once('='));
        all.find(|(known, _)| *known == name).map(|(_, value)| value)
    };
    let mut description = about("description").unwrap_or_default();
    let (mut parts, mut members, mut container) = (Parts::default(), Vec::new(), Vec::new());
    for part in &line.inner {
        let place = || format!("line {}", part.number);
        match part.split() {
            ("Resource" | "Group", _) => {
                members.push(resource(found, part).with_context(place)?);
            }
            ("Description", text) => description = text,
            ("Attributes", _) if kind == "Resource" => {
                parts.params = block(part).with_context(place)?;
            }
            ("Meta Attrs" | "Meta Attributes", _) => {
                parts.meta = block(part).with_context(place)?;
            }
            ("Utilization", _) => parts.utilization = block(part).with_context(place)?,
            ("Operations", _) => parts.operations = operations(part).with_context(place)?,
            (part_kind, options) if kind == "Bundle" => {
                let words = container_words(found, id, part_kind, options, part);
                container.extend(words.with_context(place)?);
            }
            (other, _) => bail!("line {}: '{other}' is not supported here", part.number),
        }
    }
    let element = match kind {
        "Resource" => {
            let (class, name) = (about("class"), about("type"));
            let (Some(class), Some(name)) = (class, name) else {
                bail!("the resource has no agent")
            };
            let provider = about("provider").map(str::to_owned);
            let agent = Agent { class: class.to_owned(), provider, name: name.to_owned() };
            found.with_agent("primitive", id, &agent)?
        }
        "Group" | "Clone" => found.entry("resources", &kind.to_lowercase(), id)?,
        "Bundle" => {
            container.push("meta".to_owned());
            container.append(&mut parts.meta);
            pcs::bundle(found, id, &mut Words::new(&container))?
        }
        _ => bail!("'{kind}' is not a resource type"),
    };
    found.parts(element, &parts)?;
    if !members.is_empty() || matches!(kind, "Group" | "Clone") {
        found.enclose(element, &members)?;
    }
    found.set(element, &[("description", description)]);
    Ok(id)
}

/// Operations with their attributes: inline as `ACTION NAME=VALUE … (ID)`, or `ACTION: ID` with nested
/// attributes.
fn operations(line: &Line) -> anyhow::Result<Vec<(String, Vec<String>)>> {
    let mut all: Vec<(String, Vec<String>)> = Vec::new();
    for word in words(line.split().1)? {
        let id = word.strip_prefix('(').and_then(|id| id.strip_suffix(')'));
        let more = match id {
            Some(id) => vec![format!("id={id}")],
            None if word.contains('=') => attributes(&word)?,
            None => {
                all.push((word, Vec::new()));
                continue;
            }
        };
        all.last_mut().context("an operation has no name")?.1.extend(more);
    }
    for operation in &line.inner {
        let (action, id) = operation.split();
        let mut own = vec![format!("id={id}")];
        for line in &operation.inner {
            own.extend(attributes(&line.text)?);
        }
        all.push((action.to_owned(), own));
    }
    Ok(all)
}

/// Translates a bundle section to `pcs resource bundle create` arguments.
fn container_words(
    found: &mut ImportState,
    id: &str,
    kind: &str,
    options: &str,
    line: &Line,
) -> anyhow::Result<Vec<String>> {
    let word = match kind {
        "Docker" | "Podman" => {
            let begin = ["container".to_owned(), kind.to_lowercase()];
            return Ok([&begin[..], &attributes(options)?[..]].concat());
        }
        "Network" => {
            if options.contains("add-host=1") {
                found.notes.push(format!(
                    "line {}: pcs shows add-host=1 even if it is false; check the bundle {id}",
                    line.number
                ));
            }
            return Ok([&["network".to_owned()][..], &attributes(options)?[..]].concat());
        }
        "Port Mapping" => "port-map",
        "Storage Mapping" => "storage-map",
        other => bail!("'{other}' is not supported here"),
    };
    let mut all = Vec::new();
    for mapping in &line.inner {
        all.push(word.to_owned());
        all.extend(pairs(&mapping.text)?);
        let id = mapping.text.rsplit_once('(').and_then(|(_, id)| id.strip_suffix(')'));
        all.extend(id.map(|id| format!("id={id}")));
    }
    Ok(all)
}
