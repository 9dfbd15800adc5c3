//! Format versions of stored data.
//!
//! Each directory in which Systole stores data has a marker file with one number: the format version
//! of everything below that directory. The version is not in the data files, because Pacemaker and
//! release 0.1.0 read those too. A directory without a marker has the format of 0.1.0 or an older one.
//!
//! Readers call [`Format::check`] before they read, and writers call [`Format::claim`] before they
//! write. Neither changes anything in a directory that it refuses. The developers' book
//! (`stored-formats.md`) lists the files and explains how to change a format.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use crate::durable::{self, Access};

/// The daemon's state directory: the CIB with its term and journal, the ring state, the history,
/// scheduler inputs and secrets.
pub const STATE: Format = Format {
    marker: "systole-state.format",
    version: 2,
    alternative: "restore a backup of the directory from before the upgrade",
};

/// The daemon's runtime directory: the records of started resources, and the crash flag.
pub const RUN: Format = Format {
    marker: "systole-run.format",
    version: 1,
    alternative: "reboot the host, which empties the directory",
};

/// The state directory of `systole-web`: API tokens and the self-signed certificate.
pub const WEB: Format = Format {
    marker: "systole-web.format",
    version: 1,
    alternative: "move the directory away and create new tokens",
};

/// The largest marker that is read, in bytes.
const MARKER_MAX: u64 = 32;

/// The format of one kind of directory.
#[derive(Clone, Copy, Debug)]
pub struct Format {
    /// The name of the marker file. Each kind has its own, so that kinds can share a directory.
    pub marker: &'static str,
    /// The version that this release writes. It reads all versions from 1 up to this one.
    pub version: u32,
    /// The operator's alternative to installing a newer release when the stored version is too new.
    alternative: &'static str,
}

/// An error that makes a directory unusable.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A newer release has written the directory.
    #[error(
        "{}: the data in this directory has format version {found}, but this release of Systole \
         supports {}. The data was not changed. Install the newer release that wrote it, or {}",
        path.display(), format.supported(), format.alternative
    )]
    Newer { path: PathBuf, found: u32, format: Format },
    /// The marker does not contain a version, so the format is unknown.
    #[error(
        "{} is damaged: it must be a regular file with one number, the format version of the data \
         in this directory (this release of Systole supports {}). The data was not changed. \
         Restore the file from a backup, or delete it if no newer release has used the directory",
        path.display(), format.supported()
    )]
    Damaged { path: PathBuf, format: Format },
    /// The marker cannot be read.
    #[error("cannot read the format version in {}: {cause}", path.display())]
    Read { path: PathBuf, cause: io::Error },
    /// The marker cannot be written.
    #[error(
        "cannot write the format version to {}: {cause}; check that the directory is writable and \
         that the disk has free space",
        path.display()
    )]
    Write { path: PathBuf, cause: io::Error },
}

impl Format {
    /// Verifies that this release can read `dir`, which need not exist. Writes nothing.
    ///
    /// # Errors
    /// If the version is newer than [`Format::version`], or the marker is damaged or unreadable.
    pub fn check(&self, dir: &Path) -> Result<(), Error> {
        self.read(dir).map(drop)
    }

    /// Like [`Format::check`], and then durably marks the existing directory `dir` with the version
    /// that this release writes. A marker that is up to date is not rewritten, so this succeeds on a
    /// full disk.
    ///
    /// # Errors
    /// Those of [`Format::check`], or if the marker cannot be written.
    pub fn claim(&self, dir: &Path) -> Result<(), Error> {
        if self.read(dir)? == Some(self.version) {
            return Ok(());
        }
        let path = dir.join(self.marker);
        // Root also writes the marker for the web server's user.
        durable::replace(&path, format!("{}\n", self.version), Access::PUBLIC)
            .map_err(|cause| Error::Write { path, cause })
    }

