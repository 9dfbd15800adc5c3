//! The witness of clusters with a quorum device, and its connections, which are independent of the
//! cluster's own network.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crm_node::Input;
use membership_base::{Guarantee, NodeId};
use membership_qdevice::client::{self, Client};
use membership_qdevice::server::{self, ConnectionId, Server};
use membership_qdevice::wire::{Algorithm, RingId, TieBreaker, Tls};
use membership_quorum::{Control, Rules};

use super::ring::Ring;
use super::{What, World, ms};

/// How long a vote stays valid without a heartbeat.
pub(super) const HEARTBEAT: Duration = Duration::from_secs(2);

/// How long members take to agree that they do not have the vote.
const NOTICE: Duration = Duration::from_millis(300);
/// How long a paused node may take to detect that it was excluded.
const AWAKE: Duration = Duration::from_millis(500);

/// The first byte of control messages; others begin with a version of the protocol.
const CONTROL: u8 = 255;

/// Data in flight; `None` closes the connection.
type Data = VecDeque<Option<Vec<u8>>>;

/// An event of the witness or its connections.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// A node connects.
    Connect(NodeId, u64),
    /// Data arrives at the witness.
    ToWitness(ConnectionId),
    /// Data arrives at the node.
    ToNode(NodeId, ConnectionId),
    /// The witness's next timeout.
    Wake,
}

struct Connection {
    node: NodeId,
    incarnation: u64,
    to_witness: Data,
    to_node: Data,
}

/// The witness and the connections to it.
#[derive(Default)]
pub(super) struct Witness {
    /// `None` while the witness is down.
    server: Option<Server>,
    connections: BTreeMap<ConnectionId, Connection>,
    count: u64,
    /// The `tie_breaker` in the nodes' `corosync.conf`.
    pub(super) tie_breaker: Option<TieBreaker>,
}

/// A node's witness client, if the cluster has a quorum device.
pub(super) fn client_of(
    me: NodeId,
    rules: &Rules,
    tie_breaker: Option<TieBreaker>,
) -> Option<Client> {
    rules.device?;
    Some(Client::new(client::Settings {
        cluster: "sim".to_owned(),
        me,
        nodes: rules.votes.keys().copied().collect(),
        algorithm: Algorithm::FfSplit,
        tie_breaker: tie_breaker.unwrap_or(TieBreaker::Lowest),
        keep_active: true,
        tls: Tls::Off,
        heartbeat: HEARTBEAT,
        connect_timeout: HEARTBEAT,
        checks: None,
    }))
}

/// Parses a control message of the vote counters.
pub(super) fn control_of(bytes: &[u8]) -> Option<Control> {
    Control::decode(bytes.strip_prefix(&[CONTROL])?)
}

impl World {
    pub(super) fn start_witness(&mut self) {
        if self.rules.device.is_some() && self.witness.server.is_none() {
            let settings = server::Settings {
                tls: Tls::Off,
                certificate_required: false,
                keep_active: false,
                connections_max: 100,
            };
            self.witness.server = Some(Server::new(settings, self.now));
        }
    }

    pub(super) fn is_witness_running(&self) -> bool {
        self.witness.server.is_some()
    }

    /// Stops the witness, which closes its connections and discards its state.
    pub(super) fn stop_witness(&mut self) {
        self.witness.server = None;
        for id in self.witness.connections.keys().copied().collect::<Vec<_>>() {
            self.send_to_node(id, None);
        }
    }

    /// Drops a node's connections, as a firewall may. Only the witness learns of it.
    pub(super) fn reset_at_witness(&mut self, node: NodeId) {
        for id in self.drop_connections(node) {
            if let Some(server) = &mut self.witness.server {
                server.handle(self.now, id, server::Input::Closed);
            }
        }
        self.witness_step(Step::Wake);
    }

    /// Drops a node's connections. Only the node learns of it.
    pub(super) fn reset_at_node(&mut self, node: NodeId) {
        let dropped = self.drop_connections(node);
        if !dropped.is_empty() && self.paused(node).is_none() {
            self.device(node, client::Input::Closed("reset".to_owned()));
        }
    }

    /// A host resets a connection that it no longer has.
    fn probe(&mut self, id: ConnectionId) {
        let connection = self.witness.connections.get(&id);
        if connection.is_some_and(|connection| self.alive(connection.node, connection.incarnation))
        {
            return;
        }

        self.witness.connections.remove(&id);
        if let Some(server) = &mut self.witness.server {
            server.handle(self.now, id, server::Input::Closed);
        }
    }

