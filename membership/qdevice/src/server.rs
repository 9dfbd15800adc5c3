//! Witness side of the protocol: tracks the connected nodes of all clusters and grants each cluster's vote to
//! one partition.
//!
//! The vote moves in two phases. It is first revoked from all losing nodes, and granted to the winners only
//! after the losers have acknowledged, so two partitions never hold it at once.
//!
//! A vote is a lease. It ends when its node acknowledges the loss, when it expires, or when a former member of
//! the node's ring reports that the node is down. The end of a connection does not end it: a firewall or proxy
//! can reset one end of a connection without the node's knowledge.
//!
//! The number of connections and leases ([`Settings::connections_max`]), the message size and the idle time are
//! all bounded.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

use membership_base::mutant::{Mutant, mutant};
use membership_base::{Instant, NodeId};

use crate::decision::{self, Voter};
use crate::last_nodes::LastNodes;
use crate::wire::{
    Algorithm, Changes, ErrorCode, Frame, Heuristics, Init, List, Message, Reader, Refused, RingId,
    Tls, Vote,
};

/// Handshake timeout.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Heartbeat intervals that are accepted, in milliseconds.
const HEARTBEATS: std::ops::RangeInclusive<u32> = 1000..=120_000;
/// Maximum nodes per cluster.
const NODES_MAX: usize = 256;

/// A connection id, assigned by the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    pub tls: Tls,
    /// Whether nodes need a certificate with the name of their cluster.
    pub certificate_required: bool,
    /// Default `keep_active_partition_tie_breaker` for nodes that do not set it.
    pub keep_active: bool,
    /// Maximum concurrent connections; further ones are closed. They are also closed while this many
    /// disconnected nodes may hold a vote.
    pub connections_max: usize,
}

/// An event on a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    Opened {
        /// Peer address, for display.
        address: String,
    },
    /// The TLS handshake has completed.
    Secured {
        /// The name in the node's certificate, if it has sent one.
        name: Option<String>,
    },
    Received(Vec<u8>),
    Closed,
}

/// An action for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Send(ConnectionId, Vec<u8>),
    StartTls(ConnectionId),
    /// Close the connection after flushing; [`Input::Closed`] must not follow.
    Close(ConnectionId),
    /// Find out whether the peer's host still knows the connection, without sending data. [`Input::Closed`] follows if
    /// it does not.
    Probe(ConnectionId),
    Notice(Notice),
}

/// An event to log for the administrator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A node was accepted.
    Joined { cluster: String, node: NodeId, address: String },
    /// A node's connection has ended.
    Left { cluster: String, node: NodeId, reason: String },
    /// A connection was refused.
    Refused { address: String, reason: String },
    /// The vote was given to a partition.
    Vote {
        cluster: String,
        /// The winning partition; empty if no partition has the vote.
        members: BTreeSet<NodeId>,
    },
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::Joined { cluster, node, address } => {
                write!(f, "cluster {cluster}: node {node} connected from {address}")
            }
            Notice::Left { cluster, node, reason } => {
                write!(f, "cluster {cluster}: node {node} disconnected: {reason}")
            }
            Notice::Refused { address, reason } => {
                write!(f, "a connection from {address} was refused: {reason}")
            }
            Notice::Vote { cluster, members } if members.is_empty() => {
                write!(f, "cluster {cluster}: no partition gets the vote")
            }
            Notice::Vote { cluster, members } => {
                let members: Vec<String> = members.iter().map(NodeId::to_string).collect();
                write!(f, "cluster {cluster}: nodes {} get the vote", members.join(", "))
            }
        }
    }
}

/// A node that was accepted, as tools show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The node's handshake parameters.
    pub init: Init,
    /// `keep_active_partition_tie_breaker`.
    pub keep_active: bool,
    /// The state the node has reported since.
    pub voter: Voter,
    pub config_version: Option<u64>,
    /// The last vote sent to the node.
    pub vote: Option<Vote>,
    /// The ring that this vote was for.
    voted_in: RingId,
    /// Sequence number of the last decision sent to the node.
    last_sent_seq: u32,
    /// Whether the node has acknowledged that decision.
    confirmed: bool,
    /// The vote was granted on this connection, and the node has not acknowledged its loss since.
    may_hold_vote: bool,
}

