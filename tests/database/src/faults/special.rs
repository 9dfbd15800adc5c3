//! Random runs with a pooler, and with delayed, never synchronous, never promoted and cascaded standbys.

use std::collections::BTreeMap;
use std::time::Duration;

use database_replication::Durability;
use membership_base::Rng;

use crate::World;

/// Runs a cluster with special members and a pooler through overlapping random faults, and heals it.
///
/// # Errors
/// If an invariant is violated, or a member does not return to its place by itself.
pub fn run_special(seed: u64, trace: bool) -> Result<World, String> {
    let mut rng = Rng::new(!seed);
    let nodes = 3 + rng.below(3) as usize;
    let ordinary = 2 + rng.below(nodes as u64 - 2) as usize;
    let copies = if ordinary > 2 && rng.chance(200) { 2 } else { 1 };
    let durability = if rng.chance(600) { Durability::Strict } else { Durability::Degrade };

    let mut world = World::new(seed, nodes, durability, copies);
    world.trace = trace;
    world.fences_lie = rng.chance(250);
    world.timeouts = [0, 0, 30, 200][rng.below(4) as usize];
    world.policy.has_poolers = true;
    world.pooler.is_busy = rng.chance(300);

    // A node that becomes special later has to leave the quorum.
    if rng.chance(500) {
        world.settle()?;
    }
    let parameters = draw_parameters(&world, ordinary, &mut rng);
    let parameters = Vec::from_iter(parameters.iter().map(|(name, value)| (*name, value.as_str())));
    world.set_members(&parameters)?;
    world.note(0, &format!("{nodes} nodes, {:?}, fences lie: {}", world.policy, world.fences_lie));
    if rng.chance(700) {
        world.settle()?;
    }

    // Long faults leave a paused pooler without a primary.
    let longest = Duration::from_secs(if rng.chance(300) { 90 } else { 8 });
    world.run_overlapping_faults(&mut rng, longest)?;
    world.settle()?;

    // After a long fault, commits may wait for the only voter to catch up.
    world.run_for(Duration::from_secs(20))?;
    world.run_until_calm()?;

    // A pause that no member ends violates its bound meanwhile.
    while world.is_pooler_paused() {
        world.run_for(Duration::from_secs(1))?;
    }
    Ok(world)
}

/// Gives each node after the `ordinary` ones one or two special properties.
fn draw_parameters(
    world: &World,
    ordinary: usize,
    rng: &mut Rng,
) -> BTreeMap<&'static str, String> {
    let mut parameters: BTreeMap<&str, String> = BTreeMap::new();
    for (at, host) in world.hosts.iter().enumerate().skip(ordinary) {
        let name = &host.name;
        let upstream = &world.hosts[rng.below(at as u64) as usize].name;
        let mut choices = vec![
            ("never_promote", name.clone()),
            ("never_synchronous", name.clone()),
            ("delay", format!("{name}:{}s", 1 + rng.below(20))),
            ("upstream", format!("{name}:{upstream}")),
        ];

        for _ in 0..=rng.below(2) {
            let (parameter, item) = choices.remove(rng.below(choices.len() as u64) as usize);
            let value = parameters.entry(parameter).or_default();
            value.push_str(&item);
            value.push(',');
        }
    }
    parameters
}
