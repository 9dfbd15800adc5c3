//! The ways in which a disk loses data that it has reported as written.

use std::collections::BTreeSet;
use std::sync::Arc;

use cib_store::Version;
use cib_xml::Doc;

use super::{Disk, Journal};

/// What happens to the stored CIB of a host without power.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Forgetting {
    Wiped,
    /// It returns to the last snapshot, or is wiped if there is none.
    Reverted,
    /// `cib.xml` no longer matches its digest.
    CibDamaged,
    /// A bit of the journal flips.
    JournalDamaged,
}

impl Forgetting {
    pub(crate) const ALL: [Forgetting; 4] = [
        Forgetting::Wiped,
        Forgetting::Reverted,
        Forgetting::CibDamaged,
        Forgetting::JournalDamaged,
    ];

    /// The words after `disk of NODE` in a scenario.
    pub(crate) fn text(self) -> &'static str {
        match self {
            Forgetting::Wiped => "is wiped",
            Forgetting::Reverted => "is reverted",
            Forgetting::CibDamaged => "has a damaged CIB",
            Forgetting::JournalDamaged => "has a damaged journal",
        }
    }
}

/// The files of the CIB at some time.
#[derive(Clone, Default)]
pub(super) struct Snapshot {
    xml: Option<Arc<Doc>>,
    signed: Vec<Arc<Doc>>,
    journal: Journal,
}

/// The changes that a host has acknowledged, by whether its disk can show that.
#[derive(Default)]
pub(crate) struct Receipts {
    /// No write has begun since the acknowledgement.
    pub(crate) unwritten: BTreeSet<u64>,
    pub(super) writing: BTreeSet<u64>,
    pub(crate) written: BTreeSet<u64>,
}

impl Disk {
    pub(crate) fn take_snapshot(&mut self) {
        self.snapshot = Snapshot {
            xml: self.xml.clone(),
            signed: self.signed.clone(),
            journal: self.journal.clone(),
        };
    }

    /// The ring's sequence number survives, because the checks identify views by it.
    pub(crate) fn forget(&mut self, how: Forgetting, random: u64) {
        match how {
            Forgetting::Wiped => self.restore(Snapshot::default()),
            Forgetting::Reverted => self.restore(self.snapshot.clone()),
            Forgetting::CibDamaged => self.signed = vec![Arc::new(Doc::new("damaged"))],
            Forgetting::JournalDamaged => self.journal.flipped = Some(random),
        }
        self.reported = Version::default();
        self.receipts = Receipts::default();
    }

    fn restore(&mut self, snapshot: Snapshot) {
        self.xml = snapshot.xml;
        self.signed = snapshot.signed;
        self.journal = snapshot.journal;
        self.backup = None;
        self.kept.clear();
    }
}
