//! Reads the server's log for what no query shows.

use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use crate::config::Place;
use crate::installation::reason;

/// How much of the end of a log is searched for the reason of a failure.
const TAIL_BYTES: u64 = 4096;
/// How much is read at one look. The rest of a busy log is skipped, because refusals recur.
const NEW_BYTES_MAX: u64 = 64 << 10;
const SEGMENT_NAME_LENGTH: usize = 24;

/// The reason at the end of the server's latest log file.
pub(super) fn last_error(logs: &Path, data: &Path) -> Option<String> {
    last_error_in(&latest_file(logs, data)?)
}

pub(super) fn last_error_in(log: &Path) -> Option<String> {
    let (text, _) = read_after(log, 0, TAIL_BYTES)?;
    reason(&text)
}

fn latest_file(logs: &Path, data: &Path) -> Option<PathBuf> {
    let mut files = crate::aside::entries(logs, "").ok()?;
    files.retain(|file| {
        !file.file_name().unwrap_or_default().to_string_lossy().starts_with("agent")
    });

    // The user's settings may send the log elsewhere.
    let current = crate::untrusted::read_text(&data.join("current_logfiles")).unwrap_or_default();
    files.extend(current.lines().filter_map(|line| Some(data.join(line.split_once(' ')?.1))));

    let modified = |file: &PathBuf| fs::metadata(file).and_then(|found| found.modified()).ok();
    files.into_iter().max_by_key(modified)
}

/// At most the last `limit` bytes after `offset`, and the length of the file.
fn read_after(log: &Path, offset: u64, limit: u64) -> Option<(String, u64)> {
    let mut file = File::open(log).ok()?;
    let length = file.metadata().ok()?.len();
    let start = offset.clamp(length.saturating_sub(limit), length);
    file.seek(SeekFrom::Start(start)).ok()?;

    let mut bytes = Vec::new();
    file.take(length.saturating_sub(start)).read_to_end(&mut bytes).ok()?;
    Some((String::from_utf8_lossy(&bytes).into_owned(), length))
}

/// Counts [`Symptoms::refusals`](database_replication::Symptoms::refusals). A message that goes
/// only to syslog is not counted, so the data is then kept until an operator orders a rebuild.
#[derive(Default)]
pub(super) struct Refusals {
    pub(super) count: u32,
    read_to: Option<(PathBuf, u64)>,
}

impl Refusals {
    /// Reads what has been logged since the last call, if that was in the same outage of the stream.
    pub(super) fn update(&mut self, place: &Place) {
        let Some(file) = latest_file(&place.home.join("log"), &place.data) else { return };
        let offset = match &self.read_to {
            Some((known, offset)) if *known == file => *offset,
            _ => u64::MAX,
        };
        let Some((text, length)) = read_after(&file, offset, NEW_BYTES_MAX) else { return };

        let found = text.lines().filter(|line| is_refusal(line)).count();
        self.count = self.count.saturating_add(u32::try_from(found).unwrap_or(u32::MAX));
        self.read_to = Some((file, length));
    }

    /// Call while the server streams.
    pub(super) fn pause(&mut self) {
        self.read_to = None;
    }
}

/// The upstream's part of the message is in its own language, but names the segment that it cannot send. The server
/// also logs such a part when it refuses a standby of its own.
fn is_refusal(line: &str) -> bool {
    let Some((_, answer)) = line.split_once("could not receive data from WAL stream") else {
        return false;
    };
    // In a CSV or JSON log, further fields follow the message.
    let answer = answer.split('"').next().unwrap_or_default();

    // An error in reading a segment also has its offset, or its path.
    let words = answer.split(|c: char| !c.is_ascii_alphanumeric() && c != '/');
    let numbers = Vec::from_iter(words.filter(|word| word.contains(|c: char| c.is_ascii_digit())));
    matches!(numbers[..], [name] if name.len() == SEGMENT_NAME_LENGTH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_wal_is_recognized_in_any_language_of_the_upstream() {
        let segment = "000000010000000000000003";
        for (answer, expected) in [
            ("ERROR:  requested WAL segment S has already been removed", true),
            ("FEHLER:  das angeforderte WAL-Segment S wurde schon entfernt", true),
            ("ERROR:  要求された WAL セグメント S はすでに削除されています\",,,0", true),
            ("ERROR:  could not read from WAL segment S, offset 8192: Input/output error", false),
            ("FEHLER:  konnte Datei »pg_wal/S« nicht öffnen", false),
            ("server closed the connection unexpectedly", false),
        ] {
            let answer =
                answer.replace(" S", &format!(" {segment}")).replace("/S", &format!("/{segment}"));
            let line = format!("[47] FATAL:  could not receive data from WAL stream: {answer}");
            assert_eq!(is_refusal(&line), expected, "{line}");
        }
        assert!(!is_refusal(&format!(
            "ERROR:  requested WAL segment {segment} has already been removed"
        )));
    }
}
