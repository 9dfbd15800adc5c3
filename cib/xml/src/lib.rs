//! The CIB's XML tree: arena, parser, writer, XPath, patchsets and digests.
//!
//! A [`Doc`] holds one XML document in three flat vectors (nodes, attributes, text), so parsing needs no
//! allocation per element and a snapshot is a memory copy. Elements are identified by [`NodeId`] or traversed
//! with the borrowing cursor [`Node`]. Attributes keep their insertion order, because cluster tools compare
//! output as text. Changes can be made in a transaction ([`Doc::begin`]), whose rollback cost is proportional
//! to the change. Lookup by id uses an index ([`Doc::elements_with_id`]).

#![forbid(unsafe_code)]

mod arena;
mod build;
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
pub use edits::{Edit, EditMismatch, Splice, attributes, edits};
pub use journal::Journal;
pub use read::{ParseError, Position};
pub use tree::{Attr, Children, Doc, Node, NodeId};
pub use write::{Style, escape_attribute, escape_text, escaped_attribute, escaped_text, open_tag};
pub use xpath::{
    Budget, EXPRESSION_BYTES_MAX, Found, NESTING_MAX, VISITS_MAX, Value, XPath, XPathError,
    path_of, quoted,
};
