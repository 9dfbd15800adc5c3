//! Moves a database out of the way, with the WAL and the tablespaces that its data directory links to.
//!
//! The result, `DATA_DIR.replaced-TIME`, is a complete data directory. Each function can be repeated after an
//! interruption.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use common_fs::durable::{self, Access, Staged};
use nix::unistd::{AccessFlags, eaccess};
use serde::{Deserialize, Serialize};

use crate::untrusted;

const MARK: &str = ".replaced-";
/// In the moved directory: each [`Parked`], by the path of its link.
const LINKS_FILE: &str = "systole.links";
pub(super) const WAL: &str = "pg_wal";
/// How many directories are listed in a report.
const LISTED_MAX: usize = 16;

/// Files outside the data directory that were moved with it.
#[derive(Serialize, Deserialize)]
struct Parked {
    origin: PathBuf,
    place: PathBuf,
}

pub(super) fn time_stamp() -> String {
    jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%.3fZ").to_string()
}

/// A new name beside `path`.
pub(super) fn name_for(path: &Path) -> PathBuf {
    PathBuf::from(format!("{}{MARK}{}", path.display(), time_stamp()))
}

/// The directories that were moved aside from `data`, oldest first.
pub(super) fn list(data: &Path) -> Vec<PathBuf> {
    let prefix = format!("{}{MARK}", data.display());
    let is_own = |path: &PathBuf| {
        let text = path.to_string_lossy();
        let stamp = text.strip_prefix(&prefix).unwrap_or_default();
        jiff::civil::DateTime::strptime("%Y%m%dT%H%M%S%.fZ", stamp).is_ok()
    };

    let siblings = data.parent().and_then(|parent| fs::read_dir(parent).ok()).into_iter().flatten();
    let mut found: Vec<PathBuf> = siblings.flatten().map(|one| one.path()).filter(is_own).collect();
    found.sort();
    found.truncate(LISTED_MAX);
    found
}

/// The links from a data directory to its WAL and tablespaces, with their absolute targets.
pub(super) fn links(data: &Path) -> BTreeMap<PathBuf, PathBuf> {
    let tablespaces = fs::read_dir(data.join("pg_tblspc")).into_iter().flatten().flatten();
    let tablespaces = tablespaces.map(|entry| Path::new("pg_tblspc").join(entry.file_name()));

    let mut links = BTreeMap::new();
    for link in tablespaces.chain([PathBuf::from(WAL)]) {
        let path = data.join(&link);
        if let Ok(target) = fs::read_link(&path) {
            let absolute = if target.is_absolute() { Ok(target) } else { fs::canonicalize(&path) };
            links.extend(absolute.map(|target| (link, target)));
        }
    }
    links
}

/// The beginning of the names that a database has in the target of a link. Other versions may share a tablespace.
pub(super) fn own_prefix(data: &Path, link: &Path) -> String {
    if link == Path::new(WAL) {
        return String::new();
    }
    let version = untrusted::read_text(&data.join("PG_VERSION")).unwrap_or_default();
    format!("PG_{}_", version.trim())
}

/// The entries of a directory that begin with `prefix`. A missing directory has none.
pub(super) fn entries(directory: &Path, prefix: &str) -> io::Result<Vec<PathBuf>> {
    let listing = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        listing => listing?,
    };

    let mut found = Vec::new();
    for entry in listing {
        let entry = entry?;
        let name = entry.file_name();
        if name.to_string_lossy().starts_with(prefix) && name != "lost+found" {
            found.push(entry.path());
        }
    }
    Ok(found)
}

/// Where to keep the present files of `origin`: beside it if that takes only a rename, otherwise in `fallback`.
pub(super) fn parking_place(origin: &Path, fallback: PathBuf) -> PathBuf {
    let device = |path: &Path| fs::metadata(path).map(|found| found.dev()).ok();
    let can_rename = origin.parent().is_some_and(|parent| {
        device(parent) == device(origin) && eaccess(parent, AccessFlags::W_OK).is_ok()
    });
    if can_rename { name_for(origin) } else { fallback }
}

/// A place within a tablespace's location, which PostgreSQL ignores.
pub(super) fn within_tablespace(location: &Path) -> PathBuf {
    location.join(format!("replaced-{}", time_stamp()))
}

pub(super) fn move_aside(data: &Path, aside: &Path) -> anyhow::Result<()> {
    let mut parked = BTreeMap::new();
    for (link, origin) in links(data).into_iter().filter(|(_, to)| !to.starts_with(data)) {
        let fallback = match link == Path::new(WAL) {
            true => aside.join("pg_wal.moved"),
            false => within_tablespace(&origin),
        };
        parked.insert(link, Parked { place: parking_place(&origin, fallback), origin });
    }

    // A copy of data that was moved aside has that data's list.
    durable::remove(&data.join(LINKS_FILE))?;
    durable::rename(data, aside).with_context(|| {
        format!(
            "{} cannot be moved aside: it must not be a mount point, and its parent must be writable",
            data.display()
        )
    })?;
    if !parked.is_empty() {
        durable::replace(
            &aside.join(LINKS_FILE),
            serde_json::to_string(&parked)?,
            Access::PRIVATE,
        )?;
    }

    for (link, Parked { origin, place }) in &parked {
        move_entries(origin, place, &own_prefix(aside, link))?;
        relink(&aside.join(link), place)?;
    }
    Ok(())
}

