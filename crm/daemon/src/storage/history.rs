//! The history on disk: one JSON object per line of `history.jsonl`, oldest first. A full file is rotated to
//! `history.1.jsonl`, and so on, and the oldest file is deleted.
//!
//! Entries are not fsynced individually: a power failure may lose the last ones.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use common_fs::durable;
use crm_history::{Entry, incident, missed};
use crm_runner::fs::if_exists;

use super::lines_backwards::LinesBackwards;

/// The size in bytes at which a file is full.
const FILE_MAX: u64 = 8 << 20;
/// The number of full files that are kept.
const FULL_FILES: u32 = 8;
/// Maximum number of entries returned to a tool.
const READ_MAX: usize = 1000;

pub(crate) struct Record {
    dir: PathBuf,
    file_max: u64,
    open: Option<(File, u64)>,
}

impl Record {
    pub(crate) fn new(dir: &Path) -> Record {
        Record { dir: dir.to_owned(), file_max: FILE_MAX, open: None }
    }

    fn path(&self, number: u32) -> PathBuf {
        self.dir.join(match number {
            0 => "history.jsonl".to_owned(),
            number => format!("history.{number}.jsonl"),
        })
    }

    /// Appends an entry. After an error the file is reopened for the next one.
    pub(crate) fn append(&mut self, entry: &Entry) -> io::Result<()> {
        // Enough for most changes.
        let mut line = Vec::with_capacity(2048);
        serde_json::to_writer(&mut line, entry)?;
        line.push(b'\n');
        let (mut file, mut size) = match self.open.take() {
            Some(open) => open,
            None => self.open()?,
        };
        if size > 0 && size + line.len() as u64 > self.file_max {
            drop(file);
            for number in (0..FULL_FILES).rev() {
                if_exists(durable::rename(&self.path(number), &self.path(number + 1)))?;
            }
            (file, size) = self.open()?;
        }
        file.write_all(&line)?;
        self.open = Some((file, size + line.len() as u64));
        Ok(())
    }

    fn open(&self) -> io::Result<(File, u64)> {
        open_for_append(&self.path(0))
    }
}

/// Opens a file of lines, creating it and its directory if necessary. Also returns its size.
pub(super) fn open_for_append(path: &Path) -> io::Result<(File, u64)> {
    // The history may contain passwords.
    durable::create_directories(path.parent().unwrap_or(path), 0o700)?;
    let mut options = File::options();
    options.read(true).append(true).create(true).mode(0o600);
    // Do not follow a planted symlink.
    let mut file = options.custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path)?;
    let mut size = file.seek(SeekFrom::End(0))?;
    // A line truncated by a crash must not corrupt the next entry.
    if size > 0 {
        let mut last = [0];
        file.seek(SeekFrom::End(-1))?;
        file.read_exact(&mut last)?;
        if last != *b"\n" {
            file.write_all(b"\n")?;
            size += 1;
        }
    }
    Ok((file, size))
}

/// Returns the newest entries in this directory as JSON, oldest first, optionally filtered by id.
pub(crate) fn newest(dir: &Path, id: Option<&str>, limit: usize) -> io::Result<Vec<String>> {
    entries(dir, id, limit)?.iter().map(|entry| Ok(serde_json::to_string(entry)?)).collect()
}

/// The newest entries, including those that this node has missed, oldest first.
fn entries(dir: &Path, id: Option<&str>, limit: usize) -> io::Result<Vec<Entry>> {
    let mut all =
        missed::merge(read(dir, id, limit)?, read(&dir.join(missed::DIRECTORY), id, limit)?);
    all.drain(..all.len().saturating_sub(limit.min(READ_MAX)));
    Ok(all)
}

fn read(dir: &Path, id: Option<&str>, limit: usize) -> io::Result<Vec<Entry>> {
    let mut found = Vec::new();
    visit_newest_first(dir, |entry, _| {
        if id.is_none() || entry.id() == id {
            found.push(entry);
        }
        found.len() < limit.min(READ_MAX)
    })?;
    found.reverse();
    Ok(found)
}

