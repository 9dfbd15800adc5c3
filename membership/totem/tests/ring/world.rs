//! A whole cluster in one process: state machines, a faulty network, pauses, crashes, and checkers for the
//! ring's guarantees. The seed determines the run.
#![allow(unreachable_pub)]

mod host;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use membership_base::{Incarnation, Instant, NodeId, Rng};
use membership_totem::{
    Effect, Fault, Guarantee, Input, NodeLinks, Phase, Reject, RingView, Settings, Totem,
};

pub use host::Host;

/// Upper bound on views per node per second, under any faults.
const RINGS_MAX: usize = 100;

pub fn ms(value: u64) -> Duration {
    Duration::from_millis(value)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    View(RingView),
    /// Sender, its incarnation, number, and whether it asked for safe delivery.
    Message(NodeId, u64, u64, bool),
}

pub struct Node {
    pub machine: Option<Totem>,
    pub incarnation: u64,
    /// Overrides the next incarnation, which is otherwise incremented.
    pub next_incarnation: Option<u64>,
    persisted: u64,
    paused_until: Option<Instant>,
    timeout: Option<Instant>,
    inbox: VecDeque<(u8, Vec<u8>)>,
    /// One log for each incarnation.
    pub logs: BTreeMap<u64, Vec<(Instant, Entry)>>,
    pub submitted: BTreeMap<u64, Vec<u64>>,
    counter: u64,
    pub left: bool,
}

impl Node {
    /// The state machine's next timeout.
    fn due(&self) -> Option<Instant> {
        self.machine.as_ref().and(self.timeout)
    }
}

/// An on-path attacker without the key, which sees every datagram and can delay, redirect, replay, duplicate
/// or corrupt it.
#[derive(Default)]
pub struct Attacker {
    pub per_mille: u64,
    pub captured: Vec<(NodeId, u8, Vec<u8>)>,
}

impl Attacker {
    const CAPTURED: usize = 400;

    /// Inspects and possibly corrupts a datagram. Returns a delay if a captured one should be sent later.
    fn act(
        &mut self,
        rng: &mut Rng,
        nodes: u64,
        (to, link): (NodeId, u8),
        bytes: &mut [u8],
    ) -> Option<Duration> {
        if self.captured.len() < Self::CAPTURED {
            self.captured.push((to, link, bytes.to_vec()));
        } else if rng.chance(50) || bytes.len() < 160 && rng.chance(300) {
            let at = rng.below(Self::CAPTURED as u64) as usize;
            self.captured[at] = (to, link, bytes.to_vec());
        }
        if !rng.chance(self.per_mille) {
            return None;
        }
        match rng.below(4) {
            0 => {
                let at = rng.below(bytes.len() as u64) as usize;
                bytes[at] ^= 1 << rng.below(8);
                None
            }
            // Resend this datagram, now or later, usually to another node.
            1 | 2 => {
                self.captured.push((NodeId(1 + rng.below(nodes) as u32), link, bytes.to_vec()));
                let last = self.captured.len() - 1;
                self.captured.swap(0, last);
                self.captured.truncate(Self::CAPTURED);
                Some(Duration::from_micros(rng.below(3_000)))
            }
            _ => Some(Duration::from_micros(rng.below(2_000_000))),
        }
    }

    /// Picks a datagram and destination: the most recently chosen one, or a random one.
    fn pick(&mut self, rng: &mut Rng, nodes: u64) -> (NodeId, u8, Vec<u8>) {
        let at = if rng.chance(500) { 0 } else { rng.below(self.captured.len() as u64) as usize };
        let (to, link, bytes) = self.captured[at].clone();
        let to = if rng.chance(500) { NodeId(1 + rng.below(nodes) as u32) } else { to };
        (to, link, bytes)
    }
}

