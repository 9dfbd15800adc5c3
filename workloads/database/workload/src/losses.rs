//! What promotions have destroyed. It is kept in the CIB, and is a problem, until an operator dismisses it.

use cib_model::Time;
use cib_store::Operation;
use cib_xml::Doc;
use common_text::command;
use crm_procedures::edit;
use crm_service::{Code, Problem, Remedy};
use database_replication::losses::{Loss, Losses};
use database_replication::names;

use crate::database::has_record;

pub fn of(cib: &Doc, id: &str) -> Losses {
    let text = cib.root().find_id(&names::losses(id)).and_then(|pair| pair.attr("value"));
    text.and_then(Losses::decode).unwrap_or_default()
}

/// The edit that adds losses; `None` if the database is gone.
pub fn record(cib: &Doc, id: &str, found: &[Loss]) -> Option<Operation> {
    if !has_record(cib, id) {
        return None;
    }

    let mut losses = of(cib, id);
    for loss in found {
        losses.add(loss.clone());
    }

    let name = names::losses(id);
    let mut block = Doc::with_attrs("cluster_property_set", &[("id", names::RECORDS)]);
    let pair = [("id", &*name), ("name", &name), ("value", &losses.encode())];
    block.append_with(block.root_id(), "nvpair", &pair);

    // The database may be deleted meanwhile.
    let path =
        format!("configuration/crm_config/*/nvpair[@id={}]", cib_xml::quoted(&names::record(id)));
    Some(edit::only_if(&path, edit::modify("crm_config", &block, true)))
}

/// The edit that dismisses a database's losses; `None` if it has none.
pub fn dismiss(cib: &Doc, id: &str) -> Option<Operation> {
    let pair = cib.root().find_id(&names::losses(id))?;
    Some(Operation::DeleteAll { xpath: cib_xml::path_of(pair) })
}

/// One problem for all these losses; `None` without any.
pub fn problem(id: &str, losses: &[Loss]) -> Option<Problem> {
    let mut events = Vec::new();
    for loss in losses {
        let time = Time::from_epoch(loss.at_s).text();
        events.push(format!("{} when {} became its primary at {time}", loss.describe(), loss.node));
    }
    let cause = format!("The database {id} lost {}", events.join("; "));

    let has_slots = losses.iter().any(|loss| !loss.slots.is_empty());
    let has_tables = losses.iter().any(|loss| !loss.tables.is_empty());
    let lead = match (has_slots, has_tables) {
        (true, true) => {
            "Synchronize the consumer of each slot anew, restore the unlogged data, and run"
        }
        (true, false) => {
            "Synchronize the consumer of each slot anew, because it has missed changes, and run"
        }
        (false, true) => "Restore the unlogged data if you need it, and run",
        (false, false) => return None,
    };
    let dismiss = command!("systole resource cleanup {} --repaired", id);
    Some(Problem::new(Code::DataLoss, cause, Remedy::after_repair(lead, dismiss.into())).of(id))
}
