//! The state machine of one node's replica of the CIB.
//!
//! Every change is broadcast and applied by all members in ring order, so the members of a view have the same
//! CIB. This file has the interface and the path of a write: it is queued, broadcast, applied, and then waits until it
//! is durable. `agree` brings the members to the same state at the start of a view, and `disks` decides when to write
//! and when to acknowledge.
//!
//! A *generation* is a counter that a partition raises when its state must win over that of any other partition that
//! may have been quorate at the same time. The guarantees:
//!
//! * A write is acknowledged once it has been applied locally. A configuration change also requires quorum
//!   and must be on the disks of nodes with a majority of the configured votes (or of all members, if they
//!   have fewer). Acknowledged writes therefore survive every failure that leaves a quorum.
//! * Two partitions may both be quorate (`two_node`, or an operator override); see [`View::exclusive`]. In
//!   such a partition, a configuration change is acknowledged only once all other nodes are known to be down,
//!   through fencing or a clean shutdown, and no member has seen them since. This starts a new generation,
//!   which wins over anything those nodes did in their own views. Without fencing, a lost node's state is
//!   never known, so writes do not wait, and an acknowledged write may lose against the other partition's
//!   state.
//! * A generation that reached only some members' disks would win over a majority that continues without
//!   them. A partition with more than one member therefore first reserves the generation on as many disks as
//!   an acknowledgement needs. A majority that finds such a reservation starts a later generation in the same
//!   way before acknowledging anything.
//! * An [outnumbered](View::outnumbered) partition is treated as inquorate, except that its status can be
//!   changed.
//! * At the start of a view the members compare their states. If these differ, all apply the same rule to
//!   choose one: the highest term (generation, then view), then the latest change from a quorate view, then
//!   the highest version, then a node that has been in sync since it started, then the lowest node id. The
//!   winner sends its state, and all members adopt it at the same point in the total order. A losing state is
//!   emitted to be saved in a file, unless it is in the winner's history.
//! * A state's term identifies the last quorate view it was part of. In a quorate view the term is the view
//!   id, or higher if a member already had a term that high; any other view keeps its members' highest term.
//!   A state is stored with its term, and a disk counts towards an acknowledgement only if it has the view's
//!   term. Any two quorate views share a node, so a write acknowledged in one term is part of the winning
//!   state in every later term. A node from an older term loses regardless of its version. (A view counter
//!   would not work: if a view ends early, only some members count it, and the others may later reach the
//!   same number in another view.)
//! * A node that has lost its CIB does not count as the node that two quorate views share (see `vouching`). If
//!   acknowledged changes are lost nevertheless, the CIB that has them is kept and the loss is reported (see `losses`).
//! * The version never decreases: if a losing state had a higher version, the winning state gets a still
//!   higher one.
//! * A write is applied at most once, even if it is resent after a membership change, because the results of
//!   past writes are part of the replicated state.
//! * Internal writes are not resent in a new view ([`ErrorKind::Overtaken`]). They describe the old view, and
//!   their authors republish their current state.
//!
//! All members adopt a state at the same message in the total order, and a write is only applied in the view
//! in which it was sent, so no write is lost between two states of the CIB.

mod agree;
mod disks;
mod full_disk;
mod hung_disk;
mod losses;
mod vouching;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cib_xml::Doc;
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Feature, Incarnation, Instant, NodeId, View};

use self::disks::{Generation, Journal, Unsaved};
pub use self::vouching::Doubt;
use self::vouching::Vouching;
use crate::apply::{Applied, Context, apply};
use crate::disk;
use crate::error::{ErrorKind, StoreError};
use crate::message::{Done, Evidence, Lineage, Message, State, Write, WriteId};
use crate::operation::{Operation, Requester};
use crate::provenance::{ChangeId, Loss, Provenance};
use crate::version::{Standing, Term, Version};

/// Error for configuration changes in an [outnumbered](View::outnumbered) partition.
pub const OUTNUMBERED: &str = "Systole runs on too few nodes, so the other nodes could continue without \
    this change; start it on a majority with 'systole cluster start'";
