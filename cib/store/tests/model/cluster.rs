//! Three replicas with their disks, on an ideal ring.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cib_store::{
    Effect, Input, Message, Operation, Requester, Setup, Store, Target, Version, disk,
};
use cib_xml::Doc;
use membership_base::{Incarnation, Instant, NodeId, PROTOCOL, View};

pub(super) const NODES: [u32; 3] = [1, 2, 3];
/// The time between two events. It suffices to record an acknowledgement, and not for a disk to count as hung.
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Event {
    /// These nodes form a view. Any other is alone.
    View(&'static [u32], Option<Hitch>),
    /// A client of this node creates a resource.
    Write(u32, Option<Hitch>),
    /// The node crashes, and starts with what is on its disk.
    Restart(u32, Option<Damage>),
    /// Replaces the snapshots of all disks.
    Snapshot,
}

impl Event {
    pub(super) fn hitch(self) -> Option<Hitch> {
        match self {
            Event::View(_, hitch) | Event::Write(_, hitch) => hitch,
            Event::Restart(..) | Event::Snapshot => None,
        }
    }
}

/// Why the reaction to an event is incomplete when the next one happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Hitch {
    /// This node's disk completes no write.
    SlowDisk(u32),
    /// Only this node's disk does.
    OnlyDisk(u32),
    /// This node receives no further message of its view.
    Deaf(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Damage {
    Wiped,
    /// The daemon notices the damage, and falls back to the snapshot.
    Damaged,
    Reverted,
}

/// What the checker needs to know of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Outcome {
    pub(super) majority: Vec<u32>,
    pub(super) acknowledged: usize,
    /// The majority consists of a reverted node and a stale one.
    pub(super) is_stale: bool,
    /// Such a majority has applied a client's change.
    pub(super) has_changed_stale: bool,
    pub(super) lost: Option<String>,
}

/// The last whole CIB that was written, and the journal's entries.
#[derive(Clone, Default)]
struct Disk(Vec<disk::Save>);

impl Disk {
    fn write(&mut self, save: disk::Save) {
        if matches!(save, disk::Save::Whole(_)) {
            self.0.clear();
        }
        self.0.push(save);
    }

    fn read(&self) -> Doc {
        let Some(disk::Save::Whole(doc)) = self.0.first() else { return cib_store::empty_cib() };
        let files = disk::to_bytes(doc);
        let mut tail = disk::Tail::new(&String::from_utf8_lossy(&files.sig));

        let mut journal = Vec::new();
        for save in &self.0 {
            if let disk::Save::Changes(changes) = save {
                journal.extend(tail.append(changes));
            }
        }
        disk::recover(&files.xml, &files.sig, &journal).expect("what was stored").cib()
    }
}

struct Host {
    store: Store,
    disk: Disk,
    snapshot: Disk,
    writing: Option<(disk::Save, Version)>,
    /// The view whose messages it receives.
    view: Option<u64>,
}

pub(super) struct Cluster {
    hosts: BTreeMap<u32, Host>,
    /// Messages in their total order, each with its view and sender.
    ring: VecDeque<(u64, u32, Message)>,
    now: Instant,
    /// Numbers the views, incarnations and requests.
    count: u64,
    acknowledged: Vec<u64>,
    reverted: Option<u32>,
    outcome: Outcome,
}

fn start(node: u32, incarnation: u64, doc: Doc) -> Store {
    Store::new(Setup {
        local: NodeId(node),
        uname: format!("node{node}"),
        incarnation: Incarnation(incarnation),
        votes: NODES.map(|node| (NodeId(node), 1)).into(),
        expected_votes: 3,
        doc,
        part_max: usize::MAX,
    })
}

impl Cluster {
    /// A cluster that has had a view with all nodes.
    pub(super) fn new() -> Cluster {
        let host = |node| Host {
            store: start(node, 0, cib_store::empty_cib()),
            disk: Disk::default(),
            snapshot: Disk::default(),
            writing: None,
            view: None,
        };
        let mut cluster = Cluster {
            hosts: NODES.map(|node| (node, host(node))).into(),
            ring: VecDeque::new(),
            now: Instant(0),
            count: 0,
            acknowledged: Vec::new(),
            reverted: None,
            outcome: Outcome::default(),
        };
        cluster.apply(Event::View(&NODES, None));
        cluster.apply(Event::Snapshot);
        cluster
    }

    pub(super) fn outcome(self) -> Outcome {
        Outcome { acknowledged: self.acknowledged.len(), ..self.outcome }
    }

    fn host(&mut self, node: u32) -> &mut Host {
        self.hosts.get_mut(&node).expect("it is one of the nodes")
    }

    fn unique(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    pub(super) fn apply(&mut self, event: Event) {
        match event {
            Event::View(members, _) => self.partition(members),
            Event::Write(node, _) => self.request(node),
            Event::Restart(node, damage) => return self.restart(node, damage),
            Event::Snapshot => {
                for host in self.hosts.values_mut() {
                    host.snapshot = host.disk.clone();
                }
                return;
            }
        }

        if let Some(Hitch::Deaf(node)) = event.hitch() {
            self.host(node).view = None;
        }
        self.run(event.hitch());
        self.now = self.now + PAUSE;
        for node in NODES {
            let now = self.now;
            self.host(node).store.handle_timeout(now);
            self.carry_out(node);
        }
        self.run(event.hitch());
        self.check();
    }

    fn partition(&mut self, members: &[u32]) {
        let has_reverted = self.reverted.is_some_and(|node| members.contains(&node));
        let are_all_behind = members.iter().all(|node| self.missing_change(*node).is_some());
        self.outcome.is_stale = has_reverted && members.len() < NODES.len() && are_all_behind;
        self.outcome.majority = members.to_vec();

        self.install(members);
        for node in NODES.into_iter().filter(|node| !members.contains(node)) {
            self.install(&[node]);
        }
    }

    fn install(&mut self, members: &[u32]) {
        let id = self.unique();
        let former: BTreeMap<u32, Option<u64>> =
            members.iter().map(|node| (*node, self.hosts[node].view)).collect();

        for &node in members {
            let came_along = |other: &u32| {
                *other == node || (former[&node].is_some() && former[other] == former[&node])
            };
            let view = View {
                id,
                members: members.iter().copied().map(NodeId).collect(),
                transitional_members: members
                    .iter()
                    .copied()
                    .filter(came_along)
                    .map(NodeId)
                    .collect(),
                quorate: members.len() > 1,
                exclusive: members.len() > 1,
                version: PROTOCOL.highest,
                ..View::default()
            };
            self.host(node).view = Some(id);
            self.input(node, Input::View(view));
        }
    }

    fn request(&mut self, node: u32) {
        let id = self.unique();
        let who = Requester { user: "root".into(), client: "test".into(), ..Requester::default() };
        let xml =
            format!("<primitive id=\"r{id}\" class=\"ocf\" provider=\"systole\" type=\"dummy\"/>");
        let op = Operation::Create { target: Target::Section("resources".into()), xml };
        self.input(node, Input::Request { id, who, op, force: false, now_seconds: 1_700_000_000 });
    }

    fn restart(&mut self, node: u32, damage: Option<Damage>) {
        let incarnation = self.unique();
        if damage == Some(Damage::Reverted) {
            self.reverted = Some(node);
        }

        let host = self.host(node);
        match damage {
            None => {}
            Some(Damage::Wiped) => host.disk = Disk::default(),
            Some(Damage::Reverted) => host.disk = host.snapshot.clone(),
            Some(Damage::Damaged) => {
                let mut doc = host.snapshot.read();
                if let Some(status) = doc.root().child("status").map(|status| status.id()) {
                    doc.detach(status);
                }
                disk::mark_damaged(&mut doc);
                host.disk.write(disk::Save::Whole(Arc::new(doc)));
            }
        }
        host.store = start(node, incarnation, host.disk.read());
        host.writing = None;
        host.view = None;
    }

    fn input(&mut self, node: u32, input: Input) {
        let now = self.now;
        self.host(node).store.handle(now, input);
        self.carry_out(node);
    }

    fn carry_out(&mut self, node: u32) {
        while let Some(effect) = self.host(node).store.poll_effect() {
            match effect {
                Effect::Broadcast(message) => {
                    if let Some(view) = self.hosts[&node].view {
                        self.ring.push_back((view, node, message));
                    }
                }
                Effect::Persist { save, version } => {
                    self.host(node).writing = Some((save, version))
                }
                Effect::Reply { id, result: Ok(()) } => self.acknowledged.push(id),
                Effect::Changed { asked: Some(_), .. } => {
                    self.outcome.has_changed_stale |= self.outcome.is_stale;
                }
                Effect::Failed(text) | Effect::CannotWrite(text) => panic!("node {node}: {text}"),
                _ => {}
            }
        }
    }

    /// Delivers messages and completes disk writes until there are none.
    fn run(&mut self, hitch: Option<Hitch>) {
        let is_working = |node: &u32| match hitch {
            Some(Hitch::SlowDisk(slow)) => *node != slow,
            Some(Hitch::OnlyDisk(only)) => *node == only,
            _ => true,
        };

        loop {
            while let Some((view, sender, message)) = self.ring.pop_front() {
                for node in NODES {
                    if self.hosts[&node].view == Some(view) {
                        let message = message.clone();
                        self.input(node, Input::Delivered { sender: NodeId(sender), message });
                    }
                }
            }

            let mut working = NODES.into_iter().filter(is_working);
            let Some(node) = working.find(|node| self.hosts[node].writing.is_some()) else {
                return;
            };
            let host = self.host(node);
            if let Some((save, version)) = host.writing.take() {
                host.disk.write(save);
                self.input(node, Input::Persisted { version });
            }
        }
    }

    fn missing_change(&self, node: u32) -> Option<u64> {
        let root = self.hosts[&node].store.doc().root();
        self.acknowledged.iter().copied().find(|id| root.find_id(&format!("r{id}")).is_none())
    }

    /// A member that acts on its CIB must have every acknowledged change.
    fn check(&mut self) {
        for &node in &self.outcome.majority {
            let Host { store, view, .. } = &self.hosts[&node];
            let acts = view.is_some() && store.is_synced() && store.withholds_quorum().is_none();
            if acts
                && !self.outcome.is_stale
                && let Some(id) = self.missing_change(node)
            {
                self.outcome.lost = Some(format!("node {node} lacks r{id}"));
            }
        }
    }
}
