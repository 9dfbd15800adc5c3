//! The durable state of a restore, from its first change until it is finished or undone.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::Context;
use common_fs::durable;
use database_replication::Staged;
use serde::{Deserialize, Serialize};

use crate::config::Place;
use crate::untrusted;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Staging {
    pub(super) serial: u64,
    /// Where the former data goes; `None` if there was none.
    pub(super) aside: Option<PathBuf>,
    /// The former content of `state.json`.
    pub(super) marker: Option<String>,
    /// All former data is out of the way, so whatever is in its place belongs to the restore.
    pub(super) is_vacated: bool,
    /// Such places outside the data directory: each directory, and the beginning of the names in it.
    pub(super) vacated: Vec<(PathBuf, String)>,
    /// When the command began.
    pub(super) began: Option<SystemTime>,
    pub(super) system: Option<String>,
}

impl Staging {
    /// Whether a file or directory that the restored data links to was made for it. A copied link leads to the
    /// files of the backup, or of the former data.
    pub(super) fn owns(&self, path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_in_vacancy = self.vacated.iter().any(|(directory, prefix)| {
            path.parent() == Some(directory) && name.starts_with(prefix)
        });

        // Some file systems do not record this.
        let created = path.symlink_metadata().and_then(|found| found.created()).ok();
        is_in_vacancy || created.zip(self.began).is_some_and(|(created, began)| created >= began)
    }

    fn file(place: &Place) -> PathBuf {
        place.home.join("restore.json")
    }

    /// A damaged file is an error, because only it says which of two databases is the valid one.
    pub(super) fn read(place: &Place) -> anyhow::Result<Option<Staging>> {
        let file = Staging::file(place);
        let text = match untrusted::read(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.with_context(|| format!("cannot read {}", file.display()))?,
        };

        let staging = serde_json::from_slice(&text).with_context(|| {
            format!("{} is damaged: remove it, and rebuild this node", file.display())
        })?;
        Ok(Some(staging))
    }

    pub(super) fn write(&self, place: &Place) -> anyhow::Result<()> {
        let file = Staging::file(place);
        durable::replace(&file, serde_json::to_string(self)?, durable::Access::PRIVATE)
            .with_context(|| format!("cannot write {}", file.display()))
    }

    pub(super) fn remove(place: &Place) -> anyhow::Result<()> {
        let file = Staging::file(place);
        durable::remove(&file).with_context(|| format!("cannot remove {}", file.display()))
    }

    pub(super) fn staged(&self) -> Staged {
        Staged { serial: self.serial, system: self.system.clone() }
    }
}
