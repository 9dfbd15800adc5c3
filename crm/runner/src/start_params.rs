//! Records the start parameters of resources, for later daemons on this host.
//!
//! The runtime directory has one file per resource, readable only by root because parameters may contain
//! passwords. A power failure stops the resources too, so nothing is fsynced. Each record identifies its
//! boot, in case the directory survives a reboot.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use crm_executor::StartedWith;
use membership_base::Incarnation;
use serde::{Deserialize, Serialize};
use tracing::error;

use crate::fs::{if_exists, read_record, replace_json};
use crate::procfs::boot_id;
use crate::reserve::Reserve;

/// The maximum length of a file name.
const NAME_MAX: usize = 255;
/// Temporary name of a record being written. It cannot collide with a resource, because `%` begins an escape.
const UNFINISHED: &str = "%new";

#[derive(Serialize, Deserialize)]
struct Record {
    /// Identifies the boot of the host.
    host: String,
    /// The daemon that started the resource; `None` on remote nodes.
    #[serde(rename = "life")]
    incarnation: Option<Incarnation>,
    resource: String,
    with: StartedWith,
}

/// The directory with the records.
pub struct StartParams {
    directory: PathBuf,
    host: String,
    incarnation: Option<Incarnation>,
    left_by: Option<Incarnation>,
    reserve: Reserve,
}

impl StartParams {
    /// Opens the records in this directory, which is created if necessary, for a daemon with this
    /// incarnation. Also returns the resources that were recorded since the host booted.
    ///
    /// # Errors
    /// If the directory is unusable, in which case no resource could be started.
    pub fn open(
        directory: PathBuf,
        incarnation: Option<Incarnation>,
    ) -> io::Result<(StartParams, BTreeMap<String, StartedWith>)> {
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        let reserve = Reserve::new(directory.with_extension("reserve"));
        let mut files =
            StartParams { directory, host: boot_id()?, incarnation, left_by: None, reserve };
        let (mut started, mut left_by) = (BTreeMap::new(), None::<Incarnation>);
        for entry in fs::read_dir(&files.directory)? {
            let path = entry?.path();
            match files.read(&path) {
                Ok(Some(Record { incarnation, resource, with, .. })) => {
                    // An inbound migration is not running here yet, and a remote connection ended with its
                    // daemon.
                    let runs = !with.inbound && !with.agent.is_remote_connection();
                    let incarnation = incarnation.filter(|_| runs);
                    left_by = left_by.into_iter().chain(incarnation).min();
                    started.insert(resource, with);
                }
                Ok(None) => fs::remove_file(&path)?,
                Err(error) => error!(
                    "cannot read {} ({error}): if the corresponding resource is still running here, it \
                     will be stopped with its currently configured parameters; check that it stops \
                     completely",
                    path.display()
                ),
            }
        }
        files.left_by = left_by;
        Ok((files, started))
    }

    /// The earliest daemon whose resources were still recorded as running when this one started.
    pub fn left_by(&self) -> Option<Incarnation> {
        self.left_by
    }

    /// The directory with the records.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// `None` for records from before the last boot.
    fn read(&self, path: &Path) -> io::Result<Option<Record>> {
        if path.ends_with(UNFINISHED) {
            return Ok(None);
        }
        let record: Record = serde_json::from_slice(&read_record(path)?)?;
        Ok((record.host == self.host).then_some(record))
    }

    /// Stores or deletes a resource's start parameters.
    ///
    /// # Errors
    /// If the record cannot be written or removed.
    pub fn keep(&self, resource: &str, with: Option<StartedWith>) -> io::Result<()> {
        let path = self.directory.join(file_name(resource)?);
        let Some(with) = with else {
            return if_exists(common_fs::overflow::remove(&path)).map(drop);
        };
        replace_json(&path, &self.directory.join(UNFINISHED), &self.record(resource, with))?;
        self.reserve.refill();
        Ok(())
    }

    /// Like [`StartParams::keep`], but uses reserved space if necessary. See
    /// [`crm_node::Driver::force_start_params`].
    ///
    /// # Errors
    /// If the record cannot be removed, or does not fit into the reserved space either.
    pub fn force(&self, resource: &str, with: Option<StartedWith>) -> io::Result<()> {
        let kept = self.keep(resource, with.clone());
        let Some(with) = with.filter(|_| kept.is_err()) else { return kept };
        let record = serde_json::to_vec(&self.record(resource, with))?;
        self.reserve.replace(&self.directory.join(file_name(resource)?), &record).or(kept)
    }

    fn record(&self, resource: &str, with: StartedWith) -> Record {
        let (host, resource) = (self.host.clone(), resource.to_owned());
        Record { host, incarnation: self.incarnation, resource, with }
    }
}

