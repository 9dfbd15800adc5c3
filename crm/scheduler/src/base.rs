//! The policy engine's core types: nodes, resources and actions, which refer to each other by index.

mod action;
mod names;
mod node;
mod reason;
mod resource;
mod sort;
mod table;

pub(crate) use action::{Action, ActionFlags, OnFail, OrderFlags, Rel, Rels, Requires};
pub(crate) use names::{Names, Sym, task};
pub(crate) use node::{DigestMatch, Digests, Node, NodeKind};
pub(crate) use reason::{Contribution, Reason};
pub(crate) use resource::{Assignment, MultiplyActive, Replica, Rsc, RscFlags, Variant};
pub(crate) use sort::{insert_sorted, merge_sort};
pub(crate) use table::{Probe, Slot, Table};

/// Gives a phase access to the tables and methods of the previous phase, which it owns.
macro_rules! builds_on {
    ($phase:ty, $before:ident: $type:ty) => {
        impl std::ops::Deref for $phase {
            type Target = $type;

            fn deref(&self) -> &$type {
                &self.$before
            }
        }

        impl std::ops::DerefMut for $phase {
            fn deref_mut(&mut self) -> &mut $type {
                &mut self.$before
            }
        }
    };
}
pub(crate) use builds_on;

/// Index of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeIx(pub u32);

/// Index of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RscIx(pub u32);

/// Index of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ActionIx(pub u32);

impl NodeIx {
    pub(crate) fn at(self) -> usize {
        self.0 as usize
    }
}
