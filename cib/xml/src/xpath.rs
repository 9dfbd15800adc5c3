//! XPath 1.0 over a [`Doc`].
//!
//! The whole language except variables and namespace axes, which are of no use for a CIB. The cost
//! is limited: an expression may be [`EXPRESSION_BYTES_MAX`] long, nested [`NESTING_MAX`] deep, and
//! visit [`VISITS_MAX`] nodes, or what is left of a [`Budget`].

mod context;
mod eval;
mod parse;

use std::cell::Cell;

use crate::tree::{Doc, NodeId};

/// The maximum length of an expression.
pub const EXPRESSION_BYTES_MAX: usize = 64 << 10;
/// The maximum nesting of an expression.
pub const NESTING_MAX: usize = 64;
/// The maximum number of nodes that an evaluation may visit, which takes a fraction of a second. A
/// simple search of the largest CIB visits some hundred thousand. Strings count by their length.
pub const VISITS_MAX: u64 = 5_000_000;

/// Why an expression has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum XPathError {
    /// The expression is not valid XPath 1.0, or uses an unsupported feature.
    #[error("XPath, character {at}: {reason}")]
    Syntax {
        /// Byte offset in the expression, from 1.
        at: usize,
        reason: String,
    },
    /// The expression's value is a number, string or boolean where nodes are needed.
    #[error("the XPath expression selects no nodes, its value is a {0}")]
    NotNodes(&'static str),
    /// The evaluation exceeds the budget, which is given here.
    #[error(
        "the XPath expression is too expensive: it would visit more than {0} nodes; select elements by \
         path or id instead of nesting searches"
    )]
    TooLong(u64),
}

/// The number of nodes that may still be visited, by one or more evaluations.
#[derive(Debug)]
pub struct Budget {
    total: u64,
    spent: Cell<u64>,
}

impl Budget {
    /// A budget of `total` visits.
    pub fn new(total: u64) -> Budget {
        Budget { total, spent: Cell::new(0) }
    }

    /// Subtracts a number of visits.
    ///
    /// # Errors
    /// If fewer are left, now and for all further calls.
    pub fn spend(&self, visits: usize) -> Result<(), XPathError> {
        let spent = self.spent.get().saturating_add(visits as u64);
        self.spent.set(spent);
        if spent > self.total { Err(XPathError::TooLong(self.total)) } else { Ok(()) }
    }
}

/// A selected node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// An element, text or comment.
    Node(NodeId),
    /// An attribute, by its element and name.
    Attr(NodeId, String),
    /// The document itself, above the root element.
    Document,
}

/// The value of an expression.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// Nodes in document order.
    Nodes(Vec<Found>),
    Boolean(bool),
    Number(f64),
    Text(String),
}

/// A parsed expression, for use on many documents.
#[derive(Clone, Debug)]
pub struct XPath(parse::Expr);

impl XPath {
    /// Parses `expression`.
    ///
    /// # Errors
    /// If it is not XPath 1.0.
    pub fn parse(expression: &str) -> Result<XPath, XPathError> {
        parse::parse(expression).map(XPath)
    }

    /// Whether the expression selects an element only by the names and attributes of that element and its ancestors.
    /// Such an expression selects no other elements once some are removed. `//node[2]` does.
    pub fn ignores_other_elements(&self) -> bool {
        context::ignores_other_elements(&self.0)
    }

    /// Evaluates on `doc`, with the document as context.
    ///
    /// # Errors
    /// If it takes too long.
    pub fn evaluate(&self, doc: &Doc) -> Result<Value, XPathError> {
        eval::evaluate(&self.0, doc, &Budget::new(VISITS_MAX))
    }

    /// The nodes that it selects in `doc`, in document order.
    ///
    /// # Errors
    /// If its value is not a set of nodes, or it takes too long.
    pub fn select(&self, doc: &Doc) -> Result<Vec<Found>, XPathError> {
        self.select_within(doc, &Budget::new(VISITS_MAX))
    }

