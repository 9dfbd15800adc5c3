//! Statements of crm that change objects which are already defined.

use std::iter::successors;

use anyhow::{Context, bail, ensure};
use cib_model::parse_interval_ms;
use cib_xml::{Node, NodeId};

use crate::state::{ImportState, REFERENCES, members};
use crate::words::{Words, shown};

/// The first words of these statements.
pub(super) const KEYWORDS: [&str; 6] = ["modgroup", "set", "rename", "delete", "rm", "resource"];
/// The commands of `crm resource` that change a name-value pair.
pub(super) const RESOURCE_LISTS: [&str; 3] = ["meta", "param", "utilization"];

/// `modgroup GROUP add RESOURCE [after|before MEMBER]` or `modgroup GROUP remove MEMBER`. Unlike `group`, it
/// leaves the constraints of the resource as they are.
pub(super) fn modgroup(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<()> {
    let name = words.take("the group")?;
    let group = found.resource(name)?;
    ensure!(group.name() == "group", "{name} is a {}, not a group", group.name());

    let verb = words.keyword(&["add", "remove"]).context("'add' or 'remove' is missing")?;
    let id = words.take("the resource")?;
    let resource = found.resource(id)?;

    if verb == "remove" {
        ensure!(resource.parent() == Some(group), "{id} is not in the group {name}");
        ensure!(members(group).len() > 1, "{id} is the only member of {name}");
        let resource = resource.id();
        let section = found.section("resources");
        found.move_to(section, resource, None);
        return Ok(());
    }

    ensure!(resource.name() == "primitive", "{id} is a {}, not a primitive", resource.name());
    if let Some(owner) = resource.parent().and_then(|parent| parent.attr("id")) {
        bail!("{id} already belongs to {owner}");
    }

    let mut next = None;
    if let Some(side) = words.keyword(&["after", "before"]) {
        let other = words.take("the neighbor")?;
        let neighbor = found.resource(other)?;
        ensure!(neighbor.parent() == Some(group), "{other} is not in the group {name}");
        next = if side == "before" { Some(neighbor) } else { neighbor.next_sibling() };
    }
    found.move_to(group.id(), resource.id(), next.map(Node::id));
    Ok(())
}

/// `set ID.NAME VALUE` changes a name-value pair, and `set ID.ACTION[.INTERVAL].NAME VALUE` an operation.
pub(super) fn set(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<()> {
    let path = words.take("the path")?;
    let value = words.take("the value")?;

    let (id, action, interval, name) = match path.split('.').collect::<Vec<_>>()[..] {
        [id, name] => return set_pair(found, id, name, value),
        [id, action, name] => (id, action, None, name),
        [id, action, interval, name] => (id, action, Some(interval), name),
        _ => bail!("'{}' is not of the form ID.NAME or ID.ACTION.NAME", shown(path)),
    };

    let object = object(found, id)?;
    let has_interval = |op: Node<'_>| {
        interval.is_none() || parse_interval_ms(op.attr("interval")) == parse_interval_ms(interval)
    };
    let operations = object
        .descendants()
        .filter(|op| op.name() == "op" && op.attr("name") == Some(action) && has_interval(*op));
    let op = only(operations, id, &format!("operation '{action}'"))?;

    found.mark_changed(object.id());
    found.set(op, &[(name, value)]);
    Ok(())
}

fn set_pair(found: &mut ImportState, id: &str, name: &str, value: &str) -> anyhow::Result<()> {
    // The file's cluster options are not in the CIB yet.
    if id == "cib-bootstrap-options" {
        let own = found.set_properties(vec![format!("{name}={value}")]);
        ensure!(own.is_empty(), "the cluster sets {name} automatically");
        return Ok(());
    }

    let object = object(found, id)?;
    let is_named = |pair: &Node<'_>| pair.name() == "nvpair" && pair.attr("name") == Some(name);
    let pair = only(object.descendants().filter(is_named), id, &format!("setting '{name}'"))?;

    found.mark_changed(object.id());
    found.doc.set_attr(pair, "value", value);
    Ok(())
}

/// The single element that a path selects within the object `id`.
fn only<'a>(
    mut selected: impl Iterator<Item = Node<'a>>,
    id: &str,
    what: &str,
) -> anyhow::Result<NodeId> {
    let first = selected.next().with_context(|| format!("{id} has no {what}"))?;
    ensure!(selected.next().is_none(), "{id} has more than one {what}");
    Ok(first.id())
}

