//! A log file that other programs may rename or remove.

use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crm_settings::environment::LOG_MODE_MAX;
use nix::fcntl::{self, OFlag};
use nix::sys::stat::Mode;
use tracing::{info, warn};

use crate::output::Output;

/// Interval for checking whether the file was rotated.
const CHECKED_EVERY: Duration = Duration::from_secs(1);

/// A log file and its thread.
pub(crate) struct LogFile {
    path: PathBuf,
    mode: u32,
    pub(crate) output: Output,
}

impl LogFile {
    pub(crate) fn start(path: &str, mode: u32) -> LogFile {
        let path = PathBuf::from(path);
        let mut appender = Appender::new(path.clone(), mode);
        let output = Output::start(move |line| appender.write(line.text.as_bytes()));
        LogFile { path, mode, output }
    }

    /// Whether this file has the given path and mode.
    pub(crate) fn is(&self, path: &str, mode: u32) -> bool {
        self.path == Path::new(path) && self.mode == mode
    }
}

/// Appends to a file, which is opened with the first line.
struct Appender {
    path: PathBuf,
    mode: u32,
    file: Option<File>,
    /// Time of the last rotation check.
    checked: Instant,
    fails: bool,
}

impl Appender {
    fn new(path: PathBuf, mode: u32) -> Appender {
        let mode = mode & LOG_MODE_MAX;
        Appender { path, mode, file: None, checked: Instant::now(), fails: false }
    }

    /// Appends a line and returns whether that succeeded. Write failures and recovery are logged to the other
    /// outputs.
    fn write(&mut self, line: &[u8]) -> bool {
        let result = self.append(line);
        let path = self.path.display();
        match (&result, self.fails) {
            (Err(error), false) => warn!("cannot log to {path}: {error}"),
            (Ok(()), true) => info!("logging to {path} again"),
            _ => {}
        }
        self.fails = result.is_err();
        result.is_ok()
    }

    fn append(&mut self, line: &[u8]) -> io::Result<()> {
        let mut open_file = self.file.take();
        if self.checked.elapsed() >= CHECKED_EVERY {
            open_file = open_file.filter(|file| has_name(file, &self.path));
            self.checked = Instant::now();
        }
        let mut file = match open_file {
            Some(file) => file,
            None => open(&self.path, self.mode)?,
        };
        file.write_all(line)?;
        self.file = Some(file);
        Ok(())
    }
}

/// Whether `path` still refers to the file: logrotate and others rename logs without notification.
fn has_name(file: &File, path: &Path) -> bool {
    let (Ok(file), Ok(named)) = (file.metadata(), path.symlink_metadata()) else { return false };
    (file.dev(), file.ino()) == (named.dev(), named.ino())
}

/// Opens a file for appending. The owner of its directory cannot redirect the log: symlinks are rejected, and
/// all ancestor directories must belong to root or to this process.
fn open(path: &Path, mode: u32) -> io::Result<File> {
    let refused = |why: &str| io::Error::new(io::ErrorKind::PermissionDenied, why);
    let (Some(parent), Some(name)) = (path.parent(), path.file_name().and_then(|n| n.to_str()))
    else {
        return Err(refused("the path does not name a file"));
    };
    std::fs::DirBuilder::new().recursive(true).mode(0o750).create(parent)?;
    let parent = parent.canonicalize()?;
    let own = nix::unistd::geteuid().as_raw();
    for directory in parent.ancestors().skip(1) {
        if ![0, own].contains(&directory.metadata()?.uid()) {
            return Err(refused("another user could replace its directory"));
        }
    }
    let no_symlink = OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let directory = fcntl::open(&parent, OFlag::O_DIRECTORY | no_symlink, Mode::empty())?;
    // Do not block on a FIFO without a reader.
    let flags = OFlag::O_WRONLY | OFlag::O_APPEND | OFlag::O_CREAT | OFlag::O_NONBLOCK | no_symlink;
    let file = File::from(fcntl::openat(directory, name, flags, Mode::from_bits_truncate(mode))?);
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.nlink() != 1 {
        return Err(refused("not a regular file, or has multiple hard links"));
    }
    let rights = metadata.permissions().mode() & 0o7777;
    if rights & !LOG_MODE_MAX != 0 {
        file.set_permissions(Permissions::from_mode(rights & LOG_MODE_MAX))?;
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn log_file_is_appended_to_and_reopened_after_rotation() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("deep/log");
        let mut log = Appender::new(path.clone(), 0o666);
        assert!(log.write(b"a\n"));
        let mode = fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode & !LOG_MODE_MAX, 0, "{mode:o}");
        let later = |log: &mut Appender| log.checked -= CHECKED_EVERY;
        later(&mut log);
        assert!(log.write(b"b\n"));
        let old = dir.path().join("old");
        fs::rename(&path, &old).unwrap();
        later(&mut log);
        assert!(log.write(b"c\n"));
        assert_eq!(fs::read_to_string(&old).unwrap(), "a\nb\n");
        assert_eq!(fs::read_to_string(&path).unwrap(), "c\n");
        // A symlink to the old file is not followed.
        fs::remove_file(&path).unwrap();
        symlink(&old, &path).unwrap();
        later(&mut log);
        assert!(!log.write(b"d\n"));
        fs::remove_file(&path).unwrap();
        assert!(log.write(b"e\n"));
        assert_eq!(fs::read_to_string(old).unwrap(), "a\nb\n");
        assert_eq!(fs::read_to_string(path).unwrap(), "e\n");
    }

    #[test]
    fn log_file_cannot_be_redirected_and_is_not_world_readable() {
        let dir = tempfile::tempdir().unwrap();
        let [victim, link, name, open_to_all] =
            ["victim", "link", "name", "open"].map(|name| dir.path().join(name));
        fs::write(&victim, "untouched").unwrap();
        symlink(&victim, &link).unwrap();
        assert!(open(&link, LOG_MODE_MAX).is_err());
        fs::hard_link(&victim, &name).unwrap();
        assert!(open(&name, LOG_MODE_MAX).is_err());
        assert_eq!(fs::read_to_string(victim).unwrap(), "untouched");
        fs::write(&open_to_all, "").unwrap();
        fs::set_permissions(&open_to_all, Permissions::from_mode(0o666)).unwrap();
        let file = open(&open_to_all, LOG_MODE_MAX).unwrap();
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o640);
    }
}
