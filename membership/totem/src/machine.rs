//! The Totem state machine: its inputs, effects, timers and state, and the dispatch of events.
//!
//! The machine does no I/O. A driver passes it [`Input`]s and timeouts, and executes the [`Effect`]s that it queues.
//! Each submodule adds one part of the protocol to [`Totem`]. A ring is formed in the phases gather (`gather`: agree on
//! the members), commit and recovery (`commit`), and then orders messages with a rotating token (`token`). `peers` and
//! `heartbeats` are the failure detector, which starts a new gather when a member is lost.
//!
//! The phase changes only in [`Totem::enter`], and the machine's clock never goes back.

mod abandoned;
mod calm;
mod commit;
mod configure;
mod contact;
mod datagrams;
mod effects;
mod exits;
mod faults;
mod gather;
mod heartbeats;
mod keys;
mod links;
mod loss;
mod merge;
mod outages;
mod path;
mod peers;
mod pieces;
mod progress;
mod quarantine;
mod regroup;
mod rivals;
mod starvation;
mod token;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use membership_base::{Delivered, Guarantee, Incarnation, Instant, NodeId, Rng, Versions};

use crate::notice::NoticeKey;
use crate::outbox::{Assembler, Outbox};
use crate::seal::{Keyring, OVERHEAD, Reject, Sealer};
use crate::settings::Settings;
use crate::store::Ring;
use crate::wire::{ATTACHMENT_MAX, DATA_HEADER, Frame, NODES_MAX, Phase, RingId, Token};

use abandoned::Abandoned;
use commit::Forming;
pub use configure::Configuration;
use effects::Effects;
pub use faults::Fault;
use faults::Faults;
use gather::Gather;
pub use keys::KeyChange;
use keys::Spare;
pub use peers::Liveness;
use peers::{EXTRA_SPACING, Peer};
use progress::Stall;
use regroup::Regrouping;

/// Ring sequence numbers are persisted this far ahead, so that ring formation never waits for the disk.
const PERSIST_AHEAD: u64 = 1 << 20;

/// Token visits required after a pause: only the second proves that the token has since visited all members.
const VISITS_AFTER_PAUSE: u8 = 2;

/// Upper limit on a starting node's wait while further nodes keep appearing.
const START_MAX: Duration = Duration::from_secs(5);

/// The leave message is never retransmitted, so several copies are sent at once.
const LEAVE_REPEAT: usize = 3;

/// Inputs from the driver.
#[derive(Clone, Debug)]
pub enum Input {
    /// Start the protocol; sent once.
    Start,
    /// A datagram arrived on a link.
    Packet {
        link: u8,
        /// The datagram; decrypted in place.
        bytes: BytesMut,
    },
    /// Send a message to all members, the local node included.
    Submit {
        /// Returned in [`Effect::Refused`].
        ticket: u64,
        bytes: Vec<u8>,
        guarantee: Guarantee,
    },
    /// Sets the data that all members of the next view receive about this node, truncated to 72 bytes. See
    /// [`RingView::attachments`].
    Attach(Vec<u8>),
    /// Switches to a new configuration. All members must receive it at the same point in the total order.
    Configure(Box<Configuration>),
    /// Whether a silent member is kept for [`Timing::tolerated`](crate::Timing::tolerated), during which
    /// nothing is delivered. Applies to members that fall silent from now on. All members should use the same
    /// setting, because the first to declare a member lost decides.
    ToleratePauses(bool),
    /// Whether this node's partition has quorum, which it may have without a majority of the nodes. Only a ring
    /// without quorum splits to form a majority, and it keeps no unreliable node out.
    Quorate(bool),
    /// Rotates the key of an encrypted ring.
    Key(KeyChange),
    /// Leave the ring; the machine does nothing afterwards.
    Leave,
    /// The peer's host replied to a datagram with "port unreachable".
    PortClosed(NodeId),
    /// Sets the nodes that the cluster has abandoned. None of them is configured.
    Abandoned(BTreeMap<NodeId, NoticeKey>),
}

