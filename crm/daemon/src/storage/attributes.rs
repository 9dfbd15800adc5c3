//! Stores the node's transient attributes in the runtime directory, for recovery after a daemon crash.
//!
//! The file is readable only by root, and is not fsynced: a power failure clears the attributes anyway.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crm_attributes::Update;
use crm_runner::fs::replace_json;
use crm_runner::procfs::boot_id;
use serde::{Deserialize, Serialize};
use tracing::warn;

#[derive(Serialize, Deserialize)]
struct Record {
    /// Identifies the boot of the host, in case the directory survives a reboot.
    host: String,
    attributes: Vec<Update>,
}

pub(crate) struct AttributeFile {
    path: PathBuf,
    kept: Record,
}

impl AttributeFile {
    /// Opens the file, and returns the previous daemon's attributes if it crashed.
    ///
    /// # Errors
    /// If the boot of the host cannot be identified.
    pub(crate) fn open(directory: &Path, follows_crash: bool) -> io::Result<(Self, Vec<Update>)> {
        let (path, host) = (directory.join("attributes.json"), boot_id()?);
        let read = || -> io::Result<Record> {
            Ok(serde_json::from_slice(&crm_runner::fs::read_record(&path)?)?)
        };
        let attributes = match read() {
            Ok(record) if follows_crash && record.host == host => record.attributes,
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                warn!(
                    "ignoring {}: {error}; agents must set their attributes again",
                    path.display()
                );
                Vec::new()
            }
            _ => Vec::new(),
        };
        if attributes.is_empty() {
            let _ = fs::remove_file(&path);
        }
        let kept = Record { host, attributes: attributes.clone() };
        Ok((AttributeFile { path, kept }, attributes))
    }

    /// Replaces the file. If that fails it is removed: outdated values are worse than none.
    pub(crate) fn keep(&mut self, attributes: Vec<Update>) {
        if attributes == self.kept.attributes {
            return;
        }
        self.kept.attributes = attributes;
        if let Err(error) = replace_json(&self.path, &self.path.with_extension("new"), &self.kept)
            && fs::remove_file(&self.path).is_ok()
        {
            let path = self.path.display();
            warn!("cannot write {path}: {error}; a daemon crash would lose the node's attributes");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_restored_only_after_a_crash() {
        let directory = tempfile::tempdir().unwrap();
        let open = |follows_crash| AttributeFile::open(directory.path(), follows_crash).unwrap();
        let attributes = vec![Update::set("n1", "pingd", "100")];
        open(false).0.keep(attributes.clone());
        assert_eq!(open(true).1, attributes);
        assert_eq!(open(true).1, attributes, "after a second crash as well");
        assert_eq!(open(false).1, []);
        assert_eq!(open(true).1, [], "the orderly restart has dropped them");
        fs::write(directory.path().join("attributes.json"), "{").unwrap();
        assert_eq!(open(true).1, []);
    }
}
