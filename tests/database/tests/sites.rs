//! A database in two sites of two nodes each.

#![allow(clippy::unwrap_used)]

use database_replication::Durability;
use tests_database::{Fault, World};

use crate::scenarios::{inject_all, wait};

fn with_two_sites(copies: u32, scenario: impl Fn(&mut World)) {
    for seed in 0..10 {
        let mut world = World::new(seed, 4, Durability::default_for(4), copies);
        world.second_site = Some(2);
        world.settle().unwrap();
        scenario(&mut world);

        inject_all(&mut world, &[0, 1, 2, 3], Fault::Heal);
        world.settle().unwrap();
    }
}

fn voters(world: &World) -> String {
    world.record().unwrap().quorum.voters.iter().map(String::as_str).collect()
}

#[test]
fn the_other_site_takes_over_from_the_primarys() {
    with_two_sites(1, |world| {
        assert_eq!(voters(world), "cd");
        inject_all(world, &[0, 1], Fault::PowerOff);
        wait(world, 20);
        assert!(world.primary().is_some_and(|node| node >= 2) && wait(world, 2) > 0);
    });
}

#[test]
fn the_neighbour_votes_only_while_the_other_site_does_not_stream() {
    for fault in [Fault::PowerOff, Fault::Unplug] {
        with_two_sites(1, |world| {
            inject_all(world, &[2, 3], fault);
            wait(world, 15);
            assert!(voters(world) == "b" && wait(world, 2) > 0);

            inject_all(world, &[2], Fault::Heal);
            wait(world, 40);
            assert_eq!(voters(world), "c");
        });
    }
}

#[test]
fn with_two_copies_the_neighbour_fills_in_for_one_distant_standby() {
    with_two_sites(2, |world| {
        world.inject(3, Fault::PowerOff);
        wait(world, 15);
        assert_eq!((&*voters(world), world.record().unwrap().quorum.copies), ("bc", 2));
    });
}
