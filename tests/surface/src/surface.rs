//! Items with their facts, and their text form.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A part of the public surface. An item's name is its parent's name, a space or a dot, and its own name.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Surface(BTreeMap<String, BTreeSet<String>>);

impl Surface {
    /// Adds a fact about an item.
    ///
    /// # Panics
    /// If either contains a separator of the text form.
    pub fn add(&mut self, item: &str, fact: impl Into<String>) {
        let fact = fact.into();
        let is_ambiguous = item.contains(": ") || fact.contains("; ");
        assert!(!is_ambiguous && !item.contains('\n') && !fact.contains('\n'), "{item}: {fact}");
        self.0.entry(item.to_owned()).or_default().insert(fact);
    }

    /// Records whether the caller must supply an item.
    pub fn input(&mut self, item: &str, is_required: bool) {
        self.add(item, if is_required { "required" } else { "optional" });
    }
}

fn joined(facts: &BTreeSet<String>) -> String {
    facts.iter().map(String::as_str).collect::<Vec<_>>().join("; ")
}

impl fmt::Display for Surface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(item, facts)| writeln!(f, "{item}: {}", joined(facts)))
    }
}
