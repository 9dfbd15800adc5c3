//! The machine: one node's view of all groups, and its local programs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use membership_base::mutant::{Mutant, mutant};
use membership_base::{Delivered, Instant, NodeId};

use crate::message::{Message, Name};
use crate::pace::Pace;
use crate::{ClientId, MEMBERS_MAX, Process, Reason, RingId};

/// Why a request of a program is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The connection, or another one of the same process, is in the group already.
    Exists,
    /// The connection is leaving a group.
    Busy,
    /// The others do not know yet that the process has left the group.
    TryAgain,
    /// The connection is in no group.
    NotJoined,
    /// The group has [`MEMBERS_MAX`] members.
    Full,
}

/// What is to be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send this to all members of the ring, in order.
    Broadcast(Vec<u8>),
    /// A message for these programs.
    Message {
        /// The programs.
        to: Vec<ClientId>,
        /// Their group.
        group: Name,
        /// The sender.
        from: Process,
        /// What came over the ring.
        bytes: Arc<Vec<u8>>,
        /// Where the message begins in it.
        start: usize,
    },
    /// Their group has changed.
    Changed {
        /// The programs.
        to: Vec<ClientId>,
        /// Their group.
        group: Name,
        /// The processes in it now.
        members: Vec<Process>,
        /// Those that were in it before.
        left: Vec<(Process, Reason)>,
        /// Those that were not.
        joined: Vec<(Process, Reason)>,
    },
    /// The ring has changed, and the groups with it.
    Ring {
        /// The programs.
        to: Vec<ClientId>,
        /// The ring.
        ring: RingId,
        /// Its members.
        members: Vec<NodeId>,
    },
    /// Whether the ring is to wait for a silent member as long as Corosync does: while a group has members
    /// on several nodes. Unlike the resource manager, programs cannot give a node time to return, and the
    /// distributed lock manager has it fenced.
    ToleratePauses(bool),
    /// This program has not read for so long that the others no longer wait for it: end its
    /// connection.
    TooSlow(ClientId),
    /// End this daemon: a program on another node demands it.
    End {
        /// The node.
        by: NodeId,
        /// The reason that it gives.
        reason: String,
    },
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
    /// Those of its group, unless it is idle.
    group: Name,
    pid: u32,
    /// It wants to be told of the ring when it has joined.
    wants_ring: bool,
}

#[derive(Debug, Default)]
struct Group {
    members: BTreeSet<Process>,
    /// The local programs in it.
    clients: Vec<ClientId>,
}

impl Group {
    fn spans_nodes(&self) -> bool {
        let node = |process: &Process| process.node;
        self.members.first().map(node) != self.members.last().map(node)
    }
}

/// The processes of a node from another ring, as far as it has told them: groups and ids, and whether
/// they are still there.
type Stranger = BTreeMap<(Name, u32), bool>;

/// The groups, as one node knows them.
#[derive(Debug)]
pub struct Groups {
    me: NodeId,
    ring: RingId,
    members: Vec<NodeId>,
    /// The members that know the same groups as this node.
    known: BTreeSet<NodeId>,
    /// The members that have listed their processes. Empty unless all have to.
    listed: BTreeSet<NodeId>,
    strangers: BTreeMap<NodeId, Stranger>,
    groups: BTreeMap<Name, Group>,
    clients: BTreeMap<ClientId, Client>,
    /// Local processes that have left or ended, which the others do not know yet. They cannot join
    /// again before that: nobody could tell the two apart.
    ending: BTreeSet<(Name, u32)>,
    /// A group has members on several nodes.
    spans_nodes: bool,
    pace: Pace,
    effects: VecDeque<Effect>,
}

impl Groups {
    /// Before the first ring.
    pub fn new(me: NodeId) -> Groups {
        Groups {
            me,
            ring: RingId::default(),
            members: Vec::new(),
            known: BTreeSet::new(),
            listed: BTreeSet::new(),
            strangers: BTreeMap::new(),
            groups: BTreeMap::new(),
            clients: BTreeMap::new(),
            ending: BTreeSet::new(),
            spans_nodes: false,
            pace: Pace::default(),
            effects: VecDeque::new(),
        }
    }

