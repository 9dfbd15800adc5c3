//! The replica.
//!
//! Every change is broadcast, and applied by all members in the order of the ring, so the members
//! of a view have the same CIB. The guarantees:
//!
//! * A write is answered once it has been applied locally and, if it changed the configuration,
//!   once the partition has quorum and the change is on the disks of nodes with a majority of the
//!   configured votes (or of all members, if these have fewer). So what was acknowledged survives
//!   every failure that leaves a quorum.
//! * A partition may have quorum although another one may have it as well (`two_node`, or by an
//!   operator's decision): see [`View::exclusive`]. There, such a write is answered only once all
//!   other nodes are known to be down, by a fence or an orderly shutdown, and no member has met
//!   them since. This begins a new generation, which wins over whatever those nodes have done in
//!   views of their own. Without fencing, nothing is ever known about a lost node, so writes do not
//!   wait for that, and what was acknowledged may lose against the state of the other partition.
//! * A generation may reach the disks of only some members, and would then win over a majority that
//!   goes on without these. So a partition with more than one member first reserves it, on as many
//!   disks as an acknowledgement needs. A majority that finds such a reservation begins a later
//!   generation, in the same way, before it acknowledges anything.
//! * A partition that is [outnumbered](View::outnumbered) counts as one without quorum here, except that
//!   its status can be changed.
//! * When a view begins, the members compare their states. If these differ, the same rule selects
//!   one on all of them: the highest term (generation, then view), then the latest change from a
//!   quorate view, then the highest version, then a node that has been in sync since it started,
//!   then the lowest node id. The owner of that state sends it, and all members take it over at the
//!   same point of the order. A state that has lost is handed out to be kept in a file, unless the
//!   winner has seen it before.
//! * The term names the last quorate view that a state has been through. In a quorate view it is
//!   the view's number, or more if a member brought a term that is as high; any other view keeps
//!   the highest one that was brought. A state is stored with its term, and a disk counts for an
//!   acknowledgement only if it has the view's term. Any two quorate views share a node, so what
//!   was acknowledged in a term is part of the state that wins in every later one. A node that was
//!   left behind in an older term loses, however high its version. (A counter of views would not
//!   do: if a view ends early, only some of its members have counted it, and the others may later
//!   reach the same number in another view.)
//! * The version never goes back: if a state that has lost had a higher one, the winner's state
//!   gets one that is higher still.
//! * A write is applied at most once, even if it is repeated after a change of the membership: the
//!   results of past writes are part of the replicated state.
//! * Writes of the cluster's own parts are not repeated in a new view ([`ErrorKind::Overtaken`]):
//!   they describe the old one, and those parts publish their present state again.
//!
//! All members take over a state at the same message of the order, and a write is only applied in
//! the view in which it was sent, so no write is ever lost between two states of the CIB.

mod agree;
mod disks;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cib_xml::Doc;
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Incarnation, Instant, NodeId, View};

use self::disks::{Generation, Journal, Unsaved};
use crate::apply::{Applied, Context, apply};
use crate::disk;
use crate::error::{ErrorKind, StoreError};
use crate::message::{Done, Lineage, Message, State, Write, WriteId};
use crate::operation::{Operation, Who};
use crate::version::{Standing, Term, Version};

/// Why the configuration is not changed in a partition that is [outnumbered](View::outnumbered).
pub const OUTNUMBERED: &str = "Systole runs on too few nodes, and the others could go on without \
                               this change; start it on a majority with 'systole cluster start'";
