//! Records in `/run` that can be written although that is full.
//!
//! A short symbolic link takes no space in a tmpfs. So the content of such a record goes to the state disk, and a
//! link takes its place. Readers need not know, and a reboot removes the link as it would the record.

use std::fs::{self, DirBuilder, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, symlink};
use std::path::Path;

use crate::volatile;

/// The name of the directory for the contents, within the state directory.
pub const NAME: &str = "overflow";
const DIRECTORY: &str = "/var/lib/pacemaker/overflow";

/// Atomically replaces the record `path`, by way of `temporary` in the same directory. Nothing is fsynced.
pub fn replace(path: &Path, temporary: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    match write(temporary, content, mode) {
        Ok(()) => discarding(path, || volatile::rename(temporary, path)),
        Err(error) if error.kind() == ErrorKind::StorageFull && path.starts_with("/run") => {
            // The state disk may be full too. The first error is the one to repair.
            divert(path, temporary, content, mode).map_err(|_| error)
        }
        Err(error) => Err(error),
    }
}

/// Removes a record, wherever its content is.
pub fn remove(path: &Path) -> io::Result<()> {
    discarding(path, || fs::remove_file(path))
}

fn write(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(mode);
    options.open(path)?.write_all(content)
}

fn divert(path: &Path, temporary: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    // A link to a path of more than 127 bytes would take space.
    let mut hasher = DefaultHasher::new();
    path.hash(&mut hasher);
    let target = Path::new(DIRECTORY).join(format!("{:016x}", hasher.finish()));

    DirBuilder::new().recursive(true).mode(0o700).create(DIRECTORY)?;
    let unfinished = target.with_extension(std::process::id().to_string());
    write(&unfinished, content, mode)?;
    volatile::rename(unfinished, &target)?;

    // The failed write has left an empty file, if anything.
    let _ = fs::remove_file(temporary);
    symlink(target, temporary)?;
    volatile::rename(temporary, path)
}

/// Runs `unlink`, and then deletes the content that `path` led to. It may have passwords.
fn discarding(path: &Path, unlink: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let target = fs::read_link(path);
    unlink()?;

    if let Ok(target) = target
        && target.parent() == Some(Path::new(DIRECTORY))
    {
        // The first daemon after the next boot deletes what is left.
        let _ = fs::remove_file(target);
    }
    Ok(())
}
