//! Indexed lookup of elements by id.

use std::iter::successors;

use crate::tree::{Doc, Node, NodeId};

impl Doc {
    /// The elements with this id, ignoring case and surrounding white space. The result is unordered and
    /// includes detached elements.
    pub fn elements_with_id<'a, 'b>(
        &'a self,
        id: &'b str,
    ) -> impl Iterator<Item = Node<'a>> + use<'a, 'b> {
        let all = (0..self.arena_len() as u32).map(|ix| self.node(NodeId(ix)));
        let index = self.ids.index(all.filter_map(|node| Some((node.id().0, node.attr("id")?))));
        // A rollback may have truncated the arena.
        let existing = index.candidates(id).filter(|ix| (*ix as usize) < self.arena_len());
        let like = move |node: &Node<'_>| {
            node.attr("id").is_some_and(|own| own.trim().eq_ignore_ascii_case(id.trim()))
        };
        existing.map(|ix| self.node(NodeId(ix))).filter(like)
    }

    /// Resolves a path of names and ids as written by [`crate::path_of`]. The outer `None` means another kind
    /// of XPath expression, or a path that may select several elements.
    pub fn element_at(&self, path: &str) -> Option<Option<NodeId>> {
        let mut at: Option<Node<'_>> = None;
        for (name, id) in steps(path)? {
            let found = match (at, id) {
                (None, id) => {
                    let fits = |root: &Node<'_>| {
                        root.name() == name && id.is_none_or(|id| root.attr("id") == Some(id))
                    };
                    Some(self.root()).filter(fits)
                }
                (Some(above), Some(id)) => at_most_one(above.children_with_id(name, id))?,
                (Some(above), None) => at_most_one(above.children_named(name))?,
            };
            let Some(found) = found else { return Some(None) };
            at = Some(found);
        }
        at.map(|node| Some(node.id()))
    }
}

/// Splits a path into steps of name and optional id; `None` for any other expression.
fn steps(path: &str) -> Option<Vec<(&str, Option<&str>)>> {
    let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
    let mut steps = Vec::new();
    let mut rest = path;
    while !rest.is_empty() {
        rest = rest.strip_prefix('/')?;
        let (name, after) = rest.split_at(rest.find(|c| !is_part(c)).unwrap_or(rest.len()));
        if !name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') {
            return None;
        }
        let (id, after) = match after.strip_prefix("[@id=") {
            Some(quoted) => {
                let quote = quoted.chars().next().filter(|c| matches!(c, '\'' | '"'))?;
                let (id, after) = quoted[1..].split_once(quote)?;
                (Some(id), after.strip_prefix(']')?)
            }
            None => (None, after),
        };
        steps.push((name, id));
        rest = after;
    }
    Some(steps)
}

/// The single item, if any; the outer `None` means several.
fn at_most_one<'a>(mut found: impl Iterator<Item = Node<'a>>) -> Option<Option<Node<'a>>> {
    let first = found.next();
    found.next().is_none().then_some(first)
}

impl<'a> Node<'a> {
    /// Whether this is `top` or below it.
    pub fn is_within(self, top: Node<'a>) -> bool {
        successors(Some(self), |node| node.parent()).any(|node| node == top)
    }

    /// The first element at or below this node that defines an id. The members of sets and tags, and the roles of users,
    /// only refer to theirs.
    ///
    /// Nodes, users and the status section have ids of their own, which may equal that of a resource. So look for a
    /// resource only in its section.
    pub fn find_id(self, id: &str) -> Option<Node<'a>> {
        const REFERENCES: [&str; 4] = ["resource_ref", "obj_ref", "role", "role_ref"];