pub struct World {
    pub now: Instant,
    pub rng: Rng,
    pub nodes: BTreeMap<NodeId, Node>,
    wire: BTreeMap<(Instant, u64), (NodeId, u8, Vec<u8>)>,
    /// If set, all nodes share this host.
    pub host: Option<Host>,
    packets: u64,
    /// Effects other than datagrams.
    events: u64,
    pub sent: u64,
    /// Data frames per link; only counted without encryption.
    pub messages_on: [u64; 8],
    /// Joins sent; only counted without encryption.
    pub joins: u64,
    pub loss_per_mille: u64,
    pub delay: (Duration, Duration),
    /// Blocked paths: sender, receiver and link.
    pub cut: BTreeSet<(NodeId, NodeId, u8)>,
    /// Datagrams above this size never reach this node.
    pub black_hole: Option<(NodeId, usize)>,
    /// By sender and receiver: datagrams above this size are lost at this rate.
    pub filters: BTreeMap<(NodeId, NodeId), (usize, u64)>,
    /// The latest report of each node.
    pub faults: BTreeMap<NodeId, BTreeMap<NodeId, Fault>>,
    /// A lossy link and its loss rate.
    pub lossy_link: Option<(u8, u64)>,
    /// Limits that loss to the paths of one node.
    pub lossy_link_of: Option<NodeId>,
    /// Datagrams to and from this node take this much longer.
    pub far: Option<(NodeId, Duration)>,
    /// A link on which datagrams above this size are lost.
    pub narrow_link: Option<(u8, usize)>,
    /// Only heartbeats reach this node; requires encryption to be off.
    pub only_heartbeats: Option<NodeId>,
    /// A node and its loss rate in both directions.
    pub lossy: Option<(NodeId, u64)>,
    pub encrypted: bool,
    pub attacker: Option<Attacker>,
    /// Hosts that run with the identity of another node, and get a copy of its datagrams.
    pub clones: BTreeMap<NodeId, NodeId>,
    /// Some nodes have another key.
    pub wrong_keys: bool,
    /// Some nodes are not in the node list of others.
    pub strangers: bool,
    /// Datagrams sent to a paused node are still in flight when it resumes, so it cannot discard them.
    pub arrives_late: bool,
    /// Counts of rejected datagrams and detected divergences.
    pub rejected: u64,
    pub diverged: u64,
    /// Reported daemon exits: reporter and peer.
    pub ended: Vec<(NodeId, NodeId)>,
    /// Reported link outages: reporter, peer, link, and `true` for failed or `false` for recovered.
    pub outages: Vec<(NodeId, NodeId, u8, bool)>,
    last_heartbeat: BTreeMap<NodeId, (NodeId, u8, Vec<u8>)>,
    spoofed: u8,
    pub links: u8,
    pub trace: bool,
    pub tune: fn(&mut Settings),
}

impl World {
    pub fn new(seed: u64, count: u32) -> World {
        let blank = || Node {
            machine: None,
            incarnation: 0,
            next_incarnation: None,
            persisted: 0,
            paused_until: None,
            timeout: None,
            inbox: VecDeque::new(),
            logs: BTreeMap::new(),
            submitted: BTreeMap::new(),
            counter: 0,
            left: false,
        };
        World {
            now: Instant(1_000_000_000),
            rng: Rng::new(seed),
            nodes: (1..=count).map(|n| (NodeId(n), blank())).collect(),
            wire: BTreeMap::new(),
            host: None,
            packets: 0,
            events: 0,
            sent: 0,
            messages_on: [0; 8],
            joins: 0,
            loss_per_mille: 0,
            delay: (Duration::from_micros(50), Duration::from_micros(150)),
            cut: BTreeSet::new(),
            black_hole: None,
            filters: BTreeMap::new(),
            faults: BTreeMap::new(),
            lossy_link: None,
            lossy_link_of: None,
            far: None,
            narrow_link: None,
            only_heartbeats: None,
            lossy: None,
            encrypted: false,
            attacker: None,
            clones: BTreeMap::new(),
            wrong_keys: false,
            strangers: false,
            arrives_late: false,
            rejected: 0,
            diverged: 0,
            ended: Vec::new(),
            outages: Vec::new(),
            last_heartbeat: BTreeMap::new(),
            spoofed: 0,
            links: 1,
            trace: std::env::var_os("TRACE").is_some(),
            tune: |_| {},
        }
    }

    pub fn start(&mut self, id: NodeId) {
        let links: Vec<u8> = (0..self.links).collect();
        let configured = self.nodes.keys().filter(|node| !self.clones.contains_key(node));
        let all = configured.map(|n| NodeLinks { node: *n, links: links.clone() }).collect();
        let node = self.nodes.get_mut(&id).unwrap();
        node.incarnation = node.next_incarnation.take().unwrap_or(node.incarnation + 1);
        node.left = false;
        node.paused_until = None;
        node.inbox.clear();
        let mut settings = Settings::new(self.clones.get(&id).copied().unwrap_or(id), all);
        settings.incarnation = Incarnation(node.incarnation);
        settings.ring_seq = node.persisted;
        settings.salt = self.rng.next_u64();
        settings.cluster_name = "alpha".into();
        settings.key = self.encrypted.then(|| vec![7; 128]);
        (self.tune)(&mut settings);
        node.logs.insert(node.incarnation, Vec::new());
        node.machine = Some(Totem::new(settings, self.now));
        self.input(id, Input::Start);
    }

