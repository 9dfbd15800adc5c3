//! Tracks what is durable on each disk, and when a change can be acknowledged.

use std::collections::BTreeSet;
use std::sync::Arc;

use cib_xml::{Doc, Edit};
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Instant, NodeId};

use super::{
    ACKNOWLEDGED_DELAY, BEHIND_MAX, Effect, JOURNAL_MAX, Message, REST, STREAM, Store,
    WRITE_INTERVAL, WRITE_MAX,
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
    /// The term and version being written.
    what: (Term, Version),
    /// Start time, and the number of configuration changes in the write.
    began: Instant,
    changes: u32,
    /// The write's deadline.
    pub(super) due: Instant,
    /// Whether the write has been logged as slow.
    is_late: bool,
    /// Other members that have completed a write since the deadline was set.
    writers: BTreeSet<NodeId>,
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
        (self.last + REST).min(self.began + BEHIND_MAX)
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
            if self.view.members.len() == 1 || self.view.version < Message::RESERVED_SINCE {
                return self.begin_generation(last.saturating_add(1));
            }
            (self.generation, self.reserved) = (Generation::Reserved, last.saturating_add(1));
            // Raise the term so that the members persist it and their reports show when they have.
            self.term.view = self.term.view.saturating_add(1);
            self.persist();
        }
        if self.generation == Generation::Reserved {
            let has = |node: &&NodeId| self.durable.get(node).is_some_and(|d| d.0 >= self.term);
            if self.votes_of(self.view.members.iter().filter(has)) >= self.votes_needed() {
                self.begin_generation(self.reserved);
            }
        }
    }

    fn needs_generation(&self) -> bool {
        if self.view.exclusive { self.has_reservation() } else { self.rivals().is_empty() }
    }

    fn begin_generation(&mut self, generation: u64) {
        (self.generation, self.term.generation) = (Generation::Begun, generation);
        self.persist();
    }

    /// Whether a later generation has been reserved and all members can know of it.
    pub(super) fn has_reservation(&self) -> bool {
        self.reserved > self.term.generation && self.view.version >= Message::RESERVED_SINCE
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
    fn votes_needed(&self) -> u64 {
        self.majority().min(self.votes_of(self.view.members.iter()).max(1))
    }

    /// Configured voting nodes that are neither members nor known to be down. A node counts as down after a
    /// confirmed fence or a clean shutdown, until a member sees it again; it may be lost again before the CIB
    /// records its return.
    pub fn rivals(&self) -> Vec<NodeId> {
        let states = self.doc.root().child("status");
        let is_down = |node: NodeId| {
            let mut states = states.iter().flat_map(|s| s.children_named("node_state"));
            let id = node.to_string();
            let state = states.find(|state| state.attr("id") == Some(&id));
            let down = state.is_some_and(|state| state.attr("expected") == Some("down"));
            down && !self.met.contains(&node)
        };
        let missing = self.votes.iter().filter(|(node, votes)| {
            **votes > 0 && !self.view.members.contains(node) && !is_down(**node)
        });
        missing.map(|(node, _)| *node).collect()
    }

    /// Whether non-members may also be quorate until they are fenced.
    pub fn is_contested(&self, now_seconds: i64) -> bool {
        !self.view.exclusive && self.is_fencing(now_seconds) && !self.rivals().is_empty()
    }

    /// The CIB now records these nodes as down.
    pub(super) fn reported_down(&mut self, nodes: &[NodeId]) {
        self.met.retain(|node| !nodes.contains(node));
    }

    /// Whether fencing is enabled. Without it, a lost node's state is never known.
    pub(super) fn is_fencing(&self, now_seconds: i64) -> bool {
        let now = cib_model::Time::from_epoch(now_seconds);
        cib_model::cluster_options(self.doc.root(), now).flag("fencing-enabled")
    }

    /// Queues a CIB change for the next disk write. Without `stored`, the change does not trigger a write
    /// itself.
    pub(super) fn note_unsaved(&mut self, edits: Option<Vec<Edit>>, stored: bool) {
        self.unsaved.count += u32::from(stored);
        let standing = self.standing();
        let Some(changes) = &mut self.unsaved.changes else { return };
        let Some(edits) = edits else {
            self.unsaved.changes = None;
            return;
        };
        if !stored && edits.is_empty() {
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
        let cib_xml = self.journal.as_ref().filter(|_| self.persisting.is_none()).map(Journal::due);
        let is_idle = self.persisting.is_none() && self.write_after.is_none();
        let provenance = self.unsaved.provenance_due.filter(|_| is_idle);
        [self.write_after, cib_xml, provenance].into_iter().flatten().min()
    }

    /// Requests a disk write if the disk has another configuration or term, or if a checkpoint to `cib.xml`
    /// is due. Changes that arrive during a write are batched into the next one.
    pub(super) fn persist(&mut self) {
        self.write_after = None;
        if self.persisting.is_some() {
            return;
        }
        let (term, version) = self.local_durable;
        let is_due = self.unsaved.provenance_due.is_some_and(|at| at <= self.now);
        let on_disk = term == self.term && version.same_config(self.version) && !is_due;
        let whole = self.journal.as_ref().is_some_and(|journal| journal.due() <= self.now);
        if on_disk && !whole {
            return;
        }
        if self.rest_until.is_some_and(|until| self.now < until) && !whole {
            self.write_after = self.rest_until;
            return;
        }
        let unsaved = std::mem::replace(&mut self.unsaved, Unsaved::nothing());
        let version = Version { num_updates: 0, ..self.version };
        self.persisting = Some(Writing {
            what: (self.term, version),
            began: self.now,
            changes: unsaved.count,
            due: self.now + WRITE_MAX,
            is_late: false,
            writers: BTreeSet::new(),
        });
        let save = match unsaved.changes.filter(|_| !whole) {
            Some(changes) => Save::Changes(self.with_standing(changes)),
            None => {
                self.journal = None;
                let snapshot = disk::snapshot(&self.doc, self.standing(), &self.provenance);
                Save::Whole(Arc::new(snapshot))
            }
        };
        self.emit(Effect::Persist { save, version });
    }

    /// Like [`Store::persist`], but during a stream of changes it defers the write at least to an immediate
    /// timeout, so that the driver's other pending inputs join the batch.
    pub(super) fn persist_soon(&mut self) {
        match self.rest_until.filter(|_| self.persisting.is_none()) {
            Some(until) => self.write_after = Some(until.max(self.now)),
            None => self.persist(),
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
        let Some(written) = self.persisting.take_if(|writing| writing.what.1 == version) else {
            return;
        };
        self.local_durable = written.what;
        let took = self.now - written.began;
        let rest_until = (self.now + took).min(written.began + WRITE_INTERVAL);
        self.rest_until = (written.changes >= STREAM).then_some(rest_until);
        self.broadcast_durable();
        self.persist();
    }

    /// Records that a member has completed a disk write.
    pub(super) fn written_by(&mut self, member: NodeId) {
        if let Some(writing) = self.persisting.as_mut().filter(|_| member != self.local) {
            writing.writers.insert(member);
        }
    }

    /// Detects a disk that hangs without reporting an error. Its node no longer persists changes and must not
    /// continue as if it did. If too many disks hang, as with shared storage, no node leaves, because the
    /// cluster would lose quorum.
    pub(super) fn check_write(&mut self) {
        let now = self.now;
        let Some(writing) = self.persisting.as_mut().filter(|writing| writing.due <= now) else {
            return;
        };
        writing.due = now + WRITE_MAX;
        let writers = std::mem::take(&mut writing.writers);
        // Extend the deadline once, in case the whole host was paused.
        let was_late = std::mem::replace(&mut writing.is_late, true);
        let seconds = WRITE_MAX.as_secs();
        // The cluster must keep quorum without this node. With two nodes, one is enough.
        let votes = |node: &NodeId| self.votes.get(node).map_or(0, |votes| u64::from(*votes));
        let (all, own) = (self.votes.keys().map(votes).sum::<u64>(), votes(&self.local));
        let needed = (all / 2 + 1).min(all - own).max(1);
        if was_late && writers.iter().map(votes).sum::<u64>() >= needed {
            let reason = format!("the disk: a write did not complete within {} s", 2 * seconds);
            self.emit(Effect::CannotWrite(reason));
        } else if !was_late {
            self.emit(Effect::Warning(format!(
                "the disk has not completed a write of the CIB for {seconds} s: check the disk; if this \
                 persists while other nodes can write, this node will leave the cluster"
            )));
        }
    }

    pub(super) fn broadcast_durable(&mut self) {
        let (term, version) = self.local_durable;
        self.emit(Effect::Broadcast(Message::Persisted { term, version }));
    }

    /// The votes of the members whose disks have this version of the configuration in the view's term.
    fn votes_storing(&self, version: (u64, u64)) -> u64 {
        let stores = |node: &&NodeId| {
            let durable = self.durable.get(node);
            durable.is_some_and(|(term, stored)| *term == self.term && stored.config() >= version)
        };
        self.votes_of(self.view.members.iter().filter(stores))
    }

    /// Records which changes any member may have acknowledged by now, so that their loss can be recognized.
    fn note_acknowledged(&mut self, is_sole: bool) {
        while let Some(&change) = self.unacknowledged.front() {
            let is_stored = self.votes_storing(change.version) >= self.votes_needed();
            if !self.view.quorate || !is_stored || !is_sole && self.is_fencing(self.changed_at_s) {
                return;
            }

            self.unacknowledged.pop_front();
            if self.provenance.acknowledged.replace(change) != Some(change) {
                self.unsaved.provenance_due.get_or_insert(self.now + ACKNOWLEDGED_DELAY);
            }
        }
    }

    /// Acknowledges the requests that are durable on enough disks: a majority by votes, or all members of a
    /// smaller partition that is the only quorate one by other rules. Without quorum only forced changes are
    /// acknowledged, since the other partition may continue without them. Versions are only comparable within
    /// a term; the same version in another term may be a different state.
    pub(super) fn acknowledge(&mut self) {
        if !self.is_synced() || self.generation == Generation::Reserved {
            return;
        }
        let sole = self.view.exclusive || self.generation == Generation::Begun;
        self.note_acknowledged(sole);
        let asked_at = self.applying.last().map(|a| a.write.now_seconds);
        let waits = self.view.quorate && !sole && asked_at.is_some_and(|at| self.is_fencing(at));
        let quorate = self.view.quorate && !waits;
        let mut answered = Vec::new();
        let mut applying = std::mem::take(&mut self.applying);
        applying.retain(|a| {
            if self.vouching.doubt.is_some() && !a.write.force {
                return true;
            }
            let may_act = quorate || a.write.force;
            let needed = if may_act { self.votes_needed() } else { self.majority() };
            let enough = self.votes_storing(a.version.config()) >= needed || mutant(Mutant::NoDisk);
            if enough {
                answered.push(a.request);
            }
            !enough
        });
        self.applying = applying;
        if waits && !self.applying.is_empty() && !self.logged_unsettled {
            self.logged_unsettled = true;
            let rivals: Vec<String> = self.rivals().iter().map(NodeId::to_string).collect();
            self.emit(Effect::Warning(format!(
                "configuration changes are not acknowledged yet: node {} is not known to be down and may \
                 also have quorum, so its configuration could supersede this one later; fence it, or \
                 confirm that it is down (stonith_admin --confirm)",
                rivals.join(", ")
            )));
        }
        answered.into_iter().for_each(|id| self.reply(id, Ok(())));
    }
}

/// The nodes that an operation on the status reports as down, whether or not that changes anything.
pub(super) fn reported_down(op: &Operation) -> Vec<NodeId> {
    let Operation::Modify { target: Target::Section(section), xml, .. } = op else {
        return match op {
            Operation::Transaction(steps) => steps.iter().flat_map(reported_down).collect(),
            _ => Vec::new(),
        };
    };
    // Fast path: most writes do not contain `expected`.
    if section != "status" || !xml.contains("expected") {
        return Vec::new();
    }
    let Ok(doc) = Doc::parse(xml) else { return Vec::new() };
    let state = doc.root();
    let down = state.name() == "node_state" && state.attr("expected") == Some("down");
    let id = state.attr("id").filter(|_| down).and_then(|id| id.parse().ok());
    id.map(NodeId).into_iter().collect()
}
