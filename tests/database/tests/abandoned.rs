//! Nodes that are gone for good, and a quorum that does not return.

#![allow(clippy::unwrap_used)]

use database_replication::{Durability, Request};
use tests_database::{Fault, World};

use crate::scenarios::{A, B, C, inject_all, problem, wait};

fn with_strict(nodes: usize, scenario: impl Fn(&mut World)) {
    for seed in 0..20 {
        let mut world = World::new(seed, nodes, Durability::Strict, 1);
        world.settle().unwrap();
        scenario(&mut world);
    }
}

#[test]
fn a_strict_primary_commits_alone_only_until_a_replacement_streams() {
    with_strict(3, |world| {
        inject_all(world, &[B, C], Fault::PowerOff);
        wait(world, 5);
        assert_eq!(wait(world, 10), 0);

        world.set_abandoned(&[B, C]);
        wait(world, 10);
        assert!(world.primary() == Some(A) && wait(world, 2) > 0);

        inject_all(world, &[B, C], Fault::Heal);
        world.set_abandoned(&[]);
        world.settle().unwrap();
        assert_eq!(world.record().unwrap().quorum.copies, 1);
    });
}

#[test]
fn the_last_standby_takes_over_from_abandoned_nodes() {
    with_strict(3, |world| {
        inject_all(world, &[A, B], Fault::PowerOff);
        wait(world, 20);
        assert!(!world.is_writable(C));

        world.allow_loss();
        world.set_abandoned(&[A, B]);
        wait(world, 30);
        assert!(world.primary() == Some(C) && wait(world, 2) > 0);
    });
}

#[test]
fn a_survivor_that_may_not_lead_names_the_command_that_promotes_it() {
    with_strict(3, |world| {
        let name = world.record().unwrap().quorum.voters.last().unwrap().clone();
        world.set_members(&[("never_promote", &name)]).unwrap();
        inject_all(world, &[A, B], Fault::PowerOff);
        world.allow_loss();
        world.set_abandoned(&[A, B]);
        wait(world, 30);

        assert_eq!(world.primary(), None);
        let problem = problem(world, C);
        assert!(problem.contains("--accept-data-loss") && !problem.contains("back"), "{problem}");
    });
}

#[test]
fn a_node_that_is_only_absent_is_still_awaited() {
    with_strict(3, |world| {
        inject_all(world, &[A, B], Fault::PowerOff);
        world.set_abandoned(&[A]);
        wait(world, 30);
        assert_eq!(world.primary(), None);

        world.inject(B, Fault::Heal);
        wait(world, 30);
        assert!(world.primary().is_some() && wait(world, 2) > 0);
        assert_eq!(world.record().unwrap().waived, 0);
    });
}

#[test]
fn an_abandoned_node_waives_nothing_in_a_later_failure() {
    with_strict(3, |world| {
        world.inject(C, Fault::PowerOff);
        world.set_abandoned(&[C]);
        wait(world, 10);
        assert!(wait(world, 2) > 0);

        world.inject(B, Fault::PowerOff);
        wait(world, 5);
        assert_eq!(wait(world, 20), 0);
    });
}

#[test]
fn a_promotion_that_loses_quorum_fails_and_the_next_start_needs_no_override() {
    with_strict(3, |world| {
        world.inject(C, Fault::PowerOff);
        wait(world, 10);
        world.inject(B, Fault::Ask(Request::Switchover));
        while !world.report(B).unwrap().is_promoted {
            world.run_for(std::time::Duration::from_millis(1)).unwrap();
        }

        world.inject(A, Fault::PowerOff);
        wait(world, 15);
        assert!(world.has_failed(B), "{}", problem(world, B));

        inject_all(world, &[A, C], Fault::Heal);
        world.settle().unwrap();
    });
}
