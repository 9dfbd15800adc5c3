//! Membership, quorum and key change notifications to clients.

use std::time::{Duration, Instant};

use membership_api::{Address, Event, Ring, Value};
use membership_base::NodeId;
use membership_conf::Config;
use membership_cpg::{ClientId, Name, Process, Reason, RingId};
use membership_transport::{Membership, Status};

use super::Server;
use crate::inbox::Incoming;
use crate::keys::Map;

/// Polling interval for keys and expected votes while any client is subscribed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn ring(ring: RingId) -> Ring {
    Ring { node: ring.node.0, seq: ring.seq }
}

pub(super) fn addresses<'a>(all: impl IntoIterator<Item = &'a Process>) -> Vec<Address> {
    let address = |process: &Process| Address { node: process.node.0, pid: process.pid, reason: 0 };
    all.into_iter().map(address).collect()
}

pub(super) fn group_changed(
    group: &Name,
    members: &[Process],
    left: &[(Process, Reason)],
    joined: &[(Process, Reason)],
) -> Event {
    let with = |(process, reason): &(Process, Reason)| Address {
        node: process.node.0,
        pid: process.pid,
        reason: *reason as u32,
    };
    Event::Group {
        group: group.as_bytes().to_vec(),
        members: addresses(members),
        left: left.iter().map(with).collect(),
        joined: joined.iter().map(with).collect(),
    }
}

fn ids(nodes: &[NodeId]) -> Vec<u32> {
    nodes.iter().map(|node| node.0).collect()
}

impl Server {
    /// The clients that match the predicate.
    pub(super) fn matching_clients(
        &self,
        is_one: impl Fn(&crate::client::Client) -> bool,
    ) -> Vec<ClientId> {
        let all = self.clients.iter().filter(|(_, client)| is_one(client));
        all.map(|(id, _)| *id).collect()
    }

    pub(crate) fn configured(&mut self, config: &Config) {
        self.door.configured(config);
        self.view.nodes = config.nodes.iter().map(|node| node.id).collect();
        self.schedule_poll();
    }

    pub(super) fn members_changed(
        &mut self,
        id: RingId,
        members: Vec<NodeId>,
        together: &[NodeId],
    ) {
        let before = std::mem::replace(&mut self.view.members, members);
        self.view.ring = id;
        let stayed = |node: &&NodeId| together.contains(node) && self.view.members.contains(node);
        let mut left: Vec<NodeId> = before.iter().filter(|node| !stayed(node)).copied().collect();
        // A quorum decision may wait for the quorum device until the node has rejoined. `dlm_controld` acts
        // on these decisions and only notices the absence if one event lists the node as both left and
        // joined.
        let is_back = |node: &&NodeId| !before.contains(node) && self.view.members.contains(node);
        left.extend(self.view.left.iter().filter(is_back));
        self.view.left.retain(|node| !left.contains(node));
        self.view.left.extend(&left);
        let is_new = |node: &&NodeId| !before.contains(node) || left.contains(node);
        let joined: Vec<NodeId> = self.view.members.iter().filter(is_new).copied().collect();
        if !left.is_empty() {
            self.hold_quorum(Instant::now());
        }
        let event = self.nodes_event(&joined, &left);
        self.notify_clients(&self.matching_clients(|client| client.tracks), &event);
        self.schedule_poll();
    }

    fn nodes_event(&self, joined: &[NodeId], left: &[NodeId]) -> Event {
        let (joined, left) = (ids(joined), ids(left));
        Event::Nodes { ring: ring(self.view.ring), members: ids(&self.view.members), joined, left }
    }

    fn quorum_event(&self) -> Event {
        let view = &self.view;
        let is_member = |node: &NodeId| (node.0, view.members.contains(node));
        Event::Quorum {
            ring: ring(view.ring),
            quorate: view.quorate,
            members: ids(&view.members),
            nodes: view.nodes.iter().map(is_member).collect(),
        }
    }

    pub(super) fn quorum_changed(&mut self, quorate: bool, members: &[NodeId]) {
        self.view.quorate = quorate;
        // Skip a decision for the previous membership; one for the current membership follows.
        if members != self.view.members {
            return;
        }
        self.view.left.clear();
        let event = self.quorum_event();
        self.notify_clients(&self.matching_clients(|client| client.tracks), &event);
        self.schedule_poll();
    }

    /// Sends the current state to a client.
    pub(super) fn send_current_state(&mut self, id: ClientId) {
        for event in [self.nodes_event(&[], &[]), self.quorum_event()] {
            self.notify_clients(&[id], &event);
        }
    }

    /// Schedules a poll because keys or expected votes may have changed.
    pub(super) fn schedule_poll(&mut self) {
        self.poll_after(Duration::ZERO);
    }

    /// Polls for changes and schedules the next poll, since the ring reports only some changes.
    pub(super) fn poll_now(&mut self) {
        self.request_status(None);
        self.poll_after(POLL_INTERVAL);
    }

    fn poll_after(&mut self, pause: Duration) {
        let is_wanted = self.clients.values().any(|client| client.tracks || client.tracks_keys);
        self.next_poll = is_wanted.then(|| Instant::now() + pause);
    }

    /// Requests the ring status, for a client or for change detection.
    pub(super) fn request_status(&self, client: Option<ClientId>) {
        let sender = self.sender.clone();
        let answer = move |status| sender.send(Incoming::Status(client, Box::new(status)));
        // If the ring is overloaded, the client retries.
        if self.ring.wait().status_with(Box::new(answer)).is_err()
            && let Some(id) = client
        {
            self.sender.send(Incoming::Refused(id));
        }
    }

    /// All keys, including those that describe connected clients.
    pub(super) fn all_keys(&self, status: &Status) -> Map {
        let mut all = self.keys.all(status);
        let mut add = |name: &str, value| all.insert(format!("stats.ipcs.{name}"), value);
        let active = self.clients.len() as u64;
        add("global.active", Value::unsigned(8, active));
        add("global.closed", Value::unsigned(8, self.last - active));
        for (id, client) in &self.clients {
            let own = format!("service{}.{}.{:#x}", client.library as u8, client.peer.pid, id.0);
            add(&format!("{own}.procname"), Value::text(&client.name));
            add(&format!("{own}.requests"), Value::unsigned(8, client.asked));
        }
        all
    }

    /// Notifies clients of changes in the ring status.
    pub(super) fn report_changes(&mut self, status: &Status) {
        let expected = status.quorum.expected_votes;
        let before = self.view.expected_votes.replace(expected);
        if before.is_some_and(|before| before != expected) {
            self.notify_clients(
                &self.matching_clients(|client| client.tracks),
                &Event::ExpectedVotes(expected),
            );
        }
        let trackers = self.matching_clients(|client| client.tracks_keys);
        if trackers.is_empty() {
            return;
        }
        let now = self.all_keys(status);
        let changes = self.keys.changes(now);
        if !changes.is_empty() {
            self.notify_clients(&trackers, &Event::Keys(changes));
        }
    }
}
