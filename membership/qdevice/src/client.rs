//! A node's side: connects to the witness, tells it the membership, and tells the cluster whether
//! the witness has given it the vote.
//!
//! The driver keeps the machine's contract (`handle`, `handle_timeout`, `poll_effect`,
//! `poll_timeout`), and passes on [`Effect::Vote`] to the other members as an ordered message. Once
//! all of them have it, it reports that with [`Input::Told`].
//!
//! A vote expires [`Settings::heartbeat`] after the node has sent the last message that the witness
//! has answered. The witness waits longer than that, by half, before it considers a silent node
//! lost and gives the vote to others.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use membership_base::{Instant, NodeId};

use crate::wire::{
    Algorithm, Changes, ErrorCode, Frame, Heuristics, Init, List, Message, NodeState, Reader,
    RingId, TieBreaker, Tls, Vote,
};

/// Pause before the next attempt to connect.
const RETRY: Duration = Duration::from_secs(1);
/// How long after the previous node a node connects if all of them have a reason to. Debian's
/// `corosync-qnetd` may crash if a node connects or disconnects during the handshake of another one.
const GAP: Duration = Duration::from_millis(100);
/// Signs of life requested for each heartbeat interval, so that one may be late.
const ECHOES: u32 = 4;

/// What the configuration says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The cluster's name.
    pub cluster: String,
    /// The local node.
    pub me: NodeId,
    /// The configured nodes.
    pub nodes: Vec<NodeId>,
    /// How the witness decides.
    pub algorithm: Algorithm,
    /// For equal partitions.
    pub tie_breaker: TieBreaker,
    /// Of equal partitions, the one that had the vote keeps it.
    pub keep_active: bool,
    /// Whether to use TLS.
    pub tls: Tls,
    /// How long a vote is valid without a sign of life from the witness.
    pub heartbeat: Duration,
    /// How long connecting may take, up to the witness's consent.
    pub connect_timeout: Duration,
    /// The node's own checks.
    pub checks: Option<Checks>,
}

/// When the node runs its own checks, and for how long at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checks {
    /// For those at regular times.
    pub timeout: Duration,
    /// For those after a change of the membership, or once the witness is connected.
    pub sync_timeout: Duration,
    /// Pause between regular ones; `None`: there are none.
    pub interval: Option<Duration>,
}

/// What the machine is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The ring has new members. Votes for the previous ring do not count any more.
    Ring {
        /// The ring.
        ring: RingId,
        /// Its members.
        members: Vec<NodeId>,
    },
    /// Whether the partition has quorum.
    Quorate(bool),
    /// The configuration has these nodes now.
    Configured(Vec<NodeId>),
    /// The cluster has another witness, or other settings for it. All members have stopped to count
    /// the votes of the former one; [`Input::Ring`] follows.
    Replaced(Box<Settings>),
    /// All members know, and act accordingly, what [`Effect::Vote`] said.
    Told {
        /// As in the effect.
        ring: RingId,
        /// As in the effect.
        vote: bool,
    },
    /// The connection that [`Effect::Connect`] asked for is there.
    Connected,
    /// TLS has begun.
    Secured,
    /// The connection has failed or ended, for this reason.
    Closed(String),
    /// Data from the witness.
    Received(Vec<u8>),
    /// The result of [`Effect::Check`].
    Checked(bool),
}

/// What the driver has to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Connect to the witness.
    Connect,
    /// Begin TLS, after everything has been sent.
    StartTls,
    /// Send data.
    Send(Vec<u8>),
    /// Close the connection, or stop connecting; [`Input::Closed`] must not follow.
    Close,
    /// Tell all members whether this node has the witness's vote in this ring.
    Vote {
        /// The ring.
        ring: RingId,
        /// Whether it has the vote.
        vote: bool,
    },
    /// Run the node's own checks, instead of those that may still be running. They fail if they
    /// take longer than this.
    Check(Duration),
    /// Something that an administrator should know.
    Notice(Notice),
}

