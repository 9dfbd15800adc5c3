//! Tests the state machine against a simulated Corosync with random process group changes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use membership_base::{Guarantee, Instant, NodeId, PROTOCOL, Rng, Versions, View};
use membership_quorum::{Device, Rules};
use membership_synchrony::{Effect, Group, Input, Process, Ring};

/// Cluster size.
const NODES: u32 = 5;
/// Larger than the maximum fragment size.
const LARGE: usize = 600 << 10;

/// A payload's number and its padded length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Payload {
    number: u64,
    length: usize,
}

/// Padding that follows each payload's number.
static FILLING: [u8; LARGE] = [7; LARGE];

impl Payload {
    fn bytes(self) -> Vec<u8> {
        [&self.number.to_le_bytes(), &FILLING[..self.length]].concat()
    }

    #[track_caller]
    fn read(bytes: &[u8]) -> Payload {
        let (number, filling) = bytes.split_first_chunk().expect("each has a number");
        assert!(FILLING.starts_with(filling), "a payload has changed on its way");
        Payload { number: u64::from_le_bytes(*number), length: filling.len() }
    }
}

/// A view reported by a member, and the payloads delivered in it with their senders.
type Told = (View, Vec<(NodeId, Payload)>);

struct Member {
    group: Group,
    /// Messages that Corosync has not ordered yet.
    unsent: VecDeque<Vec<u8>>,
    /// Events that Corosync has not reported yet.
    reports: VecDeque<Input>,
    /// The group, as Corosync has last reported it.
    seen: BTreeSet<Process>,
    told: Vec<Told>,
    submitted: Vec<Payload>,
    excluded: bool,
}

/// Corosync on all nodes. Each ring has its own order.
struct World {
    random: Rng,
    now: Instant,
    members: BTreeMap<Process, Member>,
    /// Each node's network partition.
    part: BTreeMap<NodeId, u32>,
    ring_seq: u64,
    pids: u32,
}

fn rules(me: NodeId) -> Rules {
    Rules {
        enabled: true,
        me,
        votes: (1..=NODES).map(|node| (NodeId(node), 1)).collect(),
        votes_only: [].into(),
        expected_votes: NODES,
        two_node: false,
        wait_for_all: false,
        tie_breaker: None,
        last_man_standing: None,
        allow_downscale: false,
        device: None,
    }
}

/// The nodes in a partition.
fn hosts(parts: &BTreeMap<NodeId, u32>, part: u32) -> Vec<NodeId> {
    parts.iter().filter(|(_, other)| **other == part).map(|(node, _)| *node).collect()
}

impl World {
    fn new(seed: u64) -> World {
        let mut world = World {
            random: Rng::new(seed),
            now: Instant::default(),
            members: BTreeMap::new(),
            part: (1..=NODES).map(|node| (NodeId(node), 0)).collect(),
            ring_seq: 0,
            pids: 100,
        };
        for node in 1..=NODES {
            world.start(NodeId(node), PROTOCOL);
        }
        world
    }

    fn start(&mut self, node: NodeId, versions: Versions) -> Process {
        self.pids += 1;
        let process = Process { node, pid: self.pids };
        let group = Group::new(self.now, process, versions, rules(node));
        let member = Member {
            group,
            unsent: VecDeque::new(),
            reports: VecDeque::new(),
            seen: BTreeSet::new(),
            told: Vec::new(),
            submitted: Vec::new(),
            excluded: false,
        };
        self.members.insert(process, member);
        let seq = self.ring_seq;
        let part = self.part[&node];
        self.report(process, Input::Ring(Ring { node: part, seq }, hosts(&self.part, part)));
        self.group_changed(part);
        self.report(process, Input::Quorum { ring: Ring { node: part, seq }, quorate: true });
        process
    }

    fn report(&mut self, to: Process, input: Input) {
        if let Some(member) = self.members.get_mut(&to) {
            member.reports.push_back(input);
        }
    }

    fn in_part(&self, part: u32) -> BTreeSet<Process> {
        self.members.keys().filter(|process| self.part[&process.node] == part).copied().collect()
    }