/// A valid file name for any resource name.
fn file_name(resource: &str) -> io::Result<String> {
    let mut name = String::new();
    for (at, byte) in resource.bytes().enumerate() {
        match byte {
            b'.' if at == 0 => name.push_str("%2e"),
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b':' => {
                name.push(char::from(byte));
            }
            _ => name.push_str(&format!("%{byte:02x}")),
        }
    }
    if name.is_empty() || name.len() > NAME_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidFilename, "the name is too long"));
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(ip: &str) -> StartedWith {
        let name = "Ip".to_owned();
        let agent = crm_executor::Agent { class: "ocf".into(), provider: None, name };
        StartedWith { agent, params: vec![("ip".into(), ip.into())], inbound: false }
    }

    #[test]
    fn records_survive_a_daemon_restart_until_deleted() {
        let directory = tempfile::tempdir().unwrap();
        let open = || StartParams::open(directory.path().join("started"), None).unwrap();
        let (files, started) = open();
        assert!(started.is_empty());
        for resource in ["vip", "../x y", ".", "pg:0", "vip"] {
            files.keep(resource, Some(with(resource))).unwrap();
        }
        let (files, started) = open();
        assert_eq!(started.keys().collect::<Vec<_>>(), [".", "../x y", "pg:0", "vip"]);
        assert_eq!(started["../x y"], with("../x y"));
        files.keep("vip", None).unwrap();
        files.keep("vip", None).unwrap();
        assert_eq!(open().1.len(), 3);
    }

    #[test]
    fn forced_records_use_a_bounded_reserve_that_is_refilled() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("started");
        let (files, _) = StartParams::open(path.clone(), None).unwrap();
        for round in ["a", "b"] {
            std::os::unix::fs::symlink("/dev/full", path.join(UNFINISHED)).unwrap();
            files.keep("start", Some(with("1"))).unwrap_err();
            for n in 0..crm_node::RESERVED_RECORDS {
                files.force(&format!("{round}{n}"), Some(with(round))).unwrap();
            }
            let error = files.force("more", Some(with("1"))).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::StorageFull);
            fs::remove_file(path.join(UNFINISHED)).unwrap();
            files.keep("start", Some(with("1"))).unwrap();
        }
        let (_, started) = StartParams::open(path, None).unwrap();
        assert_eq!(started.len(), 2 * crm_node::RESERVED_RECORDS + 1);
        assert_eq!(started["b0"], with("b"));
    }

    #[test]
    fn records_of_an_earlier_boot_are_dropped_and_corrupt_ones_tolerated() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("started");
        let (mut files, _) = StartParams::open(path.clone(), None).unwrap();
        files.keep("new", Some(with("1"))).unwrap();
        files.host = "an earlier one".into();
        files.keep("old", Some(with("1"))).unwrap();
        fs::write(path.join("damaged"), "{").unwrap();
        let (_, started) = StartParams::open(path.clone(), None).unwrap();
        assert_eq!(started.keys().collect::<Vec<_>>(), ["new"]);
        assert!(!path.join("old").exists() && path.join("damaged").exists());
    }

    #[test]
    fn a_daemon_knows_which_earlier_one_has_left_something_running() {
        let directory = tempfile::tempdir().unwrap();
        let open = |incarnation| {
            StartParams::open(directory.path().join("started"), Some(Incarnation(incarnation)))
        };
        for (incarnation, left_by, resource) in
            [(3, None, "vip"), (4, Some(3), "db"), (5, Some(3), "vip")]
        {
            let (files, _) = open(incarnation).unwrap();
            assert_eq!(files.left_by(), left_by.map(Incarnation), "{incarnation}");
            files.keep(resource, Some(with("1"))).unwrap();
        }
        let (files, _) = open(6).unwrap();
        assert_eq!(files.left_by(), Some(Incarnation(4)), "vip was started again");
        files.keep("db", Some(StartedWith { inbound: true, ..with("1") })).unwrap();
        assert_eq!(open(7).unwrap().0.left_by(), Some(Incarnation(5)), "db may not even be here");
        files.keep("vip", None).unwrap();
        let (provider, name) = (Some("pacemaker".into()), "remote".into());
        let agent = crm_executor::Agent { class: "ocf".into(), provider, name };
        files.keep("far", Some(StartedWith { agent, ..with("1") })).unwrap();
        assert_eq!(open(8).unwrap().0.left_by(), None, "a connection does not outlive its daemon");
    }

    /// The resources keep running while the daemon is upgraded.
    #[test]
    fn records_of_earlier_releases_can_be_read() {
        let first = r#"{"host":"h","resource":"vip","with":{"agent":{"class":"ocf","provider":null,
            "name":"Ip"},"params":[["ip","10.0.0.1"]]}}"#;
        let record: Record = serde_json::from_str(first).unwrap();
        assert_eq!((record.resource.as_str(), record.with), ("vip", with("10.0.0.1")));
    }

    #[test]
    fn records_of_release_0_1_0_are_loaded_and_written_unchanged() {
        let recorded = include_str!("../../../tests/fixtures/0.1.0/started/db");
        let recorded = recorded.replace("BOOT", &boot_id().unwrap());
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("started/db");
        fs::create_dir(dir.path().join("started")).unwrap();
        fs::write(&path, &recorded).unwrap();
        let (mut files, mut started) = StartParams::open(dir.path().join("started"), None).unwrap();
        assert!(files.left_by().is_some());
        files.incarnation = files.left_by();
        fs::remove_file(&path).unwrap();
        files.keep("db", started.remove("db")).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), recorded);
    }

    #[test]
    fn a_name_that_is_too_long_for_a_file_is_an_error() {
        assert!(file_name(&"x".repeat(255)).is_ok());
        assert!(file_name(&"x".repeat(256)).is_err() && file_name("").is_err());
    }
}
