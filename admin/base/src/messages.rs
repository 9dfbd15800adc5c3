//! Compares lists of warnings and errors.

use std::collections::BTreeSet;

/// The messages in `new` that are not in `old`.
pub fn added(old: &[String], mut new: Vec<String>) -> Vec<String> {
    let old: BTreeSet<&String> = old.iter().collect();
    new.retain(|text| !old.contains(text));
    new
}
