//! Access to files that the server's user controls.
//!
//! Any of them may be a FIFO, huge, or a link to something that only root can read. An action that blocked on
//! one would get the node fenced.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use common_fs::shortage;
use nix::errno::Errno;
use nix::unistd::geteuid;

use crate::account::User;

const BYTES_MAX: u64 = 4 << 20;

/// Opens a regular file, without blocking on anything else.
pub(super) fn open(path: &Path) -> io::Result<File> {
    let file = shortage::outlast(|| {
        match File::options().read(true).custom_flags(libc::O_NONBLOCK | libc::O_NOCTTY).open(path)
        {
            // The user holds a lease on the file, which must not be waited out like a shortage.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(io::Error::other(error)),
            opened => opened,
        }
    })?;
    if !file.metadata()?.is_file() {
        return Err(io::Error::other(format!(
            "{} is not a regular file: remove it",
            path.display()
        )));
    }
    Ok(file)
}

/// Reads a small regular file.
pub(super) fn read(path: &Path) -> io::Result<Vec<u8>> {
    // Most files fit, and are then read in one call.
    let mut bytes = Vec::with_capacity(8192);
    open(path)?.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(io::Error::other(format!(
            "{} is larger than {} MiB",
            path.display(),
            BYTES_MAX >> 20
        )));
    }
    Ok(bytes)
}

pub(super) fn read_text(path: &Path) -> io::Result<String> {
    String::from_utf8(read(path)?).map_err(io::Error::other)
}

/// Runs `work` with the user's access to files, including other processes' entries in `/proc`.
///
/// The real user stays root, so that the user cannot stop this process. Hence `work` must not run programs.
pub(super) fn as_user<T: Send>(user: &User, work: impl FnOnce() -> T + Send) -> io::Result<T> {
    if !geteuid().is_root() {
        return Ok(work());
    }
    let groups: Vec<libc::gid_t> = user.groups.iter().map(|group| group.as_raw()).collect();

    let mut work = Some(work);
    let mut unprivileged = || -> io::Result<T> {
        // SAFETY: the only pointer is to `groups`, with its length. The C library's functions would change
        // all threads.
        unsafe {
            Errno::result(libc::syscall(libc::SYS_setgroups, groups.len(), groups.as_ptr()))?;
            Errno::result(libc::syscall(libc::SYS_setresgid, -1, user.gid.as_raw(), -1))?;
            Errno::result(libc::syscall(libc::SYS_setresuid, -1, user.uid.as_raw(), -1))?;
        }
        Ok(work.take().expect("no attempt follows the one that works")())
    };
    shortage::outlast(|| {
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().spawn_scoped(scope, &mut unprivileged)?;
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_small_regular_files_are_read() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        nix::unistd::mkfifo(&path("fifo"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        File::create(path("huge")).unwrap().set_len(1 << 36).unwrap();

        assert!(read(&path("fifo")).unwrap_err().to_string().contains("not a regular file"));
        assert!(read(&path("huge")).unwrap_err().to_string().contains("larger than 4 MiB"));
    }

    #[test]
    #[ignore = "needs root"]
    fn files_of_root_are_not_read_for_the_user() {
        let private = tempfile::NamedTempFile::new().unwrap();
        let nobody = crate::account::look_up("nobody").unwrap().unwrap();

        let refused = as_user(&nobody, || read(private.path())).unwrap().unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::PermissionDenied);
        assert!(read(private.path()).is_ok());
    }
}