        let definitions = self.doc().elements_with_id(id).filter(|node| {
            node.attr("id") == Some(id)
                && !REFERENCES.contains(&node.name())
                && node.is_within(self)
        });
        definitions.reduce(|first, other| if other.precedes(first) { other } else { first })
    }

    /// Whether this comes before another node of the same tree in document order.
    fn precedes(self, other: Node<'a>) -> bool {
        let lineage = |node| Vec::from_iter(successors(Some(node), |own: &Node<'a>| own.parent()));
        let own = lineage(self);
        let others = lineage(other);

        let mut levels = own.iter().rev().zip(others.iter().rev());
        match levels.find(|(one, another)| one != another) {
            Some((one, another)) => one.child_index() < another.child_index(),
            None => own.len() < others.len(),
        }
    }

    /// The child elements with this name and id, in no particular order.
    pub(crate) fn children_with_id<'b>(
        self,
        name: &'b str,
        id: &'b str,
    ) -> impl Iterator<Item = Node<'a>> + use<'a, 'b> {
        let fits = move |node: &Node<'a>| {
            node.parent() == Some(self) && node.name() == name && node.attr("id") == Some(id)
        };
        self.doc().elements_with_id(id).filter(fits)
    }

    /// The first child element with this name and id.
    pub(crate) fn child_with_id(self, name: &str, id: &str) -> Option<Node<'a>> {
        let mut found = self.children_with_id(name, id);
        match (found.next(), found.next()) {
            (one, None) => one,
            _ => self.children_named(name).find(|child| child.attr("id") == Some(id)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_definition_below_a_node_is_found() {
        let xml = "<r><role id='x'/><p id='X'/><a><b id='x'><c id='x'/></b></a><d id='x'/><e/></r>";
        let mut doc = Doc::parse(xml).unwrap();
        let found = |node: Node<'_>| node.find_id("x").map(|found| found.name().to_owned());
        assert_eq!(found(doc.root()).unwrap(), "b");
        assert_eq!(found(doc.root().child("d").unwrap()).unwrap(), "d");
        assert_eq!(found(doc.root().child("e").unwrap()), None);

        let [first, last] = ["a", "d"].map(|name| doc.root().child(name).unwrap().id());
        doc.detach(last);
        doc.attach(doc.root_id(), last, Some(first));
        assert_eq!(found(doc.root()).unwrap(), "d");
        doc.detach(last);
        assert_eq!(found(doc.root()).unwrap(), "b");
    }

    /// Reference result from a full search.
    fn searched(doc: &Doc, id: &str) -> Vec<NodeId> {
        let all = (0..doc.arena_len() as u32).map(|ix| doc.node(NodeId(ix)));
        let same = |own: &str| own.trim().eq_ignore_ascii_case(id.trim());
        all.filter(|node| node.attr("id").is_some_and(same)).map(Node::id).collect()
    }

    #[test]
    fn index_matches_search_after_changes_and_rollbacks() {
        let ids = ["a", "A", " a ", "b", "c", "", "d\u{1}", "d\u{fffd}"];
        for seed in 0..tests_effort::share(500u64) {
            let mut random = seed;
            let mut next = |below: usize| {
                random = random.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
                (random >> 33) as usize % below
            };
            let mut doc = Doc::parse("<r id='b'><x id='a'/><x id='a'/><y id='A'/></r>").unwrap();
            for _ in 0..60 {
                let node = NodeId(next(doc.arena_len()) as u32);
                let id = ids[next(ids.len())];
                match next(12) {
                    0 if doc.journal.is_none() => doc.begin(),
                    1 if doc.journal.is_some() => doc.rollback(),
                    2 if doc.journal.is_some() => drop(doc.commit()),
                    3 => doc.detach(node),
                    4 => _ = doc.remove_attr(node, "id"),
                    5 => doc.clear_attrs(node),
                    6 => doc = if doc.journal.is_none() { doc.clone() } else { doc },
                    7 | 8 => {
                        let new = doc.append_element(node, ["x", "y"][next(2)]);
                        doc.set_attr(new, "id", id);
                    }
                    9 => {
                        let copy = Doc::from_node(doc.node(node));
                        doc.append_copy(node, copy.root());
                    }
                    _ => doc.set_attr(node, "id", id),
                }
                // Build the index at a random point.
                if next(4) > 0 {
                    continue;
                }
                for parent in (0..doc.arena_len() as u32).map(|ix| doc.node(NodeId(ix))) {
                    for (place, child) in parent.all_children().enumerate() {
                        assert_eq!(child.child_index(), place, "seed {seed}");
                        assert_eq!(parent.child_at(place), Some(child), "seed {seed}");
                    }
                    assert_eq!(parent.child_at(parent.all_children().count()), None);
                }
                for id in ids {
                    let mut found: Vec<NodeId> = doc.elements_with_id(id).map(Node::id).collect();
                    found.sort();
                    assert_eq!(found, searched(&doc, id), "seed {seed}, id {id:?}");
                    let named = |n: &Node<'_>| n.attr("id") == Some(id);
                    let parent =
                        if node.index() < doc.arena_len() { doc.node(node) } else { doc.root() };
                    let first = parent.children_named("x").find(named);
                    assert_eq!(parent.child_with_id("x", id), first, "seed {seed}, id {id:?}");
                    for path in [format!("/r/x[@id='{id}']"), format!("/r/x/y[@id=\"{id}\"]/x")] {
                        let selected = doc.xpath_elements(&path).unwrap();
                        let found = doc.element_at(&path).map(|found| found.into_iter().collect());
                        let several = selected.len() > 1 || path.contains("/x/y");
                        assert!(found == Some(selected) || (found.is_none() && several), "{path}");
                    }
                }
            }
        }
    }

    #[test]
    fn only_plain_paths_use_the_index() {
        let doc = Doc::parse("<r><x id='a'><y/></x><x id='b'/><x id=\"it's\"/></r>").unwrap();
        for (path, selected) in [("/r", "r"), ("/r/x[@id='a']/y", "y"), ("/r/x[@id=\"it's\"]", "x")]
        {
            let found = doc.element_at(path).unwrap().unwrap();
            assert_eq!(
                (doc.node(found).name(), doc.xpath_elements(path).unwrap()),
                (selected, vec![found])
            );
        }
        assert_eq!(doc.element_at("/r/x[@id='c']/y"), Some(None));
        for other in [
            "",
            "/",
            "//x[@id='a']",
            "/r//y",
            "/r/*",
            "/r/x",
            "/r/x[1]",
            "/r/x[@id='a'][1]",
            "/r/x[@id]",
            "/r/x[@id='a' or @id='b']",
            "/r/x[@id=concat('a','')]",
            "/r/x[@id='a']/@id",
            "r",
            "/r/",
        ] {
            assert_eq!(doc.element_at(other), None, "{other}");
        }
    }

    #[test]
    fn an_index_does_not_grow_with_the_number_of_changes() {
        let mut doc = Doc::parse("<r><x id='a'/></r>").unwrap();
        let x = doc.root().child("x").unwrap().id();
        for n in 0..20_000 {
            let id = n.to_string();
            doc.set_attr(x, "id", &id);
            assert_eq!(doc.elements_with_id(&id).count(), 1);
        }
        assert!(format!("{:?}", doc.ids).matches("node:").count() < 5000);
    }
}
