//! Keeps this node's [records of starts](crm_readiness::Starts) in the state directory.
//!
//! The records are evidence, not configuration: without the file, a recovery is shown as expected instead of proven.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use common_fs::durable::{self, Access};
use crm_readiness::Starts;
use crm_runner::fs::read_record;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use tracing::warn;

#[derive(Serialize, Deserialize)]
struct Record {
    starts: Starts,
}

/// What the writing thread has yet to do.
#[derive(Default)]
struct Pending {
    /// The newest records, unless they have been taken for writing.
    starts: Option<Starts>,
    /// At most one thread writes, so a hung disk holds only one.
    is_writing: bool,
}

pub(crate) struct StartsFile {
    path: PathBuf,
    pending: Arc<Mutex<Pending>>,
}

impl StartsFile {
    /// Also returns the stored records.
    pub(crate) fn open(state_dir: &Path) -> (StartsFile, Starts) {
        let path = state_dir.join("systole/starts.json");
        let read = || -> io::Result<Record> { Ok(serde_json::from_slice(&read_record(&path)?)?) };
        let starts = match read() {
            Ok(record) => record.starts,
            Err(error) if error.kind() == ErrorKind::NotFound => Starts::new(),
            Err(error) => {
                warn!(
                    "ignoring {}: {error}; no resource counts as proven on this node until it has started here again",
                    path.display()
                );
                Starts::new()
            }
        };
        (StartsFile { path, pending: Arc::default() }, starts)
    }

    /// Replaces the file in the background.
    pub(crate) fn keep(&self, starts: Starts) {
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        pending.starts = Some(starts);
        if std::mem::replace(&mut pending.is_writing, true) {
            return;
        }

        let path = self.path.clone();
        let shared = Arc::clone(&self.pending);
        spawn_blocking(move || {
            while let Some(starts) = take_next(&shared) {
                if let Err(error) = write(&path, starts) {
                    warn!(
                        "cannot write {}: {error}; after a restart, 'systole check' would not know the latest \
                         starts on this node",
                        path.display()
                    );
                }
            }
        });
    }
}

fn take_next(pending: &Mutex<Pending>) -> Option<Starts> {
    let mut pending = pending.lock().unwrap_or_else(PoisonError::into_inner);
    pending.is_writing = pending.starts.is_some();
    pending.starts.take()
}

fn write(path: &Path, starts: Starts) -> io::Result<()> {
    durable::replace(path, serde_json::to_vec(&Record { starts })?, Access::PRIVATE)
}
