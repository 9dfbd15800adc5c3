//! Finds the resources that the operator has stopped, directly or through something that they need.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::{Constraint, ResourceKind, base_name, parse_op_key};
use crm_scheduler::overview::Overview;

use crate::dependencies::Dependencies;

/// The configured ids of the primitives that are disabled, lack a ticket, or wait for such a resource. A
/// primitive with a failure counts only if it is disabled itself, so that no outage is hidden.
pub(super) fn held_back(view: &Overview) -> BTreeSet<&str> {
    let keys = view.failed.iter().filter_map(|failure| parse_op_key(failure.op.key()?));
    let failed: BTreeSet<&str> = keys.map(|(id, ..)| base_name(id)).collect();

    let mut found = BTreeSet::new();
    let mut active = BTreeSet::new();
    let dependencies = Dependencies::of(view);
    for rsc in view.resources.iter().filter(|rsc| rsc.children.is_empty()) {
        let is_empty_collective = rsc.def.kind != ResourceKind::Primitive;
        if rsc.disabled || view.stop_all || is_empty_collective {
            found.insert(&*rsc.def.id);
        }
        if !rsc.nodes.is_empty() {
            active.insert(&*rsc.def.id);
        }
    }

    for name in without_ticket(view) {
        found.extend(dependencies.primitives(name).filter(|id| !failed.contains(id)));
    }

    let waits = |id: &str| !failed.contains(id) && !active.contains(id);
    let waiting = dependencies.spread(found.iter().copied(), waits);
    found.extend(waiting.into_keys());
    found
}

/// Takes primitives that are down, each with the number of its outage. Returns those that need a primitive of another
/// outage, with the number of that one.
pub(super) fn waiting_for<'a>(
    view: &'a Overview,
    down: &[(&str, usize)],
) -> BTreeMap<&'a str, usize> {
    let dependencies = Dependencies::of(view);
    let outages: BTreeMap<&str, usize> = down.iter().copied().collect();

    let mut found = BTreeMap::new();
    for (id, outage) in down {
        for dependent in dependencies.direct(id) {
            if outages.get(dependent).is_some_and(|own| own != outage) {
                found.entry(dependent).or_insert(*outage);
            }
        }
    }
    found
}

fn without_ticket(view: &Overview) -> Vec<&str> {
    let model = view.model();
    let mut names = Vec::new();
    for constraint in &model.constraints {
        let Constraint::Ticket(needs) = constraint else { continue };
        let ticket = model.tickets.iter().find(|ticket| Some(&ticket.id) == needs.ticket.as_ref());
        if ticket.is_none_or(|ticket| !ticket.granted || ticket.standby) {
            let in_sets = needs.sets.iter().flat_map(|set| &set.members);
            names.extend(needs.rsc.iter().chain(in_sets).map(|name| &**name));
        }
    }
    names
}
