//! A simulated disk that models power loss, including torn writes.

mod forgetting;

use std::collections::BTreeMap;
use std::sync::Arc;

use cib_store::Version;
use cib_store::disk::{self, Change, DiskError, Recovered, ReplayResult, Save, Tail};
use cib_xml::Doc;
use crm_api::secret::{self, Place, Secret};
use crm_node::SecretFiles;
use membership_base::Incarnation;

pub use self::forgetting::Forgetting;
use self::forgetting::{Receipts, Snapshot};

/// The disk of a host. It stores documents, which are serialised only when they are read, because
/// most never are.
#[derive(Default)]
pub(crate) struct Disk {
    /// `cib.xml`.
    xml: Option<Arc<Doc>>,
    /// The contents that match `cib.xml.sig`.
    signed: Vec<Arc<Doc>>,
    journal: Journal,
    /// `cib.xml` and its signature before the first write of this daemon.
    backup: Option<(Arc<Doc>, Vec<Arc<Doc>>)>,
    backed_up: bool,
    snapshot: Snapshot,
    pub(crate) receipts: Receipts,
    /// Superseded CIBs with acknowledged changes, by file name.
    pub(crate) kept: BTreeMap<String, Doc>,
    /// The write in progress.
    writing: Option<Save>,
    /// The version of the CIB that was reported as written.
    pub(crate) reported: Version,
    /// Secrets with their timestamps.
    secrets: BTreeMap<Place, (u64, Secret)>,
    /// Whether the disk is full.
    pub(crate) full: bool,
    /// Whether writes hang.
    pub(crate) hangs: bool,
    pub(crate) ring_seq: u64,
    pub(crate) incarnation: Incarnation,
}

/// The changes that fit into the journal of a full disk. They are few, so that runs reach the end of the reserve.
const RESERVED_CHANGES: usize = 3;

/// `cib.journal`.
#[derive(Clone, Default)]
struct Journal {
    /// The CIB that the journal is based on.
    of: Option<Arc<Doc>>,
    changes: Vec<Change>,
    /// A torn write, and a random number that determines how much of it survived.
    torn: Option<(Vec<Change>, u64)>,
    /// A random number that selects a flipped bit.
    flipped: Option<u64>,
}

impl Journal {
    fn bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let Some(of) = &self.of else { return bytes };
        let mut tail = Tail::new(&digest(of));
        if !self.changes.is_empty() {
            bytes = tail.append(&self.changes);
        }
        if let Some(random) = self.flipped.filter(|_| !bytes.is_empty()) {
            let at = usize::try_from(random / 8).unwrap_or(0) % bytes.len();
            bytes[at] ^= 1 << (random % 8);
        }
        if let Some((changes, random)) = &self.torn {
            let lines = tail.append(changes);
            let written = usize::try_from(random / 2).unwrap_or(0) % (lines.len() + 1);
            bytes.extend_from_slice(&lines[..written]);
            // The file may have grown before its content was written.
            if random % 2 == 1 {
                bytes.resize(bytes.len() + lines.len() - written, 0);
            }
        }
        bytes
    }
}

fn digest(doc: &Doc) -> String {
    String::from_utf8_lossy(&disk::to_bytes(doc).sig).into_owned()
}

/// Reads a CIB as the daemon does.
fn read(xml: &Doc, signed: &[Arc<Doc>], journal: &[u8]) -> Result<Recovered, DiskError> {
    let sig = match signed {
        [new, former, ..] => disk::sign(&disk::to_bytes(new), Some(&digest(former))),
        [new] => disk::sign(&disk::to_bytes(new), None),
        [] => Vec::new(),
    };
    disk::recover(&disk::to_bytes(xml).xml, &sig, journal)
}

impl Disk {
    /// Loads the CIB at daemon startup.
    pub(crate) fn load(&mut self) -> Doc {
        self.backed_up = false;
        self.receipts.unwritten.clear();
        let Some(mut found) = self.recover_cib() else { return cib_store::empty_cib() };

        if found.is_damaged {
            disk::mark_damaged(&mut found.stored);
        }
        if found.is_damaged || matches!(found.journal, ReplayResult::Changes { made: 1.., .. }) {
            self.replace(&Arc::new(found.stored.clone()));
        }
        self.journal = Journal::default();
        found.cib()
    }

    /// The CIB that a daemon would find.
    pub(crate) fn stored(&self) -> Doc {
        self.recover_cib().map_or_else(cib_store::empty_cib, Recovered::cib)
    }

