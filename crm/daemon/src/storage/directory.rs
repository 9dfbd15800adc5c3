//! Safe writes as root to directories that other users can modify.
//!
//! The directory is opened once, and rejected if it is a symlink. Files in it are always newly created,
//! and their owner is changed through the descriptor. A symlink planted in place of a file is therefore
//! replaced, never followed.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use nix::fcntl::{OFlag, open, openat, renameat};
use nix::sys::stat::Mode;
use nix::unistd::{Gid, Group, Uid, UnlinkatFlags, User, fchown, unlinkat};

/// An open directory.
pub(crate) struct Directory {
    fd: OwnedFd,
}

impl Directory {
    /// Opens a directory.
    pub(crate) fn open(path: &Path) -> io::Result<Directory> {
        let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC | OFlag::O_RDONLY;
        Ok(Directory { fd: open(path, flags, Mode::empty())? })
    }

    /// Creates an owner-only file, replacing any existing entry except a directory.
    pub(crate) fn create(&self, name: &str) -> io::Result<File> {
        self.remove(name)?;
        let flags =
            OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        Ok(File::from(openat(&self.fd, name, flags, Mode::from_bits_truncate(0o600))?))
    }

    /// Renames a file, replacing the one with the new name.
    #[allow(clippy::disallowed_methods, reason = "must not resolve the path again; callers sync")]
    pub(crate) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(renameat(&self.fd, from, &self.fd, to)?)
    }

    /// Removes a file, if it exists.
    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        match unlinkat(&self.fd, name, UnlinkatFlags::NoRemoveDir) {
            Ok(()) | Err(nix::errno::Errno::ENOENT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Changes the owner of the directory itself.
    pub(crate) fn give(&self, owner: &Owner) -> io::Result<()> {
        owner.give(&self.fd)
    }
}

/// The cluster user and group, if they exist. They own the files that other cluster programs use.
#[derive(Default)]
pub(crate) struct Owner(Option<(Uid, Gid)>);

impl Owner {
    pub(crate) fn look_up() -> Owner {
        let user = User::from_name("hacluster").ok().flatten();
        let group = Group::from_name("haclient").ok().flatten();
        Owner(user.zip(group).map(|(user, group)| (user.uid, group.gid)))
    }

    /// Changes the owner of an open file.
    pub(crate) fn give(&self, file: impl AsFd) -> io::Result<()> {
        match self.0 {
            Some((user, group)) => Ok(fchown(file, Some(user), Some(group))?),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn symlink_in_place_of_a_file_or_directory_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let victim = dir.path().join("victim");
        fs::write(&victim, "untouched").unwrap();
        let inside = dir.path().join("inside");
        fs::create_dir(&inside).unwrap();
        symlink(&victim, inside.join("file")).unwrap();
        let directory = Directory::open(&inside).unwrap();
        directory.create("file").unwrap().write_all(b"new").unwrap();
        assert_eq!(fs::read_to_string(&victim).unwrap(), "untouched");
        assert_eq!(fs::read_to_string(inside.join("file")).unwrap(), "new");
        symlink(&inside, dir.path().join("link")).unwrap();
        assert!(Directory::open(&dir.path().join("link")).is_err());
    }
}
