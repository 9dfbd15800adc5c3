//! Virtual synchrony on top of a Corosync process group, as a pure state machine.
//!
//! The cluster's daemons are the members of one group. Corosync delivers messages and group changes in total
//! order, but a joining member knows nothing about the others. After each change every member therefore
//! broadcasts its state (`Message::State`). The next view begins when the last state is delivered, at the
//! same point on all members. Payloads delivered in between are ignored by all members and resent by their
//! senders.
//!
//! When a ring breaks, each partition receives different final messages, and Corosync reports the change only
//! afterwards. A payload is therefore held until a majority or all members have acknowledged it, and a safe
//! payload until all have. Payloads still held when the next view begins are delivered in a transitional
//! view.
//!
//! A process never joins the group twice. The ring and the members therefore identify a change, and a state
//! from an earlier change cannot be mistaken for a newer one.
//!
//! Corosync counts the votes of all hosts, with or without a daemon, and of a quorum device. With these
//! votes, newly started daemons could continue with a stale CIB. If all members are new, they are therefore
//! inquorate until enough others join, regardless of Corosync's quorum. A minority of the daemons is also
//! marked [outnumbered](View::outnumbered).

#![forbid(unsafe_code)]

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use membership_base::{Delivered, Guarantee, Instant, NodeId, Versions, View};
use membership_quorum::{Rules, Votequorum};
use serde::{Deserialize, Serialize};

/// Maximum fragment size in bytes. Corosync accepts up to 1 MB at a time.
const PART: usize = 256 << 10;
/// A member stops sending while this many of its bytes are in flight.
const IN_FLIGHT_MAX: usize = 4 << 20;
/// A member also stops sending while it holds this many unacknowledged bytes.
const HELD_MAX: usize = 16 << 20;
/// Heartbeat interval.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// A member is considered hung and evicted if it stays silent while this many heartbeats of another member
/// are delivered. Corosync only detects dead processes and hosts. Elapsed time is not usable, because
/// Corosync delivers nothing during ring formation.
const BEATS_MISSED_MAX: u32 = 5;
/// Multiplier from a Corosync ring number to its first view id. This leaves room for further views below the
/// next ring's ids, which the store relies on when a term has not reached all disks.
const VIEWS_PER_RING: u64 = 256;

/// A member of the group: one run of a daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Process {
    pub node: NodeId,
    pub pid: u32,
}

/// A Corosync ring id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ring {
    /// The ring's representative.
    pub node: u32,
    pub seq: u64,
}

/// An input, in the order reported by Corosync.
#[derive(Clone, Debug)]
pub enum Input {
    /// The members of the group have changed.
    Members {
        /// All members, including the local process.
        members: BTreeSet<Process>,
        left: Vec<Process>,
    },
    /// Corosync has formed another ring, with these nodes.
    Ring(Ring, Vec<NodeId>),
    /// Corosync's quorum decision.
    Quorum {
        ring: Ring,
        /// Whether this partition may act.
        quorate: bool,
    },
    /// A message to the group.
    Message {
        from: Process,
        /// The bytes of [`Effect::Send`].
        bytes: Vec<u8>,
    },
    /// Send this to all members.
    Submit { bytes: Vec<u8>, guarantee: Guarantee },
    /// Corosync has reloaded its configuration.
    Reloaded,
    /// This node has caught up with the members of the view with this id.
    Synced(u64),
    /// The operator cancelled the wait for other nodes.
    Unblocked,
}

/// An action for the driver.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Send this to the group.
    Send(Vec<u8>),
    /// A new membership or quorum decision.
    View(View),
    /// The view with this id will lack a member, which missed its first heartbeat at this time.
    Silent { view: u64, node: NodeId, since: Instant },
    /// A message, in order.
    Deliver(Delivered),
    /// Reload the configuration; all members use the new one from this point.
    Configure,
    /// Log this for the operator.
    Warning(String),
    /// This process was evicted because it was unresponsive or has incompatible protocol versions. It must
    /// exit.
    Excluded(String),
}