    fn drop_connections(&mut self, node: NodeId) -> Vec<ConnectionId> {
        let own = self.witness.connections.extract_if(.., |_, connection| connection.node == node);
        own.map(|(id, _)| id).collect()
    }

    fn send_to_node(&mut self, id: ConnectionId, data: Option<Vec<u8>>) {
        if let Some(connection) = self.witness.connections.get_mut(&id) {
            connection.to_node.push_back(data);
            let node = connection.node;
            self.after(1, 5, What::Witness(Step::ToNode(node, id)));
        }
    }

    fn send_to_witness(&mut self, node: NodeId, incarnation: u64, data: Option<Vec<u8>>) {
        let mut all = self.witness.connections.iter_mut();
        let own = all.rfind(|(_, c)| c.node == node && c.incarnation == incarnation);
        if let Some((id, connection)) = own {
            connection.to_witness.push_back(data);
            let id = *id;
            self.after(1, 5, What::Witness(Step::ToWitness(id)));
        }
    }

    /// A daemon that exits closes its connection, unless its host loses power.
    pub(super) fn hang_up(&mut self, id: NodeId) {
        if let Some(incarnation) = self.hosts[&id].daemon.as_ref().map(|daemon| daemon.incarnation)
        {
            self.send_to_witness(id, incarnation, None);
        }
    }

    pub(super) fn device(&mut self, id: NodeId, input: client::Input) {
        let now = self.now;
        if let Some(device) = self.host(id).ring.as_mut().and_then(|ring| ring.device.as_mut()) {
            device.handle(now, input);
            self.drain(id);
        }
    }

    /// Whether a node that cannot reach the witness still claims its vote.
    fn votes_linger(&self) -> bool {
        self.rules.device.is_some_and(|device| device.may_linger)
    }

    pub(super) fn device_effect(&mut self, id: NodeId, incarnation: u64, effect: client::Effect) {
        match effect {
            client::Effect::Connect => {
                self.after(1, 5, What::Witness(Step::Connect(id, incarnation)))
            }
            client::Effect::Send(bytes) => self.send_to_witness(id, incarnation, Some(bytes)),
            client::Effect::Close => self.send_to_witness(id, incarnation, None),
            client::Effect::Vote { ring, vote } => {
                let vote = vote || (self.votes_linger() && self.faults.witness_cut.contains(&id));
                self.trace(|| format!("{id} has the witness's vote: {vote}"));
                self.send_control(id, Control::Device { ring: ring.seq, vote });
            }
            client::Effect::WasLast { ring } => {
                self.send_control(id, Control::WasLast { ring: ring.seq })
            }
            client::Effect::Notice(notice) => self.trace(|| format!("{id}: {notice}")),
            client::Effect::StartTls | client::Effect::Check(_) => {}
        }
    }

    pub(super) fn send_control(&mut self, id: NodeId, control: Control) {
        let bytes = [&[CONTROL][..], &control.encode()].concat();
        if let Some(ring) = &mut self.host(id).ring {
            ring.outbox.push_back((bytes, Guarantee::Safe));
            let incarnation = ring.incarnation;
            self.schedule(self.now, What::Resubmit(id, incarnation));
        }
    }

    /// A control message was delivered to a host.
    pub(super) fn controlled(&mut self, id: NodeId, sender: NodeId, control: Control) {
        if control == Control::Leave {
            self.checker.farewell(id, sender);
        }
        let Some(own) = &mut self.host(id).ring else { return };
        own.views.control(sender, control);
        let ring = own.id;
        self.ring(id, Ring::attach);
        if let Control::Device { ring: seq, vote } = control
            && sender == id
            && seq == ring.seq
        {
            self.device(id, client::Input::Told { ring, vote });
        }
    }

    /// A host has installed a ring, and knows that these nodes have `left`.
    pub(super) fn tell_device(
        &mut self,
        id: NodeId,
        ring: RingId,
        members: Vec<NodeId>,
        left: Vec<NodeId>,
    ) {
        let now = self.now;
        let on_corosync = self.on_corosync;
        let host = self.host(id);
        let local = host.local(now);
        let Some(own) = &mut host.ring else { return };
        own.id = ring;

        let Some(device) = &mut own.device else { return };
        if !on_corosync && host.daemon.is_some() {
            device.handle(now, client::Input::Deliberating);
        }
        device.handle(now, client::Input::Ring { ring, members: members.clone() });
        device.handle(now, client::Input::PoweredOff { ring: ring.seq, nodes: left });
        if !on_corosync && let Some(daemon) = &mut host.daemon {
            daemon.absences.witness_asked_at = Some(now);
            daemon.node.handle(local, Input::WitnessAsked { ring: ring.seq, members });
        }
    }

