//! Reads the files of an import: the file itself, `.env` and those of `env_file`.

use std::path::Path;

/// The largest file that is read, in bytes.
const FILE_MAX: u64 = 4 << 20;

/// The text of a file, with LF line ends; `-` is standard input.
pub(super) fn read(path: &Path) -> anyhow::Result<String> {
    Ok(match path == Path::new("-") {
        true => text_files::read_from("standard input", std::io::stdin(), FILE_MAX)?,
        false => text_files::read_at_most(path, FILE_MAX)?,
    })
}