/// A message between members.
#[derive(Debug, Serialize, Deserialize)]
enum Message {
    /// A member's state after a change.
    State { change: Change, state: State },
    /// A member's quorum decision has changed.
    Quorum { ring: Ring, quorate: bool },
    /// A payload, or a fragment of one that is too large for Corosync.
    Part {
        last: bool,
        safe: bool,
        // Serialized in bulk, not byte by byte.
        #[serde(with = "serde_bytes")]
        bytes: Vec<u8>,
    },
    /// Cumulative acknowledgement: the sender has received `count` of the view's payloads.
    Received { view: u64, count: u64 },
    /// Heartbeat.
    Beat,
    /// Evicts an unresponsive member.
    Exclude(Process),
    /// Corosync's configuration has changed.
    Reloaded,
    /// The operator cancelled the wait.
    GoOn,
}

/// Trailer byte after the state of a member that would wait.
const WAITS: u8 = 1;

impl Message {
    fn encode(&self) -> Vec<u8> {
        let mut bytes = postcard::to_allocvec(self).expect("all of these types can be encoded");
        if matches!(self, Message::State { state, .. } if state.waits) {
            bytes.push(WAITS);
        }
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Message> {
        let (mut message, rest) = postcard::take_from_bytes(bytes).ok()?;
        if let Message::State { state, .. } = &mut message {
            state.waits = rest.first() == Some(&WAITS);
        }
        Some(message)
    }
}

/// Identifies a group membership change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Change {
    ring: Ring,
    members: BTreeSet<Process>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct State {
    /// Id of the member's last view, or of the transitional view that will follow it.
    last: u64,
    versions: Versions,
    /// The member's quorum decision in this ring, if any.
    quorate: Option<bool>,
    /// The member is new, and its configuration requires more members to proceed.
    #[serde(skip)]
    waits: bool,
}

/// A payload that is held back.
struct Held {
    delivered: Delivered,
    /// Sequence number in this view.
    number: u64,
    safe: bool,
}

/// The local member of the group.
pub struct Group {
    me: Process,
    versions: Versions,
    rules: Rules,
    votes: Votequorum,
    /// This process has not yet caught up with the cluster since it started.
    is_new: bool,
    /// The members of the view are all new, and wait for others.
    waits: bool,
    /// The nodes in Corosync's ring, with or without a daemon.
    hosts: Vec<NodeId>,
    /// The current ring and members, without evicted ones.
    now: Change,
    excluded: BTreeSet<Process>,
    view: View,
    /// Members of the last view that have stayed with this process since.
    transitional: BTreeSet<Process>,
    met: BTreeSet<NodeId>,
    /// A new view is being formed.
    forming: bool,
    states: BTreeMap<Process, State>,
    verdicts: BTreeMap<Process, bool>,
    own_verdict: Option<(Ring, bool)>,
    held: VecDeque<Held>,
    held_bytes: usize,
    /// Number of payloads that need acknowledgement in this view, and each member's acknowledged count.
    numbered: u64,
    received: BTreeMap<Process, u64>,
    /// An acknowledgement is in flight. The next one waits for it and so covers more payloads.
    is_confirming: bool,
    /// Partially reassembled payloads.
    parts: BTreeMap<Process, Vec<u8>>,
    /// Unsent payloads with their safe flag, and payloads sent but not yet delivered.
    outbox: VecDeque<(Vec<u8>, bool)>,
    in_flight: VecDeque<(Vec<u8>, bool)>,
    outbox_bytes: usize,
    in_flight_bytes: usize,
    /// Local heartbeats delivered since the last message from each member.
    missed: BTreeMap<Process, u32>,
    /// When the last message of each node was delivered. Corosync does not say when it last heard one.
    heard_at: BTreeMap<NodeId, Instant>,
    /// When to send the next heartbeat; `None` until the previous one is delivered.
    beat_at: Option<Instant>,
    effects: VecDeque<Effect>,
}

impl Group {
    /// Creates the state machine, before the process has joined the group.
    pub fn new(now: Instant, me: Process, versions: Versions, rules: Rules) -> Group {
        Group {
            me,
            versions,
            votes: Votequorum::new(rules.clone()),
            rules,
            is_new: true,
            waits: false,
            hosts: Vec::new(),
            now: Change::default(),
            excluded: BTreeSet::new(),
            view: View::default(),
            transitional: BTreeSet::from([me]),
            met: BTreeSet::new(),
            forming: true,
            states: BTreeMap::new(),
            verdicts: BTreeMap::new(),
            own_verdict: None,
            held: VecDeque::new(),
            held_bytes: 0,
            numbered: 0,
            is_confirming: false,
            received: BTreeMap::new(),
            parts: BTreeMap::new(),
            outbox: VecDeque::new(),
            in_flight: VecDeque::new(),
            outbox_bytes: 0,
            in_flight_bytes: 0,
            missed: BTreeMap::new(),
            heard_at: BTreeMap::new(),
            beat_at: Some(now + HEARTBEAT_INTERVAL),
            effects: VecDeque::new(),
        }
    }

