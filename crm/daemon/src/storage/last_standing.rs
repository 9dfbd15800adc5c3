//! Keeps the record of the last node in the runtime directory, for the next daemon of this boot.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use crm_node::{LastStanding, Restart};
use crm_runner::fs::{if_exists, read_record, replace_json};
use crm_runner::procfs::boot_id;
use membership_base::Incarnation;
use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::clock::since_boot;

/// The precision with which the next daemon knows the time of a crash.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
struct Record {
    /// Identifies the boot of the host, in case the directory survives a reboot.
    host: String,
    /// Its author. A daemon of an earlier release would have left the file in place.
    incarnation: Incarnation,
    standing: LastStanding,
    /// When its author was last known to run, counted from the boot.
    alive_at: Duration,
    has_shut_down: bool,
}

pub(crate) struct LastStandingFile {
    path: PathBuf,
    host: String,
    incarnation: Incarnation,
    kept: Option<LastStanding>,
    written_at: Duration,
}

impl LastStandingFile {
    pub(crate) fn new(directory: &Path, incarnation: Incarnation) -> io::Result<LastStandingFile> {
        Ok(LastStandingFile {
            path: directory.join("last-standing.json"),
            host: boot_id()?,
            incarnation,
            kept: None,
            written_at: Duration::ZERO,
        })
    }

    /// The record of the daemon before this one, if it has left one.
    pub(crate) fn read(&self, previous: Incarnation) -> Option<(LastStanding, Restart)> {
        let record: Record = serde_json::from_slice(&read_record(&self.path).ok()?).ok()?;
        if record.host != self.host || record.incarnation != previous {
            return None;
        }

        let ago = since_boot().saturating_sub(record.alive_at);
        let restart = if record.has_shut_down {
            Restart::AfterShutdown { ago }
        } else {
            Restart::AfterCrash { ago }
        };
        Some((record.standing, restart))
    }

    pub(crate) fn keep(&mut self, standing: Option<LastStanding>) {
        self.kept = standing;
        self.write(false);
    }

    pub(crate) fn refresh(&mut self) {
        if self.kept.is_some() && since_boot() >= self.written_at + REFRESH_INTERVAL {
            self.write(false);
        }
    }

    pub(crate) fn shut_down(&mut self) {
        self.write(true);
        self.kept = None;
    }

    /// An outdated record is worse than none.
    fn write(&mut self, has_shut_down: bool) {
        self.written_at = since_boot();
        let path = self.path.display();
        if let Some(standing) = self.kept.clone() {
            let record = Record {
                host: self.host.clone(),
                incarnation: self.incarnation,
                standing,
                alive_at: self.written_at,
                has_shut_down,
            };
            match replace_json(&self.path, &self.path.with_extension("new"), &record) {
                Ok(()) => return,
                Err(error) => warn!(
                    "cannot write {path}: {error}; after a restart, this node would wait for the others"
                ),
            }
        }

        self.kept = None;
        if let Err(error) = if_exists(fs::remove_file(&self.path)) {
            warn!("cannot remove {path}: {error}; delete it before the daemon restarts");
        }
    }
}