    pub fn start_all(&mut self) {
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        ids.into_iter().for_each(|id| self.start(id));
    }

    pub fn crash(&mut self, id: NodeId) {
        self.nodes.get_mut(&id).unwrap().machine = None;
    }

    pub fn leave(&mut self, id: NodeId) {
        self.input(id, Input::Leave);
        let node = self.nodes.get_mut(&id).unwrap();
        node.machine = None;
        node.left = true;
    }

    pub fn pause(&mut self, id: NodeId, length: Duration) {
        self.nodes.get_mut(&id).unwrap().paused_until = Some(self.now + length);
    }

    pub fn is_up(&self, id: NodeId) -> bool {
        self.nodes[&id].machine.is_some()
    }

    pub fn submit(&mut self, id: NodeId, guarantee: Guarantee, size: usize) {
        let node = self.nodes.get_mut(&id).unwrap();
        if node.machine.is_none() || node.paused_until.is_some() {
            return;
        }
        node.counter += 1;
        let (counter, incarnation) = (node.counter, node.incarnation);
        node.submitted.entry(incarnation).or_default().push(counter);
        let mut bytes = incarnation.to_le_bytes().to_vec();
        bytes.extend_from_slice(&counter.to_le_bytes());
        bytes.push(u8::from(guarantee == Guarantee::Safe));
        bytes.resize(17 + size, 0);
        self.input(id, Input::Submit { ticket: counter, bytes, guarantee });
    }

    pub fn input(&mut self, id: NodeId, input: Input) {
        let now = self.now;
        if let Some(machine) = &mut self.nodes.get_mut(&id).unwrap().machine {
            machine.handle(now, input);
            self.drain(id);
        }
    }

    fn drain(&mut self, id: NodeId) {
        loop {
            let node = self.nodes.get_mut(&id).unwrap();
            let Some(effect) = node.machine.as_mut().and_then(Totem::poll_effect) else {
                node.timeout = node.machine.as_ref().and_then(Totem::poll_timeout);
                return;
            };
            let sends = matches!(effect, Effect::Transmit { .. } | Effect::Probe { .. });
            self.events += u64::from(!sends);
            let log = node.logs.get_mut(&node.incarnation).unwrap();
            if self.trace && !sends && !matches!(effect, Effect::Deliver(_)) {
                println!("{:9.3} {id}: {effect:?}", self.now.0 as f64 / 1e6);
            }
            match effect {
                Effect::Transmit { to, link, bytes } | Effect::Probe { to, link, bytes } => {
                    self.transmit(id, to, link, &bytes);
                    let clone = self.clones.iter().find(|(_, original)| **original == to);
                    if let Some((clone, _)) = clone {
                        self.transmit(id, *clone, link, &bytes);
                    }
                }
                Effect::View(view) => log.push((self.now, Entry::View(view))),
                Effect::Deliver(d) => {
                    let word =
                        |at: usize| u64::from_le_bytes(d.bytes[at..at + 8].try_into().unwrap());
                    let safe = d.bytes[16] == 1;
                    log.push((self.now, Entry::Message(d.sender, word(0), word(8), safe)));
                }
                Effect::Persist { ring_seq } => node.persisted = ring_seq,
                Effect::Refused { ticket, .. } => {
                    node.submitted.entry(node.incarnation).or_default().retain(|t| *t != ticket);
                }
                Effect::Paused(_) if !self.arrives_late => node.inbox.clear(),
                Effect::Rejected { .. } if self.attacker.is_some() || self.spoofed > 0 => {
                    self.rejected += 1;
                }
                // Datagrams from an earlier incarnation may still be in flight.
                Effect::Rejected { reject: Reject::Unproven, .. } => self.rejected += 1,
                Effect::Rejected { reject: Reject::Sender, .. } if self.strangers => {
                    self.rejected += 1;
                }
                Effect::Rejected { reject: Reject::Key, .. } if self.wrong_keys => {
                    self.rejected += 1;
                }
                Effect::Rejected { reject, .. } => panic!("{id} rejects {reject:?}"),
                Effect::Diverged { .. } => self.diverged += 1,
                Effect::Faults(faults) => _ = self.faults.insert(id, faults),
                Effect::Ended(node) => self.ended.push((id, node)),
                Effect::Outage { node, link, failed } => {
                    self.outages.push((id, node, link, failed));
                }
                _ => {}
            }
        }
    }

