//! Keeps new changes within the schema that a CIB declares, so that Pacemaker can still read it.
//!
//! The check runs on the requesting node, not on every replica, because replicas of the previous release
//! do not make it, and all replicas must reach the same result.

use cib_schema::{Schema, lacks_additions};
use cib_xml::Doc;

use crate::apply::{Context, apply};
use crate::error::{ErrorKind, StoreError};
use crate::operation::{Operation, Requester};

/// Rejects a change that uses a feature of a later schema than the declared one.
///
/// # Errors
/// Names the feature. All other checks are left to [`apply`].
pub fn fits_declared_schema(doc: &Doc, op: &Operation, who: &Requester) -> Result<(), StoreError> {
    let is_old =
        doc.root().attr("validate-with").and_then(Schema::named).is_some_and(lacks_additions);
    if who.internal || op.is_query() || op.is_status_only() || !(is_old || may_name_old_schema(op))
    {
        return Ok(());
    }
    let mut after = doc.clone();
    if apply(&mut after, op, &Context::of(who)).is_err() {
        return Ok(());
    }
    match cib_schema::too_new(doc, &after) {
        Some(problem) => Err(StoreError::new(ErrorKind::SchemaInvalid, problem.to_string())),
        None => Ok(()),
    }
}

/// A cheap text search that lets most changes skip copying the CIB.
fn may_name_old_schema(op: &Operation) -> bool {
    match op {
        Operation::Create { xml, .. }
        | Operation::Modify { xml, .. }
        | Operation::Replace { xml, .. }
        | Operation::Patch { xml } => {
            xml.split(['"', '\'']).filter_map(Schema::named).any(lacks_additions)
        }
        Operation::Transaction(steps) => steps.iter().any(may_name_old_schema),
        _ => false,
    }
}
