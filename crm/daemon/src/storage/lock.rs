//! Ensures that only one daemon runs: it locks its directories before changing anything in them, and holds
//! the locks until it exits. Stand-alone daemons take a shared lock.
//!
//! A directory with a newer format is rejected before even the lock file is written.

use std::fs::{File, TryLockError};
use std::io::{Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::{Context, bail};
use common_fs::format::{RUN, STATE};

use crate::Options;

/// The name of the lock file in each directory; it contains the process id.
const NAME: &str = "systole.lock";

/// Locks the runtime and state directories, and marks them with the formats of this release.
pub(crate) fn take(options: &Options) -> anyhow::Result<[File; 2]> {
    STATE.check(&options.state_dir)?;
    let locks = [take_run_dir(&options.run_dir)?, lock(&options.state_dir, File::try_lock)?];
    STATE.claim(&options.state_dir)?;
    Ok(locks)
}

/// Locks and marks the runtime directory only.
pub(crate) fn take_run_dir(run_dir: &Path) -> anyhow::Result<File> {
    RUN.check(run_dir)?;
    let lock = lock(run_dir, File::try_lock)?;
    RUN.claim(run_dir)?;
    Ok(lock)
}

/// Takes a shared lock, so that the cluster daemon cannot run beside a stand-alone one.
pub(crate) fn share(run_dir: &Path) -> anyhow::Result<File> {
    lock(run_dir, File::try_lock_shared)
}

fn lock(dir: &Path, way: fn(&File) -> Result<(), TryLockError>) -> anyhow::Result<File> {
    common_fs::durable::create_directories(dir, 0o777)
        .with_context(|| format!("cannot create the directory {}", dir.display()))?;
    let path = dir.join(NAME);
    let mut file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .custom_flags(libc::O_NOFOLLOW)
        .open(&path)
        .with_context(|| format!("cannot open {}", path.display()))?;
    match way(&file) {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let mut holder = String::new();
            // The process id is only needed for the message.
            let _ = (&file).take(20).read_to_string(&mut holder);
            let holder = match holder.trim() {
                "" => String::new(),
                pid => format!(" (process {pid})"),
            };
            bail!(
                "another systole daemon{holder} is running on this node or has not exited yet: it holds \
                 {}. Nothing was changed. See 'systemctl status systole'; to replace it, stop it and wait \
                 until it has exited",
                path.display()
            );
        }
        Err(TryLockError::Error(error)) => {
            return Err(error).with_context(|| format!("cannot lock {}", path.display()));
        }
    }
    // The content is only informational, so a write error does not prevent the start.
    let _ = file
        .set_len(0)
        .and_then(|()| file.rewind())
        .and_then(|()| write!(file, "{}", std::process::id()));
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(dir: &Path) -> Options {
        let (state_dir, run_dir) = (dir.join("state"), dir.join("run"));
        Options { state_dir, run_dir, ..Options::new(crm_procedures::Workloads::NONE) }
    }

    #[test]
    fn second_daemon_is_rejected_until_the_first_exits() {
        let dir = tempfile::tempdir().unwrap();
        let first = take(&options(dir.path())).unwrap();
        let error = take(&options(dir.path())).unwrap_err().to_string();
        let pid = std::process::id();
        assert!(error.contains(&format!("another systole daemon (process {pid})")), "{error}");
        drop(first);
        take(&options(dir.path())).unwrap();
    }

    #[test]
    fn daemon_with_the_same_state_directory_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let _first = take(&options(dir.path())).unwrap();
        let other = Options { run_dir: dir.path().join("other"), ..options(dir.path()) };
        assert!(take(&other).is_err());
    }

    #[test]
    fn a_link_in_place_of_the_lock_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let (victim, run) = (dir.path().join("victim"), dir.path().join("run"));
        std::fs::write(&victim, "untouched").unwrap();
        std::fs::create_dir(&run).unwrap();
        std::os::unix::fs::symlink(&victim, run.join(NAME)).unwrap();
        assert!(take(&options(dir.path())).is_err());
        assert_eq!(std::fs::read_to_string(&victim).unwrap(), "untouched");
    }
}
