//! Views with virtual synchrony, on top of one of Corosync's process groups. A pure state machine.
//!
//! The daemons of a cluster are the members of a group. Corosync delivers their messages and the
//! changes of the group in one order, but a member that joins knows nothing of the others. So after
//! each change every member says what it is ([`Message::State`]), and the next view begins where the
//! last of these messages is delivered: at the same place of the order on all members. Payloads that
//! are delivered in between are ignored by all members, and their senders send them again.
//!
//! When a ring breaks, each part gets different last messages, and Corosync reports the change only after
//! them. So a payload is held back until a majority or all members have confirmed it, a safe one until all
//! have. What is still held when the next view begins is delivered in a transitional view.
//!
//! A process never joins the group twice. Hence the ring and the members identify a change, and a
//! state that belongs to an earlier one cannot be taken for a newer.
//!
//! Corosync counts the votes of hosts, whether a daemon runs there or not, and those of a quorum device.
//! With them, daemons that have just started could continue with an old CIB. So if all members are new,
//! they have no quorum until enough others have joined, whatever Corosync says. And a minority of the daemons
//! is [outnumbered](View::outnumbered).

#![forbid(unsafe_code)]

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use membership_base::{Delivered, Guarantee, Instant, NodeId, Versions, View};
use membership_quorum::{Rules, Votequorum};
use serde::{Deserialize, Serialize};

/// The largest part of a message, in bytes. Corosync takes up to 1 MB at a time.
const PART: usize = 256 << 10;
/// A member sends no more while this many bytes of it are under way.
const UNDER_WAY_MAX: usize = 4 << 20;
/// Nor while this many are held back here, because members have not confirmed them.
const HELD_MAX: usize = 16 << 20;
/// How often each member shows that it is alive.
const BEAT: Duration = Duration::from_secs(1);
/// A member is excluded if nothing is heard of it while this many beats of another one are delivered: its
/// process hangs. Corosync itself notices only whether the process and its host are alive. Time alone says
/// nothing, as Corosync delivers nothing while it forms a ring.
const BEATS_MISSED_MAX: u32 = 5;
/// What the number of Corosync's ring is multiplied by for its first view. That leaves room for further views in
/// it, below those of the next ring: the store relies on that where a term has not reached all disks.
const VIEWS_PER_RING: u64 = 256;
/// The first version of the protocol that leaves such room.
const VIEWS_PER_RING_SINCE: u8 = 11;
/// The first one in which all payloads are confirmed, and not only safe ones.
const CONFIRMS_ALL_SINCE: u8 = 11;

/// A member of the group: one run of a daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Process {
    /// Its node.
    pub node: NodeId,
    /// Its process number.
    pub pid: u32,
}

/// What identifies a ring of Corosync.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ring {
    /// The node that has formed it.
    pub node: u32,
    /// Its sequence number.
    pub seq: u64,
}

/// What happens, in the order in which Corosync reports it.
#[derive(Clone, Debug)]
pub enum Input {
    /// The members of the group have changed.
    Members {
        /// All members, with the local process.
        members: BTreeSet<Process>,
        /// Those that have left it.
        left: Vec<Process>,
    },
    /// Corosync has formed another ring, with these nodes.
    Ring(Ring, Vec<NodeId>),
    /// Corosync's verdict on quorum.
    Quorum {
        /// The ring that it is about.
        ring: Ring,
        /// Whether this partition may act.
        quorate: bool,
    },
    /// A message to the group.
    Message {
        /// The sender.
        from: Process,
        /// The bytes of [`Effect::Send`].
        bytes: Vec<u8>,
    },
    /// Send this to all members.
    Submit {
        /// The payload.
        bytes: Vec<u8>,
        /// When it may be delivered.
        guarantee: Guarantee,
    },
    /// Corosync has read its configuration again.
    Reloaded,
    /// This node has learned what the members of the view with this number did without it.
    Synced(u64),
    /// The operator says not to wait for other nodes.
    Unblocked,
}

/// What is to be done.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Send this to the group.
    Send(Vec<u8>),
    /// A new membership, or a new verdict on quorum.
    View(View),
    /// A message, in order.
    Deliver(Delivered),
    /// Read the configuration: from here on, all members use the new one.
    Configure,
    /// Log this for the operator.
    Warning(String),
    /// The others continue without this process, which did not respond, or which uses other versions
    /// of the protocol. It must end.
    Excluded(String),
}

