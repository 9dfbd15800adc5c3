//! The history on disk: one JSON object per line of `history.jsonl`, oldest first. A full file is rotated to
//! `history.1.jsonl`, and so on. The lasting entries of the oldest one move on to condensed files, which are rotated
//! in the same way.
//!
//! Entries are not fsynced individually: a power failure may lose the last ones.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::RangeInclusive;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use common_fs::durable::{self, Access};
use crm_history::{Entry, files, incident, missed};
use crm_runner::fs::if_exists;

use super::lines_backwards::LinesBackwards;

/// The size in bytes at which a file is full.
const FILE_MAX: u64 = 8 << 20;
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
        self.dir.join(files::name(number))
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
            self.condense_oldest()?;
            self.rotate(files::COMPLETE)?;
            (file, size) = self.open()?;
        }
        file.write_all(&line)?;
        self.open = Some((file, size + line.len() as u64));
        Ok(())
    }

    fn open(&self) -> io::Result<(File, u64)> {
        open_for_append(&self.path(0))
    }

    /// Gives each file the next number. The last one is lost.
    fn rotate(&self, numbers: RangeInclusive<u32>) -> io::Result<()> {
        for number in (*numbers.start()..*numbers.end()).rev() {
            if_exists(durable::rename(&self.path(number), &self.path(number + 1)))?;
        }
        Ok(())
    }

    /// Copies the lasting entries of the oldest complete file to the newest condensed one.
    fn condense_oldest(&self) -> io::Result<()> {
        let mut lasting = Vec::new();
        for line in self.contents(*files::COMPLETE.end())?.split_inclusive(|byte| *byte == b'\n') {
            if serde_json::from_slice::<Entry>(line).is_ok_and(|entry| entry.is_lasting()) {
                lasting.extend_from_slice(line.trim_ascii_end());
                lasting.push(b'\n');
            }
        }

        let newest = *files::CONDENSED.start();
        let mut condensed = self.contents(newest)?;
        // There is nothing to copy, or a crash has interrupted the rotation after the copy.
        if condensed.ends_with(&lasting) {
            return Ok(());
        }
        if !condensed.is_empty() && (condensed.len() + lasting.len()) as u64 > self.file_max {
            self.rotate(files::CONDENSED)?;
            condensed.clear();
        }
        condensed.extend(lasting);
        durable::replace(&self.path(newest), condensed, Access::PRIVATE)
    }

    /// Empty if the file does not exist.
    fn contents(&self, number: u32) -> io::Result<Vec<u8>> {
        let read = common_fs::bounded::read(self.path(number), super::RECORD_FILE_MAX);
        Ok(if_exists(read)?.unwrap_or_default())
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

/// The ids of the resources that the recorded changes contain, so that undoing one could bring them back.
pub(crate) fn changed_ids(dir: &Path) -> io::Result<BTreeSet<String>> {
    let mut ids = BTreeSet::new();
    for directory in [dir, &dir.join(missed::DIRECTORY)] {
        visit_newest_first(directory, |entry, _| {
            let Entry::Change(change) = entry else { return true };
            for xml in [change.patch, change.reverse].into_iter().flatten() {
                let Ok(patch) = cib_xml::Doc::parse(&xml) else { continue };
                let all = patch.root().descendants();
                let resources =
                    all.filter(|element| matches!(element.name(), "primitive" | "bundle"));
                ids.extend(resources.filter_map(|resource| resource.attr("id")).map(str::to_owned));
            }
            true
        })?;
    }
    Ok(ids)
}

/// Passes each entry and its line to `visit`, for as long as that returns true.
fn visit_newest_first(dir: &Path, mut visit: impl FnMut(Entry, &str) -> bool) -> io::Result<()> {
    for name in files::newest_first() {
        let Some(file) = if_exists(File::open(dir.join(name)))? else { continue };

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

    use crm_history::{Action, Change, Outcome, Transition};

    use super::*;

    #[test]
    fn full_files_are_rotated_and_the_oldest_is_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("systole");
        let mut record = Record { file_max: 100, ..Record::new(&dir) };
        for lost in 0..80 {
            record.append(&Entry::Gap { at_ms: 1, lost }).unwrap();
        }
        let mut names: Vec<_> =
            fs::read_dir(&dir).unwrap().map(|e| e.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(names.len(), 17, "{names:?}");
        let newest = fs::read_to_string(dir.join("history.jsonl")).unwrap();
        assert!(newest.trim_end().ends_with("\"lost\":79}"), "{newest}");
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&dir), mode(&dir.join("history.jsonl"))), (0o700, 0o600));
        let read = super::newest(&dir, None, 5).unwrap();
        assert_eq!(read.len(), 5, "from more than one file");
        assert!(read[0].ends_with("\"lost\":75}") && read[4].ends_with("\"lost\":79}"), "{read:?}");
        assert!(super::newest(&dir, Some("0.1"), 5).unwrap().is_empty());
    }

    fn transition(number: u64, resource: &str) -> Entry {
        Entry::Transition(Transition {
            id: format!("{number}-abcd"),
            at_ms: number,
            ended_ms: number,
            dc: "node1".to_owned(),
            reason: String::new(),
            configuration: "0.1".to_owned(),
            input: None,
            outcome: Outcome::Complete,
            why: None,
            planned: 1,
            left: 0,
            actions: vec![Action { resource: resource.to_owned(), ..Action::default() }],
            further: 0,
        })
    }

    #[test]
    fn changes_and_fences_outlast_100_000_failures() {
        let dir = tempfile::tempdir().unwrap();
        let mut record = Record { file_max: 1 << 20, ..Record::new(dir.path()) };
        let reverse = Some("<diff/>".to_owned());
        let change = Entry::Change(Change { id: "0.1".to_owned(), reverse, ..Change::default() });
        let fence = transition(1, "");
        record.append(&change).unwrap();
        record.append(&fence).unwrap();

        for number in 2..100_002 {
            record.append(&transition(number, "shop")).unwrap();
        }

        let condensed = fs::read_to_string(record.path(*files::CONDENSED.start())).unwrap();
        let kept = condensed.lines().map(|line| serde_json::from_str::<Entry>(line).unwrap());
        assert_eq!(Vec::from_iter(kept), [change.clone(), fence]);
        assert_eq!(entries(dir.path(), Some("0.1"), 1).unwrap(), [change]);
    }

    #[test]
    fn an_interrupted_rotation_does_not_repeat_entries() {
        let dir = tempfile::tempdir().unwrap();
        let record = Record::new(dir.path());
        let line = serde_json::to_string(&transition(1, "")).unwrap() + "\n";
        fs::write(record.path(*files::COMPLETE.end()), &line).unwrap();

        record.condense_oldest().unwrap();
        record.condense_oldest().unwrap();

        assert_eq!(fs::read_to_string(record.path(*files::CONDENSED.start())).unwrap(), line);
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
