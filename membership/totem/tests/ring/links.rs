//! Several links between the same nodes, and links that lose large datagrams.

use membership_base::{Instant, NodeId, Versions};
use membership_totem::{Guarantee, LinkMode};

use crate::ids;
use crate::world::{Entry, World, ms};

/// A route starts dropping large datagrams: heartbeats pass but messages do not. With protocol 12, frames
/// already sent cannot shrink, but later ones do.
#[test]
fn mtu_black_hole_evicts_node_until_datagrams_shrink() {
    let mut world = World::new(15, 3);
    world.tune = |s| {
        s.timing.token = ms(1000);
        s.versions = Versions::new(10, 12);
    };
    world.start_all();
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&ids(1..=3))));
    // Wait for path MTU discovery.
    world.run_for(ms(500));
    world.black_hole = Some((NodeId(3), 700));
    world.submit(NodeId(1), Guarantee::Agreed, 1000);
    assert!(world.run_until(ms(3000), |w| w.is_one_ring(&ids(1..=2))));
    assert!(world.run_until(ms(10_000), |w| w.is_one_ring(&ids(1..=3))), "it is back");
    // With this short token timeout, the node may rejoin before the new size is known.
    world.run_for(ms(1000));
    large_messages_arrive(&mut world);
}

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

/// With the same priority, the first link carries everything unless it is much worse.
#[test]
fn fails_over_from_lossy_link() {
    for (priority, expected) in [(1, [false, true]), (9, [true, false])] {
        let mut world = World::new(37, 3);
        world.links = 2;
        world.tune = if priority == 9 { |s| s.link_priority = [(0, 9)].into() } else { |_| {} };
        world.start_all();
        assert!(world.run_until(ms(500), |w| w.is_one_ring(&ids(1..=3))));
        let before = world.view(NodeId(1)).unwrap().ring;
        world.lossy_link = Some((0, 400));
        world.run_for(ms(20_000));
        let status = world.nodes[&NodeId(1)].machine.as_ref().unwrap().status();
        let used = status.peers.iter().map(|peer| [0, 1].map(|at| peer.links[at].used));
        assert!(used.into_iter().all(|used| used == expected), "priority {priority}");
        assert_eq!(world.view(NodeId(1)).unwrap().ring, before, "the same ring");
    }
}
