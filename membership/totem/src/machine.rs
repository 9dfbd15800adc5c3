//! The state machine: inputs, effects and timers.

mod commit;
mod configure;
mod datagrams;
mod effects;
mod ended;
mod gather;
mod heartbeats;
mod keys;
mod links;
mod merge;
mod outages;
mod path;
mod peers;
mod token;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use membership_base::{Delivered, Guarantee, Incarnation, Instant, NodeId, Rng, Versions};

use crate::outbox::{Assembler, Outbox};
use crate::seal::{Keyring, OVERHEAD, Reject, Sealer};
use crate::settings::Settings;
use crate::store::Ring;
use crate::wire::{ATTACHMENT_MAX, DATA_HEADER, Frame, NODES_MAX, Phase, RingId, Token};

use commit::Forming;
pub use configure::Configuration;
use effects::Effects;
use gather::Gather;
pub use keys::KeyChange;
use keys::Spare;
pub use peers::Liveness;
use peers::{Peer, SOON};

/// Ring sequence numbers are made durable this far ahead, so that forming a ring never waits for
/// the disk.
const PERSIST_AHEAD: u64 = 1 << 20;

/// After a pause the token has to come twice: only the second time it is certain that it has
/// visited all members since.
const DOUBTFUL_VISITS: u8 = 2;

/// The longest wait of a starting node for others that keep coming.
const START_MAX: Duration = Duration::from_secs(5);

/// The farewell is not repeated later, so several datagrams are sent at once.
const LEAVE_REPEAT: usize = 3;

/// Inputs from the driver.
#[derive(Clone, Debug)]
pub enum Input {
    /// Start the protocol; sent once.
    Start,
    /// A datagram arrived on a link.
    Packet {
        /// The link's number.
        link: u8,
        /// The datagram. It is decrypted where it is.
        bytes: BytesMut,
    },
    /// Send a message to all members, the local node included.
    Submit {
        /// Returned in [`Effect::Refused`].
        ticket: u64,
        /// The message.
        bytes: Vec<u8>,
        /// When it may be delivered.
        guarantee: Guarantee,
    },
    /// What all members of the next view should know about this one: at most 64 bytes, the rest is
    /// cut off. See [`RingView::attachments`].
    Attach(Vec<u8>),
    /// Use another configuration from now on. All members have to receive it at the same point of
    /// the order.
    Configure(Box<Configuration>),
    /// Whether a silent member keeps its place for [`Timing::tolerated`](crate::Timing::tolerated), during
    /// which nothing is delivered. It applies to those that fall silent from now on. All members should be
    /// told the same: the first one that gives a member up decides.
    ToleratePauses(bool),
    /// Another key, of an encrypted ring.
    Key(KeyChange),
    /// Leave the ring; the machine does nothing afterwards.
    Leave,
    /// The host of this peer has answered a datagram: nobody listens on the port.
    PortClosed(NodeId),
}

/// A new membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingView {
    /// Grows with every view.
    pub id: u64,
    /// The ring. A transitional view has the id of the ring that is about to be installed.
    pub ring: RingId,
    /// Ascending.
    pub members: Vec<NodeId>,
    /// The transitional members: those that moved here with us from the previous view, ascending.
    pub transitional_members: Vec<NodeId>,
    /// Members of rings that were agreed since the previous view and not installed here, ascending:
    /// any of them may have installed such a ring. Empty in a transitional view.
    pub met: Vec<NodeId>,
    /// Each member's attachment at the time the view was agreed; the same on all members. Empty in
    /// a transitional view.
    pub attachments: BTreeMap<NodeId, Vec<u8>>,
    /// The newest version of the protocol between nodes that all members can use; that of the
    /// previous view in a transitional one.
    pub version: u8,
    /// Announced only to deliver messages that could not become safe in the previous view; another
    /// view follows immediately.
    pub transitional: bool,
}

