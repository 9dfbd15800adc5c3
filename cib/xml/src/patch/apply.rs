//! Applies patchsets.

use super::{PatchError, VERSION_FIELDS};
use crate::arena::Kind;
use crate::digest;
use crate::tree::{Doc, Node, NodeId};

/// Applies `patch` to `doc`. With `check_version`, the document's version must match the patchset's source.
/// If the patchset has a digest, the result must match it.
///
/// # Errors
/// If the patchset does not apply. The document may then be partly changed; use [`Doc::begin`] and
/// [`Doc::rollback`], or work on a copy.
pub fn apply(doc: &mut Doc, patch: &Doc, check_version: bool) -> Result<(), PatchError> {
    let root = patch.root();
    if root.name() != "diff" {
        return Err(PatchError::Invalid(format!("its root element is <{}>", root.name())));
    }
    match root.attr("format") {
        Some("2") => {}
        other => return Err(PatchError::Invalid(format!("format {}", other.unwrap_or("1")))),
    }
    if check_version {
        version_fits(doc, patch)?;
    }
    let mut late = Vec::new();
    for change in root.children_named("change") {
        early_change(doc, change, &mut late)?;
    }
    late.sort_by_key(|l| l.position);
    for change in &late {
        late_change(doc, change)?;
    }
    match root.attr("digest") {
        Some(expected) if !digest::v2(doc.root()).eq_ignore_ascii_case(expected) => {
            Err(PatchError::Failed("the digest of the result does not match".into()))
        }
        _ => Ok(()),
    }
}

fn version_fits(doc: &Doc, patch: &Doc) -> Result<(), PatchError> {
    let Some((source, target)) = super::versions(patch) else {
        return match patch.root().child("version") {
            Some(_) => Err(PatchError::Invalid("its versions are not numbers".into())),
            None => Ok(()),
        };
    };
    let root = doc.root();
    let current = VERSION_FIELDS.map(|f| root.attr(f).and_then(|v| v.parse().ok()).unwrap_or(0u64));
    let text = |v: [u64; 3]| format!("{}.{}.{}", v[0], v[1], v[2]);
    if current < source {
        let reason = format!("version {} is older than {}", text(current), text(source));
        return Err(PatchError::Failed(reason));
    }
    if current > source || target <= source {
        return Err(PatchError::OldData);
    }
    Ok(())
}

/// A creation or move, to be done by ascending position after everything else.
struct DeferredChange<'a> {
    position: i64,
    /// The parent for a creation, the node itself for a move.
    at: NodeId,
    create: Option<Node<'a>>,
}

fn early_change<'a>(
    doc: &mut Doc,
    change: Node<'a>,
    late: &mut Vec<DeferredChange<'a>>,
) -> Result<(), PatchError> {
    let Some(operation) = change.attr("operation") else { return Ok(()) };
    let path = change.attr("path").unwrap_or_default();
    let number = change.attr("position").and_then(|p| p.parse::<i64>().ok());
    let place = if operation == "delete" { number } else { None };
    let Some(found) = find(doc, path, place) else {
        // It is fine if the element is already gone.
        if operation == "delete" {
            return Ok(());
        }
        return Err(PatchError::Failed(format!("cannot {operation} {path}: it does not exist")));
    };
    match operation {
        "delete" if found == doc.root_id() => {
            return Err(PatchError::Failed("cannot delete the root element".into()));
        }
        "delete" => doc.detach(found),
        "modify" => {
            let Some(result) = change.child("change-result").and_then(|r| r.children().next())
            else {
                return Err(PatchError::Invalid(format!(
                    "the change of {path} has no change-result"
                )));
            };
            // The attributes must have the order of the result, so all are replaced.
            doc.clear_attrs(found);
            for (name, value) in result.attrs() {
                doc.set_attr(found, name, value);
            }
        }
        "create" => {
            let Some(node) = change.all_children().next() else {
                return Err(PatchError::Invalid(format!("nothing to create in {path}")));
            };
            late.push(DeferredChange {
                position: number.unwrap_or(-1),
                at: found,
                create: Some(node),
            });
        }
        "move" => {
            let Some(parent) = doc.node(found).parent().map(|p| p.id()) else {
                return Err(PatchError::Failed("cannot move the root element".into()));
            };
            doc.detach(found);
            doc.attach(parent, found, None);
            late.push(DeferredChange { position: number.unwrap_or(-1), at: found, create: None });
        }
        other => return Err(PatchError::Invalid(format!("unknown operation {other}"))),
    }
    Ok(())
}

