//! Reverts a change that was followed by other changes.

use super::{PatchError, Positions, apply, elements, find_path, make};
use crate::tree::Doc;

/// The change cannot be reverted without affecting a later one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a later change modified the same elements: {0}")]
pub struct Overlap(String);

/// `now` without the changes of `patch`, but with all later ones. `reverse` is the inverse patchset recorded
/// at the time.
///
/// # Errors
/// If this would also revert part of a later change. That is detected by reapplying `patch`, which must
/// reproduce `now`.
pub fn undo(now: &Doc, patch: &Doc, reverse: &Doc) -> Result<Doc, Overlap> {
    let misfit = |error: PatchError| {
        let mut paths = reverse.root().children_named("change").filter_map(|own| own.attr("path"));
        match paths.find(|path| find_path(now, path).is_none()) {
            Some(path) => Overlap(format!("{} no longer exists", short_name(path))),
            None => Overlap(error.to_string()),
        }
    };
    let mut before = now.clone();
    apply(&mut before, reverse, false).map_err(misfit)?;
    if let Some(twin) = twin(&before, reverse) {
        return Err(Overlap(format!("{} exists again", short_name(&twin))));
    }
    let mut again = before.clone();
    apply(&mut again, patch, false).map_err(misfit)?;
    let Some(difference) = make(now, &again, Positions::Ignore) else { return Ok(before) };
    // Positions among siblings differ because of elements added since.
    let changed = elements(&difference).filter(|(operation, _)| *operation != "move");
    let changed: Vec<String> = changed.map(|(_, path)| short_name(&path).to_owned()).collect();
    if changed.is_empty() { Ok(before) } else { Err(Overlap(changed.join(", "))) }
}

/// The innermost id in a path, by which users know an element; without one, the path.
fn short_name(path: &str) -> &str {
    let innermost = path.rsplit_once("[@id='").and_then(|(_, rest)| rest.split_once('\''));
    innermost.map_or(path, |(id, _)| id)
}

/// An element that the patchset created although one with the same path existed.
fn twin(doc: &Doc, patch: &Doc) -> Option<String> {
    patch.root().children_named("change").find_map(|change| {
        let path = change.attr("path").filter(|_| change.attr("operation") == Some("create"))?;
        let (parent, made) = (find_path(doc, path)?, change.children().next()?);
        let id = made.attr("id")?;
        let same = doc.node(parent).children_named(made.name());
        let count = same.filter(|element| element.attr("id") == Some(id)).count();
        (count > 1).then(|| format!("{path}/{}[@id='{id}']", made.name()))
    })
}
