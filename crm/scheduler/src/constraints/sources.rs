//! Maps locations, colocations and orderings back to the configured constraints.
//!
//! Their own ids do not do that: for compatibility, they are those of rules and sets.

use std::collections::BTreeMap;

use cib_model::Constraint;

use super::{Constrained, Ordering};

/// Constraints are given by their indices in the model. What resources imply, as in a group, has no entry.
#[derive(Debug, Default)]
pub(crate) struct Sources {
    locations: BTreeMap<usize, usize>,
    colocations: BTreeMap<usize, usize>,
    /// The orderings of each order constraint. They are copies, because applying the orderings consumes them.
    pub(crate) orders: Vec<(usize, Vec<Ordering>)>,
}

/// The lengths of the lists to which a constraint adds.
#[derive(Clone, Copy)]
pub(super) struct ListEnds {
    locations: usize,
    colocations: usize,
    orderings: usize,
}

impl Constrained {
    pub(super) fn list_ends(&self) -> ListEnds {
        ListEnds {
            locations: self.locations.len(),
            colocations: self.colocs.len(),
            orderings: self.orderings.len(),
        }
    }

    /// Attributes everything that has been added since `start` to a constraint.
    pub(super) fn note_source(&mut self, constraint: usize, start: ListEnds) {
        let end = self.list_ends();
        let with_source = |at| (at, constraint);
        self.sources.locations.extend((start.locations..end.locations).map(with_source));
        self.sources.colocations.extend((start.colocations..end.colocations).map(with_source));

        if matches!(self.model.constraints[constraint], Constraint::Order(_)) {
            let orderings = self.orderings[start.orderings..].to_vec();
            self.sources.orders.push((constraint, orderings));
        }
    }

    /// `None` if the location stands for a node's health.
    pub(crate) fn location_source(&self, location: usize) -> Option<&cib_model::Location> {
        match &self.model.constraints[*self.sources.locations.get(&location)?] {
            Constraint::Location(location) => Some(location),
            _ => None,
        }
    }

    /// `None` if a group, bundle or container implies the colocation.
    pub(crate) fn colocation_source(&self, coloc: usize) -> Option<&Constraint> {
        Some(&self.model.constraints[*self.sources.colocations.get(&coloc)?])
    }
}
