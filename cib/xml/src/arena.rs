//! The records of a document's arena.

use std::ops::Range;

/// The null node index.
pub(crate) const NONE: u32 = u32::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// An element with attributes and children.
    Element,
    /// Character data (already unescaped).
    Text,
    /// A comment.
    Comment,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Span {
    pub(crate) start: u32,
    pub(crate) len: u32,
}

impl Span {
    #[inline]
    pub(crate) fn range(self) -> Range<usize> {
        self.start as usize..(self.start + self.len) as usize
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct NodeData {
    pub(crate) kind: Kind,
    /// Interned name of an element.
    pub(crate) name: u32,
    /// Content of a text or comment.
    pub(crate) text: Span,
    pub(crate) parent: u32,
    pub(crate) first_child: u32,
    pub(crate) last_child: u32,
    /// The number of children of every kind.
    pub(crate) child_count: u32,
    pub(crate) prev: u32,
    pub(crate) next: u32,
    /// An element's attributes are contiguous in the attribute arena.
    pub(crate) first_attr: u32,
    pub(crate) attr_count: u32,
    /// Byte offset in the source, `NONE` for nodes that were not parsed.
    pub(crate) offset: u32,
}

impl NodeData {
    /// The node's range in the attribute arena.
    pub(crate) fn attrs(&self) -> Range<u32> {
        self.first_attr..self.first_attr + self.attr_count
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct AttrData {
    pub(crate) name: u32,
    pub(crate) value: Span,
}
