//! Writes role names as the CIB's schema requires: Master and Slave before 3.7.

use cib_store::Operation;
use cib_xml::{Doc, NodeId, Style};

const ATTRIBUTES: [&str; 3] = ["role", "rsc-role", "with-rsc-role"];

fn former(role: &str) -> Option<&'static str> {
    match role {
        "Promoted" => Some("Master"),
        "Unpromoted" => Some("Slave"),
        _ => None,
    }
}

/// Whether the CIB's declared schema has only the legacy names.
pub(super) fn are_former(cib: &Doc) -> bool {
    admin_base::preference::role(cib, true) == former("Promoted")
}

/// Rewrites the operation with legacy names; `None` if no role needs it.
pub(super) fn with_former_names(operation: &Operation) -> Option<Operation> {
    let mut operation = operation.clone();
    rename(&mut operation).then_some(operation)
}

fn rename(operation: &mut Operation) -> bool {
    match operation {
        Operation::Create { xml, .. }
        | Operation::Modify { xml, .. }
        | Operation::Replace { xml, .. }
        | Operation::Patch { xml } => renamed(xml).map(|new| *xml = new).is_some(),
        Operation::Transaction(steps) => {
            steps.iter_mut().map(rename).filter(|did| *did).count() > 0
        }
        _ => false,
    }
}

fn renamed(xml: &str) -> Option<String> {
    let mut doc = Doc::parse(Some(xml).filter(|xml| xml.contains("romoted"))?).ok()?;
    let mut changes: Vec<(NodeId, &str, &str)> = Vec::new();
    for node in doc.root().descendants() {
        let is_role = |name: &str| ATTRIBUTES.contains(&name);
        let names: &[&str] = match node.name() {
            "change-attr" if node.attr("name").is_some_and(is_role) => &["value"],
            _ => &ATTRIBUTES,
        };
        let change = |name: &&'static str| Some((node.id(), *name, former(node.attr(name)?)?));
        changes.extend(names.iter().filter_map(change));
    }
    changes.iter().for_each(|(node, name, role)| doc.set_attr(*node, name, role));
    (!changes.is_empty()).then(|| doc.root().to_xml(Style::Compact))
}
