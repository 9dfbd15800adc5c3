//! Collects what a workload needs in order to summarize a replicated service.

use cib_model::Role;
use crm_procedures::replicated::Replicated;
use crm_procedures::{Facts, Workloads};
use crm_scheduler::overview::Overview;
use crm_service::Service;

use crate::services::parameters;

/// The summaries of all replicated services.
pub(crate) fn summaries(workloads: Workloads, facts: &Facts, view: &Overview) -> Vec<Service> {
    let mut all = Vec::new();
    for (id, workload) in workloads.services(&facts.cib) {
        all.push(workload.summarize(&facts.cib, &read(facts, view, id), facts.now.seconds));
    }
    all
}

pub(crate) fn read(facts: &Facts, view: &Overview, id: &str) -> Replicated {
    let mut reports = facts.reports.get(id).cloned().unwrap_or_default();
    reports.retain(|node, _| !is_gone(facts, view, node));

    let mut service = Replicated { id: id.to_owned(), reports, ..definition(view, id) };
    service.running.retain(|node| !is_gone(facts, view, node));
    service
}

/// The last report of a lost node remains for a while, and must not count.
fn is_gone(facts: &Facts, view: &Overview, node: &str) -> bool {
    // A node whose status ACLs hide appears to be offline.
    let is_offline = view.nodes.iter().any(|known| *known.name == *node && !known.online);
    facts.is_absent(node) || (is_offline && !facts.is_restricted())
}

/// Parameters that differ between the nodes have the values of the promoted instance, which enforces them.
fn definition(view: &Overview, id: &str) -> Replicated {
    let all = view.resources.iter().enumerate();
    let instances: Vec<_> = all.filter(|(_, rsc)| *rsc.def.id == *id && !rsc.removed).collect();

    let leading =
        instances.iter().max_by_key(|(_, rsc)| (rsc.role == Role::Promoted, !rsc.nodes.is_empty()));
    let Some((ix, rsc)) = leading else { return Replicated::default() };
    let hosts = instances.iter().flat_map(|(_, rsc)| &rsc.nodes);
    Replicated {
        instances: instances.len(),
        running: hosts.map(|node| view.nodes[*node].name.to_string()).collect(),
        parameters: parameters(view, *ix, rsc.nodes.first().copied()),
        ..Replicated::default()
    }
}
