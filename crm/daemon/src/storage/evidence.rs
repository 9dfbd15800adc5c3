//! Keeps this node's [records of evidence](crm_readiness::Records) in the state directory.
//!
//! The records are evidence, not configuration: without the file, a recovery is shown as expected instead of proven.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use common_fs::durable::{self, Access};
use crm_readiness::{Records, Starts};
use crm_runner::fs::read_record;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use tracing::warn;

#[derive(Serialize, Deserialize)]
struct Stored {
    /// All that release 0.6.0 has written, or reads after a downgrade.
    starts: Starts,
    records: Option<Records>,
}

/// What the writing thread has yet to do.
#[derive(Default)]
struct Pending {
    /// The newest records, unless they have been taken for writing.
    records: Option<Records>,
    /// At most one thread writes, so a hung disk holds only one.
    is_writing: bool,
}

pub(crate) struct EvidenceFile {
    path: PathBuf,
    pending: Arc<Mutex<Pending>>,
}

impl EvidenceFile {
    /// Also returns the stored records.
    pub(crate) fn open(state_dir: &Path) -> (EvidenceFile, Records) {
        let path = state_dir.join("systole/starts.json");
        let read = || -> io::Result<Stored> { Ok(serde_json::from_slice(&read_record(&path)?)?) };
        let records = match read() {
            Ok(Stored { starts, records }) => records.unwrap_or_else(|| starts.into()),
            Err(error) if error.kind() == ErrorKind::NotFound => Records::new(),
            Err(error) => {
                warn!(
                    "ignoring {}: {error}; no resource counts as proven on this node until a drill has moved it here",
                    path.display()
                );
                Records::new()
            }
        };
        (EvidenceFile { path, pending: Arc::default() }, records)
    }

    /// Replaces the file in the background.
    pub(crate) fn keep(&self, records: Records) {
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        pending.records = Some(records);
        if std::mem::replace(&mut pending.is_writing, true) {
            return;
        }

        let path = self.path.clone();
        let shared = Arc::clone(&self.pending);
        spawn_blocking(move || {
            while let Some(records) = take_next(&shared) {
                if let Err(error) = write(&path, records) {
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

fn take_next(pending: &Mutex<Pending>) -> Option<Records> {
    let mut pending = pending.lock().unwrap_or_else(PoisonError::into_inner);
    pending.is_writing = pending.records.is_some();
    pending.records.take()
}

fn write(path: &Path, records: Records) -> io::Result<()> {
    let stored = Stored { starts: Starts::from(&records), records: Some(records) };
    durable::replace(path, serde_json::to_vec(&stored)?, Access::PRIVATE)
}
