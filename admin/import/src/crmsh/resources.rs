//! Primitives, templates, groups and clones in the syntax of crm.

use anyhow::{Context, ensure};
use cib_xml::{Node, NodeId};

use super::lists;
use super::prefixes::reference;
use crate::agents::Agents;
use crate::state::{ImportState, REFERENCES, resources_of};
use crate::words::{Words, is_pair, value_of};

/// `primitive ID AGENT|@TEMPLATE ...` or `rsc_template ID AGENT ...`
pub(super) fn primitive(
    found: &mut ImportState,
    words: &mut Words<'_>,
    kind: &str,
    agents: &Agents,
) -> anyhow::Result<()> {
    let id = words.take("the id")?;
    let element = match words.prefixed("@") {
        Some(template) => {
            found.ensure_known(template)?;
            let element = found.entry("resources", kind, id)?;
            found.set(element, &[("template", template)]);
            element
        }
        None => found.with_agent(kind, id, &agents.resolve(words.take("the agent")?)?)?,
    };
    parts(found, words, element)
}

/// Reads a resource's description, lists and operations. The schema rejects those invalid for its kind.
fn parts(found: &mut ImportState, words: &mut Words<'_>, element: NodeId) -> anyhow::Result<()> {
    found.set(element, &[("description", words.prefixed("description=").unwrap_or_default())]);
    let mut next = if lists::begins(words) { Some("params") } else { None };
    let keywords = ["params", "meta", "utilization", "operations", "op"];
    while let Some(keyword) = next.take().or_else(|| words.keyword(&keywords)) {
        match keyword {
            "params" => lists::block(found, words, element, "instance_attributes")?,
            "meta" => lists::block(found, words, element, "meta_attributes")?,
            "utilization" => lists::block(found, words, element, keyword)?,
            "op" => operation(found, words, element)?,
            _ if reference(found, words, element, keyword)?.is_some() => {}
            _ => {
                let id = words.prefixed("$id=").context("'operations' has no $id")?;
                found.define(element, keyword, id)?;
            }
        }
    }
    Ok(())
}

fn operation(
    found: &mut ImportState,
    words: &mut Words<'_>,
    resource: NodeId,
) -> anyhow::Result<()> {
    let action = words.take_if(|word| !is_pair(word)).context("'op' has no action")?;
    let pairs = words.pairs()?;
    if action == "monitor" && value_of(&pairs, "interval").is_none() {
        found.note("a monitor operation without an interval only runs once, as in crmsh 4.4; add interval=…");
    }
    let op = found.operation(resource, action, &pairs)?;
    while let Some(list) = words.keyword(&["op_params", "op_meta"]) {
        let kind = if list == "op_meta" { "meta_attributes" } else { "instance_attributes" };
        lists::block(found, words, op, kind)?;
    }
    Ok(())
}

/// `monitor RESOURCE[:ROLE] INTERVAL[:TIMEOUT]`
pub(super) fn monitor(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<()> {
    let (resource, times) = (words.take("the resource")?, words.take("the interval")?);
    let (id, role) = resource.split_once(':').unwrap_or((resource, ""));
    let (interval, timeout) = times.split_once(':').unwrap_or((times, ""));
    let resource = found.resource(id)?;
    let ms = cib_model::parse_interval_ms;
    ensure!(
        !resource
            .children_named("operations")
            .flat_map(Node::children)
            .any(|op| op.attr("name") == Some("monitor")
                && ms(op.attr("interval")) == ms(Some(interval))),
        "{id} already has a monitor operation with this interval"
    );
    let resource = resource.id();
    let op = found.operation(resource, "monitor", &[format!("interval={interval}")])?;
    found.set(op, &[("role", role), ("timeout", timeout)]);
    found.mark_changed(resource);
    Ok(())
}

/// `group ID MEMBER... ...`, or `clone|ms ID MEMBER ...`
pub(super) fn container(
    found: &mut ImportState,
    words: &mut Words<'_>,
    keyword: &str,
) -> anyhow::Result<()> {
    let id = words.take("the id")?;
    let (kind, members) = match keyword {
        "group" => (
            keyword,
            words.take_while(|word| !word.contains('=') && !["params", "meta"].contains(&word)),
        ),
        _ => ("clone", vec![words.take("the resource")?]),
    };
    let existed = found.find(id).is_some();
    let element = found.entry("resources", kind, id)?;
    parts(found, words, element)?;
    if kind != keyword {
        found.update(element, "meta_attributes", &["promotable=true".to_owned()])?;
    }
    found.enclose(element, &members)?;
    if !existed {
        redirect(found, &members, id);
    }
    Ok(())
}

/// crmsh redirects a resource's constraints to the group or clone that it is added to. It also deletes
/// constraints between two members; the import keeps them.
fn redirect(found: &mut ImportState, members: &[&str], outer: &str) {
    for member in members {
        let all: Vec<NodeId> = found.constraints_on(member).map(Node::id).collect();
        for constraint in all {
            let node = found.doc.node(constraint);
            let id = node.attr("id").unwrap_or_default().to_owned();
            if resources_of(node).filter(|name| members.contains(name)).count() > 1 {
                let text = format!(
                    "the constraint {id} is between members of {outer}; check whether it is still needed"
                );
                if found.notes.last().is_none_or(|last| !last.ends_with(&text)) {
                    found.note(&text);
                }
                continue;
            }
            let own = REFERENCES.into_iter().map(|name| (node, name));
            let inner = node
                .descendants()
                .filter(|part| part.name() == "resource_ref")
                .map(|part| (part, "id"));
            let place = own.chain(inner).find(|(element, name)| element.attr(name) == Some(member));
            if let Some((element, name)) = place.map(|(element, name)| (element.id(), name)) {
                found.doc.set_attr(element, name, outer);
                found.mark_changed(constraint);
                found.note(&format!(
                    "the constraint {id} now refers to {outer} instead of {member}, as in crmsh"
                ));
            }
        }
    }
}
