//! The data directory and the agent's persistent state about it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{ErrorKind, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::{Context, bail};
use common_fs::durable::{self, Access};
use database_replication::{Data, Files, Position, Record, Repair, Staged};
use nix::sys::statvfs::statvfs;
use serde::{Deserialize, Serialize};

use super::checksummed;
use super::config::Place;
use super::installation::{Installation, output};
use super::staging::Staging;
use super::wal::Wal;

/// The version of the marker's format.
const FORMAT: u32 = 1;
pub(super) const STANDBY_SIGNAL: &str = "standby.signal";
pub(super) const RECOVERY_SIGNAL: &str = "recovery.signal";
pub(super) const CONTROL_FILE: &str = "global/pg_control";
/// Has the id of the restore that made this database. Copies and rewinds take it along.
const GENERATION_FILE: &str = "systole.generation";

/// Replaces a file atomically and durably. Only its owner can read it.
pub(super) fn write_file(path: &Path, content: &str) -> anyhow::Result<()> {
    durable::replace(path, content, Access::PRIVATE)
        .with_context(|| format!("cannot write {}", path.display()))
}

/// As [`write_file`], for content that seldom changes.
pub(super) fn write_if_changed(path: &Path, content: &str) -> anyhow::Result<()> {
    if crate::untrusted::read_text(path).is_ok_and(|known| known == content) {
        return Ok(());
    }
    write_file(path, content)
}

/// Identifies the database: `IDENTIFIER`, or `IDENTIFIER+GENERATION` after a restore. PostgreSQL's own identifier
/// does not tell restored data from the data that it has replaced.
pub(super) fn system(data: &Path) -> Option<String> {
    let identifier = identifier(data)?;
    let generation = crate::untrusted::read_text(&data.join(GENERATION_FILE)).unwrap_or_default();
    Some(match generation.trim().parse::<u64>() {
        Ok(generation) => format!("{identifier}+{generation}"),
        Err(_) => identifier,
    })
}

/// The identifier and the generation in the result of [`system`].
pub(super) fn split_system(system: &str) -> (&str, Option<&str>) {
    system.split_once('+').map_or((system, None), |(first, second)| (first, Some(second)))
}

pub(super) fn set_generation(data: &Path, generation: Option<&str>) -> anyhow::Result<()> {
    let file = data.join(GENERATION_FILE);
    match generation {
        Some(generation) => write_if_changed(&file, generation),
        None => Ok(durable::remove(&file)?),
    }
}

