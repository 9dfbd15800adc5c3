//! Tracks what is durable on each disk, and when a change can be acknowledged.

use std::sync::Arc;

use cib_model::RecordedNode;
use cib_xml::{Doc, Edit};
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Instant, NodeId};

use super::hung_disk::Watch;
use super::{
    ACKNOWLEDGED_DELAY, AwaitingDisks, CHECKPOINT_IDLE, CHECKPOINT_LAG_MAX, Effect,
    GROUP_COMMIT_CHANGES, JOURNAL_MAX, Message, Store, WRITE_INTERVAL,
};
use crate::disk::{self, Change, Save};
use crate::operation::{Operation, Target};
use crate::version::{Standing, Term, Version};

/// Changes not yet written to disk.
#[derive(Debug, Default)]
pub(super) struct Unsaved {
    /// The changes since the last write began; `None` if the whole CIB has to be written.
    pub(super) changes: Option<Vec<Change>>,
    /// Size of `changes` in bytes.
    size: usize,
    /// The number of changes of the configuration.
    count: u32,
    /// When a change of the provenance has to be written, even without a change of the CIB.
    provenance_due: Option<Instant>,
}

impl Unsaved {
    fn nothing() -> Unsaved {
        Unsaved { changes: Some(Vec::new()), ..Unsaved::default() }
    }

    /// Requests an immediate write of `cib.xml`, for a part of the provenance that the journal does not have.
    pub(super) fn require_whole(&mut self) {
        self.changes = None;
        self.provenance_due = Some(Instant(0));
    }
}

/// A disk write in progress.
#[derive(Debug)]
pub(super) struct Writing {
    term: Term,
    version: Version,
    /// Start time, and the number of configuration changes in the write.
    began: Instant,
    changes: u32,
    contents: Contents,
    pub(super) watch: Watch,
}

#[derive(Debug)]
enum Contents {
    Changes,
    /// The whole CIB, although this journal could take these changes instead.
    Checkpoint(Journal, Vec<Change>),
    Whole,
}

/// The journal contents not yet checkpointed to `cib.xml`.
#[derive(Debug)]
pub(super) struct Journal {
    /// When the first change was appended, and the last one.
    began: Instant,
    last: Instant,
    /// In bytes.
    size: usize,
}

impl Journal {
    /// When `cib.xml` has to be written.
    fn due(&self) -> Instant {
        if self.size > JOURNAL_MAX {
            return self.last;
        }
        (self.last + CHECKPOINT_IDLE).min(self.began + CHECKPOINT_LAG_MAX)
    }
}

/// A view's progress in starting its own generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Generation {
    /// The view uses the winning state's generation.
    Inherited,
    /// The reservation is being written.
    Reserved,
    Begun,
}

impl Store {
    /// Starts a new generation once all nodes that could be quorate without this partition are known to be
    /// down, or if a majority may be a generation behind. All members do this at the same point in the total
    /// order, because it depends only on the CIB and delivered messages.
    pub(super) fn settle(&mut self) {
        if !self.view.quorate || !self.is_synced() {
            return;
        }

        if self.generation == Generation::Inherited && self.needs_generation() {
            let last = if self.has_reservation() { self.reserved } else { self.term.generation };
            let next = last.saturating_add(1);

            // With one member, a generation cannot reach only some of the disks.
            if self.view.members.len() == 1 {
                self.begin_generation(next);
            } else {
                self.reserve_generation(next);
            }
        }

        if self.generation == Generation::Reserved && self.is_reservation_durable() {
            self.begin_generation(self.reserved);
        }
    }

    fn needs_generation(&self) -> bool {
        if self.view.exclusive {
            // An absent node may have begun the reserved generation, and would win with it.
            self.has_reservation()
        } else {
            // While a rival may be running, it could begin the same generation.
            self.rivals().is_empty()
        }
    }

    fn reserve_generation(&mut self, generation: u64) {
        self.generation = Generation::Reserved;
        self.reserved = generation;
        // Raise the term so that the members persist it and their reports show when they have.
        self.term.view = self.term.view.saturating_add(1);
        self.persist();
    }

    fn is_reservation_durable(&self) -> bool {
        let has_term =
            |node: &&NodeId| self.durable.get(node).is_some_and(|(term, _)| *term >= self.term);
        self.votes_of(self.view.members.iter().filter(has_term)) >= self.votes_needed()
    }

