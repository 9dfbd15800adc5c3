//! Several links between the same nodes, and links that lose large datagrams.

use membership_base::{Instant, NodeId};
use membership_totem::{Guarantee, LinkMode};

use crate::ids;
use crate::world::{Entry, World, ms};

/// Asserts that messages much larger than a datagram reach all three nodes without a new ring.
fn large_messages_arrive(world: &mut World) {
    let before = world.view(NodeId(1)).unwrap().id;
    let count = |w: &World| {
        let is_message = |(_, entry): &&(Instant, Entry)| matches!(entry, Entry::Message(..));
        w.log(NodeId(3)).iter().filter(is_message).count()
    };
    let heard = count(world);
    (0..10).for_each(|_| world.submit(NodeId(1), Guarantee::Agreed, 5000));
    world.run_for(ms(2000));
    assert_eq!(count(world), heard + 10);
    assert_eq!(world.view(NodeId(1)).unwrap().id, before);
    world.check();
    world.check_own_delivered();
}

#[test]
fn messages_respect_path_mtu_from_the_start() {
    let mut world = World::new(16, 3);
    world.black_hole = Some((NodeId(3), 1000));
    world.start_all();
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&ids(1..=3))));
    large_messages_arrive(&mut world);
    world.run_for(ms(10_000));
    let status = world.nodes[&NodeId(1)].machine.as_ref().unwrap().status();
    let sizes: Vec<_> = status.peers.iter().map(|peer| peer.links[0].datagram).collect();
    assert_eq!(sizes, [Some(1452), Some(1000)], "measured for each link");
}

#[test]
fn a_link_may_fail_without_a_new_view() {
    let mut world = World::new(12, 3);
    world.links = 2;
    world.start_all();
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&ids(1..=3))));
    world.run_for(ms(1000));
    let before = world.view(NodeId(1)).unwrap().ring;
    for a in ids(1..=3) {
        for b in ids(1..=3) {
            world.cut.insert((a, b, 0));
        }
    }
    for _ in 0..50 {
        world.submit(NodeId(2), Guarantee::Safe, 100);
        world.run_for(ms(100));
    }
    world.check_own_delivered();
    assert_eq!(world.view(NodeId(1)).unwrap().ring, before);
}

/// Of three links, two work.
#[test]
fn traffic_follows_link_mode() {
    let cases: [(LinkMode, [bool; 3]); 3] = [
        (LinkMode::Passive, [false, false, true]),
        (LinkMode::Active, [true, false, true]),
        (LinkMode::RoundRobin, [true, false, true]),
    ];
    for (mode, expected) in cases {
        let mut world = World::new(31, 3);
        world.links = 3;
        world.tune = match mode {
            LinkMode::Passive => |s| s.link_priority = [(0, 5), (1, 30), (2, 20)].into(),
            LinkMode::Active => |s| s.link_mode = LinkMode::Active,
            LinkMode::RoundRobin => |s| s.link_mode = LinkMode::RoundRobin,
        };
        world.start_all();
        assert!(world.run_until(ms(500), |w| w.is_one_ring(&ids(1..=3))), "{mode:?}");
        for a in ids(1..=3) {
            for b in ids(1..=3) {
                world.cut.insert((a, b, 1));
            }
        }
        world.run_for(ms(1000));
        let before = world.view(NodeId(1)).unwrap().ring;
        world.messages_on = [0; 8];
        for _ in 0..20 {
            world.submit(NodeId(2), Guarantee::Agreed, 100);
            world.run_for(ms(50));
        }
        assert_eq!([0, 1, 2].map(|l| world.messages_on[l] > 0), expected, "{mode:?}");
        let first = world.messages_on[0];
        assert!(mode != LinkMode::Active || first == world.messages_on[2], "each carries all");
        world.check();
        world.check_own_delivered();
        assert_eq!(world.view(NodeId(1)).unwrap().ring, before, "{mode:?}: the same ring");
    }
}

/// The preferred link carries everything unless it is much worse than another.
#[test]
fn fails_over_from_lossy_link() {
    for priority in [1, 9] {
        let mut world = World::new(37, 3);
        world.links = 2;
        world.tune = if priority == 9 { |s| s.link_priority = [(0, 9)].into() } else { |_| {} };
        world.start_all();
        assert!(world.run_until(ms(500), |w| w.is_one_ring(&ids(1..=3))));
        let before = world.view(NodeId(1)).unwrap().ring;
        world.lossy_link = Some((0, 400));
        world.run_for(ms(20_000));
        assert_eq!(used_links(&world), [1, 1], "priority {priority}");

        world.lossy_link = None;
        world.run_for(ms(20_000));
        assert_eq!(used_links(&world), [0, 0], "priority {priority}");
        assert_eq!(world.view(NodeId(1)).unwrap().ring, before, "the same ring");
    }
}

fn used_links(world: &World) -> Vec<u8> {
    let status = world.nodes[&NodeId(1)].machine.as_ref().unwrap().status();
    let links = status.peers.iter().flat_map(|peer| &peer.links);
    links.filter(|link| link.used).map(|link| link.link).collect()
}

