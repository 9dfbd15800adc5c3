//! Scripts in which a BMC's quirk meets the fault that makes it dangerous. Random runs rarely combine them.

use std::time::Duration;

use crm_api::Request;
use crm_node::Input;
use membership_base::NodeId;

use super::bmc::Quirk;
use super::fault::Fault;
use super::host::TIME_LIMIT;
use super::resources::{Workload, move_to};
use super::{Network, Report, Scenario, World, ms, operator, option, scenario, votes};
use crate::check::Checker;

/// Plays one of the scripts, with random times. The seed chooses the script, and the script the number of nodes.
pub fn bad_devices(scenario: &Scenario) -> Report {
    let script = match scenario.seed % 5 {
        0 => known_false_reading,
        1 if (scenario.seed / 10).is_multiple_of(2) => new_false_reading,
        1 => split_after_false_reading,
        2 => split_of_two,
        3 => fence_during_a_check,
        _ => pulled_cord,
    };
    script(scenario).report()
}

/// Two nodes lose each other and their BMCs. Successive seeds take 5 to 90 s in steps of 5 s: with either agent, and
/// with a network that returns together with the BMCs, or later. One node keeps its power (invariant 14).
pub fn switch_outage(scenario: &Scenario) -> Report {
    const STEPS: u64 = 18;
    let outage_ms = (scenario.seed % STEPS + 1) * 5000;
    let round = scenario.seed / STEPS;
    let mut world =
        cluster(scenario, 2, &[if round.is_multiple_of(2) { "bmcs" } else { "stock-bmcs" }]);

    for node in [NodeId(1), NodeId(2)] {
        let power_off = world.rng.between(ms(500), ms(15_000));
        world.strike(&Fault::Bmc(node, Quirk::PowersOffAfter(power_off)));
        world.strike(&Fault::Bmc(node, Quirk::Unreachable(ms(outage_ms))));
    }
    let later_ms = if (round / 2).is_multiple_of(2) { 0 } else { 60_000 };
    world.isolate(NodeId(1), outage_ms, outage_ms + later_ms);
    world.spend(120_000, 120_000);

    let has_survivor = world.hosts.values().any(|host| host.outages == 0);
    world.checker.require(has_survivor, || {
        format!("invariant 14: both nodes were fenced after an outage of {outage_ms} ms")
    });
    world.require_well("after the outage");
    world.report()
}

/// The node that `vip` prefers is cut off for a little more than its grace period, and stops its resources. It returns
/// while the fence agent waits for its BMC. The services must not wait for the end of the recalled fence.
pub fn late_return(scenario: &Scenario) -> Report {
    const VIP: usize = 0;
    let workload = [either_agent(scenario), "shop", "net", "pg"];
    let mut world = cluster(scenario, scenario.nodes.max(3), &workload);
    let node = world.home("vip");
    world.operate(move_to(world.workload, VIP, node.0.into()).1);
    world.spend(5000, 10_000);

    if scenario.seed.is_multiple_of(2) {
        // This stop is still running when the node returns.
        world.durations.insert(("vip".to_owned(), "stop".to_owned()), ms(4000));
    }
    world.strike(&Fault::Bmc(node, Quirk::Unreachable(ms(30_000))));
    world.isolate(node, 7700, 10_000);
    world.spend(8000, 8000);
    for id in world.workload.once() {
        let runs = world.checker.active(id).len() == 1;
        world.checker.require(runs, || format!("{id} waits for the recalled fence of node {node}"));
    }

    world.spend(30_000, 30_000);
    world.require_fences(0);
    world.require_well("after the recalled fence");
    world.report()
}

