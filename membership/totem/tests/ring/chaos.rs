//! Random faults, after which the ring must recover.

use std::time::Duration;

use membership_base::{NodeId, Rng, Versions};
use membership_totem::{Guarantee, Input};

use crate::world::{Attacker, Entry, World, ms};
use crate::{ids, seeds};

/// After a period of random faults the ring must recover.
fn chaos(seed: u64, count: u32) {
    disturb(World::new(seed, count), seed, count);
}

fn disturb(mut world: World, seed: u64, count: u32) -> World {
    let mut rng = Rng::new(seed ^ 0x5eed);
    let all = ids(1..=count);
    if rng.chance(300) {
        world.links = 2;
    }
    world.start_all();
    world.loss_per_mille = rng.below(4) * 70;
    world.delay = (ms(0), Duration::from_micros(100 + rng.below(20_000)));
    for step in 0..rng.below(120) {
        let id = NodeId(1 + rng.below(u64::from(count)) as u32);
        // Members need not agree on this setting.
        if seed % 3 == 2 {
            world.input(id, Input::ToleratePauses(step % 8 != 7));
        }
        match rng.below(100) {
            0..=64 => {
                let guarantee = if rng.chance(400) { Guarantee::Safe } else { Guarantee::Agreed };
                let size = if rng.chance(100) { 40_000 } else { rng.below(400) as usize };
                for _ in 0..rng.below(20) {
                    world.submit(id, guarantee, size);
                }
            }
            65..=69 => {
                let cut = rng.below(u64::from(count)) as usize;
                world.partition(&all[..cut], &all[cut..]);
            }
            70..=73 => {
                let other = NodeId(1 + rng.below(u64::from(count)) as u32);
                world.cut.insert((id, other, 0));
            }
            74..=83 => world.cut.clear(),
            84..=87 => world.crash(id),
            88..=94 if !world.is_up(id) => world.start(id),
            95..=97 => world.pause(id, ms(rng.below(1200))),
            98 if world.is_up(id) => world.leave(id),
            99 => world.loss_per_mille = rng.below(4) * 70,
            _ => {}
        }
        let longest = if rng.chance(700) { 8_000 } else { 700_000 };
        world.run_for(Duration::from_micros(rng.below(longest)));
    }
    world.cut.clear();
    if let Some(attacker) = &mut world.attacker {
        attacker.per_mille = 0;
    }
    world.loss_per_mille = 0;
    world.delay = (Duration::from_micros(50), Duration::from_micros(150));
    for id in &all {
        if !world.is_up(*id) {
            world.start(*id);
        }
    }
    let whole = world.run_until(ms(15_000), |w| w.is_one_ring(&all));
    assert!(whole, "seed {seed}: one ring in the end");
    world.run_for(ms(2000));
    assert!(world.is_one_ring(&all), "seed {seed}: and it stays");
    world.check();
    world.check_own_delivered();
    let newest = world.log(NodeId(1)).iter().filter(|(_, e)| matches!(e, Entry::View(_))).count();
    assert!(newest > 0);
    world
}

/// An on-path attacker without the key cannot make two members deliver different messages.
#[test]
fn chaos_with_an_attacker_on_the_path() {
    let mut rejected = 0;
    for seed in seeds() {
        for count in [3, 5] {
            let mut world = World::new(seed, count);
            world.encrypted = true;
            world.attacker =
                Some(Attacker { per_mille: 100 + seed % 5 * 100, ..Attacker::default() });
            let world = disturb(world, seed, count);
            rejected += world.rejected;
            assert_eq!(world.diverged, 0, "seed {seed}: no two orders");
        }
    }
    assert!(rejected > 0, "the attacker was at work");
}

#[test]
fn chaos_of_two() {
    seeds().for_each(|seed| chaos(seed, 2));
}

#[test]
fn chaos_of_three() {
    seeds().for_each(|seed| chaos(seed, 3));
}

#[test]
fn chaos_of_five() {
    seeds().for_each(|seed| chaos(seed, 5));
}

#[test]
fn chaos_of_nine() {
    seeds().for_each(|seed| chaos(seed, 9));
}

#[test]
fn chaos_of_two_releases() {
    for seed in seeds() {
        let mut world = World::new(seed, 5);
        world.tune = |s| s.versions = Versions::new(1 + s.me.0 as u8 % 2, 2 + s.me.0 as u8 % 2);
        disturb(world, seed, 5);
    }
}
