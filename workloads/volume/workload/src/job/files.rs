//! The jobs on a volume's file system, and on the directory that it replaces.

use super::host::{Act, Directory, Host};
use super::staging_directory;
use crate::definition::{FileSystem, drbd_device};
use crate::report::{DiskState, Link};
use crate::size;

pub(super) fn format(
    host: &mut dyn Host,
    minor: u32,
    kind: FileSystem,
    bytes: u64,
) -> Result<(), String> {
    let device = &drbd_device(minor);
    let found = host.device(device)?.ok_or_else(|| format!("{device} does not exist"))?;

    // Both disks were without signatures, so this one is from an earlier run, and the volume may have data by now.
    match found.signatures.first() {
        None => host.act(Act::MakeFileSystem { device, kind, bytes }),
        Some(signature) if signature.kind == kind.name() => Ok(()),
        Some(signature) => Err(format!("{device} has the signature of {}", signature.kind)),
    }
}

fn ensure_mounted(host: &mut dyn Host, minor: u32, directory: &str) -> Result<(), String> {
    if host.directory(directory)? != Directory::Mounted(drbd_device(minor)) {
        return Err(format!("the volume is not mounted at {directory}"));
    }
    Ok(())
}

pub(super) fn fill(
    host: &mut dyn Host,
    name: &str,
    minor: u32,
    source: Option<&str>,
    directory: Option<&str>,
) -> Result<(), String> {
    let staging = &staging_directory(name);
    ensure_mounted(host, minor, staging)?;

    // Databases refuse a directory that is not empty. A file system check makes this one when it needs it.
    let path = &format!("{staging}/lost+found");
    if host.directory(path)? == Directory::Empty {
        host.act(Act::RemoveDirectory { path })?;
    }

    // A copy then brings the labels of its source.
    if let Some(directory) = directory {
        host.act(Act::Label { path: staging, like: directory })?;
    }

    let Some(from) = source else { return Ok(()) };
    if !matches!(host.directory(from)?, Directory::Empty | Directory::Filled) {
        return Err(format!("{from} is no longer a plain directory"));
    }
    host.act(Act::CopyDirectory { from, to: staging })
}

pub(super) fn set_aside(host: &mut dyn Host, directory: &str, kept: &str) -> Result<(), String> {
    match (host.directory(directory)?, host.directory(kept)?) {
        (Directory::Empty | Directory::Filled, Directory::Missing) => {
            host.act(Act::Rename { from: directory, to: kept })?;
        }
        (Directory::Missing | Directory::Empty, Directory::Empty | Directory::Filled) => {}
        _ => return Err(format!("{directory} or {kept} has changed since it was checked")),
    }
    host.act(Act::MakeDirectory { path: directory })
}

pub(super) fn put_back(host: &mut dyn Host, directory: &str, kept: &str) -> Result<(), String> {
    if host.directory(kept)? == Directory::Missing {
        return Ok(());
    }
    match host.directory(directory)? {
        Directory::Missing => {}
        Directory::Empty => host.act(Act::RemoveDirectory { path: directory })?,
        // The data has never left.
        _ => return Ok(()),
    }
    host.act(Act::Rename { from: kept, to: directory })
}

pub(super) fn grow(
    host: &mut dyn Host,
    (name, minor): (&str, u32),
    kind: FileSystem,
    directory: &str,
    bytes: u64,
) -> Result<(), String> {
    ensure_mounted(host, minor, directory)?;

    let state = host.drbd(name)?.ok_or("DRBD is down")?;
    if state.bytes < bytes {
        if state.link != Link::Connected || state.peer_disk != DiskState::UpToDate {
            return Err("the other copy is not current".to_owned());
        }
        host.act(Act::GrowDrbd { name })?;
    }

    let reached = host.drbd(name)?.map_or(0, |state| state.bytes);
    if reached < bytes {
        return Err(format!(
            "DRBD has grown only to {}; see the kernel's log",
            size::show(reached)
        ));
    }
    host.act(Act::GrowFileSystem { device: &drbd_device(minor), directory, kind, bytes })
}
