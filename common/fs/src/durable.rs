//! Changes of files that survive a power cut once the function has returned.
//!
//! A name is durable only after an fsync of its directory, so every function here ends with one. Clippy
//! forbids the raw calls elsewhere (`clippy.toml`).

#![allow(clippy::disallowed_methods, reason = "the permitted wrappers")]

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempPath;

/// The start of the name of every temporary file. Code that lists a directory skips such names.
pub const TEMPORARY_PREFIX: &str = ".systole-new-";

/// A temporary file of this age was left by a writer that crashed.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);

/// The mode and owner of a new file. The umask has no effect.
#[derive(Clone, Copy, Debug)]
pub enum Access {
    /// This mode, with the caller as the owner.
    Mode(u32),
    /// This mode and owner.
    Owned { mode: u32, uid: u32, gid: u32 },
    /// For a file that belongs to the operator: it keeps its mode and owner, and a symbolic link is followed.
    /// A file that does not exist yet gets this mode.
    KeptOr(u32),
}

impl Access {
    /// Readable only by the caller's user.
    pub const PRIVATE: Access = Access::Mode(0o600);
    /// Readable by all users.
    pub const PUBLIC: Access = Access::Mode(0o644);

    fn apply(self, file: &File, replaced: &Path) -> io::Result<()> {
        let mode = match self {
            Access::Mode(mode) => mode,
            Access::Owned { mode, uid, gid } => {
                fchown(file, Some(uid), Some(gid))?;
                mode
            }
            Access::KeptOr(default) => match fs::metadata(replaced) {
                Ok(old) => {
                    // Only root can give a file away. Other users can still edit it, and may keep its group.
                    let _ = fchown(file, None, Some(old.gid()));
                    let _ = fchown(file, Some(old.uid()), None);
                    old.mode()
                }
                Err(_) => default,
            },
        };
        file.set_permissions(Permissions::from_mode(mode))
    }
}

/// Creates or replaces a file. After a crash it has either the old or the new content, whole.
pub fn replace(path: &Path, content: impl AsRef<[u8]>, access: Access) -> io::Result<()> {
    Staged::write(path, content.as_ref(), access)?.commit()
}

/// New content that is on disk, but has not replaced the file yet. Dropping it leaves the file unchanged.
#[derive(Debug)]
pub struct Staged {
    temporary: TempPath,
    target: PathBuf,
}

impl Staged {
    /// Does the part of [`replace`] that needs space, so that [`Staged::commit`] is unlikely to fail.
    pub fn write(path: &Path, mut content: impl Read, access: Access) -> io::Result<Staged> {
        let target = match access {
            Access::KeptOr(_) => path.canonicalize().unwrap_or_else(|_| path.to_owned()),
            Access::Mode(_) | Access::Owned { .. } => path.to_owned(),
        };
        let directory = parent(&target);
        remove_abandoned(directory);

        // The file is private until it has its owner.
        let created =
            tempfile::Builder::new().prefix(TEMPORARY_PREFIX).make_in(directory, create)?;
        let (mut file, temporary) = created.into_parts();
        access.apply(&file, &target)?;
        io::copy(&mut content, &mut file)?;
        file.sync_all()?;

        Ok(Staged { temporary, target })
    }

    /// Replaces the file.
    pub fn commit(self) -> io::Result<()> {
        self.temporary.persist(&self.target)?;
        sync_directory(parent(&self.target))
    }

    /// Creates the file, or fails with [`ErrorKind::AlreadyExists`].
    pub fn commit_new(self) -> io::Result<()> {
        self.temporary.persist_noclobber(&self.target)?;
        sync_directory(parent(&self.target))
    }
}

/// Renames a file or directory whose content is already durable.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_directory(parent(to))?;
    if parent(from) != parent(to) {
        sync_directory(parent(from))?;
    }
    Ok(())
}