/// Maximum unanswered writes in flight per node; further ones are queued.
const WINDOW: u64 = 256;
/// Maximum queued requests per node.
const REQUESTS_MAX: usize = 16_384;
/// Group commit threshold. After a disk write with this many changes, the next write is delayed by as long as
/// that one took, so more changes share a write and its all-to-all round of reports. A client that waits for each
/// reply rarely reaches the threshold: only on a disk that is slower than those that its acknowledgements wait for.
const GROUP_COMMIT_CHANGES: u32 = 2;
/// Upper limit for a disk write plus the delay after it.
const WRITE_INTERVAL: Duration = Duration::from_millis(5);
/// How long the configuration must be idle before the journal is checkpointed to `cib.xml`.
const CHECKPOINT_IDLE: Duration = Duration::from_secs(1);
/// How long the record of an acknowledgement waits for another change, whose disk write it can share.
const ACKNOWLEDGED_DELAY: Duration = Duration::from_millis(20);
/// Maximum time that `cib.xml` may lag behind the journal.
const CHECKPOINT_LAG_MAX: Duration = Duration::from_secs(5);
/// Maximum size in bytes of the journal and of the changes queued for it. At this size the whole CIB is
/// written.
const JOURNAL_MAX: usize = 8 << 20;
/// Number of past configuration states that a winner keeps to recognize its own ancestors.
const HISTORY_MAX: usize = 64;
/// Delay before missing member states are logged; the interval then doubles.
const STATES_WAIT: Duration = Duration::from_secs(5);

/// A replica's initial state and settings.
#[derive(Clone, Debug)]
pub struct Setup {
    /// This node.
    pub local: NodeId,
    /// The node name, for `update-origin`.
    pub uname: String,
    /// Identifies this start of the node.
    pub incarnation: Incarnation,
    /// All configured nodes that store a CIB, with their votes.
    pub votes: BTreeMap<NodeId, u32>,
    /// Expected votes, including those of nodes that store no CIB.
    pub expected_votes: u32,
    /// The CIB from disk, or [`crate::empty_cib`].
    pub doc: Doc,
    /// Maximum CIB bytes per message. The last message also carries the results of past writes.
    pub part_max: usize,
}

/// The inputs of a replica.
#[derive(Clone, Debug)]
pub enum Input {
    /// The membership changed.
    View(View),
    /// The configured nodes or their votes have changed, at this point of the order.
    Votes {
        /// The new value of [`Setup::votes`].
        votes: BTreeMap<NodeId, u32>,
        /// The new value of [`Setup::expected_votes`].
        expected_votes: u32,
    },
    /// A message arrived in order.
    Delivered { sender: NodeId, message: Message },
    /// A local client requests a change. Queries are answered from [`Store::snapshot`].
    Request {
        /// Identifies the request in the reply; unique among pending requests.
        id: u64,
        who: Requester,
        op: Operation,
        /// Make the change even without quorum.
        force: bool,
        /// Wall clock in seconds since 1970.
        now_seconds: i64,
    },
    /// The write requested by [`Effect::Persist`] is on disk.
    Persisted {
        /// The version of [`Effect::Persist`].
        version: Version,
    },
    /// The write requested by [`Effect::Persist`] has failed for lack of space. `reason` has the path and the error.
    DiskFull { reason: String },
    /// An operator ends the wait that [`Effect::QuorumWithheld`] begins.
    StopWaiting,
    /// An operator dismisses the [`Store::losses`].
    DismissLosses,
}

