//! Undoing an adoption, and following a primary outside the cluster.

#![allow(clippy::unwrap_used)]

use std::time::Duration;

use database_replication::{Durability, Outcome, Repair, Request, State};
use tests_database::{Fault, World};

use crate::routine::wait_until;
use crate::scenarios::{A, B, C, problem, wait, with};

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

fn all_stream(world: &World) -> bool {
    // The outside primary comes after the nodes.
    [A, B, C].iter().all(|node| {
        world.upstream(*node) == Some(C + 1)
            && world.report(*node).is_some_and(|r| r.state == State::Streaming)
    })
}

fn following_outside(seed: u64) -> World {
    let mut world = World::new(seed, 3, Durability::Strict, 1);
    world.follow_outside();
    wait_until(&mut world, all_stream);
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

#[test]
fn a_follower_leaves_the_next_timelines_to_a_lost_site() {
    let mut world = following_outside(1);
    world.stop_outside();
    world.repairs.clear();

    world.configure(|policy| policy.lowest_timeline = 40);
    world.stop_following();
    world.settle().unwrap();
    assert_eq!(world.record().unwrap().timeline, 40);
    assert_eq!(world.repairs, []);

    world.inject(world.primary().unwrap(), Fault::PowerOff);
    wait_until(&mut world, |world| world.record().is_some_and(|record| record.timeline == 41));
}

#[test]
fn members_that_have_lost_the_outside_primary_exchange_their_log() {
    for seed in 0..10 {
        let mut world = following_outside(seed);
        world.inject(A, Fault::Unplug);
        wait(&mut world, 5);
        world.stop_outside();
        world.inject(A, Fault::Heal);
        wait(&mut world, 20);
        assert_eq!(world.log_length(A), world.log_length(B).max(world.log_length(C)));
    }
}

#[test]
fn sites_swap_without_a_repair_even_if_a_node_misses_it() {
    with(3, |world| {
        for _ in 0..3 {
            let absent = (world.primary().unwrap() + 1) % 3;
            world.inject(absent, Fault::PowerOff);
            wait(world, 5);
            world.resign(0).unwrap();
            world.inject(absent, Fault::Heal);
            wait_until(world, all_stream);
            assert!(world.record().is_none());

            world.stop_outside();
            world.stop_following();
            world.settle().unwrap();
        }
        assert_eq!(world.repairs, []);
    });
}

#[test]
fn a_site_with_more_log_than_its_new_primary_is_rewound() {
    with(3, |world| {
        wait(world, 5);
        world.resign(10).unwrap();
        wait(world, 2);
        wait_until(world, all_stream);
        assert!([A, B, C].iter().all(|node| world.repairs.contains(&(*node, Repair::Rewind))));

        world.stop_outside();
        world.stop_following();
    });
}

#[test]
fn a_former_primary_site_that_does_not_stream_names_a_shared_timeline_as_a_possible_cause() {
    with(3, |world| {
        world.resign(0).unwrap();
        wait_until(world, all_stream);

        world.stop_outside();
        wait(world, 60);
        let names_it = |node: &usize| problem(world, *node).contains("began the same timeline");
        assert!([A, B, C].iter().any(names_it));

        world.stop_following();
    });
}

#[test]
fn an_old_configuration_does_not_make_a_primary_a_follower_again() {
    with(3, |world| {
        let resigned = world.record().unwrap().timeline;
        world.resign(0).unwrap();
        wait_until(world, all_stream);
        world.stop_outside();
        world.stop_following();
        world.settle().unwrap();

        world.configure(|policy| {
            policy.follows_outside = true;
            policy.resigned_timeline = Some(resigned);
        });
        for node in [A, B, C] {
            world.inject(node, Fault::KillAgent);
        }
        world.inject(A, Fault::RestoreBackup(false));
        wait(world, 30);
        assert!(world.record().is_some_and(|record| record.timeline > resigned));
    });
}
