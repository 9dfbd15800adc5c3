//! Tests the ring's guarantees under loss, delay, partitions, pauses, crashes and restarts.

#![allow(clippy::unwrap_used)]
#![allow(clippy::disallowed_methods, clippy::disallowed_macros, reason = "seeds and traces")]

mod busy;
mod calm;
mod chaos;
mod configuration;
mod connections;
mod exits;
mod flow;
mod forged;
mod links;
mod outages;
mod partial;
mod regroup;
mod rivals;
mod starved;
mod tolerance;
mod versions;
mod world;

use membership_base::NodeId;
use membership_totem::{Guarantee, Phase};
use std::time::Duration;
use world::{Entry, World, ms};

fn ids(range: std::ops::RangeInclusive<u32>) -> Vec<NodeId> {
    range.map(NodeId).collect()
}

fn formed(seed: u64, count: u32) -> World {
    let mut world = World::new(seed, count);
    world.start_all();
    let all = world.up();
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&all)), "formed in time");
    world
}

/// `SEEDS=from-to` selects other seeds. `cargo xtask soak` runs new ones with it.
fn seeds() -> std::ops::Range<u64> {
    let given = std::env::var("SEEDS").ok();
    let parsed = given.as_deref().and_then(|s| s.split_once('-'));
    let bounds = parsed.and_then(|(a, b)| Some((a.parse().ok()?, b.parse().ok()?)));
    let (from, to) = bounds.unwrap_or((0, tests_effort::share(10)));
    from..to
}

#[test]
fn one_node_forms_at_once_and_delivers_to_itself() {
    let mut world = World::new(1, 1);
    world.start(NodeId(1));
    assert!(world.is_one_ring(&[NodeId(1)]), "without waiting");
    world.submit(NodeId(1), Guarantee::Safe, 10);
    world.submit(NodeId(1), Guarantee::Agreed, 100_000);
    world.check_own_delivered();
    world.check();
}

#[test]
fn three_nodes_form_one_ring_quickly_and_as_the_first_view() {
    for seed in 0..50 {
        let mut world = World::new(seed, 3);
        world.encrypted = true;
        let begin = world.now;
        world.start_all();
        assert!(world.run_until(ms(50), |w| w.is_one_ring(&ids(1..=3))), "seed {seed}");
        assert!(world.now.since(begin) < ms(50));
        for id in ids(1..=3) {
            assert_eq!(world.log(id).len(), 1, "no smaller ring before");
        }
    }
}

#[test]
fn node_without_peers_forms_ring_after_start_timeout() {
    let mut world = World::new(3, 3);
    world.start(NodeId(2));
    assert!(world.run_until(ms(200), |w| w.is_one_ring(&[NodeId(2)])));
    world.run_for(ms(2000));
    world.start(NodeId(1));
    assert!(world.run_until(ms(100), |w| w.is_one_ring(&ids(1..=2))), "joins quickly");
    assert_eq!(world.log(NodeId(1)).len(), 1, "and has no ring of its own before");
}

#[test]
fn lost_node_is_evicted_within_half_a_second() {
    for seed in 0..100 {
        let mut world = formed(seed, 3);
        let settle = world.rng.between(ms(300), ms(2000));
        world.run_for(settle);
        let begin = world.now;
        let victim = NodeId(1 + (seed % 3) as u32);
        world.crash(victim);
        let rest = world.up();
        assert!(world.run_until(ms(500), |w| w.is_one_ring(&rest)), "seed {seed}");
        let took = world.now.since(begin);
        assert!(took < ms(450), "took {took:?}");
        world.check();
    }
}

#[test]
fn large_ring_evicts_as_fast_as_small_ring() {
    for count in [6, 9, 16, 32, 64] {
        let mut world = World::new(u64::from(count), count);
        world.start_all();
        let all = world.up();
        assert!(world.run_until(ms(2000), |w| w.is_one_ring(&all)), "{count} nodes form one ring");
        let settle = world.rng.between(ms(1000), ms(3000));
        world.run_for(settle);
        // Each node from the 33rd on gives a suspect more time.
        let limit = ms(450 + 25 * u64::from(count.max(32) - 32));
        world.crash(NodeId(5));
        let rest = world.up();
        assert!(world.run_until(limit, |w| w.is_one_ring(&rest)), "{count} nodes");
        // Crash the lowest members, which aggregate the others' joins.
        world.run_for(ms(3000));
        ids(1..=2).into_iter().for_each(|id| world.crash(id));
        let rest = world.up();
        assert!(world.run_until(limit, |w| w.is_one_ring(&rest)), "{count} nodes lose two");
    }
}

