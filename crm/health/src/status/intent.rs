//! Finds the resources that the operator has stopped, directly or through something that they need.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::{Constraint, INFINITY, Order, OrderKind, ResourceKind, base_name, parse_op_key};
use crm_scheduler::overview::Overview;

use crate::services::lineage;

/// The configured ids of the primitives that are disabled, lack a ticket, or wait for such a resource. A
/// primitive with a failure counts only if it is disabled itself, so that no outage is hidden.
pub(super) fn held_back(view: &Overview) -> BTreeSet<&str> {
    let keys = view.failed.iter().filter_map(|failure| parse_op_key(failure.op.key()?));
    let failed: BTreeSet<&str> = keys.map(|(id, ..)| base_name(id)).collect();

    let mut found = BTreeSet::new();
    let mut active = BTreeSet::new();
    let names = Names::of(view);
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
        found.extend(names.primitives(name).into_iter().filter(|id| !failed.contains(id)));
    }

    let mut dependents = dependents(view);
    let mut left = Vec::from_iter(found.iter().copied());
    while let Some(stopped) = left.pop() {
        let own_names = names.of_primitive.get(stopped).into_iter().flatten();
        let waiting = own_names.filter_map(|name| dependents.remove(name)).flatten();
        for id in waiting.flat_map(|name| names.primitives(name)) {
            if !failed.contains(id) && !active.contains(id) && found.insert(id) {
                left.push(id);
            }
        }
    }
    found
}

/// Takes primitives that are down, each with the number of its outage. Returns those that need a primitive of another
/// outage, with the number of that one.
pub(super) fn waiting_for<'a>(
    view: &'a Overview,
    down: &[(&str, usize)],
) -> BTreeMap<&'a str, usize> {
    let names = Names::of(view);
    let dependents = dependents(view);
    let outages: BTreeMap<&str, usize> = down.iter().copied().collect();

    let mut found = BTreeMap::new();
    for (id, outage) in down {
        let own_names = names.of_primitive.get(*id).into_iter().flatten();
        let waiting = own_names.filter_map(|name| dependents.get(name)).flatten();
        for dependent in waiting.flat_map(|name| names.primitives(name)) {
            if outages.get(dependent).is_some_and(|own| own != outage) {
                found.entry(dependent).or_insert(*outage);
            }
        }
    }
    found
}

/// The names by which constraints refer to primitives: their ids, containers, templates and tags.
#[derive(Default)]
struct Names<'a> {
    members: BTreeMap<&'a str, BTreeSet<&'a str>>,
    of_primitive: BTreeMap<&'a str, BTreeSet<&'a str>>,
}

impl<'a> Names<'a> {
    fn of(view: &'a Overview) -> Names<'a> {
        let mut names = Names::default();
        for (ix, rsc) in
            view.resources.iter().enumerate().filter(|(_, rsc)| rsc.children.is_empty())
        {
            for def in lineage(view, ix).map(|ix| &view.resources[ix].def) {
                for name in def.template.iter().chain([&def.id]) {
                    names.add(name, &rsc.def.id);
                }
            }
        }
        for (tag, ids) in &view.model().tags {
            for id in ids {
                for primitive in names.primitives(id) {
                    names.add(tag, primitive);
                }
            }
        }
        names
    }

    fn add(&mut self, name: &'a str, primitive: &'a str) {
        self.members.entry(name).or_default().insert(primitive);
        self.of_primitive.entry(primitive).or_default().insert(name);
    }

    fn primitives(&self, name: &str) -> BTreeSet<&'a str> {
        self.members.get(name).cloned().unwrap_or_default()
    }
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

/// For each name, the names of the resources that cannot start without it.
fn dependents(view: &Overview) -> BTreeMap<&str, Vec<&str>> {
    let id = |ix: usize| &*view.resources[ix].def.id;
    let mut pairs = Vec::new();
    for group in view.resources.iter().filter(|rsc| rsc.def.kind == ResourceKind::Group) {
        pairs.extend(group.children.windows(2).map(|pair| (id(pair[0]), id(pair[1]))));
    }
    for colocation in view.colocations.iter().filter(|colocation| colocation.score >= INFINITY) {
        pairs.push((id(colocation.primary), id(colocation.dependent)));
    }
    for constraint in &view.model().constraints {
        if let Constraint::Order(order) = constraint {
            pairs.extend(mandatory_starts(order));
        }
    }

    let mut found: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (first, then) in pairs {
        found.entry(first).or_default().push(then);
    }
    found
}

fn mandatory_starts(order: &Order) -> Vec<(&str, &str)> {
    let brings_up = |action: Option<&str>| matches!(action, None | Some("start" | "promote"));
    let mut pairs = Vec::new();
    if order.kind != OrderKind::Mandatory {
        return pairs;
    }

    if brings_up(order.first_action.as_deref()) && brings_up(order.then_action.as_deref()) {
        pairs.extend(order.first.as_deref().zip(order.then.as_deref()));
    }
    for (at, set) in order.sets.iter().enumerate() {
        if !brings_up(set.action.as_deref()) {
            continue;
        }
        if set.sequential != Some(false) {
            pairs.extend(set.members.windows(2).map(|pair| (&*pair[0], &*pair[1])));
        }
        if set.require_all != Some(false)
            && let Some(next) = order.sets.get(at + 1)
        {
            for first in &set.members {
                pairs.extend(next.members.iter().map(|then| (&**first, &**then)));
            }
        }
    }
    pairs
}