/// What an administrator should know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The witness has accepted this node.
    Connected,
    /// The witness cannot be reached, or the connection has ended.
    Lost(String),
    /// This node has the vote, or does not.
    Vote(bool),
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::Connected => f.write_str("connected to the witness"),
            Notice::Lost(reason) => write!(f, "no connection to the witness: {reason}"),
            Notice::Vote(true) => f.write_str("the witness votes for this node's partition"),
            Notice::Vote(false) => f.write_str("this node does not have the witness's vote"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    /// Not connected; the next attempt is at this time.
    Down(Instant),
    Connecting,
    /// Waiting for the reply to the first message.
    Greeting,
    StartingTls,
    /// Waiting for the witness's consent.
    Introducing,
    Up,
    /// To be closed once the members know that this node does not have the vote.
    Ending,
}

/// The state as tools show it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Whether the witness has accepted this node.
    pub connected: bool,
    /// Whether an attempt to connect is in progress.
    pub connecting: bool,
    /// Whether the connection uses TLS.
    pub secured: bool,
    /// The last ring.
    pub ring: RingId,
    /// Its members.
    pub members: Vec<NodeId>,
    /// Whether the partition has quorum.
    pub quorate: bool,
    /// Whether this node has the vote; `None` if that is not decided.
    pub vote: Option<bool>,
    /// The result of the last checks.
    pub heuristics: Heuristics,
    /// Time of the connection.
    pub connected_at: Option<Instant>,
    /// Time of the last sign of life.
    pub heard_at: Option<Instant>,
}

/// The machine.
#[derive(Clone, Debug)]
pub struct Client {
    settings: Settings,
    link: Link,
    /// When connecting takes too long.
    connect_by: Instant,
    reader: Reader,
    seq: u32,
    secured: bool,
    ring: Option<(RingId, Vec<NodeId>)>,
    quorate: bool,
    /// What this node has said in this ring, and whether the members know it.
    vote: Option<(bool, bool)>,
    /// Numbers of decisions that this node confirms once the members know them.
    unconfirmed: Vec<Option<u32>>,
    /// When the last message was sent that the witness has answered.
    fresh: Instant,
    /// Requests for a sign of life, with the time of each.
    echoes: VecDeque<(u32, Instant)>,
    next_echo: Instant,
    heuristics: Heuristics,
    next_check: Option<Instant>,
    /// The running checks are for the membership, which is sent with their result.
    check_for_members: bool,
    /// The last reason why there is no connection, so that it is reported once.
    trouble: Option<String>,
    connected_at: Option<Instant>,
    heard_at: Option<Instant>,
    effects: VecDeque<Effect>,
}

impl Client {
    /// A node that waits for its first ring before it connects.
    pub fn new(settings: Settings) -> Client {
        Client {
            settings,
            link: Link::Down(Instant::default()),
            connect_by: Instant::default(),
            reader: Reader::default(),
            seq: 0,
            secured: false,
            ring: None,
            quorate: false,
            vote: None,
            unconfirmed: Vec::new(),
            fresh: Instant::default(),
            echoes: VecDeque::new(),
            next_echo: Instant::default(),
            heuristics: Heuristics::Undefined,
            next_check: None,
            check_for_members: false,
            trouble: None,
            connected_at: None,
            heard_at: None,
            effects: VecDeque::new(),
        }
    }

