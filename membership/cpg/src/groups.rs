//! State machine for one node's view of all groups and its local clients.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use membership_base::mutant::{Mutant, mutant};
use membership_base::{Delivered, Instant, NodeId};

use crate::flow_control::FlowControl;
use crate::message::{Message, Name};
use crate::{ClientId, MEMBERS_MAX, Process, Reason, RingId};

/// Why a client request was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// This or another connection of the same process is already in the group.
    Exists,
    /// The connection is leaving a group.
    Busy,
    /// The process's earlier leave has not been delivered yet.
    TryAgain,
    /// The connection is in no group.
    NotJoined,
    /// The group has [`MEMBERS_MAX`] members.
    Full,
}

/// An action for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Broadcast this on the ring, in total order.
    Broadcast(Vec<u8>),
    /// Deliver a message to these clients.
    Message {
        to: Vec<ClientId>,
        group: Name,
        from: Process,
        /// The raw ring message.
        bytes: Arc<Vec<u8>>,
        /// Offset of the payload in `bytes`.
        start: usize,
    },
    /// Notify these clients of a group membership change.
    Changed {
        to: Vec<ClientId>,
        group: Name,
        members: Vec<Process>,
        left: Vec<(Process, Reason)>,
        joined: Vec<(Process, Reason)>,
    },
    /// Notify these clients of a new ring.
    Ring { to: Vec<ClientId>, ring: RingId, members: Vec<NodeId> },
    /// Whether the ring should wait for a silent member as long as Corosync does. True while a group spans
    /// several nodes: unlike the resource manager, clients have no grace period, and the distributed lock
    /// manager fences a lost node.
    ToleratePauses(bool),
    /// Disconnect this client, which has blocked the others for too long by not reading.
    TooSlow(ClientId),
    /// Terminate this daemon at the request of a client on another node.
    End { by: NodeId, reason: String },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Idle,
    Joining,
    Joined,
    Leaving,
}

#[derive(Debug, Default)]
struct Client {
    state: State,
    /// The client's group, unless it is idle.
    group: Name,
    pid: u32,
    /// Whether to send the current ring after the join.
    wants_ring: bool,
}

#[derive(Debug, Default)]
struct Group {
    members: BTreeSet<Process>,
    /// Local clients in the group.
    clients: Vec<ClientId>,
}

impl Group {
    fn spans_nodes(&self) -> bool {
        let node = |process: &Process| process.node;
        self.members.first().map(node) != self.members.last().map(node)
    }
}

/// Processes reported so far by a node from another ring: (group, pid), and whether each is still a member.
type ReportedProcesses = BTreeMap<(Name, u32), bool>;

/// One node's replica of the group state.
#[derive(Debug)]
pub struct Groups {
    me: NodeId,
    ring: RingId,
    members: Vec<NodeId>,
    /// Members whose group state matches this node's.
    known: BTreeSet<NodeId>,
    /// Members whose process list has been delivered. Empty unless a merge is in progress.
    listed: BTreeSet<NodeId>,
    merging_nodes: BTreeMap<NodeId, ReportedProcesses>,
    groups: BTreeMap<Name, Group>,
    clients: BTreeMap<ClientId, Client>,
    /// Local processes whose leave has not been delivered yet. They cannot rejoin until then, because the old
    /// and new membership would be indistinguishable.
    ending: BTreeSet<(Name, u32)>,
    /// Whether any group has members on several nodes.
    spans_nodes: bool,
    pace: FlowControl,
    effects: VecDeque<Effect>,
}

impl Groups {
    /// Creates the state machine, without a ring.
    pub fn new(me: NodeId) -> Groups {
        Groups {
            me,
            ring: RingId::default(),
            members: Vec::new(),
            known: BTreeSet::new(),
            listed: BTreeSet::new(),
            merging_nodes: BTreeMap::new(),
            groups: BTreeMap::new(),
            clients: BTreeMap::new(),
            ending: BTreeSet::new(),
            spans_nodes: false,
            pace: FlowControl::default(),
            effects: VecDeque::new(),
        }
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// When to call [`Groups::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.pace.timeout()
    }