/// The ids and the JSON of the newest entries that other nodes should have too, oldest first.
///
/// This runs after every membership change, so it keeps no parsed entries, and no more than a member sends.
pub(super) fn shared(dir: &Path) -> io::Result<Vec<(String, String)>> {
    let mut newest = BTreeMap::new();
    let mut ids = BTreeSet::new();
    let mut bytes = 0;
    for directory in [dir, &dir.join(missed::DIRECTORY)] {
        let mut remaining = READ_MAX;
        visit_newest_first(directory, |entry, line| {
            remaining -= 1;
            let Some(id) = missed::shared_id(&entry) else { return remaining > 0 };
            if !ids.insert(id.to_owned()) {
                return remaining > 0;
            }

            // Entries of the same millisecond keep the order of their file.
            let key = (entry.at_ms(), remaining, id.to_owned());
            bytes += line.len();
            newest.insert(key.clone(), line.to_owned());
            while bytes > incident::BYTES_MAX || newest.len() > READ_MAX {
                bytes -= newest.pop_first().map_or(0, |(_, json)| json.len());
            }
            remaining > 0 && newest.contains_key(&key)
        })?;
    }
    Ok(newest.into_iter().map(|((_, _, id), json)| (id, json)).collect())
}

/// Passes each entry and its line to `visit`, for as long as that returns true.
fn visit_newest_first(dir: &Path, mut visit: impl FnMut(Entry, &str) -> bool) -> io::Result<()> {
    for number in 0..=FULL_FILES {
        let Some(file) = if_exists(File::open(Record::new(dir).path(number)))? else { continue };

        let mut lines = LinesBackwards::new(file)?;
        while let Some(line) = lines.next_line()? {
            // Skip lines that were truncated by a crash or written by a later version.
            let Ok(line) = str::from_utf8(&line) else { continue };
            let Ok(entry) = serde_json::from_str(line) else { continue };
            if !visit(entry, line) {
                return Ok(());
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use std::os::unix::fs::PermissionsExt;

    use crm_history::Change;

    use super::*;

    #[test]
    fn full_files_are_rotated_and_the_oldest_is_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("systole");
        let mut record = Record { file_max: 100, ..Record::new(&dir) };
        for lost in 0..40 {
            record.append(&Entry::Gap { at_ms: 1, lost }).unwrap();
        }
        let mut names: Vec<_> =
            fs::read_dir(&dir).unwrap().map(|e| e.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(names.len(), 9, "{names:?}");
        let newest = fs::read_to_string(dir.join("history.jsonl")).unwrap();
        assert!(newest.trim_end().ends_with("\"lost\":39}"), "{newest}");
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&dir), mode(&dir.join("history.jsonl"))), (0o700, 0o600));
        let read = super::newest(&dir, None, 5).unwrap();
        assert_eq!(read.len(), 5, "from more than one file");
        assert!(read[0].ends_with("\"lost\":35}") && read[4].ends_with("\"lost\":39}"), "{read:?}");
        assert!(super::newest(&dir, Some("0.1"), 5).unwrap().is_empty());
    }

    #[test]
    fn shared_entries_are_the_newest_that_fit_into_an_exchange() {
        let dir = tempfile::tempdir().unwrap();
        let mut own = Record::new(dir.path());
        let mut received = Record::new(&dir.path().join(missed::DIRECTORY));
        for at_ms in 0..100 {
            let user = "u".repeat(100_000);
            let change = Change { id: format!("0.{at_ms}"), at_ms, user, ..Change::default() };
            let record = if at_ms % 3 == 0 { &mut received } else { &mut own };
            record.append(&Entry::Change(change)).unwrap();
        }
        own.append(&Entry::Gap { at_ms: 100, lost: 1 }).unwrap();

        let ids: Vec<String> = shared(dir.path()).unwrap().into_iter().map(|(id, _)| id).collect();

        assert_eq!(ids, (59..100).map(|number| format!("0.{number}")).collect::<Vec<_>>());
    }

    #[test]
    fn truncated_line_does_not_corrupt_other_entries() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("history.jsonl"), "{\"kind\":\"ga").unwrap();
        Record::new(dir.path()).append(&Entry::Gap { at_ms: 1, lost: 2 }).unwrap();
        let text = fs::read_to_string(dir.path().join("history.jsonl")).unwrap();
        assert_eq!(text.lines().count(), 2);
        assert!(text.ends_with("\"lost\":2}\n"));
    }
}