/// An action for the driver.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Broadcast to all members, including this one, in total order.
    Broadcast(Message),
    /// Write to disk, then send [`Input::Persisted`]. At most one write is in flight.
    Persist {
        save: disk::Save,
        /// The version that is then on disk.
        version: Version,
    },
    /// The reply to a request.
    Reply { id: u64, result: Result<(), StoreError> },
    /// The CIB changed.
    Changed {
        /// The version before.
        old: Version,
        /// The version after.
        new: Version,
        patch: Arc<Doc>,
        /// Whether the configuration changed.
        config_changed: bool,
        /// The originating node.
        origin: NodeId,
        /// The request behind the change; `None` if the CIB was adopted from `origin`.
        asked: Option<Requested>,
    },
    /// The local state lost against one whose history does not include its configuration. It must be on disk
    /// before the next [`Effect::Persist`] overwrites it.
    SetAside {
        doc: Doc,
        /// The reason, in a sentence.
        reason: String,
        /// Set if the state has acknowledged changes.
        loss: Option<Loss>,
    },
    /// The view must act as if it had no quorum; see [`Store::withholds_quorum`]. Precedes [`Effect::Synced`].
    QuorumWithheld,
    /// The view may use its quorum after all.
    QuorumReleased,
    /// A warning to log for the operator.
    Warning(String),
    /// This node cannot hold the shared CIB and must leave the cluster.
    Failed(String),
    /// The node must leave, because its disk hangs or is full; the text describes that.
    CannotWrite(String),
    /// A disk write is overdue or lacks space, as the text describes; `None` once it has completed.
    DiskStalled(Option<String>),
    /// All members of the view have the same CIB.
    Synced { version: Version },
}

/// The author, kind and time of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requested {
    pub who: Requester,
    /// The name of the operation, see [`Operation::name`].
    pub operation: &'static str,
    /// The wall clock of the origin, in seconds since 1970.
    pub at_s: i64,
}

/// A request that was broadcast, or is about to be.
#[derive(Clone, Debug)]
struct Pending {
    request: u64,
    write: Write,
    /// Whether the write was broadcast in the current view.
    sent: bool,
}

/// An applied request that is waiting to become durable.
#[derive(Clone, Debug)]
struct AwaitingDisks {
    request: u64,
    write: Write,
    version: Version,
}

/// How far the members of the current view have come in agreeing on one CIB.
#[derive(Clone, Debug)]
enum Phase {
    /// Without a view yet, or comparing states.
    Comparing { states: BTreeMap<NodeId, State> },
    /// Waiting for the state of the winner.
    Adopting {
        winner: NodeId,
        /// The member whose [`Message::Full`] is awaited: the winner, and then the `status_owner`.
        sender: NodeId,
        /// The member with the highest term, until it has the winner's configuration to add its status to; see
        /// [`Store::member_with_newer_changes`].
        status_owner: Option<NodeId>,
        /// Whether the local configuration differs from the winner's.
        is_superseded: bool,
        /// The acknowledged changes that the winner lacks.
        losses: Vec<Loss>,
        /// Members that cannot read the winner's state.
        unreadable: BTreeMap<NodeId, String>,
        /// The parts received so far.
        received: String,
        /// On the sender: the data still to send.
        unsent: Option<agree::Unsent>,
    },
    /// All members have the same CIB, and writes are applied.
    Synced,
}

/// A replica of the CIB.
#[derive(Debug)]
pub struct Store {
    local: NodeId,
    uname: String,
    incarnation: Incarnation,
    votes: BTreeMap<NodeId, u32>,
    expected_votes: u32,

    doc: Doc,
    /// The copy of `doc` that [`Store::snapshot`] has made since the last change, if any.
    snapshot: Option<Arc<Doc>>,
    version: Version,
    part_max: usize,
    /// Whether the configuration is known to be valid.
    valid: bool,

    view: View,
    phase: Phase,
    /// See the module's documentation.
    term: Term,
    /// The highest term among the view's members, with its associated state.
    view_term: Term,
    /// Nodes that a member has seen since the CIB last recorded them as down.
    met: BTreeSet<NodeId>,
    /// The highest generation that any partition is known to have reserved.
    reserved: u64,
    /// This view's progress in starting its own generation.
    generation: Generation,
    /// Whether this view has logged that acknowledgements are waiting for other nodes to be confirmed down.
    logged_unsettled: bool,
    /// The `committed` version of the view's winner.
    view_committed: Version,
    /// The version of the last change in a quorate view, or of the CIB at the start of one.
    committed: Version,
    /// Whether this node has been in sync since it started; see [`State::lived`].
    lived: bool,

