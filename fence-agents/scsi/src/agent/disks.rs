//! The disks that an action applies to.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::Key;
use super::options::Options;
use crate::device::{self, OpenPath};
use crate::reserve::multipath::{self, Admission};
use crate::reserve::{self, Access, Disk, Error};

/// Marker created when an NVMe disk knows this host under another key; lasts until reboot.
pub(super) const MISTAKEN_FILE: &str = "/var/run/cluster.mistaken";

/// Admits this host unless a disk has confused it with another host. That host may since have been fenced and
/// its key removed, but with the same host identifier it would regain write access too.
pub(super) fn unless_mistaken(
    file: &Path,
    admit: impl FnOnce() -> Result<(), Error>,
) -> Result<(), Error> {
    if file.exists() {
        return Err(Error::OtherKey);
    }
    let result = admit();
    if result == Err(Error::OtherKey) {
        // Unlikely to fail, since this host's key was just written to the same directory.
        let _ = common_fs::volatile::write(file, "");
    }
    result
}

/// A disk, with all paths to it.
pub(super) struct SharedDisk {
    name: String,
    paths: Vec<PathBuf>,
    timeout: Duration,
}

/// The configured disks, or else those of LVM's shared volume groups.
pub(super) fn names(options: &Options) -> Result<Vec<String>, String> {
    if options.devices.is_empty() {
        shared_volumes(&options.vgs_path)
    } else {
        Ok(options.devices.clone())
    }
}

pub(super) fn all(options: &Options) -> Result<Vec<SharedDisk>, String> {
    let disk = |name: String| {
        let paths = device::paths(name.as_ref()).map_err(|reason| format!("{name}: {reason}"))?;
        Ok(SharedDisk { name, paths, timeout: options.timeout })
    };
    names(options)?.into_iter().map(disk).collect()
}

/// The physical volumes of shared or clustered volume groups.
fn shared_volumes(vgs: &str) -> Result<Vec<String>, String> {
    /// Overrides the settings in `lvm.conf` that change the form of a report.
    const PLAIN_REPORT: &str = "report{prefixes=0 columns_as_rows=0 compact_output=0} log{report_command_log=0 command_names=0 prefix=\"\"}";

    let output = Command::new(vgs)
        .args(["--reportformat", "basic", "--config", PLAIN_REPORT])
        .args(["--noheadings", "--separator", ":", "--options", "vg_attr,pv_name"])
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .stdout(Stdio::piped())
        .spawn()
        .and_then(common_fs::bounded::wait_with_output)
        .map_err(|error| format!("devices is not set, and {vgs} cannot be run: {error}"))?;
    let volumes = shared(&String::from_utf8_lossy(&output.stdout));
    if volumes.is_empty() {
        return Err("devices is not set, and LVM has no shared volume group".to_owned());
    }
    Ok(volumes)
}

/// Parses lines such as `wz--ns:/dev/sda`, whose sixth character marks a shared group.
fn shared(text: &str) -> Vec<String> {
    let lines = text.lines().filter_map(|line| line.trim().split_once(':'));
    let shared = lines.filter(|(group, _)| matches!(group.as_bytes().get(5), Some(b's' | b'c')));
    shared.map(|(_, volume)| volume.to_owned()).collect()
}

/// The result from the first working path. A hung path is abandoned after one command timeout.
fn over_any<D: Disk, T>(
    paths: &[PathBuf],
    open: impl Fn(&Path) -> Result<D, Error>,
    act: impl Fn(&mut D) -> Result<T, Error>,
) -> Result<T, String> {
    let mut reason = String::new();
    for path in paths {
        match open(path).and_then(|mut disk| act(&mut disk)) {
            Ok(result) => return Ok(result),
            Err(error) => reason = error.to_string(),
        }
    }
    Err(reason)
}

impl SharedDisk {
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    fn open(&self, path: &Path) -> Result<OpenPath, Error> {
        OpenPath::new(path, self.timeout).map_err(Error::Path)
    }

    fn over_any<T>(&self, act: impl Fn(&mut OpenPath) -> Result<T, Error>) -> Result<T, String> {
        over_any(&self.paths, |path| self.open(path), act)
    }

    pub(super) fn check_responding(&self) -> Result<(), String> {
        self.over_any(|path| reserve::access(path, Key(0))).map(|_| ())
    }

    pub(super) fn access(&self, key: Key) -> Result<Access, String> {
        self.over_any(|path| reserve::access(path, key))
    }

    /// Registers this node on all working paths.
    pub(super) fn admit(
        &self,
        key: Key,
        former: Option<Key>,
        persistent: bool,
    ) -> Result<Admission, String> {
        let admit = |path: &mut OpenPath| {
            unless_mistaken(MISTAKEN_FILE.as_ref(), || {
                reserve::admit(path, key, former, persistent)
            })
        };
        let open = |at: usize| self.open(&self.paths[at]);
        multipath::admit_all(self.paths.len(), key, open, admit).map_err(|error| error.to_string())
    }

    pub(super) fn warn_of_skipped(&self, admission: &Admission) {
        for (at, reason) in &admission.skipped {
            eprintln!(
                "{}: the path {} is not registered: {reason}. Systole registers it when it returns",
                self.name,
                self.paths[*at].display()
            );
        }
    }

    /// Removes all of this node's registrations via the path with this index. A failure only leaves them in
    /// place.
    pub(super) fn remove_own(&self, at: usize, key: Key) {
        let result =
            self.open(&self.paths[at]).and_then(|mut path| multipath::remove_own(&mut path, key));
        if let Err(error) = result {
            eprintln!(
                "{}: registrations of earlier sessions cannot be removed: {error}",
                self.name
            );
        }
    }

    pub(super) fn cut_off(&self, own: Key, victim: Key) -> Result<(), String> {
        if !self.over_any(|path| reserve::cut_off(path, own, victim))? {
            eprintln!(
                "{}: the disk does not support PREEMPT AND ABORT, so writes that the node issued before it \
                 was fenced may still complete",
                self.name
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