/// A new membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingView {
    /// Increases with every view.
    pub id: u64,
    /// The ring. A transitional view has the id of the ring that is about to be installed.
    pub ring: RingId,
    /// In ascending order.
    pub members: Vec<NodeId>,
    /// The transitional members: those that moved here with us from the previous view, ascending.
    pub transitional_members: Vec<NodeId>,
    /// Members of rings committed since the previous view but not installed locally, ascending. Any of them
    /// may have installed such a ring. Empty in a transitional view.
    pub met: Vec<NodeId>,
    /// Nodes whose latest known incarnation has announced its leave, ascending. Members may know of different
    /// ones. Empty in a transitional view.
    pub left: Vec<NodeId>,
    /// The members of the previous ring that this one lacks, each with the time of the first heartbeat that it missed.
    pub silent: Vec<(NodeId, Instant)>,
    /// Each member's attachment at the time the view was agreed; the same on all members. Empty in
    /// a transitional view.
    pub attachments: BTreeMap<NodeId, Vec<u8>>,
    /// The highest cluster protocol version that all members support. A transitional view keeps the previous
    /// view's version.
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
    /// The node left voluntarily.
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
    /// The node sends heartbeats but does not receive messages.
    NotReceiving(NodeId),
    /// The local node's messages do not reach the others, so it leaves their ring.
    NotSending,
    /// Most packets to or from the node are lost.
    Lossy(NodeId),
    /// No member has supplied a missing message.
    Stalled,
    /// The node has different messages than we have under the same sequence numbers.
    Diverged(NodeId),
    /// The node list has changed.
    Configured,
    /// The local node leaves members of its minority behind, to form a majority with other nodes.
    Regrouping,
}

/// Effects for the driver to execute.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Send a datagram; the same bytes may go to several nodes.
    Transmit { to: NodeId, link: u8, bytes: Bytes },
    /// Send a path MTU probe. It must not be fragmented, locally or in transit.
    Probe { to: NodeId, link: u8, bytes: Bytes },
    /// Deliver a message, in total order.
    Deliver(Delivered),
    /// Install a new membership, in total order with the messages.
    View(RingView),
    /// A submitted message was rejected: the backlog is full, the message is too large, or the node has left
    /// the ring.
    Refused {
        /// The ticket of its `Submit`.
        ticket: u64,
        bytes: Vec<u8>,
    },
    /// Persist this soon, and pass it as `Settings::ring_seq` at the next start.
    Persist {
        /// No ring below this number will be used after a restart.
        ring_seq: u64,
    },
    /// The machine starts to form a ring: nothing is delivered until the next view.
    Gathering(Reason),
    /// A peer's liveness changed.
    Peer { node: NodeId, liveness: Liveness },
    /// A link to a peer went up or down.
    Link { node: NodeId, link: u8, up: bool },
    /// One of several links to a peer has a sustained failure, or has recovered.
    Outage { node: NodeId, link: u8, failed: bool },
    /// The peers with partial faults have changed; these are all of them.
    Faults(BTreeMap<NodeId, Fault>),
    /// These nodes are not members, but are in contact with all members and about to join. Reported when the
    /// list changes.
    Joining(Vec<NodeId>),
    /// The local node was paused for this long, so its view may be stale. The driver should discard datagrams
    /// that arrived meanwhile, which may be stale too.
    Paused(Duration),
    /// A peer has different messages than we have under the same sequence numbers, which must never
    /// happen. We leave its ring and enter the next view without transitional members, so that the
    /// layers above compare their state.
    Diverged {
        with: NodeId,
        /// The two orders differ at or before this sequence number.
        seq: u64,
    },
    /// A peer restarted without increasing its incarnation: it lost its state directory and its clock was set
    /// back, or it is running twice.
    IncarnationFell { node: NodeId, from: Incarnation, to: Incarnation },
    /// A peer supports none of this ring's protocol versions, so the two cannot share a ring.
    Incompatible {
        node: NodeId,
        /// The versions the peer supports, restricted to its ring's if it has one.
        theirs: Versions,
        /// The versions this node supports in its ring.
        ours: Versions,
    },
    /// A frame with an implausibly high ring number was ignored.
    RingNumberRefused {
        /// The apparent sender of the frame.
        from: NodeId,
        ring_seq: u64,
    },
    /// The host of an evicted, silent peer reports that its daemon has exited and was not restarted.
    /// Resources it started may still be running.
    Ended(NodeId),
    /// A datagram was rejected.
    Rejected { link: u8, reject: Reject },
    /// Send a datagram to the source of the last [`Input::Packet`], which came from this abandoned node.
    Notice { to: NodeId, link: u8, bytes: Bytes },
    /// The cluster has abandoned the local node. The machine leaves the ring.
    Abandoned,
}