    /// The next thing to do.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// When to call [`Client::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.ring.as_ref()?;
        match self.link {
            Link::Down(retry) => Some(retry),
            Link::Connecting | Link::Greeting | Link::StartingTls | Link::Introducing => {
                Some(self.connect_by)
            }
            Link::Up => {
                let expiry = self.fresh + self.settings.heartbeat;
                [Some(self.next_echo), Some(expiry), self.next_check].into_iter().flatten().min()
            }
            Link::Ending => None,
        }
    }

    /// What the configuration says now.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The state for tools.
    pub fn status(&self) -> Status {
        let (ring, members) = self.ring.clone().unwrap_or_default();
        Status {
            connected: self.link == Link::Up,
            connecting: !matches!(self.link, Link::Up | Link::Down(_) | Link::Ending),
            secured: self.secured,
            ring,
            members,
            quorate: self.quorate,
            vote: self.vote.map(|(vote, _)| vote),
            heuristics: self.heuristics,
            connected_at: self.connected_at,
            heard_at: self.heard_at,
        }
    }

    /// Takes an input.
    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Ring { ring, members } => self.new_ring(now, ring, members),
            Input::Quorate(quorate) => {
                self.quorate = quorate;
                if self.link == Link::Up {
                    self.send_quorum();
                }
            }
            Input::Configured(nodes) => self.configured(nodes),
            Input::Replaced(settings) => self.replaced(now, *settings),
            Input::Told { ring, vote } => self.told(now, ring, vote),
            Input::Connected if self.link == Link::Connecting => {
                self.link = Link::Greeting;
                let cluster = self.settings.cluster.clone();
                self.send(Message::Preinit { cluster });
            }
            Input::Secured if self.link == Link::StartingTls => {
                self.secured = true;
                self.introduce(now);
            }
            Input::Connected | Input::Secured => {}
            Input::Closed(reason) => self.lost(now, &reason),
            Input::Received(bytes) => self.received(now, &bytes),
            Input::Checked(passed) => self.checked(now, passed),
        }
    }

    /// To be called at the time of [`Client::poll_timeout`].
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.ring.is_none() {
            return;
        }
        match self.link {
            Link::Down(retry) if now >= retry => {
                self.link = Link::Connecting;
                self.connect_by = now + self.settings.connect_timeout;
                self.effects.push_back(Effect::Connect);
            }
            Link::Connecting | Link::Greeting | Link::StartingTls | Link::Introducing
                if now >= self.connect_by =>
            {
                self.end(now, "it has not answered in time");
            }
            Link::Up if now >= self.fresh + self.settings.heartbeat => {
                self.end(now, "it does not answer any more");
            }
            Link::Up => self.keep_up(now),
            _ => {}
        }
    }

    fn keep_up(&mut self, now: Instant) {
        if now >= self.next_echo {
            self.next_echo = now + self.settings.heartbeat / ECHOES;
            self.send(Message::EchoRequest);
            self.echoes.push_back((self.seq, now));
        }
        if self.next_check.is_some_and(|at| now >= at) {
            self.check(false);
        }
    }

    fn new_ring(&mut self, now: Instant, ring: RingId, members: Vec<NodeId>) {
        if self.ring.is_none() {
            self.link = Link::Down(now + self.turn());
        }
        self.ring = Some((ring, members));
        self.vote = None;
        match self.link {
            Link::Up => self.check(true),
            // Nothing is to be expected from the witness now, so nobody has to wait for it.
            _ => self.say(false),
        }
    }

    /// Runs the checks, or continues without them if there are none.
    fn check(&mut self, for_members: bool) {
        let Some(checks) = self.settings.checks else {
            if for_members {
                self.send_members();
            }
            return;
        };
        self.next_check = None;
        self.check_for_members |= for_members;
        let limit = if for_members { checks.sync_timeout } else { checks.timeout };
        self.effects.push_back(Effect::Check(limit));
    }

    fn checked(&mut self, now: Instant, passed: bool) {
        let before = self.heuristics;
        self.heuristics = if passed { Heuristics::Pass } else { Heuristics::Fail };
        self.next_check = self.settings.checks.and_then(|c| c.interval).map(|pause| now + pause);
        if self.link != Link::Up {
            return;
        }
        if std::mem::take(&mut self.check_for_members) {
            self.send_members();
        } else if self.heuristics != before && self.settings.algorithm != Algorithm::Lms {
            // With `lms` the witness may then give a vote to others without taking back this one.
            self.send(Message::HeuristicsChange(self.heuristics));
        }
    }

    fn told(&mut self, now: Instant, ring: RingId, vote: bool) {
        if self.ring.as_ref().is_some_and(|(r, _)| *r == ring)
            && let Some((said, known)) = &mut self.vote
            && *said == vote
        {
            *known = true;
            for seq in std::mem::take(&mut self.unconfirmed) {
                self.reply(seq, Message::VoteInfoReply);
            }
            self.finish_ending(now);
        }
    }

    /// Tells the members whether this node has the vote.
    fn say(&mut self, vote: bool) {
        let Some((ring, _)) = self.ring else { return };
        if self.vote.is_none_or(|(said, _)| said != vote) {
            self.vote = Some((vote, false));
            self.effects.push_back(Effect::Notice(Notice::Vote(vote)));
            self.effects.push_back(Effect::Vote { ring, vote });
        }
    }

    /// Closes the connection, but not before the members know that this node does not have the
    /// vote: the witness may give it to others as soon as the connection is closed.
    fn end(&mut self, now: Instant, reason: &str) {
        self.trouble(reason);
        self.link = Link::Ending;
        self.say(false);
        self.finish_ending(now);
    }

    fn finish_ending(&mut self, now: Instant) {
        if self.link == Link::Ending && self.vote.is_none_or(|(vote, known)| !vote && known) {
            self.effects.push_back(Effect::Close);
            self.down(now);
        }
    }

    fn lost(&mut self, now: Instant, reason: &str) {
        if !matches!(self.link, Link::Down(_)) {
            self.trouble(reason);
            self.down(now);
            self.say(false);
        }
    }

    fn trouble(&mut self, reason: &str) {
        if self.trouble.as_deref() != Some(reason) {
            self.trouble = Some(reason.to_owned());
            self.effects.push_back(Effect::Notice(Notice::Lost(reason.to_owned())));
        }
    }

    fn down(&mut self, now: Instant) {
        // Those that did not get a connection keep their distance.
        let turn = if self.connected_at.is_some() { self.turn() } else { Duration::ZERO };
        self.link = Link::Down(now + RETRY + turn);
        self.reader = Reader::default();
        self.secured = false;
        self.unconfirmed.clear();
        self.echoes.clear();
        self.next_check = None;
        self.connected_at = None;
    }

    fn received(&mut self, now: Instant, bytes: &[u8]) {
        if matches!(self.link, Link::Down(_) | Link::Connecting | Link::Ending) {
            return;
        }
        self.reader.push(bytes);
        while let Some(frame) = self.reader.next() {
            match frame {
                Ok(frame) => self.message(now, frame),
                Err(refused) => {
                    self.end(now, &format!("it has sent an invalid message: {}", refused.error));
                }
            }
            if matches!(self.link, Link::Down(_) | Link::Ending) {
                return;
            }
        }
    }

    fn message(&mut self, now: Instant, frame: Frame) {
        match (self.link, frame.message) {
            (Link::Greeting, Message::PreinitReply { tls, .. }) => self.greeted(now, tls),
            (Link::Introducing, Message::InitReply { error: ErrorCode::NONE, .. }) => {
                self.accepted(now);
            }
            (_, Message::InitReply { error, .. } | Message::ServerError(error)) => {
                self.end(now, &format!("it refuses this node: {error}"));
            }
            (Link::Up, Message::EchoReply) => {
                while let Some((seq, sent)) = self.echoes.pop_front() {
                    if Some(seq) == frame.seq {
                        self.fresh = sent;
                        self.heard_at = Some(now);
                        break;
                    }
                }
            }
            (Link::Up, Message::VoteInfo { ring, vote }) => {
                self.decided(ring, vote);
                // The witness gives the vote to others once this node has confirmed that it lost
                // it, so the members have to know first.
                match self.vote {
                    Some((_, true)) => self.reply(frame.seq, Message::VoteInfoReply),
                    _ => self.unconfirmed.push(frame.seq),
                }
            }
            (
                Link::Up,
                Message::NodeListReply { ring, vote, .. }
                | Message::AskForVoteReply { ring, vote }
                | Message::HeuristicsChangeReply { ring, vote, .. },
            ) => self.decided(ring, vote),
            (Link::Up, Message::SetOptionReply(_)) => {}
            (_, other) => self.end(now, &format!("it has sent an unexpected message: {other:?}")),
        }
    }

    fn greeted(&mut self, now: Instant, theirs: Tls) {
        match (self.settings.tls, theirs) {
            (Tls::Required, Tls::Off) => {
                self.end(now, "it does not offer TLS, and `tls: required` is configured");
            }
            (Tls::Off, Tls::Required) => {
                self.end(now, "it requires TLS, and `tls: off` is configured");
            }
            (Tls::Off, _) | (_, Tls::Off) => self.introduce(now),
            _ => {
                self.link = Link::StartingTls;
                self.send(Message::StartTls);
                self.effects.push_back(Effect::StartTls);
            }
        }
    }

    fn introduce(&mut self, now: Instant) {
        let Some((ring, _)) = self.ring else { return };
        self.link = Link::Introducing;
        self.fresh = now;
        let s = &self.settings;
        let init = Init {
            node: s.me,
            algorithm: s.algorithm,
            heartbeat_ms: u32::try_from(s.heartbeat.as_millis()).unwrap_or(u32::MAX),
            tie_breaker: s.tie_breaker,
            ring,
        };
        self.send(Message::Init(init));
    }

    fn accepted(&mut self, now: Instant) {
        self.link = Link::Up;
        self.trouble = None;
        self.connected_at = Some(now);
        self.heard_at = Some(now);
        self.next_echo = now;
        self.effects.push_back(Effect::Notice(Notice::Connected));
        let keep_active = Some(self.settings.keep_active);
        self.send(Message::SetOption(Changes { heartbeat_ms: None, keep_active }));
        self.send_configured(true);
        self.check(true);
    }

    /// The witness decides only while all nodes report the same list.
    fn configured(&mut self, nodes: Vec<NodeId>) {
        if self.settings.nodes != nodes {
            self.settings.nodes = nodes;
            if self.link == Link::Up {
                self.send_configured(false);
            }
        }
    }

    /// The nodes connect one after the other, and all within [`RETRY`].
    fn turn(&self) -> Duration {
        let nodes = &self.settings.nodes;
        let count = |nodes: usize| u32::try_from(nodes).unwrap_or(u32::MAX);
        let before = count(nodes.iter().filter(|id| **id < self.settings.me).count());
        GAP.min(RETRY / count(nodes.len()).max(1)) * before
    }

    /// Connects again, as soon as it is this node's turn.
    fn replaced(&mut self, now: Instant, settings: Settings) {
        self.settings = settings;
        if !matches!(self.link, Link::Down(_)) {
            self.effects.push_back(Effect::Close);
        }
        self.down(now);
        // The other nodes are closing their connections as well, which the first one must not meet.
        self.link = Link::Down(now + GAP + self.turn());
        self.trouble = None;
        self.heuristics = Heuristics::Undefined;
        self.check_for_members = false;
    }

    fn send_configured(&mut self, initial: bool) {
        let nodes = self.settings.nodes.iter().map(|id| (*id, None)).collect();
        let list = List::Config { initial, version: None };
        self.send(Message::NodeList { list, nodes });
    }

    fn decided(&mut self, ring: RingId, vote: Vote) {
        if self.ring.as_ref().is_none_or(|(ours, _)| *ours != ring) {
            return;
        }
        match vote {
            Vote::Ack => self.say(true),
            Vote::Nack => self.say(false),
            // The witness gives the vote to nobody else without taking it back first.
            Vote::AskLater | Vote::WaitForReply | Vote::NoChange => {}
        }
    }

    fn send_members(&mut self) {
        let Some((ring, members)) = &self.ring else { return };
        let nodes = members.iter().map(|id| (*id, None)).collect();
        let list = List::Membership { ring: *ring, heuristics: self.heuristics };
        self.send(Message::NodeList { list, nodes });
        self.send_quorum();
    }

    fn send_quorum(&mut self) {
        let Some((_, members)) = &self.ring else { return };
        let state = |id| if members.contains(id) { NodeState::Member } else { NodeState::Dead };
        let nodes = self.settings.nodes.iter().map(|id| (*id, Some(state(id)))).collect();
        let list = List::Quorum { quorate: self.quorate };
        self.send(Message::NodeList { list, nodes });
    }

    fn send(&mut self, message: Message) {
        self.seq = self.seq.wrapping_add(1);
        self.reply(Some(self.seq), message);
    }

    fn reply(&mut self, seq: Option<u32>, message: Message) {
        self.effects.push_back(Effect::Send(Frame { seq, message }.encode()));
    }
}
