//! XML input of tools.

use std::io::{BufRead, BufReader, Read};
use std::path::Path;

use bzip2::read::BzDecoder;
use cib_xml::Doc;

use crate::error::ToolError;
use crate::exit;

/// Maximum file size, also after decompression: a small compressed file can expand to any size.
pub const FILE_MAX: u64 = 128 << 20;

/// Reads a file, decompressing bzip2, which scheduler inputs use.
///
/// # Errors
/// If the file cannot be read.
pub fn read_file(path: &Path) -> Result<String, common_fs::Error> {
    let name = path.display().to_string();
    let mut file = BufReader::new(common_fs::open(path, FILE_MAX)?);
    // If this fails, the read below fails too.
    match file.fill_buf().is_ok_and(|start| start.starts_with(b"BZh")) {
        true => read_from(&name, BzDecoder::new(file)),
        false => read_from(&name, file),
    }
}

fn read_from(name: &str, input: impl Read) -> Result<String, common_fs::Error> {
    let text = common_fs::read_from(name, input, FILE_MAX)?;
    if let Err(reason) = crate::complexity::check_cib(&text) {
        let cause = std::io::Error::other(reason).into();
        return Err(common_fs::Error { name: name.to_owned(), cause });
    }
    Ok(text)
}

/// As [`read_file`]; `-` is standard input.
///
/// # Errors
/// If it cannot be read.
pub fn read(path: &Path) -> Result<String, common_fs::Error> {
    match path.as_os_str() == "-" {
        true => read_from("standard input", std::io::stdin()),
        false => read_file(path),
    }
}

/// As [`read`], with the message and the exit status of Pacemaker's tools.
///
/// # Errors
/// If it cannot be read.
pub fn read_text(path: &str) -> Result<String, ToolError> {
    read(Path::new(path)).map_err(|error| {
        let reason = match error.is_missing() {
            true => "No such file or directory".to_owned(),
            false => error.cause.to_string(),
        };
        ToolError::new(exit::NOINPUT, format!("Couldn't read {path}: {reason}"))
    })
}

/// Normalizes XML from the command line as if it were read from a file.
///
/// # Errors
/// If it has a DOCTYPE that cannot be stripped.
pub fn argument(text: &str) -> Result<String, ToolError> {
    common_text::without_doctype(text.trim_start_matches('\u{feff}').to_owned())
        .map_err(|e| ToolError::new(exit::DATAERR, format!("Couldn't parse input XML: {e}")))
}

/// Parses `text` as XML.
///
/// # Errors
/// If `text` is not well-formed.
pub fn parse(text: &str, what: &str) -> Result<Doc, ToolError> {
    Doc::parse(text)
        .map_err(|e| ToolError::new(exit::DATAERR, format!("Couldn't parse {what}: {e}")))
}

/// Adds an empty status to a CIB that has none: files often contain only the configuration.
pub fn complete(doc: &mut Doc) {
    let root = doc.root();
    if root.name() == "cib" && root.child("status").is_none() {
        let root = root.id();
        doc.append_element(root, "status");
    }
}
