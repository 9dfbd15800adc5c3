//! Scheduler inputs saved by Pacemaker.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use admin_ops::epoch_ms;
use anyhow::Context;

/// A file older than this is assumed to be completely written.
const WRITE_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// A saved input, ordered by save time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Input {
    saved: SystemTime,
    pub(super) path: PathBuf,
}

impl Input {
    /// Save time in milliseconds since the epoch.
    pub(super) fn saved_ms(&self) -> u64 {
        epoch_ms(self.saved)
    }
}

/// Inputs in a directory saved after `last`, if given. Files that may still be incomplete are left for the
/// next call.
pub(super) fn after(
    directory: &Path,
    last: Option<&Input>,
    now: SystemTime,
) -> anyhow::Result<Vec<Input>> {
    let what = || format!("cannot read {}", directory.display());
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).with_context(what)? {
        let path = entry.with_context(what)?.path();
        if !is_input(&path) {
            continue;
        }
        // Pacemaker may have removed it in the meantime.
        let Ok(saved) = fs::metadata(&path).and_then(|file| file.modified()) else { continue };
        let is_new = now.duration_since(saved).is_ok_and(|age| age < WRITE_GRACE_PERIOD);
        let input = Input { saved, path };
        if !is_new && Some(&input) > last {
            found.push(input);
        }
    }
    found.sort();
    Ok(found)
}

/// Whether the file name is like `pe-input-12.bz2`, `pe-warn-3.bz2` or `pe-error-0.bz2`.
fn is_input(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with("pe-") && name.ends_with(".bz2")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn complete_inputs_are_found_in_the_order_in_which_they_were_saved() {
        let directory = tempfile::tempdir().unwrap();
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000);
        let save = |name: &str, age_ms: u64| {
            let file = fs::File::create(directory.path().join(name)).unwrap();
            file.set_modified(now - Duration::from_millis(age_ms)).unwrap();
        };
        save("pe-input-9.bz2", 4000);
        save("pe-warn-0.bz2", 3000);
        save("pe-input-10.bz2", 2000);
        save("pe-input.last", 2000);
        // This file may still be incomplete.
        save("pe-error-0.bz2", 500);
        let names = |last: Option<&Input>| {
            let found = after(directory.path(), last, now).unwrap();
            let name = |input: &Input| input.path.file_name().unwrap().to_str().unwrap().to_owned();
            found.iter().map(name).collect::<Vec<String>>()
        };
        assert_eq!(names(None), ["pe-input-9.bz2", "pe-warn-0.bz2", "pe-input-10.bz2"]);
        let all = after(directory.path(), None, now).unwrap();
        assert_eq!(all[0].saved_ms(), 1_699_999_996_000);
        assert_eq!(names(Some(&all[1])), ["pe-input-10.bz2"]);
        assert!(after(&directory.path().join("nowhere"), None, now).is_err());
    }
}