    /// Reads the file with its journal. If the file is damaged, reads the backup, or else an empty CIB.
    fn recover_cib(&self) -> Option<Recovered> {
        let journal = self.journal.bytes();
        if let Ok(found) = read(self.xml.as_ref()?, &self.signed, &journal) {
            return Some(found);
        }
        assert_eq!(self.reported, Version::default(), "what was written in order can be read");

        let backup =
            self.backup.as_ref().and_then(|(xml, signed)| read(xml, signed, &journal).ok());
        let found = backup.or_else(|| read(&cib_store::empty_cib(), &[], &[]).ok())?;
        Some(Recovered { is_damaged: true, ..found })
    }

    /// Begins a full or incremental write of the CIB.
    pub(crate) fn begin(&mut self, save: Save) {
        if !std::mem::replace(&mut self.backed_up, true) {
            self.backup = self.xml.clone().map(|xml| (xml, self.signed.clone()));
        }
        self.receipts.writing = std::mem::take(&mut self.receipts.unwritten);
        self.writing = Some(save);
    }

    /// Clears the disk's faults.
    pub(crate) fn recover(&mut self) {
        (self.full, self.hangs) = (false, false);
    }

    /// Completes the write: it is durable, or lost if the disk is full.
    pub(crate) fn complete(&mut self) -> Result<(), String> {
        let Some(save) = self.writing.take() else { return Ok(()) };
        let fits = match &save {
            Save::Changes(changes) => {
                self.journal.changes.len() + changes.len() <= RESERVED_CHANGES
            }
            Save::Whole(_) => false,
        };
        if self.full && !fits {
            if let Save::Changes(changes) = save {
                self.journal.torn = Some((changes, 99));
            }
            self.receipts.unwritten.append(&mut self.receipts.writing);
            return Err("/var/lib/pacemaker/cib: no space left on device".to_owned());
        }

        match save {
            Save::Changes(changes) => {
                assert!(self.journal.torn.is_none(), "a change follows half of another one");
                self.journal.changes.extend(changes);
            }
            Save::Whole(stored) => self.replace(&stored),
        }
        self.receipts.written.append(&mut self.receipts.writing);
        Ok(())
    }

    /// The daemon or the host was lost during a write. `random` determines how far the write got.
    pub(crate) fn interrupt(&mut self, random: u64) {
        let stored = match self.writing.take() {
            Some(Save::Whole(stored)) if !self.full => stored,
            Some(Save::Changes(changes)) => {
                self.journal.torn = Some((changes, random));
                return;
            }
            _ => return,
        };
        // The complete new files are renamed one after the other, then the journal is emptied.
        match random % 4 {
            0 => {}
            1 => self.sign(&stored),
            2 => {
                self.sign(&stored);
                self.xml = Some(stored);
            }
            _ => self.replace(&stored),
        }
    }

    /// The daemon exits cleanly: `cib.xml` must be complete without the journal.
    pub(crate) fn finish(&mut self) {
        // The daemon does not wait for a hung disk, so the write may stop at any point.
        if self.hangs {
            self.interrupt(0);
            return;
        }
        let _ = self.complete();
        if !self.full {
            self.load();
        }
    }

    fn replace(&mut self, stored: &Arc<Doc>) {
        self.sign(stored);
        self.xml = Some(Arc::clone(stored));
        self.journal = Journal { of: Some(Arc::clone(stored)), ..Journal::default() };
    }

    /// A signature also matches the content that is being replaced.
    fn sign(&mut self, stored: &Arc<Doc>) {
        self.signed = std::iter::once(stored).chain(&self.xml).cloned().collect();
    }

    pub(crate) fn secret(&self, place: &Place) -> Option<&str> {
        self.secrets.get(place).map(|(_, secret)| secret.expose())
    }
}

impl SecretFiles for Disk {
    fn read(&self, place: &Place) -> Result<(u64, Secret), String> {
        self.secrets.get(place).cloned().ok_or_else(|| format!("{place} is not there"))
    }

    fn write(&mut self, at_ms: u64, change: &secret::Change) -> Result<(), String> {
        match &change.value {
            Some(_) if self.full => return Err("no space left on device".to_owned()),
            Some(value) => _ = self.secrets.insert(change.place.clone(), (at_ms, value.clone())),
            None => _ = self.secrets.remove(&change.place),
        }
        Ok(())
    }
}
