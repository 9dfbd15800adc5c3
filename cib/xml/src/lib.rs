//! The CIB's tree: arena, reader, writer, XPath, patchsets, digests.
//!
//! A [`Doc`] holds one XML document in three flat vectors (nodes, attributes, text), so that a CIB
//! is parsed without an allocation per element and a snapshot is a memory copy. Elements are named
//! by [`NodeId`], or walked with the borrowing cursor [`Node`]. Attributes keep the order in which
//! they were made, because outputs of this field are compared as text. Changes can be made in a
//! transaction ([`Doc::begin`]) that is undone at the cost of what it changed. Elements are found by id
//! without a search ([`Doc::elements_with_id`]).

#![forbid(unsafe_code)]

mod arena;
pub mod digest;
mod edits;
mod find;
mod ids;
mod journal;
mod names;
pub mod patch;
mod read;
mod transaction;
mod tree;
mod write;
mod xpath;

pub use arena::Kind;
pub use edits::{Edit, Misfit, Splice, attributes, edits};
pub use journal::Journal;
pub use read::{ParseError, Position};
pub use tree::{Attr, Children, Doc, Node, NodeId};
pub use write::{Style, escape_attribute, escape_text, open_tag};
pub use xpath::{
    Budget, EXPRESSION_BYTES_MAX, Found, NESTING_MAX, VISITS_MAX, Value, XPath, XPathError,
    path_of, quoted,
};
