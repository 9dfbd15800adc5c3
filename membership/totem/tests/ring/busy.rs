//! Tests with CPU-starved nodes.

use std::time::Duration;

use membership_base::NodeId;
use membership_totem::Phase;

use crate::formed;
use crate::world::{Host, World, ms};

/// With all-to-all joins, processing them would saturate the nodes and they would never agree.
#[test]
fn many_nodes_on_a_slow_host_form_one_ring_and_hold_it() {
    let mut world = World::new(1, 64);
    world.host = Some(Host::new(2, world.now));
    let all: Vec<NodeId> = world.nodes.keys().copied().collect();
    let begin = world.now;
    for id in &all {
        world.start(*id);
        world.run_for(ms(50));
    }
    assert!(world.run_until(ms(5_000), |w| w.is_one_ring(&all)), "they come together");
    let took = world.now.since(begin);
    assert!(took < ms(7_000), "{took:?}");
    let each = world.joins / 64;
    assert!(each < 20, "{each} joins for each node");
    let view = world.view(all[0]).unwrap().id;
    world.run_for(ms(5_000));
    assert_eq!(world.view(all[0]).unwrap().id, view, "they stay together");
    assert!(world.is_one_ring(&all));
    world.check();
}

/// On a busy host, some node is always waiting for the CPU.
#[test]
fn nodes_that_are_paused_one_after_the_other_form_one_ring() {
    for seed in 0..20 {
        let mut world = World::new(seed, 9);
        world.tune = |s| s.timing.commit = ms(1250);
        world.delay = (ms(1), ms(2));
        world.start_all();
        let (all, begin) = (world.up(), world.now);
        while !world.is_one_ring(&all) {
            assert!(world.now.since(begin) < ms(5_000), "seed {seed}");
            let id = NodeId(1 + world.rng.below(9) as u32);
            world.pause(id, ms(280));
            world.run_until(ms(300), |w| w.is_one_ring(&all));
        }
        world.check();
    }
}

/// The others declare the representative lost and agree without it. It then reads their earlier messages and
/// would wait for its own commit token. In some runs, only other nodes detected the loss of node 5 before the
/// pause.
#[test]
fn paused_representative_detects_its_eviction() {
    for seed in 0..25 {
        let mut world = formed(seed, 9);
        world.run_for(ms(500 + 17 * seed));
        world.delay = (ms(3), ms(8));
        world.run_for(ms(500));
        world.crash(NodeId(5));
        let gathers = |w: &World| {
            let machine = w.nodes[&NodeId(1)].machine.as_ref().unwrap();
            machine.status().phase == Phase::Gather
        };
        assert!(world.run_until(ms(500), gathers), "seed {seed}");
        world.run_for(ms(3));
        world.pause(NodeId(1), ms(430));
        world.run_for(ms(430));
        let rest = world.up();
        assert!(world.run_until(ms(500), |w| w.is_one_ring(&rest)), "seed {seed}");
        world.check();
    }
}

/// Cuts all nodes off from each other, and asserts that they form one ring again long before the token timeout,
/// and in few steps. The hardest cuts end while the nodes are still declaring each other lost.
fn assert_return_after_total_cut(seed: u64, count: u32, processors: usize, cut: Duration) {
    let mut world = World::new(seed, count);
    world.tune = |settings| {
        let token = ms(3000 + 650 * (settings.nodes.len() as u64 - 2));
        settings.timing.token = token;
        settings.timing.grace = token;
        settings.timing.commit = token / 6;
    };
    world.host = Some(Host::new(processors, world.now));
    world.start_all();
    world.run_for(ms(1500 + seed % 50));
    let all = world.up();

    world.partition(&all, &all);
    world.run_for(cut);
    world.cut.clear();
    let returned = world.now;
    let before: Vec<usize> = all.iter().map(|node| world.log(*node).len()).collect();
    world.run_for(ms(300));
    let is_formed = world.run_until(ms(6000), |world| world.is_one_ring(&all));
    let took = world.now.since(returned);
    world.run_for(ms(500));

    let views = all.iter().zip(before).map(|(node, before)| world.log(*node).len() - before).max();
    println!(
        "seed {seed}: {count} nodes, {processors} CPUs, {cut:?} cut: {took:?}, {views:?} views"
    );
    assert!(is_formed && world.is_one_ring(&all));
    assert!(views <= Some(6));
    world.check();
}

#[test]
fn sixteen_nodes_form_again_after_a_total_cut() {
    for (seed, cut) in crate::seeds().zip([330, 400, 550, 700, 1000, 2000, 16_000]) {
        for processors in [16, 2] {
            assert_return_after_total_cut(seed, 16, processors, ms(cut));
        }
    }
}

#[test]
fn thirty_two_nodes_form_again_after_a_total_cut() {
    for (seed, cut) in crate::seeds().zip([330, 400, 700, 2000]) {
        for processors in [32, 2] {
            assert_return_after_total_cut(seed, 32, processors, ms(cut));
        }
    }
}