    /// Checks that at most one partition is quorate, even where a minority may be, except briefly until nodes
    /// detect their isolation. Lingering votes and `two_node` are exempt.
    pub(super) fn check_partitions(&mut self) {
        let Rules { device, last_man_standing, allow_downscale, .. } = &self.rules;
        let may_be_few = device.is_some() || last_man_standing.is_some() || *allow_downscale;
        if !may_be_few || self.votes_linger() {
            return;
        }
        let hosts = || self.names.keys().map(|id| &self.hosts[id]);
        let daemons = hosts().filter_map(|host| Some((host, host.daemon.as_ref()?)));
        let knows = |(host, _): &(&super::Host, _)| {
            let Some(ring) = &host.ring else { return false };
            let members = &ring.views.view().members;
            let others = hosts().filter(|other| other.daemon.is_some());
            let reached = |other: &&super::Host| !self.faults.are_apart(host.id, other.id);
            let settled =
                self.now > ring.installed + NOTICE && self.now > host.paused_until + AWAKE;
            // Without a ring, no messages can be ordered.
            settled
                && !ring.gathering
                && others.filter(reached).all(|other| members.contains(&other.id))
        };
        let quorate =
            daemons.filter(|(_, daemon)| daemon.view.quorate && !daemon.left).filter(knows);
        let views: Vec<_> = quorate.map(|(host, daemon)| (host.id, &daemon.view)).collect();
        self.checker.quorate(&views);
    }

    pub(super) fn witness_step(&mut self, step: Step) {
        match step {
            Step::Connect(node, incarnation) => self.connect(node, incarnation),
            Step::ToWitness(id) => self.arrive_at_witness(id),
            Step::ToNode(node, id) => self.arrive_at_node(node, id),
            Step::Wake => {}
        }
        let now = self.now;
        let Some(server) = &mut self.witness.server else { return };
        if server.poll_timeout().is_some_and(|at| at <= now) {
            server.handle_timeout(now);
        }
        while let Some(effect) = self.witness.server.as_mut().and_then(Server::poll_effect) {
            match effect {
                server::Effect::Send(to, bytes) => self.send_to_node(to, Some(bytes)),
                server::Effect::Close(to) => self.send_to_node(to, None),
                server::Effect::Notice(notice) => self.trace(|| notice.to_string()),
                server::Effect::Probe(id) => self.probe(id),
                server::Effect::StartTls(_) => {}
            }
        }
        if let Some(at) = self.witness.server.as_ref().and_then(Server::poll_timeout) {
            self.schedule(at.max(now + ms(1)), What::Witness(Step::Wake));
        }
    }

    fn connect(&mut self, node: NodeId, incarnation: u64) {
        if !self.alive(node, incarnation) || self.faults.witness_cut.contains(&node) {
            return; // The attempt takes too long.
        }
        let Some(server) = &mut self.witness.server else {
            return self.device(node, client::Input::Closed("refused".to_owned()));
        };
        self.witness.count += 1;
        let id = ConnectionId(self.witness.count);
        server.handle(self.now, id, server::Input::Opened { address: format!("node {node}") });
        let (to_witness, to_node) = (Data::new(), Data::new());
        self.witness.connections.insert(id, Connection { node, incarnation, to_witness, to_node });
        self.device(node, client::Input::Connected);
    }

    fn arrive_at_witness(&mut self, id: ConnectionId) {
        let Some(connection) = self.witness.connections.get_mut(&id) else { return };
        // Lost data is retransmitted once the path works.
        if self.faults.witness_cut.contains(&connection.node) {
            return self.after(200, 400, What::Witness(Step::ToWitness(id)));
        }
        let Some(data) = connection.to_witness.pop_front() else { return };
        if data.is_none() {
            self.witness.connections.remove(&id);
        }
        if let Some(server) = &mut self.witness.server {
            let input = data.map_or(server::Input::Closed, server::Input::Received);
            server.handle(self.now, id, input);
        }
    }

    fn arrive_at_node(&mut self, node: NodeId, id: ConnectionId) {
        if self.faults.witness_cut.contains(&node) {
            return self.after(200, 400, What::Witness(Step::ToNode(node, id)));
        }
        let Some(connection) = self.witness.connections.get_mut(&id) else { return };
        let Some(data) = connection.to_node.pop_front() else { return };
        let incarnation = connection.incarnation;
        if data.is_none() {
            self.witness.connections.remove(&id);
        }
        if self.alive(node, incarnation) {
            let closed = || client::Input::Closed("closed".to_owned());
            self.device(node, data.map_or_else(closed, client::Input::Received));
        }
    }
}
