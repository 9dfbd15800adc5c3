//! Checks the differences between two states of a CIB against a user's permissions.
//!
//! Invariant: for a user without a `write` permission, every difference fails, except in the order of attributes and
//! in the place of comments. The trees are compared directly, because the paths in a patchset cannot tell siblings
//! without an id apart.

use std::collections::{BTreeMap, VecDeque};

use cib_xml::{Doc, Kind, Node, path_of};

use super::wrappers::Wrapper;
use super::{CHANGE_VISITS, Guard, Marks, refusal, writable};
use crate::error::StoreError;

impl Guard {
    /// Checks every difference between the former state and `doc`. `spend` is called with the cost of each one.
    pub(crate) fn check(
        &self,
        doc: &Doc,
        spend: impl Fn(usize) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let comparison =
            Comparison { guard: self, new_marks: self.rules.marks(doc), spend: &spend };
        comparison.compare(self.before.root(), doc.root())
    }
}

struct Comparison<'a> {
    guard: &'a Guard,
    new_marks: Vec<Marks>,
    spend: &'a dyn Fn(usize) -> Result<(), StoreError>,
}

/// The verdict on a new element and its contents.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Creation {
    /// A permission covers it, or something inside its wrappers.
    Granted,
    /// It consists of wrappers that may be empty.
    Empty,
    Refused,
}

impl Comparison<'_> {
    /// Compares two versions of an element.
    fn compare(&self, old: Node<'_>, new: Node<'_>) -> Result<(), StoreError> {
        if !has_same_attributes(old, new) || !remarks(old).eq(remarks(new)) {
            self.require(self.was_writable(old), "modify", old)?;
        }

        // Siblings with the same name and id are paired in their order.
        let mut unpaired: BTreeMap<_, VecDeque<_>> = BTreeMap::new();
        for (position, child) in old.children().enumerate() {
            unpaired.entry(identity(child)).or_default().push_back((position, child));
        }

        let mut last_position = 0;
        for child in new.children() {
            let earlier = unpaired.get_mut(&identity(child)).and_then(VecDeque::pop_front);
            let Some((position, earlier)) = earlier else {
                self.require(self.may_add(old, new, child), "create an element in", old)?;
                continue;
            };

            // The order of its children is part of an element.
            if position < last_position {
                self.require(self.was_writable(old), "move", earlier)?;
            }
            last_position = position;
            self.compare(earlier, child)?;
        }

        for (_, deleted) in unpaired.into_values().flatten() {
            let is_denied = |inner: Node<'_>| self.guard.marks[inner.id().index()].deny;
            let is_allowed = self.was_writable(deleted) && !deleted.descendants().any(is_denied);
            self.require(is_allowed, "delete", deleted)?;
        }
        Ok(())
    }

    /// Charges for a change of `old`, and fails unless it is allowed.
    fn require(&self, is_allowed: bool, action: &str, old: Node<'_>) -> Result<(), StoreError> {
        (self.spend)(CHANGE_VISITS)?;
        if is_allowed {
            return Ok(());
        }
        Err(refusal(action, &path_of(old), self.guard.sees(old.id())))
    }

    fn was_writable(&self, old: Node<'_>) -> bool {
        writable(&self.guard.before, old.id(), &self.guard.marks)
    }

    fn may_add(&self, old_parent: Node<'_>, new_parent: Node<'_>, element: Node<'_>) -> bool {
        // The former state counts too, or the new element could make an XPath expression select its parent.
        let is_parent_writable = self.was_writable(old_parent)
            && writable(new_parent.doc(), new_parent.id(), &self.new_marks);

        match self.creation(element, is_parent_writable) {
            Creation::Granted => true,
            Creation::Empty => self.guard.is_writer() && self.guard.sees(old_parent.id()),
            Creation::Refused => false,
        }
    }

    fn creation(&self, element: Node<'_>, is_parent_writable: bool) -> Creation {
        let mark = self.new_marks[element.id().index()];
        let is_writable = !mark.deny && (mark.create || is_parent_writable);

        let mut has_content = false;
        for child in element.children() {
            match self.creation(child, is_writable) {
                Creation::Granted => has_content = true,
                Creation::Empty => {}
                Creation::Refused => return Creation::Refused,
            }
        }
        if is_writable {
            return Creation::Granted;
        }

        if remarks(element).next().is_some() {
            return Creation::Refused;
        }
        match Wrapper::of(element) {
            Some(_) if has_content => Creation::Granted,
            Some(Wrapper::MayBeEmpty) if !mark.deny => Creation::Empty,
            Some(_) | None => Creation::Refused,
        }
    }
}

pub(super) fn identity(element: Node<'_>) -> (&str, Option<&str>) {
    (element.name(), element.attr("id"))
}

fn has_same_attributes(old: Node<'_>, new: Node<'_>) -> bool {
    if old.attrs().eq(new.attrs()) {
        return true;
    }
    BTreeMap::from_iter(old.attrs()) == BTreeMap::from_iter(new.attrs())
}

/// The comments and the text in an element, which belong to it.
fn remarks(element: Node<'_>) -> impl Iterator<Item = &str> {
    let is_remark = |child: &Node<'_>| match child.kind() {
        Kind::Element => false,
        Kind::Text => !child.text().trim().is_empty(),
        Kind::Comment => true,
    };
    element.all_children().filter(is_remark).map(Node::text)
}