/// A started cluster with plain quorum rules, whose devices have been verified.
pub(super) fn cluster(scenario: &Scenario, nodes: u32, workload: &[&str]) -> World {
    let mut world = World::new(Scenario { nodes, ..scenario.clone() });
    world.workload = Workload::with(workload);
    world.on_corosync = false;
    world.network =
        Network { tolerated: Duration::ZERO, grace_extension: TIME_LIMIT, ..world.network };
    world.rules = votes::rules(&world.names, 1);
    world.checker = Checker::new(world.rules.clone());

    world.boot_all();
    world.spend(10_000, 30_000);
    world.require_well("at the beginning");
    world
}

fn either_agent(scenario: &Scenario) -> &'static str {
    if (scenario.seed / 5).is_multiple_of(2) { "bmcs" } else { "stock-bmcs" }
}

/// A BMC keeps reading "off", and verification notices. Its node is not fenced through it, however long it is away.
fn known_false_reading(scenario: &Scenario) -> World {
    let mut world = cluster(scenario, 3, &[either_agent(scenario)]);
    let node = world.home("vip");
    world.strike(&Fault::Bmc(node, Quirk::PowersOffAfter(ms(8000))));
    world.strike(&Fault::Bmc(node, Quirk::AlwaysReadsOff));
    world.spend(90_000, 100_000);

    world.isolate(node, 500, 15_000);
    world.require_fences(0);
    world.strike(&Fault::LiveDevice(node));
    world.spend(60_000, 60_000);
    world.require_well("after the repair");
    world
}

/// A BMC begins to read "off" just before a short cut. No fence is confirmed for the running host.
fn new_false_reading(scenario: &Scenario) -> World {
    let mut world = cluster(scenario, 3, &[either_agent(scenario)]);
    let node = world.home("vip");
    let power_off = world.rng.between(ms(0), ms(10_000));
    world.strike(&Fault::Bmc(node, Quirk::PowersOffAfter(power_off)));
    world.strike(&Fault::Bmc(node, Quirk::ReadsOffUntilCommand));

    world.isolate(node, 1500, 2500);
    world.spend(60_000, 60_000);
    world.require_well("after the cut");
    world
}

/// Two nodes with slow BMCs and any delays are split. Exactly one survives (invariant 14).
fn split_of_two(scenario: &Scenario) -> World {
    let mut world = cluster(scenario, 2, &[either_agent(scenario)]);
    world.configure_delays();
    for node in [NodeId(1), NodeId(2)] {
        let power_off = world.rng.between(ms(0), ms(20_000));
        let reply = world.rng.between(ms(10), ms(800));
        world.strike(&Fault::Bmc(node, Quirk::PowersOffAfter(power_off)));
        world.strike(&Fault::Bmc(node, Quirk::RepliesAfter(reply)));
    }
    world.spend(5000, 10_000);

    world.require_survivor_of_split();
    world
}

/// The BMC of the node that fences first begins to read "off" just before a split.
fn split_after_false_reading(scenario: &Scenario) -> World {
    let mut world = cluster(scenario, 2, &["bmcs"]);

    // A power-off that followed the reading at once would leave node 1 the time to send its own.
    let slow = world.rng.between(ms(9000), ms(15_000));
    world.strike(&Fault::Bmc(NodeId(1), Quirk::PowersOffAfter(slow)));
    world.strike(&Fault::Bmc(NodeId(1), Quirk::ReadsOffUntilCommand));

    let within_margin = world.rng.between(ms(1000), ms(20_000));
    world.strike(&Fault::Bmc(NodeId(2), Quirk::PowersOffAfter(within_margin)));

    world.require_survivor_of_split();
    world
}

