//! The real witness and its clients, on connections without delay. One that has lost a packet stays silent.

use std::time::Duration;

use crm_node::Input;
use membership_base::{Instant, NodeId};
use membership_qdevice::client::{self, Client};
use membership_qdevice::server::{self, ConnectionId, Server};
use membership_qdevice::wire::{Algorithm, RingId, TieBreaker, Tls};
use membership_quorum::Control;

use super::cluster::Cluster;

const HEARTBEAT: Duration = Duration::from_secs(8);

pub(super) struct Witness {
    server: Server,
    connections: u64,
}

impl Witness {
    pub(super) fn new() -> Witness {
        let settings = server::Settings {
            tls: Tls::Off,
            certificate_required: false,
            keep_active: false,
            connections_max: 100,
        };
        Witness { server: Server::new(settings, Instant::default()), connections: 0 }
    }
}

/// A daemon's end of the connection.
pub(super) struct Link {
    client: Client,
    connection: Option<ConnectionId>,
}

impl Link {
    pub(super) fn new(node: u32, nodes: u32) -> Link {
        let client = Client::new(client::Settings {
            cluster: "model".to_owned(),
            me: NodeId(node),
            nodes: (1..=nodes).map(NodeId).collect(),
            algorithm: Algorithm::FfSplit,
            tie_breaker: TieBreaker::Lowest,
            keep_active: true,
            tls: Tls::Off,
            heartbeat: HEARTBEAT,
            connect_timeout: HEARTBEAT,
            checks: None,
        });
        Link { client, connection: None }
    }
}

impl Cluster {
    pub(super) fn tell_client(&mut self, node: NodeId, input: client::Input) {
        let now = self.now();
        if let Some(link) = self.link(node) {
            link.client.handle(now, input);
        }
    }

    /// For a ring that the node is installing.
    pub(super) fn ask_witness(&mut self, node: NodeId, members: &[NodeId]) {
        if self.witness.is_none() {
            return;
        }
        let ring = RingId { node: members[0], seq: self.daemon(node).ring };
        self.tell_client(node, client::Input::Deliberating);
        self.tell_client(node, client::Input::Ring { ring, members: members.to_vec() });
        self.inputs
            .push_back((node.0, Input::WitnessAsked { ring: ring.seq, members: members.to_vec() }));
    }

    pub(super) fn report_quorum(&mut self, node: NodeId, is_quorate: bool) {
        self.tell_client(node, client::Input::Quorate(is_quorate));
    }

    /// A daemon that ends closes its connection, unless its host has lost power.
    pub(super) fn hang_up(&mut self, node: u32) {
        if self.host(node).has_power {
            self.send_to_witness(NodeId(node), server::Input::Closed);
        }
    }

    pub(super) fn witness_due(&self) -> Option<Instant> {
        let mut deadlines = vec![self.witness.as_ref()?.server.poll_timeout()];
        for daemon in self.hosts.values().filter_map(|host| host.daemon.as_ref()) {
            deadlines.push(daemon.views.quorum().poll_timeout());
            deadlines.push(daemon.link.as_ref().and_then(|link| link.client.poll_timeout()));
        }
        deadlines.into_iter().flatten().min()
    }

    pub(super) fn witness_timeout(&mut self) {
        let now = self.now();
        if let Some(witness) = &mut self.witness {
            witness.server.handle_timeout(now);
        }

        for node in self.linked_nodes() {
            let daemon = self.daemon(node);
            if let Some(link) = &mut daemon.link {
                link.client.handle_timeout(now);
            }
            if let Some(control) = daemon.views.handle_timeout(now) {
                self.broadcast_control(node, control);
            }
        }
    }

