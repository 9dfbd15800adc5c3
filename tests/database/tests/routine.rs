//! Special standbys, poolers, and a database that is left to the operator.

#![allow(clippy::unwrap_used)]

use std::time::Duration;

use database_replication::{Durability, Request, Role};
use tests_database::{Fault, World};

use crate::scenarios::{A, B, C, problem, wait, with};

const D: usize = 3;
const STEP: Duration = Duration::from_millis(50);

/// Returns how long it took for the condition to hold.
#[track_caller]
pub(crate) fn wait_until(world: &mut World, holds: impl Fn(&World) -> bool) -> Duration {
    let mut waited = Duration::ZERO;
    while !holds(world) {
        assert!(waited < Duration::from_secs(120), "the condition never holds");
        world.run_for(STEP).unwrap();
        waited += STEP;
    }
    waited
}

fn use_pooler(world: &mut World) {
    world.configure(|policy| policy.has_poolers = true);
}

#[test]
fn a_cascaded_standby_falls_back_to_the_primary() {
    with(4, |world| {
        world.set_members(&[("upstream", "d:c")]).unwrap();
        world.settle().unwrap();
        assert_eq!(world.upstream(D), Some(C));

        for fault in [Fault::PowerOff, Fault::Unplug] {
            world.inject(C, fault);
            let waited = wait_until(world, |world| world.upstream(D) == Some(A));
            assert!(waited < Duration::from_secs(8), "{waited:?}");

            world.inject(C, Fault::Heal);
            world.settle().unwrap();
        }
    });
}

#[test]
fn a_failover_neither_waits_for_a_delayed_standby_nor_shortens_its_delay() {
    with(4, |world| {
        world.set_members(&[("delay", "d:40s")]).unwrap();
        wait(world, 45);

        world.inject(A, Fault::PowerOff);
        assert!(world.longest_outage(Duration::from_secs(20)).unwrap() < Duration::from_secs(8));
        assert_eq!(problem(world, D), "");
        assert!(world.repairs.is_empty() && world.upstream(D).is_none());
    });
}

#[test]
fn a_constraint_cannot_promote_a_node_that_may_not_lead() {
    with(3, |world| {
        world.set_members(&[("never_promote", "c")]).unwrap();
        world.bar_promotion(true);
        wait(world, 5);

        world.inject(C, Fault::PromoteUnasked);
        world.bar_promotion(false);
        wait(world, 10);
    });
}

#[test]
fn planned_changes_pause_the_pooler_once() {
    with(3, |world| {
        use_pooler(world);
        let changes = [
            (A, Fault::Ask(Request::Restart)),
            (B, Fault::Ask(Request::Switchover)),
            (B, Fault::Standby),
        ];
        for (node, change) in changes {
            world.inject(node, change);
            wait_until(world, World::is_pooler_paused);
            let pause = wait_until(world, |world| !world.is_pooler_paused());
            assert!(pause < Duration::from_secs(8), "{pause:?}");
            assert!([A, B, C].into_iter().any(|node| world.is_writable(node)));

            world.inject(node, Fault::Heal);
            world.settle().unwrap();
        }
        assert_eq!(world.pauses(), 3);
    });
}

#[test]
fn an_open_transaction_delays_a_switchover_by_seconds_and_a_failover_not_at_all() {
    with(3, |world| {
        use_pooler(world);
        world.occupy_pooler();
        world.inject(B, Fault::Ask(Request::Switchover));
        assert!(wait_until(world, |world| world.primary() == Some(B)) < Duration::from_secs(12));
        world.settle().unwrap();

        world.inject(B, Fault::PowerOff);
        wait_until(world, |world| world.primary().is_some_and(|node| node != B));
        assert_eq!(world.pauses(), 1);
    });
}

#[test]
fn the_last_standby_resumes_the_pooler() {
    with(3, |world| {
        use_pooler(world);

        // It has not seen the primary for a long time, and has resumed the pooler once already.
        world.inject(C, Fault::DaemonDown);
        wait(world, 35);
        world.inject(A, Fault::Ask(Request::Restart));
        wait_until(world, World::is_pooler_paused);
        world.inject(A, Fault::PowerOff);
        world.inject(B, Fault::PowerOff);
        wait_until(world, |world| !world.is_pooler_paused());
    });
}

#[test]
fn a_restart_that_is_called_off_resumes_the_pooler() {
    with(3, |world| {
        use_pooler(world);
        world.occupy_pooler();
        world.inject(A, Fault::Ask(Request::Restart));
        wait_until(world, World::is_pooler_paused);

        world.set_hands_off(true);
        assert!(wait_until(world, |world| !world.is_pooler_paused()) < Duration::from_secs(3));
        world.set_hands_off(false);
    });
}

#[test]
fn servers_that_the_operator_stops_stay_down_and_keep_their_roles() {
    with(3, |world| {
        world.set_hands_off(true);
        world.inject(B, Fault::Crash);
        wait(world, 5);
        assert!(wait(world, 2) > 0);

        world.inject(A, Fault::Crash);
        wait(world, 60);
        assert!(!world.is_running(A) && !world.is_running(B));
        assert!(problem(world, B).contains("database resume"), "{}", problem(world, B));

        world.set_hands_off(false);
        world.settle().unwrap();
        assert_eq!((world.primary(), world.promotions), (Some(A), 1));
    });
}

#[test]
fn a_primary_that_was_started_by_hand_restarts_in_place() {
    with(3, |world| {
        world.set_hands_off(true);
        world.inject(A, Fault::Crash);
        wait(world, 5);
        world.inject(A, Fault::StartByHand(Role::Primary));
        wait(world, 10);
        world.set_hands_off(false);
        assert!(wait(world, 10) > 0);

        world.inject(A, Fault::Ask(Request::Restart));
        wait(world, 15);
        assert_eq!((world.primary(), world.promotions), (Some(A), 1));
    });
}

#[test]
fn a_planned_stop_of_the_only_standby_holds_no_commits() {
    for request in [Request::Restart, Request::Rebuild] {
        with(2, |world| {
            world.inject(B, Fault::Ask(request));
            wait_until(world, |world| {
                let is_released = world.record().unwrap().quorum.copies == 0;
                assert!(
                    is_released || world.upstream(B) == Some(A),
                    "{request:?}: it has left too early"
                );
                is_released
            });
            assert!(
                world.longest_outage(Duration::from_secs(10)).unwrap() < Duration::from_secs(1)
            );

            world.settle().unwrap();
            assert_eq!(world.record().unwrap().quorum.copies, 1);
            assert_eq!(world.repairs.is_empty(), request == Request::Restart);
        });
    }
}

#[test]
fn a_strict_database_keeps_its_only_standby_through_a_restart() {
    with(2, |world| {
        world.configure(|policy| policy.durability = Durability::Strict);
        world.inject(B, Fault::Ask(Request::Restart));
        for _ in 0..200 {
            world.run_for(STEP).unwrap();
            assert_eq!(world.record().unwrap().quorum.copies, 1);
        }
    });
}
