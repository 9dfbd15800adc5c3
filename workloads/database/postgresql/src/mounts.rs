//! Notices that a file system of the database is not mounted yet. An instance that started without it would take
//! its data for lost, and fill the file system below with a new copy.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use common_fs::mounts;
use nix::errno::Errno;
use nix::unistd::{AccessFlags, eaccess};

use super::config::Place;
use super::directory::{is_empty, write_file};
use super::untrusted;

/// In the agent's directory: the mount points that the server last ran with, one on each line.
const MEMORY_FILE: &str = "mounts";

/// The directories of an instance that may each be on another file system.
pub(super) fn directories(place: &Place) -> Vec<PathBuf> {
    let mut all = vec![place.data.clone(), place.data.join("pg_wal"), place.home.clone()];
    let tablespaces = fs::read_dir(place.data.join("pg_tblspc")).into_iter().flatten().flatten();
    all.extend(tablespaces.map(|entry| entry.path()));
    all
}

/// Covers file systems that a mount unit or a script provides.
pub(super) fn remember(place: &Place) -> anyhow::Result<()> {
    let used: Vec<PathBuf> = directories(place).iter().map(|path| resolve(path)).collect();
    let mut text = String::new();
    for point in mounted() {
        if used.iter().any(|path| path.starts_with(&point)) {
            text += &format!("{}\n", point.display());
        }
    }

    let file = place.home.join(MEMORY_FILE);
    if untrusted::read_text(&file).is_ok_and(|known| known == text) {
        return Ok(());
    }
    write_file(&file, &text)
}

/// What is missing, and the remedy. Must run as the server's user.
pub(super) fn missing(place: &Place) -> Option<String> {
    let mounted = mounted();
    let memory = place.home.join(MEMORY_FILE);
    let remembered =
        untrusted::read_text(&memory).unwrap_or_default().lines().map(PathBuf::from).collect();
    let fstab = Path::new("/etc/fstab");
    let sources = [(fstab, listed_in(fstab)), (&memory, remembered)];

    for directory in directories(place).iter().filter(|path| is_empty(path)) {
        let directory = resolve(directory);
        for (source, expected) in &sources {
            let mut points = expected.iter().map(|point| resolve(point));
            if let Some(point) =
                points.find(|point| directory.starts_with(point) && !mounted.contains(point))
            {
                return Some(format!(
                    "{} is not mounted: mount it, or remove it from {}",
                    point.display(),
                    source.display()
                ));
            }
        }
    }

    for path in place.data.ancestors().chain(place.home.ancestors()) {
        if path.is_symlink() && !path.exists() {
            return Some(format!("{} does not exist: mount or create it", resolve(path).display()));
        }
    }

    // A bare mount point usually belongs to root. Root creates the user's home if it is missing.
    let existing = place.home.ancestors().find(|path| path.exists())?;
    let access = eaccess(existing, AccessFlags::W_OK);
    if existing.starts_with(&place.user.dir) && matches!(access, Err(Errno::EACCES | Errno::EROFS))
    {
        return Some(format!(
            "{} cannot write to {}: mount its file system, or correct its owner",
            place.user.name,
            existing.display()
        ));
    }
    None
}

/// Follows the links in a path that may not exist.
fn resolve(path: &Path) -> PathBuf {
    let mut resolved = PathBuf::new();
    for component in path.components() {
        let next = resolved.join(component);
        let target = fs::canonicalize(&next).or_else(|_| fs::read_link(&next));
        resolved.push(target.unwrap_or(next));
    }
    resolved
}

fn mounted() -> BTreeSet<PathBuf> {
    below_root(mounts::own().unwrap_or_default().into_iter().map(|mount| mount.at))
}

fn listed_in(fstab: &Path) -> BTreeSet<PathBuf> {
    below_root(mounts::read_fstab(fstab).unwrap_or_default().into_iter().map(|entry| entry.at))
}

/// The root is always there, although a chroot does not list it.
fn below_root(points: impl Iterator<Item = PathBuf>) -> BTreeSet<PathBuf> {
    points.filter(|point| point.is_absolute() && point != Path::new("/")).collect()
}

#[cfg(test)]
mod tests {
    use nix::unistd::{User, geteuid};

    use super::*;

    #[test]
    fn comments_swap_and_the_root_are_no_mount_points() {
        let table = "#/dev/a /old ext4\n/dev/b none swap\n/dev/c / xfs\n/dev/d /my\\040db/ xfs\n";
        let fstab = tempfile::NamedTempFile::new().unwrap();
        fs::write(&fstab, table).unwrap();
        assert_eq!(Vec::from_iter(listed_in(fstab.path())), [Path::new("/my db")]);
    }

    #[test]
    fn a_former_mount_is_only_missed_while_its_files_are() {
        let home = tempfile::tempdir().unwrap();
        let disk = home.path().join("disk");
        let name = User::from_uid(geteuid()).unwrap().unwrap().name;
        let user = crate::account::look_up(&name).unwrap().unwrap();
        let place = Place {
            id: "pg".to_owned(),
            user,
            home: home.path().to_owned(),
            data: home.path().join("data"),
        };
        fs::create_dir(&place.data).unwrap();
        std::os::unix::fs::symlink(disk.join("wal"), place.data.join("pg_wal")).unwrap();

        fs::write(place.home.join(MEMORY_FILE), disk.to_str().unwrap()).unwrap();
        assert!(missing(&place).unwrap().contains("disk is not mounted"));

        fs::create_dir_all(disk.join("wal/archive_status")).unwrap();
        assert_eq!(missing(&place), None);
    }
}