    /// Reports the current group membership to the members in this partition.
    fn group_changed(&mut self, part: u32) {
        let members = self.in_part(part);
        for process in &members {
            let Some(member) = self.members.get_mut(process) else { continue };
            let left: Vec<Process> = member.seen.difference(&members).copied().collect();
            if !left.is_empty() {
                member.seen.retain(|process| members.contains(process));
                let members = member.seen.clone();
                member.reports.push_back(Input::Members { members, left });
            }
            if member.seen != members {
                member.seen.clone_from(&members);
                let members = members.clone();
                member.reports.push_back(Input::Members { members, left: Vec::new() });
            }
        }
    }

    /// Repartitions the network. Nodes from the same previous partition have the same messages.
    fn split(&mut self, parts: u64) {
        let before = self.part.clone();
        for part in self.part.values_mut() {
            *part = u32::try_from(self.random.below(parts)).unwrap_or(0);
        }
        self.ring_seq += 4;
        let ring = |part: u32| Ring { node: part, seq: self.ring_seq };
        let together =
            |a: &NodeId, b: &NodeId| before[a] == before[b] && self.part[a] == self.part[b];
        for (process, member) in &mut self.members {
            let part = self.part[&process.node];
            member.reports.push_back(Input::Ring(ring(part), hosts(&self.part, part)));
            let gone = |other: &&Process| !together(&process.node, &other.node);
            let left: Vec<Process> = member.seen.iter().filter(gone).copied().collect();
            if !left.is_empty() {
                member.seen.retain(|process| !left.contains(process));
                let members = member.seen.clone();
                member.reports.push_back(Input::Members { members, left });
            }
        }
        for part in self.part.values().copied().collect::<BTreeSet<u32>>() {
            self.group_changed(part);
            let quorate = self.part.values().filter(|other| **other == part).count() > 2;
            for process in self.in_part(part) {
                let ring = Ring { node: part, seq: self.ring_seq };
                self.report(process, Input::Quorum { ring, quorate });
            }
        }
    }

    /// Corosync orders a message.
    fn order(&mut self, from: Process) {
        let Some(bytes) = self.members.get_mut(&from).and_then(|m| m.unsent.pop_front()) else {
            return;
        };
        for process in self.in_part(self.part[&from.node]) {
            self.report(process, Input::Message { from, bytes: bytes.clone() });
        }
    }

    /// Feeds a member its next input.
    fn step(&mut self, process: Process) {
        let now = self.now;
        let Some(member) = self.members.get_mut(&process) else { return };
        let Some(input) = member.reports.pop_front() else { return };
        member.group.handle(now, input);
        member.drain();
    }

    fn submit(&mut self, process: Process, guarantee: Guarantee) {
        let large = self.random.chance(20);
        let number = self.random.next_u64();
        let now = self.now;
        let Some(member) = self.members.get_mut(&process) else { return };
        let payload = Payload { number, length: if large { LARGE } else { 12 } };
        member.submitted.push(payload);
        member.group.handle(now, Input::Submit { bytes: payload.bytes(), guarantee });
        member.drain();
    }

    fn any(&mut self) -> Option<Process> {
        let count = self.members.len() as u64;
        let at = usize::try_from(self.random.below(count)).unwrap_or(0);
        self.members.keys().nth(at).copied()
    }

    /// Stops the daemons on these nodes while Corosync keeps running.
    fn stop(&mut self, nodes: &[u32]) {
        self.members.retain(|process, _| !nodes.contains(&process.node.0));
        self.group_changed(0);
        self.settle();
    }

    /// Whether the members are quorate once the system has settled.
    #[track_caller]
    fn is_quorate(&mut self) -> bool {
        self.settle();
        let verdicts: BTreeSet<bool> =
            self.members.values().map(|member| member.group.view().quorate).collect();
        assert_eq!(verdicts.len(), 1, "the members agree");
        verdicts.contains(&true)
    }

    /// Runs until all queues are empty.
    fn settle(&mut self) {
        loop {
            let busy = |m: &Member| !m.unsent.is_empty() || !m.reports.is_empty();
            let busy = self.members.iter().find(|(_, member)| busy(member)).map(|(p, _)| *p);
            let Some(process) = busy else { return };
            self.order(process);
            self.step(process);
        }
    }
}

