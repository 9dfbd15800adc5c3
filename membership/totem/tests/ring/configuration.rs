//! Node list and key changes on a running ring.

use std::time::Duration;

use membership_base::NodeId;
use membership_totem::{Configuration, Guarantee, Input, KeyChange, LinkMode, NodeLinks, Timing};

use crate::ids;
use crate::world::{World, ms};

/// Applies a new node list on the nodes in `at`.
fn configure(world: &mut World, at: &[NodeId], nodes: &[NodeId]) {
    configure_and_reform(world, at, nodes, false);
}

fn configure_and_reform(world: &mut World, at: &[NodeId], nodes: &[NodeId], reform: bool) {
    for id in at {
        let nodes = nodes.iter().map(|node| NodeLinks { node: *node, links: vec![0] }).collect();
        let new = Configuration {
            nodes,
            timing: Timing::default(),
            window: 256,
            visit: 128,
            link_mode: LinkMode::default(),
            link_priority: std::collections::BTreeMap::new(),
            reform,
        };
        world.input(*id, Input::Configure(Box::new(new)));
    }
}

#[test]
fn a_node_is_added_and_removed_while_the_ring_works() {
    let mut world = World::new(11, 4);
    world.strangers = true;
    let (three, four) = (ids(1..=3), ids(1..=4));
    three.iter().for_each(|id| world.start(*id));
    configure(&mut world, &three, &three);
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&three)));
    // Node 4 runs but is in no other node's list.
    world.start(NodeId(4));
    world.run_for(ms(1000));
    assert!(world.is_one_ring(&three) && !world.is_one_ring(&four));
    let before = world.view(NodeId(1)).unwrap().id;
    configure(&mut world, &three, &four);
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&four)));
    let view = world.view(NodeId(1)).unwrap();
    assert!(view.id > before && view.transitional_members == three, "the others stay together");
    // The members agreed on this ring before they had the new configuration.
    let before = view.id;
    configure_and_reform(&mut world, &four, &four, true);
    assert!(world.run_until(ms(500), |w| w.view(NodeId(1)).is_some_and(|view| view.id > before)));
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&four)));
    // Node 4 is removed while still running.
    configure(&mut world, &three, &three);
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&three)));
    three.iter().for_each(|id| world.submit(*id, Guarantee::Safe, 100));
    world.run_for(ms(2000));
    assert!(world.is_one_ring(&three), "it does not disturb the others");
    world.check();
}

#[test]
fn the_key_is_replaced_without_losing_a_message_or_the_ring() {
    for seed in 0..20 {
        let mut world = World::new(seed, 3);
        world.encrypted = true;
        world.start_all();
        let all = world.up();
        assert!(world.run_until(ms(500), |w| w.is_one_ring(&all)));
        let ring = world.view(NodeId(1)).unwrap().ring;
        for key in [[8; 128], [9; 128]] {
            for id in &all {
                world.input(*id, Input::Key(KeyChange::Accept(key.to_vec())));
            }
            // One node does not learn whether the others switched keys, and follows them.
            let last = *world.rng.next_u64().to_le_bytes().first().unwrap() as usize % all.len();
            for (at, id) in all.iter().enumerate() {
                let change = if at == last { KeyChange::Follow } else { KeyChange::Use };
                world.input(*id, Input::Key(change));
                world.submit(*id, Guarantee::Agreed, 500);
                let pause = world.rng.between(ms(0), ms(20));
                world.run_for(pause);
            }
            // Longer than the old key's grace period.
            world.run_for(Duration::from_secs(12));
        }
        assert_eq!(world.view(NodeId(2)).unwrap().ring, ring, "seed {seed}: the same ring");
        world.check();
        world.check_own_delivered();
    }
}
