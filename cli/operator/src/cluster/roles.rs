//! Writes roles by the names that the CIB's schema has: before 3.7, they are Master and Slave.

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

/// Whether the schema that this CIB declares has only the former names.
pub(super) fn are_former(cib: &Doc) -> bool {
    cli_tools::preference::role(cib, true) == former("Promoted")
}

/// The operation with the former names; `None` if it writes no role that has one.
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