    /// The next effect.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// When to call [`Groups::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.pace.timeout()
    }

    /// Gives up programs that do not read.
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

    /// Whether a local program is in a group, or on its way in or out.
    pub fn is_joined(&self, client: ClientId) -> bool {
        self.clients.get(&client).is_some_and(|client| client.state != State::Idle)
    }

    /// Has the daemon of a node end.
    pub fn end(&mut self, node: NodeId, reason: String) {
        self.broadcast(&Message::End { node, reason });
    }

    /// Whether programs may send.
    pub fn is_open(&self) -> bool {
        self.pace.is_open()
    }

    /// A local program has connected.
    pub fn connected(&mut self, client: ClientId) {
        self.clients.insert(client, Client::default());
    }

    /// A local program has ended, or is given up.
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

    /// A local program has fallen behind with reading, or is not behind any more.
    pub fn behind(&mut self, now: Instant, client: ClientId, is_behind: bool) {
        if self.pace.local(now, client, is_behind) {
            self.broadcast(&Message::Slow(self.pace.is_slow()));
        }
    }

    /// A local program wants to join a group. It is a member once it is told so.
    ///
    /// # Errors
    /// If it cannot.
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

    /// A local program wants to leave its group. It has left once it is told so.
    ///
    /// # Errors
    /// If it is in none.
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

    /// A local program sends something to its group.
    ///
    /// # Errors
    /// If it is in none.
    pub fn send(&mut self, client: ClientId, text: &[u8]) -> Result<(), Refusal> {
        let joined = |c: &&Client| matches!(c.state, State::Joining | State::Joined);
        let known = self.clients.get(&client).filter(joined).ok_or(Refusal::NotJoined)?;
        let message = Message::Data { group: known.group.clone(), pid: known.pid };
        self.effects.push_back(Effect::Broadcast(message.encode_with(text)));
        Ok(())
    }

    /// The members have changed. `together` are those that came from the same ring as this node and
    /// have delivered the same messages.
    pub fn view(&mut self, ring: RingId, members: &[NodeId], together: &[NodeId]) {
        (self.ring, self.members) = (ring, members.to_vec());
        self.pace.view(members);
        self.strangers.clear();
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
            return self.tell_ring();
        }
        let me = self.me;
        let own = self.all().flat_map(move |(name, members)| {
            let own = members.iter().filter(move |process| process.node == me);
            own.map(move |process| (name.clone(), process.pid))
        });
        let (all, slow) = (own.collect(), self.pace.is_slow());
        self.broadcast(&Message::Processes { ring: ring.seq, all, slow });
    }

    /// The ring has delivered a message of a member.
    pub fn delivered(&mut self, delivered: Delivered) {
        let Delivered { sender, bytes } = delivered;
        // A member of another release may say what this one does not know.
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
            // It does not know this node's processes either.
            Message::Data { .. } => {}
            Message::Join { group, pid } if is_known => {
                self.joined(group, Process { node: sender, pid })
            }
            Message::Leave { group, pid, died } if is_known => {
                let reason = if died { Reason::ProcessDown } else { Reason::Left };
                self.left(group, Process { node: sender, pid }, reason);
            }
            Message::Join { group, pid } => {
                self.strangers.entry(sender).or_default().insert((group, pid), true);
            }
            Message::Leave { group, pid, .. } => {
                self.strangers.entry(sender).or_default().insert((group, pid), false);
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
                self.pace.told(sender, slow);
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
            // It may have ended meanwhile.
            if let Some((id, client)) = self.clients.iter_mut().find(|(_, client)| is_it(client)) {
                client.state = State::Joined;
                group.clients.push(*id);
                wants_ring = client.wants_ring.then_some(*id);
            }
        }
        self.effects.extend(changed(&name, group, Vec::new(), vec![(process, Reason::Joined)]));
        // During a merge the group may have members that are not known yet. With the ring's id a program
        // would take it for complete, so that follows when it is.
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

    /// A member has listed its processes.
    fn listed(&mut self, sender: NodeId, all: Vec<(Name, u32)>, slow: bool) {
        self.listed.insert(sender);
        self.pace.told(sender, slow);
        if !self.known.contains(&sender) {
            // What it has done since then came before the list if it was waiting to be sent.
            let stranger = self.strangers.entry(sender).or_default();
            all.into_iter().for_each(|process| _ = stranger.entry(process).or_insert(true));
        }
        // What the others know already can be left out only if all leave it out.
        let is_enough = |member: &NodeId| {
            self.listed.contains(member)
                || (mutant(Mutant::EarlyMerge) && self.known.contains(member))
        };
        if self.members.iter().all(is_enough) {
            self.merge();
        }
    }

    /// All members know the same from here on.
    fn merge(&mut self) {
        let mut joined: BTreeMap<Name, Vec<(Process, Reason)>> = BTreeMap::new();
        for (node, stranger) in std::mem::take(&mut self.strangers) {
            for ((name, pid), _) in stranger.into_iter().filter(|(_, is_there)| *is_there) {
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
        self.tell_ring();
    }

    fn tell_ring(&mut self) {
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

/// What the local programs in a group are told of its change, if there are any.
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