/// State of one peer, for tools.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    pub node: NodeId,
    pub liveness: Liveness,
    /// Whether the peer reports that it receives our traffic.
    pub hears_us: bool,
    /// The peer's protocol versions, if this ring uses none of them.
    pub incompatible: Option<Versions>,
    /// Current suspicion timeout.
    pub suspect_after: Duration,
    /// Time since `liveness` last changed.
    pub since: Duration,
    /// Links to the peer, in order of preference.
    pub links: Vec<LinkStatus>,
}

/// State of one link to one peer, for tools.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkStatus {
    pub link: u8,
    /// Whether the link works in both directions.
    pub up: bool,
    /// Whether the link carries messages, not just heartbeats.
    pub used: bool,
    /// Average round-trip time; `None` before the first measurement.
    pub latency: Option<Duration>,
    /// Average loss rate.
    pub lost_per_mille: u32,
    /// Largest deliverable datagram, capped at [`Settings::datagram`]; `None` until known.
    pub datagram: Option<usize>,
}

/// State of the machine, for tools.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub phase: Phase,
    /// The installed ring.
    pub ring: RingId,
    pub members: Vec<NodeId>,
    pub peers: Vec<PeerStatus>,
    /// Bytes waiting to be sent.
    pub backlog: usize,
    /// Tokens accepted on the installed ring.
    pub tokens: u64,
    /// Highest message number of the installed ring.
    pub high: u64,
    /// Token rotation time under load; `None` before the first rotation. Only the representative can exclude
    /// the time the token is held between messages.
    pub rotation: Option<Duration>,
    /// Tokens retransmitted since startup.
    pub resent_tokens: u64,
    /// Messages retransmitted since startup because a member missed them.
    pub resent_messages: u64,
}

/// A token or commit token that was sent and may have been lost.
pub(crate) struct Unconfirmed {
    pub(crate) ring: RingId,
    pub(crate) token_seq: u64,
    pub(crate) to: NodeId,
    /// The encoded frame, for retransmission.
    pub(crate) bytes: Vec<u8>,
    /// The retransmission interval.
    pub(crate) interval: Duration,
    pub(crate) tries: u32,
    /// When to retransmit next.
    pub(crate) at: Instant,
}

/// The deadlines of the machine; heartbeat deadlines of peers are kept with the peers.
#[derive(Default)]
pub(crate) struct Timers {
    /// When to send the next regular heartbeats.
    pub(crate) heartbeat: Option<Instant>,
    /// When to probe the suspects again.
    pub(crate) probe: Option<Instant>,
    /// When to check for silent peers; no later than the first would become a suspect.
    pub(crate) silence: Option<Instant>,
    /// When the token counts as lost.
    pub(crate) token_loss: Option<Instant>,
    /// When to forward the token that this node holds.
    pub(crate) hold: Option<Instant>,
    /// When to repeat this node's request for the token.
    pub(crate) wake: Option<Instant>,
    /// When to send the next join.
    pub(crate) join: Option<Instant>,
    /// When the gather gives up waiting for consensus.
    pub(crate) consensus: Option<Instant>,
    /// When a starting node stops waiting for other nodes.
    pub(crate) start: Option<Instant>,
}