    fn transmit(&mut self, from: NodeId, to: NodeId, link: u8, bytes: &[u8]) {
        self.sent += 1;
        if !self.encrypted && bytes.get(41) == Some(&5) {
            self.messages_on[usize::from(link)] += 1;
        }
        self.joins += u64::from(!self.encrypted && bytes.get(41) == Some(&2));
        let busy = self.host.as_mut().map_or(Duration::ZERO, Host::send);
        let is_heartbeat = !self.encrypted && bytes.get(41) == Some(&1);
        if self.only_heartbeats == Some(to) && !is_heartbeat {
            return;
        }
        if is_heartbeat {
            let last = self.last_heartbeat.entry(from).or_insert((to, link, Vec::new()));
            (last.0, last.1) = (to, link);
            bytes.clone_into(&mut last.2);
        }
        if self.black_hole.is_some_and(|(node, size)| node == to && bytes.len() > size) {
            return;
        }
        if self.narrow_link.is_some_and(|(of, size)| of == link && bytes.len() > size) {
            return;
        }
        if let Some((size, per_mille)) = self.filters.get(&(from, to))
            && bytes.len() > *size
            && self.rng.chance(*per_mille)
        {
            return;
        }
        if self.cut.contains(&(from, to, link)) || self.rng.chance(self.loss_per_mille) {
            return;
        }
        if let Some((of, per_mille)) = self.lossy_link
            && of == link
            && self.lossy_link_of.is_none_or(|node| node == from || node == to)
            && self.rng.chance(per_mille)
        {
            return;
        }
        if let Some((node, per_mille)) = self.lossy
            && (node == from || node == to)
            && self.rng.chance(per_mille)
        {
            return;
        }
        let mut bytes = bytes.to_vec();
        let nodes = self.nodes.len() as u64;
        if let Some(attacker) = &mut self.attacker
            && let Some(after) = attacker.act(&mut self.rng, nodes, (to, link), &mut bytes)
        {
            let (to, link, bytes) = attacker.pick(&mut self.rng, nodes);
            self.packets += 1;
            self.wire.insert((self.now + after, self.packets), (to, link, bytes));
            if self.rng.chance(500) {
                return;
            }
        }
        let distance = match self.far {
            Some((node, delay)) if node == from || node == to => delay,
            _ => Duration::ZERO,
        };
        let at = self.now + busy + distance + self.rng.between(self.delay.0, self.delay.1);
        let first = self.packets + 1;
        self.packets = first;
        if self.loss_per_mille > 0 && self.rng.chance(10) {
            let at = at + self.rng.between(self.delay.0, self.delay.1);
            self.packets += 1;
            self.wire.insert((at, self.packets), (to, link, bytes.clone()));
        }
        self.wire.insert((at, first), (to, link, bytes));
    }

    pub fn captured(&self) -> Vec<(NodeId, u8, Vec<u8>)> {
        self.attacker.as_ref().map(|a| a.captured.clone()).unwrap_or_default()
    }

    /// Forges a heartbeat from `from` with another ring number. Requires encryption to be off.
    pub fn spoof_heartbeat(&mut self, to: NodeId, from: NodeId, ring_seq: u64) {
        let (_, _, mut bytes) = self.last_heartbeat.get(&from).cloned().unwrap();
        // Advance the counter slightly. The ring number follows the receiver, link, kind, three bytes and the
        // generation.
        let counter = u64::from_le_bytes(bytes[26..34].try_into().unwrap()) + 100;
        bytes[26..34].copy_from_slice(&counter.to_le_bytes());
        self.spoofed += 1;
        bytes[53..61].copy_from_slice(&ring_seq.to_le_bytes());
        bytes[36..40].copy_from_slice(&to.0.to_le_bytes());
        self.input(to, Input::Packet { link: 0, bytes: bytes[..].into() });
    }

    /// Cuts every path between the two groups, in both directions.
    pub fn partition(&mut self, left: &[NodeId], right: &[NodeId]) {
        for a in left {
            for b in right {
                for link in 0..self.links {
                    self.cut.insert((*a, *b, link));
                    self.cut.insert((*b, *a, link));
                }
            }
        }
    }

    pub fn run_for(&mut self, length: Duration) {
        let end = self.now + length;
        while self.step(end) {}
        self.now = end;
    }