/// Why the machine forms a new ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The local node has just started.
    Start,
    /// The node has gone silent.
    Silent(NodeId),
    /// The node left on its own.
    Left(NodeId),
    /// The node was restarted.
    Restarted(NodeId),
    /// The node is forming a ring.
    Asked(NodeId),
    /// The node is in another ring that can be merged with ours.
    Merge(NodeId),
    /// The token was lost.
    TokenLoss,
    /// The commit token was lost, or recovery did not finish.
    CommitLoss,
    /// The members did not agree in time.
    NoConsensus,
    /// The local node was paused for so long that its view may be outdated.
    Paused,
    /// The node does not receive messages although its heartbeats arrive.
    NotReceiving(NodeId),
    /// The node has different messages than we have under the same sequence numbers.
    Diverged(NodeId),
    /// The node list has changed.
    Configured,
}

/// Effects for the driver to carry out.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Send a datagram; the same bytes may go to several nodes.
    Transmit {
        /// The receiver.
        to: NodeId,
        /// The link to use.
        link: u8,
        /// The datagram.
        bytes: Bytes,
    },
    /// Send a datagram that measures which size arrives: it must not be fragmented, neither here nor
    /// on its way.
    Probe {
        /// The receiver.
        to: NodeId,
        /// The link to use.
        link: u8,
        /// The datagram.
        bytes: Bytes,
    },
    /// A message, at its place in the order.
    Deliver(Delivered),
    /// A new membership, at its place in the order.
    View(RingView),
    /// A submitted message was refused: too many are waiting, it is too large, or the ring was
    /// left.
    Refused {
        /// The ticket of its `Submit`.
        ticket: u64,
        /// The message.
        bytes: Vec<u8>,
    },
    /// Make this durable soon, and pass it as `Settings::ring_seq` at the next start.
    Persist {
        /// No ring below this number will be used after a restart.
        ring_seq: u64,
    },
    /// The machine starts to form a ring: nothing is delivered until the next view.
    Gathering(Reason),
    /// A peer's liveness changed.
    Peer {
        /// The peer.
        node: NodeId,
        /// What it is now.
        liveness: Liveness,
    },
    /// A link to a peer went up or down.
    Link {
        /// The peer.
        node: NodeId,
        /// The link's number.
        link: u8,
        /// Whether it works.
        up: bool,
    },
    /// One of several links to a peer has failed, and not just for a moment, or works again.
    Outage {
        /// The peer.
        node: NodeId,
        /// The link's number.
        link: u8,
        /// Whether it has failed.
        failed: bool,
    },
    /// The local node was paused for this long, so its view of the cluster may be outdated. So may
    /// be the datagrams that arrived meanwhile: the driver should discard them.
    Paused(Duration),
    /// A peer has different messages than we have under the same sequence numbers, which must never
    /// happen. We leave its ring and enter the next view without transitional members, so that the
    /// layers above compare their state.
    Diverged {
        /// The peer.
        with: NodeId,
        /// The sequence number of a message up to which the two orders differ.
        seq: u64,
    },
    /// A peer has restarted with an incarnation that is not larger than the previous one: its state
    /// folder was lost and its clock set back, or it runs twice.
    IncarnationFell {
        /// The peer.
        node: NodeId,
        /// The previous incarnation.
        from: Incarnation,
        /// The new incarnation.
        to: Incarnation,
    },
    /// A peer can use none of the versions of the protocol that this ring uses: one of the two stays
    /// out.
    Incompatible {
        /// The peer.
        node: NodeId,
        /// The versions that it can use, in its ring if it has one.
        theirs: Versions,
        /// The versions that this node can use in its ring.
        ours: Versions,
    },
    /// A frame names a ring number that is implausibly far ahead; it is ignored.
    RingNumberRefused {
        /// The apparent sender of the frame.
        from: NodeId,
        /// The number.
        ring_seq: u64,
    },
    /// The daemon of this peer, which was left out because it is silent, has ended, as its host says, and
    /// was not started again. What it has started may still be running.
    Ended(NodeId),
    /// A datagram was rejected.
    Rejected {
        /// The link's number.
        link: u8,
        /// What was wrong with it.
        reject: Reject,
    },
}

