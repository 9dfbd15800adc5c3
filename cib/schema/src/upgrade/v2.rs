//! Upgrade from 1.3 to 2.0, which changes the ACL syntax.

use cib_xml::{Doc, Node, NodeId, quoted};

/// The kinds of permissions, which used to be the names of their elements.
const KINDS: [&str; 3] = ["read", "write", "deny"];

/// Converts a configuration.
pub(super) fn transform(doc: &mut Doc) {
    let root = doc.root_id();
    doc.set_attr(root, "validate-with", "pacemaker-2.0");
    let acls = doc.root().child("configuration").and_then(|c| c.child("acls"));
    let parts = |name| acls.iter().flat_map(|a| a.children_named(name)).map(Node::id).collect();
    let (users, roles): (Vec<NodeId>, Vec<NodeId>) = (parts("acl_user"), parts("acl_role"));
    users.into_iter().for_each(|id| user(doc, id));
    roles.into_iter().for_each(|id| permissions(doc, id));
}

/// Users now only have roles, so a user's direct permissions move to a new role.
fn user(doc: &mut Doc, id: NodeId) {
    doc.rename(id, "acl_target");
    let references: Vec<NodeId> = doc.node(id).children_named("role_ref").map(Node::id).collect();
    references.into_iter().for_each(|reference| doc.rename(reference, "role"));
    let own = doc.node(id).children().filter(|n| KINDS.contains(&n.name()));
    let own: Vec<NodeId> = own.map(Node::id).collect();
    let parent = doc.node(id).parent().map(Node::id);
    let (Some(parent), false) = (parent, own.is_empty()) else { return };
    let mut name = format!("auto-{}", doc.node(id).attr("id").unwrap_or_default());
    while doc.root().find_id(&name).is_some() {
        name.push_str("-role");
    }
    let reference = doc.append_element(id, "role");
    doc.set_attr(reference, "id", &name);
    let role = doc.append_element(parent, "acl_role");
    doc.set_attr(role, "id", &name);
    for permission in own {
        doc.detach(permission);
        doc.attach(role, permission, None);
    }
    permissions(doc, role);
}

fn permissions(doc: &mut Doc, role: NodeId) {
    let old = doc.node(role).children().filter(|n| KINDS.contains(&n.name()));
    for id in old.map(Node::id).collect::<Vec<_>>() {
        let node = doc.node(id);
        let get = |name: &str| node.attr(name).map(str::to_owned);
        let (kind, own_id) = (node.name().to_owned(), get("id").unwrap_or_default());
        let target = match (get("xpath"), get("ref"), get("tag"), get("attribute")) {
            (Some(xpath), _, _, Some(name)) => vec![("xpath", format!("{xpath}[@{name}]"))],
            (Some(xpath), ..) => vec![("xpath", xpath)],
            (_, Some(target), _, Some(name)) => {
                vec![("xpath", format!("//*[@id={}][@{name}]", quoted(&target)))]
            }
            (_, Some(target), ..) => vec![("reference", target)],
            (_, _, tag, attribute) => {
                let tag = ("object-type", tag.unwrap_or_default());
                [tag].into_iter().chain(attribute.map(|name| ("attribute", name))).collect()
            }
        };
        doc.rename(id, "acl_permission");
        doc.clear_attrs(id);
        doc.set_attr(id, "id", &own_id);
        doc.set_attr(id, "kind", &kind);
        target.iter().for_each(|(name, value)| doc.set_attr(id, name, value));
    }
}
