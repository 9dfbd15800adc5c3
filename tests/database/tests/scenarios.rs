//! Failures whose outcome depends on the decisions only.

#![allow(clippy::unwrap_used)]

use std::time::Duration;

use database_replication::{Durability, Repair, Replay, Request, State};
use tests_database::{Damage, Fault, Stall, World};

pub(crate) const A: usize = 0;
pub(crate) const B: usize = 1;
pub(crate) const C: usize = 2;

/// Runs a scenario with several seeds, beginning with `A` as the primary.
pub(crate) fn with(nodes: usize, scenario: impl Fn(&mut World)) {
    for seed in 0..20 {
        let mut world = World::new(seed, nodes, Durability::default_for(nodes), 1);
        world.settle().unwrap();
        assert_eq!(world.primary(), Some(A));
        world.repairs.clear();
        scenario(&mut world);
        (0..nodes).for_each(|node| world.inject(node, Fault::Heal));
        world.settle().unwrap();
    }
}

/// Returns the number of commits in that time.
pub(crate) fn wait(world: &mut World, seconds: u64) -> usize {
    let before = world.commits();
    world.run_for(Duration::from_secs(seconds)).unwrap();
    world.commits() - before
}

pub(crate) fn problem(world: &World, node: usize) -> String {
    world.report(node).unwrap().problem.clone().unwrap_or_default()
}

#[test]
fn an_isolated_primary_acknowledges_nothing_and_is_replaced() {
    with(3, |world| {
        world.inject(A, Fault::Isolate);
        wait(world, 10);
        assert!(world.primary().is_some_and(|node| node != A) && wait(world, 2) > 0);
    });
}

#[test]
fn the_loss_of_one_standby_stalls_nothing() {
    with(3, |world| {
        world.inject(B, Fault::PowerOff);
        assert!((0..5).all(|_| wait(world, 1) > 0));
        assert_eq!(Vec::from_iter(&world.record().unwrap().quorum.voters), ["c"]);
    });
}

#[test]
fn a_single_node_records_that_it_is_alone_before_it_commits() {
    with(2, |world| {
        world.inject(B, Fault::PowerOff);
        while world.record().unwrap().quorum.copies > 0 {
            let before = world.commits();
            world.run_for(Duration::from_millis(1)).unwrap();
            assert!(world.commits() == before || world.record().unwrap().quorum.copies == 0);
        }
        assert!(wait(world, 2) > 0);
    });
}

#[test]
fn nobody_is_promoted_without_the_primary_and_the_current_standby() {
    with(3, |world| {
        world.inject(C, Fault::Unplug);
        wait(world, 5);
        [A, B].into_iter().for_each(|node| world.inject(node, Fault::Standby));
        world.inject(C, Fault::Heal);
        wait(world, 20);
        assert_eq!(world.primary(), None);
        assert!(problem(world, C).contains("only on a or b"), "{}", problem(world, C));
    });
}

#[test]
fn a_standby_that_is_down_is_started_before_the_election() {
    with(3, |world| {
        world.inject(B, Fault::Crash);
        world.inject(A, Fault::PowerOff);
        wait(world, 15);
        assert!(world.primary().is_some() && wait(world, 2) > 0);
    });
}

#[test]
fn a_standby_that_does_not_stream_is_reported_and_not_a_candidate() {
    with(3, |world| {
        world.inject(C, Fault::Unplug);
        wait(world, 8);
        assert!(
            problem(world, C).contains("not streaming") && !world.report(C).unwrap().is_candidate
        );
    });
}

#[test]
fn a_switchover_goes_to_the_requested_node() {
    with(3, |world| {
        world.inject(C, Fault::Ask(Request::Switchover));
        wait(world, 10);
        assert_eq!(world.primary(), Some(C));
    });
}

#[test]
fn a_node_without_room_is_not_promoted() {
    with(3, |world| {
        world.inject(B, Fault::FillDisk);
        wait(world, 2);
        world.inject(A, Fault::PowerOff);
        wait(world, 10);
        assert_eq!(world.primary(), Some(C));
    });
}

