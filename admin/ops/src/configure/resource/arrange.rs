//! Removes resources from groups and clones.

use anyhow::{Context, bail, ensure};
use cib_model::Role;
use cib_store::Operation;
use cib_xml::{Doc, Node, NodeId};
use crm_procedures::references;

use super::find;
use crate::shared::edit::{KINDS, change};
use crate::syntax::entry::intervals::monitors_of;

/// Builds the operation that removes primitives (default: all) from a group. An empty group is deleted with
/// its constraints, and the primitives take its place in tags.
///
/// # Errors
/// If there is no such group, or a resource is not in it.
pub fn ungroup(cib: &Doc, group: &str, ids: &[String]) -> anyhow::Result<Operation> {
    let element = find(cib, group)?;
    ensure!(element.name() == "group", "{group} is a {}, not a group", element.name());
    let members: Vec<Node<'_>> = element.children_named("primitive").collect();
    for id in ids {
        let is_member = members.iter().any(|member| member.attr("id") == Some(id));
        ensure!(is_member, "{id} is not in {group}");
    }
    let is_leaving = |member: &&Node<'_>| {
        ids.is_empty() || member.attr("id").is_some_and(|id| ids.iter().any(|other| other == id))
    };
    let leaving: Vec<NodeId> =
        members.iter().filter(is_leaving).map(|member| member.id()).collect();
    change(cib, |doc| {
        let top = top(doc.node(element.id())).id();
        let section = doc.node(top).parent().context("a resource is in a section")?.id();
        let next = doc.node(top).next_sibling().map(|next| next.id());
        for member in &leaving {
            doc.detach(*member);
            doc.attach(section, *member, next);
        }
        if leaving.len() == members.len() {
            let names = Vec::from_iter(members.iter().filter_map(|member| member.attr("id")));
            for id in [element.id(), top] {
                references::replace_in_tags(
                    doc,
                    cib.node(id).attr("id").unwrap_or_default(),
                    &names,
                );
            }
            references::delete(doc, top);
        }
        Ok(())
    })
}

/// Builds the operation that unclones a resource. The clone's constraints move to the resource,
/// which takes the place of the promoted instance.
///
/// # Errors
/// If the resource is not a clone.
pub fn unwrap(cib: &Doc, id: &str) -> anyhow::Result<Operation> {
    let top = top(find(cib, id)?);
    if !matches!(top.name(), "clone" | "master") {
        bail!("{id} is not a clone");
    }
    let inner = top.children().find(|child| KINDS.contains(&child.name()));
    let inner = inner.with_context(|| format!("{id} is empty"))?;
    let ids = [top, inner].map(|node| node.attr("id").unwrap_or_default().to_owned());
    change(cib, |doc| {
        let section = doc.node(top.id()).parent().context("a resource is in a section")?.id();
        doc.detach(inner.id());
        doc.attach(section, inner.id(), Some(top.id()));
        references::redirect(doc, &ids[0], &ids[1]);
        references::delete(doc, top.id());
        if cib_model::is_promotable(top) {
            for resource in inner.descendants().filter(|node| KINDS.contains(&node.name())) {
                constrain_without_promotion(doc, resource.attr("id").unwrap_or_default());
                monitor_without_roles(doc, resource);
            }
        }
        Ok(())
    })
}

fn role(element: Node<'_>, attribute: &str) -> Option<Role> {
    element.attr(attribute).and_then(Role::parse)
}

/// Applies the constraints on a resource's promotion to its start. Those that also concern other resources,
/// or unpromoted instances, are left for the operator.
fn constrain_without_promotion(doc: &mut Doc, id: &str) {
    for (reference, name) in references::to(doc, id) {
        let element = doc.node(reference);
        let (holder, role_key, action_key) = match name {
            _ if matches!(element.name(), "obj_ref" | "acl_permission") => continue,
            "id" => {
                let Some(set) = element.parent().filter(|set| set.children().count() == 1) else {
                    continue;
                };
                (set, "role", "action")
            }
            "first" => (element, "role", "first-action"),
            "then" => (element, "role", "then-action"),
            "with-rsc" => (element, "with-rsc-role", "action"),
            _ if element.name() == "rsc_location" => {
                (element.child("rule").unwrap_or(element), "role", "action")
            }
            _ => (element, "rsc-role", "action"),
        };

        let is_promoted = role(holder, role_key) == Some(Role::Promoted);
        let inherited = holder.attr("first-action").map(str::to_owned);
        let lacks_then_action = holder.attr("then-action").is_none();
        let action = match holder.attr(action_key).or(inherited.as_deref()) {
            Some("promote") => Some("start"),
            Some("demote") => Some("stop"),
            _ => None,
        };

        let holder = holder.id();
        if is_promoted {
            doc.remove_attr(holder, role_key);
        }
        if let Some(action) = action {
            // The second action must not change with the first, which is its default.
            if let Some(inherited) = inherited.filter(|_| lacks_then_action) {
                doc.set_attr(holder, "then-action", &inherited);
            }
            doc.set_attr(holder, action_key, action);
        }
    }
}

/// Keeps the monitor of the unpromoted instances, for the only one that is left.
fn monitor_without_roles(doc: &mut Doc, resource: Node<'_>) {
    for monitor in monitors_of(resource) {
        match role(monitor, "role") {
            Some(Role::Promoted) => doc.detach(monitor.id()),
            Some(Role::Unpromoted) => _ = doc.remove_attr(monitor.id(), "role"),
            _ => {}
        }
    }
}

/// The enclosing resource, or the element itself.
fn top(element: Node<'_>) -> Node<'_> {
    let up = std::iter::successors(Some(element), |node| node.parent());
    up.take_while(|node| KINDS.contains(&node.name())).last().unwrap_or(element)
}
