//! Makes patchsets by comparing documents.

use rustc_hash::FxHashMap;

use super::apply::find_only;
use super::{add_create, add_delete, add_modify, add_move, header, version_attrs};
use crate::arena::Kind;
use crate::tree::{Doc, Node, NodeId};
use crate::xpath::{path_of, push_component};

const LONG_LIST_MIN: usize = 8;

/// Whether the order of an element's attributes matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Positions {
    /// An attribute at another position is a change.
    Count,
    /// The order does not matter.
    Ignore,
}

/// The patchset from `old` to `new`; `None` if they are the same.
pub fn make(old: &Doc, new: &Doc, positions: Positions) -> Option<Doc> {
    let mut marks = Marks { positions, deleted: Vec::new(), nodes: FxHashMap::default() };
    let mut path = String::new();
    let changed = marks.compare(old.root(), new.root(), &mut path);
    if !changed {
        return None;
    }
    let mut patch = header(version_attrs(old.root()), version_attrs(new.root()));
    for (path, position) in &marks.deleted {
        add_delete(&mut patch, path, *position);
    }
    let mut path = String::new();
    marks.emit(new.root(), 0, &mut path, &mut patch);
    Some(patch)
}

/// The inverse of `patch`, which changed `before` to `after`. The cost depends on the change and the number
/// of siblings. With moves or ambiguous paths, it falls back to [`make`].
pub fn make_reverse(before: &Doc, after: &Doc, patch: &Doc) -> Option<Doc> {
    let back = back_by_paths(before, after, patch);
    back.unwrap_or_else(|| make(after, before, Positions::Count))
}

/// Computes the inverse (inner `None` if empty) of a patchset whose paths are all unambiguous in the state
/// where they exist. All other nodes are then identical and in the same order in both states.
pub(super) fn back_by_paths(before: &Doc, after: &Doc, patch: &Doc) -> Option<Option<Doc>> {
    let (mut created, mut modified, mut deleted) = (Vec::new(), Vec::new(), Vec::new());
    for change in patch.root().children_named("change") {
        let path = change.attr("path")?;
        match change.attr("operation")? {
            "create" => {
                let new = change.all_children().next().filter(|new| new.is_element())?;
                let mut path = path.to_owned();
                push_component(&mut path, new.name(), new.attr("id"));
                find_only(after, &path)?;
                created.push(path);
            }
            "modify" => {
                let (old, new) = (find_only(before, path)?, find_only(after, path)?);
                let changed = changed_attrs(new, old, Positions::Count);
                if !changed.is_empty() {
                    modified.push((path, changed, old));
                }
            }
            // Only comments have a position.
            "delete" if change.attr("position").is_none() => {
                let old = find_only(before, path)?;
                let parent = path_of(old.parent()?);
                find_only(after, &parent)?;
                deleted.push((parent, old));
            }
            _ => return None,
        }
    }
    if created.is_empty() && modified.is_empty() && deleted.is_empty() {
        return Some(None);
    }
    let mut back = header(version_attrs(after.root()), version_attrs(before.root()));
    created.iter().for_each(|path| add_delete(&mut back, path, None));
    for (path, changed, old) in modified {
        let changed: Vec<(&str, Option<&str>)> =
            changed.iter().map(|(name, value)| (name.as_str(), value.as_deref())).collect();
        add_modify(&mut back, path, &changed, old);
    }
    for (parent, old) in deleted {
        add_create(&mut back, &parent, old.child_index(), old);
    }
    Some(Some(back))
}

#[derive(Default)]
struct Mark {
    created: bool,
    moved: bool,
    /// Changed attributes with their new value, `None` for removed ones.
    attrs: Vec<(String, Option<String>)>,
    /// A descendant is marked.
    below: bool,
}

/// The differences found, by node of the new document.
struct Marks {
    positions: Positions,
    deleted: Vec<(String, Option<usize>)>,
    nodes: FxHashMap<NodeId, Mark>,
}

impl Marks {
    /// Marks the differences between two versions of an element; returns whether there are any.
    fn compare(&mut self, old: Node<'_>, new: Node<'_>, path: &mut String) -> bool {
        let length = path.len();
        push_component(path, new.name(), new.attr("id"));
        let attrs = changed_attrs(old, new, self.positions);
        let mut changed = !attrs.is_empty();
        if changed {
            self.nodes.entry(new.id()).or_default().attrs = attrs;
        }
        let below = self.compare_children(old, new, path);
        if below {
            self.nodes.entry(new.id()).or_default().below = true;
            changed = true;
        }
        path.truncate(length);
        changed
    }

