//! A node that is paused again and again stays a member.

use std::time::Duration;

use membership_base::NodeId;
use membership_totem::Guarantee;

use crate::world::{Entry, World, ms};
use crate::{formed, ids};

const STARVED: NodeId = NodeId(3);

/// Lets the node run for only 3 ms at a time.
fn starve(world: &mut World, pauses: u64) {
    for round in 0..pauses {
        let pause = ms(300 + round * 370 % 900);
        world.pause(STARVED, pause);
        world.run_for(pause + ms(3));
    }
}

fn starved(seed: u64, count: u32) -> World {
    let mut world = formed(seed, count);
    starve(&mut world, 30);
    assert!(world.is_one_ring(&ids(1..=count)), "seed {seed}, {count} nodes");
    world
}

#[test]
fn a_starved_node_stops_changing_the_membership() {
    for (seed, count) in (0..4).flat_map(|seed| [(seed, 3), (seed, 5)]) {
        let mut world = starved(seed, count);
        let before = world.log(NodeId(1)).len();

        world.submit(NodeId(1), Guarantee::Safe, 10);
        starve(&mut world, 60);

        let entries = &world.log(NodeId(1))[before..];
        assert!(matches!(entries, [(_, Entry::Message(..))]), "seed {seed}: {entries:?}");
        world.check();
    }
}

fn time_to_evict(world: &mut World, node: NodeId) -> Duration {
    let began = world.now;
    world.crash(node);
    let is_evicted = |world: &World| !world.view(NodeId(1)).unwrap().members.contains(&node);
    assert!(world.run_until(ms(10_000), is_evicted));
    world.now.since(began)
}

#[test]
fn a_starved_node_that_fails_is_evicted_within_the_token_timeout() {
    assert!(time_to_evict(&mut starved(1, 3), STARVED) < ms(3000));
}

#[test]
fn another_node_that_fails_is_evicted_as_quickly_as_before() {
    assert!(time_to_evict(&mut starved(1, 3), NodeId(2)) < ms(1000));
}

#[test]
fn the_patience_ends_with_the_starvation() {
    let mut world = starved(1, 3);
    world.run_for(ms(60_000));
    assert!(time_to_evict(&mut world, STARVED) < ms(1000));
}

#[test]
fn a_starved_node_that_is_evicted_all_the_same_stays_out_while_it_starves() {
    let mut world = starved(1, 3);
    world.pause(STARVED, ms(2800));
    world.run_for(ms(2803));
    assert!(world.is_one_ring(&ids(1..=2)));

    let before = world.log(NodeId(1)).len();
    starve(&mut world, 60);
    assert_eq!(world.log(NodeId(1)).len(), before);
    assert!(world.run_until(ms(60_000), |world| world.is_one_ring(&ids(1..=3))));
}