    /// Which acknowledged changes this CIB contains, so that their loss can be detected.
    provenance: Provenance,
    /// Whether the view's quorum is withheld because members have lost their CIB.
    vouching: Vouching,
    /// The members' reports, until the view is in sync.
    evidence: BTreeMap<NodeId, Evidence>,
    /// See [`Evidence::unused_since`].
    unused_since: Option<Term>,
    /// This view's [`ChangeId::branch`].
    branch: u64,
    /// The changes of all members' clients that are not on enough disks yet, oldest first.
    unacknowledged: VecDeque<ChangeId>,
    /// The time of the latest change by a client, in seconds since 1970.
    changed_at_s: i64,

    /// The results of past writes, which keep a resent write from being applied twice.
    done: Done,
    /// The latest configuration states, oldest first; see [`HISTORY_MAX`].
    history: VecDeque<Lineage>,
    /// The sequence number of this node's next write.
    next_seq: u64,
    /// This node's writes that have not been applied yet, oldest first.
    pending: VecDeque<Pending>,
    /// This node's writes that have been applied, but are not on enough disks yet.
    awaiting_disks: Vec<AwaitingDisks>,

    /// The newest term and version that each member has reported as durable.
    durable: BTreeMap<NodeId, (Term, Version)>,
    /// The newest term and version on the local disk.
    local_durable: (Term, Version),
    /// The disk write in progress.
    persisting: Option<disks::Writing>,
    full_disk: Option<full_disk::FullDisk>,
    /// Changes not yet written.
    unsaved: Unsaved,
    /// During a stream of changes, the end of the delay after the last write.
    rest_until: Option<Instant>,
    /// Deadline for batching more changes into the next write.
    write_after: Option<Instant>,
    /// `None` if `cib.xml` is up to date.
    journal: Option<Journal>,

    /// When to next log the missing member states, and how long they have been missing.
    states_due: Option<(Instant, Duration)>,
    now: Instant,
    effects: VecDeque<Effect>,
}

impl Store {
    /// A replica that knows no other nodes yet; `setup.doc` counts as being on disk.
    pub fn new(mut setup: Setup) -> Store {
        let (standing, provenance) = disk::take_metadata(&mut setup.doc);
        let Standing { term, committed, reserved } = standing;
        let version = Version::of(&setup.doc);
        let mut store = Store {
            local: setup.local,
            uname: setup.uname,
            incarnation: setup.incarnation,
            votes: setup.votes,
            expected_votes: setup.expected_votes,
            doc: setup.doc,
            snapshot: None,
            version,
            part_max: setup.part_max,
            valid: false,
            view: View::default(),
            phase: Phase::Comparing { states: BTreeMap::new() },
            term,
            view_term: term,
            met: BTreeSet::new(),
            reserved,
            generation: Generation::Inherited,
            logged_unsettled: false,
            states_due: None,
            view_committed: committed,
            committed,
            lived: false,
            provenance,
            vouching: Vouching::default(),
            evidence: BTreeMap::new(),
            unused_since: Some(term),
            branch: 0,
            unacknowledged: VecDeque::new(),
            changed_at_s: 0,
            done: Done::default(),
            history: VecDeque::new(),
            next_seq: 0,
            pending: VecDeque::new(),
            awaiting_disks: Vec::new(),
            durable: BTreeMap::new(),
            local_durable: (term, version),
            persisting: None,
            full_disk: None,
            unsaved: Unsaved::default(),
            rest_until: None,
            write_after: None,
            journal: None,
            now: Instant(0),
            effects: VecDeque::new(),
        };
        store.remember_lineage();
        store
    }

    /// The CIB, including the status.
    pub fn doc(&self) -> &Doc {
        &self.doc
    }

    /// A shareable copy of the CIB, including the status. The first call after a change makes the copy.
    pub fn snapshot(&mut self) -> Arc<Doc> {
        Arc::clone(self.snapshot.get_or_insert_with(|| Arc::new(self.doc.clone())))
    }

    pub fn version(&self) -> Version {
        self.version
    }

    /// Whether all members of the current view have the same CIB.
    pub fn is_synced(&self) -> bool {
        matches!(self.phase, Phase::Synced)
    }

