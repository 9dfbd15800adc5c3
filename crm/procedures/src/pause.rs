//! Keeps a resource stopped during a restart, or unpromoted while its data is restored.
//!
//! A pause uses its own elements, so user settings are untouched. It also expires, so the resource starts
//! again even if nobody is left to end the pause.

use cib_store::Operation;
use cib_xml::{Doc, Node, NodeId, quoted};

use crate::edit::{modify, xml_id};

/// The operations that begin and end a pause.
#[derive(Clone, Debug)]
pub struct Pause {
    /// Stops the resource.
    pub begin: Operation,
    /// Lets the resource start again.
    pub end: Operation,
}

/// The resources directly inside a resource.
pub fn members(resource: Node<'_>) -> impl Iterator<Item = Node<'_>> {
    resource.children().filter(|child| matches!(child.name(), "primitive" | "group"))
}

impl Pause {
    /// Stops a resource until `end`.
    pub fn of(resource: Node<'_>, end: &str) -> Pause {
        Pause::in_role(resource, "Stopped", "restart", end)
    }

    /// Keeps all instances of a clone unpromoted until `end`.
    pub fn unpromoted(clone: Node<'_>, end: &str) -> Pause {
        Pause::in_role(clone, "Unpromoted", "restore", end)
    }

    /// `purpose` is the suffix of the blocks' ids.
    fn in_role(resource: Node<'_>, role: &str, purpose: &str, end: &str) -> Pause {
        let mut doc = Doc::new(resource.name());
        let mut tests = Vec::new();
        // A member's own target-role takes precedence over its group's or clone's.
        let mut left = vec![(resource, doc.root_id())];
        while let Some((resource, at)) = left.pop() {
            let id = resource.attr("id").unwrap_or_default();
            doc.set_attr(at, "id", id);
            let own = format!("{id}-{purpose}");
            let part = |name: &str| format!("{own}-{name}");
            let block =
                doc.append_with(at, "meta_attributes", &[("id", &own), ("score", "INFINITY")]);
            let rule = doc.append_with(block, "rule", &[("id", &part("rule"))]);
            append_expiry(&mut doc, rule, &part("end"), end);
            let pair = [("id", &*part("role")), ("name", "target-role"), ("value", role)];
            doc.append_with(block, "nvpair", &pair);
            tests.push(format!("@id={}", quoted(&own)));
            left.extend(members(resource).map(|one| (one, doc.append_element(at, one.name()))));
        }
        let xpath =
            format!("/cib/configuration/resources//meta_attributes[{}]", tests.join(" or "));
        Pause { begin: modify("resources", &doc, false), end: Operation::DeleteAll { xpath } }
    }

    /// Keeps a clone or bundle off a node until `end`.
    pub fn on_node(clone: &str, node: &str, end: &str) -> Pause {
        let id = xml_id(&format!("cli-restart-{clone}-on-{node}"));
        let part = |name: &str| format!("{id}-{name}");
        let mut doc = Doc::with_attrs("rsc_location", &[("id", &id), ("rsc", clone)]);
        let rule = [("id", &*part("rule")), ("score", "-INFINITY"), ("boolean-op", "and")];
        let rule = doc.append_with(doc.root_id(), "rule", &rule);
        append_node_test(&mut doc, rule, &part("node"), node);
        append_expiry(&mut doc, rule, &part("end"), end);
        let xpath = format!("/cib/configuration/constraints/*[@id={}]", quoted(&id));
        Pause { begin: modify("constraints", &doc, true), end: Operation::DeleteAll { xpath } }
    }
}

/// Restricts a rule to one node.
pub fn append_node_test(doc: &mut Doc, rule: NodeId, id: &str, node: &str) {
    let test = [("id", id), ("attribute", "#uname"), ("operation", "eq"), ("value", node)];
    let expression = doc.append_with(rule, "expression", &test);
    doc.set_attr(expression, "type", "string");
}

/// Restricts a rule to the time before `end`.
pub fn append_expiry(doc: &mut Doc, rule: NodeId, id: &str, end: &str) {
    doc.append_with(rule, "date_expression", &[("id", id), ("operation", "lt"), ("end", end)]);
}