    fn compare_children(&mut self, old: Node<'_>, new: Node<'_>, path: &mut String) -> bool {
        let old_children: Vec<Node<'_>> =
            old.all_children().filter(|c| c.kind() != Kind::Text).collect();
        let new_children: Vec<Node<'_>> =
            new.all_children().filter(|c| c.kind() != Kind::Text).collect();
        let matches = pair(&old_children, &new_children);
        let is_long = old_children.len() >= LONG_LIST_MIN;
        let mut changed = false;
        // Old siblings that positions no longer include, ascending.
        let mut skipped: Vec<usize> = Vec::new();
        let place = |skipped: &[usize], ix: usize| ix - skipped.partition_point(|s| *s < ix);
        for (ix, child) in old_children.iter().enumerate() {
            match matches.of_old[ix] {
                // Nearly all entries of a long list are unchanged, which is quicker to see than to find differences.
                Some(at) if is_long && child.is_written_as(new_children[at]) => {}
                Some(at) if child.is_element() => {
                    changed |= self.compare(*child, new_children[at], path);
                }
                Some(_) => {}
                None => {
                    changed = true;
                    let comment = child.kind() == Kind::Comment;
                    let mut path = path.clone();
                    let name = if comment { "comment" } else { child.name() };
                    push_component(&mut path, name, child.attr("id"));
                    let position = comment.then(|| place(&skipped, ix));
                    self.deleted.push((path, position));
                    skipped.push(ix);
                }
            }
        }
        // Positions of new children count earlier ones that are neither created nor moved back.
        let mut counted = 0;
        for (ix, child) in new_children.iter().enumerate() {
            let Some(old_ix) = matches.of_new[ix] else {
                changed = true;
                self.nodes.entry(child.id()).or_default().created = true;
                continue;
            };
            let old_place = place(&skipped, old_ix);
            let new_place = counted;
            if old_place != new_place {
                changed = true;
                self.nodes.entry(child.id()).or_default().moved = true;
                if old_place > new_place {
                    let at = skipped.partition_point(|s| *s < old_ix);
                    skipped.insert(at, old_ix);
                    counted += 1;
                }
            } else {
                counted += 1;
            }
        }
        changed
    }

    /// Writes the marks at and below `node`, which is at this position; `path` is its parent's.
    fn emit(&self, node: Node<'_>, position: usize, path: &mut String, patch: &mut Doc) {
        let Some(mark) = self.nodes.get(&node.id()) else { return };
        if mark.created {
            add_create(patch, path, position, node);
            return;
        }
        let length = path.len();
        let name = if node.kind() == Kind::Comment { "comment" } else { node.name() };
        push_component(path, name, node.attr("id"));
        if !mark.attrs.is_empty() {
            let attrs: Vec<(&str, Option<&str>)> =
                mark.attrs.iter().map(|(n, v)| (n.as_str(), v.as_deref())).collect();
            add_modify(patch, path, &attrs, node);
        }
        if mark.below {
            let children = node.all_children().enumerate();
            children.for_each(|(position, child)| self.emit(child, position, path, patch));
        }
        if mark.moved {
            add_move(patch, path, position);
        }
        path.truncate(length);
    }
}

struct Pairs {
    of_old: Vec<Option<usize>>,
    of_new: Vec<Option<usize>>,
}

/// Pairs old and new versions of the same child.
fn pair(old: &[Node<'_>], new: &[Node<'_>]) -> Pairs {
    let mut pairs = Pairs { of_old: vec![None; old.len()], of_new: vec![None; new.len()] };
    // Most lists are unchanged: pair from the front without a table.
    let mut front = 0;
    while front < old.len().min(new.len()) && same(old[front], new[front]) {
        pairs.of_old[front] = Some(front);
        pairs.of_new[front] = Some(front);
        front += 1;
    }
    let mut waiting: FxHashMap<(&str, Option<&str>), Vec<usize>> = FxHashMap::default();
    for (ix, child) in new.iter().enumerate().skip(front).rev() {
        if child.is_element() {
            waiting.entry((child.name(), child.attr("id"))).or_default().push(ix);
        }
    }
    for (ix, child) in old.iter().enumerate().skip(front) {
        let at = if child.is_element() {
            waiting.get_mut(&(child.name(), child.attr("id"))).and_then(Vec::pop)
        } else {
            Some(ix).filter(|ix| new.get(*ix).is_some_and(|n| same(*child, *n)))
        };
        if let Some(at) = at {
            pairs.of_old[ix] = Some(at);
            pairs.of_new[at] = Some(ix);
        }
    }
    pairs
}

fn same(a: Node<'_>, b: Node<'_>) -> bool {
    match (a.kind(), b.kind()) {
        (Kind::Element, Kind::Element) => a.name() == b.name() && a.attr("id") == b.attr("id"),
        (Kind::Comment, Kind::Comment) => a.text() == b.text(),
        _ => false,
    }
}

/// The attributes that differ: first those of `new` in its order, then the removed ones.
fn changed_attrs(
    old: Node<'_>,
    new: Node<'_>,
    positions: Positions,
) -> Vec<(String, Option<String>)> {
    let before: Vec<(&str, &str)> = old.attrs().collect();
    let after: Vec<(&str, &str)> = new.attrs().collect();
    if before == after {
        return Vec::new();
    }
    let mut old_skip = vec![false; before.len()];
    let mut new_skip = vec![false; after.len()];
    let mut dirty = vec![false; after.len()];
    let mut known = vec![false; after.len()];
    let mut gone = Vec::new();
    let place = |skip: &[bool], ix: usize| skip[..ix].iter().filter(|s| !**s).count();
    for (ix, (name, value)) in before.iter().enumerate() {
        let Some(at) = after.iter().position(|(n, _)| n == name) else {
            gone.push((name.to_string(), None));
            continue;
        };
        known[at] = true;
        if after[at].1 != *value {
            dirty[at] = true;
            continue;
        }
        let (old_place, new_place) = (place(&old_skip, ix), place(&new_skip, at));
        if old_place != new_place && positions == Positions::Count {
            dirty[at] = true;
            if old_place > new_place {
                old_skip[ix] = true;
            } else {
                new_skip[at] = true;
            }
        }
    }
    let mut out: Vec<(String, Option<String>)> = Vec::new();
    for (at, (name, value)) in after.iter().enumerate() {
        if dirty[at] || !known[at] {
            out.push((name.to_string(), Some(value.to_string())));
        }
    }
    out.append(&mut gone);
    out
}
