//! Checks invariant 8: a disturbance that is shorter than the token timeout has no consequences.

use std::time::Duration;

use membership_base::NodeId;

use super::fault::Fault;
use super::host::TIME_LIMIT;
use super::{Report, Scenario, World, ms};

const DISTURBANCES: u32 = 8;

/// The time in which a started cluster comes to rest.
const STARTED_MS: u64 = 20_000;

/// A series of cuts, one-way faults and pauses, each shorter than the token timeout. No resource may be
/// stopped, and no node may be fenced or reset.
pub fn short_disturbances(scenario: &Scenario) -> Report {
    let mut world = World::started(scenario);
    world.until(STARTED_MS);
    let stops = world.stops;

    for _ in 0..DISTURBANCES {
        let longest = TIME_LIMIT - ms(1);
        let length =
            if world.rng.chance(300) { longest } else { world.rng.between(ms(200), longest) };
        let fault = world.draw_disturbance(length);
        world.strike(&fault);
        world.let_pass(length);
        world.faults.deaf = None;
        world.strike(&Fault::Heal);
        // The shortest calm in which any absence decays.
        world.let_pass(2 * length + ms(1000));

        let consequences = [
            ("a resource was stopped", world.stops > stops),
            ("a node was fenced", world.counts[2] > 0),
            ("a host was reset", world.hosts.values().any(|host| host.outages > 0)),
        ];
        for (consequence, has_happened) in consequences {
            world.checker.require(!has_happened, || {
                format!("invariant 8: {consequence} after '{fault}' for {length:?}")
            });
        }
    }

    world.let_pass(ms(10_000));
    let is_undisturbed = world.is_well() && world.stops == stops;
    world
        .checker
        .require(is_undisturbed, || "invariant 8: the cluster has not recovered".to_owned());
    world.report()
}

impl World {
    fn let_pass(&mut self, time: Duration) {
        self.until((self.now + time).as_millis());
    }

    fn draw_disturbance(&mut self, length: Duration) -> Fault {
        let all: Vec<NodeId> = self.names.keys().copied().collect();
        let index = usize::try_from(self.rng.below(all.len() as u64)).unwrap_or(0);
        let node = all[index];
        let next = all[(index + 1) % all.len()];
        match self.rng.below(6) {
            0 => Fault::Partition(all.iter().map(|node| vec![*node]).collect()),
            1 => Fault::Partition(vec![all[..=index].to_vec()]),
            2 => Fault::Partition(vec![vec![node]]),
            3 => Fault::Deaf(node),
            4 => Fault::Unheard { by: next, from: node, link: None },
            _ => Fault::Pause(node, length),
        }
    }
}
