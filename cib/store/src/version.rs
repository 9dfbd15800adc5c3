//! The three numbers that order the states of a CIB.

use std::fmt;

use cib_xml::{Doc, NodeId};
use serde::{Deserialize, Serialize};

/// Version of a CIB; later states compare greater.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Version {
    /// Set by administrators; never changed by the cluster except on erasing and upgrading.
    pub admin_epoch: u64,
    /// Grows with every change of the configuration.
    pub epoch: u64,
    /// Grows with every other change, and starts at 0 again with each epoch.
    pub num_updates: u64,
}

impl Version {
    /// The version that the root element of `doc` says; what is missing or no number counts as 0.
    pub fn of(doc: &Doc) -> Version {
        let root = doc.root();
        let get = |name| root.attr(name).and_then(|v| v.parse().ok()).unwrap_or(0);
        Version {
            admin_epoch: get("admin_epoch"),
            epoch: get("epoch"),
            num_updates: get("num_updates"),
        }
    }

    /// Writes the version to the root element of `doc`.
    pub fn write(self, doc: &mut Doc) {
        let root: NodeId = doc.root_id();
        doc.set_attr(root, "admin_epoch", &self.admin_epoch.to_string());
        doc.set_attr(root, "epoch", &self.epoch.to_string());
        doc.set_attr(root, "num_updates", &self.num_updates.to_string());
    }

    /// Whether both versions have the same configuration.
    pub fn same_config(self, other: Version) -> bool {
        self.config() == other.config()
    }

    /// The part that counts changes of the configuration.
    pub fn config(self) -> (u64, u64) {
        (self.admin_epoch, self.epoch)
    }
}

/// Which quorate view a state of the CIB has been through last; later ones compare greater.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Term {
    /// Grows when a partition that is quorate without a majority knows that all others are down:
    /// whatever those have been through in views of their own counts less. In a cluster with an
    /// arbiter it also grows with each view of a majority.
    pub generation: u64,
    /// The view, or more.
    pub view: u64,
}

/// More than the number of any view.
const ERA: u64 = 1 << 44;

impl Term {
    /// Begins the generation after this one.
    pub(crate) fn count_generation(&mut self) {
        self.generation = self.generation.saturating_add(1);
    }

    /// Begins the generation that is named after this view. Every later view that has a member of this one
    /// has a higher number, even if this term never got to that member's disk.
    pub(crate) fn name_generation(&mut self) {
        let era = self.generation - self.generation % ERA;
        self.generation = self.generation.max(era.saturating_add(self.view));
    }

    /// Begins a generation that is later than all those named after views that this partition has missed.
    pub(crate) fn skip_generations(&mut self) {
        self.generation = (self.generation - self.generation % ERA).saturating_add(ERA);
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.admin_epoch, self.epoch, self.num_updates)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(begin: fn(&mut Term), generation: u64, view: u64) -> Term {
        let mut term = Term { generation, view };
        begin(&mut term);
        term
    }

    #[test]
    fn a_later_view_wins_although_it_has_missed_generations() {
        let first = after(Term::name_generation, 0, 10);
        let second = after(Term::name_generation, first.generation, 20);
        assert!(second > Term { generation: first.generation, view: 99 }, "a rival's own views");
        assert!(after(Term::name_generation, 0, 30) > second);
    }

    #[test]
    fn a_minority_that_goes_on_wins_against_views_that_it_has_missed() {
        let minority = after(Term::skip_generations, 10, 20);
        assert!(minority > after(Term::name_generation, 10, 9999));
        let rejoined = after(Term::name_generation, minority.generation, 10_000);
        assert!(rejoined.generation > minority.generation);
        assert!(after(Term::skip_generations, minority.generation, 30) > rejoined);
    }
}
