//! Undoing an adoption, and following a primary outside the cluster.

#![allow(clippy::unwrap_used)]

use std::time::Duration;

use database_replication::{Durability, Outcome, Request, State};
use tests_database::{Fault, World};

use crate::routine::wait_until;
use crate::scenarios::{A, B, C, wait};

/// The world checks that nothing is promoted once the data has been handed back.
#[test]
fn an_adoption_is_either_undone_or_completed() {
    let mut undone = 0;
    for seed in 0..600 {
        let mut world = World::new(seed, 3, Durability::Strict, 1);
        world.adopt_replicas();
        world.set_timeouts([0, 500, 900][seed as usize % 3]);
        world.run_for(Duration::from_millis(seed * 50 % 3500)).unwrap();

        // The promotion times out, and the instance is restarted.
        world.inject(A, Fault::KillAgent);
        world.bar_promotion(true);
        wait_until(&mut world, |world| world.report(A).is_some() && !world.has_promoted());
        world.inject(A, Fault::Ask(Request::HandBack));
        world.set_timeouts(0);
        world.bar_promotion(false);
        wait(&mut world, 15);

        if world.is_handed_back(A) {
            undone += 1;
            assert_eq!(world.report(A).unwrap().hand_back, Some(Outcome::Succeeded));
        } else {
            world.settle().unwrap();
        }
    }
    assert!((100..590).contains(&undone), "{undone}");
}

fn following_outside(seed: u64) -> World {
    let mut world = World::new(seed, 3, Durability::Strict, 1);
    world.follow_outside();
    wait_until(&mut world, |world| {
        [A, B, C]
            .iter()
            .all(|node| world.report(*node).is_some_and(|r| r.state == State::Streaming))
    });
    world
}

#[test]
fn nothing_is_promoted_when_the_outside_primary_fails() {
    for seed in 0..10 {
        let mut world = following_outside(seed);
        world.stop_outside();
        wait(&mut world, 60);
        assert!(world.record().is_none() && world.promotions == 0);
    }
}

#[test]
fn the_promotion_keeps_all_that_any_node_has_received_from_outside() {
    for seed in 0..40 {
        let mut world = following_outside(seed);
        world.inject(A, Fault::Unplug);
        wait(&mut world, 5);
        world.stop_outside();
        world.inject(A, Fault::Heal);
        let received = world.log_length(B).max(world.log_length(C));
        world.repairs.clear();

        world.configure(|policy| policy.follows_outside = false);
        if seed % 2 == 0 {
            world.inject(A, Fault::KillAgent);
        }
        world.settle().unwrap();

        let record = world.record().unwrap();
        assert_eq!(record.floor.offset, received as u64, "seed {seed}");
        assert!(!record.is_async && world.repairs.is_empty());
    }
}
