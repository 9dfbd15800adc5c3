//! A JSON file that is replaced in the background, and of which only the latest content matters.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use common_fs::durable::{self, Access};
use serde::Serialize;
use tokio::task::spawn_blocking;
use tracing::warn;

/// What the writing thread has yet to do.
struct Pending<T> {
    /// The newest content, unless it has been taken for writing.
    content: Option<T>,
    /// At most one thread writes, so a hung disk holds only one.
    is_writing: bool,
}

pub(crate) struct LatestFile<T> {
    path: PathBuf,
    /// A clause that says what follows from a failed write.
    consequence: &'static str,
    pending: Arc<Mutex<Pending<T>>>,
}

impl<T: Serialize + Send + 'static> LatestFile<T> {
    pub(crate) fn new(path: PathBuf, consequence: &'static str) -> LatestFile<T> {
        let pending = Arc::new(Mutex::new(Pending { content: None, is_writing: false }));
        LatestFile { path, consequence, pending }
    }

    pub(crate) fn keep(&self, content: T) {
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        pending.content = Some(content);
        if std::mem::replace(&mut pending.is_writing, true) {
            return;
        }

        let (path, consequence) = (self.path.clone(), self.consequence);
        let shared = Arc::clone(&self.pending);
        spawn_blocking(move || {
            while let Some(content) = take_next(&shared) {
                if let Err(error) = write(&path, &content) {
                    warn!("cannot write {}: {error}; {consequence}", path.display());
                }
            }
        });
    }
}

fn take_next<T>(pending: &Mutex<Pending<T>>) -> Option<T> {
    let mut pending = pending.lock().unwrap_or_else(PoisonError::into_inner);
    pending.is_writing = pending.content.is_some();
    pending.content.take()
}

fn write(path: &Path, content: &impl Serialize) -> io::Result<()> {
    durable::replace(path, serde_json::to_vec(content)?, Access::PRIVATE)
}
