//! Explains resource placement.

use cib_xml::Doc;
use crm_scheduler::explain::{Explanation, explain};

use crate::edit::no_such;
use crate::model_of;

/// Explains a resource's placement, or why it is or is not on `node`.
///
/// # Errors
/// If the resource or the node does not exist.
pub fn of(cib: Doc, resource: &str, node: Option<&str>) -> anyhow::Result<Explanation> {
    let (model, now) = model_of(cib);
    explain(&model, now, resource, node).map_err(|error| no_such(error.to_string()))
}