/// One node's side of the ring. See the crate documentation for its guarantees.
pub struct Totem {
    pub(crate) settings: Settings,
    pub(crate) me: NodeId,
    pub(crate) now: Instant,
    pub(crate) phase: Phase,

    pub(crate) keyring: Keyring,
    /// A second key, accepted during key rotation.
    spare: Option<Spare>,
    sealer: Sealer,
    /// Generates challenge nonces.
    rng: Rng,

    pub(crate) peers: BTreeMap<NodeId, Peer>,
    abandoned: BTreeMap<NodeId, Abandoned>,

    /// The installed ring; before the first one, a ring of the local node alone with number 0.
    pub(crate) ring: Ring,
    /// The protocol versions that all members of this ring support.
    versions: Versions,
    /// The next ring, during commit and recovery.
    pub(crate) forming: Option<Forming>,
    /// Members of rings committed since the last installation.
    pub(crate) met: BTreeSet<NodeId>,
    pub(crate) gather: Gather,
    /// How many times the gather phase was entered.
    pub(crate) generation: u64,
    /// The highest ring number seen anywhere.
    pub(crate) ring_seq: u64,
    /// The ring number of the last [`Effect::Persist`].
    persisted: u64,

    pub(crate) outbox: Outbox,
    pub(crate) assembler: Assembler,

    pub(crate) timers: Timers,
    pub(crate) unconfirmed: Option<Unconfirmed>,
    /// The token, while this node holds it.
    pub(crate) held: Option<Token>,
    /// The token is held at least until this time, even if requested.
    pub(crate) held_until: Instant,
    /// Consecutive token visits at which there was nothing to send or to retransmit.
    pub(crate) idle_visits: u32,
    /// A member has requested the token since we last forwarded it.
    pub(crate) is_token_requested: bool,

    pub(crate) stalled: Option<Stall>,
    /// When repeated retransmissions, or a commit token, last failed.
    pub(crate) stalled_at: Option<Instant>,
    /// When the ring that this node most recently gave up last made progress.
    stuck_since: Instant,
    /// The successor that has not accepted the tokens of new rings, and the number of such rings.
    failed_formations: Option<(NodeId, u32)>,
    /// The number of frames that were sent in pieces.
    split_frames: u64,

    faults: Faults,
    regrouping: Regrouping,
    /// The last [`Input::Quorate`].
    is_quorate: Option<bool>,

    /// Token visits still needed to confirm that the ring did not continue without us during a pause. No
    /// messages are sent until then.
    pub(crate) visits_to_verify: u8,
    /// When the token last arrived.
    pub(crate) visited_at: Instant,
    /// See [`Totem::confirmed_at`].
    confirmed_at: Option<Instant>,
    /// The last [`Effect::Joining`].
    joining: Vec<NodeId>,

    /// Peers that should get an extra heartbeat soon.
    pub(crate) heartbeats_due: BTreeSet<NodeId>,
    pub(crate) last_heartbeat: Instant,
    /// The last sign of lost packets, or of a change of the ring.
    disturbed_at: Instant,
    /// Heartbeat counter for measuring links in round-robin order.
    pub(crate) measured: u64,

    /// When the token was last forwarded.
    pub(crate) passed_at: Option<Instant>,
    /// See [`Status::rotation`].
    pub(crate) rotation: Option<Duration>,
    pub(crate) resent_tokens: u64,
    pub(crate) resent_messages: u64,
    /// Round-robin position for heartbeats to non-neighbours.
    pub(crate) turn: usize,

    /// Deadline for a starting node's wait for others.
    start_latest: Instant,
    /// Merges with other nodes are deferred until this time.
    pub(crate) merge_after: Instant,
    /// See [`Input::ToleratePauses`].
    tolerates_pauses: bool,
    pauses: starvation::Pauses,
    /// See [`Input::Attach`].
    pub(crate) attachment: Vec<u8>,
    pub(crate) effects: Effects,
    /// The datagrams of the frame being sealed, which precede all other effects.
    sealed_datagrams: Effects,
}

