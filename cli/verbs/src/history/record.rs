//! Reads the history log from disk.

use std::io;
use std::path::{Path, PathBuf};

use admin_ops::records::history;
use anyhow::{Context, bail};
use crm_history::{Entry, files, missed};

use crate::session::Session;

/// The daemon's default.
const STATE_DIR: &str = "/var/lib/pacemaker";
/// The daemon's default.
const RUN_DIR: &str = "/run/systole";
/// How many entries the daemon is asked for if its files are not read.
const ASKED_MAX: u32 = 1000;

pub(super) struct Record {
    pub(super) state_dir: PathBuf,
    dir: PathBuf,
    /// The files may be those of another daemon.
    ignores_files: bool,
}

impl Record {
    pub(super) fn of(state_dir: &Path) -> Record {
        let dir = state_dir.join("systole");
        Record { state_dir: state_dir.to_owned(), dir, ignores_files: false }
    }

    /// The history of the daemon that the commands talk to. One with a socket directory of its own, such as one of the
    /// demo, may have its state elsewhere too.
    pub(super) fn of_daemon() -> Record {
        let has_own_socket = crm_ipc::run_dir() != Path::new(RUN_DIR);
        let ignores_files = has_own_socket && Session::connect(false).is_ok();
        Record { ignores_files, ..Record::of(Path::new(STATE_DIR)) }
    }

    /// The newest `limit` entries that match, including those that this node has missed, oldest first. Reading
    /// ends at the first change before `since_ms`.
    pub(super) fn matching(
        &self,
        since_ms: u64,
        limit: usize,
        mut matches: impl FnMut(&Entry) -> bool,
    ) -> anyhow::Result<Vec<Entry>> {
        let mut read = |record: &Record, is_ordered: bool| {
            let mut found = Vec::new();
            record.newest_first(|entry| {
                // Transitions are written when they end, so an older one may come after a newer change.
                let over = matches!(&entry, Entry::Change(change) if change.at_ms < since_ms);
                if entry.at_ms() >= since_ms && matches(&entry) {
                    found.push(entry);
                }
                !is_ordered || !over && found.len() < limit
            })?;
            found.reverse();
            anyhow::Ok(found)
        };
        let own = read(self, true)?;

        let others =
            Record { dir: self.dir.join(missed::DIRECTORY), ..Record::of(&self.state_dir) };
        let has_missed = !self.ignores_files && others.dir.exists();
        let missed = if has_missed { read(&others, false)? } else { Vec::new() };

        let mut all = missed::merge(own, missed);
        all.drain(..all.len().saturating_sub(limit));
        Ok(all)
    }

    /// Passes this node's own entries to `wanted`, newest first, until it returns false.
    pub(super) fn newest_first(&self, mut wanted: impl FnMut(Entry) -> bool) -> anyhow::Result<()> {
        if self.ignores_files {
            return self.ask_daemon(wanted);
        }

        let mut found = false;
        for name in files::newest_first() {
            let path = self.dir.join(name);
            let bytes = match common_fs::bounded::read(&path, admin_base::input::FILE_MAX) {
                Ok(bytes) => bytes,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    bail!("only root may read the history in {}", self.dir.display());
                }
                Err(error) => {
                    return Err(error).with_context(|| format!("cannot read {}", path.display()));
                }
            };
            found = true;
            // Skip lines truncated by a crash or written by a later version.
            let lines = bytes.split(|b| *b == b'\n').rev();
            for entry in lines.filter_map(|line| serde_json::from_slice(line).ok()) {
                if !wanted(entry) {
                    return Ok(());
                }
            }
        }
        if !found {
            self.ask_daemon(wanted)?;
        }
        Ok(())
    }

    fn ask_daemon(&self, mut wanted: impl FnMut(Entry) -> bool) -> anyhow::Result<()> {
        let ask = || history::from_daemon(&mut *Session::connect(false)?, ASKED_MAX);
        let entries = if self.state_dir == Path::new(STATE_DIR) {
            ask().unwrap_or_default()
        } else {
            Vec::new()
        };
        if entries.is_empty() {
            bail!(
                "there is no history in {}; this node's daemon has not recorded any yet",
                self.dir.display()
            );
        }

        for entry in entries.into_iter().rev() {
            if !wanted(entry) {
                break;
            }
        }
        Ok(())
    }

    /// The newest entry with this id; a transition's number is enough.
    pub(super) fn find(&self, id: &str) -> anyhow::Result<Entry> {
        let number = |t: &str| t.split_once('-').is_some_and(|(number, _)| number == id);
        let mut found = self.matching(0, 1, |entry| match entry {
            Entry::Transition(t) => t.id == id || number(&t.id),
            other => other.id() == Some(id),
        })?;
        found.pop().with_context(|| {
            format!("'{id}' is not in this node's history; see 'systole history list'")
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn entries_are_found_by_name_the_newest_first() {
        let root = std::env::temp_dir().join(format!("systole-history-{}", std::process::id()));
        let dir = root.join("systole");
        fs::create_dir_all(&dir).unwrap();
        let change = |id: &str, user: &str| {
            format!(
                "{{\"kind\":\"change\",\"id\":\"{id}\",\"at_ms\":1,\"from\":\"\",\"to\":\"\",\
                 \"user\":\"{user}\",\"client\":\"\",\"operation\":\"\",\"node\":\"\"}}\n"
            )
        };
        fs::write(dir.join("history.1.jsonl"), change("0.1", "a") + &change("0.2", "a")).unwrap();
        fs::write(dir.join("history.jsonl"), change("0.2", "b") + "{\"kind\":\"ch").unwrap();
        let record = Record::of(&root);
        let user = |id: &str| match record.find(id) {
            Ok(Entry::Change(change)) => Some(change.user),
            _ => None,
        };
        assert_eq!((user("0.1").as_deref(), user("0.2").as_deref()), (Some("a"), Some("b")));
        assert!(record.find("0.3").is_err());
        assert!(Record::of(&root.join("nowhere")).find("0.1").is_err());
        fs::remove_dir_all(&root).unwrap();
    }
}
