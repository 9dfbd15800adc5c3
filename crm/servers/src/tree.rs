//! A server's named files with their contents, and the revisions that they go through.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

/// The named files of one server travel over the ring in one message, which delays the cluster's own.
pub const BYTES_MAX: u64 = 8 << 20;
/// Each is looked at twice a minute.
pub const FILES_MAX: usize = 2000;
/// A node that has missed more revisions than this is taken to be behind.
const ANCESTORS_MAX: usize = 256;

/// The beginning of a SHA-256 hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Digest(u64);

impl Digest {
    pub fn of<'a>(fields: impl IntoIterator<Item = &'a [u8]>) -> Digest {
        let mut hash = Context::new(&SHA256);
        for field in fields {
            hash.update(&(field.len() as u64).to_le_bytes());
            hash.update(field);
        }
        let first = hash.finish().as_ref().first_chunk().copied();
        Digest(u64::from_le_bytes(first.expect("SHA-256 has 32 bytes")))
    }

    pub fn of_all(digests: &Digests) -> Digest {
        let numbers = Vec::from_iter(digests.values().map(|digest| digest.0.to_le_bytes()));
        let paths = digests.keys().map(String::as_bytes);
        Digest::of(paths.chain(numbers.iter().map(|number| &number[..])))
    }
}

/// By absolute path. A file that does not exist has none.
pub type Digests = BTreeMap<String, Digest>;

/// The paths whose files differ, or exist only on one side.
pub fn differing<'a>(one: &'a Digests, other: &'a Digests) -> BTreeSet<&'a String> {
    one.keys().chain(other.keys()).filter(|path| one.get(*path) != other.get(*path)).collect()
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tree {
    /// The named paths.
    pub roots: Vec<String>,
    /// The directories above them, for a node that lacks one.
    pub parents: BTreeMap<String, Owner>,
    /// By absolute path, so a directory comes before its contents.
    pub entries: BTreeMap<String, Entry>,
}

/// Omits the contents, which may be keys.
impl fmt::Debug for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Tree({} files in {:?})", self.entries.len(), self.roots)
    }
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub content: Content,
    pub owner: Owner,
    /// In seconds since the epoch. Postfix compares those of its tables, but it is no part of the digest.
    pub modified_s: i64,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    Directory,
    File(#[serde(with = "serde_bytes")] Vec<u8>),
    Link(String),
}

/// Accounts have names, because their numbers differ between hosts. One without a name has its number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub user: String,
    pub group: String,
    pub mode: u32,
}

impl Entry {
    pub fn digest(&self) -> Digest {
        let (kind, bytes): (&[u8], &[u8]) = match &self.content {
            Content::Directory => (b"directory", &[]),
            Content::File(bytes) => (b"file", bytes),
            Content::Link(target) => (b"link", target.as_bytes()),
        };
        let Owner { user, group, mode } = &self.owner;
        Digest::of([kind, bytes, user.as_bytes(), group.as_bytes(), &mode.to_le_bytes()])
    }
}

impl Tree {
    pub fn digests(&self) -> Digests {
        self.entries.iter().map(|(path, entry)| (path.clone(), entry.digest())).collect()
    }
}

/// A state of the named files that a node has agreed to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    /// 0 for the files that a node had when they were named, on which no other node has agreed.
    pub number: u64,
    pub id: Digest,
    /// The revisions that it has replaced, newest first.
    pub ancestors: Vec<Digest>,
}

impl Revision {
    pub fn first(files: &Digests) -> Revision {
        Revision { number: 0, id: Digest::of_all(files), ancestors: Vec::new() }
    }

    /// The revision with these files that replaces all of the `earlier` ones.
    pub(crate) fn after(earlier: &[&Revision], files: &Digests) -> Revision {
        let number = earlier.iter().map(|one| one.number).max().unwrap_or(0) + 1;

        let mut ancestors = Vec::new();
        let own = earlier.iter().map(|one| &one.id);
        for id in own.chain(earlier.iter().flat_map(|one| &one.ancestors)) {
            if !ancestors.contains(id) && ancestors.len() < ANCESTORS_MAX {
                ancestors.push(*id);
            }
        }

        let fields = [number, Digest::of_all(files).0, ancestors.first().map_or(0, |id| id.0)];
        let fields = fields.map(u64::to_le_bytes);
        Revision { number, id: Digest::of(fields.iter().map(|field| &field[..])), ancestors }
    }

    pub(crate) fn replaces(&self, other: &Revision) -> bool {
        let has_forgotten_it =
            self.number.saturating_sub(other.number) > self.ancestors.len() as u64;
        self.number > other.number
            && (other.number == 0 || self.ancestors.contains(&other.id) || has_forgotten_it)
    }
}

/// The named files of one node, without their contents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named {
    pub roots: Vec<String>,
    pub revision: Revision,
    /// The files as they are now.
    pub live: Digests,
    /// Those that differ from the revision.
    pub edited: BTreeSet<String>,
}

impl Named {
    /// The edits that these files would overwrite.
    pub fn conflicts_with(&self, offered: &Digests) -> Vec<&String> {
        self.edited.iter().filter(|path| self.live.get(*path) != offered.get(*path)).collect()
    }
}
