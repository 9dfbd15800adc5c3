//! The contents of `cib.journal`: what has changed since `cib.xml` was written.
//!
//! Writing the whole CIB for each change would cost far more than the change itself, so changes are
//! appended to this file, and `cib.xml` follows when there is time. The first line is the digest of
//! the `cib.xml` that the changes continue, as in `cib.xml.sig`. Each further line is a change: a
//! digest and JSON. The digest covers the line and the digest before it, so a line counts only
//! behind exactly those that it was written behind, whatever a crash or an earlier journal has left
//! in the file.

use cib_xml::{Doc, Edit, digest};
use serde::{Deserialize, Serialize};

use crate::version::Standing;

/// The section that is not stored.
pub(crate) const NOT_STORED: &str = "status";

/// One change, or the beginning of a term.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The standing of the CIB after this change.
    #[serde(flatten)]
    pub(crate) standing: Standing,
    /// The attributes of the root, and what has changed in the configuration.
    edits: Vec<Edit>,
}

impl Change {
    /// The change that has led to `doc`; `edits` are all but the root's attributes.
    pub(crate) fn new(doc: &Doc, standing: Standing, edits: Vec<Edit>) -> Change {
        let mut attributes = cib_xml::attributes(doc, doc.root_id());
        for (name, value) in &mut attributes {
            if name == "num_updates" {
                "0".clone_into(value);
            }
        }
        let root = Edit { at: Vec::new(), attributes: Some(attributes), children: None };
        Change { standing, edits: std::iter::once(root).chain(edits).collect() }
    }

    /// About how many bytes it has in the file.
    pub(crate) fn size(&self) -> usize {
        let size = |edit: &Edit| {
            let attributes = edit.attributes.iter().flatten();
            let attributes: usize = attributes.map(|(name, value)| name.len() + value.len()).sum();
            50 + attributes + edit.children.as_ref().map_or(0, |children| children.added.len())
        };
        self.edits.iter().map(size).sum()
    }
}

/// The end of a journal, where the next change belongs.
#[derive(Clone, Debug)]
pub struct Tail {
    digest: String,
    is_empty: bool,
}

impl Tail {
    /// An empty journal that continues the `cib.xml` with this digest.
    pub fn new(digest: &str) -> Tail {
        Tail { digest: digest.to_owned(), is_empty: true }
    }

    /// The lines for further changes.
    pub fn append(&mut self, changes: &[Change]) -> Vec<u8> {
        let mut lines = String::new();
        if std::mem::take(&mut self.is_empty) {
            lines = format!("{}\n", self.digest);
        }
        for change in changes {
            let json = serde_json::to_string(change).expect("names and numbers are always JSON");
            self.digest = sign(&self.digest, &json);
            lines.extend([&self.digest, " ", &json, "\n"]);
        }
        lines.into_bytes()
    }
}

fn sign(before: &str, json: &str) -> String {
    digest::md5_hex(&[before.as_bytes(), json.as_bytes()].concat())
}

/// What a journal holds for a CIB.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Found {
    /// Nothing: there is none, or `cib.xml` contains all of it.
    #[default]
    Nothing,
    /// It continues the CIB.
    Changes {
        /// How many changes have been made again.
        made: usize,
        /// The number of bytes after them that are not whole changes. Usually a crash has
        /// interrupted a write, and nobody was told that it was done.
        unreadable: usize,
        /// Whether those include a whole line, which no interrupted write leaves behind.
        lost: bool,
    },
    /// It continues another CIB.
    Foreign,
}

/// Makes the changes in `journal` to `doc`, which was read from a `cib.xml` with the digest `of`;
/// `earlier` are the digests of files that it has replaced. Returns the last change.
pub(crate) fn replay(
    doc: &mut Doc,
    of: &str,
    earlier: &[String],
    journal: &[u8],
) -> (Found, Option<Change>) {
    let mut lines = journal.split_inclusive(|byte| *byte == b'\n');
    // Without a whole first line, a crash came when the journal was begun.
    let Some(continued) = lines.next().and_then(|line| line.strip_suffix(b"\n")) else {
        return (Found::Nothing, None);
    };
    if continued != of.as_bytes() {
        // A crash came after `cib.xml` was replaced and before the journal was emptied.
        let is_included = earlier.iter().any(|digest| digest.as_bytes() == continued);
        return (if is_included { Found::Nothing } else { Found::Foreign }, None);
    }
    let (mut digest, mut last) = (of.to_owned(), None);
    let (mut made, mut read) = (0, of.len() + 1);
    for line in lines {
        let Some((signed, change)) = change(&digest, line) else { break };
        if doc.edit(&change.edits, NOT_STORED).is_err() {
            break;
        }
        (digest, last) = (signed, Some(change));
        made += 1;
        read += line.len();
    }
    let rest = &journal[read..];
    (Found::Changes { made, unreadable: rest.len(), lost: rest.contains(&b'\n') }, last)
}

/// Reads a line, and its digest, if it belongs behind the one with the digest `before`.
fn change(before: &str, line: &[u8]) -> Option<(String, Change)> {
    let line = std::str::from_utf8(line.strip_suffix(b"\n")?).ok()?;
    let (digest, json) = line.split_once(' ')?;
    let signed = sign(before, json);
    let change = serde_json::from_str(json).ok().filter(|_| digest == signed)?;
    Some((signed, change))
}