    /// Handles one input. Drain [`Store::poll_effect`] before the next one.
    pub fn handle(&mut self, now: Instant, input: Input) {
        self.now = now;
        // Only external inputs can change the CIB.
        if matches!(input, Input::View(_) | Input::Delivered { .. }) {
            self.snapshot = None;
        }
        match input {
            Input::View(view) => self.on_view(view),
            Input::Delivered { sender, message } => self.on_message(sender, message),
            Input::Request { id, who, op, force, now_seconds } => {
                self.on_request(id, who, op, force, now_seconds);
            }
            Input::Persisted { version } => self.on_persisted(version),
            Input::DiskFull { reason } => self.on_disk_full(&reason),
            Input::StopWaiting => self.stop_waiting(),
            Input::DismissLosses => self.dismiss_losses(),
            Input::Votes { votes, expected_votes } => {
                self.met.retain(|node| votes.contains_key(node));
                self.votes = votes;
                self.expected_votes = expected_votes;
                self.settle();
                self.acknowledge();
            }
        }

        // Compacting renumbers the XML nodes. That is safe here, because none of their ids is kept between inputs.
        let _ = self.doc.compact();
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        self.now = now;
        if self.save_due().is_some_and(|at| at <= now) {
            self.persist();
        }
        self.check_write();
        self.request_states();
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// When [`Store::handle_timeout`] has to be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let write_due = self.persisting.as_ref().map(|writing| writing.watch.due);
        [self.save_due(), write_due, self.states_due.map(|(at, _)| at)].into_iter().flatten().min()
    }

    fn emit(&mut self, effect: Effect) {
        self.effects.push_back(effect);
    }

    fn reply(&mut self, id: u64, result: Result<(), StoreError>) {
        self.emit(Effect::Reply { id, result });
    }

    // Membership

    fn on_view(&mut self, view: View) {
        self.reset_vouching(&view);
        self.durable.retain(|node, _| view.members.contains(node));
        self.met.extend(view.members.iter().chain(&view.met).filter(|node| **node != self.local));

        // From here on, `quorate` means that the view may change the configuration.
        let outnumbered = view.quorate && view.outnumbered;
        self.view = View { quorate: view.quorate && !outnumbered, outnumbered, ..view };
        self.generation = Generation::Inherited;
        self.logged_unsettled = false;

        // Internal writes describe the old view, so they fail. Clients' writes are kept for `resolve_pending`.
        for pending in std::mem::take(&mut self.pending) {
            if pending.write.who.internal {
                self.reply_overtaken(pending.request);
            } else {
                self.pending.push_back(pending);
            }
        }

        self.phase = Phase::Comparing { states: BTreeMap::new() };
        self.evidence.clear();
        self.states_due = Some((self.now + STATES_WAIT, STATES_WAIT));
        self.broadcast_state();
    }

    /// Fails a write that is not resent in the new view.
    fn reply_overtaken(&mut self, request: u64) {
        self.reply(request, Err(ErrorKind::Overtaken.into()));
    }

    fn on_message(&mut self, sender: NodeId, message: Message) {
        match message {
            Message::State(_) => {}
            Message::StateWithEvidence(state, evidence) => self.on_state(sender, state, *evidence),
            Message::StopWaiting { view } => {
                // The operator's decision applies only to the view that the operator saw.
                if view == self.view.id {
                    self.vouching.is_waived = true;
                }
                self.release_quorum();
            }
            Message::Dismiss(losses) => self.on_dismiss(losses),
            Message::Unreadable { view, reason } if view == self.view.id => {
                self.on_unreadable(sender, reason);
            }
            Message::Unreadable { .. } => {}
            Message::Full { view, xml, version, done, history } => {
                self.on_full(sender, view, &xml, version, done, history);
            }
            Message::Part { view, xml } => self.on_part(sender, view, &xml),
            Message::Write(write) => {
                // A write from another view is dropped, because the members might apply it to different CIBs. Its
                // origin resends or fails it.
                if self.is_synced() && write.view == self.view.id {
                    self.on_write(write);
                }
            }
            Message::Persisted { term, version } => self.on_member_persisted(sender, term, version),
            Message::Reserved { generation } => self.reserved = self.reserved.max(generation),
        }
    }

    /// Handles a member's report of what it has on disk, which may complete acknowledgements.
    fn on_member_persisted(&mut self, member: NodeId, term: Term, version: Version) {
        let reported = (term, version);
        let known = self.durable.entry(member).or_insert(reported);
        if *known < reported {
            *known = reported;
            self.written_by(member);
        }

        self.fail_if_left_behind_by(member);
        self.settle();
        self.acknowledge();
    }