    /// The supported version in the marker; `None` if there is no marker.
    fn read(&self, dir: &Path) -> Result<Option<u32>, Error> {
        let (path, format) = (dir.join(self.marker), *self);
        let mut bytes = Vec::new();
        let read = fs::symlink_metadata(&path).and_then(|found| {
            // Anything else counts as empty, and thus as damaged. Opening a FIFO would block.
            if found.is_file() && found.len() <= MARKER_MAX {
                File::open(&path)?.take(MARKER_MAX).read_to_end(&mut bytes)?;
            }
            Ok(())
        });
        match read {
            Err(cause) if cause.kind() == ErrorKind::NotFound => return Ok(None),
            Err(cause) => return Err(Error::Read { path, cause }),
            Ok(()) => {}
        }
        match String::from_utf8_lossy(&bytes).trim().parse() {
            Ok(0) | Err(_) => Err(Error::Damaged { path, format }),
            Ok(found) if found > self.version => Err(Error::Newer { path, found, format }),
            Ok(found) => Ok(Some(found)),
        }
    }

    fn supported(&self) -> String {
        match self.version {
            1 => "only version 1".to_owned(),
            newest => format!("versions 1 to {newest}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, symlink};

    use super::*;

    fn entries(dir: &Path) -> usize {
        fs::read_dir(dir).unwrap().count()
    }

    #[test]
    fn check_accepts_an_unmarked_or_missing_directory_and_writes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        STATE.check(dir.path()).unwrap();
        STATE.check(&dir.path().join("missing")).unwrap();
        assert_eq!(entries(dir.path()), 0);
    }

    #[test]
    fn claim_marks_unmarked_and_older_directories_once() {
        for older in [None, Some("1\n")] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join(STATE.marker);
            older.iter().for_each(|text| fs::write(&path, text).unwrap());
            STATE.claim(dir.path()).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), format!("{}\n", STATE.version));
            let first = fs::metadata(&path).unwrap();
            assert_eq!((first.mode() & 0o777, entries(dir.path())), (0o644, 1));
            STATE.claim(dir.path()).unwrap();
            assert_eq!(fs::metadata(&path).unwrap().ino(), first.ino());
        }
    }

    #[test]
    fn a_newer_version_is_refused_with_file_versions_and_remedy() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(STATE.marker);
        fs::write(&path, "3\n").unwrap();
        let expected = format!(
            "{}: the data in this directory has format version 3, but this release of Systole \
             supports versions 1 to 2. The data was not changed. Install the newer release that \
             wrote it, or restore a backup of the directory from before the upgrade",
            path.display()
        );
        assert_eq!(STATE.check(dir.path()).unwrap_err().to_string(), expected);
        assert_eq!(STATE.claim(dir.path()).unwrap_err().to_string(), expected);
        assert_eq!(fs::read_to_string(&path).unwrap(), "3\n");
        // Other kinds of data in the same directory are not affected.
        WEB.claim(dir.path()).unwrap();
    }

    #[test]
    fn a_damaged_marker_is_refused_and_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(STATE.marker);
        let long = format!("2{}3", " ".repeat(100));
        let damaged: [&[u8]; 8] =
            [b"", b"\0\0", b"0\n", b"-1", b"2 3", b"\xff", b"99999999999", long.as_bytes()];
        for bytes in damaged {
            fs::write(&path, bytes).unwrap();
            assert!(matches!(STATE.claim(dir.path()), Err(Error::Damaged { .. })), "{bytes:?}");
            assert_eq!(fs::read(&path).unwrap(), bytes);
        }
        fs::remove_file(&path).unwrap();
        symlink("missing", &path).unwrap();
        assert!(matches!(STATE.claim(dir.path()), Err(Error::Damaged { .. })));
        assert_eq!(entries(dir.path()), 1);
    }

    #[test]
    fn io_errors_name_the_marker() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        fs::write(&file, "").unwrap();
        let unreadable = RUN.check(&file).unwrap_err().to_string();
        assert!(unreadable.starts_with("cannot read") && unreadable.contains(RUN.marker));
        let unwritable = RUN.claim(&dir.path().join("missing")).unwrap_err().to_string();
        assert!(unwritable.starts_with("cannot write") && unwritable.contains(RUN.marker));
    }
}