/// State of one peer, for tools.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// The peer.
    pub node: NodeId,
    /// Whether we hear it.
    pub liveness: Liveness,
    /// Whether it reports that it hears us.
    pub hears_us: bool,
    /// The versions of the protocol that it can use, if this ring uses none of them.
    pub incompatible: Option<Versions>,
    /// The silence after which it would be suspected now.
    pub suspect_after: Duration,
    /// How long `liveness` has been what it is.
    pub since: Duration,
    /// The links to it, in the order of preference.
    pub links: Vec<LinkStatus>,
}

/// State of one link to one peer, for tools.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkStatus {
    /// Its number.
    pub link: u8,
    /// Whether we hear the peer on it.
    pub up: bool,
    /// Whether it carries messages to the peer, and not just heartbeats.
    pub used: bool,
    /// The time for the way there and back, on average; `None` before the first measurement.
    pub latency: Option<Duration>,
    /// How much is lost, on average.
    pub lost_per_mille: u32,
    /// The largest datagram that arrives, but no larger than [`Settings::datagram`]; `None` before
    /// that is known.
    pub datagram: Option<usize>,
}

/// State of the machine, for tools.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The current phase.
    pub phase: Phase,
    /// The installed ring.
    pub ring: RingId,
    /// Its members.
    pub members: Vec<NodeId>,
    /// All peers.
    pub peers: Vec<PeerStatus>,
    /// Bytes waiting to be sent.
    pub backlog: usize,
    /// Tokens accepted on the installed ring.
    pub tokens: u64,
    /// Highest message number of the installed ring.
    pub high: u64,
    /// The time that the token takes for one rotation while there is work; `None` before the first.
    /// Only the representative can leave out how long the token rests between messages.
    pub rotation: Option<Duration>,
    /// Tokens that were sent again since the start.
    pub resent_tokens: u64,
    /// Messages that were sent again since the start, because a member had missed them.
    pub resent_messages: u64,
}

/// A token or commit token that was sent and may have been lost.
pub(crate) struct Unconfirmed {
    pub(crate) ring: RingId,
    pub(crate) token_seq: u64,
    pub(crate) to: NodeId,
    pub(crate) bytes: Vec<u8>,
    pub(crate) interval: Duration,
    pub(crate) tries: u32,
    pub(crate) at: Instant,
}

/// The deadlines of the machine; heartbeat deadlines of peers are kept with the peers.
#[derive(Default)]
pub(crate) struct Timers {
    pub(crate) heartbeat: Option<Instant>,
    pub(crate) probe: Option<Instant>,
    /// When to look for silent peers: no later than the first of them becomes a suspect.
    pub(crate) silence: Option<Instant>,
    pub(crate) token_loss: Option<Instant>,
    pub(crate) hold: Option<Instant>,
    pub(crate) wake: Option<Instant>,
    pub(crate) join: Option<Instant>,
    pub(crate) consensus: Option<Instant>,
    pub(crate) start: Option<Instant>,
}

