//! Minority rings that cannot merge as a whole.

use membership_base::NodeId;
use membership_totem::{Fault, Input};

use crate::ids;
use crate::world::{World, ms};

/// A cluster that was split into these rings. The network has just returned, except between these pairs.
fn returned(seed: u64, rings: &[&[u32]], broken: &[(u32, u32)]) -> World {
    let mut world = World::new(seed, rings.concat().len() as u32);
    world.start_all();
    world.run_for(ms(2000));

    for ring in rings {
        let (inside, outside): (Vec<_>, Vec<_>) =
            world.up().into_iter().partition(|node| ring.contains(&node.0));
        world.partition(&inside, &outside);
    }
    world.run_for(ms(8000 + 13 * seed));

    world.cut.clear();
    for (one, other) in broken {
        world.partition(&[NodeId(*one)], &[NodeId(*other)]);
    }
    world
}

fn majority(world: &World) -> Option<Vec<NodeId>> {
    let rings = world.up().into_iter().map(|node| world.view(node).unwrap().members.clone());
    rings.filter(|ring| 2 * ring.len() > world.nodes.len()).find(|ring| world.is_one_ring(ring))
}

fn view_ids(world: &World) -> Vec<u64> {
    world.up().into_iter().map(|node| world.view(node).unwrap().id).collect()
}

/// Returns the majority that forms and stays. All nodes merge once the network is repaired.
fn assert_majority_forms(mut world: World) -> Vec<NodeId> {
    world.run_for(ms(8000));
    let formed = majority(&world).expect("a majority");

    world.run_for(ms(4000));
    let before = view_ids(&world);
    world.run_for(ms(10_000));
    assert_eq!(view_ids(&world), before, "the rings stay");

    world.cut.clear();
    let all = world.up();
    assert!(world.run_until(ms(6000), |world| world.is_one_ring(&all)));
    world.check();
    formed
}

#[test]
fn two_halves_with_a_broken_pair_form_a_majority() {
    for seed in crate::seeds() {
        let world = returned(seed, &[&[1, 2], &[3, 4]], &[(1, 3)]);
        assert_eq!(assert_majority_forms(world), [1, 2, 4].map(NodeId));
    }
}

#[test]
fn a_majority_may_take_one_node_of_each_ring() {
    for seed in crate::seeds() {
        let broken = [(2, 3), (2, 5), (1, 4), (4, 5)];
        let world = returned(seed, &[&[1, 2], &[3, 4], &[5]], &broken);
        assert_eq!(assert_majority_forms(world), [1, 3, 5].map(NodeId));
    }
}

#[test]
fn all_nodes_that_reach_the_new_majority_join_it() {
    for seed in 0..3 {
        let halves = [Vec::from_iter(1..=8), Vec::from_iter(9..=16)];
        let world = returned(seed, &[&halves[0], &halves[1]], &[(1, 9)]);
        assert_eq!(assert_majority_forms(world).len(), 15);
    }
}

#[test]
fn any_possible_majority_forms() {
    for seed in crate::seeds().flat_map(|seed| seed * 10..seed * 10 + 10) {
        let mut rng = membership_base::Rng::new(seed);
        let rings: &[&[u32]] =
            if seed % 2 == 0 { &[&[1, 4], &[2, 5], &[3]] } else { &[&[1, 3, 5], &[2, 4, 6]] };
        let count = rings.concat().len() as u32;
        let is_apart = |(a, b): &(u32, u32)| !rings.iter().any(|r| r.contains(a) && r.contains(b));
        let pairs = (1..=count).flat_map(|a| (a + 1..=count).map(move |b| (a, b)));
        let broken: Vec<(u32, u32)> = pairs.filter(is_apart).filter(|_| rng.chance(350)).collect();
        println!("seed {seed}: {rings:?} without {broken:?}");

        let is_possible = (0u32..1 << count).any(|set| {
            let has = |node: &u32| set >> (node - 1) & 1 == 1;
            2 * set.count_ones() > count && !broken.iter().any(|(a, b)| has(a) && has(b))
        });
        if is_possible {
            assert_majority_forms(returned(seed, rings, &broken));
        }
    }
}

/// The starting node may meet the other one first, and then has to leave it.
#[test]
fn a_node_that_is_kept_out_does_not_keep_out_one_that_starts() {
    for (seed, count) in crate::seeds().flat_map(|seed| [(seed, 5), (seed, 9)]) {
        let mut world = crate::formed(seed, count);
        world.crash(NodeId(3));
        world.run_for(ms(1000));
        world.partition(&[NodeId(1)], &[NodeId(count)]);
        world.run_for(ms(8000));
        let before = majority(&world).expect("a majority");

        world.start(NodeId(3));

        let is_member = |world: &World| {
            world.view(NodeId(3)).is_some_and(|view| view.members.len() > before.len())
        };
        assert!(world.run_until(ms(5000), is_member), "seed {seed}, {count} nodes");
    }
}

/// For example with the witness's vote. Node 1 could not be in the majority, and would be fenced.
#[test]
fn a_quorate_half_stays_together() {
    let mut world = returned(1, &[&[1, 2], &[3, 4]], &[(1, 3), (1, 4)]);
    ids(1..=2).into_iter().for_each(|node| world.input(node, Input::Quorate(true)));
    let before = world.view(NodeId(2)).unwrap().id;

    world.run_for(ms(20_000));

    assert_eq!(world.view(NodeId(2)).unwrap().id, before);
}

#[test]
fn minorities_that_cannot_form_a_majority_name_a_broken_pair() {
    let mut world = returned(1, &[&[1, 2], &[3, 4]], &[(1, 3), (2, 4)]);
    let before = view_ids(&world);

    world.run_for(ms(20_000));

    assert_eq!(view_ids(&world), before);
    let pairs = [(3, 1), (4, 2)].map(|(far, ours)| (NodeId(far), Fault::BlocksMerge(NodeId(ours))));
    assert_eq!(world.faults[&NodeId(1)], [pairs[1]].into());
    assert_eq!(world.faults[&NodeId(2)], [pairs[0]].into());
}
