//! Reads the files of an import: the file itself, `.env` and those of `env_file`.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, ensure};

/// The largest file that is read, in bytes.
const FILE_MAX: u64 = 4 << 20;

/// The text of a file, with LF line ends; `-` is standard input.
pub(super) fn read(path: &Path) -> anyhow::Result<String> {
    let shown = path.display();
    let input: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(std::io::stdin()),
        false => Box::new(File::open(path).with_context(|| format!("cannot read {shown}"))?),
    };
    let mut bytes = Vec::new();
    input
        .take(FILE_MAX + 1)
        .read_to_end(&mut bytes)
        .with_context(|| format!("cannot read {shown}"))?;
    ensure!(bytes.len() as u64 <= FILE_MAX, "{shown} is larger than {} MiB", FILE_MAX >> 20);
    let text = String::from_utf8(bytes).with_context(|| format!("cannot read {shown}"))?;
    Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n"))
}
