//! The free space of the file systems that a server writes to.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use database_replication::room::{self, Space};
use nix::sys::statvfs::statvfs;

use crate::config::Place;
use crate::directory::space;
use crate::mounts;

fn space_of(directory: &Path) -> Option<Space> {
    space(directory).map(|(free, total)| Space { free, total })
}

fn has_room(directory: &Path) -> bool {
    space_of(directory).is_none_or(Space::has_room)
}

pub(super) fn has_room_for_wal(place: &Place) -> bool {
    has_room(&place.data.join("pg_wal"))
}

/// A full tablespace stops only its own tables, which is no reason to do without a primary.
pub(super) fn has_room_for_primary(place: &Place) -> bool {
    has_room(&place.data) && has_room_for_wal(place)
}

/// One problem for each file system that is nearly full. `others` are further directories of the server.
pub(super) fn problems(place: &Place, others: &[PathBuf]) -> Vec<String> {
    let mut devices = Vec::new();
    let mut found = Vec::new();
    for directory in mounts::directories(place).iter().chain(others) {
        let device = fs::metadata(directory).map(|found| found.dev()).ok();
        if devices.contains(&device) {
            continue;
        }
        devices.push(device);

        let is_essential = *directory == place.data || *directory == place.data.join("pg_wal");
        let is_low = space_of(directory).is_some_and(|space| space.is_low(is_essential));
        if is_low || lacks_inodes(directory) {
            let path = fs::canonicalize(directory).unwrap_or_else(|_| directory.clone());
            found.push(format!(
                "its disk is nearly full at {}: free some {}, or writes will fail",
                path.display(),
                if is_low { "space" } else { "inodes" }
            ));
        }
    }
    found
}

fn lacks_inodes(directory: &Path) -> bool {
    statvfs(directory)
        .is_ok_and(|found| room::lacks_inodes(found.files_available().into(), found.files().into()))
}
