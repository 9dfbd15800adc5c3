//! Node side of the protocol: connects to the witness, reports the membership, and notifies the cluster
//! whether it holds the witness's vote.
//!
//! The driver follows the usual state machine contract (`handle`, `handle_timeout`, `poll_effect`,
//! `poll_timeout`) and broadcasts [`Effect::Vote`] as an ordered message. Once all members have it, the
//! driver reports [`Input::Told`].
//!
//! The vote is a lease. It expires [`Settings::heartbeat`] after the node sent the last message that the
//! witness answered. The witness waits 1.5 times as long before it declares a silent node lost and reassigns
//! the vote.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use membership_base::{Instant, NodeId};

use crate::wire::{
    Algorithm, Changes, ErrorCode, Frame, Heuristics, Init, List, Message, NodeState, Reader,
    RingId, TieBreaker, Tls, Vote,
};

/// Reconnect delay.
const RETRY: Duration = Duration::from_secs(1);
/// Stagger between nodes that connect at the same time. Debian's `corosync-qnetd` may crash if a node
/// connects or disconnects during another node's handshake.
const CONNECT_GAP: Duration = Duration::from_millis(100);
/// How long a ring that may be half of a split waits for [`Input::Yields`], before it is reported without.
const DELIBERATION_MAX: Duration = Duration::from_millis(500);
/// Echo requests per heartbeat interval, so that one late reply is tolerated.
pub const ECHOES: u32 = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    pub cluster: String,
    /// The local node.
    pub me: NodeId,
    /// The configured nodes.
    pub nodes: Vec<NodeId>,
    pub algorithm: Algorithm,
    pub tie_breaker: TieBreaker,
    /// In a tie, the partition that had the vote keeps it.
    pub keep_active: bool,
    pub tls: Tls,
    /// How long a vote stays valid without a reply from the witness.
    pub heartbeat: Duration,
    /// Timeout for connecting, including the handshake.
    pub connect_timeout: Duration,
    /// The node's heuristics.
    pub checks: Option<Checks>,
}

/// Schedule and timeouts for the heuristics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checks {
    /// Timeout for periodic runs.
    pub timeout: Duration,
    /// Timeout for runs after a membership change or after connecting to the witness.
    pub sync_timeout: Duration,
    /// Interval between periodic runs; `None` disables them.
    pub interval: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// A new ring was installed. Votes for the previous ring no longer count.
    Ring { ring: RingId, members: Vec<NodeId> },
    /// Whether the partition has quorum.
    Quorate(bool),
    /// A ring follows, and then [`Input::Yields`] for it.
    Deliberating,
    /// Whether the nodes that the ring with this number has lost should get the vote.
    Yields { ring: u64, yields: bool },
    /// The configured node list changed.
    Configured(Vec<NodeId>),
    /// The witness or its settings changed. All members have stopped counting the old witness's votes;
    /// [`Input::Ring`] follows.
    Replaced(Box<Settings>),
    /// All members have received and applied an [`Effect::Vote`].
    Told { ring: RingId, vote: bool },
    /// These nodes hold no vote: they have announced their leave, or fence devices have reported, since the ring
    /// with this number was installed, that they are off.
    PoweredOff { ring: u64, nodes: Vec<NodeId> },
    /// The connection requested by [`Effect::Connect`] is established.
    Connected,
    /// The TLS handshake has completed.
    Secured,
    /// The connection has failed or ended, for this reason.
    Closed(String),
    /// Data from the witness.
    Received(Vec<u8>),
    /// The result of [`Effect::Check`].
    Checked(bool),
}

/// An action for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Connect to the witness.
    Connect,
    /// Start TLS after flushing pending output.
    StartTls,
    Send(Vec<u8>),
    /// Close the connection, or stop connecting; [`Input::Closed`] must not follow.
    Close,
    /// Notify all members whether this node has the witness's vote in this ring.
    Vote {
        ring: RingId,
        vote: bool,
    },
    /// The witness confirms that this node, which is alone in the ring, was the last one with quorum.
    WasLast {
        ring: RingId,
    },
    /// Run the heuristics with this timeout, replacing any run in progress. A timeout counts as failure.
    Check(Duration),
    Notice(Notice),
}

