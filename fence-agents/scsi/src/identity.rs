//! Tells from sysfs which disks are behind a device file.

use std::fs;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use crate::device::known;

/// Such as an encrypted logical volume on a partition of a multipath device.
const DEPTH_MAX: u32 = 8;

/// The device's directory. For a path to a disk, its name includes the session.
pub(crate) fn directory(device: &Path) -> Option<PathBuf> {
    let found = fs::metadata(device).ok().filter(|found| found.file_type().is_block_device())?;
    known(&found).canonicalize().ok()
}

/// The WWIDs behind a device, or behind those in a directory such as that of a volume group.
pub(crate) fn ids(path: &Path) -> Vec<String> {
    let mut ids = Vec::new();
    for device in entries(path).chain([path.to_owned()]) {
        if let Some(directory) = directory(&device) {
            collect(&directory, DEPTH_MAX, &mut ids);
        }
    }
    ids.sort();
    ids.dedup();
    ids
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory)
        .into_iter()
        .flatten()
        .filter_map(|entry| entry.ok()?.path().canonicalize().ok())
}

fn collect(directory: &Path, depth: u32, ids: &mut Vec<String>) {
    // Each node has a disk of its own below DRBD.
    let is_replicated =
        directory.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"drbd"));
    if depth == 0 || is_replicated {
        return;
    }
    if directory.join("partition").exists() {
        return collect(directory.parent().unwrap_or(directory), depth - 1, ids);
    }

    let id = ["wwid", "device/wwid"]
        .iter()
        .find_map(|file| fs::read_to_string(directory.join(file)).ok());
    ids.extend(id.map(|id| id.trim().to_owned()));
    for below in entries(&directory.join("slaves")) {
        collect(&below, depth - 1, ids);
    }
}
