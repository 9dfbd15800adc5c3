//! Reads a database from the CIB, and addresses its supervisors.

use cib_model::Attrs;
use cib_xml::Doc;
use crm_api::Request;
use crm_attributes::Update;
use database_replication::{Reports, names};

pub use database_replication::{Database, best_standby};

/// What the configuration of a replicated service amounts to, with templates and rules applied.
#[derive(Clone, Debug, Default)]
pub struct Definition {
    pub instances: usize,
    pub parameters: Attrs,
}

pub fn read(cib: &Doc, id: &str, definition: &Definition, reports: Reports) -> Database {
    let record = cib.root().find_id(&names::record(id)).and_then(|pair| pair.attr("value"));
    let record = record.and_then(|text| text.parse().ok());
    let parameter = |name: &str| definition.parameters.get(name);

    // ACLs may hide the nodes that determine the number of instances.
    let instances = definition.instances.max(reports.len());
    Database {
        is_paused: cib.root().find_id(&names::hands_off(id)).is_some(),
        ..Database::new(id, instances, parameter, record, reports)
    }
}

/// Passes a request to the supervisor of one server.
pub fn request(id: &str, node: &str, request: database_replication::Request) -> Request {
    Request::UpdateAttributes(vec![Update::set(node, &names::request(id), request.name())])
}

/// Deletes the property with a database's record, and its block if nothing else is in it.
pub fn forget_record(cib: &mut Doc, id: &str) {
    let Some(pair) = cib.root().find_id(&names::record(id)) else { return };
    let block = pair.parent().filter(|block| block.children().count() == 1);
    cib.detach(block.unwrap_or(pair).id());
}