/// A ring with two links, of which link 0 is preferred.
fn with_preferred_link(seed: u64, count: u32) -> World {
    let mut world = World::new(seed, count);
    world.links = 2;
    world.tune = |settings| settings.link_priority = [(0, 20), (1, 10)].into();
    world.start_all();
    world.run_for(ms(2500));
    world
}

/// Sends large messages for 30 s, and asserts that the ring stays as it is.
fn assert_ring_holds(world: &mut World) {
    let all = world.up();
    assert!(world.is_one_ring(&all));
    let before = world.view(NodeId(1)).unwrap().id;

    for sender in all.iter().cycle().take(60) {
        world.submit(*sender, Guarantee::Safe, 4000);
        world.run_for(ms(500));
    }
    world.run_for(ms(1000));

    assert_eq!(world.view(NodeId(1)).unwrap().id, before);
    world.check_own_delivered();
}

/// The pause starts the loss meter.
#[test]
fn a_lossy_link_is_not_charged_to_its_node() {
    for (seed, count) in crate::seeds().flat_map(|seed| [(seed, 3), (seed, 9)]) {
        let per_mille = [550, 650, 750, 850, 950][seed as usize % 5];
        println!("seed {seed}: {count} nodes, {per_mille} per mille");
        let mut world = with_preferred_link(seed, count);
        world.lossy_link = Some((0, per_mille));
        world.lossy_link_of = Some(NodeId(3));

        world.pause(NodeId(3), ms(500));
        world.run_for(ms(2500));

        assert_ring_holds(&mut world);
    }
}

#[test]
fn a_link_that_passes_only_heartbeats_is_not_charged_to_a_node() {
    for seed in crate::seeds() {
        let mut world = with_preferred_link(seed, 3);
        world.narrow_link = Some((0, 300));
        assert_ring_holds(&mut world);
    }
}

#[test]
fn a_far_node_is_part_of_every_new_ring() {
    for (count, far, delay) in [(2, 2, 300), (3, 1, 300), (3, 3, 300), (5, 3, 400), (9, 9, 300)] {
        println!("node {far} of {count}, {delay} ms");
        let mut world = World::new(1, count);
        let (all, far) = (ids(1..=count), NodeId(far));
        world.far = Some((far, ms(delay)));
        world.start_all();
        assert!(world.run_until(ms(15_000), |world| world.is_one_ring(&all)), "it joins");
        world.run_for(ms(10_000));

        let other = NodeId(if far == NodeId(2) { 1 } else { 2 });
        let before = world.log(far).len();
        world.leave(other);
        let rest = world.up();
        assert!(world.run_until(ms(8000), |world| world.is_one_ring(&rest)));
        world.run_for(ms(5000));
        assert_eq!(world.log(far).len(), before + 1, "one view, without the node that left");

        world.start(other);
        assert!(world.run_until(ms(15_000), |world| world.is_one_ring(&all)));
        world.run_for(ms(10_000));
        assert!(world.faults.values().all(|faults| faults.is_empty()), "{:?}", world.faults);
        let near = rest.iter().find(|node| **node != far).unwrap_or(&far);
        let last_views = world.log(*near).iter().rev().take(2);
        for (_, entry) in last_views {
            assert!(matches!(entry, Entry::View(view) if view.members.contains(&far)), "{entry:?}");
        }
        world.check();
    }
}

fn token_timeout(nodes: usize) -> std::time::Duration {
    ms(3000 + 650 * (nodes as u64 - 2))
}

/// The first delayed packets leave a gap, in which the node is evicted. Its pings are then late, but not lost.
#[test]
fn a_node_that_suddenly_becomes_distant_returns_and_stays() {
    for (count, far) in [(2, 2), (3, 1), (3, 2), (5, 1), (5, 4)] {
        for delay in [200, 400, 550, 650, 800] {
            let case = format!("node {far} of {count}, {delay} ms");
            let mut world = World::new(delay, count);
            world.tune = |settings| {
                settings.timing.token = token_timeout(settings.nodes.len());
                settings.timing.grace = 2 * settings.timing.token;
            };
            let (all, far) = (ids(1..=count), NodeId(far));
            world.start_all();
            world.run_for(ms(5000));

            world.far = Some((far, ms(delay)));
            let began = world.now;
            world.run_for(ms(1000));
            let grace = 2 * token_timeout(all.len());
            let limit = grace + membership_base::timers::joining(grace) - ms(1000);
            assert!(world.run_until(limit, |world| world.is_one_ring(&all)), "{case}");
            println!("{case}: {:?}", world.now.since(began));

            let view = world.view(far).unwrap().id;
            world.run_for(ms(15_000));

            // A gap that is shorter than a round trip cannot be told from a change of the delay.
            let others = Vec::from_iter(all.iter().copied().filter(|node| *node != far));
            world.partition(&[far], &others);
            world.run_for(ms(450));
            world.cut.clear();
            world.run_for(ms(15_000));
            assert!(world.is_one_ring(&all) && world.view(far).unwrap().id == view, "{case}");
            assert!(world.faults.values().all(|faults| faults.is_empty()), "{:?}", world.faults);
            world.check();
        }
    }
}
