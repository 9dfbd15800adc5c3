//! Parsing context: resolves references and templates, and collects problems.

use std::cell::RefCell;

use cib_xml::Node;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::attrs::Str;
use crate::time::Time;

/// A problem in a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// Whether the problem invalidates part of the configuration, as opposed to a warning.
    pub error: bool,
    pub text: String,
}

/// Lookup state used while reading a document.
pub(crate) struct Reader<'a> {
    pub(crate) now: Option<Time>,
    root: Node<'a>,
    pub(crate) resources: Option<Node<'a>>,
    ids: RefCell<Option<FxHashMap<&'a str, Vec<Node<'a>>>>>,
    notes: RefCell<Vec<Note>>,
    texts: RefCell<FxHashSet<Str>>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(root: Node<'a>, now: Time) -> Reader<'a> {
        Reader {
            now: Some(now),
            root,
            resources: crate::section(root, "resources"),
            ids: RefCell::new(None),
            notes: RefCell::new(Vec::new()),
            texts: RefCell::default(),
        }
    }

    /// Interns strings that occur often: names and common values.
    pub(crate) fn common(&self, text: &str) -> Str {
        let mut texts = self.texts.borrow_mut();
        if let Some(known) = texts.get(text) {
            return known.clone();
        }
        let new = Str::from(text);
        texts.insert(new.clone());
        new
    }

    pub(crate) fn error(&self, text: String) {
        self.notes.borrow_mut().push(Note { error: true, text });
    }

    /// Resolves an `id-ref` to an element of the same name; without one, returns the element itself.
    pub(crate) fn resolve<'n>(&self, node: Node<'n>) -> Option<Node<'n>>
    where
        'a: 'n,
    {
        let Some(id) = node.attr("id-ref") else { return Some(node) };
        let mut ids = self.ids.borrow_mut();
        let index = ids.get_or_insert_with(|| {
            let mut index: FxHashMap<&'a str, Vec<Node<'a>>> = FxHashMap::default();
            for n in self.root.descendants() {
                if let Some(id) = n.attr("id") {
                    index.entry(id).or_default().push(n);
                }
            }
            index
        });
        let found = index.get(id).and_then(|list| {
            let mut same = list.iter().filter(|n| n.name() == node.name());
            same.next().copied().filter(|_| same.next().is_none())
        });
        drop(ids);
        if found.is_none() {
            self.error(format!(
                "Ignoring reference to '{id}', which is not a valid {}",
                node.name()
            ));
        }
        found
    }

    /// The problems found so far.
    pub(crate) fn into_notes(self) -> Vec<Note> {
        self.notes.into_inner()
    }

    pub(crate) fn template(&self, id: &str) -> Option<Node<'a>> {
        self.resources?.children_named("template").find(|t| t.attr("id") == Some(id))
    }
}
