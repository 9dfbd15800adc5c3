//! The on-disk CIB format: `cib.xml`, `cib.xml.sig` and `cib.journal`.

use std::sync::Arc;

use cib_xml::{Doc, Kind, NodeId, Style, digest};

use crate::journal::{self, NOT_STORED};
pub use crate::journal::{Change, ReplayResult, Tail};
use crate::provenance::{Ancestry, Integrity, Provenance};
use crate::version::{Standing, Term, Version};

/// A write request.
#[derive(Clone, Debug)]
pub enum Save {
    /// Write the whole CIB to `cib.xml` and empty the journal. Always a daemon's first write.
    Whole(Arc<Doc>),
    /// Append the changes since the last write to the journal.
    Changes(Vec<Change>),
}

/// The file contents for one configuration state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Files {
    /// The content of `cib.xml`.
    pub xml: Vec<u8>,
    /// The content of `cib.xml.sig`: the digest that [`from_bytes`] verifies.
    pub sig: Vec<u8>,
}

/// Why the files do not contain a CIB.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiskError {
    #[error("the file is not UTF-8 text")]
    NotText,
    #[error("the file is not XML: {0}")]
    NotXml(#[from] cib_xml::ParseError),
    /// Valid XML, but not a CIB.
    #[error("the file's root element is <{0}>, not <cib>")]
    NotCib(String),
    /// Damaged, or changed by something other than the cluster.
    #[error(
        "the file was changed since the cluster wrote it: its digest is {found}, not {expected}"
    )]
    Digest {
        /// The digest in the `.sig` file.
        expected: String,
        /// The digest of the content.
        found: String,
    },
}

/// Prefix of the comment that records the term in which a CIB was stored.
const TERM: &str = " quorate term ";

/// A copy of `doc` in stored form: without the status, which is rebuilt, and with `num_updates` 0. The
/// standing is stored in a comment, which other programs ignore.
pub(crate) fn snapshot(doc: &Doc, standing: Standing, provenance: &Provenance) -> Doc {
    let mut out = Doc::new(doc.root().name());
    let root = out.root_id();
    for (name, value) in doc.root().attrs() {
        out.set_attr(root, name, if name == "num_updates" { "0" } else { value });
    }
    for child in doc.root().all_children().filter(|c| c.name() != NOT_STORED) {
        out.append_copy(root, child);
    }
    note_standing(&mut out, standing, Some(provenance));
    out
}

fn note_standing(doc: &mut Doc, standing: Standing, provenance: Option<&Provenance>) {
    let Standing { term: Term { generation, view }, committed, reserved } = standing;
    let Version { admin_epoch, epoch, .. } = committed;
    let reserved = if reserved == 0 { String::new() } else { format!("{reserved} ") };
    let mut text = format!("{TERM}{view} {admin_epoch} {epoch} {generation} {reserved}");
    if let Some(provenance) = provenance {
        // This is a single word that is not a number, so earlier releases skip it.
        text += &serde_json::to_string(provenance).expect("names and numbers are always JSON");
        text.push(' ');
    }
    doc.append_comment(doc.root_id(), &text);
}

/// Removes and returns a stored document's standing. Missing values are derived from its version. Only the
/// last such comment counts; earlier ones came from a file that a user loaded, and journal positions include
/// them.
fn take_standing(doc: &mut Doc) -> (Standing, Option<Provenance>) {
    let mut provenance = None;
    let committed = Version { num_updates: 0, ..Version::of(doc) };
    let mut found = Standing { term: Term::default(), committed, reserved: 0 };
    let comments = doc.root().all_children().filter(|c| c.kind() == Kind::Comment);
    let last: Option<NodeId> =
        comments.filter(|c| c.text().starts_with(TERM)).last().map(|c| c.id());
    if let Some(id) = last {
        let said = doc.node(id).text()[TERM.len()..].split_whitespace();
        provenance = said.clone().last().and_then(|word| serde_json::from_str(word).ok());
        let numbers: Vec<u64> = said.filter_map(|n| n.parse().ok()).collect();
        // Earlier releases have no generations.
        if let [view, admin_epoch, epoch, ref rest @ ..] = numbers[..] {
            let [generation, reserved] = [0, 1].map(|at| rest.get(at).copied().unwrap_or(0));
            let committed = Version { admin_epoch, epoch, num_updates: 0 };
            found = Standing { term: Term { generation, view }, committed, reserved };
        }
        doc.detach(id);
    }
    (found, provenance)
}

