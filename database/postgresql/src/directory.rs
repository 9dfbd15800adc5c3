//! The data directory and the agent's persistent state about it.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use database_replication::{Data, Files, Position, Record, Repair};
use nix::sys::statvfs::statvfs;
use serde::{Deserialize, Serialize};

use super::config::Place;
use super::installation::{Installation, output};
use super::wal::Wal;

/// The version of the marker's format.
const FORMAT: u32 = 1;
pub(super) const STANDBY_SIGNAL: &str = "standby.signal";

/// Replaces a file atomically and durably. Only its owner can read it.
pub(super) fn write_file(path: &Path, content: &str) -> anyhow::Result<()> {
    let write = || -> std::io::Result<()> {
        let new = path.with_extension("new");
        let mut options = OpenOptions::new();
        let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        file.write_all(content.as_bytes())?;
        file.sync_all()?;
        fs::rename(new, path)?;
        File::open(path.parent().unwrap_or(path))?.sync_all()
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

/// The system identifier, from the start of the control file.
pub(super) fn system(data: &Path) -> Option<String> {
    let mut bytes = [0; 8];
    crate::untrusted::open(&data.join("global/pg_control")).ok()?.read_exact(&mut bytes).ok()?;
    Some(u64::from_ne_bytes(bytes).to_string())
}

pub(super) fn is_empty(data: &Path) -> bool {
    match fs::read_dir(data) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => error.kind() == ErrorKind::NotFound,
    }
}

/// Free and total bytes of the file system that contains or would contain `path`.
pub(super) fn space(path: &Path) -> Option<(u64, u64)> {
    let found = path.ancestors().find_map(|path| statvfs(path).ok())?;
    let bytes = |blocks| u64::try_from(u128::from(blocks) * u128::from(found.fragment_size())).ok();
    Some((bytes(found.blocks_available())?, bytes(found.blocks())?))
}

/// The agent's state about the data. It is stored outside the data directory, so that a copy or rewind cannot
/// change it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Marker {
    format: u32,
    data: PathBuf,
    /// The system identifier that the following flags apply to.
    pub(super) system: Option<String>,
    /// The agent created the data and may delete it.
    pub(super) is_own: bool,
    /// A job is changing the data.
    pub(super) is_unusable: bool,
    /// The agent promoted the server and has not started it as a standby since.
    pub(super) is_primary: bool,
    pub(super) is_tainted: bool,
    pub(super) is_rewound: bool,
    pub(super) is_copied: bool,
    /// This node's copy of the replication record.
    pub(super) record: Option<String>,
}

impl Marker {
    fn file(place: &Place) -> PathBuf {
        place.home.join("state.json")
    }

    pub(super) fn read(place: &Place) -> anyhow::Result<Marker> {
        let (file, new) = (Marker::file(place), Marker::default().about(None));
        let new = Marker { data: place.data.clone(), ..new };
        let marker: Marker = match crate::untrusted::read(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(new),
            read => serde_json::from_slice(&read?)
                .with_context(|| format!("{} is damaged: remove it", file.display()))?,
        };
        if marker.format > FORMAT {
            bail!("{} has format {}, which needs a newer release", file.display(), marker.format);
        }
        Ok(if marker.data == place.data { marker } else { new })
    }

    /// Whether the agent has ever run the database that is in the data directory.
    pub(super) fn is_managed(place: &Place) -> bool {
        let known = Marker::read(place).ok().and_then(|marker| marker.system);
        known.is_some() && known == system(&place.data)
    }

    /// A fresh marker for another database in the same directory.
    pub(super) fn about(&self, system: Option<String>) -> Marker {
        let (data, record) = (self.data.clone(), self.record.clone());
        Marker { format: FORMAT, data, system, record, ..Marker::default() }
    }

    pub(super) fn write(&self, place: &Place) -> anyhow::Result<()> {
        write_file(&Marker::file(place), &serde_json::to_string_pretty(self)?)
    }
}

/// The output of `pg_controldata`.
#[derive(Clone, Default)]
pub(super) struct Control(BTreeMap<String, String>);