    /// Drops clients that have stopped reading.
    pub fn handle_timeout(&mut self, now: Instant) {
        for client in self.pace.too_slow(now) {
            self.disconnected(now, client);
            self.effects.push_back(Effect::TooSlow(client));
        }
    }

    /// The processes in a group, in order.
    pub fn members(&self, group: &Name) -> Vec<Process> {
        self.groups.get(group).map(|g| g.members.iter().copied().collect()).unwrap_or_default()
    }

    /// All groups that have members.
    pub fn all(&self) -> impl Iterator<Item = (&Name, &BTreeSet<Process>)> {
        self.groups
            .iter()
            .map(|(name, group)| (name, &group.members))
            .filter(|(_, m)| !m.is_empty())
    }

    /// Whether a local client is in a group, or is joining or leaving one.
    pub fn is_joined(&self, client: ClientId) -> bool {
        self.clients.get(&client).is_some_and(|client| client.state != State::Idle)
    }

    /// Asks the daemon on `node` to terminate.
    pub fn end(&mut self, node: NodeId, reason: String) {
        self.broadcast(&Message::End { node, reason });
    }

    /// Whether flow control allows clients to send.
    pub fn is_open(&self) -> bool {
        self.pace.is_open()
    }

    /// Registers a local client.
    pub fn connected(&mut self, client: ClientId) {
        self.clients.insert(client, Client::default());
    }

    /// Removes a local client that exited or was dropped.
    pub fn disconnected(&mut self, now: Instant, client: ClientId) {
        let Some(Client { state, group, pid, .. }) = self.clients.remove(&client) else { return };
        self.behind(now, client, false);
        if let Some(group) = self.groups.get_mut(&group) {
            group.clients.retain(|other| *other != client);
        }
        if state != State::Idle {
            self.ending.insert((group.clone(), pid));
        }
        if matches!(state, State::Joining | State::Joined) {
            self.broadcast(&Message::Leave { group, pid, died: true });
        }
    }

    /// Records whether a local client is lagging.
    pub fn behind(&mut self, now: Instant, client: ClientId, is_behind: bool) {
        if self.pace.local(now, client, is_behind) {
            self.broadcast(&Message::Slow(self.pace.is_slow()));
        }
    }

    /// Starts a join for a local client. It becomes a member when it receives the change event.
    ///
    /// # Errors
    /// See [`Refusal`].
    pub fn join(
        &mut self,
        client: ClientId,
        group: Name,
        pid: u32,
        wants_ring: bool,
    ) -> Result<(), Refusal> {
        let is_same = |c: &Client| c.state != State::Idle && c.pid == pid && c.group == group;
        if self.clients.values().any(is_same) {
            return Err(Refusal::Exists);
        }
        if self.ending.contains(&(group.clone(), pid)) {
            return Err(Refusal::TryAgain);
        }
        if self.groups.get(&group).is_some_and(|group| group.members.len() >= MEMBERS_MAX) {
            return Err(Refusal::Full);
        }
        let known = self.clients.get_mut(&client).ok_or(Refusal::NotJoined)?;
        match known.state {
            State::Idle => {}
            State::Leaving => return Err(Refusal::Busy),
            State::Joining | State::Joined => return Err(Refusal::Exists),
        }
        *known = Client { state: State::Joining, group: group.clone(), pid, wants_ring };
        self.broadcast(&Message::Join { group, pid });
        Ok(())
    }

    /// Starts a leave for a local client. It has left when it receives the change event.
    ///
    /// # Errors
    /// If the client is not in a group.
    pub fn leave(&mut self, client: ClientId) -> Result<(), Refusal> {
        let known = self.clients.get_mut(&client).ok_or(Refusal::NotJoined)?;
        match known.state {
            State::Idle | State::Leaving => return Err(Refusal::NotJoined),
            State::Joining => return Err(Refusal::Busy),
            State::Joined => known.state = State::Leaving,
        }
        let (group, pid) = (known.group.clone(), known.pid);
        self.broadcast(&Message::Leave { group, pid, died: false });
        Ok(())
    }

