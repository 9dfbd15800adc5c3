//! Takes the original of copied data out of service, so that a reader gets current data or an error.
//!
//! The original is renamed, and a symbolic link takes its place. For a small text file, which people edit, that link
//! leads to the copy. For all other data it leads nowhere: `docker compose up` would otherwise start a second
//! database on the files of the running one.

use std::path::{Path, PathBuf};
use std::{fs, io};

use cib_model::container::copy::{MOVED_PREFIX, ORIGINAL_SUFFIX};
use common_fs::{bounded, durable};
use common_text::command;

/// A larger file is not taken for settings.
const SETTINGS_MAX: u64 = 256 << 10;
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
    let (place, is_done) = follow_links(origin, &[copy, &nowhere]);

    let usual = PathBuf::from(format!("{}{ORIGINAL_SUFFIX}", place.display()));
    let unique = PathBuf::from(format!("{}-{token}", usual.display()));
    if is_done {
        return Ok(Aside { place, original: if unique.exists() { unique } else { usual } });
    }

    let original = if usual.symlink_metadata().is_ok() { unique } else { usual };
    let target = if is_settings_file(&place) { copy } else { &nowhere };
    durable::rename(&place, &original)?;
    std::os::unix::fs::symlink(target, &place)?;
    durable::sync_directory(&place.with_file_name(""))?;
    Ok(Aside { place, original })
}

/// Follows the user's links to the data. Returns whether it has ended at a link to one of the `own_targets`.
fn follow_links(origin: &Path, own_targets: &[&Path]) -> (PathBuf, bool) {
    let mut place = origin.to_owned();
    for _ in 0..LINKS_MAX {
        let Ok(target) = fs::read_link(&place) else { break };
        if own_targets.contains(&target.as_path()) {
            return (place, true);
        }
        // This drops a trailing slash, with which the next link would not be seen.
        place = place.with_file_name("").join(target).components().collect();
    }
    (place, false)
}

/// An empty file may be a database that has yet to be written.
fn is_settings_file(path: &Path) -> bool {
    let text = bounded::read_to_string(path, SETTINGS_MAX);
    text.is_ok_and(|text| !text.is_empty() && !text.contains('\0'))
}
