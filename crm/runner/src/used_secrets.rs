//! Records the secrets that resources have been given, so that they stay masked after a rotation.
//!
//! A service keeps the values of its start, and its log has even older ones. The records are in the runtime
//! directory: they outlive the daemon, as services do, but a deleted secret does not stay on a disk.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use common_fs::{SETTINGS_MAX, bounded, volatile};
use crm_api::secret::USED_DIRECTORY;
use tracing::warn;

/// The former values that are kept per resource, apart from those of its last start.
const FORMER_MAX: usize = 64;
/// Two files for each resource. The oldest are removed to make room.
const FILES_MAX: usize = 20_000;
/// Leaves room for the extension in a file name. Resources whose ids differ only later share their records.
const STEM_MAX: usize = 240;

/// The directory with the records; the lock serializes their updates.
#[derive(Clone)]
pub(crate) struct UsedSecrets(Arc<Mutex<PathBuf>>);

impl UsedSecrets {
    pub(crate) fn new(run_dir: &Path) -> UsedSecrets {
        UsedSecrets(Arc::new(Mutex::new(run_dir.join(USED_DIRECTORY))))
    }

    /// Records the secrets of an operation. Returns them together with the resource's former ones.
    pub(crate) fn record(&self, resource: &str, action: &str, current: &[String]) -> Vec<String> {
        let directory = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let stem = resource[..resource.floor_char_boundary(STEM_MAX)].replace('/', "%");
        let recent_path = directory.join(format!("{stem}.recent"));
        let started_path = directory.join(format!("{stem}.started"));
        let save = |path: &Path, values: &[String]| {
            if let Err(error) = write(&directory, path, values) {
                warn!(
                    "cannot write {}: {error}; restart {resource} after changing its secrets, or its log may show the former ones",
                    path.display()
                );
            }
        };

        let mut all = read(&recent_path);
        if current.iter().any(|value| !all.contains(value)) {
            all.retain(|value| !current.contains(value));
            all.drain(..all.len().saturating_sub(FORMER_MAX));
            all.extend_from_slice(current);
            save(&recent_path, &all);
        }

        // Without a record, the service may have been started by Pacemaker or an earlier release.
        let started = read(&started_path);
        if (action == "start" || started.is_empty()) && started != current {
            save(&started_path, current);
        }

        all.extend(started);
        all.sort();
        all.dedup();
        all
    }
}

fn read(path: &Path) -> Vec<String> {
    let text = bounded::read_to_string(path, SETTINGS_MAX).unwrap_or_default();
    text.split_terminator('\0').map(str::to_owned).collect()
}

fn write(directory: &Path, path: &Path, values: &[String]) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    if !path.exists() {
        make_room(directory)?;
    }

    let unfinished = directory.join("unfinished");
    volatile::write(&unfinished, values.join("\0"))?;
    volatile::rename(unfinished, path)
}

fn make_room(directory: &Path) -> io::Result<()> {
    let files: Vec<_> = fs::read_dir(directory)?.flatten().collect();
    if files.len() < FILES_MAX {
        return Ok(());
    }
    let oldest = files.iter().min_by_key(|file| file.metadata().and_then(|m| m.modified()).ok());
    oldest.map_or(Ok(()), |file| fs::remove_file(file.path()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_of_the_start_outlasts_rotations_and_daemons() {
        let directory = tempfile::tempdir().unwrap();
        let record = |action: &str, value: &str| {
            UsedSecrets::new(directory.path()).record("web", action, &[value.to_owned()])
        };
        record("start", "first\nvalue");
        assert_eq!(record("monitor", "second"), ["first\nvalue", "second"]);

        for number in 0..2 * FORMER_MAX {
            record("monitor", &number.to_string());
        }
        let masked = record("monitor", "last");
        assert!(masked.contains(&"first\nvalue".to_owned()));
        assert_eq!(masked.len(), FORMER_MAX + 2);
    }
}