impl Control {
    pub(super) fn read(installation: &Installation, data: &Path) -> anyhow::Result<Control> {
        let text = output(installation.command("pg_controldata").arg(data))?;
        let pairs = text.lines().filter_map(|line| line.split_once(':'));
        Ok(Control(pairs.map(|(name, value)| (name.to_owned(), value.trim().to_owned())).collect()))
    }

    pub(super) fn number(&self, name: &str) -> u64 {
        self.0.get(name).and_then(|text| text.parse().ok()).unwrap_or_default()
    }

    pub(super) fn segment_bytes(&self) -> u64 {
        self.number("Bytes per WAL segment")
    }

    /// The later of the last checkpoint and the minimum recovery point.
    pub(super) fn reached(&self) -> Position {
        let position = |timeline: &str, offset: &str| Position {
            timeline: u32::try_from(self.number(timeline)).unwrap_or_default(),
            offset: self
                .0
                .get(offset)
                .and_then(|text| Position::parse_offset(text))
                .unwrap_or_default(),
        };
        position("Latest checkpoint's TimeLineID", "Latest checkpoint location")
            .max(position("Min recovery ending loc's timeline", "Minimum recovery ending location"))
    }
}

/// A supervisor's data directory.
pub(super) struct Directory {
    place: Place,
    pub(super) marker: Marker,
    /// The control data and system identifier from when the server was last down.
    control: Option<(String, Control)>,
}

impl Directory {
    pub(super) fn open(place: &Place) -> anyhow::Result<Directory> {
        Ok(Directory { marker: Marker::read(place)?, place: place.clone(), control: None })
    }

    /// Rereads the directory after the server or a job has exited.
    pub(super) fn reopen(&mut self) -> anyhow::Result<()> {
        *self = Directory::open(&self.place)?;
        Ok(())
    }

    pub(super) fn control(&self) -> Control {
        self.control.as_ref().map(|(_, control)| control.clone()).unwrap_or_default()
    }

    pub(super) fn wal(&self) -> anyhow::Result<Wal> {
        let bytes = self.control.as_ref().map_or(0, |(_, control)| control.segment_bytes());
        Wal::list(&self.place.data, bytes)
    }

    pub(super) fn stored(&self) -> Option<Record> {
        self.marker.record.as_ref()?.parse().ok()
    }

    pub(super) fn update(&mut self, change: impl FnOnce(&mut Marker)) -> anyhow::Result<()> {
        let system = self.control.as_ref().map(|(system, _)| system.clone());
        let is_current = system.is_none() || system == self.marker.system;
        let mut marker = if is_current { self.marker.clone() } else { self.marker.about(system) };
        change(&mut marker);
        if marker != self.marker {
            marker.write(&self.place)?;
            self.marker = marker;
        }
        Ok(())
    }

    pub(super) fn observe(&mut self, installation: &Installation) -> anyhow::Result<Data> {
        let data = &self.place.data.clone();
        let system = system(data);
        let is_known = system.is_none() || system == self.marker.system;
        let system = match system {
            None if is_empty(data) => return Ok(Data::Missing),
            _ if is_known && self.marker.is_unusable => return Ok(Data::Unusable),
            None => return Ok(Data::Foreign),
            Some(system) => system,
        };
        if self.control.as_ref().is_none_or(|(known, _)| *known != system) {
            self.control = Some((system.clone(), Control::read(installation, data)?));
        }
        // A promotion removes the signal file.
        if is_known && !self.marker.is_primary && !data.join(STANDBY_SIGNAL).try_exists()? {
            self.update(|marker| marker.is_tainted = true)?;
        }
        let repairs =
            [(Repair::Rewind, self.marker.is_rewound), (Repair::Copy, self.marker.is_copied)];
        let reached = self.control().reached();
        Ok(Data::Present(Files {
            system,
            is_tainted: is_known && self.marker.is_tainted,
            unfinished: repairs
                .iter()
                .find(|(_, is_set)| is_known && *is_set)
                .map(|(repair, _)| *repair),
            reached,
            newest_timeline: self.wal()?.newest_timeline().max(reached.timeline),
        }))
    }
}