    /// Ends the agreement on one CIB and resumes writing. All members get here at the same point in the total order.
    fn enter_synced(&mut self) {
        self.phase = Phase::Synced;
        self.lived = true;
        self.states_due = None;

        // The term comes first, so that no disk's report from an earlier term acknowledges a write below.
        self.begin_term();
        self.release_quorum();
        self.settle();
        self.emit(Effect::Synced { version: self.version });

        self.resolve_pending();
        self.persist();
        self.broadcast_durable();
        self.send_pending();
    }

    /// Looks up this node's pending writes in the shared state, and rebroadcasts client writes that are not
    /// part of it.
    fn resolve_pending(&mut self) {
        // A write that this node has applied is in doubt too: the winner's state may not have it.
        let mut unanswered = Vec::new();
        for AwaitingDisks { request, write, .. } in self.awaiting_disks.drain(..) {
            unanswered.push(Pending { request, write, sent: true });
        }
        unanswered.extend(self.pending.drain(..));
        unanswered.sort_by_key(|pending| pending.write.id.seq);

        for Pending { request, write, sent } in unanswered {
            match self.done.result(write.id) {
                Some(Some(error)) => self.reply(request, Err(error.into())),
                // The write succeeded, and is durable once the agreed state is.
                Some(None) => self.awaiting_disks.push(AwaitingDisks {
                    request,
                    write,
                    version: self.version,
                }),
                None if sent && write.who.internal => self.reply_overtaken(request),
                None => self.pending.push_back(Pending { request, write, sent: false }),
            }
        }
        self.acknowledge();
    }

    // Requests

    fn on_request(
        &mut self,
        id: u64,
        who: Requester,
        op: Operation,
        force: bool,
        now_seconds: i64,
    ) {
        if op.is_query() {
            let reason = "queries are read-only and are answered from a snapshot";
            return self.reply(id, Err(StoreError::new(ErrorKind::Invalid, reason)));
        }
        if self.pending.len() >= REQUESTS_MAX {
            return self.reply(id, Err(ErrorKind::Busy.into()));
        }
        if let Err(error) = crate::fits_declared_schema(&self.doc, &op, &who) {
            return self.reply(id, Err(error));
        }

        // `view` and `quorate` are set each time the write is sent.
        let write = Write {
            id: WriteId { origin: self.local, incarnation: self.incarnation, seq: self.next_seq },
            view: 0,
            quorate: false,
            uname: self.uname.clone(),
            who,
            force,
            now_seconds,
            op,
        };
        self.next_seq += 1;
        self.pending.push_back(Pending { request: id, write, sent: false });
        self.send_pending();
    }

    /// Broadcasts queued requests as far as the window allows, and rejects those that lack the required
    /// quorum.
    fn send_pending(&mut self) {
        if !self.is_synced() {
            return;
        }

        // A write that is in flight may still be applied, so it cannot be refused any more.
        let mut refused = Vec::new();
        self.pending.retain(|Pending { request, write, sent }| {
            let is_refused = !sent && needs_quorum(write) && !has_quorum_for(&self.view, write);
            if is_refused {
                refused.push(*request);
            }
            !is_refused
        });

        // The window keeps every write in flight among the results that `Done` remembers.
        let oldest_seq = self.pending.front().map_or(0, |pending| pending.write.id.seq);
        for Pending { write, sent, .. } in &mut self.pending {
            if write.id.seq >= oldest_seq + WINDOW {
                break;
            }
            if !*sent {
                *sent = true;
                write.view = self.view.id;
                write.quorate = has_quorum_for(&self.view, write);
                self.effects.push_back(Effect::Broadcast(Message::Write(write.clone())));
            }
        }

        let reason = if self.view.outnumbered { OUTNUMBERED } else { "" };
        for request in refused {
            self.reply(request, Err(StoreError::new(ErrorKind::NoQuorum, reason)));
        }
    }