/// One node's side of the ring. See the crate documentation for its guarantees.
pub struct Totem {
    pub(crate) settings: Settings,
    pub(crate) me: NodeId,
    pub(crate) now: Instant,
    pub(crate) phase: Phase,
    pub(crate) keyring: Keyring,
    /// A second key that is accepted while the members change from one to the other.
    spare: Option<Spare>,
    sealer: Sealer,
    /// For the numbers of challenges.
    rng: Rng,
    pub(crate) peers: BTreeMap<NodeId, Peer>,
    /// The installed ring; before the first one, a ring of the local node alone with number 0.
    pub(crate) ring: Ring,
    /// The versions of the protocol that all members of this ring can use.
    versions: Versions,
    pub(crate) forming: Option<Forming>,
    /// Members of rings that were agreed since the last installation.
    pub(crate) met: BTreeSet<NodeId>,
    pub(crate) gather: Gather,
    /// How many times the gather phase was entered.
    pub(crate) generation: u64,
    /// The highest ring number seen anywhere.
    pub(crate) ring_seq: u64,
    persisted: u64,
    pub(crate) outbox: Outbox,
    pub(crate) assembler: Assembler,
    pub(crate) timers: Timers,
    pub(crate) unconfirmed: Option<Unconfirmed>,
    /// The token, while it rests here.
    pub(crate) held: Option<Token>,
    /// It rests at least until then, whoever asks for it.
    pub(crate) held_until: Instant,
    pub(crate) idle_visits: u32,
    /// Somebody has asked for the token since we passed it on.
    pub(crate) wanted: bool,
    /// Since when `aru` has not advanced although messages are missing.
    pub(crate) stalled: Option<(u64, Instant)>,
    /// So many visits of the token are missing until it is certain that the ring has not continued
    /// without us during a pause. Until then we send no messages.
    pub(crate) doubt: u8,
    /// When the token arrived last.
    pub(crate) visited_at: Instant,
    /// Peers that should get an extra heartbeat soon.
    pub(crate) tell: BTreeSet<NodeId>,
    pub(crate) last_heartbeat: Instant,
    /// Counts heartbeats, to measure one link after another.
    pub(crate) measured: u64,
    /// When the token was passed on, and how long it took to return.
    pub(crate) passed_at: Option<Instant>,
    pub(crate) rotation: Option<Duration>,
    pub(crate) resent_tokens: u64,
    pub(crate) resent_messages: u64,
    /// Whose turn it is to get a heartbeat, of those that are not neighbours.
    pub(crate) turn: usize,
    /// A starting node does not wait for others longer than until then.
    start_latest: Instant,
    /// Until then the ring is left in peace by nodes that could join it.
    pub(crate) merge_after: Instant,
    /// See [`Input::ToleratePauses`].
    tolerates_pauses: bool,
    pub(crate) attachment: Vec<u8>,
    pub(crate) effects: Effects,
    /// The datagrams of one frame, which come before them.
    first: Effects,
}

impl Totem {
    /// Creates a machine that does nothing until [`Input::Start`]. `now` is the driver's clock.
    ///
    /// # Panics
    /// If the local node is not among the nodes, or there are more than 256 nodes.
    pub fn new(settings: Settings, now: Instant) -> Totem {
        assert!(settings.nodes.iter().any(|n| n.node == settings.me), "the local node is a node");
        assert!(settings.nodes.len() <= NODES_MAX, "more nodes than a frame can name");
        let me = settings.me;
        let keyring = Keyring::new(&settings.cluster_name, settings.key.as_deref());
        let sealer = {
            let Settings { incarnation, salt, versions, .. } = settings;
            Sealer::new(&keyring, me, incarnation, salt, versions)
        };
        let peers = settings.nodes.iter().filter(|n| n.node != me);
        let peers = peers.map(|n| (n.node, Peer::new(n, &settings.link_priority, now))).collect();
        Totem {
            me,
            now,
            phase: Phase::Idle,
            keyring,
            spare: None,
            sealer,
            rng: Rng::new(settings.salt),
            peers,
            ring: Ring::new(RingId { seq: 0, rep: me }, vec![me]),
            versions: settings.versions,
            forming: None,
            met: BTreeSet::new(),
            gather: Gather::default(),
            generation: 0,
            ring_seq: settings.ring_seq,
            persisted: settings.ring_seq,
            outbox: Outbox::new(settings.backlog),
            assembler: Assembler::new(settings.message_max),
            timers: Timers::default(),
            unconfirmed: None,
            held: None,
            held_until: now,
            idle_visits: 0,
            wanted: false,
            stalled: None,
            doubt: 0,
            visited_at: now,
            tell: BTreeSet::new(),
            last_heartbeat: now,
            measured: 0,
            passed_at: None,
            rotation: None,
            resent_tokens: 0,
            resent_messages: 0,
            turn: 0,
            start_latest: now,
            merge_after: now,
            tolerates_pauses: false,
            attachment: Vec::new(),
            effects: Effects::default(),
            first: Effects::default(),
            settings,
        }
    }

