//! Which primitives cannot start without which: by a group, a mandatory order or a mandatory colocation.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::{Constraint, INFINITY, Order, OrderKind, ResourceKind};
use crm_scheduler::overview::Overview;

use crate::services::lineage;

/// Primitives are given by their configured ids.
pub(crate) struct Dependencies<'a> {
    names: Names<'a>,
    dependents: BTreeMap<&'a str, Vec<&'a str>>,
}

impl<'a> Dependencies<'a> {
    pub(crate) fn of(view: &'a Overview) -> Dependencies<'a> {
        Dependencies { names: Names::of(view), dependents: dependents(view) }
    }

    /// Adds a dependency that no constraint states.
    pub(crate) fn add(&mut self, first: &'a str, then: &'a str) {
        self.dependents.entry(first).or_default().push(then);
    }

    /// The primitives that a name in a constraint stands for.
    pub(crate) fn primitives(&self, name: &str) -> impl Iterator<Item = &'a str> {
        self.names.members.get(name).into_iter().flatten().copied()
    }

    fn names_of(&self, primitive: &str) -> impl Iterator<Item = &'a str> {
        self.names.of_primitive.get(primitive).into_iter().flatten().copied()
    }

    fn dependents_of(&self, name: &str) -> impl Iterator<Item = &'a str> {
        let names = self.dependents.get(name).into_iter().flatten();
        names.flat_map(|name| self.primitives(name))
    }

    /// The primitives that need this one directly.
    pub(crate) fn direct(&self, primitive: &str) -> impl Iterator<Item = &'a str> {
        self.names_of(primitive).flat_map(|name| self.dependents_of(name))
    }

    /// The primitives that need one of the `sources`, each with the first source that it needs. A chain of
    /// dependencies ends at a primitive that is not `affected`.
    pub(crate) fn spread(
        &self,
        sources: impl IntoIterator<Item = &'a str>,
        is_affected: impl Fn(&str) -> bool,
    ) -> BTreeMap<&'a str, &'a str> {
        let mut found = BTreeMap::new();
        let mut followed = BTreeSet::new();
        for source in sources {
            let mut left = vec![source];
            while let Some(primitive) = left.pop() {
                for name in self.names_of(primitive) {
                    if !followed.insert(name) {
                        continue;
                    }
                    for dependent in self.dependents_of(name) {
                        if dependent != source
                            && is_affected(dependent)
                            && !found.contains_key(dependent)
                        {
                            found.insert(dependent, source);
                            left.push(dependent);
                        }
                    }
                }
            }
        }
        found
    }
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
                for primitive in names.members.get(&**id).cloned().unwrap_or_default() {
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
