//! Tests whether a volume's file system takes writes.
//!
//! The test sets the access time of the top directory and syncs it, which needs no free space. It can hang in the
//! kernel, so it runs in the background, and holds a lock on the file that gets its result.

use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use common_fs::mounts;
use volume_workload::job::staging_directory;
use volume_workload::report::{Mount, Writing};

const DRBD_MAJOR: u32 = 147;
const TEST_EVERY: Duration = Duration::from_secs(10);
const HUNG_AFTER: Duration = Duration::from_secs(30);
/// An unmount may kill the programs, which gives another status than their failure.
const TEST: &str = r#"touch -ca "$0" && sync "$0"; printf '%-3s' $?"#;

/// `None` unless the volume is mounted for writing.
pub(crate) fn observe(name: &str, minor: u32) -> Option<Mount> {
    let staging = staging_directory(name);
    let result = format!("{staging}.test");
    let table = mounts::own().ok()?;
    let Some(directory) =
        mount_point(&table, minor).filter(|directory| *directory != Path::new(&staging))
    else {
        let _ = fs::remove_file(result);
        return None;
    };

    let writing = test(directory, &result).unwrap_or(Writing::Works);
    let Ok(space) = nix::sys::statvfs::statvfs(directory) else {
        return Some(Mount { writing, ..Mount::default() }).filter(|_| writing != Writing::Works);
    };
    let share = |free: u64, all: u64| (100 * free).checked_div(all).unwrap_or(100);

    // Each change of the report is sent to all nodes.
    let step = (space.blocks() / 1000).max(1);
    Some(Mount {
        writing,
        free_bytes: space.blocks_available() / step * step * space.fragment_size(),
        free_percent: share(space.blocks_available(), space.blocks()),
        free_inodes_percent: share(space.files_available(), space.files()),
    })
}

/// An error makes only the superblock read-only, whereas an operator changes the mount's own options too.
fn mount_point(table: &[mounts::Mount], minor: u32) -> Option<&Path> {
    let found = table.iter().find(|mount| {
        mount.device == (DRBD_MAJOR, minor) && mount.root == Path::new("/") && mount.is_writable
    });
    Some(&found?.at)
}

/// Returns the last result, and starts the next test if that is due.
fn test(directory: &Path, result: &str) -> io::Result<Writing> {
    let mut file =
        File::options().read(true).write(true).create(true).truncate(false).open(result)?;
    let is_running = file.try_lock().is_err();
    let age = file.metadata()?.modified()?.elapsed().unwrap_or(TEST_EVERY);
    let mut status = [0; 3];
    let has_failed = file.read_exact(&mut status).is_ok() && status == *b"1  ";

    if !is_running && (age >= TEST_EVERY || has_failed) {
        file.rewind()?;
        file.set_modified(std::time::SystemTime::now())?;
        let mut shell = Command::new("sh");
        shell.args(["-c", TEST]).arg(directory).current_dir("/").process_group(0);
        // The agent exits in a moment, and init reaps the test.
        drop(shell.stdin(Stdio::null()).stdout(file).stderr(Stdio::null()).spawn()?);
    }

    Ok(if has_failed {
        Writing::Fails
    } else if is_running && age >= HUNG_AFTER {
        Writing::Hangs
    } else {
        Writing::Works
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_aborted_file_system_is_tested_and_one_that_was_mounted_read_only_is_not() {
        let table = mounts::parse(
            b"39 1 0:50 / /mnt/B\xfcro rw - cifs //nas/share rw\n\
              40 1 147:100 /sub /bound rw - ext4 /dev/drbd100 ro\n\
              41 1 147:100 / /srv/my\\040data rw,relatime - ext4 /dev/drbd100 ro,abort\n\
              42 1 147:101 / /srv/b ro,relatime - ext4 /dev/drbd101 ro",
        );
        assert_eq!(
            [100, 101, 10].map(|minor| mount_point(&table, minor)),
            [Some(Path::new("/srv/my data")), None, None]
        );
    }
}