    /// Runs until `done` holds, which is checked after effects; returns false if `limit` expires first.
    pub fn run_until(&mut self, limit: Duration, mut done: impl FnMut(&World) -> bool) -> bool {
        let end = self.now + limit;
        while !done(self) {
            let events = self.events;
            while events == self.events {
                if !self.step(end) {
                    self.now = end;
                    return done(self);
                }
            }
        }
        true
    }

    fn step(&mut self, end: Instant) -> bool {
        if self.host.is_some() {
            return self.step_on_host(end);
        }
        let packet = self.wire.keys().next().map(|k| k.0);
        let wake = |n: &Node| match n.paused_until {
            Some(at) => n.machine.as_ref().map(|_| at),
            None => n.due(),
        };
        let timer = self.nodes.iter().filter_map(|(id, n)| Some((wake(n)?, *id))).min();
        let next = [packet, timer.map(|t| t.0)].into_iter().flatten().min();
        let Some(next) = next.filter(|n| *n <= end) else { return false };
        self.now = self.now.max(next);
        if packet == Some(next) {
            let (_, (to, link, bytes)) = self.wire.pop_first().unwrap();
            let node = self.nodes.get_mut(&to).unwrap();
            if node.paused_until.is_some() {
                if node.inbox.len() < 500 {
                    node.inbox.push_back((link, bytes));
                }
            } else {
                self.input(to, Input::Packet { link, bytes: bytes[..].into() });
            }
        } else if let Some((_, id)) = timer {
            let node = self.nodes.get_mut(&id).unwrap();
            if node.paused_until.take().is_some() {
                while let Some((link, bytes)) = self.nodes.get_mut(&id).unwrap().inbox.pop_front() {
                    self.input(id, Input::Packet { link, bytes: bytes[..].into() });
                }
            }
            self.call(id);
        }
        true
    }

    /// Fires the state machine's timers.
    fn call(&mut self, id: NodeId) {
        let now = self.now;
        if let Some(machine) = &mut self.nodes.get_mut(&id).unwrap().machine {
            machine.handle_timeout(now);
            self.drain(id);
        }
    }

    pub fn log(&self, id: NodeId) -> &[(Instant, Entry)] {
        let node = &self.nodes[&id];
        &node.logs[&node.incarnation]
    }

    pub fn view(&self, id: NodeId) -> Option<&RingView> {
        self.log(id).iter().rev().find_map(|(_, e)| match e {
            Entry::View(v) => Some(v),
            Entry::Message(..) => None,
        })
    }

    /// Whether `ids` are all operational in one ring with exactly these members.
    pub fn is_one_ring(&self, ids: &[NodeId]) -> bool {
        let Some(ring) = ids.first().and_then(|id| self.view(*id)).map(|view| view.ring) else {
            return false;
        };
        let in_ring = |id| self.view(id).is_some_and(|v| v.ring == ring && v.members == ids);
        // Check views first, because the status is more expensive.
        ids.iter().all(|id| in_ring(*id)) && ids.iter().all(|id| self.is_operational(*id))
    }

    pub fn is_operational(&self, id: NodeId) -> bool {
        self.nodes[&id].machine.as_ref().unwrap().status().phase == Phase::Operational
    }

    pub fn up(&self) -> Vec<NodeId> {
        self.nodes.iter().filter(|(_, n)| n.machine.is_some()).map(|(id, _)| *id).collect()
    }

    /// Checks the invariants that hold under any faults.
    pub fn check(&self) {
        for (id, node) in &self.nodes {
            node.logs.values().for_each(|log| check_pace(*id, log));
        }
        let processes: Vec<Process> = self
            .nodes
            .iter()
            .flat_map(|(id, n)| n.logs.iter().map(move |(i, log)| Process::new(*id, *i, log)))
            .collect();
        for process in &processes {
            process.check_alone();
        }
        for a in &processes {
            for b in &processes {
                check_pair(a, b);
            }
        }
        self.check_safe(&processes);
    }

    /// Checks, once nothing is in flight, that every surviving process received each of its own messages
    /// exactly once.
    pub fn check_own_delivered(&self) {
        for (id, node) in self.nodes.iter().filter(|(_, n)| n.machine.is_some()) {
            let sent = node.submitted.get(&node.incarnation).cloned().unwrap_or_default();
            let own: Vec<u64> = node.logs[&node.incarnation]
                .iter()
                .filter_map(|(_, e)| match e {
                    Entry::Message(s, i, n, _) if s == id && *i == node.incarnation => Some(*n),
                    _ => None,
                })
                .collect();
            assert_eq!(own, sent, "node {id} gets its own messages once and in order");
        }
    }

