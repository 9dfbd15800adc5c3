//! Reads user-written files. All programs use this module, so they accept the same files (see
//! [`common_text::decode`]), enforce size limits and report the same errors.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use common_text::DecodeError;

/// Maximum size of a settings file, in bytes.
pub const SETTINGS_MAX: u64 = 4 << 20;

/// A file that cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("cannot read {name}: {cause}")]
pub struct Error {
    /// The path, or another display name.
    pub name: String,
    pub cause: Cause,
}

/// Why a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Cause {
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file exceeds this many bytes.
    #[error("the file is larger than {} MiB", .0 >> 20)]
    TooLarge(u64),
    /// The file is not text in a supported encoding.
    #[error(transparent)]
    Encoding(#[from] DecodeError),
}

impl Error {
    /// Whether the file does not exist, which is the only acceptable reason to skip an optional file.
    pub fn is_missing(&self) -> bool {
        let kinds = [io::ErrorKind::NotFound, io::ErrorKind::NotADirectory];
        matches!(&self.cause, Cause::Io(error) if kinds.contains(&error.kind()))
    }

    /// The message, with `remedy` if the file does not exist.
    pub fn or_create(&self, remedy: &str) -> String {
        if self.is_missing() { format!("{self}; {remedy}") } else { self.to_string() }
    }
}

/// The text of a file with settings.
///
/// # Errors
/// If it cannot be read, is larger than [`SETTINGS_MAX`], or is not text.
pub fn read(path: impl AsRef<Path>) -> Result<String, Error> {
    read_at_most(path.as_ref(), SETTINGS_MAX)
}

/// As [`read`]; `None` if the file does not exist.
///
/// # Errors
/// If it exists and cannot be read.
pub fn read_optional(path: impl AsRef<Path>) -> Result<Option<String>, Error> {
    match read(path) {
        Err(error) if error.is_missing() => Ok(None),
        result => result.map(Some),
    }
}

/// As [`read`], with another limit in bytes.
///
/// # Errors
/// As [`read`].
pub fn read_at_most(path: &Path, max: u64) -> Result<String, Error> {
    read_from(&path.display().to_string(), open(path, max)?, max)
}

/// Opens a file, unless it is known to have more than `max` bytes.
///
/// # Errors
/// If it cannot be opened, or is too large.
pub fn open(path: &Path, max: u64) -> Result<File, Error> {
    let open = || -> Result<File, Cause> {
        let file = File::open(path)?;
        if file.metadata()?.len() > max { Err(Cause::TooLarge(max)) } else { Ok(file) }
    };
    open().map_err(|cause| Error { name: path.display().to_string(), cause })
}

/// The text of a stream, which messages call `name`.
///
/// # Errors
/// As [`read`].
pub fn read_from(name: &str, input: impl Read, max: u64) -> Result<String, Error> {
    let text = bytes(input, max).and_then(|bytes| Ok(common_text::decode(bytes)?));
    text.map_err(|cause| Error { name: name.to_owned(), cause })
}

/// The text of another program's file that is only searched or copied into a report, with U+FFFD for bytes
/// that are not UTF-8.
///
/// # Errors
/// If it cannot be read, or is larger than `max` bytes.
pub fn read_lossy(path: impl AsRef<Path>, max: u64) -> Result<String, Error> {
    let path = path.as_ref();
    let failed = |cause| Error { name: path.display().to_string(), cause };
    let bytes = bytes(open(path, max)?, max).map_err(failed)?;
    let lossy = |_| String::from_utf8_lossy(&bytes).into_owned();
    Ok(common_text::decode(bytes.clone()).unwrap_or_else(lossy))
}

/// The bytes to write if `text` is an edited version of the file: see [`common_text::encode_like`].
pub fn encode_for(path: &Path, text: &str) -> Vec<u8> {
    // An unreadable file has nothing to preserve.
    let old = open(path, SETTINGS_MAX).ok().and_then(|file| bytes(file, SETTINGS_MAX).ok());
    common_text::encode_like(&old.unwrap_or_default(), text)
}

fn bytes(input: impl Read, max: u64) -> Result<Vec<u8>, Cause> {
    let mut input = input.take(max);
    let mut bytes = Vec::new();
    input.read_to_end(&mut bytes)?;
    // Probe with a separate buffer, because one more byte could double the vector's capacity.
    match input.into_inner().take(1).read_to_end(&mut Vec::new())? {
        0 => Ok(bytes),
        _ => Err(Cause::TooLarge(max)),
    }
}

/// The text of a file that a user gives to be imported, of at most 4 MiB; `-` is standard input.
///
/// # Errors
/// As [`read`].
pub fn read_input(path: &Path) -> Result<String, Error> {
    const INPUT_MAX: u64 = 4 << 20;

    if path == Path::new("-") {
        return read_from("standard input", std::io::stdin(), INPUT_MAX);
    }
    read_at_most(path, INPUT_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_file_is_optional() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("sbd");
        assert_eq!(read_optional(&path).unwrap(), None);
        assert!(read(&path).unwrap_err().or_create("write it").ends_with("; write it"));
        assert!(read_optional(directory.path()).is_err());
        std::fs::write(&path, b"# B\xfcro\r\nA=b\r\n").unwrap();
        assert_eq!(read_optional(&path).unwrap().unwrap(), "# B\u{fffd}ro\nA=b\n");
        std::fs::write(&path, b"\nA=\xfc").unwrap();
        let error = read_optional(&path).unwrap_err().or_create("write it");
        assert!(
            error.contains("sbd: line 2: the character in column 3") && !error.contains("write it"),
            "{error}"
        );
        assert_eq!(read_lossy(&path, SETTINGS_MAX).unwrap(), "\nA=\u{fffd}");
    }

    #[test]
    fn endless_input_ends_at_the_limit() {
        let error = read_from("the pipe", io::repeat(b'a'), 1 << 20).unwrap_err();
        assert_eq!(error.to_string(), "cannot read the pipe: the file is larger than 1 MiB");
        assert!(read_from("the pipe", io::repeat(b'a').take(1 << 20), 1 << 20).is_ok());
    }
}
