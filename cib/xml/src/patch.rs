//! Patchsets of format 2: what changed between two states of a CIB, as XML.
//!
//! A patchset is `<diff format="2">` with the versions before and after, then a `<change>` for each
//! element or comment that was deleted, created, modified or moved, addressed by
//! [`crate::path_of`]. Elements are identified by name and id, comments by position and text.
//! Character data is ignored. An id with both kinds of quotes cannot be addressed; if that matters,
//! the digest will differ. Deletions and modifications are applied first, then creations and moves
//! by ascending position, so that positions are those in the result.

mod apply;
mod journal;
mod make;
mod undo;

pub use apply::{apply, find_path};
pub use journal::{Additions, Delta, from_journal, pending_additions, pending_change};
pub use make::{Positions, make, make_reverse};
pub use undo::{Overlap, undo};

use crate::digest;
use crate::tree::{Doc, Node, NodeId};
use crate::xpath::push_component;

/// The parts of a CIB's version, most significant first.
pub const VERSION_FIELDS: [&str; 3] = ["admin_epoch", "epoch", "num_updates"];

/// Why a patchset was not applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatchError {
    /// The document is newer than the patchset's source version.
    #[error("the CIB is already newer than the patchset's source")]
    OldData,
    /// The document is older, lacks an element that is to be changed, or the result has another
    /// digest.
    #[error("the patchset does not apply to the CIB: {0}")]
    Failed(String),
    /// This is not a patchset of format 2.
    #[error("not a patchset of format 2: {0}")]
    Invalid(String),
}

/// The source and target versions of a patchset, if it has them.
pub fn versions(patch: &Doc) -> Option<([u64; 3], [u64; 3])> {
    let version = patch.root().child("version")?;
    let read = |name: &str| {
        let node = version.child(name)?;
        let mut out = [0; 3];
        for (slot, field) in out.iter_mut().zip(VERSION_FIELDS) {
            *slot = node.attr(field)?.parse().ok()?;
        }
        Some(out)
    };
    Some((read("source")?, read("target")?))
}

/// Adds the digest of the result `target`, by which [`apply`] verifies itself.
pub fn add_digest(patch: &mut Doc, target: Node<'_>) {
    let digest = digest::v2(target);
    patch.set_attr(patch.root_id(), "digest", &digest);
}

/// Whether the patchset changes, creates or deletes the element at `path` (such as
/// `/cib/configuration`) or anything below it.
pub fn touches(patch: &Doc, path: &str) -> bool {
    patch.root().children_named("change").any(|change| {
        let Some(at) = change.attr("path") else { return false };
        if at.strip_prefix(path).is_some_and(|r| r.is_empty() || r.starts_with(['/', '['])) {
            return true;
        }
        let created = change.children().next().map(|c| format!("{at}/{}", c.name()));
        change.attr("operation") == Some("create") && created.as_deref() == Some(path)
    })
}

/// The elements that a patchset changes, each with its operation (`create`, `modify`, `move` or `delete`) and
/// path. Omits the version and author updates that every change makes to the root.
pub fn elements(patch: &Doc) -> impl Iterator<Item = (&str, String)> {
    patch.root().children_named("change").filter_map(|change| {
        let (operation, mut path) = (change.attr("operation")?, change.attr("path")?.to_owned());
        if let Some(new) = change.all_children().next().filter(|_| operation == "create") {
            let name = if new.is_element() { new.name() } else { "comment" };
            push_component(&mut path, name, new.attr("id"));
        }
        let notes = |name: &str| VERSION_FIELDS.contains(&name) || digest::FILTERED.contains(&name);
        let list = change.child("change-list").filter(|_| path == "/cib");
        let only_notes = list.is_some_and(|list| {
            list.children().all(|attribute| attribute.attr("name").is_some_and(notes))
        });
        (!only_notes).then_some((operation, path))
    })
}

/// Removes the changes at or below the element at `path` (such as `/cib/status`).
pub fn ignore(patch: &mut Doc, path: &str) {
    let below = |change: Node<'_>| {
        let at = change.attr("path").unwrap_or_default();
        at.strip_prefix(path).is_some_and(|r| r.is_empty() || r.starts_with(['/', '[']))
    };
    let gone: Vec<NodeId> =
        patch.root().children_named("change").filter(|c| below(*c)).map(|c| c.id()).collect();
    gone.into_iter().for_each(|id| patch.detach(id));
}

/// An empty patchset with these versions; a missing one counts as 1.
fn header(source: [Option<&str>; 3], target: [Option<&str>; 3]) -> Doc {
    let mut patch = Doc::new("diff");
    // Enough for the usual change of one element, and the versions in the root.
    patch.nodes.reserve(32);
    patch.attrs.reserve(80);
    patch.text.reserve(1024);
    let root = patch.root_id();
    patch.set_attr(root, "format", "2");
    let version = patch.append_element(root, "version");
    for (name, values) in [("source", source), ("target", target)] {
        let id = patch.append_element(version, name);
        for (field, value) in VERSION_FIELDS.into_iter().zip(values) {
            patch.set_attr(id, field, value.unwrap_or("1"));
        }
    }
    patch
}

fn version_attrs(root: Node<'_>) -> [Option<&str>; 3] {
    VERSION_FIELDS.map(|f| root.attr(f))
}

fn add_delete(patch: &mut Doc, path: &str, position: Option<usize>) {
    let change = add_change(patch, "delete", path);
    if let Some(position) = position {
        patch.set_attr(change, "position", &position.to_string());
    }
}

fn add_create(patch: &mut Doc, parent_path: &str, position: usize, node: Node<'_>) {
    let change = add_change(patch, "create", parent_path);
    patch.set_attr(change, "position", &position.to_string());
    patch.append_copy(change, node);
}

fn add_move(patch: &mut Doc, path: &str, position: usize) {
    let change = add_change(patch, "move", path);
    patch.set_attr(change, "position", &position.to_string());
}

/// `changed` has attributes with their new value, `None` for removed ones.
fn add_modify(patch: &mut Doc, path: &str, changed: &[(&str, Option<&str>)], node: Node<'_>) {
    let change = add_change(patch, "modify", path);
    let list = patch.append_element(change, "change-list");
    for (name, value) in changed {
        let attr = patch.append_element(list, "change-attr");
        patch.set_attr(attr, "name", name);
        patch.set_attr(attr, "operation", if value.is_some() { "set" } else { "unset" });
        if let Some(value) = value {
            patch.set_attr(attr, "value", value);
        }
    }
    let result = patch.append_element(change, "change-result");
    let copy = patch.copy_shallow(node);
    patch.attach(result, copy, None);
}

fn add_change(patch: &mut Doc, operation: &str, path: &str) -> NodeId {
    patch.append_with(patch.root_id(), "change", &[("operation", operation), ("path", path)])
}

#[cfg(test)]
mod tests;