/// Removes a file, if it exists.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Ok(()) => sync_directory(parent(path)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Creates a directory and its missing parents, each with `mode`. The umask has no effect, and only the owner
/// ever gets write permission.
pub fn create_directories(path: &Path, mode: u32) -> io::Result<()> {
    let is_missing = |directory: &&Path| !directory.as_os_str().is_empty() && !directory.exists();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();

    let mode = mode & !0o022;
    DirBuilder::new().recursive(true).mode(mode).create(path)?;
    for directory in missing {
        // Other users need the directory although root has a strict umask. An inherited setgid bit stays.
        let created = fs::symlink_metadata(directory)?;
        if created.is_dir() && created.mode() & mode != mode {
            // A file system without modes, such as a Windows share, may refuse this.
            let _ = fs::set_permissions(directory, Permissions::from_mode(created.mode() | mode));
        }
        sync_directory(parent(directory))?;
    }
    Ok(())
}

/// Makes the names in a directory durable.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

fn create(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

/// Keeps crashes from filling the directory. A failure here must not prevent the write.
fn remove_abandoned(directory: &Path) {
    let Ok(entries) = fs::read_dir(directory) else { return };

    for entry in entries.flatten() {
        if !entry.file_name().to_string_lossy().starts_with(TEMPORARY_PREFIX) {
            continue;
        }
        let modified = entry.metadata().and_then(|metadata| metadata.modified());
        if modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age > ABANDONED_AFTER)) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::time::SystemTime;

    use super::*;

    fn content_and_mode(path: &Path) -> (String, u32) {
        (fs::read_to_string(path).unwrap(), fs::metadata(path).unwrap().mode() & 0o777)
    }

    #[test]
    fn a_link_is_followed_only_for_a_file_of_the_operator() {
        let directory = tempfile::tempdir().unwrap();
        let real = directory.path().join("real");
        let link = directory.path().join("link");
        replace(&real, "first", Access::KeptOr(0o640)).unwrap();
        symlink(&real, &link).unwrap();

        replace(&link, "second", Access::KeptOr(0o600)).unwrap();
        assert!(link.is_symlink());

        replace(&link, "third", Access::PRIVATE).unwrap();
        assert_eq!(content_and_mode(&real), ("second".to_owned(), 0o640));
        assert_eq!(content_and_mode(&link), ("third".to_owned(), 0o600));
    }

    #[test]
    fn content_that_is_not_committed_leaves_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let stage =
            |content: &str| Staged::write(&path, content.as_bytes(), Access::PUBLIC).unwrap();

        stage("first").commit_new().unwrap();
        drop(stage("dropped"));
        assert_eq!(stage("refused").commit_new().unwrap_err().kind(), ErrorKind::AlreadyExists);

        assert_eq!(content_and_mode(&path), ("first".to_owned(), 0o644));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn only_abandoned_temporary_files_are_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let abandoned = directory.path().join(format!("{TEMPORARY_PREFIX}crash"));
        let unrelated = directory.path().join("file.new");
        let concurrent = Staged::write(&path, &b"later"[..], Access::PUBLIC).unwrap();
        for old in [&abandoned, &unrelated] {
            File::create(old).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }

        replace(&path, "earlier", Access::PUBLIC).unwrap();
        concurrent.commit().unwrap();

        assert!(!abandoned.exists() && unrelated.exists());
        assert_eq!(fs::read_to_string(&path).unwrap(), "later");
    }

    /// The umask belongs to the whole process, so the test runs itself in another one.
    #[test]
    fn directories_get_their_mode_despite_a_strict_umask() {
        const TARGET: &str = "DIRECTORY_TO_CREATE";
        if let Some(path) = std::env::var_os(TARGET) {
            create_directories(Path::new(&path), 0o777).unwrap();
            return;
        }

        let root = tempfile::tempdir().unwrap();
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", r#"umask 077; exec "$0" despite_a_strict_umask"#]);
        shell.arg(std::env::current_exe().unwrap()).env(TARGET, root.path().join("a/b"));
        assert!(shell.output().unwrap().status.success());

        for name in ["a", "a/b"] {
            assert_eq!(fs::metadata(root.path().join(name)).unwrap().mode() & 0o777, 0o755);
        }
    }
}
