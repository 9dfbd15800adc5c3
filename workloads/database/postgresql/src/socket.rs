//! Lets the server start although the file system of its socket, usually `/run`, is full.
//!
//! PostgreSQL writes a lock file beside its socket. A symbolic link takes no space, so the server then gets its socket
//! in the instance's own directory, and a link leads there. Only root and the server's user can follow it.

use std::os::unix::net::UnixStream;
use std::path::Path;
use std::{fs, io};

use nix::sys::statvfs::statvfs;

use crate::config::Config;

/// With less room, another program may take the rest before the server has written its lock file.
const ROOM_MIN: u64 = 64 << 10;

/// Decides where the next server has its socket. Returns whether that is not the configured directory.
pub(super) fn place(config: &Config) -> io::Result<bool> {
    let socket = config.socket();
    // Another server has this port, and the start will report that.
    if UnixStream::connect(&socket).is_ok() {
        return Ok(is_diverted(config));
    }

    let space = statvfs(&config.socket_dir);
    let is_full = space.is_ok_and(|space| {
        space.blocks() > 0 && space.blocks_available() * space.fragment_size() < ROOM_MIN
    });
    if is_full || is_diverted(config) {
        // There may be no earlier socket.
        let _ = fs::remove_file(&socket);
    }
    if is_full {
        let name = socket.file_name().unwrap_or_default();
        std::os::unix::fs::symlink(config.place.home.join(name), &socket)?;
    }
    Ok(is_full)
}

fn is_diverted(config: &Config) -> bool {
    fs::read_link(config.socket()).is_ok_and(|target| target.starts_with(&config.place.home))
}

/// The value of `unix_socket_directories`.
pub(super) fn directory(config: &Config) -> &Path {
    if is_diverted(config) { &config.place.home } else { &config.socket_dir }
}