#[test]
fn a_primary_that_keeps_crashing_fails_over() {
    with(3, |world| {
        let timeline = world.record().unwrap().timeline;
        for _ in 0..3 {
            assert_eq!(world.record().unwrap().timeline, timeline);
            world.inject(A, Fault::Crash);
            wait(world, 4);
        }
        wait(world, 5);
        assert!(world.record().unwrap().timeline > timeline);
    });
}

#[test]
fn foreign_data_stays_until_an_operator_rebuilds_it() {
    with(3, |world| {
        world.inject(B, Fault::Replace);
        wait(world, 30);
        assert_eq!((world.report(B).unwrap().state, &world.repairs[..]), (State::Waiting, &[][..]));
        assert!(problem(world, B).contains("does not belong"));
        world.inject(B, Fault::Ask(Request::Rebuild));
        wait(world, 2);
        assert_eq!(world.repairs[0], (B, Repair::Copy));
    });
}

#[test]
fn an_accepted_loss_promotes_a_stale_standby() {
    with(2, |world| {
        world.inject(B, Fault::Unplug);
        wait(world, 5);
        world.inject(A, Fault::PowerOff);
        wait(world, 10);
        assert_eq!(world.primary(), None);
        world.inject(B, Fault::Ask(Request::AcceptDataLoss));
        wait(world, 5);
        assert_eq!(world.primary(), Some(B));
    });
}

pub(crate) fn inject_all(world: &mut World, nodes: &[usize], fault: Fault) {
    for node in nodes {
        world.inject(*node, fault);
    }
}

/// Whether a condition becomes true within ten seconds.
fn happens(world: &mut World, condition: impl Fn(&World) -> bool) -> bool {
    for _ in 0..200 {
        world.run_for(Duration::from_millis(50)).unwrap();
        if condition(world) {
            return true;
        }
    }
    false
}

#[test]
fn a_primary_that_is_killed_during_a_restart_only_resumes_with_all_its_log() {
    for lost_entries in [0, 20] {
        with(3, |world| {
            wait(world, 5);
            world.inject(A, Fault::Ask(Request::Restart));
            assert!(happens(world, |world| !world.is_writable(A)));
            world.inject(A, Fault::Crash);
            world.inject(A, Fault::Forget(Damage::LogTail(lost_entries)));

            let has_resumed = happens(world, |world| world.is_writable(A));
            assert_eq!(has_resumed, lost_entries == 0);
        });
    }
}

#[test]
fn a_crashed_primary_that_lost_log_fails_over_and_is_copied() {
    with(3, |world| {
        wait(world, 5);
        world.inject(A, Fault::Crash);
        world.inject(A, Fault::Forget(Damage::LogTail(20)));
        wait(world, 15);

        assert!(world.primary().is_some_and(|node| node != A));
        assert_eq!(world.repairs[0], (A, Repair::Copy));
    });
}

#[test]
fn a_lone_primary_that_lost_log_waits_for_an_operator() {
    with(2, |world| {
        world.inject(B, Fault::PowerOff);
        wait(world, 10);
        world.inject(A, Fault::Crash);
        world.inject(A, Fault::Forget(Damage::LogTail(20)));

        assert_eq!(wait(world, 20), 0);
        assert!(problem(world, A).contains("a lost data"), "{}", problem(world, A));

        world.inject(A, Fault::Ask(Request::AcceptDataLoss));
        assert!(wait(world, 10) > 0);
    });
}

#[test]
fn a_reverted_standby_is_exposed_by_the_other_one() {
    with(3, |world| {
        world.inject(B, Fault::Snapshot);
        wait(world, 5);
        inject_all(world, &[A, B, C], Fault::PowerOff);
        world.inject(B, Fault::Forget(Damage::RevertAll));
        inject_all(world, &[B, C], Fault::Heal);

        assert_eq!(wait(world, 60), 0);
        assert!(problem(world, C).contains("only on a;"), "{}", problem(world, C));
    });
}

