//! The undo log of a transaction.

use crate::arena::{AttrData, NodeData};

#[derive(Clone, Copy)]
pub(crate) enum Saved {
    Node(u32, NodeData),
    Attr(u32, AttrData),
    /// The number of a node's children.
    Count(u32, u32),
}

/// The former state of everything that a transaction wrote.
#[derive(Clone, Default)]
pub struct Journal {
    pub(crate) saved: Vec<Saved>,
    /// The lengths of the arenas when the transaction began.
    pub(crate) nodes: usize,
    pub(crate) attrs: usize,
    pub(crate) text: usize,
    pub(crate) names: usize,
}

impl std::fmt::Debug for Journal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "journal of {} writes", self.saved.len())
    }
}

impl Journal {
    pub(crate) fn save_node(&mut self, ix: u32, data: NodeData) {
        if (ix as usize) < self.nodes {
            self.saved.push(Saved::Node(ix, data));
        }
    }

    pub(crate) fn save_attr(&mut self, ix: u32, data: AttrData) {
        if (ix as usize) < self.attrs {
            self.saved.push(Saved::Attr(ix, data));
        }
    }

    pub(crate) fn save_count(&mut self, ix: u32, count: u32) {
        if (ix as usize) < self.nodes {
            self.saved.push(Saved::Count(ix, count));
        }
    }

    /// Whether nothing was written.
    pub fn is_empty(&self) -> bool {
        self.saved.is_empty()
    }
}
