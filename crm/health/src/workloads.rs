//! The workloads that replicate their data. No other file of this crate names one.

use cib_model::Role;
use cib_xml::Doc;
use crm_failover::parameters;
use crm_procedures::Facts;
use crm_procedures::database::{self, Database, Definition};
use crm_scheduler::overview::Overview;
use crm_service::Service;

/// Whether a CIB has a replicated service.
pub fn has_services(cib: &Doc) -> bool {
    cib_model::database::databases(cib).next().is_some()
}

/// The summaries of all replicated services.
pub(crate) fn summaries(facts: &Facts, view: &Overview) -> Vec<Service> {
    let databases = cib_model::database::databases(&facts.cib);
    databases.map(|(id, _)| database(facts, view, id).summarize(facts.now.seconds)).collect()
}

/// A database in the terms of its engine, for its own commands and procedures.
pub fn database(facts: &Facts, view: &Overview, id: &str) -> Database {
    let mut reports = facts.reports.get(id).cloned().unwrap_or_default();
    reports.retain(|node, _| !is_gone(facts, view, node));
    database::read(&facts.cib, id, &definition(view, id), reports)
}

/// The last report of a lost node remains for a while, and must not count.
fn is_gone(facts: &Facts, view: &Overview, node: &str) -> bool {
    // A node whose status ACLs hide appears to be offline.
    let is_offline = view.nodes.iter().any(|known| *known.name == *node && !known.online);
    facts.is_absent(node) || (is_offline && !facts.is_restricted())
}

/// Parameters that differ between the nodes have the values of the promoted instance, which enforces them.
fn definition(view: &Overview, id: &str) -> Definition {
    let all = view.resources.iter().enumerate();
    let instances: Vec<_> = all.filter(|(_, rsc)| *rsc.def.id == *id && !rsc.removed).collect();

    let leading =
        instances.iter().max_by_key(|(_, rsc)| (rsc.role == Role::Promoted, !rsc.nodes.is_empty()));
    let Some((ix, rsc)) = leading else { return Definition::default() };
    Definition {
        instances: instances.len(),
        parameters: parameters(view, *ix, rsc.nodes.first().copied()),
    }
}