/// The lost node's neighbours notice first and restart without it. The others restart with it and declare it
/// lost later.
#[test]
fn large_cluster_survives_node_loss_during_startup() {
    for seed in 0..10 {
        let mut world = World::new(seed, 9);
        world.delay = (ms(1), ms(2));
        world.start_all();
        let commits = (0..1000).any(|_| {
            world.run_for(ms(1));
            let machine = world.nodes[&NodeId(5)].machine.as_ref().unwrap();
            machine.status().phase == Phase::Commit
        });
        assert!(commits, "seed {seed}: they agree");
        world.crash(NodeId(5));
        let rest = world.up();
        assert!(world.run_until(ms(1000), |w| w.is_one_ring(&rest)), "seed {seed}");
        world.check();
    }
}

/// Each node sends eight heartbeats per interval, plus its share of the token traffic.
fn check_cost_of_watching(counts: &[u32]) {
    for &count in counts {
        let mut world = World::new(u64::from(count), count);
        world.start_all();
        let all = world.up();
        assert!(world.run_until(ms(4000), |w| w.is_one_ring(&all)), "{count} nodes form one ring");
        // Wait for path MTU discovery.
        world.run_for(ms(3000));
        let (before, view) = (world.sent, world.view(NodeId(1)).unwrap().id);
        world.run_for(ms(2000));
        let each = (world.sent - before) / 2 / u64::from(count);
        assert!(each < 200, "{count} nodes: {each} datagrams a second for each");
        assert_eq!(world.view(NodeId(1)).unwrap().id, view, "no false alarm");
    }
}

#[test]
fn heartbeat_cost_is_constant_with_64_nodes() {
    check_cost_of_watching(&[16, 64]);
}

#[test]
fn heartbeat_cost_is_constant_with_128_nodes() {
    check_cost_of_watching(&[128]);
}

#[test]
fn leaving_node_is_removed_immediately() {
    let mut world = formed(5, 3);
    world.run_for(ms(500));
    world.leave(NodeId(2));
    assert!(world.run_until(ms(10), |w| w.is_one_ring(&[NodeId(1), NodeId(3)])));
    assert_eq!(world.view(NodeId(1)).unwrap().left, [NodeId(2)]);
    world.start(NodeId(2));
    assert!(world.run_until(ms(100), |w| w.is_one_ring(&ids(1..=3))));
    assert_eq!(world.view(NodeId(1)).unwrap().left, []);
}

/// A join that names the node as failed can overtake the node's own farewell.
#[test]
fn members_stay_together_if_only_some_learn_that_a_node_leaves() {
    for count in [3, 4, 5, 7] {
        for leaving in ids(1..=count) {
            for informed in ids(1..=count).into_iter().filter(|node| *node != leaving) {
                let mut world = formed(5, count);
                world.run_for(ms(500));
                let began = world.now;
                let staying = Vec::from_iter(world.up().into_iter().filter(|n| *n != leaving));

                for node in staying.iter().filter(|node| **node != informed) {
                    world.cut.insert((leaving, *node, 0));
                }
                world.leave(leaving);
                world.run_for(ms(1000));

                assert!(world.is_one_ring(&staying));
                let entries = staying.iter().flat_map(|node| world.log(*node));
                for (at, entry) in entries.filter(|(at, _)| *at > began) {
                    if let Entry::View(view) = entry {
                        assert_eq!(view.members, staying, "{at:?}: {informed:?} knows");
                    }
                }
            }
        }
    }
}

/// The new node will be the representative but cannot reach all members yet. Once the token stops for one
/// member, it has stopped for all.
#[test]
fn members_admit_a_lower_id_node_together() {
    for seed in 0..10 {
        let mut world = World::new(seed, 12);
        let members = ids(2..=12);
        members.iter().for_each(|id| world.start(*id));
        assert!(world.run_until(ms(2000), |w| w.is_one_ring(&members)), "seed {seed}");
        world.run_for(ms(500 + 13 * seed));
        world.start(NodeId(1));
        let forms = |w: &World, id: &NodeId| {
            let machine = w.nodes[id].machine.as_ref().unwrap();
            machine.status().phase != Phase::Operational
        };
        let one = |w: &World| members.iter().any(|id| forms(w, id));
        assert!(world.run_until(ms(500), one), "seed {seed}: it is noticed");
        let all = |w: &World| members.iter().all(|id| forms(w, id));
        assert!(world.run_until(ms(5), all), "seed {seed}: the others follow at once");
        assert!(world.run_until(ms(500), |w| w.is_one_ring(&ids(1..=12))), "seed {seed}");
    }
}

