//! Keeps the revision of each server's named files in the state directory, and changes those files all or not at all.
//!
//! Before the first file changes, a journal with the former ones is on disk. It counts for as long as the revision that
//! it names is the stored one, so storing the next revision is the commit. A scan applies a journal that a crash has
//! left, and no server starts before its first scan.
//!
//! Invariant: a file is saved before another node's replaces it, and so is an edit before it is reverted.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use common_fs::durable::{self, Access};
use crm_api::reload::{Failure, FailureKind};
use crm_servers::Server;
use crm_servers::report::Paths;
use crm_servers::tree::{
    BYTES_MAX, Content, Digests, Entry, Named, Owner, Revision, Tree, differing,
};
use serde::{Deserialize, Serialize};
use tracing::{info, warn};

use super::named;
use super::stamps::Stamps;

const REVISION: &str = "revision.json";
const JOURNAL: &str = "journal.json";
/// With the time, the name of a directory with saved files.
const SAVED: &str = "saved-";
/// So many of those are kept for each server.
const SAVED_MAX: usize = 20;
/// The contents in Base64, and the names.
const RECORD_BYTES_MAX: u64 = 4 * BYTES_MAX;

/// The format of [`REVISION`] and [`JOURNAL`].
#[derive(Serialize, Deserialize)]
struct Record {
    revision: Revision,
    roots: Vec<String>,
    parents: BTreeMap<String, Owner>,
    entries: BTreeMap<String, StoredEntry>,
    /// Of a journal: the files that were to replace these.
    #[serde(default)]
    offered: Digests,
}

/// It is a directory if it has neither a content nor a target.
#[derive(Serialize, Deserialize)]
struct StoredEntry {
    content: Option<String>,
    target: Option<String>,
    owner: Owner,
    modified_s: i64,
}

impl Record {
    fn new(revision: Revision, tree: &Tree) -> Record {
        let stored = |Entry { content, owner, modified_s }: &Entry| {
            let (content, target) = match content {
                Content::Directory => (None, None),
                Content::File(bytes) => (Some(STANDARD.encode(bytes)), None),
                Content::Link(target) => (None, Some(target.clone())),
            };
            StoredEntry { content, target, owner: owner.clone(), modified_s: *modified_s }
        };
        Record {
            revision,
            roots: tree.roots.clone(),
            parents: tree.parents.clone(),
            entries: tree.entries.iter().map(|(path, one)| (path.clone(), stored(one))).collect(),
            offered: Digests::new(),
        }
    }

    fn tree(&self) -> Result<Tree, String> {
        let mut entries = BTreeMap::new();
        for (path, StoredEntry { content, target, owner, modified_s }) in &self.entries {
            let damaged = |_| format!("the stored copy of {path} is damaged");
            let content = match (content, target) {
                (Some(text), _) => Content::File(STANDARD.decode(text).map_err(damaged)?),
                (None, Some(target)) => Content::Link(target.clone()),
                (None, None) => Content::Directory,
            };
            let entry = Entry { content, owner: owner.clone(), modified_s: *modified_s };
            entries.insert(path.clone(), entry);
        }
        Ok(Tree { roots: self.roots.clone(), parents: self.parents.clone(), entries })
    }
}

#[derive(Clone)]
pub(super) struct Store(PathBuf);

impl Store {
    pub(super) fn new(state_dir: &Path) -> Store {
        Store(state_dir.join("systole/files"))
    }

    pub(super) fn of<'a>(&self, server: &'a Server) -> ServerFiles<'a> {
        ServerFiles { directory: self.0.join(&server.id), roots: &server.settings.files }
    }

    /// Removes the revisions of servers that no longer name files, because they have copies of keys.
    pub(super) fn keep_only(&self, is_wanted: impl Fn(&str) -> bool) {
        for entry in std::fs::read_dir(&self.0).into_iter().flatten().flatten() {
            let directory = entry.path();
            if !is_wanted(&entry.file_name().to_string_lossy()) && !directory.join(JOURNAL).exists()
            {
                // The directory stays if it has saved files.
                let _ = durable::remove(&directory.join(REVISION));
                let _ = std::fs::remove_dir(directory);
            }
        }
    }
}

/// The named files of one server. Errors are clauses that name a file. Whatever may save files returns their directory.
pub(super) struct ServerFiles<'a> {
    directory: PathBuf,
    roots: &'a [String],
}