/// An event to log for the administrator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The witness has accepted this node.
    Connected,
    /// The witness cannot be reached, or the connection has ended.
    Lost(String),
    /// This node gained or lost the vote.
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
    /// Waiting for the witness to accept this node.
    Introducing,
    Up,
    /// Closing, once the members know that this node no longer has the vote.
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
    pub members: Vec<NodeId>,
    /// Whether the partition has quorum.
    pub quorate: bool,
    /// Whether this node has the vote; `None` if that is not decided.
    pub vote: Option<bool>,
    /// The last heuristics result.
    pub heuristics: Heuristics,
    pub connected_at: Option<Instant>,
    /// When the witness last replied.
    pub last_reply_at: Option<Instant>,
}

/// The client state machine.
#[derive(Clone, Debug)]
pub struct Client {
    settings: Settings,
    link: Link,
    /// Connect deadline.
    connect_by: Instant,
    reader: Reader,
    seq: u32,
    secured: bool,
    ring: Option<(RingId, Vec<NodeId>)>,
    quorate: bool,
    /// See [`Input::Yields`]. It ends when this node gets the vote all the same.
    yields: bool,
    /// Until when that is awaited.
    deliberation: Option<Instant>,
    /// The report of the ring's members waits for it.
    is_report_held: bool,
    /// Whether the witness has been sent this ring's members on this connection.
    is_ring_reported: bool,
    /// Nodes that are known to be down in this ring, until the witness can be told.
    down_nodes: Vec<NodeId>,
    /// The vote this node announced in this ring, and whether the members have received it.
    vote: Option<(bool, bool)>,
    /// Sequence numbers of decisions to acknowledge once the members have received them.
    unconfirmed: Vec<Option<u32>>,
    /// Send time of the last message that the witness answered.
    fresh: Instant,
    /// The end of the lease that this node held in this ring when its connection broke. No other partition can
    /// have been granted the vote before then.
    exclusive_until: Option<Instant>,
    /// Outstanding echo requests and their send times.
    echoes: VecDeque<(u32, Instant)>,
    next_echo: Instant,
    heuristics: Heuristics,
    next_check: Option<Instant>,
    /// The running heuristics belong to a membership report, which is sent with their result.
    check_for_members: bool,
    /// The last connection error, kept to report it only once.
    connection_error: Option<String>,
    failures: u32,
    connected_at: Option<Instant>,
    last_reply_at: Option<Instant>,
    effects: VecDeque<Effect>,
}