#[test]
fn a_restart_between_two_heartbeats_is_noticed() {
    let mut world = formed(6, 3);
    world.run_for(ms(500));
    world.crash(NodeId(3));
    world.start(NodeId(3));
    let before = world.view(NodeId(1)).unwrap().id;
    // The old incarnation must first be silent for the suspicion timeout.
    assert!(world.run_until(ms(350), |w| {
        w.view(NodeId(1)).unwrap().id > before && w.is_one_ring(&ids(1..=3))
    }));
    assert_eq!(world.view(NodeId(1)).unwrap().transitional_members, ids(1..=2));
    world.check();
}

#[test]
fn bad_network_causes_no_evictions() {
    for seed in 0..20 {
        let mut world = formed(seed, 3);
        world.loss_per_mille = 200;
        world.delay = (ms(0), ms(30));
        let before = world.view(NodeId(1)).unwrap().ring;
        for _ in 0..60 {
            let id = NodeId(1 + world.rng.below(3) as u32);
            world.submit(id, Guarantee::Agreed, 50);
            world.run_for(ms(1000));
        }
        for id in ids(1..=3) {
            assert_eq!(
                world.view(id).unwrap().ring,
                before,
                "seed {seed}: the same ring all along"
            );
        }
        world.run_for(ms(3000));
        world.check();
        world.check_own_delivered();
    }
}

#[test]
fn idle_rings_answer_within_a_rotation() {
    for guarantee in [Guarantee::Agreed, Guarantee::Safe] {
        let mut world = formed(8, 3);
        for round in 0..20 {
            let settle = world.rng.between(ms(200), ms(900));
            world.run_for(settle);
            let sender = NodeId(1 + round % 3);
            let (begin, len) = (world.now, world.log(sender).len());
            world.submit(sender, guarantee, 50);
            let heard = world.run_until(ms(4), |w| w.log(sender).len() > len);
            assert!(heard, "{guarantee:?} from {sender} in round {round}");
            let took = world.now.since(begin);
            // Hops take 50 to 150 microseconds here.
            assert!(took < Duration::from_micros(1500), "{guarantee:?} {took:?}");
        }
    }
}

#[test]
fn an_idle_ring_is_quiet() {
    let mut world = formed(9, 3);
    world.run_for(ms(2000));
    let before = world.sent;
    world.run_for(ms(10_000));
    // 6 heartbeats per 50 ms, and a token round every 200 ms.
    let per_second = (world.sent - before) / 10;
    assert!(per_second < 250, "{per_second} packets a second");
}

#[test]
fn large_messages_arrive_whole() {
    let mut world = formed(10, 3);
    world.submit(NodeId(1), Guarantee::Agreed, 8 << 20);
    world.submit(NodeId(2), Guarantee::Safe, 300_000);
    world.submit(NodeId(3), Guarantee::Agreed, 5);
    world.run_for(ms(3000));
    world.check();
    world.check_own_delivered();
}

#[test]
fn full_backlog_rejects_submissions() {
    let mut world = World::new(1, 2);
    world.tune = |s| s.backlog = 10_000;
    world.start(NodeId(1));
    for _ in 0..100 {
        world.submit(NodeId(1), Guarantee::Agreed, 1000);
    }
    assert!(world.nodes[&NodeId(1)].submitted[&1].len() < 12);
    world.run_for(ms(500));
    world.check_own_delivered();
}

#[test]
fn node_evicted_during_pause_rejoins_in_new_view() {
    for length in [400, 600, 2000] {
        let mut world = formed(11, 3);
        world.run_for(ms(500));
        let before = world.view(NodeId(2)).unwrap().id;
        world.pause(NodeId(2), ms(length));
        world.run_for(ms(length + 1000));
        assert!(world.is_one_ring(&ids(1..=3)), "{length} ms");
        assert!(world.view(NodeId(2)).unwrap().id > before, "{length} ms: a new view");
        for (_, entry) in world.log(NodeId(1)) {
            let together = matches!(entry, Entry::View(v) if v.members.contains(&NodeId(3)));
            assert!(together, "{length} ms: the others stay together: {entry:?}");
        }
        world.check();
    }
}