/// What the members say to each other.
#[derive(Debug, Serialize, Deserialize)]
enum Message {
    /// What a member is, after a change.
    State { change: Change, state: State },
    /// A member's verdict on quorum has changed.
    Quorum { ring: Ring, quorate: bool },
    /// A payload, or a part of one that is too large for Corosync.
    Part {
        last: bool,
        safe: bool,
        // Read and written as a whole, not byte by byte.
        #[serde(with = "serde_bytes")]
        bytes: Vec<u8>,
    },
    /// The sender has received this many of the payloads that are confirmed in the view.
    Received { view: u64, count: u64 },
    /// The sender is alive.
    Beat,
    /// A member does not respond.
    Exclude(Process),
    /// Corosync's configuration has changed.
    Reloaded,
    /// The operator has ended the members' wait. Never sent while one has only version 10, as that does
    /// not wait.
    GoOn,
}

/// Follows the state of a member that would wait. Version 10 ignores it.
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

/// What identifies a change of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Change {
    ring: Ring,
    members: BTreeSet<Process>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct State {
    /// The number of its last view, or of the transitional one that will follow it.
    last: u64,
    versions: Versions,
    /// Its verdict on quorum in this ring, if it has one yet.
    quorate: Option<bool>,
    /// It is new, and by its own configuration too few are here to go on.
    #[serde(skip)]
    waits: bool,
}

/// A payload that is held back.
struct Held {
    delivered: Delivered,
    /// Its number in this view, if it has to be confirmed.
    number: Option<u64>,
    safe: bool,
}

/// The local member of the group.
pub struct Group {
    me: Process,
    versions: Versions,
    rules: Rules,
    votes: Votequorum,
    /// This process has yet to learn what the cluster did before it started.
    is_new: bool,
    /// The members of the view are all new, and wait for others.
    waits: bool,
    /// The nodes in Corosync's ring, with or without a daemon.
    hosts: Vec<NodeId>,
    /// The ring and the members now, without those that were excluded.
    now: Change,
    excluded: BTreeSet<Process>,
    view: View,
    /// The members of the last view that have been with this one ever since.
    transitional: BTreeSet<Process>,
    met: BTreeSet<NodeId>,
    /// A view has to be agreed on.
    forming: bool,
    states: BTreeMap<Process, State>,
    verdicts: BTreeMap<Process, bool>,
    own_verdict: Option<(Ring, bool)>,
    held: VecDeque<Held>,
    held_bytes: usize,
    /// Payloads to be confirmed in this view, and how many of them each member has received.
    numbered: u64,
    received: BTreeMap<Process, u64>,
    /// A confirmation is under way. The next one waits for it, and so covers more.
    is_confirming: bool,
    /// The beginnings of payloads.
    parts: BTreeMap<Process, Vec<u8>>,
    /// Payloads to be sent, and whether they are safe; and those that were sent and not yet delivered.
    outbox: VecDeque<(Vec<u8>, bool)>,
    under_way: VecDeque<(Vec<u8>, bool)>,
    outbox_bytes: usize,
    under_way_bytes: usize,
    /// How many of our own beats were delivered since something was heard of a member.
    missed: BTreeMap<Process, u32>,
    /// When to send the next beat; `None` until the last one has been delivered.
    beat_at: Option<Instant>,
    effects: VecDeque<Effect>,
}