    /// Applies a write, in the same way on every member.
    fn on_write(&mut self, write: Write) {
        let is_first_delivery = self.done.begin(write.id);
        if !is_first_delivery {
            return;
        }

        let result = if needs_quorum(&write) && !write.quorate {
            Err(ErrorKind::NoQuorum.into())
        } else {
            let context = Context {
                who: &write.who,
                origin: &write.uname,
                now_seconds: Some(write.now_seconds),
                validate: true,
                valid: self.valid,
                check_features: true,
                // Fallback for 0.6.0: its members would come to another result.
                hides_passwords: self.view.supports(Feature::HIDDEN_PASSWORDS),
            };
            apply(&mut self.doc, &write.op, &context)
        };
        self.done.finish(write.id, result.as_ref().err().map(|error| error.kind));

        let request = self.take_request(write.id);
        match result {
            Ok(applied) => self.on_applied(write, applied, request),
            Err(error) => {
                if let Some(request) = request {
                    self.reply(request, Err(error));
                }
            }
        }
        self.send_pending();
    }

    /// Removes a write from the queue, and returns its request. `None` if no local client waits for it.
    fn take_request(&mut self, id: WriteId) -> Option<u64> {
        let index = self.pending.iter().position(|pending| pending.write.id == id)?;
        self.pending.remove(index).map(|pending| pending.request)
    }

    /// Records a successful write, reports the change, and replies to `request` unless that must wait for the disks.
    fn on_applied(&mut self, write: Write, applied: Applied, request: Option<u64>) {
        let Applied { old, new, config_changed, patch, edits, .. } = applied;
        assert!(new.config() >= old.config(), "a write would lower the version {old} to {new}");

        self.version = new;
        if self.view.quorate {
            self.committed = new;
        }
        if config_changed {
            self.valid |= !write.op.is_status_only();
            if mutant(Mutant::Diverging) && self.votes.keys().max() == Some(&self.local) {
                let root = self.doc.root_id();
                self.doc.set_attr(root, "diverges", "true");
            }
            self.remember_lineage();
        }

        // Only the cluster's own writes can show that a node is down.
        if write.who.internal {
            for node in disks::reported_down(&write.op) {
                self.met.remove(&node);
            }
        }

        // The status section is not written to disk. A new configuration version is, even if a client has raised it
        // without another change.
        let must_store = config_changed || !old.same_config(new);
        if must_store && !write.who.internal {
            self.note_client_change(write.now_seconds);
        }
        self.note_unsaved(edits, must_store);

        if let Some(patch) = patch {
            self.emit(Effect::Changed {
                old,
                new,
                patch: Arc::new(patch),
                config_changed,
                origin: write.id.origin,
                asked: Some(Requested {
                    who: write.who.clone(),
                    operation: write.op.name(),
                    at_s: write.now_seconds,
                }),
            });
        }

        if must_store {
            // `acknowledge` replies once enough disks have the change.
            if let Some(request) = request {
                self.awaiting_disks.push(AwaitingDisks { request, write, version: new });
            }
            self.persist_soon();
        } else if let Some(request) = request {
            self.reply(request, Ok(()));
        }
        self.settle();
    }

    /// Adds the current configuration state to `history`.
    fn remember_lineage(&mut self) {
        let lineage = lineage(&self.doc);
        if self.history.back() != Some(&lineage) {
            self.history.push_back(lineage);
        }
        while self.history.len() > HISTORY_MAX {
            self.history.pop_front();
        }
    }
}

/// Forced writes and the cluster's own writes are applied even without quorum.
fn needs_quorum(write: &Write) -> bool {
    !write.force && !write.who.internal
}

/// An outnumbered partition runs resources, so it must be able to revoke a ticket, which is in the status.
fn has_quorum_for(view: &View, write: &Write) -> bool {
    view.quorate || (view.outnumbered && write.op.is_status_only())
}

/// Identifies a configuration state within its own history.
fn lineage(doc: &Doc) -> Lineage {
    let version = Version::of(doc);
    let root = doc.root();
    let names = ["cib-last-written", "update-origin", "update-client", "update-user"];
    let text = names.map(|n| root.attr(n).unwrap_or_default()).join("|");
    (version.admin_epoch, version.epoch, text)
}
