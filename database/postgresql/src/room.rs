//! The free space of the file systems that a server writes to.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::sys::statvfs::statvfs;

use crate::config::Place;
use crate::directory::space;
use crate::mounts;

/// With less free space a server is not promoted, and drops the slots of absent members.
const ROOM_MIN: u64 = 64 << 20;
/// Warn if free space is below both a tenth of the disk and this size.
const ROOM_LOW: u64 = 5 << 30;
/// Warn if fewer than one in this many inodes are free.
const INODE_SHARE: u64 = 100;

fn has_room(directory: &Path) -> bool {
    space(directory).is_none_or(|(free, _)| free >= ROOM_MIN)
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
        let least = if is_essential { ROOM_MIN } else { 0 };
        let is_low = space(directory)
            .is_some_and(|(free, total)| free < (total / 10).clamp(least, ROOM_LOW));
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

/// Some file systems have no limit, and report no inodes at all.
fn lacks_inodes(directory: &Path) -> bool {
    statvfs(directory).is_ok_and(|found| {
        u128::from(found.files_available()) * u128::from(INODE_SHARE) < u128::from(found.files())
    })
}