impl Group {
    /// Before the process has joined the group.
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
            under_way: VecDeque::new(),
            outbox_bytes: 0,
            under_way_bytes: 0,
            missed: BTreeMap::new(),
            beat_at: Some(now + BEAT),
            effects: VecDeque::new(),
        }
    }

    /// The last view.
    pub fn view(&self) -> &View {
        &self.view
    }

    /// The ring of Corosync.
    pub fn ring(&self) -> Ring {
        self.now.ring
    }

    /// Whether the members have all just started, and have no quorum until others join.
    pub fn is_waiting(&self) -> bool {
        self.waits
    }

    /// Bytes that were submitted, and that Corosync has not ordered yet.
    pub fn backlog(&self) -> usize {
        self.outbox_bytes + self.under_way_bytes
    }

    /// Other votes are configured.
    pub fn configure(&mut self, rules: Rules) {
        self.votes = Votequorum::new(rules.clone());
        self.rules = rules;
    }

    /// Takes an input.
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
                // Members without quorum, and those of a transitional view, may all be new.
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

    /// The time has come.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.beat_at.take_if(|at| *at <= now).is_some() {
            self.send(&Message::Beat);
        }
    }

    /// What is to be done next.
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

    /// The next view has to be agreed on, possibly instead of one that was not.
    fn changed(&mut self) {
        self.forming = true;
        self.met.extend(self.now.members.iter().map(|process| process.node));
        self.parts.clear();
        while let Some(payload) = self.under_way.pop_back() {
            self.outbox.push_front(payload);
        }
        self.outbox_bytes += std::mem::take(&mut self.under_way_bytes);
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

    /// Delivers what is still held back, to those that have received the same and go on to `next` together.
    fn end_view(&mut self, next: &View) {
        if self.held.is_empty() {
            return;
        }
        let members = next.transitional_members.clone();
        let exclusive = self.votes.is_exclusive(&members);
        // Corosync gives no verdict on them, unless they are all members of one of the two views.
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

    fn announce(&mut self, view: View) {
        self.view = view.clone();
        self.effects.push_back(Effect::View(view));
    }

    fn message(&mut self, now: Instant, from: Process, bytes: &[u8]) {
        if !self.now.members.contains(&from) {
            return;
        }
        self.missed.insert(from, 0);
        let Some(message) = Message::decode(bytes) else {
            return self
                .warn(format!("the daemon on node {} has sent an unreadable message", from.node));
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
                    self.count_again();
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
                self.beat_at = Some(now + BEAT);
                self.look_for_silence();
            }
            Message::Beat => {}
            Message::Exclude(process) => self.exclude(from, process),
            Message::Reloaded => self.effects.push_back(Effect::Configure),
            // The sender repeats it in the next view, if that is necessary.
            Message::GoOn if self.forming => {}
            Message::GoOn => {
                self.is_new &= !std::mem::take(&mut self.waits);
                self.count_again();
            }
        }
        self.pump();
    }

    fn look_for_silence(&mut self) {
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
                "node {} and the others continue without this daemon, which has not responded for {} s",
                by.node, BEATS_MISSED_MAX
            );
            self.effects.push_back(Effect::Excluded(reason));
            return;
        }
        let was_member = self.now.members.remove(&process);
        if was_member {
            self.warn(format!(
                "the daemon on node {} has not responded for {BEATS_MISSED_MAX} s, although Corosync runs \
                 there: the others continue without it",
                process.node
            ));
            self.excluded.insert(process);
            self.transitional.remove(&process);
        }
        // A member that has joined since did not know that it was excluded, and needs the states again.
        if was_member || self.forming {
            self.changed();
        }
    }

    /// Begins the next view if everything about its members is known.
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
        let quorate = self.judge();
        let exclusive = self.votes.is_exclusive(&members);
        let outnumbered = self.are_outnumbered(&members);
        if outnumbered && !self.view.outnumbered && !self.waits {
            self.warn(
                "Systole runs on too few of the hosts that Corosync counts: the configuration cannot be \
                 changed until it has been started on a majority"
            );
        }
        let step = if version >= VIEWS_PER_RING_SINCE { VIEWS_PER_RING } else { 1 };
        let first = self.now.ring.seq.saturating_mul(step);
        let met = std::mem::take(&mut self.met).into_iter();
        let met = met.filter(|node| !members.contains(node)).collect();
        self.forming = false;
        self.numbered = 0;
        self.received.clear();
        let next = View {
            id: first.max(last + 1),
            quorate,
            exclusive,
            sole: exclusive || (quorate && quorum_is_sole(&self.rules)),
            outnumbered,
            transitional_members: nodes(&transitional),
            members,
            met,
            version,
        };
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
        // If a minority has quorum by its own votes, the operator has asked for that.
        self.rules.waits() || !two_node && !self.hosts.iter().all(is_here)
    }

    /// See [`View::outnumbered`]. If a minority has quorum by its own votes, the operator has asked for that.
    fn are_outnumbered(&self, members: &[NodeId]) -> bool {
        let Rules { votes, votes_only, .. } = &self.rules;
        let is_absent = |node: &&NodeId| !members.contains(node) && !votes_only.contains(node);
        let absent: Vec<NodeId> = votes.keys().filter(is_absent).copied().collect();
        self.hosts.iter().any(|host| absent.contains(host)) && self.votes.is_exclusive(&absent)
    }

    /// Ends the wait of all members, if the operator has ended it here.
    fn end_wait(&mut self) {
        if self.waits && !self.forming && !self.is_new {
            self.send(&Message::GoOn);
        }
    }

    /// Whether the members have quorum. Warns if only their wait withholds it.
    fn judge(&mut self) -> bool {
        let has_votes = self.verdicts.values().all(|quorate| *quorate);
        if has_votes && self.waits && self.is_new {
            self.warn(
                "Corosync has quorum, but this daemon has just started and waits for those on other \
                 nodes, which may have a newer CIB: start them, or run 'systole quorum unblock' if \
                 they are certainly off"
            );
        }
        let quorate = has_votes && !self.waits;
        // A member that goes on alone has nobody to learn from.
        self.is_new &= !quorate || self.now.members.len() > 1;
        quorate
    }

    /// The newest version of the protocol that all members can use. Whoever cannot talk to the member
    /// that has been there for longest has to go.
    fn common_version(&mut self) -> Option<u8> {
        let oldest = self
            .states
            .iter()
            .max_by_key(|(process, state)| (state.last, std::cmp::Reverse(**process)));
        let (oldest, state) = oldest.map(|(process, state)| (*process, *state))?;
        if self.versions.common(state.versions).is_none() {
            let reason = format!(
                "node {} can use {} of the protocol between nodes, this node {}: this node stays out of \
                 the cluster until both have the same release, or two consecutive ones",
                oldest.node, state.versions, self.versions
            );
            self.effects.push_back(Effect::Excluded(reason));
            return None;
        }
        let mut all = self.states.values().map(|state| state.versions);
        let first = all.next()?;
        let common = all.try_fold(first, Versions::common);
        common.map(|versions| versions.highest)
    }

    /// A verdict on quorum has changed.
    fn count_again(&mut self) {
        if self.forming {
            return self.install();
        }
        let quorate = self.judge();
        if quorate != self.view.quorate {
            let members = self.view.members.clone();
            let exclusive = self.view.exclusive;
            self.announce(View {
                id: self.view.id + 1,
                quorate,
                sole: exclusive || (quorate && quorum_is_sole(&self.rules)),
                transitional_members: members,
                met: Vec::new(),
                ..self.view.clone()
            });
            self.confirm();
        }
    }

    /// A payload at its place in the order.
    fn accept(&mut self, delivered: Delivered, safe: bool) {
        let needs_confirmation = safe || self.view.version >= CONFIRMS_ALL_SINCE;
        self.numbered += u64::from(needs_confirmation);
        self.held_bytes += delivered.bytes.len();
        self.held.push_back(Held {
            delivered,
            number: needs_confirmation.then_some(self.numbered),
            safe,
        });
        self.release();
        self.confirm();
    }

    /// Tells the others which payloads have arrived here.
    fn confirm(&mut self) {
        let is_news = self.received.get(&self.me).is_none_or(|told| *told < self.numbered);
        if is_news && !self.held.is_empty() && !self.is_confirming && !self.forming {
            self.is_confirming = true;
            self.send(&Message::Received { view: self.view.id, count: self.numbered });
        }
    }

    /// Delivers what no longer has to wait for confirmations.
    fn release(&mut self) {
        while self.held.front().is_some_and(|held| self.may_deliver(held)) {
            let Some(held) = self.held.pop_front() else { return };
            self.held_bytes -= held.delivered.bytes.len();
            self.effects.push_back(Effect::Deliver(held.delivered));
        }
    }

    fn may_deliver(&self, held: &Held) -> bool {
        let Some(number) = held.number else { return true };
        let have = self.received.iter().filter(|(_, count)| **count >= number);
        let have: Vec<NodeId> = have.map(|(process, _)| process.node).collect();
        have.len() == self.now.members.len() || (!held.safe && self.votes.is_exclusive(&have))
    }

    /// Adds a part to the payload that it belongs to.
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
        if from == self.me && self.under_way.pop_front().is_some() {
            self.under_way_bytes -= bytes.len();
        }
        self.accept(Delivered { sender: from.node, bytes }, safe);
    }

    /// Sends what may be sent now.
    fn pump(&mut self) {
        while !self.forming && self.under_way_bytes < UNDER_WAY_MAX && self.held_bytes < HELD_MAX {
            let Some((bytes, safe)) = self.outbox.pop_front() else { return };
            self.outbox_bytes -= bytes.len();
            self.under_way_bytes += bytes.len();
            let count = bytes.len().div_ceil(PART).max(1);
            for number in 1..=count {
                let part = bytes[(number - 1) * PART..bytes.len().min(number * PART)].to_vec();
                self.send(&Message::Part { last: number == count, safe, bytes: part });
            }
            self.under_way.push_back((bytes, safe));
        }
    }
}

/// Whether Corosync's quorum proves that no other partition has it, where the daemons have no majority. It
/// does if the other votes are those of nodes that only vote, as each of them is in one ring. It does not with
/// a quorum device: `corosync-qdevice` may keep a vote that the witness has given to others, indefinitely with
/// `lms` and `wait_for_all`.
fn quorum_is_sole(rules: &Rules) -> bool {
    rules.enabled && !rules.votes_only.is_empty() && rules.device.is_none()
}

/// The nodes of these processes, ascending.
fn nodes(processes: &BTreeSet<Process>) -> Vec<NodeId> {
    let nodes: BTreeSet<NodeId> = processes.iter().map(|process| process.node).collect();
    nodes.into_iter().collect()
}
