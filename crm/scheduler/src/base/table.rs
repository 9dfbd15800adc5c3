//! The scores of a resource on all nodes: one row of a matrix.

use std::sync::Arc;

use cib_model::add_scores;

use super::{Contribution, NodeIx, Reason};

/// Whether a resource is probed on a node. If constraints differ, the greatest value wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Probe {
    #[default]
    Always,
    Never,
    Exclusive,
}

/// A resource's score and state on one node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Slot {
    /// Whether the row has the node.
    pub(crate) present: bool,
    pub(crate) probe: Probe,
    pub(crate) score: i32,
    /// Number of instances assigned to the node. 16 bits keep a slot at 8 bytes, and there are millions of
    /// slots.
    pub(crate) count: u16,
}

impl Slot {
    /// Whether the node has fewer instances than this. The limit is capped at the counter's maximum.
    pub(crate) fn has_fewer_than(&self, instances: i32) -> bool {
        self.count < u16::MAX && i32::from(self.count) < instances
    }
}

/// One row, indexed by node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    slots: Vec<Slot>,
    /// Where the scores come from, in a plan that keeps origins. They are part of the row, so that restoring a row
    /// after a trial also forgets the trial's origins. Shared, because most copies of a row are discarded.
    origins: Option<Arc<Vec<Contribution>>>,
}

/// A row from the slots of all nodes.
impl FromIterator<Slot> for Table {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> Table {
        Table { slots: slots.into_iter().collect(), origins: None }
    }
}

impl Table {
    pub(crate) fn get(&self, node: NodeIx) -> Option<&Slot> {
        self.slots.get(node.at()).filter(|s| s.present)
    }

    pub(crate) fn get_mut(&mut self, node: NodeIx) -> Option<&mut Slot> {
        self.slots.get_mut(node.at()).filter(|s| s.present)
    }

    pub(crate) fn insert(&mut self, node: NodeIx, slot: Slot) {
        if self.slots.len() <= node.at() {
            self.slots.resize(node.at() + 1, Slot::default());
        }
        self.slots[node.at()] = Slot { present: true, ..slot };
    }

    pub(crate) fn remove(&mut self, node: NodeIx) {
        if let Some(slot) = self.slots.get_mut(node.at()) {
            slot.present = false;
        }
    }

    /// Adds the nodes that this row lacks from another one.
    pub(crate) fn add_missing(&mut self, other: &Table) {
        if self.slots.is_empty() {
            self.slots.clone_from(&other.slots);
            return;
        }
        if self.slots.len() < other.slots.len() {
            self.slots.resize(other.slots.len(), Slot::default());
        }
        for (own, theirs) in self.slots.iter_mut().zip(&other.slots) {
            if theirs.present && !own.present {
                *own = *theirs;
            }
        }
    }

    /// The nodes of the row.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeIx> {
        self.iter().map(|(n, _)| n)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeIx, &Slot)> {
        let present = self.slots.iter().enumerate().filter(|(_, s)| s.present);
        present.map(|(i, s)| (NodeIx(i as u32), s))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (NodeIx, &mut Slot)> {
        let present = self.slots.iter_mut().enumerate().filter(|(_, s)| s.present);
        present.map(|(i, s)| (NodeIx(i as u32), s))
    }

    pub(crate) fn score(&self, node: NodeIx) -> Option<i32> {
        self.get(node).map(|s| s.score)
    }

    /// Records the origin of a score that has been added.
    pub(crate) fn note(&mut self, node: NodeIx, score: i32, why: Reason) {
        let origins = Arc::make_mut(self.origins.get_or_insert_default());
        origins.push(Contribution { node, score, why });
    }

    /// The recorded contributions to all scores, in the order in which they were made.
    pub(crate) fn origins(&self) -> &[Contribution] {
        self.origins.as_deref().map_or(&[], Vec::as_slice)
    }

    pub(crate) fn origins_on(&self, node: NodeIx) -> impl Iterator<Item = &Contribution> {
        self.origins().iter().filter(move |part| part.node == node)
    }

    /// Replaces the scores, and keeps the origins recorded so far.
    pub(crate) fn overwrite(&mut self, other: Table) {
        self.slots = other.slots;
    }

    pub(crate) fn add(&mut self, node: NodeIx, score: i32) {
        if let Some(slot) = self.get_mut(node) {
            slot.score = add_scores(slot.score, score);
        }
    }
}