impl ServerFiles<'_> {
    pub(super) fn scan(&self) -> Result<(Stamps, Named), String> {
        self.undo()?;
        let (stamps, live) = named::read(self.roots)?;
        Ok((stamps, self.compare(&live)?))
    }

    /// Files that have just been named are their own revision.
    fn compare(&self, live: &Tree) -> Result<Named, String> {
        let live_digests = live.digests();
        let stored = match self.load(REVISION)?.filter(|record| record.roots == self.roots) {
            Some(record) => record,
            None => {
                let first = Record::new(Revision::first(&live_digests), live);
                self.keep(REVISION, &first)?;
                first
            }
        };

        let edited =
            differing(&live_digests, &stored.tree()?.digests()).into_iter().cloned().collect();
        Ok(Named { roots: stored.roots, revision: stored.revision, live: live_digests, edited })
    }

    pub(super) fn read(&self, is_of_revision: bool) -> Result<Tree, String> {
        if is_of_revision { self.revision()?.tree() } else { Ok(named::read(self.roots)?.1) }
    }

    pub(super) fn put_on_trial(
        &self,
        offered: &Tree,
        overwrites_edits: bool,
    ) -> Result<Option<String>, Failure> {
        let other = |reason: String| FailureKind::Other.because(reason);
        if !is_within(offered, self.roots) {
            return Err(other("the offered files are not the named ones".to_owned()));
        }
        let (_, live) = named::read(self.roots).map_err(other)?;
        let own = self.compare(&live).map_err(other)?;
        let offered_digests = offered.digests();

        let conflicts = own.conflicts_with(&offered_digests);
        if !overwrites_edits && let Some(paths) = Paths::of(&conflicts) {
            let reason = format!("{paths} {} been edited there", paths.verb("has", "have"));
            return Err(FailureKind::Conflict.because(reason));
        }
        if own.live == offered_digests {
            return Ok(None);
        }
        named::ensure_writable(offered).map_err(other)?;

        // What all nodes have had is not worth a mention.
        let is_agreed = !overwrites_edits && own.revision.number > 0;
        let saved = self.save(&live, &[&offered_digests]).map_err(other)?.filter(|_| !is_agreed);
        let journal = Record { offered: offered_digests, ..Record::new(own.revision, &live) };
        self.keep(JOURNAL, &journal).map_err(other)?;
        named::write(&live, offered).map_err(other)?;
        Ok(saved)
    }

    pub(super) fn commit(&self, revision: Revision, files: &Tree) -> Result<(), String> {
        self.keep(REVISION, &Record::new(revision, files))?;
        self.remove_journal()
    }

    /// Brings the files of the journal back, if there is one that counts.
    pub(super) fn undo(&self) -> Result<Option<String>, String> {
        let Some(journal) = self.load(JOURNAL)? else { return Ok(None) };

        let mut saved = None;
        if self.load(REVISION)?.is_none_or(|stored| stored.revision == journal.revision) {
            let former = journal.tree()?;
            let (_, live) = named::read(&former.roots)?;
            saved = self.save(&live, &[&former.digests(), &journal.offered])?;
            named::sweep(&live);
            named::write(&live, &former)?;
        }
        self.remove_journal()?;
        Ok(saved)
    }

    /// Replaces the user's edits by the files of the revision.
    pub(super) fn revert(&self) -> Result<Option<String>, String> {
        let stored = self.revision()?;
        let (_, live) = named::read(self.roots)?;
        let saved = self.save(&live, &[&stored.tree()?.digests()])?;

        self.keep(JOURNAL, &Record { offered: live.digests(), ..stored })?;
        self.undo()?;
        Ok(saved)
    }

    /// Copies the files that none of the `known` states has to a new directory, below their own paths.
    fn save(&self, live: &Tree, known: &[&Digests]) -> Result<Option<String>, String> {
        let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let mut names = (seconds..).map(|time| self.directory.join(format!("{SAVED}{time}")));
        let directory = names.find(|path| !path.exists()).unwrap_or_default();

        let mut has_any = false;
        for (path, entry) in &live.entries {
            let Content::File(bytes) = &entry.content else { continue };
            if known.iter().any(|digests| digests.get(path) == Some(&entry.digest())) {
                continue;
            }

            let copy = directory.join(path.trim_start_matches('/'));
            durable::create_directories(copy.parent().unwrap_or(&directory), 0o700)
                .and_then(|()| durable::replace(&copy, bytes, Access::PRIVATE))
                .map_err(|error| format!("{path} cannot be saved: {error}"))?;
            has_any = true;
        }
        if !has_any {
            return Ok(None);
        }

        info!("files that are being replaced have been saved in {}", directory.display());
        self.remove_oldest_saved();
        Ok(Some(directory.display().to_string()))
    }

    fn remove_oldest_saved(&self) {
        let entries = std::fs::read_dir(&self.directory).into_iter().flatten().flatten();
        let saved = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(SAVED));
        let mut saved = Vec::from_iter(saved.map(|entry| entry.path()));
        saved.sort();
        for directory in saved.iter().rev().skip(SAVED_MAX) {
            // The next save tries again.
            let _ = std::fs::remove_dir_all(directory);
        }
    }

    fn revision(&self) -> Result<Record, String> {
        self.load(REVISION)?.ok_or_else(|| "the stored revision of its files is gone".to_owned())
    }

    /// A damaged record counts as none. The files are then taken for newly named ones, which replace nothing.
    fn load(&self, name: &str) -> Result<Option<Record>, String> {
        let path = self.directory.join(name);
        let bytes = match common_fs::bounded::read(&path, RECORD_BYTES_MAX) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(format!("{} cannot be read: {error}", path.display())),
        };
        let record = serde_json::from_slice(&bytes);
        Ok(record.inspect_err(|_| warn!("ignoring {}, which is damaged", path.display())).ok())
    }

    fn keep(&self, name: &str, record: &Record) -> Result<(), String> {
        let path = self.directory.join(name);
        let bytes = serde_json::to_vec(record).expect("all keys are strings");
        durable::create_directories(&self.directory, 0o700)
            .and_then(|()| durable::replace(&path, bytes, Access::PRIVATE))
            .map_err(|error| format!("{} cannot be written: {error}", path.display()))
    }

    fn remove_journal(&self) -> Result<(), String> {
        let path = self.directory.join(JOURNAL);
        durable::remove(&path)
            .map_err(|error| format!("{} cannot be removed: {error}", path.display()))
    }
}

/// Whether a tree from another node has nothing but these roots and what is in them.
fn is_within(tree: &Tree, roots: &[String]) -> bool {
    let is_inside = |path: &String| {
        roots.iter().any(|root| Path::new(path).starts_with(root))
            && path.split('/').skip(1).all(|name| !matches!(name, "" | "." | ".."))
    };
    tree.roots == roots && tree.entries.keys().all(is_inside)
}

#[cfg(test)]
mod tests;
