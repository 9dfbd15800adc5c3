//! Random runs with restores, which faults and cancellations interrupt at any point.

use std::time::Duration;

use database_replication::{Durability, Outcome, Request};
use membership_base::Rng;

use crate::{Fault, World};

const ROUNDS: usize = 4;
const STEP: Duration = Duration::from_millis(50);
/// A procedure that has seen no outcome by then is cancelled.
const PROCEDURE_TIME: Duration = Duration::from_secs(30);

const DRAWN: [Fault; 8] = [
    Fault::PowerOff,
    Fault::PowerOff,
    Fault::KillAgent,
    Fault::KillAgent,
    Fault::Crash,
    Fault::Isolate,
    Fault::DaemonDown,
    Fault::Ask(Request::Discard),
];

/// Runs a cluster through several restores with random faults.
///
/// # Errors
/// If an invariant is violated, an outcome is false, or full redundancy does not return by itself.
pub fn run_restores(seed: u64, trace: bool) -> Result<World, String> {
    let mut rng = Rng::new(!seed);
    let nodes = [2, 3, 3, 3, 4][rng.below(5) as usize];
    let mut world = World::new(seed, nodes, Durability::default_for(nodes), 1);
    world.trace = trace;
    world.timeouts = [0, 30, 200, 500][rng.below(4) as usize];
    world.policy.has_poolers = rng.chance(300);
    world.settle()?;

    for _ in 0..ROUNDS {
        world.back_up();
        if rng.chance(500) {
            world.inject(rng.below(nodes as u64) as usize, Fault::Ask(Request::Switchover));
        }
        world.run_for(rng.between(Duration::ZERO, Duration::from_secs(4)))?;

        // An impatient operator orders the next restore while the last one is being undone.
        let mut at = rng.below(nodes as u64) as usize;
        world.run_restore_procedure(at, &mut rng)?;
        if rng.chance(400) {
            if rng.chance(300) {
                at = rng.below(nodes as u64) as usize;
            }
            world.run_restore_procedure(at, &mut rng)?;
        }

        world.heal_all();
        world.run_until_calm()?;
        world.settle()?;
        world.check_one_database()?;
    }
    Ok(world)
}

impl World {
    /// Bars promotion, orders the restore, and lifts the bar after an outcome or a cancellation.
    fn run_restore_procedure(&mut self, at: usize, rng: &mut Rng) -> Result<(), String> {
        let fault_rate = [0, 10, 50][rng.below(3) as usize];
        let cancel_rate = [0, 10, 50][rng.below(3) as usize];
        let deadline = self.now + PROCEDURE_TIME;
        let mut heals = Vec::new();
        let mut order = None;

        self.bar_promotion(true);
        while self.now < deadline && !rng.chance(cancel_rate) {
            self.run_for(STEP)?;
            self.heal_due(&mut heals);

            match order {
                None if self.promoted.is_none() => order = Some(self.order_restore(at)),
                Some(id) if self.has_restore_ended(at, id) => break,
                _ => {}
            }
            if rng.chance(fault_rate) {
                let other = rng.below(self.hosts.len() as u64) as usize;
                let victim = if rng.chance(600) { at } else { other };
                self.inject(victim, DRAWN[rng.below(DRAWN.len() as u64) as usize]);
                heals.push((self.now + rng.between(Duration::ZERO, 60 * STEP), victim));
            }
        }

        // The request may be lost with the DC.
        if rng.chance(700) {
            self.inject(at, Fault::Ask(Request::CancelRestore));
        }
        self.bar_promotion(false);
        self.run_for(rng.between(Duration::ZERO, 10 * STEP))
    }

    fn has_restore_ended(&self, at: usize, id: u64) -> bool {
        self.restore_outcome(at, id).is_some_and(|outcome| *outcome != Outcome::Running)
    }

    fn check_one_database(&self) -> Result<(), String> {
        let system = self.record.as_ref().map(|record| &record.system);
        for host in &self.hosts {
            if host.staged.is_some() || host.disk.as_ref().map(|disk| &disk.system) != system {
                return Err(format!("{} does not end with the recorded database", host.name));
            }
        }
        Ok(())
    }
}
