//! A ring that tolerates pauses keeps a silent member for the token timeout.

use std::time::Duration;

use membership_base::NodeId;
use membership_totem::{Guarantee, Input};

use crate::world::{Entry, World, ms};
use crate::{formed, ids};

const SIZES: [u32; 4] = [2, 3, 9, 16];

fn tell_all(world: &mut World, tolerates: bool) {
    world.up().into_iter().for_each(|id| world.input(id, Input::ToleratePauses(tolerates)));
}

fn tolerant(seed: u64, count: u32) -> World {
    let mut world = formed(seed, count);
    tell_all(&mut world, true);
    world.run_for(ms(500 + seed * 31));
    world
}

fn isolate(world: &mut World, node: NodeId) {
    let (left, right): (Vec<_>, Vec<_>) = world.up().into_iter().partition(|id| *id == node);
    world.partition(&left, &right);
}

/// Asserts that no member is evicted when `fault` silences a node for the given time.
fn check_tolerated(fault: fn(&mut World, NodeId, Duration)) {
    for (seed, count) in (0..6).flat_map(|seed| SIZES.map(|count| (seed, count))) {
        let (mut world, all) = (tolerant(seed, count), ids(1..=count));
        let before: Vec<usize> = all.iter().map(|id| world.log(*id).len()).collect();
        let length = ms([400, 1800, 2900][seed as usize % 3]);
        fault(&mut world, all[seed as usize / 2 % all.len()], length);
        world.submit(all[0], Guarantee::Safe, 10);
        world.run_for(length);
        world.cut.clear();
        world.run_for(ms(4000));
        for (id, before) in all.iter().zip(before) {
            for (_, entry) in &world.log(*id)[before..] {
                let loses = matches!(entry, Entry::View(view) if view.transitional_members != all);
                assert!(!loses, "seed {seed}, {count} nodes: {id} has {entry:?}");
            }
        }
        world.check();
        world.check_own_delivered();
    }
}

#[test]
fn a_pause_is_tolerated() {
    check_tolerated(World::pause);
}

#[test]
fn a_short_partition_is_tolerated() {
    check_tolerated(|world, node, _| isolate(world, node));
}

#[test]
fn a_node_may_be_unreachable_after_its_pause() {
    check_tolerated(|world, node, _| {
        world.pause(node, ms(300));
        isolate(world, node);
    });
}

#[test]
fn pauses_may_overlap() {
    check_tolerated(|world, node, length| {
        world.pause(node, length);
        world.pause(NodeId(if node.0 == 1 { 2 } else { 1 }), ms(300));
    });
}

/// Watchdogs rely on this.
#[test]
fn pauses_do_not_prevent_partition_detection() {
    let mut world = tolerant(1, 3);
    isolate(&mut world, NodeId(3));
    for _ in 0..2 {
        world.run_for(ms(1000));
        world.pause(NodeId(3), ms(300));
    }
    let is_alone = |w: &World| w.view(NodeId(3)).unwrap().members == [NodeId(3)];
    assert!(world.run_until(ms(2100), is_alone));
}

#[test]
fn lost_member_is_evicted_after_token_timeout() {
    for count in SIZES {
        let (mut world, rest) = (tolerant(1, count), ids(1..=count - 1));
        world.crash(NodeId(count));
        assert!(!world.run_until(ms(2900), |w| w.is_one_ring(&rest)), "{count} nodes");
        assert!(world.run_until(ms(400), |w| w.is_one_ring(&rest)), "{count} nodes");
    }
}

#[test]
fn no_wait_for_member_that_left_or_restarted() {
    let mut world = tolerant(1, 3);
    world.leave(NodeId(3));
    assert!(world.run_until(ms(100), |w| w.is_one_ring(&ids(1..=2))));
    let before = world.view(NodeId(1)).unwrap().id;
    world.crash(NodeId(2));
    world.start(NodeId(2));
    assert!(world.run_until(ms(1000), |w| w.view(NodeId(1)).unwrap().id > before));
}

#[test]
fn fast_detection_resumes_afterwards() {
    let mut world = tolerant(1, 3);
    tell_all(&mut world, false);
    world.crash(NodeId(3));
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&ids(1..=2))));
}
