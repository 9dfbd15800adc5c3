//! Checks invariant 25 with a systemd unit that has no configured timeout: its node is fenced for a stop only if
//! the unit cannot be shown to be gone, and the unit gets the time that it asks for.

use crm_executor::{Operation, Outcome, RunId, Status, code};
use crm_node::Input;
use membership_base::NodeId;

use super::bad_devices::cluster;
use super::scenario::modify;
use super::{Report, Scenario, What, World, ms};

/// The resource that is replaced by the unit.
const UNIT: &str = "temp";
/// Longer than any run.
const FOREVER_MS: u64 = 100_000_000;
/// Enough for a forced stop, a fence, an election and a plan.
const RECOVERY_MS: u64 = 45_000;

/// How the simulated unit behaves.
#[derive(Default)]
pub(super) struct Unit {
    /// What it declares for its start and its stop.
    limit_ms: u64,
    /// A kill does not undo its work, as with a oneshot unit.
    survives_kill: bool,
    kills: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    Slow,
    Endless,
    /// It is slow, but the operator has set a shorter timeout.
    CutShort,
    Unkillable,
}

/// Starts a slow unit, and has it leave its node in one of several ways.
pub fn slow_stops(scenario: &Scenario) -> Report {
    let stop =
        [Stop::Slow, Stop::Endless, Stop::CutShort, Stop::Unkillable][scenario.seed as usize % 4];
    let mut world = cluster(scenario, 3, &[]);
    let limit_ms = 40_000 + world.rng.below(80_000);
    world.unit = Unit { limit_ms, survives_kill: stop == Stop::Unkillable, kills: 0 };

    world.start_unit(stop);
    if world.checker.violation.is_none() {
        world.take_unit_away(stop);
    }
    world.report()
}

impl World {
    /// The first start is planned before any node has described the unit.
    fn start_unit(&mut self, stop: Stop) {
        self.step_of(&format!("on node1 remove {UNIT}"));
        self.spend(5000, 5000);

        let start_ms = self.slow_time_ms();
        self.durations.insert((UNIT.to_owned(), "start".to_owned()), ms(start_ms));
        let operation = match stop {
            Stop::CutShort => "<op id='short' name='stop' interval='0' timeout='10s'/>",
            _ => "",
        };
        let xml = format!(
            "<resources><primitive id='{UNIT}' class='systemd' type='slow'>\
             <operations>{operation}</operations></primitive></resources>"
        );
        self.ask_for(NodeId(1), modify("resources", xml));

        self.spend(start_ms + 3000, start_ms + 3000);
        self.require_claim(&format!("{UNIT} running"));
        self.durations.clear();
    }

    /// Longer than the default timeout, and within the unit's own.
    fn slow_time_ms(&mut self) -> u64 {
        22_000 + self.rng.below(self.unit.limit_ms - 23_000)
    }

    fn take_unit_away(&mut self, stop: Stop) {
        let stop_ms = match stop {
            Stop::Slow | Stop::CutShort => self.slow_time_ms(),
            Stop::Endless | Stop::Unkillable => FOREVER_MS,
        };
        self.durations.insert((UNIT.to_owned(), "stop".to_owned()), ms(stop_ms));

        let home = self.home(UNIT);
        let name = self.names[&home].clone();
        let is_deleted = self.rng.chance(300) && stop != Stop::CutShort;
        if is_deleted {
            self.step_of(&format!("on node1 remove {UNIT}"));
        } else if self.rng.chance(500) {
            self.step_of(&format!("on node1 node {name} standby=on"));
        } else {
            self.step_of(&format!("shut down {name}"));
        }

        // Another node, which may be the DC, leaves during the stop.
        self.spend(3000, 8000);
        self.durations.clear();
        if stop != Stop::Unkillable && self.rng.chance(300) {
            let other = if home == NodeId(1) { "node2" } else { "node1" };
            self.step_of(&format!("shut down {other}"));
            self.spend(8000, 8000);
            self.step_of(&format!("start daemon on {other}"));
        }
        let wait_ms = self.unit.limit_ms + RECOVERY_MS;
        self.spend(wait_ms, wait_ms);

        let kills = self.unit.kills;
        let fences = self.counts[2];
        let expected = (u32::from(stop != Stop::Slow), u64::from(stop == Stop::Unkillable));
        self.checker.require((kills, fences) == expected, || {
            format!("invariant 25: {kills} kills and {fences} fences for a stop that is {stop:?}")
        });
        self.require_claim(&format!("{UNIT} {}", if is_deleted { "stopped" } else { "running" }));
    }

    /// Does what the driver does only for units. Returns whether that was the whole operation.
    pub(super) fn run_unit(
        &mut self,
        (host, incarnation): (NodeId, u64),
        run: RunId,
        operation: &Operation,
    ) -> bool {
        let input = if operation.precedes_use_of_unit() {
            let limit_ms = self.unit.limit_ms;
            let text = format!(
                "<resource-agent><actions><action name='start' timeout='{limit_ms}ms'/>\
                 <action name='stop' timeout='{limit_ms}ms'/></actions></resource-agent>"
            );
            Input::Metadata { agent: operation.agent.clone(), text }
        } else if operation.is_forced_stop() {
            Input::AgentFinished { run, outcome: self.kill_unit(host) }
        } else {
            return false;
        };

        self.schedule(self.now, What::Finished { host, incarnation, input: Box::new(input) });
        operation.is_forced_stop()
    }

    fn kill_unit(&mut self, host: NodeId) -> Outcome {
        self.unit.kills += 1;
        if self.unit.survives_kill {
            return Outcome::broken(Status::Done, code::ERROR, "its work is not undone");
        }
        self.is_gone(host, UNIT);
        Outcome::done(code::OK)
    }
}