impl Totem {
    /// Creates a machine that does nothing until [`Input::Start`]. `now` is the driver's clock.
    ///
    /// # Panics
    /// If the local node is not among the nodes, or there are more than 256 nodes.
    pub fn new(settings: Settings, now: Instant) -> Totem {
        assert!(
            settings.nodes.iter().any(|n| n.node == settings.me),
            "the local node is in the node list"
        );
        assert!(settings.nodes.len() <= NODES_MAX, "too many nodes for a frame");

        let me = settings.me;
        let keyring = Keyring::new(&settings.cluster_name, settings.key.as_deref());
        let sealer = {
            let Settings { incarnation, salt, versions, .. } = settings;
            Sealer::new(&keyring, me, incarnation, salt, versions)
        };

        let others = settings.nodes.iter().filter(|links| links.node != me);
        let peers = others
            .map(|links| (links.node, Peer::new(links, &settings.link_priority, now)))
            .collect();

        Totem {
            me,
            now,
            phase: Phase::Idle,
            keyring,
            spare: None,
            sealer,
            rng: Rng::new(settings.salt),
            peers,
            abandoned: BTreeMap::new(),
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
            is_token_requested: false,
            stalled: None,
            stalled_at: None,
            stuck_since: now,
            failed_formations: None,
            split_frames: 0,
            faults: Faults::default(),
            regrouping: Regrouping::default(),
            is_quorate: None,
            visits_to_verify: 0,
            visited_at: now,
            confirmed_at: None,
            joining: Vec::new(),
            heartbeats_due: BTreeSet::new(),
            last_heartbeat: now,
            disturbed_at: now,
            measured: 0,
            passed_at: None,
            rotation: None,
            resent_tokens: 0,
            resent_messages: 0,
            turn: 0,
            start_latest: now,
            merge_after: now,
            tolerates_pauses: false,
            pauses: starvation::Pauses::default(),
            attachment: Vec::new(),
            effects: Effects::default(),
            sealed_datagrams: Effects::default(),
            settings,
        }
    }

    /// The settings in force.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Handles one input. `now` is the driver's clock.
    pub fn handle(&mut self, now: Instant, input: Input) {
        let was_paused = self.advance_clock(now);
        match input {
            // What arrived during a local pause may be stale.
            Input::Packet { .. } | Input::PortClosed(_) if was_paused => {}
            Input::Start => self.start(),
            Input::Packet { link, bytes } => self.on_packet(link, bytes),
            Input::Submit { ticket, bytes, guarantee } => self.submit(ticket, bytes, guarantee),
            Input::Attach(mut bytes) => {
                bytes.truncate(ATTACHMENT_MAX);
                self.attachment = bytes;
            }
            Input::Configure(new) => self.configure(*new),
            Input::ToleratePauses(tolerates) => self.tolerates_pauses = tolerates,
            Input::Quorate(is_quorate) => self.is_quorate = Some(is_quorate),
            Input::Key(change) => self.change_key(change),
            Input::Leave => self.leave(),
            Input::PortClosed(node) => self.on_port_closed(node),
            Input::Abandoned(nodes) => {
                self.abandoned =
                    nodes.into_iter().map(|(node, key)| (node, Abandoned::new(key))).collect();
            }
        }
        self.send_extra_heartbeats();
    }

