//! The format of `cib.journal`, a write-ahead log of the changes since `cib.xml` was written.
//!
//! Rewriting the whole CIB for each change would cost far more than the change itself, so changes are
//! appended here and `cib.xml` is rewritten later. The first line is the digest of the base `cib.xml`, as in
//! `cib.xml.sig`. Each further line is one change: a digest and JSON. The digests form a hash chain, so a
//! line is valid only after its exact predecessors, regardless of data left by a crash or an earlier journal.

use cib_xml::{Doc, Edit, digest};
use serde::{Deserialize, Serialize};

use crate::provenance::{ChangeId, Provenance};
use crate::version::Standing;

/// The section that is not stored.
pub(crate) const NOT_STORED: &str = "status";

/// One change, or the start of a term.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The standing of the CIB after this change.
    #[serde(flatten)]
    pub(crate) standing: Standing,
    /// The parts of the [`Provenance`] that change with every write. The others are only in `cib.xml`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    latest: Option<ChangeId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) acknowledged: Option<ChangeId>,
    /// The root attributes and the configuration changes.
    edits: Vec<Edit>,
}

impl Change {
    /// The change that produced `doc`. `edits` excludes the root attributes.
    pub(crate) fn new(
        doc: &Doc,
        standing: Standing,
        provenance: &Provenance,
        edits: Vec<Edit>,
    ) -> Change {
        let mut attributes = cib_xml::attributes(doc, doc.root_id());
        for (name, value) in &mut attributes {
            if name == "num_updates" {
                "0".clone_into(value);
            }
        }
        let root = Edit { at: Vec::new(), attributes: Some(attributes), children: None };
        Change {
            standing,
            latest: provenance.ancestry.latest(),
            acknowledged: provenance.acknowledged,
            edits: std::iter::once(root).chain(edits).collect(),
        }
    }

    /// Approximate size in the file, in bytes.
    pub(crate) fn size(&self) -> usize {
        let size = |edit: &Edit| {
            let attributes = edit.attributes.iter().flatten();
            let attributes: usize = attributes.map(|(name, value)| name.len() + value.len()).sum();
            50 + attributes + edit.children.as_ref().map_or(0, |children| children.added.len())
        };
        self.edits.iter().map(size).sum()
    }
}

/// The append position of a journal.
#[derive(Clone, Debug)]
pub struct Tail {
    digest: String,
    is_empty: bool,
}

impl Tail {
    /// An empty journal based on the `cib.xml` with this digest.
    pub fn new(digest: &str) -> Tail {
        Tail { digest: digest.to_owned(), is_empty: true }
    }

    /// Encodes the lines for further changes.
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

/// The result of replaying a journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ReplayResult {
    /// There is no journal, or `cib.xml` already contains all of it.
    #[default]
    Nothing,
    /// The journal belongs to this CIB.
    Changes {
        /// Number of changes replayed.
        made: usize,
        /// Trailing bytes that are not complete changes, usually from an unacknowledged write interrupted by
        /// a crash.
        unreadable: usize,
        /// Whether those bytes include a complete line, which a torn write cannot explain.
        lost: bool,
    },
    /// The journal belongs to another CIB.
    Foreign,
}

/// Replays `journal` onto `doc`, which was read from a `cib.xml` with digest `of`. `earlier` lists the
/// digests of the files it replaced. Returns the last change.
pub(crate) fn replay(
    doc: &mut Doc,
    provenance: &mut Option<Provenance>,
    of: &str,
    earlier: &[String],
    journal: &[u8],
) -> (ReplayResult, Option<Change>) {
    let mut lines = journal.split_inclusive(|byte| *byte == b'\n');
    // An incomplete first line means a crash while the journal was being created.
    let Some(continued) = lines.next().and_then(|line| line.strip_suffix(b"\n")) else {
        return (ReplayResult::Nothing, None);
    };
    if continued != of.as_bytes() {
        // A crash occurred between replacing `cib.xml` and emptying the journal.
        let is_included = earlier.iter().any(|digest| digest.as_bytes() == continued);
        return (if is_included { ReplayResult::Nothing } else { ReplayResult::Foreign }, None);
    }
    let (mut digest, mut last) = (of.to_owned(), None);
    let (mut made, mut read) = (0, of.len() + 1);
    for line in lines {
        let Some((signed, change)) = change(&digest, line) else { break };
        if doc.edit(&change.edits, NOT_STORED).is_err() {
            break;
        }
        if let (Some(provenance), Some(latest)) = (provenance.as_mut(), change.latest) {
            provenance.ancestry.record(latest);
            provenance.acknowledged = change.acknowledged;
        }
        (digest, last) = (signed, Some(change));
        made += 1;
        read += line.len();
    }
    let rest = &journal[read..];
    (ReplayResult::Changes { made, unreadable: rest.len(), lost: rest.contains(&b'\n') }, last)
}

/// Whether the bytes after the last line break are more than the beginning of a line. A power cut normally
/// leaves only that, so anything else may have overwritten changes that were reported as stored.
pub(crate) fn has_overwritten_end(journal: &[u8]) -> bool {
    let end = journal.rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
    let mut parts = end.splitn(2, |byte| *byte == b' ');
    let digest = parts.next().unwrap_or_default();
    let json = parts.next().unwrap_or_default();

    let parsed = serde_json::from_slice::<serde::de::IgnoredAny>(json);
    !digest.iter().all(u8::is_ascii_hexdigit) || parsed.is_err_and(|error| !error.is_eof())
}

/// Parses a line and returns its digest, if it chains to the digest `before`.
fn change(before: &str, line: &[u8]) -> Option<(String, Change)> {
    let line = std::str::from_utf8(line.strip_suffix(b"\n")?).ok()?;
    let (digest, json) = line.split_once(' ')?;
    let signed = sign(before, json);
    let change = serde_json::from_str(json).ok().filter(|_| digest == signed)?;
    Some((signed, change))
}