/// The maximum number of unanswered writes of one node that are under way; further ones wait.
const WINDOW: u64 = 256;
/// The maximum number of requests that wait at one node.
const REQUESTS_MAX: usize = 16_384;
/// If a write to disk contains this many changes, they are treated as a stream: the disk then rests
/// for as long as the write took. So more changes share a write, after which each member has to hear
/// from all others. A client that waits for each change has two in one write only on a disk that is
/// slower than those it waits for.
const STREAM: u32 = 2;
/// The maximum time from the beginning of a write to the end of the rest after it.
const WRITE_INTERVAL: Duration = Duration::from_millis(5);
/// How long the configuration has to stay as it is before `cib.xml` follows the journal.
const REST: Duration = Duration::from_secs(1);
/// The maximum time by which `cib.xml` is behind the journal.
const BEHIND_MAX: Duration = Duration::from_secs(5);
/// The maximum size of the journal in bytes, and of what waits to be appended to it: when it is
/// reached, the whole CIB is written.
const JOURNAL_MAX: usize = 8 << 20;
/// The number of earlier states of the configuration by which a winner recognises an older version
/// of itself.
const HISTORY_MAX: usize = 64;
/// How long members may take to report their state before that is logged; the interval then
/// doubles.
const STATES_WAIT: Duration = Duration::from_secs(5);
/// How long a write to disk may take before that is logged. After as long again the disk counts as
/// failed, if those of other members work.
const WRITE_MAX: Duration = Duration::from_secs(60);

/// What a replica starts with.
#[derive(Clone, Debug)]
pub struct Setup {
    /// This node.
    pub local: NodeId,
    /// Its name, for `update-origin`.
    pub uname: String,
    /// Identifies this start of the node.
    pub incarnation: Incarnation,
    /// All configured nodes that keep a CIB, with their votes.
    pub votes: BTreeMap<NodeId, u32>,
    /// How many votes are expected, also of those that keep none.
    pub expected_votes: u32,
    /// The CIB from disk, or [`crate::empty_cib`].
    pub doc: Doc,
    /// The most of a CIB, in bytes, that is sent in one message. The last one also has the results of past
    /// writes.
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
    Delivered {
        /// The sender.
        sender: NodeId,
        /// The message.
        message: Message,
    },
    /// A local client requests a change. Queries are answered from [`Store::snapshot`].
    Request {
        /// Identifies the request in the reply; unique among those that wait.
        id: u64,
        /// Who requests it.
        who: Who,
        /// The change.
        op: Operation,
        /// Make the change even without quorum.
        force: bool,
        /// Wall clock in seconds since 1970.
        now_seconds: i64,
    },
    /// What [`Effect::Persist`] has asked for is on disk.
    Persisted {
        /// The version of [`Effect::Persist`].
        version: Version,
    },
}

/// What a replica wants to be done.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Broadcast to all members, including this one, in total order.
    Broadcast(Message),
    /// Write to disk, then send [`Input::Persisted`]. There is only one at a time.
    Persist {
        /// What to write.
        save: disk::Save,
        /// The version that is then on disk.
        version: Version,
    },
    /// The reply to a request.
    Reply {
        /// The request.
        id: u64,
        /// The reason, if it was refused.
        result: Result<(), StoreError>,
    },
    /// The CIB changed.
    Changed {
        /// The version before.
        old: Version,
        /// The version after.
        new: Version,
        /// The changes.
        patch: Arc<Doc>,
        /// Whether the configuration changed.
        config_changed: bool,
        /// The node that the change comes from.
        origin: NodeId,
        /// Who requested what; `None` if the CIB was taken over from `origin`.
        asked: Option<Requested>,
    },
    /// This state lost against another one whose history does not include its configuration.
    SetAside {
        /// The state.
        doc: Doc,
        /// The reason, in a sentence.
        reason: String,
    },
    /// Something that an operator should know.
    Warning(String),
    /// This node cannot hold the common CIB, so it must not go on as a member.
    Failed(String),
    /// The CIB cannot be written to this, although there was no error.
    CannotWrite(String),
    /// All members of the view have the same CIB.
    Synced {
        /// Its version.
        version: Version,
    },
}

/// Who requested which change, and when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requested {
    /// The client.
    pub who: Who,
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
    /// Whether it was broadcast in the current view.
    sent: bool,
}

/// A request that was applied and waits for the disks.
#[derive(Clone, Debug)]
struct Applying {
    request: u64,
    write: Write,
    version: Version,
}