    /// Continues without waiting for others, because the previous daemon was the last one. Call this before the
    /// process joins, and only if [`may_resume`].
    pub fn resume(&mut self) {
        self.is_new = false;
    }

    /// The last view.
    pub fn view(&self) -> &View {
        &self.view
    }

    /// The current Corosync ring.
    pub fn ring(&self) -> Ring {
        self.now.ring
    }

    /// Whether the members have all just started, and have no quorum until others join.
    pub fn is_waiting(&self) -> bool {
        self.waits
    }

    /// Bytes submitted but not yet ordered by Corosync.
    pub fn backlog(&self) -> usize {
        self.outbox_bytes + self.in_flight_bytes
    }

    /// Applies new quorum rules.
    pub fn configure(&mut self, rules: Rules) {
        self.votes = Votequorum::new(rules.clone());
        self.rules = rules;
    }

    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Members { members, left } => self.members_changed(members, &left),
            Input::Ring(ring, hosts) => {
                (self.now.ring, self.hosts) = (ring, hosts);
                self.changed();
            }
            Input::Quorum { ring, quorate } => {
                self.own_verdict = Some((ring, quorate));
                self.send(&Message::Quorum { ring, quorate });
            }
            Input::Message { from, bytes } => self.message(now, from, &bytes),
            Input::Submit { bytes, guarantee } => {
                self.outbox_bytes += bytes.len();
                self.outbox.push_back((bytes, guarantee == Guarantee::Safe));
                self.pump();
            }
            Input::Reloaded => self.send(&Message::Reloaded),
            Input::Synced(view) => {
                // The members of an inquorate or transitional view may all be new.
                self.is_new &= view != self.view.id || !self.view.quorate || self.forming;
            }
            Input::Unblocked => {
                self.is_new = false;
                self.end_wait();
            }
        }
    }

    /// When [`Group::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.beat_at
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        if self.beat_at.take_if(|at| *at <= now).is_some() {
            self.send(&Message::Beat);
        }
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    fn send(&mut self, message: &Message) {
        self.effects.push_back(Effect::Send(message.encode()));
    }

    fn warn(&mut self, text: impl Into<String>) {
        self.effects.push_back(Effect::Warning(text.into()));
    }

    fn members_changed(&mut self, members: BTreeSet<Process>, left: &[Process]) {
        self.excluded.retain(|process| members.contains(process) && !left.contains(process));
        self.transitional.retain(|process| members.contains(process) && !left.contains(process));
        self.now.members = members.difference(&self.excluded).copied().collect();
        self.changed();
    }

    /// Starts forming the next view, abandoning any formation in progress.
    fn changed(&mut self) {
        self.forming = true;
        self.met.extend(self.now.members.iter().map(|process| process.node));
        self.parts.clear();
        while let Some(payload) = self.in_flight.pop_back() {
            self.outbox.push_front(payload);
        }
        self.outbox_bytes += std::mem::take(&mut self.in_flight_bytes);
        self.states.clear();
        self.verdicts.clear();
        self.missed.clear();
        if self.now.members.contains(&self.me) {
            let quorate = self.own_verdict.filter(|(ring, _)| *ring == self.now.ring);
            let state = State {
                last: self.view.id + u64::from(!self.held.is_empty()),
                versions: self.versions,
                quorate: quorate.map(|(_, quorate)| quorate),
                waits: self.is_new && self.are_too_few(),
            };
            self.send(&Message::State { change: self.now.clone(), state });
        }
    }

    /// Delivers held payloads to the members that received the same messages and move to `next` together.
    fn end_view(&mut self, next: &View) {
        if self.held.is_empty() {
            return;
        }
        let members = next.transitional_members.clone();
        let exclusive = self.votes.is_exclusive(&members);
        // Corosync's quorum decision applies only if these members match one of the two views.
        let judged = [next, &self.view].into_iter().find(|view| view.members == members);
        let quorate = judged.map_or(exclusive || self.rules.two_node, |view| view.quorate);
        self.announce(View {
            id: self.view.id + 1,
            quorate: self.view.quorate && quorate,
            exclusive,
            sole: judged.map_or(exclusive, |view| view.sole),
            outnumbered: self.view.outnumbered || judged.is_some_and(|view| view.outnumbered),
            transitional_members: members.clone(),
            members,
            met: Vec::new(),
            version: self.view.version,
        });
        for held in std::mem::take(&mut self.held) {
            self.effects.push_back(Effect::Deliver(held.delivered));
        }
        self.held_bytes = 0;
    }

    fn report_silence(&mut self, next: &View) {
        for (node, at) in self.heard_at.extract_if(.., |node, _| !next.members.contains(node)) {
            let since = at + HEARTBEAT_INTERVAL;
            self.effects.push_back(Effect::Silent { view: next.id, node, since });
        }
    }

    fn announce(&mut self, view: View) {
        self.view = view.clone();
        self.effects.push_back(Effect::View(view));
    }

    fn message(&mut self, now: Instant, from: Process, bytes: &[u8]) {
        if !self.now.members.contains(&from) {
            return;
        }
        self.missed.insert(from, 0);
        self.heard_at.insert(from.node, now);
        let Some(message) = Message::decode(bytes) else {
            return self.warn(format!("the daemon on node {} sent a malformed message", from.node));
        };
        match message {
            Message::State { change, state } => {
                if self.forming && change == self.now {
                    self.states.insert(from, state);
                    if let Some(quorate) = state.quorate {
                        self.verdicts.insert(from, quorate);
                    }
                    self.install();
                }
            }
            Message::Quorum { ring, quorate } => {
                if ring == self.now.ring {
                    self.verdicts.insert(from, quorate);
                    self.reevaluate_quorum();
                }
            }
            Message::Part { last, safe, bytes } => {
                if !self.forming {
                    self.part(from, last, safe, bytes);
                }
            }
            Message::Received { view, count } => {
                self.is_confirming &= from != self.me;
                if view == self.view.id && !self.forming {
                    self.received.insert(from, count);
                    self.release();
                }
                self.confirm();
            }
            Message::Beat if from == self.me => {
                self.beat_at = Some(now + HEARTBEAT_INTERVAL);
                self.check_heartbeats();
            }
            Message::Beat => {}
            Message::Exclude(process) => self.exclude(from, process),
            Message::Reloaded => self.effects.push_back(Effect::Configure),
            // The sender repeats the message in the next view if necessary.
            Message::GoOn if self.forming => {}
            Message::GoOn => {
                self.is_new &= !std::mem::take(&mut self.waits);
                self.reevaluate_quorum();
            }
        }
        self.pump();
    }

    fn check_heartbeats(&mut self) {
        let mut silent = Vec::new();
        for process in self.now.members.iter().filter(|process| **process != self.me) {
            let missed = self.missed.entry(*process).or_default();
            *missed += 1;
            if *missed == BEATS_MISSED_MAX {
                silent.push(*process);
            }
        }
        for process in silent {
            self.send(&Message::Exclude(process));
        }
    }

    fn exclude(&mut self, by: Process, process: Process) {
        if process == self.me {
            let reason = format!(
                "node {} and the other members evicted this daemon, which did not respond for {} s",
                by.node, BEATS_MISSED_MAX
            );
            self.effects.push_back(Effect::Excluded(reason));
            return;
        }
        let was_member = self.now.members.remove(&process);
        if was_member {
            self.warn(format!(
                "the daemon on node {} has not responded for {BEATS_MISSED_MAX} s, although Corosync is \
                 running there: evicting it",
                process.node
            ));
            self.excluded.insert(process);
            self.transitional.remove(&process);
        }
        // A member that joined since did not know of the eviction and needs the states again.
        if was_member || self.forming {
            self.changed();
        }
    }

    /// Installs the next view once all members' states are known.
    fn install(&mut self) {
        let members = &self.now.members;
        let is_known =
            |process| self.states.contains_key(process) && self.verdicts.contains_key(process);
        if !self.forming || members.is_empty() || !members.iter().all(is_known) {
            return;
        }
        let members = nodes(members);
        let Some(version) = self.common_version() else { return };
        let last = self.states.values().map(|state| state.last).max().unwrap_or_default();
        let transitional = std::mem::replace(&mut self.transitional, self.now.members.clone());
        self.waits = self.states.values().all(|state| state.waits);
        let quorate = self.evaluate_quorum();
        let exclusive = self.votes.is_exclusive(&members);
        let outnumbered = self.are_daemon_minority(&members);
        if outnumbered && !self.view.outnumbered && !self.waits {
            self.warn(
                "Systole is running on too few of Corosync's nodes: the configuration cannot be changed \
                 until it is started on a majority"
            );
        }
        let first = self.now.ring.seq.saturating_mul(VIEWS_PER_RING);
        let met = std::mem::take(&mut self.met).into_iter();
        let met = met.filter(|node| !members.contains(node)).collect();
        self.forming = false;
        self.numbered = 0;
        self.received.clear();
        let next = View {
            id: first.max(last + 1),
            quorate,
            exclusive,
            sole: exclusive || (quorate && quorum_is_unique(&self.rules)),
            outnumbered,
            transitional_members: nodes(&transitional),
            members,
            met,
            version,
        };
        self.report_silence(&next);
        self.end_view(&next);
        self.announce(next);
        self.end_wait();
    }

    /// Whether the members have to wait for others if they are all new.
    fn are_too_few(&self) -> bool {
        let Rules { votes, votes_only, two_node, wait_for_all, .. } = &self.rules;
        let members = nodes(&self.now.members);
        let is_here = |node: &NodeId| members.contains(node) || votes_only.contains(node);
        if votes.keys().all(is_here) || !wait_for_all && self.votes.is_exclusive(&members) {
            return false;
        }
        // A minority that is quorate by its own votes was explicitly allowed by the operator.
        self.rules.waits() || !two_node && !self.hosts.iter().all(is_here)
    }

    /// See [`View::outnumbered`]. A minority that is quorate by its own votes was explicitly allowed by the
    /// operator.
    fn are_daemon_minority(&self, members: &[NodeId]) -> bool {
        let Rules { votes, votes_only, .. } = &self.rules;
        let is_absent = |node: &&NodeId| !members.contains(node) && !votes_only.contains(node);
        let absent: Vec<NodeId> = votes.keys().filter(is_absent).copied().collect();
        self.hosts.iter().any(|host| absent.contains(host)) && self.votes.is_exclusive(&absent)
    }

    /// Cancels the wait on all members if the operator cancelled it locally.
    fn end_wait(&mut self) {
        if self.waits && !self.forming && !self.is_new {
            self.send(&Message::GoOn);
        }
    }

    /// Whether the members are quorate. Warns if only the wait prevents quorum.
    fn evaluate_quorum(&mut self) -> bool {
        let has_votes = self.verdicts.values().all(|quorate| *quorate);
        if has_votes && self.waits && self.is_new {
            self.warn(
                "Corosync has quorum, but this daemon has just started and is waiting for the daemons on \
                 other nodes, which may have a newer CIB: start them, or run 'systole quorum unblock' if \
                 you are sure that they are down"
            );
        }
        let quorate = has_votes && !self.waits;
        // A sole member has no peer to catch up from.
        self.is_new &= !quorate || self.now.members.len() > 1;
        quorate
    }

    /// The highest protocol version common to all members. Members incompatible with the oldest member are
    /// evicted.
    fn common_version(&mut self) -> Option<u8> {
        let oldest = self
            .states
            .iter()
            .max_by_key(|(process, state)| (state.last, std::cmp::Reverse(**process)));
        let (oldest, state) = oldest.map(|(process, state)| (*process, *state))?;
        if self.versions.common(state.versions).is_none() {
            let reason = format!(
                "node {} supports {} of the cluster protocol, but this node supports {}: this node cannot \
                 join the cluster until both run the same release or consecutive releases. {}",
                oldest.node,
                state.versions,
                self.versions,
                state.versions.remedy()
            );
            self.effects.push_back(Effect::Excluded(reason));
            return None;
        }
        let mut all = self.states.values().map(|state| state.versions);
        let first = all.next()?;
        let common = all.try_fold(first, Versions::common);
        common.map(|versions| versions.highest)
    }

    /// Re-evaluates quorum after a member's decision changed.
    fn reevaluate_quorum(&mut self) {
        if self.forming {
            return self.install();
        }
        let quorate = self.evaluate_quorum();
        if quorate != self.view.quorate {
            let members = self.view.members.clone();
            let exclusive = self.view.exclusive;
            self.announce(View {
                id: self.view.id + 1,
                quorate,
                sole: exclusive || (quorate && quorum_is_unique(&self.rules)),
                transitional_members: members,
                met: Vec::new(),
                ..self.view.clone()
            });
            self.confirm();
        }
    }

    /// Handles a payload delivered in total order.
    fn accept(&mut self, delivered: Delivered, safe: bool) {
        self.numbered += 1;
        self.held_bytes += delivered.bytes.len();
        self.held.push_back(Held { delivered, number: self.numbered, safe });
        self.release();
        self.confirm();
    }

    /// Acknowledges the payloads received so far.
    fn confirm(&mut self) {
        let is_news = self.received.get(&self.me).is_none_or(|told| *told < self.numbered);
        if is_news && !self.held.is_empty() && !self.is_confirming && !self.forming {
            self.is_confirming = true;
            self.send(&Message::Received { view: self.view.id, count: self.numbered });
        }
    }

    /// Delivers the payloads that have enough acknowledgements.
    fn release(&mut self) {
        while self.held.front().is_some_and(|held| self.may_deliver(held)) {
            let Some(held) = self.held.pop_front() else { return };
            self.held_bytes -= held.delivered.bytes.len();
            self.effects.push_back(Effect::Deliver(held.delivered));
        }
    }

    fn may_deliver(&self, held: &Held) -> bool {
        let have = self.received.iter().filter(|(_, count)| **count >= held.number);
        let have: Vec<NodeId> = have.map(|(process, _)| process.node).collect();
        have.len() == self.now.members.len() || (!held.safe && self.votes.is_exclusive(&have))
    }

    /// Appends a fragment to its payload.
    fn part(&mut self, from: Process, last: bool, safe: bool, bytes: Vec<u8>) {
        let begun = self.parts.remove(&from);
        let bytes = match begun {
            Some(mut begun) => {
                begun.extend(bytes);
                begun
            }
            None => bytes,
        };
        if !last {
            self.parts.insert(from, bytes);
            return;
        }
        if from == self.me && self.in_flight.pop_front().is_some() {
            self.in_flight_bytes -= bytes.len();
        }
        self.accept(Delivered { sender: from.node, bytes }, safe);
    }

    /// Sends as much as flow control allows.
    fn pump(&mut self) {
        while !self.forming && self.in_flight_bytes < IN_FLIGHT_MAX && self.held_bytes < HELD_MAX {
            let Some((bytes, safe)) = self.outbox.pop_front() else { return };
            self.outbox_bytes -= bytes.len();
            self.in_flight_bytes += bytes.len();
            let count = bytes.len().div_ceil(PART).max(1);
            for number in 1..=count {
                let part = bytes[(number - 1) * PART..bytes.len().min(number * PART)].to_vec();
                self.send(&Message::Part { last: number == count, safe, bytes: part });
            }
            self.in_flight.push_back((bytes, safe));
        }
    }
}

/// Whether a node that was the last one may rely on that after a restart of its daemon. Its Corosync keeps voting
/// meanwhile, so that holds only if new daemons on all other nodes would still wait for this one.
pub fn may_resume(rules: &Rules) -> bool {
    let others = Vec::from_iter(rules.votes.keys().copied().filter(|node| *node != rules.me));
    rules.wait_for_all || (rules.waits() && !Votequorum::new(rules.clone()).is_exclusive(&others))
}

/// Whether Corosync's quorum rules out another quorate partition when the daemons lack a majority. True if
/// the other votes belong to vote-only nodes, since each is in a single ring. False with a quorum device:
/// `corosync-qdevice` may keep a vote that the witness has reassigned, indefinitely with `lms` and
/// `wait_for_all`.
fn quorum_is_unique(rules: &Rules) -> bool {
    rules.enabled && !rules.votes_only.is_empty() && rules.device.is_none()
}

/// The nodes of these processes, ascending.
fn nodes(processes: &BTreeSet<Process>) -> Vec<NodeId> {
    let nodes: BTreeSet<NodeId> = processes.iter().map(|process| process.node).collect();
    nodes.into_iter().collect()
}
