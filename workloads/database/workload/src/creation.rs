//! The order to create a database: the parameter `initial_primary`, as long as `adopt` is not set.
//!
//! It is carried out once. The first primary then sets `adopt`, which all releases obey, and which every copy of the
//! resource's definition has. Without its data, such a copy waits instead of serving an empty database.

use cib_store::Operation;
use cib_xml::Doc;
use crm_procedures::edit::{self, set_in_resource};
use crm_procedures::kinds::find_resource;
use crm_procedures::step::Failure;

use crate::database::{delete_record, has_record};

const NODE: &str = "initial_primary";
const IS_CLOSED: &str = "adopt";

/// Whether the configuration forbids creating an empty database.
pub fn is_closed(cib: &Doc, id: &str) -> bool {
    cib_model::is_true(edit::parameter(cib, id, IS_CLOSED))
}

/// The node that creates the database, or has created it.
pub fn node<'a>(cib: &'a Doc, id: &str) -> Option<&'a str> {
    edit::parameter(cib, id, NODE).filter(|node| !node.is_empty())
}

/// The edit that closes the order; `None` if there is no open one.
pub fn close_order(cib: &Doc, id: &str) -> Option<Operation> {
    if node(cib, id).is_none() || is_closed(cib, id) {
        return None;
    }
    Some(set_in_resource(edit::resource(cib, id)?, "instance_attributes", IS_CLOSED, "true"))
}

/// As [`close_order`], for a database that has a record. The edit fails if the record is gone by then, as after
/// [`order_again`].
pub fn close_recorded_order(cib: &Doc, id: &str) -> Option<Operation> {
    let close = close_order(cib, id).filter(|_| has_record(cib, id))?;
    let record = database_replication::names::record(id);
    let condition = format!("configuration/crm_config/*/nvpair[@id={}]", cib_xml::quoted(&record));
    Some(edit::only_if(&condition, close))
}

/// The edit that has a node create an empty database in place of one that is lost.
///
/// # Errors
/// If there is no such resource.
pub fn order_again(cib: &Doc, id: &str, node: &str) -> Result<Operation, Failure> {
    let primitive = find_resource(cib, id)?;
    let parameters = [(NODE, node), (IS_CLOSED, ""), ("initial_command", "")];
    let changes = parameters
        .map(|(name, value)| set_in_resource(primitive, "instance_attributes", name, value));
    Ok(edit::all(changes.into_iter().chain(delete_record(cib, id))))
}
