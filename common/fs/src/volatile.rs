//! Writes that a power cut may undo: files in `/run`, `/proc` and temporary directories, and program output.
//! Everything else uses [`crate::durable`].

#![allow(clippy::disallowed_methods, reason = "the permitted wrappers")]

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Writes a file in place. It may be a device or a pipe.
pub fn write(path: impl AsRef<Path>, content: impl AsRef<[u8]>) -> io::Result<()> {
    fs::write(path, content)
}

/// Creates or truncates a file.
pub fn create(path: impl AsRef<Path>) -> io::Result<File> {
    File::create(path)
}

/// Renames a file, and replaces any file of the new name.
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    fs::rename(from, to)
}
