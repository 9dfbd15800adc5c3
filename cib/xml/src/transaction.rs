//! Transactions on a [`Doc`]: rollback and access to the previous state.
//!
//! The cost is proportional to the change, not the document size. While a transaction is open, every node and
//! attribute is saved before it is written. A rollback restores them in reverse order and truncates the
//! arenas. A committed journal is the difference between the two states, from which [`crate::patch`] builds a
//! patchset without comparing documents.

use rustc_hash::FxHashMap;

use crate::arena::{AttrData, NodeData};
use crate::journal::{Journal, Saved};
use crate::tree::{Doc, NodeId};

impl Journal {
    /// The state before the transaction, as far as it differs.
    pub(crate) fn before(&self) -> Before {
        let mut before = Before { existed: self.nodes, ..Before::default() };
        for saved in &self.saved {
            match saved {
                Saved::Node(ix, data) => {
                    if !before.nodes.contains_key(ix) {
                        before.touched.push(*ix);
                        before.nodes.insert(*ix, *data);
                        before.remainders |= remainder(*ix);
                    }
                }
                Saved::Attr(ix, data) => {
                    before.attrs.entry(*ix).or_insert(*data);
                }
                Saved::Count(..) => {}
            }
        }
        before
    }
}

/// Nodes and attributes as of the start of a transaction; absent ones are unchanged.
#[derive(Default)]
pub(crate) struct Before {
    /// Nodes from this index on are new.
    pub(crate) existed: usize,
    pub(crate) nodes: FxHashMap<u32, NodeData>,
    pub(crate) attrs: FxHashMap<u32, AttrData>,
    /// Keys of `nodes` in the order of the first write.
    pub(crate) touched: Vec<u32>,
    /// A 64-bit filter over these keys, to rule out a node without a table lookup.
    remainders: u64,
}

fn remainder(ix: u32) -> u64 {
    1 << (ix % 64)
}

impl Before {
    pub(crate) fn node<'a>(&'a self, doc: &'a Doc, ix: u32) -> &'a NodeData {
        let saved = if self.remainders & remainder(ix) == 0 { None } else { self.nodes.get(&ix) };
        saved.unwrap_or(&doc.nodes[ix as usize])
    }

    /// The attributes that node `ix` had, as (name, value).
    pub(crate) fn attrs<'a>(&self, doc: &'a Doc, ix: u32) -> Vec<(&'a str, &'a str)> {
        let attr = |at: u32| {
            let attr = self.attrs.get(&at).unwrap_or(&doc.attrs[at as usize]);
            (&doc.names[attr.name], doc.slice(attr.value))
        };
        self.node(doc, ix).attrs().map(attr).collect()
    }

    /// Whether the attributes of `ix` may differ from what they were.
    pub(crate) fn attrs_touched(&self, doc: &Doc, ix: u32) -> bool {
        let now = &doc.nodes[ix as usize];
        let old = self.node(doc, ix);
        let differs = |at: u32| {
            let (now, old) = (&doc.attrs[at as usize], self.attrs.get(&at));
            old.is_some_and(|old| {
                old.name != now.name || doc.slice(old.value) != doc.slice(now.value)
            })
        };
        old.attrs() != now.attrs() || old.attrs().any(differs)
    }
}

impl Doc {
    /// Opens a transaction: everything written from now on can be undone.
    ///
    /// # Panics
    /// If one is open already: they do not nest.
    pub fn begin(&mut self) {
        assert!(self.journal.is_none(), "transactions do not nest");
        self.journal = Some(Box::new(Journal {
            saved: Vec::new(),
            nodes: self.nodes.len(),
            attrs: self.attrs.len(),
            text: self.text.len(),
            names: self.names.len(),
        }));
    }

    /// Ends the transaction and keeps what was written.
    ///
    /// # Panics
    /// If none is open.
    pub fn commit(&mut self) -> Journal {
        *self.journal.take().expect("a transaction is open")
    }

    /// Ends the transaction and undoes what was written.
    ///
    /// # Panics
    /// If none is open.
    pub fn rollback(&mut self) {
        let journal = self.journal.take().expect("a transaction is open");
        for saved in journal.saved.iter().rev() {
            match saved {
                Saved::Node(ix, data) => self.nodes[*ix as usize] = *data,
                Saved::Attr(ix, data) => self.attrs[*ix as usize] = *data,
                Saved::Count(ix, count) => self.nodes[*ix as usize].child_count = *count,
            }
        }
        self.nodes.truncate(journal.nodes);
        self.attrs.truncate(journal.attrs);
        self.text.truncate(journal.text);
        self.names.truncate(journal.names);
        // An index built during the transaction lacks the overwritten ids.
        for saved in &journal.saved {
            if let Saved::Node(ix, _) = saved {
                self.note_former_id(NodeId(*ix));
            }
        }
    }
}