    /// As [`XPath::select`], within `budget`.
    ///
    /// # Errors
    /// See [`XPath::select`].
    pub fn select_within(&self, doc: &Doc, budget: &Budget) -> Result<Vec<Found>, XPathError> {
        match eval::evaluate(&self.0, doc, budget)? {
            Value::Nodes(found) => Ok(found),
            Value::Boolean(_) => Err(XPathError::NotNodes("truth value")),
            Value::Number(_) => Err(XPathError::NotNodes("number")),
            Value::Text(_) => Err(XPathError::NotNodes("text")),
        }
    }

    /// The selected elements, within `budget`.
    ///
    /// # Errors
    /// See [`XPath::select`].
    pub fn elements_within(&self, doc: &Doc, budget: &Budget) -> Result<Vec<NodeId>, XPathError> {
        let found = self.select_within(doc, budget)?.into_iter().filter_map(|found| match found {
            Found::Node(id) if doc.node(id).is_element() => Some(id),
            _ => None,
        });
        Ok(found.collect())
    }
}

impl Doc {
    /// What the XPath 1.0 `expression` selects, in document order.
    ///
    /// # Errors
    /// See [`XPath::parse`] and [`XPath::select`].
    pub fn xpath(&self, expression: &str) -> Result<Vec<Found>, XPathError> {
        XPath::parse(expression)?.select(self)
    }

    /// The elements that `expression` selects, in document order; anything else is left out.
    ///
    /// # Errors
    /// See [`XPath::parse`] and [`XPath::select`].
    pub fn xpath_elements(&self, expression: &str) -> Result<Vec<NodeId>, XPathError> {
        XPath::parse(expression)?.elements_within(self, &Budget::new(VISITS_MAX))
    }
}

/// `text` as a string literal of XPath 1.0. That has no escapes, so text with both kinds of quotes
/// is put together by `concat()`.
pub fn quoted(text: &str) -> String {
    /// The maximum number of arguments of a function here.
    const ARGUMENTS_MAX: usize = 64;
    if !text.contains('\'') {
        return format!("'{text}'");
    }
    if !text.contains('"') {
        return format!("\"{text}\"");
    }
    let mut parts: Vec<String> = Vec::new();
    for part in text.split_inclusive('\'') {
        let before = part.strip_suffix('\'');
        parts.push(format!("'{}'", before.unwrap_or(part)));
        parts.extend(before.map(|_| "\"'\"".to_owned()));
    }
    while parts.len() > 1 {
        let join = |some: &[String]| match some {
            [one] => one.clone(),
            _ => format!("concat({})", some.join(",")),
        };
        parts = parts.chunks(ARGUMENTS_MAX).map(join).collect();
    }
    parts.concat()
}

/// Appends the last part of a path: `/name[@id='x']`, with double quotes where there is a single
/// one in the id. (This is the format of patchsets, which other programs read too.)
pub(crate) fn push_component(path: &mut String, name: &str, id: Option<&str>) {
    path.push('/');
    path.push_str(name);
    if let Some(id) = id {
        let quote = if id.contains('\'') && !id.contains('"') { '"' } else { '\'' };
        path.push_str("[@id=");
        path.push(quote);
        path.push_str(id);
        path.push(quote);
        path.push(']');
    }
}

/// The path of `node` in the usual notation: names from the root, with the id if there is one
/// (`/cib/configuration/resources/primitive[@id='x']`). Text and comments have their element's
/// path.
pub fn path_of(node: crate::Node<'_>) -> String {
    // Enough for most paths in a CIB.
    let (mut chain, mut out) = (Vec::with_capacity(8), String::with_capacity(192));
    let mut at = Some(node);
    while let Some(n) = at {
        if n.is_element() {
            chain.push(n);
        }
        at = n.parent();
    }
    chain.into_iter().rev().for_each(|n| push_component(&mut out, n.name(), n.attr("id")));
    out
}

#[cfg(test)]
mod tests;