    /// Sends a local client's message to its group.
    ///
    /// # Errors
    /// If the client is not in a group.
    pub fn send(&mut self, client: ClientId, text: &[u8]) -> Result<(), Refusal> {
        let joined = |c: &&Client| matches!(c.state, State::Joining | State::Joined);
        let known = self.clients.get(&client).filter(joined).ok_or(Refusal::NotJoined)?;
        let message = Message::Data { group: known.group.clone(), pid: known.pid };
        self.effects.push_back(Effect::Broadcast(message.encode_with(text)));
        Ok(())
    }

    /// Installs a new membership. `together` lists the members that came from this node's previous ring and
    /// delivered the same messages.
    pub fn view(&mut self, ring: RingId, members: &[NodeId], together: &[NodeId]) {
        (self.ring, self.members) = (ring, members.to_vec());
        self.pace.view(members);
        self.merging_nodes.clear();
        self.listed.clear();
        self.known.retain(|node| together.contains(node) && members.contains(node));
        self.known.insert(self.me);
        let known = &self.known;
        for (name, group) in &mut self.groups {
            let gone = group.members.iter().filter(|process| !known.contains(&process.node));
            let left: Vec<_> = gone.map(|process| (*process, Reason::NodeDown)).collect();
            group.members.retain(|process| known.contains(&process.node));
            self.effects.extend(changed(name, group, left, Vec::new()));
        }
        self.groups_changed();
        if self.known.len() == self.members.len() {
            return self.notify_ring();
        }
        let me = self.me;
        let own = self.all().flat_map(move |(name, members)| {
            let own = members.iter().filter(move |process| process.node == me);
            own.map(move |process| (name.clone(), process.pid))
        });
        let (all, slow) = (own.collect(), self.pace.is_slow());
        self.broadcast(&Message::Processes { ring: ring.seq, all, slow });
    }

    /// Handles a message delivered by the ring.
    pub fn delivered(&mut self, delivered: Delivered) {
        let Delivered { sender, bytes } = delivered;
        // Ignore unknown messages, which may come from another release.
        let Some((message, start)) = Message::decode(&bytes) else { return };
        let is_known = self.known.contains(&sender);
        match message {
            Message::Data { group, pid } if is_known => {
                let from = Process { node: sender, pid };
                let known = self.groups.get(&group).filter(|g| g.members.contains(&from));
                let to = known.map(|group| group.clients.clone()).unwrap_or_default();
                if !to.is_empty() {
                    let bytes = Arc::new(bytes);
                    self.effects.push_back(Effect::Message { to, group, from, bytes, start });
                }
            }
            // The sender does not know this node's processes either.
            Message::Data { .. } => {}
            Message::Join { group, pid } if is_known => {
                self.joined(group, Process { node: sender, pid })
            }
            Message::Leave { group, pid, died } if is_known => {
                let reason = if died { Reason::ProcessDown } else { Reason::Left };
                self.left(group, Process { node: sender, pid }, reason);
            }
            Message::Join { group, pid } => {
                self.merging_nodes.entry(sender).or_default().insert((group, pid), true);
            }
            Message::Leave { group, pid, .. } => {
                self.merging_nodes.entry(sender).or_default().insert((group, pid), false);
            }
            Message::Processes { ring, all, slow } => {
                if ring == self.ring.seq && self.known.len() < self.members.len() {
                    self.listed(sender, all, slow);
                }
            }
            Message::End { node, reason } if node == self.me => {
                self.effects.push_back(Effect::End { by: sender, reason });
            }
            Message::End { .. } => {}
            Message::Slow(slow) => {
                self.pace.set_node_slow(sender, slow);
            }
        }
    }

    fn joined(&mut self, name: Name, process: Process) {
        let group = self.groups.entry(name.clone()).or_default();
        group.members.insert(process);
        let mut wants_ring = None;
        if process.node == self.me {
            let is_it =
                |c: &Client| c.state == State::Joining && c.pid == process.pid && c.group == name;
            // The client may have exited in the meantime.
            if let Some((id, client)) = self.clients.iter_mut().find(|(_, client)| is_it(client)) {
                client.state = State::Joined;
                group.clients.push(*id);
                wants_ring = client.wants_ring.then_some(*id);
            }
        }
        self.effects.extend(changed(&name, group, Vec::new(), vec![(process, Reason::Joined)]));
        // During a merge the member list may be incomplete. A client treats it as complete once it has the
        // ring id, so defer the ring event until the merge ends.
        if let Some(client) = wants_ring.filter(|_| self.known.len() == self.members.len()) {
            let (ring, members) = (self.ring, self.members.clone());
            self.effects.push_back(Effect::Ring { to: vec![client], ring, members });
        }
        self.groups_changed();
    }