    /// Carries out what the witness and its clients have to do. Returns whether there was anything.
    pub(super) fn exchange_with_witness(&mut self) -> bool {
        let mut has_acted = false;
        for node in self.linked_nodes() {
            while let Some(effect) = self.link(node).and_then(|link| link.client.poll_effect()) {
                self.client_effect(node, effect);
                has_acted = true;
            }
        }

        while let Some(effect) =
            self.witness.as_mut().and_then(|witness| witness.server.poll_effect())
        {
            match effect {
                server::Effect::Send(to, bytes) => {
                    self.send_to_node(to, client::Input::Received(bytes))
                }
                server::Effect::Close(to) => {
                    self.send_to_node(to, client::Input::Closed("closed".to_owned()))
                }
                server::Effect::Notice(notice) => self.log(&format!("  witness: {notice}")),
                server::Effect::Probe(id) => self.reset_at_witness(id),
                server::Effect::StartTls(_) => unreachable!("TLS is off"),
            }
            has_acted = true;
        }
        has_acted
    }

    fn client_effect(&mut self, node: NodeId, effect: client::Effect) {
        match effect {
            client::Effect::Connect => self.connect(node),
            client::Effect::Send(bytes) => {
                self.send_to_witness(node, server::Input::Received(bytes))
            }
            client::Effect::Close => {
                self.send_to_witness(node, server::Input::Closed);
                self.break_connection(node);
            }
            client::Effect::Vote { ring, vote } => {
                if ring.seq == self.daemon(node).ring {
                    self.broadcast_control(node, Control::Device { ring: ring.seq, vote });
                    self.tell_client(node, client::Input::Told { ring, vote });
                }
            }
            client::Effect::WasLast { ring } => {
                self.broadcast_control(node, Control::WasLast { ring: ring.seq });
            }
            client::Effect::Notice(notice) => self.log(&format!("  n{node}: {notice}")),
            client::Effect::StartTls | client::Effect::Check(_) => {
                unreachable!("there are neither TLS nor heuristics")
            }
        }
    }

    fn broadcast_control(&mut self, sender: NodeId, control: Control) {
        for member in self.receivers(sender.0) {
            self.daemon(member).views.control(sender, control);
            self.pass_on(member);
        }
    }

    fn connect(&mut self, node: NodeId) {
        let now = self.now();
        if !self.reaches_witness(node) {
            return;
        }
        let Some(witness) = &mut self.witness else { return };
        witness.connections += 1;
        let id = ConnectionId(witness.connections);
        witness.server.handle(now, id, server::Input::Opened { address: format!("n{node}") });

        if let Some(link) = self.link(node) {
            link.connection = Some(id);
            link.client.handle(now, client::Input::Connected);
        }
    }

    fn send_to_witness(&mut self, node: NodeId, input: server::Input) {
        let now = self.now();
        if !self.reaches_witness(node) {
            return self.break_connection(node);
        }
        if let Some(id) = self.link(node).and_then(|link| link.connection)
            && let Some(witness) = &mut self.witness
        {
            witness.server.handle(now, id, input);
        }
    }

    fn send_to_node(&mut self, connection: ConnectionId, input: client::Input) {
        let mut nodes = self.linked_nodes().into_iter();
        let has_it = |node: &NodeId| {
            self.link(*node).is_some_and(|link| link.connection == Some(connection))
        };
        let Some(node) = nodes.find(has_it) else { return };

        if self.reaches_witness(node) {
            self.tell_client(node, input);
        } else {
            self.break_connection(node);
        }
    }

    /// A node has one connection, so the one that is probed when it opens another is gone.
    fn reset_at_witness(&mut self, connection: ConnectionId) {
        let now = self.now();
        if let Some(witness) = &mut self.witness {
            witness.server.handle(now, connection, server::Input::Closed);
        }
    }

    fn break_connection(&mut self, node: NodeId) {
        if let Some(link) = self.link(node) {
            link.connection = None;
        }
    }

    /// The witness is behind the same switch as the devices.
    fn reaches_witness(&self, node: NodeId) -> bool {
        self.reaches_devices && !self.hosts[&node.0].is_cut_from_witness
    }

    fn link(&mut self, node: NodeId) -> Option<&mut Link> {
        self.host(node.0).daemon.as_mut()?.link.as_mut()
    }

    fn linked_nodes(&self) -> Vec<NodeId> {
        let daemons = self.hosts.iter().filter_map(|(id, host)| Some((id, host.daemon.as_ref()?)));
        daemons.filter(|(_, daemon)| daemon.link.is_some()).map(|(id, _)| NodeId(*id)).collect()
    }
}
