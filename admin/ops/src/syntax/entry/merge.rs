//! Partial updates of an existing element.

use anyhow::{bail, ensure};
use cib_model::Role;
use cib_xml::{Doc, Node, NodeId};

use super::ids::{CONTAINERS, complete};
use super::{intervals, rule};
use crate::shared::edit::no_such;

/// Blocks of name-value pairs.
const BLOCKS: [&str; 3] = ["instance_attributes", "meta_attributes", "utilization"];

/// Sets the values in `new` and adds missing parts. An empty value removes a setting.
pub(crate) fn update(doc: &mut Doc, at: NodeId, new: Node<'_>) -> anyhow::Result<()> {
    set_intervals(doc, at, new);
    add(doc, at, new)
}

/// Like [`update`], but an operation with a different interval is added as a new one.
pub(crate) fn add(doc: &mut Doc, at: NodeId, new: Node<'_>) -> anyhow::Result<()> {
    merge(doc, at, new)?;
    complete(doc, at);
    Ok(())
}

/// Updates the interval of operations that are unique by name and role; they would not match by interval.
fn set_intervals(doc: &mut Doc, at: NodeId, new: Node<'_>) {
    let operations = |element: Node<'_>| -> Vec<(NodeId, [Option<String>; 2])> {
        let all = element.child("operations").into_iter().flat_map(|all| all.children_named("op"));
        all.map(|op| (op.id(), ["name", "role"].map(|key| op.attr(key).map(str::to_owned))))
            .collect()
    };
    for (op, key) in operations(new) {
        let Some(interval) = new.doc().node(op).attr("interval") else { continue };
        let mut like = operations(doc.node(at));
        like.retain(|(_, other)| *other == key);
        if let [(only, _)] = like[..] {
            doc.set_attr(only, "interval", interval);
        }
    }
}

fn merge(doc: &mut Doc, at: NodeId, new: Node<'_>) -> anyhow::Result<()> {
    for (name, value) in new.attrs() {
        match value {
            "" => _ = doc.remove_attr(at, name),
            value => doc.set_attr(at, name, value),
        }
    }
    for child in new.children() {
        if BLOCKS.contains(&child.name()) {
            let has_pairs = child.child("nvpair").is_some();
            ensure!(
                has_pairs || child.child("rule").is_none(),
                "a rule needs NAME=VALUE before it"
            );
            child.children_named("nvpair").for_each(|pair| set_pair(doc, at, Some(child), pair));
            continue;
        }
        if child.name() == "nvpair" {
            set_pair(doc, at, None, child);
            continue;
        }
        match find(doc.node(at), child)? {
            // Conditions cannot be matched individually, so replace the whole rule.
            Some(old) if child.name() == "rule" => {
                doc.detach(old);
                doc.append_copy(at, child);
            }
            Some(old) => merge(doc, old, child)?,
            None => {
                let added = doc.append_copy(at, child);
                intervals::set_missing_intervals(doc, added);
                // Drop empty values: a new element has nothing to remove.
                let empty =
                    doc.node(added).descendants().filter(|node| node.attr("value") == Some(""));
                let empty: Vec<NodeId> = empty.map(|node| node.id()).collect();
                empty.into_iter().for_each(|pair| doc.detach(pair));
            }
        }
    }
    Ok(())
}

/// The blocks that apply under the same condition as `block`.
fn alike(parent: Node<'_>, block: Node<'_>) -> Vec<NodeId> {
    let condition = |block: Node<'_>| block.child("rule").map(rule::words);
    let own = parent.children_named(block.name()).filter(|own| own.attr("id-ref").is_none());
    own.filter(|own| condition(*own) == condition(block)).map(|own| own.id()).collect()
}

/// The pairs named `name` in these blocks.
fn pairs(doc: &Doc, blocks: &[NodeId], name: Option<&str>) -> Vec<NodeId> {
    let all = blocks.iter().flat_map(|block| doc.node(*block).children_named("nvpair"));
    all.filter(|pair| pair.attr("name") == name).map(|pair| pair.id()).collect()
}