impl Member {
    fn drain(&mut self) {
        while let Some(effect) = self.group.poll_effect() {
            match effect {
                Effect::Send(bytes) => self.unsent.push_back(bytes),
                Effect::View(view) => self.told.push((view, Vec::new())),
                Effect::Deliver(delivered) => {
                    let (_, payloads) = self.told.last_mut().expect("nothing precedes a view");
                    payloads.push((delivered.sender, Payload::read(&delivered.bytes)));
                }
                Effect::Configure | Effect::Warning(_) => {}
                Effect::Silent { .. } => {}
                Effect::Excluded(_) => self.excluded = true,
            }
        }
    }

    /// The node's own payloads that were delivered back to it.
    fn own(&self, node: NodeId) -> Vec<Payload> {
        let all = self.told.iter().flat_map(|(_, payloads)| payloads);
        all.filter(|(sender, _)| *sender == node).map(|(_, payload)| *payload).collect()
    }
}

/// Asserts that members that move to the next view together delivered the same payloads.
fn compare(members: &[(Process, Vec<Told>)]) {
    for (a, told) in members {
        for pair in told.windows(2) {
            assert!(pair[0].0.id < pair[1].0.id, "{a:?}: {pair:?}");
        }
        for (b, others) in members {
            for (at, (view, payloads)) in told.iter().enumerate() {
                let same =
                    |(other, _): &&Told| other.id == view.id && other.members == view.members;
                let Some(there) = others.iter().position(|told| same(&told)) else { continue };
                let agree = a.node == b.node || view.quorate == others[there].0.quorate;
                assert!(agree, "{a:?} and {b:?} differ about quorum in view {}", view.id);
                let (next, other_next) = (told.get(at + 1), others.get(there + 1));
                let (Some((next, _)), Some((other_next, _))) = (next, other_next) else { continue };
                let together = next.id == other_next.id
                    && next.members == other_next.members
                    && next.transitional_members.contains(&b.node);
                assert!(
                    !together || *payloads == others[there].1,
                    "{a:?} and {b:?} were told different things in view {} before {}",
                    view.id,
                    next.id
                );
            }
        }
    }
}

#[test]
fn transitional_members_deliver_the_same_messages() {
    for seed in 0..tests_effort::share(300) {
        let mut world = World::new(seed);
        let mut ended = Vec::new();
        for _ in 0..400 {
            let Some(process) = world.any() else { break };
            world.now = world.now + Duration::from_micros(50);
            match world.random.below(100) {
                0 => {
                    let parts = 1 + world.random.below(3);
                    world.split(parts);
                }
                1 => {
                    let member = world.members.remove(&process).expect("it was just found");
                    ended.push((process, member.told));
                    world.group_changed(world.part[&process.node]);
                    world.start(process.node, PROTOCOL);
                }
                2..=12 => world.submit(process, Guarantee::Agreed),
                13..=15 => world.submit(process, Guarantee::Safe),
                16 => world.report(process, Input::Unblocked),
                17..=50 => world.order(process),
                _ => world.step(process),
            }
        }
        world.split(1);
        world.settle();
        for (process, member) in &world.members {
            assert!(!member.excluded, "seed {seed}: {process:?} was excluded");
            let (view, _) = member.told.last().expect("it is in a view");
            assert_eq!(view.members.len(), NODES as usize, "seed {seed}: {view:?}");
            assert!(view.quorate, "seed {seed}: {view:?}");
            let own = member.own(process.node);
            assert_eq!(member.submitted, own, "seed {seed}: {process:?} lacks payloads");
        }
        let last = |member: &Member| member.told.last().cloned();
        let first = world.members.values().next().and_then(last);
        assert!(world.members.values().all(|m| {
            let (one, other) = (last(m), first.clone());
            one.map(|(v, p)| (v.id, v.members, p)) == other.map(|(v, p)| (v.id, v.members, p))
        }));
        ended.extend(world.members.into_iter().map(|(process, member)| (process, member.told)));
        compare(&ended);
    }
}