    fn left(&mut self, name: Name, process: Process, reason: Reason) {
        let Some(group) = self.groups.get_mut(&name) else { return };
        if !group.members.remove(&process) {
            return;
        }
        self.effects.extend(changed(&name, group, vec![(process, reason)], Vec::new()));
        if process.node == self.me {
            self.ending.remove(&(name, process.pid));
            let clients = &mut self.clients;
            group.clients.retain(|id| match clients.get_mut(id) {
                Some(client) if client.pid == process.pid => {
                    *client = Client::default();
                    false
                }
                known => known.is_some(),
            });
        }
        self.groups_changed();
    }

    /// Handles a member's process list.
    fn listed(&mut self, sender: NodeId, all: Vec<(Name, u32)>, slow: bool) {
        self.listed.insert(sender);
        self.pace.set_node_slow(sender, slow);
        if !self.known.contains(&sender) {
            // Joins and leaves that were already queued arrive before the list but are newer, so they take
            // precedence.
            let merging = self.merging_nodes.entry(sender).or_default();
            all.into_iter().for_each(|process| _ = merging.entry(process).or_insert(true));
        }
        // A member's list can be skipped only if all members skip it.
        let is_enough = |member: &NodeId| {
            self.listed.contains(member)
                || (mutant(Mutant::EarlyMerge) && self.known.contains(member))
        };
        if self.members.iter().all(is_enough) {
            self.merge();
        }
    }

    /// Completes the merge; all members now have the same group state.
    fn merge(&mut self) {
        let mut joined: BTreeMap<Name, Vec<(Process, Reason)>> = BTreeMap::new();
        for (node, merging) in std::mem::take(&mut self.merging_nodes) {
            for ((name, pid), _) in merging.into_iter().filter(|(_, is_there)| *is_there) {
                let process = Process { node, pid };
                self.groups.entry(name.clone()).or_default().members.insert(process);
                joined.entry(name).or_default().push((process, Reason::NodeUp));
            }
        }
        for (name, joined) in joined {
            let group = &self.groups[&name];
            self.effects.extend(changed(&name, group, Vec::new(), joined));
        }
        self.known = self.members.iter().copied().collect();
        self.listed.clear();
        self.groups_changed();
        self.notify_ring();
    }

    fn notify_ring(&mut self) {
        let to: Vec<ClientId> = self.clients.keys().copied().collect();
        if !to.is_empty() {
            let (ring, members) = (self.ring, self.members.clone());
            self.effects.push_back(Effect::Ring { to, ring, members });
        }
    }

    fn broadcast(&mut self, message: &Message) {
        self.effects.push_back(Effect::Broadcast(message.encode()));
    }

    /// Drops empty groups, and checks again whether the ring should tolerate pauses.
    fn groups_changed(&mut self) {
        self.groups.retain(|_, group| !(group.members.is_empty() && group.clients.is_empty()));
        let spans_nodes = self.groups.values().any(Group::spans_nodes);
        if std::mem::replace(&mut self.spans_nodes, spans_nodes) != spans_nodes {
            self.effects.push_back(Effect::ToleratePauses(spans_nodes));
        }
    }
}

/// Builds the change notification for a group's local clients, if any.
fn changed(
    name: &Name,
    group: &Group,
    left: Vec<(Process, Reason)>,
    joined: Vec<(Process, Reason)>,
) -> Option<Effect> {
    let to = group.clients.clone();
    let members = group.members.iter().copied().collect();
    let matters = !to.is_empty() && (!left.is_empty() || !joined.is_empty());
    matters.then(|| Effect::Changed { to, group: name.clone(), members, left, joined })
}
