//! Files in the server's state directory.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use common_fs::durable::{self, Access};

/// Replaces a file durably. It gets its directory's owner, because root may write on the server's behalf.
/// The directory is first marked with this release's format.
pub(crate) fn write(path: &Path, mode: u32, text: &str) -> io::Result<()> {
    let directory = path.parent().unwrap_or(Path::new("."));
    durable::create_directories(directory, 0o700)?;
    common_fs::format::WEB.claim(directory).map_err(io::Error::other)?;

    let owner = directory.metadata()?;
    let access = if owner.uid() == nix::unistd::geteuid().as_raw() {
        Access::Mode(mode)
    } else {
        Access::Owned { mode, uid: owner.uid(), gid: owner.gid() }
    };
    durable::replace(path, text, access)
}
