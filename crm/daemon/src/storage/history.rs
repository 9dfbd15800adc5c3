//! The history on disk: one JSON object per line of `history.jsonl`, oldest first. A full file is rotated to
//! `history.1.jsonl`, and so on, and the oldest file is deleted.
//!
//! Entries are not fsynced individually: a power failure may lose the last ones.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use common_fs::durable;
use crm_history::{Entry, missed};
use crm_runner::fs::if_exists;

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
pub(super) fn entries(dir: &Path, id: Option<&str>, limit: usize) -> io::Result<Vec<Entry>> {
    let mut all =
        missed::merge(read(dir, id, limit)?, read(&dir.join(missed::DIRECTORY), id, limit)?);
    all.drain(..all.len().saturating_sub(limit.min(READ_MAX)));
    Ok(all)
}

fn read(dir: &Path, id: Option<&str>, limit: usize) -> io::Result<Vec<Entry>> {
    let mut found = Vec::new();
    for number in 0..=FULL_FILES {
        let Some(bytes) = if_exists(common_fs::bounded::read(
            Record::new(dir).path(number),
            super::RECORD_FILE_MAX,
        ))?
        else {
            continue;
        };
        let lines = bytes.split(|byte| *byte == b'\n').rev().filter_map(|line| {
            // Skip lines that were truncated by a crash or written by a later version.
            let entry = serde_json::from_slice::<Entry>(line);
            entry.ok().filter(|entry| id.is_none() || entry.id() == id)
        });
        let lines = lines.take(limit.min(READ_MAX) - found.len());
        found.extend(lines);
        if found.len() >= limit.min(READ_MAX) {
            break;
        }
    }
    found.reverse();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use std::os::unix::fs::PermissionsExt;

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
    fn truncated_line_does_not_corrupt_other_entries() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("history.jsonl"), "{\"kind\":\"ga").unwrap();
        Record::new(dir.path()).append(&Entry::Gap { at_ms: 1, lost: 2 }).unwrap();
        let text = fs::read_to_string(dir.path().join("history.jsonl")).unwrap();
        assert_eq!(text.lines().count(), 2);
        assert!(text.ends_with("\"lost\":2}\n"));
    }
}
