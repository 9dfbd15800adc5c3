//! An index of the ids in a document.
//!
//! The index is append-only: it holds every node that has had an id since it was built, so removals and
//! rollbacks need not update it. Callers must verify each candidate.

use std::hash::Hasher;
use std::sync::OnceLock;

use rustc_hash::{FxHashMap, FxHasher};

use crate::arena::NONE;

/// Minimum growth, in entries, before the index is rebuilt.
const RENEW_MIN: usize = 4096;

/// A document's index, built on first use and maintained afterwards. Clones do not copy it, since few of them
/// need one.
#[derive(Debug, Default)]
pub(crate) struct Ids(OnceLock<Box<Index>>);

impl Clone for Ids {
    fn clone(&self) -> Ids {
        Ids::default()
    }
}

impl Ids {
    /// Returns the index, building it from `all` if necessary.
    pub(crate) fn index<'a>(&self, all: impl Iterator<Item = (u32, &'a str)>) -> &Index {
        self.0.get_or_init(|| {
            let mut index = Index::default();
            all.for_each(|(node, id)| index.push(node, hash(id)));
            index.initial_len = index.entries.len();
            Box::new(index)
        })
    }

    /// Notes that a node has been given this id.
    pub(crate) fn add(&mut self, node: u32, id: &str) {
        let Some(index) = self.0.get_mut() else { return };
        let hash = hash(id);
        if index.with_hash(hash).any(|known| known == node) {
            return;
        }
        index.push(node, hash);
        if index.entries.len() > 2 * index.initial_len + RENEW_MIN {
            *self = Ids::default();
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Index {
    /// The last entry for each hash.
    last: FxHashMap<u64, u32>,
    entries: Vec<Entry>,
    /// Number of entries when the index was built.
    initial_len: usize,
}

#[derive(Debug)]
struct Entry {
    node: u32,
    /// The previous entry for the same hash, or `NONE`.
    previous: u32,
}

impl Index {
    /// The distinct nodes that may have this id, ignoring case and surrounding white space.
    pub(crate) fn candidates(&self, id: &str) -> impl Iterator<Item = u32> + use<'_> {
        self.with_hash(hash(id))
    }

    fn with_hash(&self, hash: u64) -> impl Iterator<Item = u32> + use<'_> {
        let entry = |ix: u32| self.entries.get(ix as usize);
        let last = self.last.get(&hash).and_then(|ix| entry(*ix));
        std::iter::successors(last, move |found| entry(found.previous)).map(|found| found.node)
    }

    fn push(&mut self, node: u32, hash: u64) {
        let previous = self.last.insert(hash, self.entries.len() as u32).unwrap_or(NONE);
        self.entries.push(Entry { node, previous });
    }
}

fn hash(id: &str) -> u64 {
    let mut hasher = FxHasher::default();
    id.trim().bytes().for_each(|byte| hasher.write_u8(byte.to_ascii_lowercase()));
    hasher.finish()
}
