//! Checks invariant 8: a disturbance that is shorter than the token timeout has no consequences. By invariant 25,
//! neither has a short shortage on a host.

use std::time::Duration;

use membership_base::NodeId;

use super::fault::Fault;
use super::host::TIME_LIMIT;
use super::{Report, Scenario, World, ms, resources};

const DISTURBANCES: u32 = 8;

/// The time in which a started cluster comes to rest.
const STARTED_MS: u64 = 20_000;

/// Below the 5 s that the simulated monitors have.
const SHORTAGE_MAX_MS: u64 = 4000;
/// The time in which a move ends.
const SETTLED_MS: u64 = 30_000;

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

/// Hosts cannot fork for some seconds. At rest, no resource may be stopped. While an operator moves one, no
/// operation may fail. No node may be fenced in either case.
pub fn failing_forks(scenario: &Scenario) -> Report {
    let mut world = World::started(scenario);
    // An agent that takes its whole timeout leaves no time for a second attempt.
    world.calm = true;
    world.until(STARTED_MS);
    let nodes: Vec<NodeId> = world.names.keys().copied().collect();

    for round in 0..DISTURBANCES {
        let stops = world.stops;
        let length = world.rng.between(ms(1000), ms(SHORTAGE_MAX_MS));
        for node in &nodes {
            if world.rng.chance(700) {
                world.strike(&Fault::NoForks(*node, length));
            }
        }

        let is_at_rest = round < DISTURBANCES / 2;
        if !is_at_rest {
            let target = 1 + world.rng.below(nodes.len() as u64);
            let (_, request) = resources::move_to(world.workload, 0, target);
            world.ask_for(NodeId(1), request);
        }
        world.let_pass(length + ms(SETTLED_MS));

        let consequences = [
            ("a resource was stopped", is_at_rest && world.stops > stops),
            ("an operation has failed", world.has_recorded_failure()),
            ("a node was fenced", world.counts[2] > 0),
            ("the cluster has not recovered", !world.is_well()),
        ];
        for (consequence, has_happened) in consequences {
            world.checker.require(!has_happened, || {
                format!("invariant 25: {consequence} after forks have failed for {length:?}")
            });
        }
    }
    world.report()
}

impl World {
    fn has_recorded_failure(&self) -> bool {
        let daemons = self.hosts.values().filter_map(|host| host.daemon.as_ref());
        let elements = daemons.flat_map(|daemon| daemon.node.cib().root().descendants());
        elements
            .filter_map(|element| element.attr("name"))
            .any(|name| name.starts_with("fail-count-"))
    }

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
