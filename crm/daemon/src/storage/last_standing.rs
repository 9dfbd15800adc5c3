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

#[derive(Serialize, Deserialize)]
struct Record {
    /// Identifies the boot of the host, in case the directory survives a reboot.
    host: String,
    /// Its author. A daemon of an earlier release would have left the file in place.
    incarnation: Incarnation,
    standing: LastStanding,
    /// When its author shut down, counted from the boot.
    stopped_at: Option<Duration>,
}

pub(crate) struct LastStandingFile {
    path: PathBuf,
    host: String,
    incarnation: Incarnation,
    kept: Option<LastStanding>,
}

impl LastStandingFile {
    pub(crate) fn new(directory: &Path, incarnation: Incarnation) -> io::Result<LastStandingFile> {
        Ok(LastStandingFile {
            path: directory.join("last-standing.json"),
            host: boot_id()?,
            incarnation,
            kept: None,
        })
    }

    /// The record of the daemon before this one, if it has left one.
    pub(crate) fn read(&self, previous: Incarnation) -> Option<(LastStanding, Restart)> {
        let record: Record = serde_json::from_slice(&read_record(&self.path).ok()?).ok()?;
        if record.host != self.host || record.incarnation != previous {
            return None;
        }

        let restart = match record.stopped_at {
            Some(at) => Restart::AfterShutdown { ago: since_boot().saturating_sub(at) },
            None => Restart::AfterCrash,
        };
        Some((record.standing, restart))
    }

    pub(crate) fn keep(&mut self, standing: Option<LastStanding>) {
        self.kept = standing;
        self.write(None);
    }

    pub(crate) fn shut_down(&self) {
        self.write(Some(since_boot()));
    }

    /// An outdated record is worse than none.
    fn write(&self, stopped_at: Option<Duration>) {
        let path = self.path.display();
        if let Some(standing) = self.kept.clone() {
            let record = Record {
                host: self.host.clone(),
                incarnation: self.incarnation,
                standing,
                stopped_at,
            };
            match replace_json(&self.path, &self.path.with_extension("new"), &record) {
                Ok(()) => return,
                Err(error) => warn!(
                    "cannot write {path}: {error}; after a restart, this node would wait for the others"
                ),
            }
        }
        if let Err(error) = if_exists(fs::remove_file(&self.path)) {
            warn!("cannot remove {path}: {error}; delete it before the daemon restarts");
        }
    }
}