/// Updates a pair in place, or adds it to the first matching block or to the element itself.
fn set_pair(doc: &mut Doc, at: NodeId, block: Option<Node<'_>>, new: Node<'_>) {
    let value = new.attr("value").unwrap_or_default();
    let blocks = block.map_or_else(|| vec![at], |block| alike(doc.node(at), block));
    let there = pairs(doc, &blocks, new.attr("name"));
    if value.is_empty() {
        there.into_iter().for_each(|pair| doc.detach(pair));
    } else if there.is_empty() {
        let holder = blocks.first().copied().unwrap_or_else(|| {
            let holder = doc.append_element(at, block.map_or("", |block| block.name()));
            let rule = block.and_then(|block| block.child("rule"));
            rule.into_iter().for_each(|rule| _ = doc.append_copy(holder, rule));
            holder
        });
        doc.append_copy(holder, new);
    } else {
        there.into_iter().for_each(|pair| doc.set_attr(pair, "value", value));
    }
}

/// The child of `parent` that corresponds to `like`.
fn find(parent: Node<'_>, like: Node<'_>) -> anyhow::Result<Option<NodeId>> {
    let keys: &[&str] = match like.name() {
        name if name == "rule" || CONTAINERS.contains(&name) => &[],
        "op" => &["name", "interval"],
        "port-mapping" => &["port", "range"],
        "storage-mapping" => &["target-dir"],
        "recipient" => &["value"],
        "attribute" | "nvpair" => &["name"],
        "obj_ref" | "resource_ref" | "role" => &["id"],
        _ => &[
            "kind",
            "xpath",
            "reference",
            "object-type",
            "attribute",
            "action",
            "role",
            "sequential",
        ],
    };
    let is_meant = |old: &Node<'_>| {
        keys.iter().all(|key| like.attr(key).is_none_or(|value| old.attr(key) == Some(value)))
    };
    // Without an interval, the role Promoted selects a monitor. It does not take one from the other instances.
    let is_promoted = |op: Node<'_>| op.attr("role").and_then(Role::parse) == Some(Role::Promoted);
    let selects_by_role =
        like.name() == "op" && like.attr("interval").is_none() && is_promoted(like);
    let candidates = parent.children_named(like.name()).filter(is_meant);
    let mut found = candidates.filter(|old| !selects_by_role || is_promoted(*old));
    let first = found.next();
    if let (Some(first), Some(second), "op") = (first, found.next(), like.name()) {
        let every = [first, second].map(|op| op.attr("interval").unwrap_or_default().to_owned());
        let name = like.attr("name").unwrap_or_default();
        bail!(
            "there are several '{name}' operations: add interval={}",
            every.join(" or interval=")
        );
    }
    Ok(first.map(|found| found.id()))
}

/// Removes the parts that are in `gone`.
pub(crate) fn remove(doc: &mut Doc, at: NodeId, gone: Node<'_>) -> anyhow::Result<()> {
    ensure!(
        gone.attrs().next().is_none(),
        "only child elements can be removed: to remove an option, set \
        it to an empty value"
    );
    for child in gone.children() {
        if BLOCKS.contains(&child.name()) {
            remove_pairs(doc, at, child)?;
            continue;
        }
        let is_holder = matches!(
            child.name(),
            "operations" | "network" | "storage" | "select" | "select_attributes"
        );
        match find(doc.node(at), child)? {
            Some(there) if is_holder && child.children().next().is_some() => {
                remove(doc, there, child)?;
            }
            Some(there) => doc.detach(there),
            None => return Err(missing(child)),
        }
    }
    Ok(())
}

/// Removes pairs from matching blocks, or the blocks themselves if `gone` has no pairs.
fn remove_pairs(doc: &mut Doc, at: NodeId, gone: Node<'_>) -> anyhow::Result<()> {
    let blocks = alike(doc.node(at), gone);
    let mut found = Vec::new();
    for pair in gone.children_named("nvpair") {
        let there = pairs(doc, &blocks, pair.attr("name"));
        ensure!(!there.is_empty(), missing(pair));
        found.extend(there);
    }
    if gone.child("nvpair").is_none() {
        ensure!(!blocks.is_empty(), missing(gone));
        found = blocks;
    }
    found.into_iter().for_each(|part| doc.detach(part));
    Ok(())
}

fn missing(part: Node<'_>) -> anyhow::Error {
    let words: String = part.attrs().map(|(name, value)| format!(" {name}={value}")).collect();
    no_such(format!("nothing to remove: there is no {}{words}", part.name()))
}
