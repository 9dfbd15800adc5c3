//! A ring in which nothing is wrong sends fewer heartbeats, and detects a failure as quickly.

use std::time::Duration;

use membership_base::NodeId;

use crate::world::{World, ms};
use crate::{formed, ids};

fn calm(seed: u64, count: u32) -> World {
    let mut world = formed(seed, count);
    world.run_for(ms(35_000 + seed * 13));
    world
}

fn sent_in_five_seconds(world: &mut World) -> u64 {
    let before = world.sent;
    world.run_for(ms(5000));
    world.sent - before
}

fn time_to_exclude(world: &mut World, lost: NodeId) -> Duration {
    let began = world.now;
    world.crash(lost);
    let others = world.up();
    assert!(world.run_until(ms(2000), |world| world.is_one_ring(&others)));
    world.now.since(began)
}

#[test]
fn a_calm_ring_sends_less_until_it_is_disturbed() {
    for count in [2, 3, 5] {
        let mut world = formed(1, count);
        world.run_for(ms(2000));
        let at_first = sent_in_five_seconds(&mut world);

        world.run_for(ms(30_000));
        let when_calm = sent_in_five_seconds(&mut world);
        assert!(when_calm * 3 < at_first * 2, "{count} nodes: {when_calm} against {at_first}");

        world.partition(&ids(1..=1), &ids(2..=count));
        world.run_for(ms(300));
        world.cut.clear();
        world.run_for(ms(5000));
        let afterwards = sent_in_five_seconds(&mut world);
        assert!(afterwards * 10 >= at_first * 9, "{count} nodes: {afterwards} against {at_first}");
        world.check();
    }
}

#[test]
fn a_calm_ring_detects_a_failure_as_quickly() {
    let mut when_calm = Duration::ZERO;
    let mut otherwise = Duration::ZERO;
    for seed in 0..12 {
        let lost = NodeId(1 + seed as u32 % 3);
        when_calm += time_to_exclude(&mut calm(seed, 3), lost);

        let mut world = formed(seed, 3);
        world.run_for(ms(2000 + seed * 13));
        otherwise += time_to_exclude(&mut world, lost);
    }
    assert!(when_calm <= otherwise, "{when_calm:?} against {otherwise:?}");
}

#[test]
fn loss_that_begins_in_a_calm_ring_excludes_nobody() {
    for seed in 0..6 {
        let mut world = calm(seed, 3);
        let ring = world.view(NodeId(1)).unwrap().clone();

        world.loss_per_mille = 200;
        world.run_for(ms(20_000));
        assert_eq!(world.view(NodeId(1)), Some(&ring), "seed {seed}");
        world.check();
    }
}
