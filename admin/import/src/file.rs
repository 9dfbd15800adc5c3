//! Reads the files of an import: the file itself, `.env` and those of `env_file`.

use std::path::Path;

/// Maximum file size in bytes.
const FILE_MAX: u64 = 4 << 20;

/// Reads a file, normalizing line endings to LF; `-` is standard input.
pub(super) fn read(path: &Path) -> anyhow::Result<String> {
    Ok(match path == Path::new("-") {
        true => common_fs::read_from("standard input", std::io::stdin(), FILE_MAX)?,
        false => common_fs::read_at_most(path, FILE_MAX)?,
    })
}
