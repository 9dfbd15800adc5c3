//! Members with different protocol versions.

use membership_base::{NodeId, Versions};
use membership_totem::Guarantee;

use crate::world::{World, ms};
use crate::{ids, seeds};

/// The members of a node's ring, and the version that they use; `None` if it has no ring.
fn ring_of(world: &World, node: u32) -> Option<(Vec<NodeId>, u8)> {
    world.view(NodeId(node)).map(|view| (view.members.clone(), view.version))
}

#[test]
fn a_ring_uses_the_newest_version_that_all_members_have() {
    for seed in seeds() {
        let mut world = World::new(seed, 3);
        world.tune =
            |s| s.versions = if s.me.0 == 1 { Versions::new(1, 2) } else { Versions::new(2, 3) };
        world.start_all();
        world.run_for(ms(1000));
        assert_eq!(ring_of(&world, 2), Some((ids(1..=3), 2)));
        world.crash(NodeId(1));
        world.run_for(ms(2000));
        assert_eq!(ring_of(&world, 2), Some((ids(2..=3), 3)));
        world.start(NodeId(1));
        world.run_for(ms(2000));
        assert_eq!(ring_of(&world, 1), Some((ids(1..=3), 2)));
    }
}

/// Node 2 could be in a ring with either of the others.
#[test]
fn a_node_without_a_common_version_waits_outside_until_there_is_one() {
    for seed in seeds() {
        let mut world = World::new(seed, 3);
        world.tune = |s| s.versions = Versions::new(s.me.0 as u8, s.me.0 as u8 + 1);
        world.start(NodeId(1));
        world.start(NodeId(2));
        world.run_for(ms(1000));
        let (ring, events) = (ring_of(&world, 1), world.log(NodeId(1)).len());
        assert_eq!(ring, Some((ids(1..=2), 2)));
        world.start(NodeId(3));
        world.run_for(ms(10_000));
        assert_eq!((ring_of(&world, 1), world.log(NodeId(1)).len()), (ring, events), "no new view");
        assert_eq!(ring_of(&world, 3), None, "it has no ring of its own");
        world.crash(NodeId(1));
        world.run_for(ms(5000));
        assert_eq!(ring_of(&world, 3), Some((ids(2..=3), 3)));
    }
}

/// Node 1 could be in a ring with any other node.
#[test]
fn node_prefers_ring_over_excluded_peer() {
    for seed in seeds() {
        let mut world = World::new(seed, 5);
        world.tune = |s| {
            s.versions = match s.me.0 {
                1 => Versions::new(2, 3),
                5 => Versions::new(3, 4),
                _ => Versions::new(2, 2),
            }
        };
        (2..=4).for_each(|n| world.start(NodeId(n)));
        world.run_for(ms(1000));
        world.start(NodeId(5));
        world.run_for(ms(1000));
        let events = world.log(NodeId(2)).len();
        world.start(NodeId(1));
        world.run_for(ms(3000));
        assert_eq!(ring_of(&world, 1), Some((ids(1..=4), 2)), "seed {seed}");
        assert_eq!(ring_of(&world, 5), None);
        assert_eq!(world.log(NodeId(2)).len(), events + 1, "one new view");
    }
}

#[test]
fn larger_compatible_group_forms_ring_at_startup() {
    for seed in seeds() {
        let mut world = World::new(seed, 3);
        world.tune = |s| s.versions = Versions::new(s.me.0.min(2) as u8, s.me.0.min(2) as u8);
        world.start_all();
        world.run_for(ms(3000));
        assert_eq!(ring_of(&world, 1), None);
        assert_eq!(ring_of(&world, 2), Some((ids(2..=3), 2)));
    }
}

#[test]
fn messages_pass_while_the_version_of_the_ring_changes() {
    for seed in seeds() {
        let mut world = World::new(seed, 3);
        world.tune = |s| s.versions = Versions::new(1, if s.me.0 == 3 { 1 } else { 2 });
        world.start_all();
        let talk = |world: &mut World, members: u32, version: u8| {
            for sender in ids(1..=2).into_iter().cycle().take(100) {
                world.submit(sender, Guarantee::Safe, 3000);
                world.run_for(ms(10));
            }
            assert_eq!(ring_of(world, 1), Some((ids(1..=members), version)));
        };
        talk(&mut world, 3, 1);
        world.crash(NodeId(3));
        talk(&mut world, 2, 2);
        world.start(NodeId(3));
        talk(&mut world, 3, 1);
        assert_eq!(world.diverged, 0);
        world.check();
    }
}
