//! Takes the original of copied data out of service, so that a reader gets an error instead of outdated data.
//!
//! The original is renamed, and a symbolic link that leads nowhere takes its place. With a link to the copy,
//! `docker compose up` would start a second writer on the live data. Even a small text file may be a service's state.

use std::path::{Path, PathBuf};
use std::{fs, io};

use cib_model::container::copy::{MOVED_PREFIX, ORIGINAL_SUFFIX};
use common_fs::durable;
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

/// May be repeated. `token` tells the original apart from that of an earlier deployment.
pub(super) fn set_aside(origin: &Path, copy: &Path, token: &str) -> io::Result<Aside> {
    let nowhere = PathBuf::from(format!("{MOVED_PREFIX}{}", copy.display()));
    let (place, is_done) = follow_links(origin, &nowhere);

    let usual = PathBuf::from(format!("{}{ORIGINAL_SUFFIX}", place.display()));
    let unique = PathBuf::from(format!("{}-{token}", usual.display()));
    if is_done {
        return Ok(Aside { place, original: if unique.exists() { unique } else { usual } });
    }

    let original = if usual.symlink_metadata().is_ok() { unique } else { usual };
    durable::rename(&place, &original)?;
    std::os::unix::fs::symlink(&nowhere, &place)?;
    durable::sync_directory(&place.with_file_name(""))?;
    Ok(Aside { place, original })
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
