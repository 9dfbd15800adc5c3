//! The nodes and resources that only one procedure at a time may work on.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::{Constraint, Model, OrderKind, ResourceSet, Str};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Claims {
    pub nodes: BTreeSet<String>,
    /// A resource stands for the outermost one that contains it, and for all that depend on that.
    pub resources: BTreeSet<String>,
    /// No other procedure may be in progress.
    pub is_exclusive: bool,
}

impl Claims {
    pub fn on_resources<'a>(ids: impl IntoIterator<Item = &'a String>) -> Claims {
        Claims { resources: ids.into_iter().cloned().collect(), ..Claims::default() }
    }

    /// A drain can move any resource, and uses up the redundancy of all of them.
    pub fn to_drain<'a>(nodes: impl IntoIterator<Item = &'a String>) -> Claims {
        Claims { nodes: nodes.into_iter().cloned().collect(), ..Claims::exclusive() }
    }

    pub fn exclusive() -> Claims {
        Claims { is_exclusive: true, ..Claims::default() }
    }

    pub(crate) fn overlap(&self, other: &Claims, model: &Model) -> bool {
        if self.is_exclusive || other.is_exclusive || !self.nodes.is_disjoint(&other.nodes) {
            return true;
        }
        let affects = Affects::of(model);
        !affects.closure(&self.resources).is_disjoint(&affects.closure(&other.resources))
    }
}

/// For each resource, tag and template, those that its interruption can interrupt directly.
#[derive(Default)]
struct Affects<'a>(BTreeMap<&'a str, Vec<&'a str>>);

impl<'a> Affects<'a> {
    fn of(model: &'a Model) -> Affects<'a> {
        let mut affects = Affects::default();
        for constraint in &model.constraints {
            match constraint {
                Constraint::Order(order) if order.kind == OrderKind::Mandatory => {
                    affects.add_constraint(&order.first, &order.then, &order.sets);
                }
                Constraint::Colocation(with) => {
                    affects.add_constraint(&with.primary, &with.dependent, &with.sets);
                }
                _ => {}
            }
        }

        // A tag or template ties its resources together only if a constraint names it.
        let constrained: BTreeSet<&str> = affects.0.keys().copied().collect();
        for (tag, members) in model.tags.iter().filter(|(tag, _)| constrained.contains(&**tag)) {
            for member in members {
                affects.tie(tag, member);
            }
        }
        let mut open: Vec<_> = model.resources.iter().collect();
        while let Some(def) = open.pop() {
            if let Some(template) = def.template.as_deref().filter(|id| constrained.contains(id)) {
                affects.tie(template, &def.id);
            }
            for child in &def.children {
                affects.tie(&def.id, &child.id);
                open.push(child);
            }
        }
        affects
    }

    fn add_constraint(
        &mut self,
        on: &'a Option<Str>,
        dependent: &'a Option<Str>,
        sets: &'a [ResourceSet],
    ) {
        if let (Some(on), Some(dependent)) = (on, dependent) {
            self.0.entry(on).or_default().push(dependent);
            self.0.entry(dependent).or_default();
        }

        // The direction within sets depends on several options, so both are assumed.
        let members: Vec<&Str> = sets.iter().flat_map(|set| &set.members).collect();
        for pair in members.windows(2) {
            self.tie(pair[0], pair[1]);
        }
    }

    fn tie(&mut self, one: &'a str, other: &'a str) {
        self.0.entry(one).or_default().push(other);
        self.0.entry(other).or_default().push(one);
    }

    fn closure(&self, ids: &'a BTreeSet<String>) -> BTreeSet<&'a str> {
        let mut found = BTreeSet::new();
        let mut open: Vec<&str> = ids.iter().map(String::as_str).collect();
        while let Some(id) = open.pop() {
            if found.insert(id) {
                open.extend(self.0.get(id).into_iter().flatten());
            }
        }
        found
    }
}
