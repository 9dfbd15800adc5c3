//! Preserves resource agent state when a configuration is applied, restored or reverted.
//!
//! An old value could cause a stale replica to be promoted. [`admin_base::agent_state`] defines what agents
//! own.

use std::collections::BTreeMap;

use admin_base::agent_state::{Item, Key, Kind, attach_in_place, items, marks, owned};
use cib_model::{redaction, section};
use cib_xml::{Doc, Node, NodeId};

use crate::recovery::expected_data;
use crate::shared::edit::free_id;

/// Resets each agent-owned item in `wanted` to its value in `live`, or removes it if `live` lacks it. Returns
/// one line per discarded change.
pub fn keep(live: &Doc, wanted: &mut Doc) -> Vec<String> {
    marks::copy_missing_marks(wanted, live);
    // This needs the databases' records, which are discarded below.
    expected_data::keep_databases_uncreated(live, wanted);
    let asked = wanted.clone();
    let owned = owned(&[live, &asked]);
    let mut versions: BTreeMap<Key<'_>, [Vec<Item<'_>>; 2]> = BTreeMap::new();
    for (side, cib) in [live, &asked].into_iter().enumerate() {
        for item in items(cib).into_iter().filter(|i| owned.contains(&(i.key.kind, i.key.name))) {
            versions.entry(item.key).or_default()[side].push(item);
        }
    }

    let mut left_alone = Vec::new();
    for (key, [present, instead]) in &versions {
        let is_same = present.len() == instead.len()
            && present.iter().zip(instead).all(|(one, other)| one.has_value_of(other));
        if is_same || present.iter().any(|item| loses_its_resource(item, &asked)) {
            continue;
        }
        instead.iter().for_each(|item| remove(wanted, item.element.id(), live));
        present.iter().for_each(|item| insert(wanted, item.element));
        left_alone.push(describe(key, present.first(), instead.first()));
    }

    left_alone.extend(keep_volumes(live, wanted));
    left_alone.extend(keep_sites(live, wanted));
    left_alone.extend(crate::workloads::application::keep_with_data(live, wanted));
    left_alone
}

fn keep_sites(live: &Doc, wanted: &mut Doc) -> Vec<String> {
    let mut left_alone = Vec::new();
    for (id, _) in database_workload::databases(live) {
        // The edit fails only on an invalid configuration, which is refused anyway.
        if let Some(edit) = database_workload::follow::keep_role(live, wanted, id)
            && let Ok(mut kept) = crate::shared::edit::after(wanted, &edit)
        {
            cib_store::Version::of(wanted).write(&mut kept);
            *wanted = kept;
            left_alone.push(format!(
                "database {id} keeps its role as the primary site or a follower (use 'systole database follow' or \
                 'systole database promote')"
            ));
        }
    }
    left_alone
}

/// The part of [`keep`] that also applies if the operator resets the agents' state.
pub fn keep_volumes(live: &Doc, wanted: &mut Doc) -> Vec<String> {
    expected_data::keep_databases_uncreated(live, wanted);

    let mut left_alone = Vec::new();
    for (name, disks) in volume_workload::placement::keep(live, wanted) {
        let [one, other] = disks.map(|disk| format!("{} on {}", disk.device, disk.node));
        left_alone.push(format!(
            "volume {name} keeps its size and its disks, {one} and {other}, even with --reset-agent-state (use \
             'systole volume replace' or 'systole volume resize')"
        ));
    }
    left_alone
}

/// A constraint is deleted along with its resource.
fn loses_its_resource(item: &Item<'_>, wanted: &Doc) -> bool {
    let direct = ["rsc", "with-rsc", "first", "then"].map(|name| item.element.attr(name));
    let in_sets = item.element.descendants().filter(|element| element.name() == "resource_ref");
    let mut ids = direct.into_iter().chain(in_sets.map(|element| element.attr("id"))).flatten();
    let sections = ["resources", "tags"].map(|name| section(wanted.root(), name));
    ids.any(|id| sections.iter().flatten().all(|section| section.find_id(id).is_none()))
}

/// Removes an element, and also its block if that becomes empty and is not in `live`.
fn remove(cib: &mut Doc, element: NodeId, live: &Doc) {
    let block = cib.node(element).parent().map(Node::id);
    cib.detach(element);
    let is_obsolete = |block: &NodeId| {
        let block = cib.node(*block);
        block.children().next().is_none()
            && block.attr("id").is_some_and(|id| live.root().find_id(id).is_none())
    };
    if let Some(block) = block.filter(is_obsolete) {
        cib.detach(block);
    }
}

/// Copies an element from another CIB to the same location, creating the enclosing node and block if missing.
fn insert(cib: &mut Doc, element: Node<'_>) {
    let ancestors: Vec<Node<'_>> =
        std::iter::successors(element.parent(), |n| n.parent()).collect();
    let mut parent = cib.root_id();
    for ancestor in ancestors.into_iter().rev().skip(1) {
        let candidates = || cib.node(parent).children_named(ancestor.name());
        let same = |name| candidates().find(|known| known.attr(name) == ancestor.attr(name));
        let found = ancestor.attr("uname").and_then(|_| same("uname")).or_else(|| same("id"));
        parent = found.map(Node::id).unwrap_or_else(|| {
            let copy = cib.copy_shallow(ancestor);
            attach(cib, parent, copy, ancestor);
            ancestor.children_named("rule").for_each(|rule| _ = cib.append_copy(copy, rule));
            copy
        });
    }
    let copy = cib.copy_detached(element);
    attach(cib, parent, copy, element);
}

/// Attaches a copy, renaming it if the new configuration uses the block or pair id for something else.
fn attach(cib: &mut Doc, parent: NodeId, element: NodeId, original: Node<'_>) {
    let node = cib.node(element);
    let has_free_id = node.name() != "node" && !node.name().starts_with("rsc_");
    if let Some(id) = node.attr("id").filter(|_| has_free_id).map(|id| free_id(cib, id)) {
        cib.set_attr(element, "id", &id);
    }
    attach_in_place(cib, parent, element, original);
}

fn describe(key: &Key<'_>, present: Option<&Item<'_>>, instead: Option<&Item<'_>>) -> String {
    let value = |item: &Item<'_>| {
        redaction::value(key.name, item.element.attr("value").unwrap_or_default())
    };
    let outcome = match (key.kind, present.map(value), instead.map(value)) {
        (Kind::Constraint, None, _) => "is not created".to_owned(),
        (Kind::Constraint, Some(_), None) => "is not deleted".to_owned(),
        (Kind::Constraint, Some(_), Some(_)) => "is not changed".to_owned(),
        (_, None, instead) => format!("stays unset instead of {}", instead.unwrap_or_default()),
        (_, Some(present), None) => format!("stays {present} instead of being deleted"),
        (_, Some(present), Some(instead)) => format!("stays {present} instead of {instead}"),
    };
    let node = key.node.map(|node| format!(" of {node}")).unwrap_or_default();
    format!("{} {}{node} {outcome}", key.kind.name(), key.name)
}
