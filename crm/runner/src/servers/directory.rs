//! An open directory, in which no symbolic link is followed.
//!
//! A server's own user may be able to write to its files. With plain paths, it could replace a directory by a link at
//! the right moment, and have root read or write anywhere.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

pub(super) struct Directory(File);

impl Directory {
    /// For the parent of a named path, which the user has chosen together with its links.
    pub(super) fn open(path: &Path) -> io::Result<Directory> {
        File::options().read(true).custom_flags(libc::O_DIRECTORY).open(path).map(Directory)
    }

    pub(super) fn child(&self, name: &str) -> io::Result<Directory> {
        self.open_child(name, libc::O_DIRECTORY).map(Directory)
    }

    /// A named pipe in its place does not block.
    pub(super) fn file(&self, name: &str) -> io::Result<File> {
        self.open_child(name, libc::O_NONBLOCK)
    }

    fn open_child(&self, name: &str, flags: i32) -> io::Result<File> {
        File::options().read(true).custom_flags(flags | libc::O_NOFOLLOW).open(self.path_of(name))
    }

    /// A path for calls that do not follow a link in its last component. It is valid while `self` exists.
    pub(super) fn path_of(&self, name: &str) -> PathBuf {
        PathBuf::from(format!("/proc/self/fd/{}/{name}", self.0.as_raw_fd()))
    }

    pub(super) fn as_file(&self) -> &File {
        &self.0
    }
}
