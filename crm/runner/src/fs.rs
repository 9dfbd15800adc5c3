//! File operations that several kinds of state share.

use std::io;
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
    common_fs::overflow::replace(path, temporary, &serde_json::to_vec(value)?, 0o600)
}