    fn begin_generation(&mut self, generation: u64) {
        self.generation = Generation::Begun;
        self.term.generation = generation;
        self.persist();
    }

    /// Whether a later generation has been reserved.
    pub(super) fn has_reservation(&self) -> bool {
        self.reserved > self.term.generation
    }

    fn standing(&self) -> Standing {
        Standing {
            term: self.term,
            committed: Version { num_updates: 0, ..self.committed },
            reserved: if self.reserved > self.term.generation { self.reserved } else { 0 },
        }
    }

    pub(super) fn votes_of<'a>(&self, nodes: impl Iterator<Item = &'a NodeId>) -> u64 {
        nodes.filter_map(|node| self.votes.get(node)).map(|votes| u64::from(*votes)).sum()
    }

    /// Includes nodes that store no CIB, because their votes can make another partition quorate.
    pub(super) fn majority(&self) -> u64 {
        self.votes_of(self.votes.keys()).max(self.expected_votes.into()) / 2 + 1
    }

    /// In a quorate view, the votes whose disks must hold a change: a majority, or all members.
    pub(super) fn votes_needed(&self) -> u64 {
        self.majority().min(self.votes_of(self.view.members.iter()).max(1))
    }

    /// Configured voting nodes that are neither members nor known to be down. A node counts as down after a
    /// confirmed fence or a clean shutdown, until a member sees it again; it may be lost again before the CIB
    /// records its return.
    pub fn rivals(&self) -> Vec<NodeId> {
        let mut rivals = Vec::new();
        for (&node, &votes) in &self.votes {
            if votes == 0 || self.view.members.contains(&node) {
                continue;
            }
            if self.met.contains(&node) || !self.is_recorded_as_down(node) {
                rivals.push(node);
            }
        }
        rivals
    }

    fn is_recorded_as_down(&self, node: NodeId) -> bool {
        let id = node.to_string();
        let state = RecordedNode::all(self.doc.root()).find(|state| state.id() == Some(&id));
        state.is_some_and(RecordedNode::is_expected_down)
    }

    /// Whether non-members may also be quorate until they are fenced.
    pub fn is_contested(&self, now_seconds: i64) -> bool {
        !self.view.exclusive && self.is_fencing(now_seconds) && !self.rivals().is_empty()
    }

    /// Whether fencing is enabled. Without it, a lost node's state is never known.
    pub(super) fn is_fencing(&self, now_seconds: i64) -> bool {
        let now = cib_model::Time::from_epoch(now_seconds);
        cib_model::cluster_options(self.doc.root(), now).flag("fencing-enabled")
    }

    /// Queues a CIB change for the next disk write. Without `must_store`, the change does not trigger a write
    /// itself.
    pub(super) fn note_unsaved(&mut self, edits: Option<Vec<Edit>>, must_store: bool) {
        if must_store {
            self.unsaved.count += 1;
        }

        let standing = self.standing();
        let Some(changes) = &mut self.unsaved.changes else { return };
        let Some(edits) = edits else {
            // The journal cannot express this change.
            self.unsaved.changes = None;
            return;
        };
        if !must_store && edits.is_empty() {
            return;
        }

        let change = Change::new(&self.doc, standing, &self.provenance, edits);
        self.unsaved.size += change.size();
        changes.push(change);
        if self.unsaved.size > JOURNAL_MAX {
            self.unsaved.changes = None;
        }
    }

    /// When a write is due even without new changes.
    pub(super) fn save_due(&self) -> Option<Instant> {
        if self.persisting.is_some() {
            return self.write_after;
        }

        // A deferred write also stores the provenance.
        let write_due = self.write_after.or(self.unsaved.provenance_due);
        let write_due = write_due.filter(|_| !self.awaits_space());
        [write_due, self.checkpoint_due()].into_iter().flatten().min()
    }

    fn checkpoint_due(&self) -> Option<Instant> {
        match &self.full_disk {
            Some(full) => Some(full.retry_at),
            None => self.journal.as_ref().map(Journal::due),
        }
    }

    /// Whether nothing can be stored before the whole CIB fits on the disk again.
    fn awaits_space(&self) -> bool {
        self.full_disk.is_some() && self.unsaved.changes.is_none()
    }

    /// Takes back the contents of a failed write.
    pub(super) fn requeue(&mut self, failed: Writing) {
        match (failed.contents, &mut self.unsaved.changes) {
            (Contents::Checkpoint(journal, earlier), Some(later))
                if journal.size <= JOURNAL_MAX =>
            {
                self.unsaved.size += earlier.iter().map(Change::size).sum::<usize>();
                later.splice(..0, earlier);
                self.journal = Some(journal);
            }
            // After a failure of its own, the journal may end with half a change.
            _ => self.unsaved.changes = None,
        }
    }

    /// Requests a disk write if the disk has another configuration or term, or if a checkpoint to `cib.xml`
    /// is due. Changes that arrive during a write are batched into the next one.
    pub(super) fn persist(&mut self) {
        self.write_after = None;
        if self.persisting.is_some() {
            return;
        }

        if self.checkpoint_due().is_some_and(|due| due <= self.now) {
            return self.begin_write(true);
        }
        if self.awaits_space() {
            return;
        }

        let (stored_term, stored_version) = self.local_durable;
        let is_stored = stored_term == self.term && stored_version.same_config(self.version);
        let is_provenance_due = self.unsaved.provenance_due.is_some_and(|due| due <= self.now);
        if is_stored && !is_provenance_due {
            return;
        }

        if self.rest_until.is_some_and(|until| self.now < until) {
            self.write_after = self.rest_until;
        } else {
            self.begin_write(false);
        }
    }

    fn begin_write(&mut self, is_checkpoint: bool) {
        let unsaved = std::mem::replace(&mut self.unsaved, Unsaved::nothing());
        let version = Version { num_updates: 0, ..self.version };

        let (save, contents) = match unsaved.changes {
            Some(changes) if !is_checkpoint => {
                (Save::Changes(self.with_standing(changes)), Contents::Changes)
            }
            changes => {
                let contents = match (self.journal.take(), changes) {
                    (Some(journal), Some(changes)) => Contents::Checkpoint(journal, changes),
                    _ => Contents::Whole,
                };
                let snapshot = disk::snapshot(&self.doc, self.standing(), &self.provenance);
                (Save::Whole(Arc::new(snapshot)), contents)
            }
        };

        self.persisting = Some(Writing {
            term: self.term,
            version,
            began: self.now,
            changes: unsaved.count,
            contents,
            watch: Watch::new(self.now),
        });
        self.emit(Effect::Persist { save, version });
    }

    /// Like [`Store::persist`], but during a stream of changes it defers the write at least to an immediate
    /// timeout, so that the driver's other pending inputs join the batch.
    pub(super) fn persist_soon(&mut self) {
        if self.persisting.is_none()
            && let Some(until) = self.rest_until
        {
            self.write_after = Some(until.max(self.now));
        } else {
            self.persist();
        }
    }

    /// The changes for the journal; the last one carries the current standing.
    fn with_standing(&mut self, mut changes: Vec<Change>) -> Vec<Change> {
        let standing = self.standing();
        if changes.last().is_none_or(|last| last.standing != standing) {
            changes.push(Change::new(&self.doc, standing, &self.provenance, Vec::new()));
        }
        if let Some(last) = changes.last_mut() {
            last.acknowledged = self.provenance.acknowledged;
        }
        let journal =
            self.journal.get_or_insert(Journal { began: self.now, last: self.now, size: 0 });
        journal.last = self.now;
        journal.size += changes.iter().map(Change::size).sum::<usize>();
        changes
    }

    pub(super) fn on_persisted(&mut self, version: Version) {
        let Some(written) = self.persisting.take_if(|writing| writing.version == version) else {
            return;
        };

        let has_space_again =
            !matches!(written.contents, Contents::Changes) && self.full_disk.take().is_some();
        if written.watch.is_reported() || has_space_again {
            self.emit(Effect::DiskStalled(None));
        }

        // The disk has the term in which the write began, which may no longer be the current one.
        self.local_durable = (written.term, written.version);
        self.broadcast_durable();

        self.rest_until = if written.changes >= GROUP_COMMIT_CHANGES {
            let took = self.now - written.began;
            Some((self.now + took).min(written.began + WRITE_INTERVAL))
        } else {
            None
        };
        self.persist();
    }

    pub(super) fn broadcast_durable(&mut self) {
        let (term, version) = self.local_durable;
        self.emit(Effect::Broadcast(Message::Persisted { term, version }));
    }

    /// The votes of the members whose disks have this version of the configuration in the view's term. The
    /// same version in another term may be a different state.
    pub(super) fn votes_storing(&self, version: (u64, u64)) -> u64 {
        let stores = |node: &&NodeId| {
            let durable = self.durable.get(node);
            durable.is_some_and(|(term, stored)| *term == self.term && stored.config() >= version)
        };
        self.votes_of(self.view.members.iter().filter(stores))
    }

    /// Whether another quorate partition could still supersede this one's changes, and fencing will rule that
    /// out. Rules in the cluster options are evaluated at `now_seconds`.
    fn awaits_fencing(&self, now_seconds: i64) -> bool {
        let outranks_others = self.view.exclusive || self.generation == Generation::Begun;
        self.view.quorate && !outranks_others && self.is_fencing(now_seconds)
    }

    /// Records which changes any member may have acknowledged by now, so that their loss can be recognized.
    fn note_acknowledged(&mut self) {
        if !self.view.quorate {
            return;
        }

        while let Some(&change) = self.unacknowledged.front() {
            let is_stored = self.votes_storing(change.version) >= self.votes_needed();
            if !is_stored || self.awaits_fencing(self.changed_at_s) {
                return;
            }

            self.unacknowledged.pop_front();
            if self.provenance.acknowledged != Some(change) {
                self.provenance.acknowledged = Some(change);
                self.unsaved.provenance_due.get_or_insert(self.now + ACKNOWLEDGED_DELAY);
            }
        }
    }

    /// Acknowledges the requests that are durable on enough disks.
    pub(super) fn acknowledge(&mut self) {
        // Until its own generation has begun, this view could lose against one that an absent node has begun.
        if !self.is_synced() || self.generation == Generation::Reserved {
            return;
        }
        self.note_acknowledged();

        let Some(latest) = self.awaiting_disks.last() else { return };
        let awaits_fencing = self.awaits_fencing(latest.write.now_seconds);

        let mut waiting = std::mem::take(&mut self.awaiting_disks);
        let durable = waiting.extract_if(.., |change| self.may_acknowledge(change, awaits_fencing));
        let requests: Vec<u64> = durable.map(|change| change.request).collect();
        self.awaiting_disks = waiting;

        if awaits_fencing && !self.awaiting_disks.is_empty() {
            self.warn_of_rivals();
        }
        for request in requests {
            self.reply(request, Ok(()));
        }
    }

    fn may_acknowledge(&self, change: &AwaitingDisks, awaits_fencing: bool) -> bool {
        let needed = if change.write.force {
            // The client accepts that another partition may continue without the change.
            self.votes_needed()
        } else if self.vouching.doubt.is_some() {
            // An absent node may have a later term, which wins however many disks have this change.
            return false;
        } else if self.view.quorate && !awaits_fencing {
            self.votes_needed()
        } else {
            // Other nodes may continue on their own, so the disks of a smaller partition are not enough.
            self.majority()
        };

        self.votes_storing(change.version.config()) >= needed || mutant(Mutant::NoDisk)
    }

    fn warn_of_rivals(&mut self) {
        if self.logged_unsettled {
            return;
        }
        self.logged_unsettled = true;

        let rivals: Vec<String> = self.rivals().iter().map(NodeId::to_string).collect();
        self.emit(Effect::Warning(format!(
            "configuration changes are not acknowledged yet: node {} is not known to be down and may \
             also have quorum, so its configuration could supersede this one later; fence it, or \
             confirm that it is down (stonith_admin --confirm)",
            rivals.join(", ")
        )));
    }
}

/// The nodes that an operation on the status reports as down, whether or not that changes anything.
pub(super) fn reported_down(op: &Operation) -> Vec<NodeId> {
    match op {
        Operation::Transaction(steps) => steps.iter().flat_map(reported_down).collect(),
        Operation::Modify { target: Target::Section(section), xml, .. } if section == "status" => {
            Vec::from_iter(node_reported_down(xml))
        }
        _ => Vec::new(),
    }
}

fn node_reported_down(xml: &str) -> Option<NodeId> {
    // Fast path: most writes do not contain `expected`.
    if !xml.contains("expected") {
        return None;
    }

    let doc = Doc::parse(xml).ok()?;
    let state = doc.root();
    if state.name() != "node_state" || state.attr("expected") != Some("down") {
        return None;
    }
    state.attr("id")?.parse().ok().map(NodeId)
}
