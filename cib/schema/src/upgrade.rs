//! Upgrades a configuration to a newer schema.
//!
//! The upgrade proceeds one schema at a time. A configuration that the next schema accepts is kept as it is;
//! for a new major version it is rewritten. The upgrade stops at the first schema that rejects the result.

mod v2;
mod v3;
mod v4;

use std::sync::Arc;

use cib_xml::{Doc, Node, NodeId};

use crate::grammar::{Grammar, grammar, strict_grammar};
use crate::validate::validate_by;
use crate::{Problem, Schema};

pub use v3::is_former_default;
pub use v4::split_from;

/// The element that holds a node's recorded operations.
const HISTORY: &str = "lrm";

/// Why a configuration was not upgraded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpgradeError {
    /// Neither the declared schema nor a newer one accepts the configuration.
    #[error("the configuration is not valid: {}", .0.first().map(ToString::to_string).unwrap_or_default())]
    Invalid(Vec<Problem>),
    /// The declared schema is unknown.
    #[error("the configuration does not name a known schema")]
    UnknownSchema,
}

/// A step of an upgrade.
#[derive(Clone, Copy, Debug)]
pub enum Step<'a> {
    /// A schema does not accept the configuration.
    Rejected(Schema, &'a [Problem]),
    /// A schema accepts the configuration.
    Accepted(Schema),
    /// One pass of the rewrite from the first schema to the second.
    Rewriting(Schema, Schema, u8),
    /// An item was removed.
    Dropped(&'a Dropped),
    /// The rewrite succeeded and the second schema accepts the result.
    Rewritten(Schema, Schema),
    /// The configuration now declares this schema.
    Raised(Schema),
}

/// An item that an upgrade removes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Dropped {
    /// An option of an operation that only affects start and promote.
    Option {
        /// The kind of the enclosing block.
        block: &'static str,
        /// The block's id.
        block_id: String,
        /// The operation's id.
        operation: String,
        /// The resource's id.
        resource: String,
        name: &'static str,
    },
    /// A resource or template of a kind that the latest major version does not support, and why.
    Resource(String),
    /// Another item that it does not support, and why.
    Unsupported(String),
    /// A reference whose target no longer exists: it becomes a separate block.
    Reference {
        /// The kind of block.
        block: String,
        /// The id of the target.
        target: String,
    },
}

/// Upgrades `doc` to the newest schema that accepts it, at most `max`. Returns whether
/// `validate-with` has changed.
///
/// # Errors
/// If no schema accepts it, or it names an unknown one.
pub fn upgrade(doc: &mut Doc, max: Option<&str>) -> Result<bool, UpgradeError> {
    upgrade_with_progress(doc, max, &mut |_| {})
}

/// The CIB in the latest schema, as planning reads it. One that no schema accepts is returned as it
/// is.
pub fn latest(doc: &Arc<Doc>) -> Arc<Doc> {
    latest_with_progress(doc, &mut |_| {})
}