/// `resource meta|param|utilization ID set NAME VALUE`, or with `delete NAME`.
pub(super) fn resource(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<()> {
    let list = words.keyword(&RESOURCE_LISTS);
    let list = list.context("of 'crm resource', only meta, param and utilization are supported")?;
    let id = words.take("the resource")?;
    let pair = match words.keyword(&["set", "delete"]) {
        Some("set") => format!("{}={}", words.take("the name")?, words.take("the value")?),
        Some(_) => format!("{}=", words.take("the name")?),
        None => bail!("'set' or 'delete' is missing"),
    };

    let resource = found.resource(id)?;
    ensure!(
        list == "meta" || resource.name() == "primitive",
        "{id} is a {}, not a primitive",
        resource.name()
    );
    let kind = match list {
        "meta" => "meta_attributes",
        "param" => "instance_attributes",
        _ => list,
    };
    found.update(resource.id(), kind, &[pair])
}

/// `rename OLD NEW`
pub(super) fn rename(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<()> {
    let old = words.take("the id")?;
    let new = words.take("the new id")?;
    let element = own_object(found, old)?.id();
    found.ensure_new(new)?;

    for Reference { object, element, attribute } in references(found, old) {
        let list = found.doc.node(element).attr(attribute).unwrap_or_default();
        let ids: Vec<&str> = list.split(',').map(|id| if id == old { new } else { id }).collect();
        let list = ids.join(",");
        found.doc.set_attr(element, attribute, &list);
        found.mark_changed(object);
    }

    for (number, part) in (2..).zip(further_parts(found, old)) {
        let id = format!("{new}-part-{number}");
        found.ensure_new(&id)?;
        found.doc.set_attr(part, "id", &id);
    }
    found.doc.set_attr(element, "id", new);
    found.mark_changed(element);
    Ok(())
}

/// `delete [--force] ID...`. The members of a deleted group or clone are kept.
pub(super) fn delete(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<()> {
    let mut ids = words.take_while(|_| true);
    ids.retain(|word| !["-f", "--force"].contains(word));
    ensure!(!ids.is_empty(), "the id is missing");

    let section = found.section("resources");
    let mut parents = Vec::new();
    for id in &ids {
        let object = own_object(found, id)?;
        parents.extend(object.parent().map(Node::id));
        let inner = members(object);
        let element = object.id();

        for member in inner {
            found.move_to(section, member, None);
        }
        for part in further_parts(found, id) {
            found.doc.detach(part);
        }
        found.doc.detach(element);
    }

    // crmsh would also delete or rewrite what depends on the objects.
    for id in &ids {
        if let Some(reference) = references(found, id).first() {
            let user = found.doc.node(reference.object).attr("id").unwrap_or_default();
            bail!("{user} refers to {id}; delete it first");
        }
    }
    for parent in parents {
        let parent = found.doc.node(parent);
        if matches!(parent.name(), "group" | "clone") && parent.parent().is_some() {
            let name = parent.attr("id").unwrap_or_default();
            ensure!(!members(parent).is_empty(), "{name} would have no members; delete it first");
        }
    }
    Ok(())
}

/// A resource, or another element that has a statement of its own.
fn object<'a>(found: &'a ImportState, id: &str) -> anyhow::Result<Node<'a>> {
    let entry = found.find(id).filter(|element| is_entry(*element));
    let object = entry.or_else(|| found.resource(id).ok());
    object.with_context(|| format!("'{}' does not exist", shown(id)))
}

/// An object that the file has added. Removing or renaming one of the cluster's could stop a service.
fn own_object<'a>(found: &'a ImportState, id: &str) -> anyhow::Result<Node<'a>> {
    let object = object(found, id)?;
    ensure!(
        found.is_added(object),
        "an import neither deletes nor renames the cluster's {} {id}; use 'systole edit'",
        object.name()
    );
    Ok(object)
}

/// Whether an element is a direct child of a section.
fn is_entry(element: Node<'_>) -> bool {
    let above_section = element.parent().and_then(Node::parent);
    above_section.is_some_and(|above| above.name() == "configuration")
}

/// The constraints that were made of the second and later rules of a `location` statement.
fn further_parts(found: &ImportState, id: &str) -> Vec<NodeId> {
    let parts = (2..).map_while(|number| found.find(&format!("{id}-part-{number}")));
    let own = parts.filter(|part| part.name() == "rsc_location" && found.is_added(*part));
    own.map(Node::id).collect()
}

/// An attribute that names another object.
struct Reference {
    /// The top-level object that contains the element.
    object: NodeId,
    element: NodeId,
    attribute: &'static str,
}

fn references(found: &ImportState, id: &str) -> Vec<Reference> {
    let mut all = Vec::new();
    for element in found.doc.root().descendants() {
        let attributes: &[&'static str] = match element.name() {
            "obj_ref" | "resource_ref" => &["id"],
            "primitive" => &["template"],
            "fencing-level" => &["devices"],
            _ => &REFERENCES,
        };

        for attribute in attributes.iter().copied() {
            let names = element.attr(attribute).unwrap_or_default();
            if !names.split(',').any(|name| name == id) {
                continue;
            }

            let mut around = successors(Some(element), |node| node.parent());
            if let Some(object) = around.find(|node| is_entry(*node)) {
                all.push(Reference { object: object.id(), element: element.id(), attribute });
            }
        }
    }
    all
}
