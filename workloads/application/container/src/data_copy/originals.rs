//! Takes the original of copied data out of service, so that a reader gets an error instead of outdated data.
//!
//! The original is moved out of its parent directories, because a backup of one of those would go on saving it. A
//! symbolic link that leads nowhere takes its place. With a link to the copy, `docker compose up` would start a second
//! writer on the live data. Even a small text file may be a service's state.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use cib_model::container::copy::{MOVED_PREFIX, ORIGINALS_ELSEWHERE};
use common_fs::{durable, mounts};
use common_text::command;

/// The kernel's limit for the links in one path.
const LINKS_MAX: usize = 40;

pub(super) struct Aside {
    /// Where the link is now.
    place: PathBuf,
    original: PathBuf,
}

impl Aside {
    pub(super) fn way_back(&self) -> String {
        let place = self.place.display();
        format!(
            "{} and {}",
            command!("rm {}", place),
            command!("mv {} {}", self.original.display(), place)
        )
    }
}

/// May be repeated. The original goes into the directory `keep_in` if it can be renamed to that. `token` tells it apart
/// from that of an earlier deployment.
pub(super) fn set_aside(
    origin: &Path,
    copy: &Path,
    keep_in: &Path,
    token: &str,
) -> io::Result<Aside> {
    let nowhere = PathBuf::from(format!("{MOVED_PREFIX}{}", copy.display()));
    let (place, is_done) = follow_links(origin, &nowhere);

    let parent = fs::canonicalize(place.with_file_name(""))?;
    let mut original = store_for(&parent, keep_in)?.join(token);
    original.extend(parent.iter().skip(1).chain(place.file_name()));
    if is_done {
        return Ok(Aside { place, original });
    }

    // An earlier attempt may have been interrupted between the two steps.
    let is_moved = original.symlink_metadata().is_ok();
    if !is_moved {
        // The original may have been protected by its parents' modes.
        durable::create_directories(&original.with_file_name(""), 0o700)?;
        durable::rename(&place, &original)?;
    }
    std::os::unix::fs::symlink(&nowhere, &place)?;
    durable::sync_directory(&parent)?;
    Ok(Aside { place, original })
}

/// The directory for the originals from this real directory. A copy to another file system might not fit there.
fn store_for(directory: &Path, keep_in: &Path) -> io::Result<PathBuf> {
    let top = top_of(directory)?;
    if top == top_of(&fs::canonicalize(keep_in.with_file_name(""))?)? {
        return Ok(keep_in.to_owned());
    }
    Ok(top.join(ORIGINALS_ELSEWHERE))
}

/// The highest directory to which something in this one can be renamed: its mount point, or its subvolume in Btrfs.
fn top_of(directory: &Path) -> io::Result<PathBuf> {
    let mounts = mounts::own()?;
    let device = directory.metadata()?.dev();

    let mut top = directory;
    while let Some(parent) = top.parent() {
        if mounts.iter().any(|mount| mount.at == top) || parent.metadata()?.dev() != device {
            break;
        }
        top = parent;
    }
    Ok(top.to_owned())
}

/// Follows the user's links to the data. Returns whether it has ended at a link to `own_target`.
fn follow_links(origin: &Path, own_target: &Path) -> (PathBuf, bool) {
    let mut place = origin.to_owned();
    for _ in 0..LINKS_MAX {
        let Ok(target) = fs::read_link(&place) else { break };
        if target == own_target {
            return (place, true);
        }
        // This drops a trailing slash, with which the next link would not be seen.
        place = place.with_file_name("").join(target).components().collect();
    }
    (place, false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_original_stays_on_its_file_system() {
        let elsewhere = tempfile::tempdir_in("/dev/shm").unwrap();
        let store = store_for(elsewhere.path(), Path::new("/var/lib/originals")).unwrap();
        assert_eq!(store, Path::new("/dev/shm").join(ORIGINALS_ELSEWHERE));
    }
}