fn late_change(doc: &mut Doc, change: &DeferredChange<'_>) -> Result<(), PatchError> {
    let wanted = usize::try_from(change.position).unwrap_or(0);
    if let Some(node) = change.create {
        let before = doc.node(change.at).child_at(wanted).map(|n| n.id());
        let copy = doc.copy_detached(node);
        doc.attach(change.at, copy, before);
        return Ok(());
    }
    let Some(parent) = doc.node(change.at).parent().map(|p| p.id()) else {
        return Err(PatchError::Failed("the element to move was deleted".into()));
    };
    if doc.node(change.at).child_index() == wanted {
        return Ok(());
    }
    doc.detach(change.at);
    let before = doc.node(parent).child_at(wanted).map(|n| n.id());
    doc.attach(parent, change.at, before);
    if doc.node(change.at).child_index() == wanted {
        Ok(())
    } else {
        Err(PatchError::Failed(format!("cannot move to position {wanted}: it does not exist")))
    }
}

/// Resolves a patchset path of names and ids.
pub fn find_path(doc: &Doc, path: &str) -> Option<NodeId> {
    find(doc, path, None)
}

/// Resolves a path unambiguously; `None` if any step matches several elements.
pub(super) fn find_only<'a>(doc: &'a Doc, path: &str) -> Option<Node<'a>> {
    fn only<'a>(mut found: impl Iterator<Item = Node<'a>>) -> Option<Node<'a>> {
        found.next().filter(|_| found.next().is_none())
    }
    follow(doc, path, |node, name, id, _| match id {
        Some(id) => only(node.children_with_id(name, id)),
        None => only(node.children_named(name)),
    })
}

/// Follows a path of names and ids; `place` chooses among comments.
fn find(doc: &Doc, path: &str, place: Option<i64>) -> Option<NodeId> {
    let step = |node, name: &str, id: Option<&str>, is_last| {
        child(node, name, id, place.filter(|_| is_last))
    };
    follow(doc, path, step).map(Node::id)
}

/// Follows a path using `step`, which receives the current element, the next name and id, and whether this is
/// the last step.
fn follow<'a>(
    doc: &'a Doc,
    path: &str,
    step: impl Fn(Node<'a>, &str, Option<&str>, bool) -> Option<Node<'a>>,
) -> Option<Node<'a>> {
    let mut rest = path;
    let mut at: Option<Node<'_>> = None;
    while !rest.is_empty() {
        rest = rest.strip_prefix('/')?;
        let name_end = rest.find(['/', '[']).unwrap_or(rest.len());
        let (name, after) = rest.split_at(name_end);
        let quotes = [("[@id='", "']"), ("[@id=\"", "\"]")];
        let quoted = |(open, close)| Some((after.strip_prefix(open)?, close));
        let (id, after) = match quotes.into_iter().find_map(quoted) {
            Some((quoted, close)) => {
                let (id, after) = quoted.split_once(close)?;
                (Some(id), after)
            }
            None => (None, after),
        };
        rest = after;
        at = match at {
            None => Some(doc.root()).filter(|r| fits(*r, name, id)),
            Some(node) => step(node, name, id, rest.is_empty()),
        };
        at?;
    }
    at
}

fn child<'a>(node: Node<'a>, name: &str, id: Option<&str>, place: Option<i64>) -> Option<Node<'a>> {
    if name != "comment" {
        return match id {
            Some(id) => node.child_with_id(name, id),
            None => node.children_named(name).next(),
        };
    }
    for (ix, child) in node.all_children().enumerate() {
        match child.kind() {
            Kind::Element if fits(child, name, id) => return Some(child),
            Kind::Comment if name == "comment" && place.is_none_or(|p| p == ix as i64) => {
                return Some(child);
            }
            _ => {}
        }
    }
    None
}

fn fits(node: Node<'_>, name: &str, id: Option<&str>) -> bool {
    node.name() == name && id.is_none_or(|id| node.attr("id") == Some(id))
}
