//! Reads a database from the CIB, and addresses its supervisors.

use cib_store::Operation;
use cib_xml::Doc;
use crm_api::Request;
use crm_attributes::Update;
use crm_procedures::observation::Observation;
use crm_procedures::replicated::Replicated;
use crm_procedures::step::{Cause, Failure};
use database_replication::{Record, Report, Reports, names};

use crate::primitives::databases;

pub use database_replication::{Database, best_standby};

/// A report that cannot be read counts as missing.
pub fn read(cib: &Doc, service: &Replicated) -> Database {
    let id = &service.id;
    let record = record(cib, id);
    let parameter = |name: &str| service.parameters.get(name);

    let reports = service.reports.iter();
    let reports: Reports =
        reports.filter_map(|(node, text)| Some((node.clone(), Report::decode(text)?))).collect();

    // ACLs may hide the nodes that determine the number of instances.
    let instances = service.instances.max(reports.len());
    let mut database = Database::new(id, instances, parameter, record, reports);
    database.is_paused = cib.root().find_id(&names::hands_off(id)).is_some();
    database.barred.extend(service.barred.clone());
    database
}

/// The database that a procedure works on.
pub fn find(seen: &Observation<'_>, id: &str) -> Result<Database, Failure> {
    let cib = &seen.facts.cib;
    match seen.replicated.get(id) {
        Some(service) if databases(cib).any(|(known, _)| known == id) => Ok(read(cib, service)),
        _ => Err(Cause::Failed.because(format!("the database {id} does not exist"))),
    }
}

/// Passes a request to the supervisor of one server.
pub fn request(id: &str, node: &str, request: database_replication::Request) -> Request {
    Request::UpdateAttributes(vec![Update::set(node, &names::request(id), request.name())])
}

/// `None` also if the record cannot be read.
pub fn record(cib: &Doc, id: &str) -> Option<Record> {
    cib.root().find_id(&names::record(id))?.attr("value")?.parse().ok()
}

pub fn has_record(cib: &Doc, id: &str) -> bool {
    cib.root().find_id(&names::record(id)).is_some()
}

/// The edit that deletes a database's record; `None` if there is none.
pub(crate) fn delete_record(cib: &Doc, id: &str) -> Option<Operation> {
    let pair = cib.root().find_id(&names::record(id))?;
    Some(Operation::DeleteAll { xpath: cib_xml::path_of(pair) })
}

/// Deletes the properties with a database's record and losses, and their block if nothing else is in it.
pub fn forget_record(cib: &mut Doc, id: &str) {
    for name in [names::losses(id), names::record(id)] {
        let Some(pair) = cib.root().find_id(&name) else { continue };
        let block = pair.parent().filter(|block| block.children().count() == 1);
        cib.detach(block.unwrap_or(pair).id());
    }
}
