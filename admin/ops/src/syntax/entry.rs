//! Entries: the text form of configuration elements, such as `primitive vip ocf:systole:vip ip=10.0.0.1 op
//! monitor interval=2s`.
//!
//! An entry begins with its kind. A table (`shape.rs`) defines the rest of the grammar, for both parsing and
//! printing. Verbs accept the same syntax, and [`crate::syntax::text`] consists of entries.

mod build;
pub(crate) mod fragment;
mod ids;
pub(crate) mod intervals;
mod merge;
pub(crate) mod monitors;
mod rule;
mod shape;
mod show;

use std::collections::BTreeSet;

use admin_base::rules::hint;
use anyhow::{Context, bail, ensure};
use cib_xml::{Doc, Node, NodeId};

use crate::shared::edit::KINDS;
use crate::syntax::replace::{CLUSTER_MAINTAINED_OPTIONS, without_empty_blocks};

pub(crate) use ids::{ids_in, with_ids};
pub(crate) use merge::{add, remove, update};
pub use show::agent;

/// A parsed entry. Nested elements have no ids yet.
pub(crate) struct Entry {
    /// The configuration section that the entry belongs to.
    pub(crate) section: &'static str,
    /// The element, without its child resources.
    pub(crate) element: Doc,
    /// Ids of the child resources.
    pub(crate) members: Vec<String>,
}

/// The section and element name for a kind of entry.
pub(crate) fn place(kind: &str) -> Option<(&'static str, &'static str)> {
    shape::named(kind).map(|kind| (kind.section, kind.shape.element))
}

/// The entry kind for an element in a section.
pub(crate) fn kind(section: &str, element: &str) -> Option<&'static str> {
    shape::of(section, element).map(|kind| kind.shape.word)
}

/// Parses an entry.
///
/// # Errors
/// If the kind or a token is invalid.
pub(crate) fn read(words: &[String]) -> anyhow::Result<Entry> {
    let (kind, words) = words.split_first().context("the entry is empty")?;
    let Some(found) = shape::named(kind) else {
        let known: Vec<&str> = shape::KINDS.iter().map(|kind| kind.shape.word).collect();
        let hint = hint(kind, known.iter().copied());
        bail!("unknown entry type '{kind}'{hint}; valid types: {}", known.join(", "));
    };
    let (element, members) = build::build(&found.shape, words)?;
    Ok(Entry { section: found.section, element, members })
}

/// Builds an element, with ids, from the tokens after the kind.
///
/// # Errors
/// If a token is invalid.
pub fn element(kind: &str, words: &[String]) -> anyhow::Result<Doc> {
    let words: Vec<String> =
        std::iter::once(kind.to_owned()).chain(words.iter().cloned()).collect();
    let entry = read(&words)?;
    ensure!(entry.members.is_empty(), "'{}' is not expected here", entry.members.join(" "));
    Ok(with_ids(entry.element.root(), None, &mut BTreeSet::new()))
}

/// Parses one rule condition, such as `date gt 2026-12-31`, into an element without ids.
///
/// # Errors
/// If the tokens are not a valid condition.
pub fn condition(words: &[String]) -> anyhow::Result<Doc> {
    let mut doc = Doc::new("rule");
    let rule = doc.root_id();
    rule::parse(&mut doc, rule, words)?;
    let mut conditions = doc.root().children();
    match (conditions.next(), conditions.next()) {
        (Some(condition), None) => Ok(Doc::from_node(condition)),
        _ => bail!("'{}' is more than one condition", words.join(" ")),
    }
}

/// Applies the parts described by the tokens to an element, using [`update`], [`add`] or [`remove`].
///
/// # Errors
/// If a token is invalid or its target is ambiguous.
pub(crate) fn change(
    doc: &mut Doc,
    section: &str,
    at: NodeId,
    words: &[String],
    how: fn(&mut Doc, NodeId, Node<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let name = doc.node(at).name();
    let kind = shape::of(section, name)
        .with_context(|| format!("a {name} cannot be changed with this command"))?;
    let (parts, members) = build::parts(&kind.shape, words, false)?;
    ensure!(members.is_empty(), "'{}' is not of the form NAME=VALUE", members.join(" "));
    how(doc, at, parts.root())
}

/// Formats an element as tokens: one line for the element, then one per part. `None` if the text syntax
/// cannot express all of it.
pub(crate) fn lines(section: &str, element: Node<'_>) -> Option<Vec<Vec<String>>> {
    let kind = shape::of(section, element.name())?;
    let (own, members) = without_others(element);
    let lines = show::lines(&kind.shape, own.root(), &members);
    let words = lines.concat();
    // Only XML can escape these. Unescaped, they would affect the terminal, and a CR would be lost.
    if words.iter().any(|word| word.contains(is_unprintable)) {
        return None;
    }
    let read = read(&words).ok()?;
    let again = with_ids(read.element.root(), Some(own.root()), &mut BTreeSet::new());
    (read.members == members && ids::same(again.root(), own.root())).then_some(lines)
}

/// Whether this is a control character other than a line break or a tab.
pub(crate) fn is_unprintable(c: char) -> bool {
    c.is_control() && !matches!(c, '\n' | '\t')
}

/// Strips child resources, which have their own entries, and cluster-maintained options. Also returns the
/// children's ids.
pub(crate) fn without_others(element: Node<'_>) -> (Doc, Vec<String>) {
    if element.name() == "node" {
        return (without_empty_blocks(element), Vec::new());
    }

    let mut own = Doc::from_node(element);
    let is_option = |child: &Node<'_>| {
        child.attr("name").is_some_and(|n| CLUSTER_MAINTAINED_OPTIONS.contains(&n))
    };
    let is_resource = |child: &Node<'_>| KINDS.contains(&child.name());
    let is_set = element.name() == "cluster_property_set";
    let others = own.root().children();
    let others = others.filter(|child| is_resource(child) || is_set && is_option(child));
    let others: Vec<_> =
        others.map(|child| (child.id(), child.attr("id").unwrap_or_default().to_owned())).collect();
    others.iter().for_each(|(child, _)| own.detach(*child));
    let members = others.into_iter().filter(|_| !is_set).map(|(_, id)| id).collect();
    (own, members)
}
