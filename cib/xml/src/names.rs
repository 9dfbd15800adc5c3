//! Interned element and attribute names.
//!
//! All names share one string. Each CIB change creates, copies and frees several small documents, so an
//! allocation per name would dominate its cost.

use std::hash::Hasher;
use std::ops::Index;

use rustc_hash::FxHasher;

use crate::arena::{NONE, Span};

/// Initial capacity; enough for the names in a patchset.
const NAMES_MIN: usize = 32;
const TEXT_MIN: usize = 512;

/// Unique names, indexed in insertion order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names {
    text: String,
    spans: Vec<Span>,
    /// Hash table of name indices, with `NONE` in empty slots. Its length is a power of two, and it is at
    /// most half full.
    table: Box<[u32]>,
}

impl Names {
    pub(crate) fn len(&self) -> usize {
        self.spans.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        self.spans.iter().map(|span| &self.text[span.range()])
    }

    #[inline]
    pub(crate) fn get(&self, number: u32) -> Option<&str> {
        self.spans.get(number as usize).map(|span| &self.text[span.range()])
    }

    /// Whether `name` has this index.
    #[inline]
    pub(crate) fn is(&self, number: u32, name: &str) -> bool {
        let span = self.spans[number as usize];
        span.len as usize == name.len() && &self.text.as_bytes()[span.range()] == name.as_bytes()
    }

    /// The index of `name`, if it is interned.
    pub(crate) fn find(&self, name: &str) -> Option<u32> {
        if self.table.is_empty() {
            return None;
        }
        Some(self.table[self.place(name)]).filter(|number| *number != NONE)
    }

    /// The index of `name`, interning it if necessary.
    pub(crate) fn intern(&mut self, name: &str) -> u32 {
        if 2 * self.len() == self.table.len() {
            self.text.reserve(TEXT_MIN);
            self.spans.reserve(NAMES_MIN);
            self.make_table((2 * self.table.len()).max(2 * NAMES_MIN));
        }
        let place = self.place(name);
        if self.table[place] == NONE {
            self.table[place] = self.len() as u32;
            self.spans.push(Span { start: self.text.len() as u32, len: name.len() as u32 });
            self.text.push_str(name);
        }
        self.table[place]
    }

    /// Keeps only the first `len` names.
    pub(crate) fn truncate(&mut self, len: usize) {
        if let Some(first) = self.spans.get(len) {
            self.text.truncate(first.start as usize);
            self.spans.truncate(len);
            self.make_table(self.table.len());
        }
    }

    /// The slot that holds `name`, or where it would be inserted.
    fn place(&self, name: &str) -> usize {
        let mut hasher = FxHasher::default();
        hasher.write(name.as_bytes());
        let mask = self.table.len() - 1;
        let mut place = hasher.finish() as usize & mask;
        while self.table[place] != NONE && !self.is(self.table[place], name) {
            place = (place + 1) & mask;
        }
        place
    }

    fn make_table(&mut self, places: usize) {
        self.table = vec![NONE; places].into();
        for number in 0..self.len() as u32 {
            let place = self.place(&self[number]);
            self.table[place] = number;
        }
    }
}

impl Index<u32> for Names {
    type Output = str;

    #[inline]
    fn index(&self, number: u32) -> &str {
        &self.text[self.spans[number as usize].range()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_indices_are_stable() {
        let mut names = Names::default();
        assert_eq!(names.find("n0"), None);
        let all: Vec<String> = (0..1000).map(|number| format!("n{number}")).collect();
        for (number, name) in (0..).zip(&all) {
            assert_eq!([names.intern(name), names.intern(name)], [number; 2]);
        }
        assert!(names.iter().eq(&all));
        names.truncate(100);
        for (number, name) in (0..).zip(&all) {
            assert_eq!(names.find(name), Some(number).filter(|number| *number < 100));
        }
        assert_eq!(names.intern("größe"), 100);
        assert_eq!((&names[100], names.get(101)), ("größe", None));
    }
}