impl Client {
    /// Creates a client that connects once it has its first ring.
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
            yields: false,
            deliberation: None,
            is_report_held: false,
            is_ring_reported: false,
            down_nodes: Vec::new(),
            vote: None,
            unconfirmed: Vec::new(),
            fresh: Instant::default(),
            exclusive_until: None,
            echoes: VecDeque::new(),
            next_echo: Instant::default(),
            heuristics: Heuristics::Undefined,
            next_check: None,
            check_for_members: false,
            connection_error: None,
            failures: 0,
            connected_at: None,
            last_reply_at: None,
            effects: VecDeque::new(),
        }
    }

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
                let all = [Some(self.next_echo), Some(expiry), self.next_check, self.deliberation];
                all.into_iter().flatten().min()
            }
            Link::Ending => None,
        }
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// How many connections, and attempts to connect, have failed. Until one has, nothing says that the witness is down.
    pub fn failures(&self) -> u32 {
        self.failures
    }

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
            last_reply_at: self.last_reply_at,
        }
    }

    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Ring { ring, members } => self.new_ring(now, ring, members),
            Input::Quorate(quorate) => {
                self.quorate = quorate;
                if self.link == Link::Up {
                    self.send_quorum();
                }
            }
            Input::Deliberating => self.deliberation = Some(now + DELIBERATION_MAX),
            Input::Yields { ring, yields } => {
                if self.ring.as_ref().is_some_and(|(current, _)| current.seq == ring) {
                    self.yields = yields;
                    self.end_deliberation();
                }
            }
            Input::Configured(nodes) => self.configured(nodes),
            Input::Replaced(settings) => self.replaced(now, *settings),
            Input::Told { ring, vote } => self.told(now, ring, vote),
            Input::PoweredOff { ring, nodes } => self.report_powered_off(ring, nodes),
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
                self.end(now, "the witness did not respond in time");
            }
            Link::Up if now >= self.fresh + self.settings.heartbeat => {
                self.end(now, "the witness stopped responding");
            }
            Link::Up => self.keep_alive(now),
            _ => {}
        }
    }

    fn end_deliberation(&mut self) {
        self.deliberation = None;
        if std::mem::take(&mut self.is_report_held) {
            self.send_members();
        }
    }

    fn keep_alive(&mut self, now: Instant) {
        if self.deliberation.is_some_and(|until| now >= until) {
            self.end_deliberation();
        }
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
            self.link = Link::Down(now + self.stagger_delay());
        }
        if 2 * members.len() > self.settings.nodes.len() {
            self.deliberation = None;
        }
        self.yields = false;
        self.is_report_held = false;
        self.ring = Some((ring, members));
        self.vote = None;
        self.is_ring_reported = false;
        self.down_nodes.clear();
        self.exclusive_until = None;
        match self.link {
            Link::Up => self.check(true),
            // No reply can be expected from the witness now, so do not make the members wait.
            _ => self.announce_vote(false),
        }
    }

    /// Runs the heuristics, or proceeds directly if there are none.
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
            // With `lms`, the witness may then vote for another partition without revoking this vote.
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

    fn report_powered_off(&mut self, seq: u64, nodes: Vec<NodeId>) {
        // In a later ring, the nodes may have been back.
        if self.ring.as_ref().is_none_or(|(ring, _)| ring.seq != seq) {
            return;
        }

        self.down_nodes.retain(|node| !nodes.contains(node));
        self.down_nodes.extend(nodes);
        self.send_down_nodes();
    }

    /// The witness ignores a report about a ring that it does not know.
    fn send_down_nodes(&mut self) {
        if let Some((ring, _)) = self.ring
            && self.link == Link::Up
            && self.is_ring_reported
            && !self.down_nodes.is_empty()
        {
            let nodes = std::mem::take(&mut self.down_nodes);
            self.send(Message::PoweredOff { ring, nodes });
        }
    }

    /// Notifies the members whether this node has the vote.
    fn announce_vote(&mut self, vote: bool) {
        let Some((ring, _)) = self.ring else { return };
        if self.vote.is_none_or(|(said, _)| said != vote) {
            self.vote = Some((vote, false));
            self.effects.push_back(Effect::Notice(Notice::Vote(vote)));
            self.effects.push_back(Effect::Vote { ring, vote });
        }
    }

    /// Closes the connection, but only after the members know that this node has lost the vote.
    /// `corosync-qnetd` and the witness of 0.2.0 reassign it as soon as the connection closes.
    fn end(&mut self, now: Instant, reason: &str) {
        self.connection_error(reason);
        self.link = Link::Ending;
        self.announce_vote(false);
        self.finish_ending(now);
    }

    fn finish_ending(&mut self, now: Instant) {
        if self.link == Link::Ending && self.vote.is_none_or(|(vote, known)| !vote && known) {
            self.effects.push_back(Effect::Close);
            self.down(now);
        }
    }

    fn lost(&mut self, now: Instant, reason: &str) {
        if self.link == Link::Up && matches!(self.vote, Some((true, _))) {
            self.exclusive_until = Some(self.fresh + self.settings.heartbeat);
        }
        if !matches!(self.link, Link::Down(_)) {
            self.connection_error(reason);
            self.down(now);
            self.announce_vote(false);
        }
    }

    fn connection_error(&mut self, reason: &str) {
        // A connection that is ending has been counted.
        if self.link != Link::Ending {
            self.failures = self.failures.wrapping_add(1);
        }

        if self.connection_error.as_deref() != Some(reason) {
            self.connection_error = Some(reason.to_owned());
            self.effects.push_back(Effect::Notice(Notice::Lost(reason.to_owned())));
        }
    }

    fn down(&mut self, now: Instant) {
        // Nodes whose connection attempt failed are already staggered.
        let stagger_delay =
            if self.connected_at.is_some() { self.stagger_delay() } else { Duration::ZERO };
        self.link = Link::Down(now + RETRY + stagger_delay);
        self.reader = Reader::default();
        self.secured = false;
        self.is_ring_reported = false;
        self.is_report_held = false;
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
                    self.end(
                        now,
                        &format!("the witness sent an invalid message: {}", refused.error),
                    );
                }
            }
            if matches!(self.link, Link::Down(_) | Link::Ending) {
                return;
            }
        }
    }

    fn message(&mut self, now: Instant, frame: Frame) {
        match (self.link, frame.message) {
            (Link::Greeting, Message::PreinitReply { tls, .. }) => self.on_preinit_reply(now, tls),
            (Link::Introducing, Message::InitReply { error: ErrorCode::NONE, .. }) => {
                self.accepted(now);
            }
            (_, Message::InitReply { error, .. } | Message::ServerError(error)) => {
                self.end(now, &format!("the witness rejected this node: {error}"));
            }
            (Link::Up, Message::EchoReply) => {
                while let Some((seq, sent)) = self.echoes.pop_front() {
                    if Some(seq) == frame.seq {
                        self.fresh = sent;
                        self.last_reply_at = Some(now);
                        break;
                    }
                }
            }
            (Link::Up, Message::VoteInfo { ring, vote }) => {
                self.decided(ring, vote);
                // The witness reassigns the vote once this node acknowledges the loss, so the members must be
                // notified first.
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
            (Link::Up, Message::WasLast { ring }) => {
                self.effects.push_back(Effect::WasLast { ring })
            }
            (Link::Up, Message::SetOptionReply(_)) => {}
            (_, other) => {
                self.end(now, &format!("the witness sent an unexpected message: {other:?}"))
            }
        }
    }

    fn on_preinit_reply(&mut self, now: Instant, theirs: Tls) {
        match (self.settings.tls, theirs) {
            (Tls::Required, Tls::Off) => {
                self.end(now, "the witness does not offer TLS, but `tls: required` is configured");
            }
            (Tls::Off, Tls::Required) => {
                self.end(now, "the witness requires TLS, but `tls: off` is configured");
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
        self.connection_error = None;
        self.connected_at = Some(now);
        self.last_reply_at = Some(now);
        self.next_echo = now;
        self.effects.push_back(Effect::Notice(Notice::Connected));
        let keep_active = Some(self.settings.keep_active);
        self.send(Message::SetOption(Changes { heartbeat_ms: None, keep_active }));
        self.send_configured(true);
        self.vouch_for_absent_nodes(now);
        self.check(true);
    }

    /// A witness that has restarted would wait for the votes that its predecessor may have granted to other nodes.
    fn vouch_for_absent_nodes(&mut self, now: Instant) {
        let Some((_, members)) = &self.ring else { return };
        if self.exclusive_until.take().is_some_and(|until| now < until) {
            let absent = self.settings.nodes.iter().filter(|node| !members.contains(node));
            self.down_nodes = absent.copied().collect();
        }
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

    /// This node's stagger delay. Nodes connect one at a time, all within [`RETRY`].
    fn stagger_delay(&self) -> Duration {
        let nodes = &self.settings.nodes;
        let count = |nodes: usize| u32::try_from(nodes).unwrap_or(u32::MAX);
        let before = count(nodes.iter().filter(|id| **id < self.settings.me).count());
        CONNECT_GAP.min(RETRY / count(nodes.len()).max(1)) * before
    }

    /// Reconnects after this node's stagger delay.
    fn replaced(&mut self, now: Instant, settings: Settings) {
        self.settings = settings;
        self.exclusive_until = None;
        if !matches!(self.link, Link::Down(_)) {
            self.effects.push_back(Effect::Close);
        }
        self.down(now);
        // Add a gap so that the first node does not connect while the others are disconnecting.
        self.link = Link::Down(now + CONNECT_GAP + self.stagger_delay());
        self.connection_error = None;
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
            Vote::Ack => {
                let is_new = !matches!(self.vote, Some((true, _)));
                self.announce_vote(true);
                if is_new {
                    self.won();
                }
            }
            Vote::Nack => self.announce_vote(false),
            // The witness always revokes the vote before reassigning it.
            Vote::AskLater | Vote::WaitForReply | Vote::NoChange => {}
        }
    }

    fn is_alone(&self) -> bool {
        self.ring.as_ref().is_some_and(|(_, members)| members.len() == 1)
    }

    fn won(&mut self) {
        // The other side must not take the vote away when it has rebooted. With `lms`, it cannot.
        if self.reported_heuristics() != self.heuristics
            && self.settings.algorithm != Algorithm::Lms
        {
            self.send(Message::HeuristicsChange(Heuristics::Pass));
        }
        self.yields = false;

        if self.is_alone() && !self.quorate {
            self.send(Message::AskIfLast);
        }
    }

    /// Every witness prefers the better heuristics, so a node yields by reporting its own one grade lower.
    fn reported_heuristics(&self) -> Heuristics {
        if !self.yields {
            return self.heuristics;
        }
        match self.heuristics {
            Heuristics::Pass => Heuristics::Undefined,
            Heuristics::Undefined | Heuristics::Fail => Heuristics::Fail,
        }
    }

    fn send_members(&mut self) {
        if self.deliberation.is_some() {
            self.is_report_held = true;
            return;
        }
        let Some((ring, members)) = &self.ring else { return };
        let nodes = members.iter().map(|id| (*id, None)).collect();
        let list = List::Membership { ring: *ring, heuristics: self.reported_heuristics() };
        self.send(Message::NodeList { list, nodes });
        self.send_quorum();

        self.is_ring_reported = true;
        self.send_down_nodes();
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
