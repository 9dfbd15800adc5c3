//! Decides which differences between the nodes' evident files are changes that one of them lacks.
//!
//! Each node remembers a *base*: its files when they were first seen, or when all nodes last had each other's changes.

use std::collections::BTreeSet;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::tree::{Digest, Digests, differing};

/// What a node knows about the files of one server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evident {
    now: Digests,
    base: Digests,
    /// The files whose base all nodes have had. A new node must have them too.
    shared: BTreeSet<String>,
    /// Identifies the named files, which are not among the others.
    named: Option<Digest>,
}

impl Evident {
    pub(super) fn first(now: Digests) -> Evident {
        Evident { base: now.clone(), now, ..Evident::default() }
    }

    /// Takes a scan, which has left out the named `roots`. Returns whether the server has other files than before.
    pub(super) fn update(&mut self, now: Digests, roots: &[String], named: Option<Digest>) -> bool {
        let is_evident =
            |path: &String| !roots.iter().any(|root| Path::new(path).starts_with(root));
        self.now.retain(|path, _| is_evident(path));
        self.base.retain(|path, _| is_evident(path));
        self.shared.retain(is_evident);

        let has_changed =
            self.now != now || self.named.zip(named).is_some_and(|(old, new)| old != new);
        self.now = now;
        self.named = named;
        has_changed
    }

    /// The operator says that the present differences are intended.
    pub(super) fn accept(&mut self) {
        self.base.clone_from(&self.now);
        self.shared.clear();
    }

    fn has_changed(&self, path: &str) -> bool {
        self.now.get(path) != self.base.get(path)
    }

    /// A file that has always differed counts as followed once both nodes have changed it.
    fn lacks(&self, other: &Evident, path: &str) -> bool {
        if self.now.get(path) == other.now.get(path) {
            return false;
        }
        match (self.has_changed(path), other.has_changed(path)) {
            (false, true) => true,
            (true, true) => self.base.get(path) == other.base.get(path),
            (true, false) => false,
            (false, false) => other.shared.contains(path) && !self.shared.contains(path),
        }
    }

    /// The files whose change on another node this one lacks.
    pub(super) fn missing_from<'a>(&'a self, other: &'a Evident) -> Vec<&'a String> {
        differing(&self.now, &other.now)
            .into_iter()
            .filter(|path| self.lacks(other, path))
            .collect()
    }

    /// Moves the base of each file on which no node lacks a change. `all` has what each node of the server has
    /// published, with `published` as that of this one.
    pub(super) fn settle(&mut self, published: &Evident, all: &[&Evident]) {
        let paths = BTreeSet::from_iter(published.now.keys().chain(published.base.keys()));
        for path in paths {
            let is_settled = all.iter().all(|one| all.iter().all(|other| !one.lacks(other, path)));
            let digest = published.now.get(path);
            if !is_settled || self.now.get(path) != digest {
                continue;
            }

            match digest {
                Some(digest) => self.base.insert(path.clone(), *digest),
                None => self.base.remove(path),
            };
            if digest.is_some() && all.iter().all(|one| one.now.get(path) == digest) {
                self.shared.insert(path.clone());
            } else {
                self.shared.remove(path);
            }
        }
    }
}