#[test]
fn a_process_that_hangs_is_excluded_and_the_others_continue() {
    let mut world = World::new(1);
    world.settle();
    let hangs = *world.members.keys().next().expect("there are members");
    for _ in 0..12 {
        world.now = world.now + Duration::from_secs(1);
        let others: Vec<Process> = world.members.keys().filter(|p| **p != hangs).copied().collect();
        for process in others.iter().cycle().take(200) {
            world.order(*process);
            world.step(*process);
        }
        for process in &others {
            let now = world.now;
            let member = world.members.get_mut(process).expect("it is there");
            if member.group.poll_timeout().is_some_and(|at| at <= now) {
                member.group.handle_timeout(now);
                member.drain();
            }
        }
    }
    for (process, member) in &world.members {
        let (view, _) = member.told.last().expect("it is in a view");
        assert_eq!(view.members.contains(&hangs.node), *process == hangs, "{view:?}");
    }
    world.settle();
    assert!(world.members[&hangs].excluded, "it learns of it when it responds again");
}

#[test]
fn a_member_with_other_versions_stays_out() {
    let mut world = World::new(2);
    world.settle();
    let old = *world.members.keys().next().expect("there are members");
    world.members.remove(&old);
    world.group_changed(0);
    let new = world.start(old.node, Versions::new(PROTOCOL.highest + 1, PROTOCOL.highest + 2));
    world.settle();
    assert!(world.members[&new].excluded);
    let excluded = world.members.values().filter(|member| member.excluded).count();
    assert_eq!(excluded, 1, "only the new one");
    world.members.remove(&new);
    world.group_changed(0);
    world.settle();
    for member in world.members.values() {
        assert_eq!(member.told.last().map(|(view, _)| view.members.len()), Some(4));
    }
}

#[test]
fn new_daemons_do_not_act_on_the_votes_of_hosts_without_one() {
    let mut world = World::new(3);
    world.stop(&[1, 2, 3, 4, 5]);
    let [one, _] = [1, 2].map(|node| world.start(NodeId(node), PROTOCOL));
    assert!(!world.is_quorate(), "the other three may have changed the CIB");
    let synced = |world: &World| Input::Synced(world.members[&one].group.view().id);
    let early = synced(&world);
    world.report(one, early.clone());
    world.start(NodeId(3), PROTOCOL);
    assert!(world.is_quorate(), "they are a majority");
    world.report(one, early);
    world.stop(&[3]);
    assert!(!world.is_quorate(), "neither has learned what the third one knew");

    world.start(NodeId(3), PROTOCOL);
    world.settle();
    world.report(one, synced(&world));
    world.stop(&[2, 3]);
    assert!(world.is_quorate(), "it is up to date");
    world.start(NodeId(4), PROTOCOL);
    assert!(world.is_quorate(), "one member is up to date");
    world.stop(&[1]);
    assert!(!world.is_quorate());
}

#[test]
fn a_daemon_that_is_alone_stays_new_until_it_has_had_quorum() {
    let mut world = World::new(5);
    world.stop(&[1, 2, 3, 4, 5]);
    let one = world.start(NodeId(1), PROTOCOL);
    let ring = |world: &mut World, seq: u64, hosts: &[u32], quorate: bool| {
        let ring = Ring { node: 0, seq };
        world.report(one, Input::Ring(ring, hosts.iter().copied().map(NodeId).collect()));
        world.report(one, Input::Quorum { ring, quorate });
        world.is_quorate()
    };
    assert!(!ring(&mut world, 4, &[1], false));
    world.report(one, Input::Synced(world.members[&one].group.view().id));
    assert!(!ring(&mut world, 8, &[1, 2, 3], true));
    assert!(ring(&mut world, 12, &[1], true), "an operator has lowered the expected votes");
    assert!(ring(&mut world, 16, &[1, 2], true), "it goes on while the next host starts");
}

#[test]
fn members_with_different_configurations_agree_on_whether_to_wait() {
    let mut world = World::new(6);
    world.stop(&[1, 2, 3, 4, 5]);
    let [one, _] = [1, 2].map(|node| world.start(NodeId(node), PROTOCOL));
    let votes = [1, 2].map(|node| (NodeId(node), 1)).into();
    let former = Rules { votes, expected_votes: 2, ..rules(NodeId(1)) };
    world.members.get_mut(&one).expect("it was just started").group.configure(former);
    assert!(world.is_quorate());
}