/// As [`latest`], and reports each step of the upgrade to `on_step`.
pub fn latest_with_progress(doc: &Arc<Doc>, on_step: &mut dyn FnMut(Step<'_>)) -> Arc<Doc> {
    let named = doc.root().attr("validate-with").and_then(Schema::named);
    let mut latest = Arc::clone(doc);
    if named.is_some_and(|schema| schema < Schema::LATEST) {
        let mut copy = Doc::clone(doc);
        if upgrade_with_progress(&mut copy, None, on_step).is_ok() {
            latest = Arc::new(copy);
        }
    }
    latest
}

/// As [`upgrade`], and reports each step to `on_step`.
///
/// # Errors
/// As for [`upgrade`].
pub fn upgrade_with_progress(
    doc: &mut Doc,
    max: Option<&str>,
    on_step: &mut dyn FnMut(Step<'_>),
) -> Result<bool, UpgradeError> {
    climb(doc, max, grammar(), on_step)
}

/// Like [`upgrade_with_progress`] to the latest schema, but with strict validation, as in Pacemaker.
///
/// # Errors
/// As for [`upgrade`].
pub fn upgrade_strictly(
    doc: &mut Doc,
    on_step: &mut dyn FnMut(Step<'_>),
) -> Result<bool, UpgradeError> {
    climb(doc, None, strict_grammar(), on_step)
}

fn climb(
    doc: &mut Doc,
    max: Option<&str>,
    grammar: &'static Grammar,
    on_step: &mut dyn FnMut(Step<'_>),
) -> Result<bool, UpgradeError> {
    let named = doc.root().attr("validate-with").and_then(Schema::named);
    let original = named.ok_or(UpgradeError::UnknownSchema)?;
    let top = max.and_then(Schema::named).unwrap_or(Schema::LATEST).min(Schema::LATEST);
    if original >= top {
        return Ok(false);
    }
    let mut best = None;
    let mut at = Some(original);
    let mut problems = Vec::new();
    while let Some(schema) = at.filter(|s| *s <= top) {
        let again = best.is_some() && grammar.same_as_before(schema);
        let found = if again { Vec::new() } else { validate_by(doc, schema, grammar) };
        if found.is_empty() {
            on_step(Step::Accepted(schema));
            best = Some(schema);
        } else if let Some(from) = best {
            let Some(changed) = rewritten(doc, from, schema, grammar, on_step) else {
                on_step(Step::Rejected(schema, &found));
                break;
            };
            adopt(doc, &changed);
            on_step(Step::Rewritten(from, schema));
            on_step(Step::Accepted(schema));
            best = Some(schema);
        } else {
            on_step(Step::Rejected(schema, &found));
            if problems.is_empty() {
                problems = found;
            }
        }
        at = schema.next();
    }
    let Some(best) = best else { return Err(UpgradeError::Invalid(problems)) };
    if best > original {
        let root = doc.root_id();
        doc.set_attr(root, "validate-with", &best.to_string());
        on_step(Step::Raised(best));
    }
    Ok(best > original)
}

/// The configuration in the next series, if it can be converted.
fn rewritten(
    doc: &Doc,
    from: Schema,
    to: Schema,
    grammar: &'static Grammar,
    on_step: &mut dyn FnMut(Step<'_>),
) -> Option<Doc> {
    let mut changed = Doc::default();
    copy_without_history(doc.root(), &mut changed);
    match from.to_string().as_str() {
        "pacemaker-1.3" => {
            on_step(Step::Rewriting(from, to, 0));
            v2::transform(&mut changed);
        }
        "pacemaker-2.10" => {
            for (number, pass) in v3::PASSES.iter().enumerate() {
                on_step(Step::Rewriting(from, to, number as u8));
                pass(&mut changed, &mut |dropped| on_step(Step::Dropped(&dropped)));
            }
        }
        "pacemaker-3.10" => {
            on_step(Step::Rewriting(from, to, 0));
            v4::transform(&mut changed, &mut |dropped| on_step(Step::Dropped(&dropped)));
        }
        _ => return None,
    }
    validate_by(&changed, to, grammar).is_empty().then_some(changed)
}

/// Copies everything an upgrade may rewrite, omitting the operation history, which is most of a CIB.
fn copy_without_history(from: Node<'_>, to: &mut Doc) -> NodeId {
    let id = to.copy_shallow(from);
    for child in from.all_children().filter(|_| !is_history(from)) {
        let copy = copy_without_history(child, to);
        to.attach(id, copy, None);
    }
    id
}

/// All history elements, in document order.
fn histories(doc: &Doc) -> Vec<NodeId> {
    let all = doc.root().descendants();
    all.filter(|n| is_history(*n)).map(Node::id).collect()
}

fn is_history(node: Node<'_>) -> bool {
    node.name() == HISTORY && node.parent().is_some_and(|p| p.name() == "node_state")
}

/// Replaces the content of `doc` with `other`, except for the histories. Works in place because `doc` may be
/// in a transaction.
fn adopt(doc: &mut Doc, other: &Doc) {
    let kept = histories(doc);
    let root = doc.root_id();
    let old: Vec<_> = doc.root().all_children().map(Node::id).collect();
    old.into_iter().for_each(|child| doc.detach(child));
    doc.clear_attrs(root);
    other.root().attrs().for_each(|(name, value)| doc.set_attr(root, name, value));
    other.root().all_children().for_each(|child| {
        doc.append_copy(root, child);
    });
    for (from, to) in kept.into_iter().zip(histories(doc)) {
        let entries: Vec<NodeId> = doc.node(from).all_children().map(Node::id).collect();
        for entry in entries {
            doc.detach(entry);
            doc.attach(to, entry, None);
        }
    }
}
