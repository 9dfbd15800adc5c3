//! Determines how the previous daemon on this host ended, for the incident log.
//!
//! A marker in the state directory exists from a daemon's start until its clean exit. Unlike the crash marker
//! in the runtime directory, it survives a reboot.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use common_fs::durable;
use common_text::{shortened, single_line};
use crm_history::incident::{LINE_BYTES_MAX, LINES_MAX, UncleanExit};
use crm_runner::fs::if_exists;

use crate::storage::history::open_for_append;

const RUNNING: &str = "running";
/// Replaces [`RUNNING`] when the daemon exits with an error.
const FAILED: &str = "failed";
/// How much of the end of the log file is read.
const TAIL_BYTES: u64 = 16 << 10;

/// Marks this daemon as running, and returns how the previous one ended unless that was a clean exit.
pub(super) fn begin(directory: &Path, follows_crash: bool) -> io::Result<Option<UncleanExit>> {
    let failed = if_exists(fs::remove_file(directory.join(FAILED)))?.is_some();
    let was_running = directory.join(RUNNING).exists();
    open_for_append(&directory.join(RUNNING))?;
    durable::sync_directory(directory)?;
    Ok(match (failed, follows_crash) {
        (true, _) => Some(UncleanExit::Error),
        (_, true) => Some(UncleanExit::Crash),
        _ => was_running.then_some(UncleanExit::HostReset),
    })
}

pub(super) fn end(directory: &Path, is_clean: bool) -> io::Result<()> {
    let running = directory.join(RUNNING);
    if is_clean {
        durable::remove(&running)
    } else {
        durable::rename(&running, &directory.join(FAILED))
    }
}

/// The last lines of a log file. Call this before the daemon appends to it.
pub(crate) fn log_tail(path: &str) -> io::Result<Vec<String>> {
    let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
    let mut file = File::options().read(true).custom_flags(flags).open(path)?;
    let size = file.metadata()?.len();
    let start = file.seek(SeekFrom::Start(size.saturating_sub(TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.take(size - start).read_to_end(&mut bytes)?;
    // A power loss can leave zeros in place of the last blocks.
    bytes.retain(|byte| *byte != 0);
    let text = String::from_utf8_lossy(&bytes);
    Ok(last_lines(&text.lines().skip(usize::from(start > 0)).collect::<Vec<_>>()))
}

/// As many of the last lines as an event may hold.
pub(super) fn last_lines(lines: &[impl AsRef<str>]) -> Vec<String> {
    let last = lines[lines.len().saturating_sub(LINES_MAX)..].iter();
    last.map(|line| shortened(&single_line(line.as_ref()), LINE_BYTES_MAX).into_owned()).collect()
}