/// The system identifier, from the start of the control file.
pub(super) fn identifier(data: &Path) -> Option<String> {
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

/// Tells a file from all copies of it, which the system identifier does not: every backup has the same one.
/// Inode numbers are reused at once, hence the time of creation.
fn identity(path: &Path) -> Option<String> {
    let metadata = fs::metadata(path).ok()?;
    let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    Some(format!("{}@{}", metadata.ino(), created.unwrap_or_default().as_nanos()))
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
    /// The [`identity`] of the data directory. Release 0.1 does not record it.
    directory_identity: Option<String>,
    /// That of the control file, which the server and `pg_rewind` update in place.
    control_identity: Option<String>,
    /// The file was damaged, so this marker is a fresh one.
    #[serde(skip)]
    pub(super) was_damaged: bool,
    /// The agent created the data; see [`Marker::may_delete`].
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
    /// See [`Local::noted_serial`](database_replication::Local::noted_serial).
    pub(super) noted_serial: u64,
    /// The timelines that this database began before it followed an outside primary, until the data is repaired.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) own_timelines: Vec<u32>,
}

impl Marker {
    pub(super) fn file(place: &Place) -> PathBuf {
        place.home.join("state.json")
    }

    pub(super) fn read(place: &Place) -> anyhow::Result<Marker> {
        let (file, new) = (Marker::file(place), Marker::default().about(None));
        let new = Marker { data: place.data.clone(), ..new };
        let text = match crate::untrusted::read(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(new),
            read => read.with_context(|| format!("cannot read {}", file.display()))?,
        };

        let value = checksummed::decode(&text).unwrap_or_default();
        if let Some(format) = value["format"].as_u64().filter(|format| *format > u64::from(FORMAT))
        {
            bail!("{} has format {format}, which needs a newer release", file.display());
        }
        // A fresh marker permits no deletion, so it is safe to go on with one.
        let Ok(marker) = serde_json::from_value::<Marker>(value) else {
            return Ok(Marker { was_damaged: true, ..new });
        };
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
        let mut marker = Marker { format: FORMAT, data, system, record, ..Marker::default() };
        marker.noted_serial = self.noted_serial;
        marker.identify_files();
        marker
    }

    /// Declares that the marker is about the files that are in the data directory now.
    pub(super) fn identify_files(&mut self) {
        self.directory_identity = identity(&self.data);
        self.control_identity = identity(&self.data.join(CONTROL_FILE));
    }

    /// Whether the data directory has a database whose files the marker is not about.
    pub(super) fn is_replaced(&self) -> bool {
        let found = identity(&self.data.join(CONTROL_FILE));
        self.system.is_some() && found.is_some() && found != self.control_identity
    }

    /// Whether the files that are in the data directory now are the agent's own replica, or a part of one.
    pub(super) fn may_delete(&self) -> bool {
        if !self.is_own || self.is_tainted || self.is_replaced() {
            return false;
        }
        match system(&self.data) {
            Some(found) => Some(found) == self.system,
            None => self.is_unusable && identity(&self.data) == self.directory_identity,
        }
    }

    pub(super) fn write(&self, place: &Place) -> anyhow::Result<()> {
        write_file(&Marker::file(place), &checksummed::encode(self)?)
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

    /// Whether the server completed its shutdown, as a primary or as a standby.
    pub(super) fn is_shut_down(&self) -> bool {
        let state = self.0.get("Database cluster state").map(String::as_str);
        matches!(state, Some("shut down" | "shut down in recovery"))
    }

    /// The offset at which crash recovery begins.
    pub(super) fn redo(&self) -> Option<u64> {
        Position::parse_offset(self.0.get("Latest checkpoint's REDO location")?)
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
    pub(super) staged: Option<Staged>,
    /// The control data and system identifier from when the server was last down.
    control: Option<(String, Control)>,
}

impl Directory {
    pub(super) fn open(place: &Place) -> anyhow::Result<Directory> {
        Ok(Directory {
            marker: Marker::read(place)?,
            staged: Staging::read(place)?.map(|staging| staging.staged()),
            place: place.clone(),
            control: None,
        })
    }

    /// Rereads the directory after the server or a job has exited.
    pub(super) fn reopen(&mut self) -> anyhow::Result<()> {
        *self = Directory::open(&self.place)?;
        Ok(())
    }

    pub(super) fn control(&self) -> Control {
        self.control.as_ref().map(|(_, control)| control.clone()).unwrap_or_default()
    }

    /// Zero until the data has been observed.
    pub(super) fn segment_bytes(&self) -> u64 {
        self.control.as_ref().map_or(0, |(_, control)| control.segment_bytes())
    }

    pub(super) fn wal(&self) -> anyhow::Result<Wal> {
        Wal::list(&self.place.data, self.segment_bytes())
    }

    /// Has the next start, by whomever, begin as a standby.
    pub(super) fn mark_as_standby(&mut self) -> anyhow::Result<()> {
        let signal = self.place.data.join(STANDBY_SIGNAL);
        if !signal.exists() {
            write_file(&signal, "")?;
        }
        self.update(|marker| marker.is_primary = false)
    }

    pub(super) fn stored(&self) -> Option<Record> {
        self.marker.record.as_ref()?.parse().ok()
    }

    /// For data whose past is unknown. Without the signal file it was a primary, not one promoted by hand.
    fn fresh_marker(&self, system: Option<String>) -> Marker {
        let is_primary = !self.place.data.join(STANDBY_SIGNAL).exists();
        Marker { is_primary, ..self.marker.about(system) }
    }

    /// Forgets all about earlier contents of the data directory.
    pub(super) fn adopt(&mut self) -> anyhow::Result<()> {
        let marker = Marker { record: None, ..self.fresh_marker(system(&self.place.data)) };
        marker.write(&self.place)?;
        self.reopen()
    }

    /// Accepts files from elsewhere once they take part in replication. They are still never deleted.
    pub(super) fn accept_files(&mut self) -> anyhow::Result<()> {
        self.update(|marker| {
            marker.is_own &= !marker.is_replaced();
            marker.identify_files();
        })
    }

    pub(super) fn update(&mut self, change: impl FnOnce(&mut Marker)) -> anyhow::Result<()> {
        let system = self.control.as_ref().map(|(system, _)| system.clone());
        let is_current = system.is_none() || system == self.marker.system;
        let mut marker = if is_current { self.marker.clone() } else { self.fresh_marker(system) };
        change(&mut marker);
        if marker != self.marker {
            marker.write(&self.place)?;
            self.marker = marker;
        }
        Ok(())
    }

    pub(super) fn observe(&mut self, installation: &Installation) -> anyhow::Result<Data> {
        // A restore may have left anything there.
        if self.staged.as_ref().is_some_and(|staged| staged.system.is_none()) {
            return Ok(Data::Unusable);
        }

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

        // Release 0.1 did not identify its files. A restored backup has a label until its first start.
        if is_known
            && self.marker.directory_identity.is_none()
            && !data.join("backup_label").exists()
        {
            self.update(Marker::identify_files)?;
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

#[cfg(test)]
mod tests {
    use super::*;

    fn put_database(data: &Path) {
        fs::create_dir_all(data.join("global")).unwrap();
        durable::replace(&data.join(CONTROL_FILE), 7_u64.to_ne_bytes(), Access::PRIVATE).unwrap();
    }

    fn own_marker(data: &Path) -> Marker {
        let empty = Marker { data: data.to_owned(), ..Marker::default() };
        Marker { is_own: true, ..empty.about(Some("7".to_owned())) }
    }

    #[test]
    fn the_state_of_an_earlier_release_opens_whole() {
        for text in [
            include_str!("../../../../tests/fixtures/d7a4b6bc/cluster/primary-state.json"),
            include_str!("../../../../tests/fixtures/d7a4b6bc/cluster/standby-state.json"),
            include_str!("../../../../tests/fixtures/0.2.0/cluster/primary-state.json"),
            include_str!("../../../../tests/fixtures/0.2.0/cluster/standby-state.json"),
            include_str!("../../../../tests/fixtures/0.2.0/restore/state.json"),
            include_str!("../../../../tests/fixtures/0.3.0/cluster/primary-state.json"),
            include_str!("../../../../tests/fixtures/0.3.0/cluster/standby-state.json"),
            include_str!("../../../../tests/fixtures/0.3.0/restore/state.json"),
            include_str!("../../../../tests/fixtures/0.4.0/cluster/primary-state.json"),
            include_str!("../../../../tests/fixtures/0.4.0/cluster/standby-state.json"),
            include_str!("../../../../tests/fixtures/0.4.0/restore/state.json"),
            include_str!("../../../../tests/fixtures/0.5.0/cluster/primary-state.json"),
            include_str!("../../../../tests/fixtures/0.5.0/cluster/standby-state.json"),
            include_str!("../../../../tests/fixtures/0.5.0/restore/state.json"),
            include_str!("../../../../tests/fixtures/0.6.0/cluster/primary-state.json"),
            include_str!("../../../../tests/fixtures/0.6.0/cluster/standby-state.json"),
            include_str!("../../../../tests/fixtures/0.6.0/restore/state.json"),
            include_str!("../../../../tests/fixtures/0.7.0/cluster/primary-state.json"),
            include_str!("../../../../tests/fixtures/0.7.0/cluster/standby-state.json"),
            include_str!("../../../../tests/fixtures/0.7.0/restore/state.json"),
        ] {
            let stored = checksummed::decode(text.as_bytes()).unwrap();
            let marker: Marker = serde_json::from_value(stored.clone()).unwrap();
            let opened = serde_json::to_value(&marker).unwrap();
            for (name, value) in stored.as_object().unwrap() {
                assert_eq!(&opened[name], value, "{name}");
            }

            let record = marker.record.unwrap();
            assert_eq!(record.parse::<Record>().unwrap().to_string(), record);
        }
    }

    #[test]
    fn data_that_an_earlier_release_has_restored_keeps_its_generation() {
        let state = include_bytes!("../../../../tests/fixtures/0.2.0/restore/state.json");
        let generation =
            include_str!("../../../../tests/fixtures/0.2.0/restore/systole.generation");
        let marker: Marker = serde_json::from_value(checksummed::decode(state).unwrap()).unwrap();
        let recorded = marker.system.unwrap();
        let (identifier, Some(_)) = split_system(&recorded) else { panic!("{recorded}") };

        let data = tempfile::tempdir().unwrap();
        fs::create_dir(data.path().join("global")).unwrap();
        let control = identifier.parse::<u64>().unwrap().to_ne_bytes();
        durable::replace(&data.path().join(CONTROL_FILE), control, Access::PRIVATE).unwrap();
        write_file(&data.path().join("systole.generation"), generation).unwrap();

        assert_eq!(system(data.path()), Some(recorded));
    }

    #[test]
    fn a_backup_in_place_of_the_agents_replica_is_not_deleted() {
        let data = tempfile::tempdir().unwrap();
        put_database(data.path());
        let marker = own_marker(data.path());
        assert!(marker.may_delete());

        put_database(data.path());
        assert!(marker.is_replaced() && !marker.may_delete());
    }

    #[test]
    fn a_backup_in_place_of_an_interrupted_copy_is_not_deleted() {
        let data = tempfile::tempdir().unwrap();
        let marker = Marker { is_unusable: true, ..own_marker(data.path()) };
        assert!(marker.may_delete());

        put_database(data.path());
        assert!(marker.is_replaced() && !marker.may_delete());
    }
}
