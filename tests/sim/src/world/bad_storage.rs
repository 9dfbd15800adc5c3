//! Scripts in which a disk or a watchdog no longer does what it did at setup.

use common_disks::Condition;
use crm_api::Request;
use crm_fencer::Ready;
use membership_base::NodeId;

use super::bad_devices::cluster;
use super::fault::Fault;
use super::{Report, Scenario, World};

/// Plays one of the scripts, with random times.
pub fn bad_storage(scenario: &Scenario) -> Report {
    let script = match scenario.seed % 5 {
        0 => restart_before_unfencing,
        1 => fence_during_repair,
        2 => restart_in_split,
        3 => renumbering,
        _ => dead_watchdog,
    };
    script(scenario).report()
}

fn two_or_three(scenario: &Scenario) -> World {
    cluster(scenario, if (scenario.seed / 5).is_multiple_of(2) { 3 } else { 2 }, &["reservations"])
}

/// The array restarts while a path is down, and just before a node is unfenced. Nobody is locked out.
fn restart_before_unfencing(scenario: &Scenario) -> World {
    let mut world = two_or_three(scenario);
    world.strike(&Fault::ShutDown(NodeId(2)));
    world.spend(10_000, 15_000);

    world.array.down.insert((NodeId(1), 0));
    world.array.restart();
    world.strike(&Fault::StartDaemon(NodeId(2)));
    world.spend(30_000, 30_000);
    world.require_readiness(NodeId(1), Ready::Reduced);

    world.array.down.clear();
    world.spend(2000, 2000);
    world.require_sound_disk();
    world
}

/// A node is cut off between reading the disk and registering.
fn fence_during_repair(scenario: &Scenario) -> World {
    let mut world = two_or_three(scenario);
    let victim = NodeId(2);
    world.array.down.insert((victim, 0));
    world.array.restart();
    world.spend(15_000, 15_000);

    world.array.slow = Some(victim);
    world.array.down.clear();
    for _ in 0..100 {
        if !world.array.is_registering {
            world.spend(50, 50);
        }
    }
    world.checker.require(world.array.is_registering, || "the path is never registered".to_owned());

    world.strike(&Fault::Partition(vec![vec![victim]]));
    world.spend(50_000, 50_000);
    world.require_one_fenced();
    world.array.slow = None;
    world.recover();
    world
}

/// The array restarts around the fence, perhaps before its victim has noticed that.
fn restart_in_split(scenario: &Scenario) -> World {
    let mut world = two_or_three(scenario);
    world.strike(&Fault::Partition(vec![vec![NodeId(2)]]));
    world.spend(8500, 10_000);
    world.array.restart();
    world.spend(40_000, 40_000);

    let is_repaired = world.array.condition(NodeId(1)) == Condition::Sound;
    world
        .checker
        .require(is_repaired, || "the survivor has not reserved the disk again".to_owned());
    world.recover();
    world
}

/// The nodes get other positions. One reboots, and another one is fenced on an array that has just restarted.
fn renumbering(scenario: &Scenario) -> World {
    let mut world = cluster(scenario, 3, &["reservations"]);
    world.array.renumbered_by = 1 + world.rng.below(2);
    world.strike(&Fault::PowerOff(vec![NodeId(3)]));
    world.spend(0, 20_000);
    world.strike(&Fault::PowerOn(vec![NodeId(3)]));
    world.recover();

    world.strike(&Fault::Partition(vec![vec![NodeId(2)]]));
    world.spend(2000, 7000);
    world.array.restart();
    world.spend(30_000, 30_000);
    world.require_one_fenced();
    world.recover();
    world
}

/// A watchdog fails its drill. When its node's daemon is killed later, nothing counts the node as fenced.
fn dead_watchdog(scenario: &Scenario) -> World {
    let mut world = cluster(scenario, 3, &["watchdogs"]);
    let node = if (scenario.seed / 5).is_multiple_of(2) { NodeId(2) } else { NodeId(3) };
    let name = world.names[&node].clone();
    world.host(node).has_dead_watchdog = true;

    world.set_standby(&name, true);
    world.operate(Request::ExpireWatchdog { target: name.clone() });
    world.spend(10_000, 10_000);
    world.set_standby(&name, false);

    world.strike(&Fault::DeadDevice(node));
    world.strike(&Fault::KillDaemon(node));
    world.spend(60_000, 60_000);
    let has_resources =
        world.workload.once().any(|resource| world.checker.is_active(resource, node));
    world.checker.require(has_resources, || format!("{name} has run nothing"));
    world
}

impl World {
    fn set_standby(&mut self, node: &str, is_on: bool) {
        let Some(daemon) = &self.hosts[&NodeId(1)].daemon else { return };
        let operation = crm_procedures::edit::standby(daemon.node.cib(), node, is_on);
        self.operate(Request::Cib { operation, force: false });
        self.spend(15_000, 15_000);
    }

    fn recover(&mut self) {
        self.strike(&Fault::Heal);
        self.spend(70_000, 70_000);
        self.require_sound_disk();
    }

    /// It has also given up its resources.
    fn require_one_fenced(&mut self) {
        let fenced = &self.array.fenced;
        let runs_once = self.workload.once().all(|resource| matches!(&self.checker.active(resource)[..], [host] if !fenced.contains(host)));
        self.checker.require(fenced.len() == 1 && runs_once, || {
            format!("storage: no failover; fenced: {fenced:?}")
        });
    }

    fn require_sound_disk(&mut self) {
        self.require_well("on the repaired disk");
        for node in Vec::from_iter(self.names.keys().copied()) {
            let condition = self.array.condition(node);
            self.checker.require(condition == Condition::Sound, || {
                format!("storage: node {node} has {condition:?}")
            });
            self.require_readiness(node, Ready::Yes);
        }
    }

    fn require_readiness(&mut self, node: NodeId, expected: Ready) {
        let now = self.now;
        let daemon = self.host(NodeId(1)).daemon.as_mut();
        let all = daemon.map(|daemon| daemon.node.facts(now).fence_readiness).unwrap_or_default();
        let is_right =
            all.iter().any(|found| found.node == self.names[&node] && found.state == expected);
        self.checker.require(is_right, || {
            format!("invariant 15: node {node} is not {expected:?}: {all:?}")
        });
    }
}