#[derive(Clone, Debug)]
enum Phase {
    /// Without a view yet, or comparing states.
    Comparing {
        states: BTreeMap<NodeId, State>,
    },
    /// Waiting for the state of the winner.
    Adopting {
        winner: NodeId,
        lost: bool,
        /// The members that cannot read it.
        unreadable: BTreeMap<NodeId, String>,
        /// The parts of it that have come.
        heard: String,
        /// At the winner: what it has yet to send, and the version that the CIB gets.
        unsent: Option<(String, Version)>,
    },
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
    /// A copy of the current `doc`, if one was requested since the last change.
    copy: Option<Arc<Doc>>,
    version: Version,
    part_max: usize,
    /// Whether the configuration is known to be valid.
    valid: bool,
    view: View,
    phase: Phase,
    /// See the module's documentation.
    term: Term,
    /// The highest term that a member brought into the view, and what belongs to it.
    view_term: Term,
    /// Nodes that a member has met since the CIB last recorded them as down.
    met: BTreeSet<NodeId>,
    /// The highest generation that any partition is known to have reserved.
    reserved: u64,
    /// How far this view has come with a generation of its own.
    generation: Generation,
    /// The CIB no longer records them as down.
    said_unsettled: bool,
    view_committed: Version,
    /// The version of the last change made in a quorate view, or of the CIB when one began.
    committed: Version,
    lived: bool,
    done: Done,
    history: VecDeque<Lineage>,
    next_seq: u64,
    pending: VecDeque<Pending>,
    applying: Vec<Applying>,
    /// What each member has on disk, as far as it has reported it: the newest term and version.
    durable: BTreeMap<NodeId, (Term, Version)>,
    /// The same for the local disk, and what is being written to it.
    local_durable: (Term, Version),
    persisting: Option<disks::Writing>,
    /// What has to be written next.
    unsaved: Unsaved,
    /// During a stream of changes: until when the disk rests after the last write.
    rest_until: Option<Instant>,
    /// Until when a write waits for more changes.
    write_after: Option<Instant>,
    /// `None` if `cib.xml` is up to date.
    journal: Option<Journal>,
    /// When to report next whose states are missing, and how long that has taken.
    states_due: Option<(Instant, Duration)>,
    now: Instant,
    effects: VecDeque<Effect>,
}

impl Store {
    /// A replica that knows no other nodes yet; `setup.doc` counts as being on disk.
    pub fn new(mut setup: Setup) -> Store {
        let Standing { term, committed, reserved } = disk::take_standing(&mut setup.doc);
        let version = Version::of(&setup.doc);
        let mut store = Store {
            local: setup.local,
            uname: setup.uname,
            incarnation: setup.incarnation,
            votes: setup.votes,
            expected_votes: setup.expected_votes,
            doc: setup.doc,
            copy: None,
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
            said_unsettled: false,
            states_due: None,
            view_committed: committed,
            committed,
            lived: false,
            done: Done::default(),
            history: VecDeque::new(),
            next_seq: 0,
            pending: VecDeque::new(),
            applying: Vec::new(),
            durable: BTreeMap::new(),
            local_durable: (term, version),
            persisting: None,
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

    /// The CIB, including the status, for use elsewhere. The first call after a change makes a
    /// copy.
    pub fn snapshot(&mut self) -> Arc<Doc> {
        Arc::clone(self.copy.get_or_insert_with(|| Arc::new(self.doc.clone())))
    }

    /// Its version.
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
            self.copy = None;
        }
        match input {
            Input::View(view) => self.on_view(view),
            Input::Delivered { sender, message } => self.on_message(sender, message),
            Input::Request { id, who, op, force, now_seconds } => {
                self.on_request(id, who, op, force, now_seconds);
            }
            Input::Persisted { version } => self.on_persisted(version),
            Input::Votes { votes, expected_votes } => {
                self.met.retain(|node| votes.contains_key(node));
                (self.votes, self.expected_votes) = (votes, expected_votes);
                self.settle();
                self.acknowledge();
            }
        }
        // No node ids are kept between inputs.
        let _ = self.doc.compact();
    }

