//! Index for finding the previous element of a changed entry without a linear search.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cib_xml::{Node, NodeId};

/// Elements with no unchanged entry, in order, by section and kind.
pub(super) struct Unmatched<'a>(BTreeMap<(&'static str, &'a str), Candidates<'a>>);

#[derive(Default)]
struct Candidates<'a> {
    all: VecDeque<NodeId>,
    /// By `id` or `uname`, and the value of that attribute.
    named: BTreeMap<&'static str, BTreeMap<&'a str, VecDeque<NodeId>>>,
    taken: BTreeSet<NodeId>,
}

impl<'a> Unmatched<'a> {
    const NAMES: [&'static str; 2] = ["id", "uname"];

    pub(super) fn of(elements: impl Iterator<Item = (&'static str, Node<'a>)>) -> Unmatched<'a> {
        let mut kinds: BTreeMap<_, Candidates<'a>> = BTreeMap::new();
        for (section, element) in elements {
            let kind = kinds.entry((section, element.name())).or_default();
            kind.all.push_back(element.id());
            for key in Self::NAMES {
                let Some(name) = element.attr(key) else { continue };
                kind.named.entry(key).or_default().entry(name).or_default().push_back(element.id());
            }
        }
        Unmatched(kinds)
    }

    /// Removes and returns the previous version of `new`: matched by name, or else the first of its kind.
    pub(super) fn take(&mut self, section: &str, new: Node<'_>) -> Option<NodeId> {
        let (_, kind) = self.0.iter_mut().find(|(key, _)| **key == (section, new.name()))?;
        let queue = match Self::NAMES.into_iter().find_map(|key| Some((key, new.attr(key)?))) {
            Some((key, name)) => kind.named.get_mut(key)?.get_mut(name)?,
            None => &mut kind.all,
        };
        std::iter::from_fn(|| queue.pop_front()).find(|element| kind.taken.insert(*element))
    }
}