    /// A safe message delivered in a view reaches every surviving member of that view.
    fn check_safe(&self, processes: &[Process]) {
        for process in processes {
            for section in process.sections.iter().filter(|s| !s.view.transitional) {
                for message in section.messages.iter().filter(|m| m.3) {
                    for other in processes.iter().filter(|o| {
                        let node = &self.nodes[&o.node];
                        node.machine.is_some() && node.incarnation == o.incarnation
                    }) {
                        let member =
                            other.sections.iter().any(|s| s.view.ring == section.view.ring);
                        if member && section.view.members.contains(&other.node) {
                            let has = other.sections.iter().any(|s| s.messages.contains(message));
                            assert!(
                                has,
                                "safe {message:?} of {:?} is missing at {}",
                                section.view, other.node
                            );
                        }
                    }
                }
            }
        }
    }
}

/// Detects livelock, in which nodes install thousands of rings.
fn check_pace(node: NodeId, log: &[(Instant, Entry)]) {
    let views = log.iter().filter(|(_, entry)| matches!(entry, Entry::View(_)));
    let times: Vec<Instant> = views.map(|(at, _)| *at).collect();
    for some in times.windows(RINGS_MAX) {
        let time = some[RINGS_MAX - 1].since(some[0]);
        assert!(time > ms(1000), "{node} installs {RINGS_MAX} rings within {time:?}");
    }
}

type Message = (NodeId, u64, u64, bool);

struct Section {
    view: RingView,
    messages: Vec<Message>,
}

/// The history of one process, split into views.
struct Process {
    node: NodeId,
    incarnation: u64,
    sections: Vec<Section>,
    orphans: usize,
}

impl Process {
    fn new(node: NodeId, incarnation: u64, log: &[(Instant, Entry)]) -> Process {
        let mut process = Process { node, incarnation, sections: Vec::new(), orphans: 0 };
        for (_, entry) in log {
            match entry {
                Entry::View(view) => {
                    process.sections.push(Section { view: view.clone(), messages: Vec::new() });
                }
                Entry::Message(s, i, n, safe) => match process.sections.last_mut() {
                    Some(section) => section.messages.push((*s, *i, *n, *safe)),
                    None => process.orphans += 1,
                },
            }
        }
        process
    }

    fn check_alone(&self) {
        assert_eq!(self.orphans, 0, "nothing is delivered before the first view");
        let mut seen = BTreeSet::new();
        let mut last = 0;
        for section in &self.sections {
            assert!(section.view.id > last, "view ids grow");
            last = section.view.id;
            assert!(section.view.members.contains(&self.node));
            assert!(section.view.transitional_members.contains(&self.node));
            for m in &section.messages {
                assert!(seen.insert(*m), "{m:?} twice at {}", self.node);
                let from = section.view.transitional || section.view.members.contains(&m.0);
                assert!(from, "the sender is a member");
            }
        }
    }

    /// The regular view at `at` and everything up to the next regular view, with that view.
    fn step(&self, at: usize) -> (Vec<Message>, Option<&RingView>) {
        let mut messages = self.sections[at].messages.clone();
        for section in &self.sections[at + 1..] {
            if !section.view.transitional {
                return (messages, Some(&section.view));
            }
            messages.extend(&section.messages);
        }
        (messages, None)
    }
}

fn check_pair(a: &Process, b: &Process) {
    for (i, sa) in a.sections.iter().enumerate().filter(|(_, s)| !s.view.transitional) {
        let find = |s: &Section| s.view.ring == sa.view.ring && !s.view.transitional;
        let Some(j) = b.sections.iter().position(find) else { continue };
        let sb = &b.sections[j];
        assert_eq!(sa.view.members, sb.view.members, "one ring, one membership");
        let common = sa.messages.len().min(sb.messages.len());
        assert_eq!(sa.messages[..common], sb.messages[..common], "same order in {:?}", sa.view);
        let ((ma, va), (mb, vb)) = (a.step(i), b.step(j));
        if let (Some(va), Some(vb)) = (va, vb)
            && va.ring == vb.ring
        {
            assert!(
                va.transitional_members.contains(&b.node),
                "{} came along with {}",
                b.node,
                a.node
            );
            assert_eq!(ma, mb, "virtual synchrony from {:?} to {va:?}", sa.view);
        }
    }
}