/// A vote that a node may still hold, although the connection on which it was granted has ended.
#[derive(Clone, Debug)]
struct Lease {
    /// The node's last report on that connection.
    voter: Voter,
    until: Instant,
}

/// A connection, as tools show it.
#[derive(Clone, Debug)]
pub struct Connection {
    /// Peer address.
    pub address: String,
    pub secured: bool,
    /// The name in the node's certificate.
    pub certificate: Option<String>,
    /// The node, once it was accepted.
    pub node: Option<Node>,
    cluster: Option<String>,
    reader: Reader,
    /// Idle deadline.
    until: Instant,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// All decisions have been sent, or the nodes disagree on their partitions.
    #[default]
    Idle,
    /// The vote is being revoked from the losing nodes.
    TakingBack,
    /// Like `TakingBack`, but the vote is not granted before this time.
    HeldUp(Instant),
}

#[derive(Clone, Debug, Default)]
struct Cluster {
    nodes: BTreeMap<NodeId, ConnectionId>,
    leases: BTreeMap<NodeId, Lease>,
    /// Nodes that hold no vote of the witness's predecessor: they have connected since, or were reported as down.
    seen: BTreeSet<NodeId>,
    /// The partition that was last granted the vote.
    active: BTreeSet<NodeId>,
    /// The partition chosen to get it next.
    chosen: BTreeSet<NodeId>,
    phase: Phase,
}

impl Cluster {
    /// When the leases of all nodes outside the chosen partition have expired.
    fn leased_until(&self) -> Instant {
        let losers = self.leases.iter().filter(|(node, _)| !self.chosen.contains(node));
        losers.map(|(_, lease)| lease.until).max().unwrap_or_default()
    }

    fn is_unused(&self) -> bool {
        self.nodes.is_empty() && self.leases.is_empty()
    }
}

/// The witness state machine.
#[derive(Clone, Debug)]
pub struct Server {
    settings: Settings,
    started: Instant,
    connections: BTreeMap<ConnectionId, Connection>,
    clusters: BTreeMap<String, Cluster>,
    last_nodes: LastNodes,
    effects: VecDeque<Effect>,
}

