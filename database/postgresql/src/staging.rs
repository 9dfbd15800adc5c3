//! The durable state of a restore, from its first change until it is finished or undone.

use std::io::ErrorKind;
use std::path::PathBuf;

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
    pub(super) system: Option<String>,
}

impl Staging {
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
