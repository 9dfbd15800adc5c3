//! Messages between members, and files on their disks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use cib_store::{Operation, Requester, Target, disk};
use crm_api::Request;
use crm_executor::Outcome;
use crm_node::{Effect, Input, Node, SecretJob, Setup};
use membership_base::{Delivered, Incarnation, Instant, NodeId, View};
use membership_totem::{self as totem, NodeLinks, Settings, Totem};

const US: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);

fn at_ms(ms: u64) -> Instant {
    Instant(ms * 1_000_000)
}

fn root() -> Requester {
    Requester { user: "root".to_owned(), client: "fuzz".to_owned(), ..Requester::default() }
}

/// Two nodes on a perfect ring, whose disks and agents respond immediately.
pub(crate) struct Pair {
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    ring: VecDeque<Delivered>,
    /// All messages, in order.
    said: Vec<Vec<u8>>,
}

/// Message limit, because invalid messages may keep the pair from ever settling.
const MESSAGES_MAX: usize = 200;

impl Pair {
    pub(crate) fn new() -> Pair {
        let names: BTreeMap<NodeId, String> =
            [(US, "n1"), (PEER, "n2")].map(|(id, name)| (id, name.to_owned())).into();
        let node = |local| {
            Node::new(Setup {
                workloads: workloads_list::ALL,
                local,
                nodes: names.clone(),
                unnamed: BTreeMap::new(),
                votes: names.keys().map(|id| (*id, 1)).collect(),
                expected_votes: 2,
                votes_only: BTreeSet::new(),
                cluster: "fuzz".to_owned(),
                incarnation: Incarnation(u64::from(local.0)),
                wall_ms: 1_700_000_000_000,
                zone_s: 0,
                cib: cib_store::empty_cib(),
                started: BTreeMap::new(),
                left_by: None,
                encrypted: true,
                grace_period: std::time::Duration::ZERO,
                start_standby: None,
                watchdog: None,
                version: "0".to_owned(),
            })
        };
        let nodes = names.keys().map(|id| (*id, node(*id))).collect();
        let mut pair = Pair { nodes, ring: VecDeque::new(), said: Vec::new() };
        for id in [US, PEER] {
            pair.input(
                id,
                Input::View(View {
                    id: 1,
                    members: vec![US, PEER],
                    quorate: true,
                    exclusive: true,
                    sole: true,
                    outnumbered: false,
                    transitional_members: vec![id],
                    met: Vec::new(),
                    version: membership_base::PROTOCOL.highest,
                }),
            );
        }
        pair.settle();
        pair
    }

    pub(crate) fn input(&mut self, id: NodeId, input: Input) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        node.handle(at_ms(1), input);
        let effects: Vec<Effect> = std::iter::from_fn(|| node.poll_effect()).collect();
        for effect in effects {
            match effect {
                Effect::Send { bytes, .. } => {
                    self.said.push(bytes.clone());
                    self.ring.push_back(Delivered { sender: id, bytes });
                }
                Effect::Persist { version, .. } => self.input(id, Input::Persisted { version }),
                Effect::RunAgent { run, .. } => {
                    self.input(id, Input::AgentFinished { run, outcome: Outcome::done(0) });
                }
                Effect::RunFenceAgent { run, .. } => {
                    self.input(id, Input::FenceAgentFinished { run, result: Ok("n2".to_owned()) });
                }
                Effect::Ask { id: client, query } => {
                    if let Some(node) = self.nodes.get_mut(&id) {
                        let answer = query.answer(&node.snapshot());
                        self.input(id, Input::Answered { id: client, answer });
                    }
                }
                Effect::Secrets(SecretJob::Look { view, .. }) => {
                    self.input(id, Input::SecretsFound { view, secrets: Vec::new() });
                }
                _ => {}
            }
        }
    }

    /// Delivers the pending messages.
    pub(crate) fn settle(&mut self) {
        for _ in 0..MESSAGES_MAX {
            let Some(message) = self.ring.pop_front() else { return };
            for id in [US, PEER] {
                self.input(id, Input::Delivered(message.clone()));
            }
        }
    }
}