impl Server {
    pub fn new(settings: Settings, now: Instant) -> Server {
        Server {
            settings,
            started: now,
            connections: BTreeMap::new(),
            clusters: BTreeMap::new(),
            last_nodes: LastNodes::default(),
            effects: VecDeque::new(),
        }
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// When to call [`Server::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        let held_up = self.clusters.values().filter_map(|cluster| match cluster.phase {
            Phase::HeldUp(until) => Some(until),
            _ => None,
        });
        let expiries = self.leases().map(|lease| lease.until);
        self.connections.values().map(|c| c.until).chain(held_up).chain(expiries).min()
    }

    fn leases(&self) -> impl Iterator<Item = &Lease> {
        self.clusters.values().flat_map(|cluster| cluster.leases.values())
    }

    /// Connections by cluster name, sorted by node id within a cluster.
    pub fn clusters(&self) -> impl Iterator<Item = (&str, Vec<&Connection>)> {
        let connected = self.clusters.iter().filter(|(_, cluster)| !cluster.nodes.is_empty());
        connected.map(|(name, cluster)| {
            let nodes = cluster.nodes.values().filter_map(|id| self.connections.get(id));
            (name.as_str(), nodes.collect())
        })
    }

    pub fn connections(&self) -> usize {
        self.connections.len()
    }

    pub fn handle(&mut self, now: Instant, id: ConnectionId, input: Input) {
        match input {
            Input::Opened { address } => self.opened(now, id, address),
            Input::Secured { name } => {
                if let Some(connection) = self.connections.get_mut(&id) {
                    connection.secured = true;
                    connection.certificate = name;
                }
            }
            Input::Received(bytes) => self.received(now, id, &bytes),
            Input::Closed => self.left(now, id, "the client closed the connection"),
        }
    }

    /// To be called at the time of [`Server::poll_timeout`].
    pub fn handle_timeout(&mut self, now: Instant) {
        let silent = self.connections.iter().filter(|(_, c)| c.until <= now).map(|(id, _)| *id);
        for id in silent.collect::<Vec<_>>() {
            self.drop_connection(now, id, "the connection timed out");
        }

        for cluster in self.clusters.values_mut() {
            cluster.leases.retain(|_, lease| lease.until > now);
        }
        self.clusters.retain(|_, cluster| !cluster.is_unused());

        for name in self.clusters.keys().cloned().collect::<Vec<_>>() {
            self.grant_vote(now, &name);
        }
    }

    fn opened(&mut self, now: Instant, id: ConnectionId, address: String) {
        let limit = self.settings.connections_max;
        if self.connections.len() >= limit || self.leases().count() >= limit {
            let reason = format!("the limit of {limit} connections is reached");
            self.effects.push_back(Effect::Notice(Notice::Refused { address, reason }));
            self.effects.push_back(Effect::Close(id));
            return;
        }
        let connection = Connection {
            address,
            secured: false,
            certificate: None,
            node: None,
            cluster: None,
            reader: Reader::default(),
            until: now + HANDSHAKE_TIMEOUT,
        };
        self.connections.insert(id, connection);
    }

    fn left(&mut self, now: Instant, id: ConnectionId, reason: &str) {
        let Some(connection) = self.connections.remove(&id) else { return };
        let (Some(name), Some(node)) = (connection.cluster, connection.node) else { return };
        let node_id = node.init.node;
        let notice =
            Notice::Left { cluster: name.clone(), node: node_id, reason: reason.to_owned() };
        self.effects.push_back(Effect::Notice(notice));

        let Some(cluster) = self.clusters.get_mut(&name) else { return };
        cluster.nodes.remove(&node_id);
        if node.may_hold_vote && connection.until > now {
            // An earlier connection may have had a longer heartbeat interval.
            let earlier = cluster.leases.get(&node_id).map_or(now, |lease| lease.until);
            let until = connection.until.max(earlier);
            cluster.leases.insert(node_id, Lease { voter: node.voter, until });
        }
        if cluster.is_unused() {
            self.clusters.remove(&name);
        }
        self.decide(now, &name);
    }

    fn received(&mut self, now: Instant, id: ConnectionId, bytes: &[u8]) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.reader.push(bytes);
        if let Some(node) = &connection.node {
            connection.until = now + idle_timeout(&node.init);
        }
        while let Some(connection) = self.connections.get_mut(&id) {
            let Some(frame) = connection.reader.next() else { return };
            let result = match frame {
                Ok(Frame { seq, message }) => {
                    self.message(now, id, seq, message).map_err(|error| Refused { seq, error })
                }
                Err(refused) => Err(refused),
            };
            if let Err(refused) = result {
                self.refuse(now, id, refused);
            }
        }
    }

    /// Reports a protocol error to the peer and closes the connection.
    fn refuse(&mut self, now: Instant, id: ConnectionId, refused: Refused) {
        self.send(id, refused.seq, Message::ServerError(refused.error));
        self.drop_connection(now, id, &refused.error.to_string());
    }

    fn drop_connection(&mut self, now: Instant, id: ConnectionId, reason: &str) {
        let Some(connection) = self.connections.get(&id) else { return };
        if connection.node.is_none() {
            let (address, reason) = (connection.address.clone(), reason.to_owned());
            self.effects.push_back(Effect::Notice(Notice::Refused { address, reason }));
        }
        self.effects.push_back(Effect::Close(id));
        self.left(now, id, reason);
    }

    fn send(&mut self, to: ConnectionId, seq: Option<u32>, message: Message) {
        self.effects.push_back(Effect::Send(to, Frame { seq, message }.encode()));
    }

    fn message(
        &mut self,
        now: Instant,
        id: ConnectionId,
        seq: Option<u32>,
        message: Message,
    ) -> Result<(), ErrorCode> {
        let Settings { tls, certificate_required, .. } = self.settings;
        let Some(connection) = self.connections.get_mut(&id) else { return Ok(()) };
        match message {
            Message::Preinit { cluster } if connection.node.is_none() => {
                if cluster.is_empty() || cluster.contains(char::is_control) {
                    return Err(ErrorCode::MALFORMED);
                }
                connection.cluster = Some(cluster);
                self.send(id, seq, Message::PreinitReply { tls, certificate_required });
                return Ok(());
            }
            Message::StartTls if connection.cluster.is_none() => {
                return Err(ErrorCode::PREINIT_REQUIRED);
            }
            Message::StartTls if tls != Tls::Off && !connection.secured => {
                self.effects.push_back(Effect::StartTls(id));
                return Ok(());
            }
            _ => {}
        }
        if tls == Tls::Required && !connection.secured {
            return Err(ErrorCode::TLS_REQUIRED);
        }
        if let Message::Init(init) = message {
            return self.introduced(now, id, seq, init);
        }
        let Some(node) = &mut connection.node else { return Err(ErrorCode::INIT_REQUIRED) };
        match message {
            Message::EchoRequest => self.send(id, seq, Message::EchoReply),
            Message::SetOption(changes) => {
                if let Some(interval) = changes.heartbeat_ms {
                    if !HEARTBEATS.contains(&interval) {
                        return Err(ErrorCode::INVALID_HEARTBEAT);
                    }
                    node.init.heartbeat_ms = interval;
                }
                node.keep_active = changes.keep_active.unwrap_or(node.keep_active);
                let reply = Changes {
                    heartbeat_ms: changes.heartbeat_ms.map(|_| node.init.heartbeat_ms),
                    keep_active: changes.keep_active.map(|_| node.keep_active),
                };
                self.send(id, seq, Message::SetOptionReply(reply));
            }
            Message::PoweredOff { ring, nodes } => {
                let is_current = node.voter.ring == ring;
                self.send(id, seq, Message::SetOptionReply(Changes::default()));
                if is_current {
                    self.drop_powered_off(now, id, &nodes);
                }
            }
            Message::AskIfLast => {
                let cluster = connection.cluster.as_deref().unwrap_or_default();
                let reply = if self.last_nodes.was_last(cluster, &node.voter) {
                    Message::WasLast { ring: node.voter.ring }
                } else {
                    Message::SetOptionReply(Changes::default())
                };
                self.send(id, seq, reply);
            }
            Message::NodeList { list, nodes } => {
                if let (List::Quorum { quorate: true }, Some(cluster)) = (list, &connection.cluster)
                {
                    let has_vote = node.vote == Some(Vote::Ack) && node.voted_in == node.voter.ring;
                    self.last_nodes.has_quorum(
                        cluster,
                        &node.voter,
                        has_vote,
                        self.settings.connections_max,
                    );
                }
                let nodes = nodes.into_iter().map(|(node, _)| node).collect();
                self.listed(now, id, seq, list, nodes)?;
            }
            Message::AskForVote => {
                let (ring, vote) = (node.voter.ring, self.decide_for(now, id));
                self.send(id, seq, Message::AskForVoteReply { ring, vote });
            }
            Message::VoteInfoReply => self.acknowledged(now, id, seq),
            Message::HeuristicsChange(heuristics) => {
                node.voter.heuristics = heuristics;
                let (ring, vote) = (node.voter.ring, self.decide_for(now, id));
                self.send(id, seq, Message::HeuristicsChangeReply { ring, vote, heuristics });
            }
            _ => return Err(ErrorCode::UNEXPECTED),
        }
        Ok(())
    }

    fn acknowledged(&mut self, now: Instant, id: ConnectionId, seq: Option<u32>) {
        let Some(Connection { cluster: Some(name), node: Some(node), .. }) =
            self.connections.get_mut(&id)
        else {
            return;
        };
        if seq != Some(node.last_sent_seq) {
            return;
        }

        node.confirmed = true;
        if node.vote == Some(Vote::Nack) {
            node.may_hold_vote = false;
            if let Some(cluster) = self.clusters.get_mut(name) {
                cluster.leases.remove(&node.init.node);
            }
        }

        let name = name.clone();
        self.grant_vote(now, &name);
    }

    fn introduced(
        &mut self,
        now: Instant,
        id: ConnectionId,
        seq: Option<u32>,
        init: Init,
    ) -> Result<(), ErrorCode> {
        let algorithms = vec![Algorithm::FfSplit, Algorithm::Lms];
        if let Err(error) = self.may_join(id, &init) {
            // The node may have rebooted, which ends its earlier connection without a word.
            if error == ErrorCode::DUPLICATE_NODE
                && let Some(earlier) = self.connection_of_namesake(id, init.node)
            {
                self.effects.push_back(Effect::Probe(earlier));
            }

            self.send(id, seq, Message::InitReply { error, algorithms });
            let secured = self.connections.get(&id).filter(|connection| connection.secured);
            let reason = match secured.filter(|_| error == ErrorCode::TLS_REQUIRED) {
                Some(Connection { certificate: Some(name), cluster, .. }) => {
                    let cluster = cluster.as_deref().unwrap_or_default();
                    format!(
                        "the client belongs to cluster {cluster}, but its certificate is for {name}"
                    )
                }
                Some(_) => "the client did not send a certificate with a name".to_owned(),
                None => error.to_string(),
            };
            self.drop_connection(now, id, &reason);
            return Ok(());
        }
        let Some(connection) = self.connections.get_mut(&id) else { return Ok(()) };
        let Some(name) = connection.cluster.clone() else { return Ok(()) };
        connection.until = now + idle_timeout(&init);
        connection.node = Some(Node {
            init,
            keep_active: self.settings.keep_active,
            voter: Voter {
                id: init.node,
                ring: init.ring,
                members: BTreeSet::new(),
                configured: BTreeSet::new(),
                heuristics: Heuristics::Undefined,
            },
            config_version: None,
            vote: None,
            voted_in: RingId::default(),
            last_sent_seq: 0,
            confirmed: true,
            may_hold_vote: false,
        });
        let (cluster, address) = (name.clone(), connection.address.clone());
        let node = init.node;
        self.effects.push_back(Effect::Notice(Notice::Joined { cluster, node, address }));
        let cluster = self.clusters.entry(name).or_default();
        cluster.nodes.insert(node, id);
        if cluster.seen.len() < NODES_MAX {
            cluster.seen.insert(node);
        }
        self.send(id, seq, Message::InitReply { error: ErrorCode::NONE, algorithms });
        Ok(())
    }

    /// The connection of a node in the cluster that `id` has named.
    fn connection_of_namesake(&self, id: ConnectionId, node: NodeId) -> Option<ConnectionId> {
        let name = self.connections.get(&id)?.cluster.as_ref()?;
        self.clusters.get(name)?.nodes.get(&node).copied()
    }

    fn may_join(&self, id: ConnectionId, init: &Init) -> Result<(), ErrorCode> {
        let connection = self.connections.get(&id).ok_or(ErrorCode::INTERNAL)?;
        let name = connection.cluster.as_ref().ok_or(ErrorCode::PREINIT_REQUIRED)?;
        if connection.node.is_some() {
            return Err(ErrorCode::UNEXPECTED);
        }
        let certified = connection.certificate.as_ref() == Some(name);
        if connection.secured && self.settings.certificate_required && !certified {
            return Err(ErrorCode::TLS_REQUIRED);
        }
        if !HEARTBEATS.contains(&init.heartbeat_ms) {
            return Err(ErrorCode::INVALID_HEARTBEAT);
        }
        if matches!(init.algorithm, Algorithm::Other(_)) {
            return Err(ErrorCode::UNSUPPORTED_ALGORITHM);
        }
        let Some(cluster) = self.clusters.get(name) else { return Ok(()) };
        if cluster.nodes.contains_key(&init.node) {
            return Err(ErrorCode::DUPLICATE_NODE);
        }
        if cluster.nodes.len() >= NODES_MAX {
            return Err(ErrorCode::INTERNAL);
        }
        let others = cluster.nodes.values().filter_map(|id| self.connections.get(id));
        for other in others.filter_map(|connection| connection.node.as_ref()) {
            if other.init.tie_breaker != init.tie_breaker {
                return Err(ErrorCode::OTHER_TIE_BREAKER);
            }
            if other.init.algorithm != init.algorithm {
                return Err(ErrorCode::OTHER_ALGORITHM);
            }
        }
        Ok(())
    }

    fn listed(
        &mut self,
        now: Instant,
        id: ConnectionId,
        seq: Option<u32>,
        list: List,
        nodes: BTreeSet<NodeId>,
    ) -> Result<(), ErrorCode> {
        let connection = self.connections.get_mut(&id);
        let Some(node) = connection.and_then(|c| c.node.as_mut()) else { return Ok(()) };
        let included = nodes.contains(&node.init.node);
        let vote = match list {
            List::Config { .. } if !included => return Err(ErrorCode::INVALID_CONFIG_LIST),
            List::Membership { .. } if !included => return Err(ErrorCode::INVALID_MEMBERSHIP_LIST),
            List::Config { version, .. } => {
                node.config_version = version;
                node.voter.configured = nodes;
                if node.voter.members.is_empty() {
                    Vote::AskLater
                } else {
                    self.decide_for(now, id)
                }
            }
            List::Membership { ring, heuristics } => {
                node.voter.ring = ring;
                node.voter.members = nodes;
                node.voter.heuristics = heuristics;
                self.decide_for(now, id)
            }
            List::Quorum { .. } => Vote::NoChange,
        };
        let ring = self.connections.get(&id).and_then(|c| c.node.as_ref()).map(|n| n.voter.ring);
        let reply =
            Message::NodeListReply { list: list.code(), ring: ring.unwrap_or_default(), vote };
        self.send(id, seq, reply);
        Ok(())
    }

    /// Ends the connections and leases of nodes that are down, which would otherwise hold up the vote until they
    /// time out.
    fn drop_powered_off(&mut self, now: Instant, reporter: ConnectionId, nodes: &[NodeId]) {
        let Some(Connection { cluster: Some(name), node: Some(reporter), .. }) =
            self.connections.get(&reporter)
        else {
            return;
        };
        let name = name.clone();
        let reporter = reporter.voter.clone();
        let is_down =
            |voter: &Voter| nodes.contains(&voter.id) && decision::is_left_behind(voter, &reporter);

        let Some(cluster) = self.clusters.get(&name) else { return };
        let mut dead = Vec::new();
        for id in cluster.nodes.values() {
            let node = self.connections.get(id).and_then(|connection| connection.node.as_ref());
            if node.is_some_and(|node| is_down(&node.voter)) {
                dead.push(*id);
            }
        }

        let reason = format!("node {} reports that it is powered off or has left", reporter.id);
        for id in dead {
            self.drop_connection(now, id, &reason);
        }

        if let Some(cluster) = self.clusters.get_mut(&name) {
            cluster.leases.retain(|_, lease| !is_down(&lease.voter));

            let room = NODES_MAX.saturating_sub(cluster.seen.len());
            cluster.seen.extend(nodes.iter().take(room));
        }
        self.grant_vote(now, &name);
    }

    /// Runs the decision and returns the immediate reply for the node that triggered it.
    fn decide_for(&mut self, now: Instant, id: ConnectionId) -> Vote {
        let name = self.connections.get(&id).and_then(|c| c.cluster.clone());
        let decided = name.is_some_and(|name| self.decide(now, &name));
        if decided { Vote::NoChange } else { Vote::WaitForReply }
    }

    /// Chooses the winning partition and revokes the vote from the others. Returns false if the nodes do not
    /// agree on their partitions yet.
    fn decide(&mut self, now: Instant, name: &str) -> bool {
        let Some(cluster) = self.clusters.get_mut(name) else { return false };
        let nodes = cluster.nodes.values().filter_map(|id| self.connections.get(id));
        let nodes: Vec<&Node> = nodes.filter_map(|connection| connection.node.as_ref()).collect();
        let voters: Vec<Voter> = nodes.iter().map(|node| node.voter.clone()).collect();
        cluster.phase = Phase::Idle;
        let Some(first) = nodes.first().filter(|_| decision::is_stable(&voters)) else {
            return false;
        };
        let breaker = first.init.tie_breaker;

        // While the last node was rebooting, the vote may have gone to a node that only waits for it.
        let last = self.last_nodes.of(name).filter(|node| cluster.nodes.contains_key(node));
        let active = last.map_or_else(|| cluster.active.clone(), |node| [node].into());
        let chosen = if first.init.algorithm == Algorithm::Lms {
            decision::lms(&voters, &active, breaker)
        } else {
            let keep_active = nodes.iter().all(|node| node.keep_active);
            decision::ffsplit(&voters, &active, keep_active, breaker)
        };
        cluster.chosen = chosen.unwrap_or_default();
        if mutant(Mutant::WitnessVotesTwice) {
            cluster.chosen.extend(voters.iter().map(|voter| voter.id));
        }
        cluster.phase = Phase::TakingBack;
        self.send_vote(name, Vote::Nack);
        self.grant_vote(now, name);
        true
    }

    /// Grants the vote to the chosen partition once no other node can hold it.
    fn grant_vote(&mut self, now: Instant, name: &str) {
        let Some(cluster) = self.clusters.get(name) else { return };
        let free_at = self.trusted_at(cluster).max(cluster.leased_until());
        let Some(cluster) = self.clusters.get_mut(name) else { return };
        if cluster.phase == Phase::Idle {
            return;
        }
        if now < free_at {
            cluster.phase = Phase::HeldUp(free_at);
            return;
        }
        cluster.phase = Phase::TakingBack;
        let others = cluster.nodes.iter().filter(|(node, _)| !cluster.chosen.contains(node));
        let waiting = |id| {
            let connection: Option<&Connection> = self.connections.get(id);
            connection.and_then(|c| c.node.as_ref()).is_some_and(|node| !node.confirmed)
        };
        if others.into_iter().any(|(_, id)| waiting(id)) {
            return;
        }
        cluster.phase = Phase::Idle;
        if cluster.active != cluster.chosen {
            let (cluster, members) = (name.to_owned(), cluster.chosen.clone());
            self.effects.push_back(Effect::Notice(Notice::Vote { cluster, members }));
        }
        if !cluster.chosen.is_empty() {
            cluster.active.clone_from(&cluster.chosen);
        }
        self.send_vote(name, Vote::Ack);
    }

    /// The time by which any vote granted before the witness restarted has expired on nodes that have not
    /// reconnected.
    fn trusted_at(&self, cluster: &Cluster) -> Instant {
        let nodes = cluster.nodes.values().filter_map(|id| self.connections.get(id)?.node.as_ref());
        let all = |node: &Node| node.voter.configured.is_subset(&cluster.seen);
        let missing = nodes.filter(|node| !all(node));
        self.started + missing.map(|node| idle_timeout(&node.init)).max().unwrap_or_default()
    }

    /// Sends this vote to all affected nodes. A node that has not reported its members yet is notified after
    /// it has, because corosync-qdevice disconnects on an unexpected vote.
    fn send_vote(&mut self, name: &str, vote: Vote) {
        let Some(cluster) = self.clusters.get(name) else { return };
        for (id, at) in &cluster.nodes {
            let chosen = cluster.chosen.contains(id);
            let node = self.connections.get_mut(at).and_then(|c| c.node.as_mut());
            let node = node.filter(|node| !node.voter.members.is_empty());
            if let Some(node) = node.filter(|_| chosen == (vote == Vote::Ack)) {
                node.last_sent_seq = node.last_sent_seq.wrapping_add(1);
                node.confirmed = false;
                node.vote = Some(vote);
                node.voted_in = node.voter.ring;
                node.may_hold_vote |= vote == Vote::Ack;
                let message = Message::VoteInfo { ring: node.voter.ring, vote };
                let frame = Frame { seq: Some(node.last_sent_seq), message };
                self.effects.push_back(Effect::Send(*at, frame.encode()));
            }
        }
    }
}

/// How long a silent node keeps its connection and its lease. It releases the vote after one heartbeat interval,
/// and needs the rest to notify its partition.
fn idle_timeout(init: &Init) -> Duration {
    lease(Duration::from_millis(init.heartbeat_ms.into()))
}

/// The time after a node's last message at which the witness may give that node's vote to others.
pub fn lease(heartbeat: Duration) -> Duration {
    heartbeat * 3 / 2
}
