//! The supervisor's log file.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use super::config::Place;

/// Size at which the log is rotated.
const BYTES_MAX: u64 = 1 << 20;

#[derive(Clone)]
pub(super) struct Journal(PathBuf);

impl Journal {
    pub(super) fn of(place: &Place) -> Journal {
        Journal(place.home.join("log/agent.log"))
    }

    /// A full disk must not stop the supervisor, so errors are ignored.
    pub(super) fn note(&self, text: &str) {
        if fs::metadata(&self.0).is_ok_and(|file| file.len() > BYTES_MAX) {
            let _ = common_fs::volatile::rename(&self.0, self.0.with_extension("log.1"));
        }
        let line =
            format!("{:.3} {}\n", jiff::Timestamp::now(), text.replace(char::is_control, " "));
        let file = OpenOptions::new()
            .append(true)
            .create(true)
            .custom_flags(libc::O_NONBLOCK)
            .open(&self.0);
        let _ = file.and_then(|mut file| file.write_all(line.as_bytes()));
    }
}