/// The inverse of [`move_aside`]. `data` must be empty or missing.
pub(super) fn put_back(data: &Path, aside: &Path) -> anyhow::Result<()> {
    if !aside.try_exists()? {
        return Ok(());
    }

    for (link, Parked { origin, place }) in read_links(aside)? {
        move_entries(&place, &origin, "")?;
        relink(&aside.join(link), &origin)?;
        fs::remove_dir(&place).or_else(ignore_missing)?;
    }
    durable::remove(&aside.join(LINKS_FILE))?;
    durable::rename(aside, data).with_context(|| format!("cannot rename {}", aside.display()))
}

/// Follows no link, because those of an interrupted move lead to the files of the present database in `data`.
pub(super) fn delete(aside: &Path, data: &Path) -> anyhow::Result<()> {
    let places = read_links(aside)?.into_values().map(|parked| parked.place);
    let doomed: Vec<PathBuf> = places.chain([aside.to_owned()]).collect();

    let in_use = links(data);
    for directory in &doomed {
        let shown = directory.display();
        ensure!(directory.to_string_lossy().contains("replaced-"), "{LINKS_FILE} names {shown}");
        ensure!(
            !in_use.values().any(|target| target.starts_with(directory)),
            "{shown} is not deleted, because the database links to it: rebuild this node"
        );
    }

    for directory in doomed {
        fs::remove_dir_all(&directory)
            .or_else(ignore_missing)
            .with_context(|| format!("cannot delete {}", directory.display()))?;
    }
    Ok(())
}

fn read_links(aside: &Path) -> anyhow::Result<BTreeMap<PathBuf, Parked>> {
    match untrusted::read(&aside.join(LINKS_FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeMap::new()),
        text => Ok(serde_json::from_slice(&text?)?),
    }
}

fn ignore_missing(error: io::Error) -> io::Result<()> {
    if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) }
}

/// Points a link to another target, atomically.
pub(super) fn relink(link: &Path, target: &Path) -> io::Result<()> {
    let new = link.with_extension("new");
    durable::remove(&new)?;
    symlink(target, &new)?;
    durable::rename(&new, link)
}

/// Moves the entries that begin with `prefix`, also to another file system.
pub(super) fn move_entries(from: &Path, to: &Path, prefix: &str) -> anyhow::Result<()> {
    let failed = || format!("cannot move the files of {} to {}", from.display(), to.display());
    durable::create_directories(to, 0o700).with_context(failed)?;

    for entry in entries(from, prefix).with_context(failed)? {
        let target = to.join(entry.file_name().unwrap_or_default());
        match durable::rename(&entry, &target) {
            Err(error) if error.kind() == ErrorKind::CrossesDevices && entry.is_dir() => {
                move_entries(&entry, &target, "")?;
                fs::remove_dir(&entry).with_context(failed)?;
            }
            Err(error) if error.kind() == ErrorKind::CrossesDevices => {
                copy_file(&entry, &target).with_context(failed)?;
                durable::remove(&entry).with_context(failed)?;
            }
            renamed => renamed.with_context(failed)?,
        }
    }
    Ok(())
}

/// Copies a file with its mode, or a link as a link.
pub(super) fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    if let Ok(target) = fs::read_link(from) {
        return relink(to, &target);
    }
    let file = untrusted::open(from)?;
    let mode = file.metadata()?.mode() & 0o777;
    Staged::write(to, file, Access::Mode(mode))?.commit()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A data directory whose WAL and tablespace are beside it. Another version shares the tablespace.
    fn database(root: &Path) -> PathBuf {
        let data = root.join("data");
        for directory in ["data/pg_tblspc", "wal", "space/PG_15_1", "space/PG_14_1"] {
            fs::create_dir_all(root.join(directory)).unwrap();
        }
        fs::write(data.join("PG_VERSION"), "15\n").unwrap();
        fs::write(root.join("wal/segment"), "").unwrap();
        symlink(root.join("wal"), data.join(WAL)).unwrap();
        symlink(root.join("space"), data.join("pg_tblspc/7")).unwrap();
        data
    }

    #[test]
    fn a_database_moves_aside_and_back_as_a_whole() {
        let root = tempfile::tempdir().unwrap();
        let data = database(root.path());
        let before = links(&data);
        let aside = name_for(&data);

        move_aside(&data, &aside).unwrap();
        assert_eq!(list(&data), std::slice::from_ref(&aside));
        assert!(
            aside.join("pg_wal/segment").exists() && aside.join("pg_tblspc/7/PG_15_1").exists()
        );
        assert!(entries(&root.path().join("wal"), "").unwrap().is_empty());
        assert_eq!(entries(&root.path().join("space"), "").unwrap().len(), 1);

        put_back(&data, &aside).unwrap();
        put_back(&data, &aside).unwrap();
        assert_eq!(links(&data), before);
        assert!(data.join("pg_wal/segment").exists() && data.join("pg_tblspc/7/PG_15_1").exists());
        assert_eq!(entries(root.path(), "").unwrap().len(), 3);
    }

    #[test]
    fn deleting_follows_no_link_to_files_that_were_not_moved() {
        let root = tempfile::tempdir().unwrap();
        let data = database(root.path());
        let aside = name_for(&data);
        fs::rename(&data, &aside).unwrap();

        delete(&aside, &data).unwrap();
        assert!(list(&data).is_empty());
        assert!(root.path().join("wal/segment").exists());
    }

    #[test]
    fn files_that_the_present_database_links_to_are_not_deleted() {
        let root = tempfile::tempdir().unwrap();
        let data = database(root.path());
        let aside = name_for(&data);
        move_aside(&data, &aside).unwrap();

        fs::create_dir(&data).unwrap();
        copy_file(&aside.join(WAL), &data.join(WAL)).unwrap();

        delete(&aside, &data).unwrap_err();
        assert!(data.join("pg_wal/segment").exists() && aside.join("pg_tblspc/7").exists());
    }
}
