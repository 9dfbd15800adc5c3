//! Finds out whether the archive refuses a placeholder because it has a history file of that name already.
//!
//! A node can archive the real file just before it fails. The archive cannot be listed, and a refusal looks like any
//! other failure. So the failures are counted only if the server has archived a segment between each two of them.

use std::collections::BTreeMap;

/// An archive that fails at random is unlikely to alternate this often.
const REFUSALS_MIN: u32 = 3;

#[derive(Default)]
pub(super) struct Refusals {
    by_name: BTreeMap<String, Count>,
}

#[derive(Default)]
struct Count {
    refusals: u32,
    /// The segment that the server was to archive next, at the last refusal that counted.
    next_segment: Option<u64>,
}

impl Refusals {
    /// Notes a failure at the file `name`. Returns whether the server should archive another segment.
    pub(super) fn note(&mut self, name: &str, next_segment: Option<u64>) -> bool {
        let count = self.by_name.entry(name.to_owned()).or_default();
        if next_segment <= count.next_segment {
            return false;
        }

        count.next_segment = next_segment;
        count.refusals += 1;
        count.refusals < REFUSALS_MIN
    }

    pub(super) fn is_archived(&self, name: &str) -> bool {
        self.by_name.get(name).is_some_and(|count| count.refusals >= REFUSALS_MIN)
    }

    /// Forgets all files but these.
    pub(super) fn retain(&mut self, names: &[String]) {
        self.by_name.retain(|name, _| names.contains(name));
    }
}