/// Like [`take_standing`], and derives the provenance of a CIB that was stored without one.
pub(crate) fn take_metadata(doc: &mut Doc) -> (Standing, Provenance) {
    let (standing, stored) = take_standing(doc);
    if let Some(provenance) = stored {
        return (standing, provenance);
    }

    let mut provenance = Provenance::default();
    let content = config_digest(doc);
    if content != config_digest(&crate::empty_cib()) {
        provenance.integrity = Integrity::Complete;
        provenance.ancestry = Ancestry::unknown(standing.term, Version::of(doc), &content);
    }
    (standing, provenance)
}

pub(crate) fn config_digest(doc: &Doc) -> String {
    doc.root().child("configuration").map(digest::v2).unwrap_or_default()
}

/// Records in a stored CIB that its node once had a later one. Write the result to `cib.xml` before the
/// damaged files are removed, or the node would trust this CIB after its next start.
pub fn mark_damaged(stored: &mut Doc) {
    let (standing, mut provenance) = take_metadata(stored);
    provenance.integrity = Integrity::Damaged;
    note_standing(stored, standing, Some(&provenance));
}

/// The files for a snapshot.
pub fn to_bytes(snapshot: &Doc) -> Files {
    Files {
        xml: snapshot.root().to_xml(Style::Pretty).into_bytes(),
        sig: digest::on_disk(snapshot.root()).into_bytes(),
    }
}

/// Reads the output of [`to_bytes`] or of Pacemaker. Without `sig` the content is accepted as it
/// is. A missing status section is added.
///
/// # Errors
/// If it is not a CIB, or not the one that `sig` was made for.
pub fn from_bytes(xml: &[u8], sig: Option<&[u8]>) -> Result<Doc, DiskError> {
    Ok(recover(xml, sig.unwrap_or_default(), &[])?.cib())
}

/// The contents of `cib.xml.sig` while a `cib.xml` with digest `former` is being replaced: the new and old
/// digests, one per line, so that a crash never leaves a file without a matching digest.
pub fn sign(new: &Files, former: Option<&str>) -> Vec<u8> {
    let mut digests = new.sig.clone();
    if let Some(former) = former {
        digests.push(b'\n');
        digests.extend_from_slice(former.as_bytes());
    }
    digests
}

/// A CIB that was read from files.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// The CIB in stored form; see `snapshot`.
    pub stored: Doc,
    /// The digest of `cib.xml`.
    pub digest: String,
    /// The result of replaying the journal.
    pub journal: ReplayResult,
    /// Whether changes may be missing that were reported as stored; see [`mark_damaged`].
    pub is_damaged: bool,
}

impl Recovered {
    /// The CIB that a daemon starts with.
    pub fn cib(self) -> Doc {
        let mut doc = self.stored;
        if doc.root().child(NOT_STORED).is_none() {
            let root = doc.root_id();
            doc.append_element(root, NOT_STORED);
        }
        doc
    }
}

/// Reads `cib.xml` if a digest in `cib.xml.sig` matches, and replays its journal. A file without digests was
/// installed by an operator and is accepted as it is.
///
/// # Errors
/// If `cib.xml` is not a CIB or matches none of the digests.
pub fn recover(xml: &[u8], sig: &[u8], journal: &[u8]) -> Result<Recovered, DiskError> {
    let text = std::str::from_utf8(xml).map_err(|_| DiskError::NotText)?;
    let mut doc = Doc::parse(text)?;
    if doc.root().name() != "cib" {
        return Err(DiskError::NotCib(doc.root().name().to_string()));
    }
    let digest = digest::on_disk(doc.root());
    let signed = String::from_utf8_lossy(sig).to_ascii_lowercase();
    let (own, other): (Vec<String>, Vec<String>) =
        signed.split_whitespace().map(str::to_owned).partition(|signed| *signed == digest);
    if own.is_empty() && !sig.is_empty() {
        let expected = other.into_iter().next().unwrap_or_default();
        return Err(DiskError::Digest { expected, found: digest });
    }
    let mut found = ReplayResult::Nothing;
    if !journal.is_empty() {
        let (standing, mut provenance) = take_standing(&mut doc);
        let (in_journal, last) =
            journal::replay(&mut doc, &mut provenance, &digest, &other, journal);
        note_standing(&mut doc, last.map_or(standing, |last| last.standing), provenance.as_ref());
        found = in_journal;
    }

    let is_damaged = match found {
        ReplayResult::Changes { lost: true, .. } => true,
        // A file without digests is an operator's replacement for the journal's CIB.
        ReplayResult::Foreign => !sig.is_empty(),
        _ => journal::has_overwritten_end(journal),
    };
    Ok(Recovered { stored: doc, digest, journal: found, is_damaged })
}
