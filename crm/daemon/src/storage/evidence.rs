//! Keeps this node's [records of evidence](crm_readiness::Records) in the state directory.
//!
//! The records are evidence, not configuration: without the file, a recovery is shown as expected instead of proven.

use std::io::{self, ErrorKind};
use std::path::Path;

use crm_readiness::{Records, Starts};
use crm_runner::fs::read_record;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::latest::LatestFile;

#[derive(Serialize, Deserialize)]
struct Stored {
    /// All that release 0.6.0 has written, or reads after a downgrade.
    starts: Starts,
    records: Option<Records>,
}

pub(crate) struct EvidenceFile(LatestFile<Stored>);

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
        let consequence =
            "after a restart, 'systole check' would not know the latest starts on this node";
        (EvidenceFile(LatestFile::new(path, consequence)), records)
    }

    /// Replaces the file in the background.
    pub(crate) fn keep(&self, records: Records) {
        self.0.keep(Stored { starts: Starts::from(&records), records: Some(records) });
    }
}