#[test]
fn a_reverted_primary_waits_for_the_other_copy_and_names_it() {
    for damage in [Damage::RevertVolume, Damage::RevertAll] {
        with(3, |world| {
            world.inject(A, Fault::Snapshot);
            world.inject(C, Fault::Standby);
            wait(world, 5);
            inject_all(world, &[A, B], Fault::PowerOff);
            world.inject(A, Fault::Forget(damage));
            inject_all(world, &[A, C], Fault::Heal);

            assert_eq!(wait(world, 60), 0);
            assert!(problem(world, C).contains("only on b;"), "{}", problem(world, C));

            world.inject(B, Fault::Heal);
            assert!(wait(world, 30) > 0);
        });
    }
}

#[test]
fn a_wiped_voter_neither_vouches_nor_blocks_a_restored_record() {
    with(3, |world| {
        world.inject(C, Fault::Snapshot);
        world.inject(C, Fault::PowerOff);
        wait(world, 5);
        inject_all(world, &[A, B], Fault::PowerOff);
        world.inject(B, Fault::Forget(Damage::WipeAll));
        world.inject(C, Fault::Forget(Damage::RevertRecord));

        inject_all(world, &[B, C], Fault::Heal);
        assert_eq!(wait(world, 60), 0);

        world.inject(A, Fault::Heal);
        assert!(wait(world, 30) > 0);
    });
}

#[test]
fn a_busy_primary_delays_a_rewind_without_causing_a_copy() {
    with(3, |world| {
        world.inject(A, Fault::Unplug);
        wait(world, 1);
        world.inject(A, Fault::PowerOff);
        inject_all(world, &[B, C], Fault::Busy);
        wait(world, 10);
        world.inject(A, Fault::Heal);
        wait(world, 120);

        assert!(world.repairs.len() > 3);
        assert!(world.repairs.iter().all(|repair| *repair == (A, Repair::Rewind)));
        assert!(problem(world, A).contains("no free connection"), "{}", problem(world, A));
    });
}

#[test]
fn an_adoption_without_data_creates_nothing() {
    let mut world = World::new(0, 2, Durability::Degrade, 1);
    world.adopt();
    wait(&mut world, 60);

    assert_eq!(world.report(A).unwrap().system, None);
    assert!(problem(&world, A).contains("no node has its data"));
}

#[test]
fn a_database_without_data_waits_for_a_new_order() {
    let mut world = World::new(0, 3, Durability::Strict, 1);
    world.adopt();
    wait(&mut world, 60);
    for node in [A, B, C] {
        assert!(world.report(node).unwrap().awaits_data);
        assert!(problem(&world, node).contains("systole database restore db"));
    }

    world.configure(|policy| policy.adopts = false);
    world.settle().unwrap();
    assert_eq!(world.primary(), Some(A));
    assert!(!world.report(B).unwrap().awaits_data);
}

#[test]
fn a_paused_standby_is_not_replaced_when_its_stream_breaks() {
    with(3, |world| {
        world.inject(C, Fault::Stall(Stall::Replay(Replay::Held)));
        wait(world, 10);
        world.inject(C, Fault::Unplug);
        world.inject(A, Fault::Recycle);
        wait(world, 60);
        assert!(!world.repairs.iter().any(|(node, _)| *node == C));
        world.inject(C, Fault::Crash);
    });
}

#[test]
fn a_delayed_standby_without_the_next_log_waits_for_an_order() {
    with(3, |world| {
        world.set_members(&[("delay", "c:2s")]).unwrap();
        world.inject(C, Fault::Unplug);
        wait(world, 10);
        world.inject(A, Fault::Recycle);
        world.inject(C, Fault::Heal);
        wait(world, 60);
        assert!(!world.repairs.iter().any(|(node, _)| *node == C));
        assert!(problem(world, C).contains("systole database rebuild db --node c"));
    });
}

#[test]
fn a_rewound_node_whose_log_was_recycled_is_copied() {
    with(2, |world| {
        world.inject(B, Fault::Unplug);
        wait(world, 1);
        world.inject(A, Fault::PowerOff);
        world.inject(B, Fault::Heal);
        wait(world, 20);
        world.inject(B, Fault::Recycle);
        world.inject(A, Fault::Heal);
        world.settle().unwrap();
        assert_eq!(world.repairs.last(), Some(&(A, Repair::Copy)));
    });
}