    /// Takes one input.
    pub fn handle(&mut self, now: Instant, input: Input) {
        let paused = self.advance(now);
        match input {
            Input::Packet { .. } if paused => {}
            Input::Start => self.start(),
            Input::Packet { link, bytes } => self.on_packet(link, bytes),
            Input::Submit { ticket, bytes, guarantee } => self.submit(ticket, bytes, guarantee),
            Input::Attach(mut bytes) => {
                bytes.truncate(ATTACHMENT_MAX);
                self.attachment = bytes;
            }
            Input::Configure(new) => self.configure(*new),
            Input::ToleratePauses(tolerates) => self.tolerates_pauses = tolerates,
            Input::Key(change) => self.change_key(change),
            Input::Leave => self.leave(),
            Input::PortClosed(_) if paused => {}
            Input::PortClosed(node) => self.on_port_closed(node),
        }
        self.finish();
    }

    /// To be called when the time of [`Totem::poll_timeout`] has come.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.advance(now);
        if !matches!(self.phase, Phase::Idle | Phase::Left) {
            self.due_heartbeats();
            self.due_peers();
            self.due_probes();
            self.due_gather();
            self.due_token();
        }
        self.finish();
    }

    /// When to call [`Totem::handle_timeout`] at the latest.
    pub fn poll_timeout(&self) -> Option<Instant> {
        if matches!(self.phase, Phase::Idle | Phase::Left) {
            return None;
        }
        let t = &self.timers;
        [
            t.heartbeat,
            t.probe,
            t.silence,
            t.token_loss,
            t.hold,
            t.wake,
            t.join,
            t.consensus,
            t.start,
        ]
        .into_iter()
        .flatten()
        .chain(self.unconfirmed.as_ref().map(|u| u.at))
        .chain(self.soon_deadline())
        .chain(self.gather_deadline())
        .min()
    }

    /// Bytes of accepted messages that are not in the ring yet.
    pub fn backlog(&self) -> usize {
        self.outbox.len_bytes()
    }

    /// The state for tools.
    pub fn status(&self) -> Status {
        Status {
            phase: self.phase,
            ring: self.ring.id,
            members: self.ring.members.clone(),
            peers: self.peers.values().map(|p| p.status(self)).collect(),
            backlog: self.outbox.len_bytes(),
            tokens: self.ring.token_seq,
            high: self.ring.high,
            rotation: self.rotation,
            resent_tokens: self.resent_tokens,
            resent_messages: self.resent_messages,
        }
    }

    /// The only way to change the phase.
    pub(crate) fn enter(&mut self, phase: Phase) {
        assert!(self.phase.leads_to(phase), "{:?} does not lead to {phase:?}", self.phase);
        self.phase = phase;
    }

    fn start(&mut self) {
        if self.phase != Phase::Idle {
            return;
        }
        self.start_latest = self.now + START_MAX;
        self.timers.start = Some(self.now + self.settings.timing.start);
        self.await_more_nodes();
        self.timers.heartbeat = Some(self.now);
        self.note_ring_seq(self.ring_seq);
        self.start_gather(Reason::Start);
        let everybody: Vec<NodeId> = self.peers.keys().copied().collect();
        self.beat(&everybody, false);
    }

    /// More nodes may follow the one that was just met: where many start together, the first ones
    /// wait for them rather than form one ring after another.
    pub(crate) fn await_more_nodes(&mut self) {
        let pause = self.merge_pause(self.peers.len() + 1) / 2;
        if let Some(start) = &mut self.timers.start {
            let later = self.now + self.settings.timing.start + pause;
            *start = later.min(self.start_latest).max(*start);
        }
    }

    /// Advances the clock; true if the machine was not called for too long.
    fn advance(&mut self, now: Instant) -> bool {
        let gap = now.since(self.now);
        self.now = self.now.max(now);
        let alone = self.phase == Phase::Operational && self.ring.members.len() == 1;
        let inactive = matches!(self.phase, Phase::Idle | Phase::Left);
        if inactive || gap <= self.settings.timing.heartbeat + self.settings.timing.pause {
            return false;
        }
        // Peers may seem silent only because we were not listening.
        let resumes = self.resume_forming(gap);
        self.forgive_peers(resumes);
        if resumes {
            return false;
        }
        self.effects.push_back(Effect::Paused(gap));
        match self.phase {
            Phase::Operational if alone => {}
            Phase::Operational => self.doubt_ring(),
            _ => self.start_gather(Reason::Paused),
        }
        true
    }

    /// The others may have continued without us. If they have not, the token still rotates, and
    /// there is no reason to disturb them; if they have, they answer our probes from another ring.
    fn doubt_ring(&mut self) {
        self.doubt = DOUBTFUL_VISITS;
        let members: Vec<NodeId> =
            self.ring.members.iter().filter(|m| **m != self.me).copied().collect();
        self.beat(&members, true);
        self.timers.token_loss = Some(self.now + self.doubt_time());
        self.release_token();
        self.ask_for_token();
    }

    /// How long the token may take after a pause. While pauses are tolerated, the others still wait for
    /// this node, which may not be reachable yet, as after a live migration.
    pub(crate) fn doubt_time(&self) -> Duration {
        let rest = self.tolerated().saturating_sub(self.now.since(self.visited_at));
        rest.max(self.settings.timing.suspect + self.round())
    }

    fn finish(&mut self) {
        if self.soon_deadline().is_some_and(|at| at <= self.now) {
            let targets: Vec<NodeId> = std::mem::take(&mut self.tell).into_iter().collect();
            self.beat(&targets, false);
        }
    }

    /// When to send an extra heartbeat.
    fn soon_deadline(&self) -> Option<Instant> {
        let active = !matches!(self.phase, Phase::Idle | Phase::Left);
        (!self.tell.is_empty() && active).then(|| self.last_heartbeat + SOON)
    }

    fn submit(&mut self, ticket: u64, bytes: Vec<u8>, guarantee: Guarantee) {
        if self.phase == Phase::Left || bytes.len() > self.settings.message_max {
            self.effects.push_back(Effect::Refused { ticket, bytes });
            return;
        }
        if let Err(bytes) = self.outbox.push(bytes, guarantee == Guarantee::Safe) {
            self.effects.push_back(Effect::Refused { ticket, bytes });
            return;
        }
        self.work_arrived();
    }

    fn leave(&mut self) {
        if matches!(self.phase, Phase::Idle | Phase::Left) {
            self.enter(Phase::Left);
            return;
        }
        let targets: Vec<NodeId> = self.peers.keys().copied().collect();
        for _ in 0..LEAVE_REPEAT {
            self.send_bytes(&targets, &[&Frame::Leave.encode()], true);
        }
        self.enter(Phase::Left);
        self.held = None;
        self.unconfirmed = None;
        self.forming = None;
    }

    /// Notes the highest ring number, and requests a durable reserve in time.
    pub(crate) fn note_ring_seq(&mut self, seq: u64) {
        self.ring_seq = self.ring_seq.max(seq);
        if self.ring_seq.saturating_add(PERSIST_AHEAD / 4) > self.persisted {
            self.persisted = self.ring_seq.saturating_add(PERSIST_AHEAD);
            self.effects.push_back(Effect::Persist { ring_seq: self.persisted });
        }
    }

    /// Bytes available for a data frame's body, leaving room to wrap it again in recovery.
    pub(crate) fn body_max(&self) -> usize {
        self.datagram().saturating_sub(OVERHEAD + 2 * DATA_HEADER).max(512)
    }
}
