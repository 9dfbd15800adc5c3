//! Restores from a backup.

#![allow(clippy::unwrap_used)]

use database_replication::{Durability, Outcome, Request, State};
use tests_database::{Fault, World};

use crate::routine::wait_until;
use crate::scenarios::{A, B, C, problem, wait, with};

fn demote_for_restore(world: &mut World) {
    world.back_up();
    world.bar_promotion(true);
    wait(world, 5);
    assert_eq!(world.primary(), None);
}

/// Orders a restore, and returns its id once its job runs.
fn begin_restore(world: &mut World, node: usize) -> u64 {
    let id = world.order_restore(node);
    wait_until(world, |world| world.report(node).unwrap().state == State::Restoring);
    id
}

fn outcome(world: &mut World, node: usize, id: u64) -> Outcome {
    wait_until(world, |world| {
        world.restore_outcome(node, id).is_some_and(|outcome| *outcome != Outcome::Running)
    });
    world.restore_outcome(node, id).unwrap().clone()
}

#[test]
fn the_restoring_node_leads_on_a_new_timeline() {
    with(3, |world| {
        let former = world.record().unwrap().clone();
        demote_for_restore(world);

        // The simulated command fails now and then.
        loop {
            let id = world.order_restore(B);
            if outcome(world, B, id) == Outcome::Succeeded {
                break;
            }
        }
        world.bar_promotion(false);
        world.settle().unwrap();

        let record = world.record().unwrap();
        assert_eq!(world.primary(), Some(B));
        assert!(record.timeline > former.timeline && record.replaces == [former.system]);
    });
}

#[test]
fn a_restore_is_refused_while_a_primary_runs() {
    with(3, |world| {
        world.back_up();
        for node in [A, B] {
            let id = world.order_restore(node);
            assert!(matches!(outcome(world, node, id), Outcome::Failed(_)));
        }
        assert!(wait(world, 2) > 0 && world.repairs.is_empty());
    });
}

#[test]
fn a_node_that_may_not_lead_refuses_to_restore() {
    with(3, |world| {
        world.set_members(&[("never_promote", "c")]).unwrap();
        demote_for_restore(world);

        let id = world.order_restore(C);
        assert!(matches!(outcome(world, C, id), Outcome::Failed(_)));
        world.bar_promotion(false);
    });
}

#[test]
fn a_second_order_outlives_the_job_of_the_first() {
    with(3, |world| {
        demote_for_restore(world);
        world.prolong_restores();
        begin_restore(world, B);

        let id = world.order_restore(B);
        wait(world, 30);
        assert_eq!(world.restore_outcome(B, id), Some(&Outcome::Running));

        world.inject(B, Fault::Ask(Request::CancelRestore));
        world.bar_promotion(false);
    });
}

#[test]
fn a_promotion_elsewhere_cancels_the_job() {
    with(3, |world| {
        demote_for_restore(world);
        world.prolong_restores();
        let id = begin_restore(world, C);

        world.bar_promotion(false);
        assert!(matches!(outcome(world, C, id), Outcome::Failed(_)));
    });
}

#[test]
fn standbys_wait_for_a_restoring_primary_without_following_it() {
    with(2, |world| {
        world.inject(B, Fault::Unplug);
        wait(world, 10);
        demote_for_restore(world);
        world.prolong_restores();
        begin_restore(world, A);

        wait(world, 10);
        assert!(problem(world, B).contains("only on a"), "{}", problem(world, B));
        assert!(!world.has_upstream(B));

        world.inject(A, Fault::Ask(Request::CancelRestore));
        world.bar_promotion(false);
    });
}

#[test]
fn a_failing_creation_from_a_backup_backs_off_and_is_reported() {
    let mut world = World::new(0, 3, Durability::Strict, 1);
    world.set_creation_failing(true);
    wait(&mut world, 50);
    assert!(world.failed_creations() < 12, "{}", world.failed_creations());
    assert!(
        problem(&world, A).contains("be created: there is no backup"),
        "{}",
        problem(&world, A)
    );

    world.set_creation_failing(false);
    world.settle().unwrap();
}