/// Messages captured from a running pair, so they have the current protocol version.
pub(crate) fn said() -> Vec<Vec<u8>> {
    let xml = "<resources><primitive id=\"d\" class=\"stonith\" type=\"fence_x\"/></resources>";
    let requests = [
        Request::Cib {
            operation: Operation::Modify {
                target: Target::Section("resources".to_owned()),
                xml: xml.to_owned(),
                allow_create: true,
                score: false,
            },
            force: false,
        },
        Request::Fence {
            target: "n2".to_owned(),
            action: "off".to_owned(),
            timeout_ms: 1000,
            delay_ms: Some(0),
            tag: None,
        },
        Request::ConfirmFenced { target: "n2".to_owned() },
        Request::ForgetResource { node: None, resource: None },
        Request::ClearAttributes { node: String::new(), prefix: "a".to_owned() },
    ];
    let mut pair = Pair::new();
    for (id, request) in requests.into_iter().enumerate() {
        pair.input(US, Input::Client { id: id as u64, who: root(), request });
        pair.settle();
    }
    pair.said
}

/// A decrypted, ordered message from a member: neither it nor its consequences may panic the node or the
/// scheduler.
pub fn ring(data: &[u8]) {
    let mut pair = Pair::new();
    pair.ring.push_back(Delivered { sender: PEER, bytes: data.to_vec() });
    pair.settle();
    for node in pair.nodes.values_mut() {
        if let Some(due) = node.poll_timeout() {
            node.handle_timeout(due);
        }
        while node.poll_effect().is_some() {}
    }
}

/// Two members without a key, and all datagrams between them until both have a view of two.
struct Rings {
    members: BTreeMap<NodeId, Totem>,
    now: Instant,
    sent: Vec<Vec<u8>>,
}

impl Rings {
    fn formed() -> Rings {
        let all = || [US, PEER].map(|node| NodeLinks { node, links: vec![0] }).to_vec();
        let member = |id| (id, Totem::new(Settings::new(id, all()), at_ms(0)));
        let members = [US, PEER].map(member).into();
        let mut rings = Rings { members, now: at_ms(0), sent: Vec::new() };
        rings.members.values_mut().for_each(|m| m.handle(at_ms(0), totem::Input::Start));
        let mut views = 0;
        for _ in 0..1000 {
            views += rings.step();
            if views >= 2 {
                break;
            }
        }
        rings
    }

    /// Delivers the datagrams, then advances to the next timeout. Returns how many members have a
    /// view of two.
    fn step(&mut self) -> usize {
        let mut views = 0;
        let mut packets = Vec::new();
        for member in self.members.values_mut() {
            while let Some(effect) = member.poll_effect() {
                match effect {
                    totem::Effect::Transmit { to, link, bytes }
                    | totem::Effect::Probe { to, link, bytes } => packets.push((to, link, bytes)),
                    totem::Effect::View(view) if view.members.len() == 2 => views += 1,
                    _ => {}
                }
            }
        }
        if packets.is_empty() {
            let due = self.members.values().filter_map(Totem::poll_timeout).min();
            self.now = due.unwrap_or(self.now).max(self.now);
            self.members.values_mut().for_each(|m| m.handle_timeout(self.now));
        }
        for (to, link, bytes) in packets {
            self.sent.push(bytes.to_vec());
            if let Some(member) = self.members.get_mut(&to) {
                member.handle(self.now, totem::Input::Packet { link, bytes: bytes.into() });
            }
        }
        views
    }
}

/// The datagrams of a ring being formed.
pub(crate) fn sent() -> Vec<Vec<u8>> {
    let mut sent = Rings::formed().sent;
    sent.dedup();
    sent
}

/// An unencrypted datagram from an untrusted sender: the ring must not panic.
pub fn packet(data: &[u8]) {
    let mut rings = Rings::formed();
    for member in rings.members.values_mut() {
        member.handle(rings.now, totem::Input::Packet { link: 0, bytes: data.into() });
    }
    rings.now = rings.now + Duration::from_millis(1);
    for _ in 0..20 {
        rings.step();
    }
}

/// A CIB on disk, with or without its digest: if it can be read, it can be written and read again.
pub fn on_disk(data: &[u8]) {
    let marker = b"\n----\n";
    let cut = data.windows(marker.len()).position(|window| window == marker);
    let (xml, sig) = match cut {
        Some(at) => (&data[..at], Some(&data[at + marker.len()..])),
        None => (data, None),
    };
    let _ = disk::from_bytes(xml, sig);
    if let Ok(doc) = disk::from_bytes(xml, None) {
        let files = disk::to_bytes(&doc);
        let again = disk::from_bytes(&files.xml, Some(&files.sig));
        assert!(again.is_ok(), "what was written is refused: {:?}", again.err());
    }
}
