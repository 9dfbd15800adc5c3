//! Reads and changes the CIB of a run.

use std::collections::BTreeMap;
use std::sync::Arc;

use cib_model::write::{NodeIdentity, Update};
use cib_model::{Model, Role, Time};
use cib_store::{Context, Operation, Requester, Target};
use cib_xml::{Doc, Node, Style};
use crm_scheduler::overview::{NodeSort, Overview, overview};

use crate::support::small::NOW;

/// The resources that are actually running: resource and node, and whether promoted.
pub(crate) type Active = BTreeMap<(String, String), bool>;

/// The id of the first node. The DC is not in the CIB, so that no plan fences it.
const FIRST_ID: usize = 2;

/// Adapts a CIB for the controllers: cluster nodes get numeric ids, and no operation stays pending, because
/// its result would never be reported.
pub(crate) fn prepared(doc: &Doc) -> Doc {
    let mut doc = doc.clone();
    let view = view(&doc);
    let members = view.nodes.iter().filter(|node| node.sort == NodeSort::Cluster);
    let ids: BTreeMap<String, String> =
        members.zip(FIRST_ID..).map(|(node, id)| (node.id.to_string(), id.to_string())).collect();
    let new_id = |element: Node<'_>| {
        let node = match element.name() {
            "node" | "node_state" => element,
            "lrm" | "transient_attributes" => element.parent()?,
            _ => return None,
        };
        let old = node.attr("id")?;
        Some((element.id(), ids.get(old).map_or(old, String::as_str).to_owned()))
    };
    let changes: Vec<_> = doc.root().descendants().filter_map(new_id).collect();
    changes.into_iter().for_each(|(element, id)| doc.set_attr(element, "id", &id));
    delete(&mut doc, "//lrm_rsc_op[@op-status='-1']");
    // Old versions of Pacemaker recorded these. Without a call id, they have no place among newer entries.
    delete(&mut doc, "//lrm_rsc_op[@operation='notify'][@call-id='-1']");
    restore_colons(&mut doc);
    remove_instance_numbers(&mut doc, &view);
    date_failed_migrations(&mut doc);
    doc
}

/// Without a time, a failed migration is never older than its recovery. A controller always records one.
fn date_failed_migrations(doc: &mut Doc) {
    let is_undated = |op: &Node<'_>| {
        matches!(op.attr("operation"), Some("migrate_to" | "migrate_from"))
            && op.attr("rc-code") != Some("0")
            && op.attr("last-rc-change").is_none()
    };
    let undated: Vec<_> = doc.root().descendants().filter(is_undated).map(Node::id).collect();
    for op in undated {
        doc.set_attr(op, "last-rc-change", &NOW.to_string());
    }
}

/// Some cases spell the instance `db:0` as `db-0` in the id of a monitor. No controller would replace that entry.
fn restore_colons(doc: &mut Doc) {
    let restored = |op: Node<'_>| {
        let resource = op.parent()?.attr("id")?;
        let rest = op.attr("id")?.strip_prefix(&resource.replace(':', "-"))?;
        Some((op.id(), format!("{resource}{rest}")))
    };
    let is_recurring =
        |op: &Node<'_>| op.name() == "lrm_rsc_op" && op.attr("interval") != Some("0");

    let changes: Vec<_> =
        doc.root().descendants().filter(is_recurring).filter_map(restored).collect();
    for (op, id) in changes {
        doc.set_attr(op, "id", &id);
    }
}

/// Old versions of Pacemaker recorded instances of anonymous clones with their numbers. A controller never does.
fn remove_instance_numbers(doc: &mut Doc, view: &Overview) {
    let is_anonymous = |id: &str| view.resources.iter().any(|r| !r.unique && *r.def.id == *id);
    let entries = doc.root().descendants().filter(|element| element.name() == "lrm_resource");
    for entry in entries.map(Node::id).collect::<Vec<_>>() {
        let old = doc.node(entry).attr("id").unwrap_or_default().to_owned();
        let new = cib_model::base_name(&old);
        if new == old || !is_anonymous(new) {
            continue;
        }
        if doc.node(entry).parent().is_some_and(|all| all.find_id(new).is_some()) {
            doc.detach(entry);
            continue;
        }
        let rename = |e: Node<'_>| Some((e.id(), e.attr("id")?.replacen(&old, new, 1)));
        let elements = doc.node(entry).children().chain([doc.node(entry)]);
        let changes: Vec<_> = elements.filter_map(rename).collect();
        changes.into_iter().for_each(|(element, id)| doc.set_attr(element, "id", &id));
    }

    let without_number = |pair: Node<'_>| {
        let (counter, operation) = pair.attr("name")?.split_once('#')?;
        let counter = cib_model::base_name(counter);
        let resource =
            counter.strip_prefix("fail-count-").or(counter.strip_prefix("last-failure-"))?;
        if !is_anonymous(resource) {
            return None;
        }
        Some((pair.id(), format!("{counter}#{operation}")))
    };
    let changes: Vec<_> = doc.root().descendants().filter_map(without_number).collect();
    for (pair, name) in changes {
        doc.set_attr(pair, "name", &name);
    }
}

pub(crate) fn view(doc: &Doc) -> Overview {
    let now = Time::from_epoch(NOW);
    overview(Arc::new(Model::from_doc(&doc.clone().into(), now)), now)
}

/// The resources that are running according to the history.
pub(crate) fn active(doc: &Doc) -> Active {
    let view = view(doc);
    let primitives =
        view.resources.iter().filter(|r| r.children.is_empty() && r.replicas.is_empty());
    let mut active = Active::new();
    for resource in primitives {
        let id = if resource.unique { &resource.id } else { &resource.def.id };
        for node in &resource.nodes {
            let place = (id.to_string(), view.nodes[*node].name.to_string());
            active.insert(place, resource.role == Role::Promoted);
        }
    }
    active
}

pub(crate) fn apply(doc: &mut Doc, operation: &Operation) {
    let who = Requester { internal: true, ..Requester::default() };
    cib_store::apply(doc, operation, &Context::of(&who)).unwrap();
}

pub(crate) fn copy_configuration(from: &Doc, to: &mut Doc) {
    let xml = from.root().child("configuration").unwrap().to_xml(Style::Compact);
    let target = Target::Section("configuration".to_owned());
    apply(to, &Operation::Replace { target, xml });
}

pub(crate) fn record(doc: &mut Doc, updates: &[Update]) {
    apply(doc, &Operation::record(updates));
}

pub(crate) fn delete(doc: &mut Doc, xpath: &str) {
    apply(doc, &Operation::DeleteAll { xpath: xpath.to_owned() });
}

/// A remote node has its name as its id.
pub(crate) fn identity(doc: &Doc, name: &str) -> NodeIdentity {
    let mut nodes = cib_model::section(doc.root(), "nodes").into_iter().flat_map(|n| n.children());
    let id = nodes.find(|node| node.attr("uname") == Some(name)).and_then(|node| node.attr("id"));
    NodeIdentity { id: id.unwrap_or(name).to_owned(), name: name.to_owned() }
}

pub(crate) fn set_attribute(doc: &mut Doc, node: &str, name: &str, value: Option<String>) {
    clear_attributes(doc, node, &format!("@name='{name}'"));
    let (node, name) = (identity(doc, node), name.to_owned());
    record(doc, &[Update::Attribute { node, set: None, name, value, utilization: false }]);
}

pub(crate) fn clear_attributes(doc: &mut Doc, node: &str, test: &str) {
    delete(doc, &format!("//node_state[@uname='{node}']/transient_attributes//nvpair[{test}]"));
}