    /// Call when the time returned by [`Totem::poll_timeout`] is reached.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.advance_clock(now);
        if self.is_active() {
            self.due_heartbeats();
            self.due_peers();
            self.due_probes();
            self.due_gather();
            self.due_token();
        }
        self.send_extra_heartbeats();
    }

    /// When to call [`Totem::handle_timeout`] at the latest.
    pub fn poll_timeout(&self) -> Option<Instant> {
        if !self.is_active() {
            return None;
        }

        let Timers { heartbeat, probe, silence, token_loss, hold, wake, join, consensus, start } =
            self.timers;
        let timers = [heartbeat, probe, silence, token_loss, hold, wake, join, consensus, start];
        let retransmission = self.unconfirmed.as_ref().map(|token| token.at);
        let others = [retransmission, self.extra_heartbeat_deadline(), self.gather_deadline()];
        timers.into_iter().chain(others).flatten().min()
    }

    /// Bytes of accepted messages that are not in the ring yet.
    pub fn backlog(&self) -> usize {
        self.outbox.len_bytes()
    }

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

    /// Whether the machine has started and has not left.
    fn is_active(&self) -> bool {
        !matches!(self.phase, Phase::Idle | Phase::Left)
    }

    /// The only way to change the phase.
    pub(crate) fn enter(&mut self, phase: Phase) {
        assert!(
            self.phase.leads_to(phase),
            "invalid transition from {:?} to {phase:?}",
            self.phase
        );
        self.phase = phase;
        self.confirmed_at = None;
        self.note_disturbance();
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

    /// Extends the startup wait after a new node appears, so that nodes starting together form one ring
    /// instead of a series of rings.
    pub(crate) fn await_more_nodes(&mut self) {
        let pause = self.merge_pause(self.peers.len() + 1) / 2;
        if let Some(start) = &mut self.timers.start {
            let later = self.now + self.settings.timing.start + pause;
            *start = later.min(self.start_latest).max(*start);
        }
    }

    /// Advances the clock, and reacts if the gap since the last call shows that this process was paused. Returns
    /// whether the current input may be stale because of such a pause.
    fn advance_clock(&mut self, now: Instant) -> bool {
        let gap = now.since(self.now);
        self.now = self.now.max(now);

        // A running machine is called at least once per heartbeat interval.
        let longest_gap = self.settings.timing.heartbeat + self.settings.timing.pause;
        if !self.is_active() || gap <= longest_gap {
            return false;
        }

        // The peers have waited. What they have sent meanwhile may be all that this node gets to read.
        if self.note_pause(gap) {
            self.reset_silence(true);
            return false;
        }

        // Peers may seem silent only because we were not listening.
        let resumes = self.resume_forming(gap);
        self.reset_silence(resumes);
        if resumes {
            return false;
        }

        self.effects.push_back(Effect::Paused(gap));
        match self.phase {
            Phase::Operational if self.ring.members.len() == 1 => {}
            Phase::Operational => self.verify_ring(),
            _ => self.start_gather(Reason::Paused),
        }
        true
    }

    /// Checks whether the others continued without us. If not, the token still rotates and they need not be
    /// disturbed. If so, they answer our probes from another ring.
    fn verify_ring(&mut self) {
        self.visits_to_verify = VISITS_AFTER_PAUSE;
        let members: Vec<NodeId> =
            self.ring.members.iter().filter(|m| **m != self.me).copied().collect();
        self.beat(&members, true);
        self.timers.token_loss = Some(self.now + self.verification_timeout());
        self.release_token();
        self.request_token();
    }

    /// Token timeout after a pause. While pauses are tolerated, the others still wait for this node, which
    /// may not be reachable yet, e.g. after a live migration.
    pub(crate) fn verification_timeout(&self) -> Duration {
        let still_tolerated = self.tolerated().saturating_sub(self.now.since(self.visited_at));
        let usual = self.settings.timing.suspect + self.round();
        usual.max(still_tolerated).max(self.time_for_starved(self.ring.members.iter().copied()))
    }

    fn send_extra_heartbeats(&mut self) {
        if self.extra_heartbeat_deadline().is_some_and(|at| at <= self.now) {
            let targets: Vec<NodeId> =
                std::mem::take(&mut self.heartbeats_due).into_iter().collect();
            self.beat(&targets, false);
        }
    }

    /// When to send the extra heartbeats that are queued in `heartbeats_due`. They are rate-limited.
    fn extra_heartbeat_deadline(&self) -> Option<Instant> {
        if self.heartbeats_due.is_empty() || !self.is_active() {
            return None;
        }
        Some(self.last_heartbeat + EXTRA_SPACING)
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
        if !self.is_active() {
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

    /// Records the highest ring number and persists a new reservation before the old one runs out.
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
