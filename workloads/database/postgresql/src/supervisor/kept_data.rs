//! The directories that restores and rebuilds have moved aside.
//!
//! Invariant: only directories from the last listing are deleted, because those are what the operator has seen.

use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use common_fs::shortage;

use crate::aside;
use crate::journal::Journal;

#[derive(Default)]
pub(super) struct KeptData {
    listed: Vec<PathBuf>,
    deletion: Option<JoinHandle<anyhow::Result<()>>>,
}

impl KeptData {
    pub(super) fn paths(&self) -> Vec<String> {
        self.listed.iter().map(|path| path.display().to_string()).collect()
    }

    /// Lists the directories beside `data` anew. An error is that of a deletion which has ended since the last call.
    pub(super) fn update(&mut self, data: &Path) -> anyhow::Result<()> {
        self.listed = aside::list(data);
        match self.deletion.take_if(|deletion| deletion.is_finished()) {
            Some(deletion) => deletion.join().unwrap_or(Ok(())),
            None => Ok(()),
        }
    }

    /// Does nothing while a deletion is under way.
    pub(super) fn discard(&mut self, data: &Path, journal: &Journal) {
        let doomed = self.listed.clone();
        let data = data.to_owned();
        let journal = journal.clone();
        let delete = move || {
            for directory in doomed {
                aside::delete(&directory, &data)?;
                journal.note(&format!("deleted {}", directory.display()));
            }
            Ok(())
        };
        self.deletion.get_or_insert_with(|| shortage::thread(delete));
    }
}