/// The paused node receives a join that declares it failed, so both start alone. Datagrams between two nodes
/// usually stay in order.
#[test]
fn two_remaining_nodes_merge_soon_after_a_pause() {
    for (seed, count) in (0..10).flat_map(|seed| [(seed, 3), (seed, 9)]) {
        let mut world = World::new(seed, count);
        world.arrives_late = true;
        world.delay = (Duration::from_micros(100), Duration::from_micros(100));
        let two = [NodeId(1), NodeId(3)];
        two.into_iter().for_each(|id| world.start(id));
        assert!(world.run_until(ms(2000), |w| w.is_one_ring(&two)), "seed {seed}, {count} nodes");
        world.run_for(ms(300 + 13 * seed));
        world.pause(NodeId(3), ms(1000));
        world.run_for(ms(999));
        assert!(world.is_one_ring(&two[..1]), "seed {seed}, {count} nodes: it is given up");
        let before = two.map(|id| world.log(id).len());
        assert!(world.run_until(ms(500), |w| w.is_one_ring(&two)), "seed {seed}, {count} nodes");
        for (id, before) in two.into_iter().zip(before) {
            let rings = world.log(id).len() - before;
            assert!(rings <= 3, "seed {seed}, {count} nodes: {id} has installed {rings} rings");
        }
        world.check();
    }
}

/// Pauses one node, or all.
#[test]
fn undetected_pause_keeps_the_ring() {
    for (seed, count) in (0..30).flat_map(|seed| [(seed, 3), (seed, 9)]) {
        for all_pause in [false, true] {
            let mut world = formed(seed, count);
            world.run_for(ms(500 + seed * 7));
            let before = world.view(NodeId(1)).unwrap().id;
            let length = if all_pause { ms(270 + seed * 50) } else { ms(252 + seed) };
            let last = if all_pause { count } else { 1 };
            ids(1..=last).into_iter().for_each(|id| world.pause(id, length));
            world.run_for(length + ms(1));
            let views = world.log(NodeId(1)).len();
            world.submit(NodeId(1), Guarantee::Safe, 10);
            let works = world.run_until(ms(300), |w| w.log(NodeId(1)).len() > views);
            assert!(works, "seed {seed}, {count} nodes: it is delivered soon");
            assert!(world.is_one_ring(&ids(1..=count)), "seed {seed}");
            assert_eq!(world.view(NodeId(1)).unwrap().id, before, "seed {seed}: the same view");
            world.run_for(ms(300));
            world.check();
            world.check_own_delivered();
        }
    }
}

/// The time the others need to continue without a silent node.
fn time_without(world: &mut World, node: NodeId) -> Duration {
    let begin = world.now;
    world.pause(node, ms(1500));
    assert!(world.run_until(ms(1500), |w| w.is_one_ring(&ids(1..=2))));
    let time = world.now - begin;
    assert!(world.run_until(ms(3000), |w| w.is_one_ring(&ids(1..=3))));
    time
}

#[test]
fn only_repeated_pauses_raise_suspicion_timeout() {
    let mut world = formed(12, 3);
    let after = |world: &mut World, pauses: u32| {
        for _ in 0..pauses {
            world.run_for(ms(2000));
            world.pause(NodeId(3), ms(300));
        }
        world.run_for(ms(2000));
        time_without(world, NodeId(3))
    };
    let usual = after(&mut world, 0);
    let after_one = after(&mut world, 1);
    assert!(after_one < usual + ms(60), "{after_one:?} after a pause, {usual:?} before");
    // With the earlier pauses, the node would count as starved, and not be evicted at all.
    world.run_for(ms(31_000));
    let after_three = after(&mut world, 3);
    assert!(after_three > usual + ms(100), "{after_three:?} after several");
}

/// The node's clock was set back and its persistent state was lost.
#[test]
fn lower_incarnation_joins_once_previous_is_silent() {
    let mut world = World::new(16, 3);
    world.nodes.get_mut(&NodeId(3)).unwrap().next_incarnation = Some(1000);
    world.start_all();
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&ids(1..=3))));
    world.run_for(ms(500));
    world.crash(NodeId(3));
    world.nodes.get_mut(&NodeId(3)).unwrap().next_incarnation = Some(10);
    world.start(NodeId(3));
    assert!(world.run_until(ms(2000), |w| w.is_one_ring(&ids(1..=3))));
    world.check();
}

#[test]
fn the_phases_and_their_order() {
    let table: Vec<String> = membership_totem::Phase::STEPS
        .iter()
        .map(|(from, to)| format!("{from:?}: {to:?}"))
        .collect();
    assert_eq!(
        table,
        [
            "Idle: [Gather, Left]",
            "Gather: [Gather, Commit, Left]",
            "Commit: [Gather, Recovery, Left]",
            "Recovery: [Gather, Operational, Left]",
            "Operational: [Gather, Left]",
            "Left: [Left]",
        ]
    );
}