#[test]
fn operator_can_cancel_the_wait_at_any_time() {
    for steps in 0..40 {
        let mut world = World::new(4);
        world.stop(&[1, 2, 3, 4, 5]);
        let both = [1, 2].map(|node| world.start(NodeId(node), PROTOCOL));
        for process in both.iter().cycle().take(steps) {
            world.order(*process);
            world.step(*process);
        }
        let member = world.members.get_mut(&both[1]).expect("it was just started");
        member.group.handle(world.now, Input::Unblocked);
        member.drain();
        assert!(world.is_quorate(), "after {steps} steps");
    }
}

#[test]
fn new_daemons_wait_unless_their_own_votes_were_meant_to_suffice() {
    let waits = |rules: &Rules, nodes: &[u32], hosts: &[u32]| {
        !views(rules, nodes, hosts, None).iter().any(|view| view.quorate)
    };
    let five = rules(NodeId(1));
    assert!(waits(&five, &[1], &[1, 2, 3]));
    assert!(!waits(&five, &[1], &[1]), "an operator has lowered the expected votes");
    assert!(!waits(&five, &[1, 2, 3], &[1, 2, 3, 4]));
    assert!(waits(&Rules { wait_for_all: true, ..five.clone() }, &[1, 2, 3], &[1, 2, 3, 4]));

    let votes = [1, 2].map(|node| (NodeId(node), 1)).into();
    let two = Rules { votes, expected_votes: 2, two_node: true, ..five.clone() };
    assert!(!waits(&two, &[1], &[1, 2]));
    let careful = Rules { wait_for_all: true, ..two.clone() };
    assert!(waits(&careful, &[1], &[1]), "only the daemon has restarted");
    assert!(!waits(&careful, &[1, 2], &[1, 2]));

    let device = Device { votes: 1, timeout: Duration::ZERO, settings: 0, may_linger: false };
    let witness = Rules { device: Some(device), expected_votes: 3, two_node: false, ..two };
    assert!(waits(&witness, &[1], &[1]), "it may have been fenced");
    assert!(!waits(&witness, &[1, 2], &[1, 2]));

    let voters = Rules { votes_only: [3, 4, 5].map(NodeId).into(), ..five };
    assert!(waits(&voters, &[1], &[1, 3, 4]));
    assert!(!waits(&voters, &[1, 2], &[1, 2, 3]), "nobody else has a CIB");
}

/// Starts the daemons on `nodes` as one group, in a Corosync ring of `hosts`. Corosync then grants, revokes
/// and grants quorum.
fn views(rules: &Rules, nodes: &[u32], hosts: &[u32], first: Option<Input>) -> Vec<View> {
    let (now, ring) = (Instant::default(), Ring { node: 1, seq: 4 });
    let process = |node: &u32| Process { node: NodeId(*node), pid: 1 };
    let members: BTreeSet<Process> = nodes.iter().map(process).collect();
    let mut group = Group::new(now, process(&nodes[0]), PROTOCOL, rules.clone());
    let joined = Input::Members { members: members.clone(), left: Vec::new() };
    let formed = Input::Ring(ring, hosts.iter().copied().map(NodeId).collect());
    let mut inputs: VecDeque<Input> = first.into_iter().chain([formed, joined]).collect();
    inputs.extend([true, false, true].map(|quorate| Input::Quorum { ring, quorate }));
    let mut views = Vec::new();
    while let Some(input) = inputs.pop_front() {
        group.handle(now, input);
        while let Some(effect) = group.poll_effect() {
            match effect {
                // All members send the same message.
                Effect::Send(bytes) => {
                    let said =
                        |from: &Process| Input::Message { from: *from, bytes: bytes.clone() };
                    inputs.extend(members.iter().map(said));
                }
                Effect::View(view) => views.push(view),
                _ => {}
            }
        }
    }
    views
}

