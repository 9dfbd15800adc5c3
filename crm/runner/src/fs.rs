//! File operations that several kinds of state share.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use serde::Serialize;

/// Records hold parts of the CIB, and have its limit.
const RECORD_BYTES_MAX: u64 = 256 << 20;

/// Turns the error of a missing file into `None`.
pub fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Reads a file of the run directory.
pub fn read_record(path: &Path) -> io::Result<Vec<u8>> {
    common_fs::bounded::read(path, RECORD_BYTES_MAX)
}

/// Atomically replaces `path` by an owner-only JSON file, without fsync.
pub fn replace_json(path: &Path, temporary: &Path, value: &impl Serialize) -> io::Result<()> {
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(0o600);
    options.open(temporary)?.write_all(&serde_json::to_vec(value)?)?;
    common_fs::volatile::rename(temporary, path)
}
