//! Persists a member's [`Progress`] on a thread, so that no failover waits for an fsync.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context;
use database_replication::Progress;

use super::checksummed;
use super::config::Place;
use super::directory::write_file;
use super::journal::Journal;

/// The minimum time between two writes.
const WRITE_PAUSE: Duration = Duration::from_millis(50);

fn path(place: &Place) -> PathBuf {
    place.home.join("progress.json")
}

/// A damaged file counts as missing, because the other members also remember this one's position.
pub(super) fn read(place: &Place, journal: &Journal) -> anyhow::Result<Progress> {
    let file = path(place);
    let text = match crate::untrusted::read(&file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Progress::default()),
        read => read.with_context(|| format!("cannot read {}", file.display()))?,
    };

    let progress = checksummed::decode(&text).and_then(|value| serde_json::from_value(value).ok());
    if progress.is_none() {
        journal.note(&format!("{} is damaged, and is written anew", file.display()));
    }
    Ok(progress.unwrap_or_default())
}

fn write(file: &Path, progress: &Progress) -> anyhow::Result<()> {
    write_file(file, &checksummed::encode(progress)?)
}

pub(super) struct ProgressWriter {
    latest: Arc<Mutex<Progress>>,
    wake: SyncSender<()>,
    thread: JoinHandle<()>,
}

impl ProgressWriter {
    pub(super) fn start(
        place: &Place,
        mut written: Progress,
        journal: Journal,
    ) -> std::io::Result<Self> {
        let file = path(place);
        let latest = Arc::new(Mutex::new(written.clone()));
        let shared = Arc::clone(&latest);
        let (wake, woken) = sync_channel(1);

        let thread = std::thread::Builder::new().spawn(move || {
            let mut has_failed = false;
            for () in woken {
                let progress = shared.lock().unwrap_or_else(PoisonError::into_inner).clone();
                if progress == written {
                    continue;
                }

                let result = write(&file, &progress);
                match &result {
                    Ok(()) => written = progress,
                    Err(error) if !has_failed => journal.note(&format!("{error:#}")),
                    Err(_) => {}
                }
                has_failed = result.is_err();
                std::thread::sleep(WRITE_PAUSE);
            }
        })?;
        Ok(ProgressWriter { latest, wake, thread })
    }

    /// Never blocks. A write that has failed is retried by the next call.
    pub(super) fn update(&self, progress: &Progress) {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner).clone_from(progress);
        // If the queue is full, the thread has yet to read the value.
        let _ = self.wake.try_send(());
    }

    /// Waits for the last write.
    pub(super) fn finish(self) {
        drop(self.wake);
        let _ = self.thread.join();
    }
}