/// A node is fenced while verification has the only session of its BMC.
fn fence_during_a_check(scenario: &Scenario) -> World {
    let mut world = cluster(scenario, 3, &[either_agent(scenario)]);
    let node = NodeId(3);
    world.strike(&Fault::Bmc(node, Quirk::OneSession));
    world.strike(&Fault::Bmc(node, Quirk::RepliesAfter(ms(900))));
    for _ in 0..1000 {
        if world.hosts[&node].bmc.is_being_read() {
            break;
        }
        world.spend(100, 100);
    }
    let is_read = world.hosts[&node].bmc.is_being_read();
    world.checker.require(is_read, || "the BMC is never verified".to_owned());

    world.operate(Request::Fence {
        target: world.names[&node].clone(),
        action: "reboot".to_owned(),
        timeout_ms: 60_000,
        delay_ms: Some(0),
        tag: None,
    });
    world.spend(15_000, 15_000);
    world.require_fences(1);
    world.spend(30_000, 30_000);
    world.require_well("after the fence");
    world
}

/// A host and its BMC lose power. The watchdog's time is not added to that of the attempts on the BMC.
fn pulled_cord(scenario: &Scenario) -> World {
    let nodes = if (scenario.seed / 10).is_multiple_of(2) { 3 } else { 5 };
    let mut world = cluster(scenario, nodes, &[either_agent(scenario), "watchdogs"]);
    let node = world.home("vip");
    world.strike(&Fault::PullCord(node));

    // The agent's timeout is 60 s.
    world.spend(25_000, 25_000);
    let is_recovered = world.checker.active("vip").len() == 1;
    world.checker.require(is_recovered, || {
        format!("invariant 12: vip waits for the BMC of node {node}, which has no power")
    });

    world.spend(0, 60_000);
    world.strike(&Fault::PowerOn(vec![node]));
    world.spend(40_000, 40_000);
    world.require_well("after the power has returned");
    world
}

impl World {
    /// Runs for a random time.
    pub(super) fn spend(&mut self, low_ms: u64, high_ms: u64) {
        let time = self.rng.between(ms(low_ms), ms(high_ms));
        self.until((self.now + time).as_millis());
    }

    pub(super) fn isolate(&mut self, node: NodeId, low_ms: u64, high_ms: u64) {
        self.strike(&Fault::Partition(vec![vec![node]]));
        self.spend(low_ms, high_ms);
        self.strike(&Fault::Heal);
    }

    fn require_survivor_of_split(&mut self) {
        self.isolate(NodeId(1), 90_000, 90_000);
        let survivors = self.hosts.values().filter(|host| host.outages == 0).count();
        self.checker.require(survivors == 1, || {
            format!("invariant 14: {survivors} of two nodes have survived a split")
        });

        self.spend(30_000, 30_000);
        self.require_well("after the split");
    }

    pub(super) fn operate(&mut self, request: Request) {
        self.writes += 1;
        let id = self.writes;
        self.checker.asked(id, NodeId(1), self.now, None);
        self.input(NodeId(1), Input::Client { id, who: operator(), request });
    }

    /// Sets each of the ways to prefer a node with a probability of one half.
    fn configure_delays(&mut self) {
        let seconds = |world: &mut World| world.rng.below(4) * 5;
        let base = format!("node1:{}s;node2:{}s", seconds(self), seconds(self));
        let max = format!("{}s", seconds(self));
        let in_agent = seconds(self).to_string();
        for parameter in
            [("pcmk_delay_base", &*base), ("pcmk_delay_max", &max), ("delay", &in_agent)]
        {
            if self.rng.chance(500) {
                self.operate(scenario::parameter("fence", parameter));
            }
        }

        if self.rng.chance(500) {
            let delay = format!("{}s", seconds(self));
            self.operate(option("priority-fencing-delay", &delay));
            let important = if self.rng.chance(500) { "vip" } else { "web" };
            self.operate(scenario::meta(important, "priority", "10"));
        }
    }

    fn require_fences(&mut self, expected: u64) {
        let fences = self.counts[2];
        self.checker
            .require(fences == expected, || format!("{fences} fences instead of {expected}"));
    }

    pub(super) fn require_well(&mut self, when: &str) {
        let is_well = self.is_well();
        let places = self.places().join(", ");
        self.checker.require(is_well, || format!("not everything runs {when}: {places}"));
    }
}
