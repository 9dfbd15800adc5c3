//! Faults of nodes that stay alive. All times are simulated.

#![allow(clippy::unwrap_used)]

use std::time::Duration;

use database_replication::{Repair, Replay, Request};
use tests_database::{Fault, Stall, World};

use crate::scenarios::{A, B, C, inject_all, problem, wait, with};

#[track_caller]
fn assert_outage_below(world: &mut World, seconds: u64) {
    let outage = world.longest_outage(Duration::from_secs(seconds + 10)).unwrap();
    assert!(outage < Duration::from_secs(seconds), "{outage:?}");
}

#[test]
fn a_primary_that_cannot_commit_is_replaced_once() {
    for fault in [Fault::Unplug, Fault::Stall(Stall::Senders), Fault::Stall(Stall::Sessions)] {
        with(3, |world| {
            wait(world, 10);
            world.inject(A, fault);
            assert_outage_below(world, 12);
            assert_ne!(world.primary(), Some(A));
            assert_eq!(world.promotions, 2);
        });
    }
}

#[test]
fn a_fault_on_all_nodes_moves_the_primary_at_most_once() {
    for (fault, promotions) in [(Fault::Unplug, 1), (Fault::Stall(Stall::Streams), 2)] {
        with(3, |world| {
            wait(world, 10);
            inject_all(world, &[A, B, C], fault);
            wait(world, 120);
            assert!(world.promotions <= promotions, "{fault:?}: {}", world.promotions);
            assert!(problem(world, world.primary().unwrap()).contains("commits are blocked"));
        });
    }
}

#[test]
fn a_switchover_does_not_need_the_log_of_an_unreachable_primary() {
    with(3, |world| {
        wait(world, 5);
        world.inject(A, Fault::Unplug);
        world.inject(C, Fault::Ask(Request::Switchover));
        assert_outage_below(world, 12);
        assert_eq!(world.primary(), Some(C));
    });
}

#[test]
fn overload_and_short_interruptions_cause_no_failover() {
    with(3, |world| {
        inject_all(world, &[A, B, C], Fault::Stall(Stall::Overload));
        assert_outage_below(world, 120);
        inject_all(world, &[A, B, C], Fault::Heal);

        world.inject(A, Fault::Unplug);
        wait(world, 3);
        world.inject(A, Fault::Heal);
        wait(world, 10);
        assert_eq!(world.promotions, 1);
    });
}

#[test]
fn hung_storage_on_the_only_standby_is_bypassed() {
    with(2, |world| {
        world.inject(B, Fault::Stall(Stall::Storage));
        assert_outage_below(world, 10);
    });
}

#[test]
fn a_stuck_sender_is_disconnected() {
    with(2, |world| {
        world.inject(A, Fault::Stall(Stall::Senders));
        assert_outage_below(world, 10);
        world.settle().unwrap();
        assert_eq!(world.promotions, 1);
    });
}

#[test]
fn stalled_replay_is_reported_and_ends_with_a_restart() {
    with(3, |world| {
        world.inject(B, Fault::Stall(Stall::Replay(Replay::Inactive)));
        wait(world, 10);
        assert!(problem(world, B).contains("replay is stalled"));
        assert!(!world.report(B).unwrap().is_candidate);
        assert_eq!(Vec::from_iter(&world.record().unwrap().quorum.voters), ["c"]);

        wait(world, 15);
        assert!(world.report(B).unwrap().is_candidate);
    });
}

#[test]
fn an_election_does_not_wait_for_the_replay_of_another_standby() {
    with(3, |world| {
        wait(world, 3);
        world.inject(B, Fault::Stall(Stall::Replay(Replay::Inactive)));
        wait(world, 2);
        world.inject(A, Fault::PowerOff);
        wait(world, 8);
        assert_eq!(world.primary(), Some(C));
    });
}

#[test]
fn queries_on_all_standbys_yield_to_a_recovery() {
    for fault in [Fault::PowerOff, Fault::Crash] {
        with(3, |world| {
            inject_all(world, &[B, C], Fault::Stall(Stall::Replay(Replay::Held)));
            wait(world, 1);
            let held_at = world.report(B).unwrap().position;
            wait(world, 17);
            assert_eq!(world.report(B).unwrap().position, held_at);

            world.inject(A, fault);
            assert_outage_below(world, 15);
        });
    }
}

#[test]
fn a_standby_that_rejects_all_sessions_is_copied() {
    with(3, |world| {
        world.inject(B, Fault::Stall(Stall::Sessions));
        wait(world, 20);
        assert_eq!(world.repairs[0], (B, Repair::Copy));
    });
}

#[test]
fn a_primary_stays_if_the_standbys_are_first_to_accept_logins_again() {
    with(3, |world| {
        inject_all(world, &[A, B, C], Fault::Stall(Stall::Logins));
        wait(world, 10);
        inject_all(world, &[B, C], Fault::Heal);
        wait(world, 2);
        world.inject(A, Fault::Heal);
        wait(world, 10);
        assert_eq!((world.primary(), world.promotions), (Some(A), 1));
    });
}

#[test]
fn a_primary_that_rejects_connections_serves_its_clients_during_maintenance() {
    for is_repaired in [false, true] {
        with(3, |world| {
            wait(world, 5);
            world.is_in_maintenance = true;
            world.inject(A, Fault::Stall(Stall::Logins));
            assert_outage_below(world, 5);

            if is_repaired {
                world.inject(A, Fault::Heal);
                wait(world, 2);
            }
            world.is_in_maintenance = false;
            assert_outage_below(world, 8);
            assert_eq!(world.primary() == Some(A), is_repaired);
        });
    }
}

#[test]
fn a_server_that_answers_no_connection_is_killed_and_recovers_in_place() {
    with(3, |world| {
        world.inject(A, Fault::Stall(Stall::Postmaster));
        wait(world, 2);
        assert_eq!(wait(world, 12), 0);

        assert!(wait(world, 10) > 0);
        assert_eq!((world.primary(), world.promotions), (Some(A), 1));
    });
}

#[test]
fn a_silent_server_of_a_paused_database_is_not_killed() {
    with(3, |world| {
        world.set_hands_off(true);
        world.inject(A, Fault::Stall(Stall::Postmaster));
        wait(world, 2);
        assert_eq!(wait(world, 40), 0);

        world.set_hands_off(false);
        assert!(wait(world, 10) > 0);
    });
}

#[test]
fn a_pause_of_all_storage_ends_no_server() {
    with(3, |world| {
        inject_all(world, &[A, B, C], Fault::Stall(Stall::Storage));
        for _ in 0..60 {
            wait(world, 1);
            assert!([A, B, C].into_iter().all(|node| world.is_running(node)));
        }

        inject_all(world, &[A, B, C], Fault::Heal);
        assert!(wait(world, 10) > 0);
        assert_eq!(world.promotions, 1);
    });
}

#[test]
fn a_primary_that_was_cut_off_saves_its_log_before_the_rewind() {
    with(3, |world| {
        wait(world, 10);
        world.inject(A, Fault::Unplug);
        wait(world, 20);
        world.inject(A, Fault::Heal);
        world.settle().unwrap();
        assert!(world.saved_entries > 0);
    });
}