    /// Handles the passing of time.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.now = now;
        if self.save_due().is_some_and(|at| at <= now) {
            self.persist();
        }
        self.check_write();
        self.ask_for_states();
    }

    /// The next effect to carry out.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// When [`Store::handle_timeout`] has to be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let write_due = self.persisting.as_ref().map(|writing| writing.due);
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
        self.durable.retain(|node, _| view.members.contains(node));
        self.met.extend(view.members.iter().chain(&view.met).filter(|node| **node != self.local));
        let outnumbered = view.quorate && view.outnumbered;
        self.view = View { quorate: view.quorate && !outnumbered, outnumbered, ..view };
        (self.generation, self.said_unsettled) = (Generation::Inherited, false);
        self.states_due = Some((self.now + STATES_WAIT, STATES_WAIT));
        self.phase = Phase::Comparing { states: BTreeMap::new() };
        let pending = std::mem::take(&mut self.pending);
        let (overtaken, repeated) = pending.into_iter().partition(|p| p.write.who.internal);
        self.pending = repeated;
        self.overtaken(overtaken);
        self.tell_state();
    }

    /// Ends writes that are not repeated in the new view.
    fn overtaken(&mut self, writes: VecDeque<Pending>) {
        for pending in writes {
            self.reply(pending.request, Err(ErrorKind::Overtaken.into()));
        }
    }

    fn on_message(&mut self, sender: NodeId, message: Message) {
        match message {
            Message::State(state) => self.on_state(sender, state),
            Message::Unreadable { view, reason } if view == self.view.id => {
                self.on_unreadable(sender, reason);
            }
            Message::Unreadable { .. } => {}
            Message::Full { view, xml, version, done, history } => {
                self.on_full(sender, view, &xml, version, done, history);
            }
            Message::Part { view, xml } => self.on_part(sender, view, &xml),
            Message::Write(write) => {
                if self.is_synced() && write.view == self.view.id {
                    self.on_write(write);
                }
            }
            Message::Persisted { term, version } => {
                let known = self.durable.entry(sender).or_insert((term, version));
                if *known < (term, version) {
                    *known = (term, version);
                    self.written_by(sender);
                }
                self.on_read_by(sender);
                self.settle();
                self.acknowledge();
            }
            Message::Reserved { generation } => self.reserved = self.reserved.max(generation),
        }
    }

    fn synced(&mut self) {
        self.phase = Phase::Synced;
        self.lived = true;
        self.states_due = None;
        self.begin_term();
        self.settle();
        self.emit(Effect::Synced { version: self.version });
        self.resolve_pending();
        self.persist();
        self.tell_durable();
        self.send_pending();
    }

    /// Looks up the results of this node's writes in the common state. Writes of clients that are
    /// not part of it are broadcast again.
    fn resolve_pending(&mut self) {
        let applying = std::mem::take(&mut self.applying);
        let applied = applying.into_iter().map(|a| Pending {
            request: a.request,
            write: a.write,
            sent: true,
        });
        let mut all: Vec<Pending> = applied.chain(self.pending.drain(..)).collect();
        all.sort_by_key(|p| p.write.id.seq);
        for mut pending in all {
            match self.done.result(pending.write.id) {
                Some(Some(kind)) => self.reply(pending.request, Err(kind.into())),
                Some(None) => self.applying.push(Applying {
                    request: pending.request,
                    write: pending.write,
                    version: self.version,
                }),
                None if pending.sent && pending.write.who.internal => {
                    self.overtaken([pending].into());
                }
                None => {
                    pending.sent = false;
                    self.pending.push_back(pending);
                }
            }
        }
        self.acknowledge();
    }

    // Requests

    fn on_request(&mut self, id: u64, who: Who, op: Operation, force: bool, now_seconds: i64) {
        if op.is_query() {
            let reason = "a query changes nothing: it is answered from a snapshot";
            return self.reply(id, Err(StoreError::new(ErrorKind::Invalid, reason)));
        }
        if self.pending.len() >= REQUESTS_MAX {
            return self.reply(id, Err(ErrorKind::Busy.into()));
        }
        if let Err(error) = crate::fits_declared_schema(&self.doc, &op, &who) {
            return self.reply(id, Err(error));
        }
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

    /// Broadcasts waiting requests as far as the window allows, and refuses those that need a
    /// quorum that does not exist.
    fn send_pending(&mut self) {
        if !self.is_synced() {
            return;
        }
        let view = &self.view;
        // Whoever runs resources has to be able to give up a ticket.
        let has_quorum =
            |write: &Write| view.quorate || view.outnumbered && write.op.is_status_only();
        let mut refused = Vec::new();
        self.pending.retain(|p| {
            let may = has_quorum(&p.write) || p.sent || p.write.force || p.write.who.internal;
            if !may {
                refused.push(p.request);
            }
            may
        });
        let first = self.pending.front().map_or(0, |p| p.write.id.seq);
        let mut messages = Vec::new();
        for pending in &mut self.pending {
            if pending.write.id.seq >= first + WINDOW {
                break;
            }
            if !pending.sent {
                pending.sent = true;
                (pending.write.view, pending.write.quorate) = (view.id, has_quorum(&pending.write));
                messages.push(Message::Write(pending.write.clone()));
            }
        }
        messages.into_iter().for_each(|m| self.emit(Effect::Broadcast(m)));
        let reason = if self.view.outnumbered { OUTNUMBERED } else { "" };
        for id in refused {
            self.reply(id, Err(StoreError::new(ErrorKind::NoQuorum, reason)));
        }
    }

    /// Applies a write, in the same way on every member.
    fn on_write(&mut self, write: Write) {
        if !self.done.begin(write.id) {
            return;
        }
        let result = if write.quorate || write.force || write.who.internal {
            let cx = Context {
                who: &write.who,
                origin: &write.uname,
                now_seconds: Some(write.now_seconds),
                validate: true,
                valid: self.valid,
                check_features: true,
            };
            apply(&mut self.doc, &write.op, &cx)
        } else {
            Err(ErrorKind::NoQuorum.into())
        };
        self.done.finish(write.id, result.as_ref().err().map(|e| e.kind));
        let request = match self.pending.iter().position(|p| p.write.id == write.id) {
            Some(at) => self.pending.remove(at).map(|p| p.request),
            None => None,
        };
        match result {
            Ok(applied) => self.applied(write, applied, request),
            Err(error) => {
                if let Some(request) = request {
                    self.reply(request, Err(error));
                }
            }
        }
        self.send_pending();
    }

    fn applied(&mut self, write: Write, applied: Applied, request: Option<u64>) {
        let Applied { old, new, config_changed, patch, edits, .. } = applied;
        let told_down = if write.who.internal { disks::told_down(&write.op) } else { Vec::new() };
        self.version = new;
        self.valid |= config_changed && !write.op.is_status_only();
        if self.view.quorate {
            self.committed = new;
        }
        if mutant(Mutant::Diverging)
            && config_changed
            && self.votes.keys().max() == Some(&self.local)
        {
            let root = self.doc.root_id();
            self.doc.set_attr(root, "diverges", "true");
        }
        if config_changed {
            self.remember_lineage();
        }
        // Somebody may raise the version alone.
        let stored = config_changed || !old.same_config(new);
        self.note_unsaved(edits, stored);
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
        match request {
            Some(request) if stored => {
                self.applying.push(Applying { request, write, version: new });
            }
            Some(request) => self.reply(request, Ok(())),
            None => {}
        }
        if stored {
            self.persist_soon();
        }
        self.told_down(&told_down);
        self.settle();
    }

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

/// What identifies a state of a configuration within its own history.
fn lineage(doc: &Doc) -> Lineage {
    let version = Version::of(doc);
    let root = doc.root();
    let names = ["cib-last-written", "update-origin", "update-client", "update-user"];
    let text = names.map(|n| root.attr(n).unwrap_or_default()).join("|");
    (version.admin_epoch, version.epoch, text)
}