#[test]
fn daemons_are_outnumbered_by_an_absent_majority() {
    let outnumbered = |rules: &Rules, nodes: &[u32], hosts: &[u32]| {
        views(rules, nodes, hosts, Some(Input::Unblocked)).last().unwrap().outnumbered
    };
    let of = |count: u32| Rules {
        votes: (1..=count).map(|node| (NodeId(node), 1)).collect(),
        expected_votes: count,
        ..rules(NodeId(1))
    };
    assert!(outnumbered(&of(3), &[1], &[1, 2]));
    assert!(!outnumbered(&of(3), &[1, 2], &[1, 2, 3]), "they are a majority");
    assert!(!outnumbered(&of(3), &[1], &[1]), "an operator has lowered the expected votes");
    assert!(!outnumbered(&of(4), &[1, 2], &[1, 2, 3, 4]), "every majority has one of them");
    assert!(!outnumbered(&Rules { two_node: true, ..of(2) }, &[1], &[1, 2]), "the other one waits");
    let with_voter = Rules { votes_only: [NodeId(3)].into(), ..of(3) };
    assert!(!outnumbered(&with_voter, &[1], &[1, 2, 3]), "the other one waits");
}

#[test]
fn minority_only_payload_is_not_delivered_in_quorate_view() {
    let mut world = World::new(8);
    world.settle();
    let alone = *world.members.keys().next().unwrap();
    world.submit(alone, Guarantee::Agreed);
    // The message is among the ring's last ones, which the others do not receive.
    let bytes = world.members.get_mut(&alone).unwrap().unsent.pop_front().unwrap();
    world.report(alone, Input::Message { from: alone, bytes });
    world.members.retain(|process, _| *process == alone);
    world.part.insert(alone.node, 1);
    let ring = Ring { node: 1, seq: 4 };
    world.group_changed(1);
    world.report(alone, Input::Ring(ring, vec![alone.node]));
    world.report(alone, Input::Quorum { ring, quorate: false });
    world.settle();
    let told = world.members[&alone].told.iter().filter(|(_, payloads)| !payloads.is_empty());
    let views: Vec<_> = told.map(|(view, _)| (view.members.len(), view.quorate)).collect();
    assert_eq!(views, [(1, false)]);
}

#[test]
fn views_in_a_later_ring_have_higher_numbers_even_if_all_daemons_are_new() {
    let mut world = World::new(7);
    for _ in 0..10 {
        world.stop(&[1]);
        world.start(NodeId(1), PROTOCOL);
    }
    let number = |world: &mut World| {
        world.settle();
        world.members.values().map(|member| member.group.view().id).max().unwrap()
    };
    let before = number(&mut world);
    world.stop(&[1, 2, 3, 4, 5]);
    world.split(1);
    world.start(NodeId(1), PROTOCOL);
    assert!(number(&mut world) > before);
}

/// Whether each of the three [`views`] is `sole`, if the daemons do not wait.
fn sole(rules: &Rules, nodes: &[u32]) -> Vec<bool> {
    views(rules, nodes, nodes, Some(Input::Unblocked)).iter().map(|view| view.sole).collect()
}

/// A partitioned node may keep its vote and then keeps feeding its watchdog.
#[test]
fn corosync_qdevice_vote_does_not_imply_sole_quorum() {
    let with = |votes: u32| Rules {
        expected_votes: NODES + votes,
        device: Some(Device { votes, timeout: Duration::ZERO, settings: 0, may_linger: false }),
        ..rules(NodeId(1))
    };
    let (ffsplit, lms) = (with(1), with(NODES - 1));
    assert_eq!(sole(&lms, &[1, 2, 3, 4]), [false; 3], "node 5 has quorum with the vote");
    assert_eq!(sole(&ffsplit, &[1, 2, 3]), [false; 3]);
    assert_eq!(sole(&ffsplit, &[1, 2, 3, 4]), [true; 3], "they do not need the vote");
    let with_voter = Rules { votes_only: [NodeId(5)].into(), ..lms };
    assert_eq!(sole(&with_voter, &[1, 2]), [false; 3]);
}

#[test]
fn vote_only_node_implies_sole_quorum() {
    let with_voter = Rules { votes_only: [NodeId(5)].into(), ..rules(NodeId(1)) };
    assert_eq!(sole(&with_voter, &[1, 2]), [true, false, true]);
    assert_eq!(sole(&rules(NodeId(1)), &[1, 2]), [false; 3], "an operator has given it");
}
