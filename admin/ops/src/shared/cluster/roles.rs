//! Rewrites an operation for a CIB whose schema has only the legacy names of roles.

use admin_base::roles::use_former_names;
use cib_store::Operation;
use cib_xml::{Doc, Style};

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
    use_former_names(&mut doc).then(|| doc.root().to_xml(Style::Compact))
}
