//! Random pairs of procedures, with failures of clients, daemons and the DC. Checks invariant 13.
//!
//! No client follows its procedure: each is gone once its order has been sent. The checks use what the simulated
//! agents have done, and not what the CIB says.

mod checks;
mod drills;
mod operator;
mod supervisors;
mod verdicts;

use std::collections::{BTreeMap, BTreeSet};

use cib_store::Operation;
use cib_xml::{Doc, Style};
use crm_api::Request;
use crm_node::Input;
use crm_procedures::Facts;
use membership_base::{NodeId, Rng};

use self::checks::Begun;
use self::operator::Task;
use self::supervisors::Server;
use super::randomness::Luck;
use super::resources::{self, Workload};
use super::{Fault, Report, Scenario, What, World, ms};

pub use self::drills::drills;
pub use self::verdicts::verdicts;

const TICK_MS: u64 = 100;
/// Longer than two procedures take if all their time limits expire.
const END_WITHIN_MS: u64 = 900_000;

/// What these runs share with the simulated agents.
#[derive(Default)]
pub(super) struct AgentHooks {
    /// How often each resource has gone from stopped to started on each node.
    pub(super) starts: BTreeMap<(String, NodeId), u32>,
    /// A resource that starts only on this node.
    pub(super) only_on: Option<(&'static str, NodeId)>,
    /// The node that bids for the promotion of `pg`.
    pub(super) bidder: Option<NodeId>,
    /// No server starts with the adopted data, so no instance of `pg` has a score.
    pub(super) has_unusable_data: bool,
    /// The nodes whose standby of `pg` runs, but does not replicate.
    pub(super) detached: BTreeSet<NodeId>,
}

struct Trial {
    world: World,
    rng: Rng,
    /// `net`, or the database `pg`.
    clone: &'static str,
    /// The XML of the database, if an adoption is to create it in place of `temp`.
    to_adopt: Option<String>,
    may_adopt: bool,
    /// A resource with a hold on all nodes, and its number of starts at that time.
    held: Option<(&'static str, u32)>,
    servers: BTreeMap<NodeId, Server>,
    /// Identifies the data of `pg`. Each restore that takes effect increases it.
    system: u32,
    /// The nodes that have returned their data to the former server.
    handed_back: BTreeSet<NodeId>,
    bid_until_ms: u64,
    /// The host whose reboot has been triggered.
    rebooting: Option<NodeId>,
    resumes: u32,
    ordered: Vec<Task>,
    begun: BTreeMap<String, Begun>,
    ended: BTreeSet<String>,
    has_had_fault: bool,
    has_cancelled: bool,
    down_since_ms: BTreeMap<&'static str, u64>,
}

enum Event {
    Order(Task),
    Cancel,
    Fault,
}

pub fn procedure_pairs(scenario: &Scenario) -> Report {
    let mut trial = Trial::new(scenario);
    trial.start();
    if trial.world.checker.violation.is_none() {
        trial.play();
        trial.finish();
    }
    trial.world.report()
}

impl World {
    /// What a node's daemon tells a client.
    pub(super) fn facts(&mut self, id: NodeId) -> Option<Facts> {
        let now = self.now;
        let mut facts = self.host(id).daemon.as_mut()?.node.facts_for_health(now);
        self.count_votes(id, &mut facts);
        Some(facts)
    }

    /// Adds what the daemon gets from its ring.
    pub(super) fn count_votes(&self, id: NodeId, facts: &mut Facts) {
        let Some(ring) = &self.hosts[&id].ring else { return };
        let status = ring.views.quorum().status();
        facts.tie_breaker = self.witness.tie_breaker;

        let present = self.names.iter().filter(|(_, name)| !facts.is_absent(name));
        let votes = |id: &NodeId| self.rules.votes.get(id).copied().unwrap_or(0);
        let members = present.map(|(id, name)| (*id, name.clone(), votes(id), String::new()));
        facts.membership = Some(crm_api::Membership {
            local: id,
            ring: facts.ring,
            quorate: facts.info.quorate,
            expected_votes: status.expected_votes,
            total_votes: status.total_votes,
            quorum: status.quorum,
            device: status.device,
            members: members.collect(),
            ..crm_api::Membership::default()
        });
    }
}

impl Trial {
    fn new(scenario: &Scenario) -> Trial {
        // The first seed has the plainest network and quorum rules.
        let mut world = World::new(Scenario { seed: 1, ..scenario.clone() });
        world.rng = Luck::of(scenario.seed);
        world.calm = true;

        let mut rng = Rng::new(scenario.seed ^ 0x7072_6f63_6564);
        let clone = if rng.chance(600) { "pg" } else { "net" };
        world.workload = Workload::with(&[clone]);
        Trial {
            world,
            rng,
            clone,
            to_adopt: None,
            may_adopt: true,
            held: None,
            servers: BTreeMap::new(),
            system: 1,
            handed_back: BTreeSet::new(),
            bid_until_ms: 0,
            rebooting: None,
            resumes: 0,
            ordered: Vec::new(),
            begun: BTreeMap::new(),
            ended: BTreeSet::new(),
            has_had_fault: false,
            has_cancelled: false,
            down_since_ms: BTreeMap::new(),
        }
    }

    fn now_ms(&self) -> u64 {
        self.world.now.as_millis()
    }

    fn nodes(&self) -> Vec<NodeId> {
        self.world.names.keys().copied().collect()
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.rng.below(all.len() as u64) as usize]
    }

    fn any_node(&mut self) -> NodeId {
        self.pick(&self.nodes())
    }

    /// Whether a node's daemon would answer a client that wants to change something.
    fn responds(&self, id: NodeId) -> bool {
        let daemon = self.world.hosts[&id].daemon.as_ref();
        self.world.paused(id).is_none()
            && daemon.is_some_and(|d| d.view.quorate && d.node.is_synced() && d.node.dc().is_some())
    }

    fn ask(&mut self, id: NodeId, request: Request) {
        if self.world.paused(id).is_none() {
            self.world.input(id, Input::Client { id: 0, who: super::operator(), request });
        }
    }

    fn write(&mut self, id: NodeId, operation: Operation) {
        self.ask(id, Request::Cib { operation, force: false });
    }

    fn facts(&mut self, id: NodeId) -> Option<Facts> {
        if !self.responds(id) {
            return None;
        }
        let now = self.world.now;
        let mut facts = self.world.host(id).daemon.as_mut()?.node.facts(now);
        self.world.count_votes(id, &mut facts);
        Some(facts)
    }

    fn start(&mut self) {
        self.start_cluster();
        self.set_conditions();
        self.run_for(300);
    }

    fn start_cluster(&mut self) {
        for id in self.nodes() {
            self.world.after(0, 100, What::Boot(id));
        }
        self.run_until(10_000, |trial| trial.nodes().into_iter().all(|id| trial.responds(id)));

        let mut load = resources::load(self.world.workload, &self.world.names);
        if let Request::Cib { operation: Operation::Replace { xml, .. }, .. } = &mut load {
            *xml = supervisors::as_database(xml).replace("interval=\"1s\"", "interval=\"10s\"");
            *xml = self.trim(xml);
        }
        self.ask(NodeId(1), load);

        let has_started = self.run_until(20_000, |trial| trial.defect().is_none());
        self.world.checker.require(has_started, || "the cluster did not start".to_owned());
    }

    /// Removes the resources that this run does not need, because each makes it slower.
    fn trim(&mut self, configuration: &str) -> String {
        let mut doc = Doc::parse(configuration).expect("it is XML");
        let mut unused = vec!["temp"];
        if self.clone == "pg" {
            if self.may_adopt && self.rng.chance(120) {
                self.to_adopt =
                    doc.root().find_id("pg-clone").map(|clone| clone.to_xml(Style::Compact));
                self.world.hooks.has_unusable_data = self.rng.chance(500);
                unused = vec!["pg-clone"];
            }
            unused.extend(["db", "web", "db-web"]);
        }

        for id in unused {
            doc.detach(doc.root().find_id(id).expect("the workload has it").id());
        }
        doc.to_compact_xml()
    }

    fn play(&mut self) {
        let first = if self.to_adopt.is_some() { Task::Adopt } else { self.draw_task() };
        let second = self.draw_task();
        let within_ms = self.pick(&[1, 500, 3000]);
        let mut events =
            vec![(0, Event::Order(first)), (self.rng.below(within_ms), Event::Order(second))];
        for (event, per_mille) in [(Event::Cancel, 250), (Event::Fault, 650)] {
            let within_ms = self.pick(&[300, 1500, 5000]);
            if self.rng.chance(per_mille) {
                events.push((self.rng.below(within_ms), event));
            }
        }
        events.sort_by_key(|(at_ms, _)| *at_ms);

        let began_ms = self.now_ms();
        for (at_ms, event) in events {
            self.run_for((began_ms + at_ms).saturating_sub(self.now_ms()));
            match event {
                Event::Order(task) => self.order(task),
                Event::Cancel => self.cancel(),
                Event::Fault => self.strike(),
            }
        }
    }

    fn strike(&mut self) {
        let dc = self.world.hosts.values().find_map(|host| host.daemon.as_ref()?.node.dc());
        let victim = match dc {
            Some(dc) if self.rng.chance(650) => dc,
            _ => self.any_node(),
        };
        let lasts_ms = self.rng.below(5000);
        let (fault, repair) = match self.rng.below(9) {
            0 | 1 => (Fault::PowerOff(vec![victim]), Fault::PowerOn(vec![victim])),
            2..=4 => (Fault::KillDaemon(victim), Fault::StartDaemon(victim)),
            5 => (Fault::Pause(victim, ms(lasts_ms)), Fault::Heal),
            6 | 7 => (Fault::Partition(vec![vec![victim]]), Fault::Heal),
            _ => (Fault::PowerOff(self.nodes()), Fault::PowerOn(self.nodes())),
        };

        self.has_had_fault = true;
        self.world.strike(&fault);
        self.run_for(lasts_ms);
        self.world.strike(&repair);
    }

    fn finish(&mut self) {
        self.run_for(500);
        let is_over = |trial: &Trial| trial.in_progress().is_some_and(|all| all.is_empty());
        self.run_until(END_WITHIN_MS, is_over);

        // A node that returns may bring a record that only it has stored.
        self.run_until(END_WITHIN_MS / 4, |trial| is_over(trial) && trial.defect().is_none());
        let left = self.in_progress();
        let has_ended = is_over(self);
        self.world.checker.require(has_ended, || format!("invariant 13: never ends: {left:?}"));
        if let Some(defect) = self.defect() {
            self.violate(&format!("in the end, {defect}"));
        }

        let has_run = !self.begun.is_empty() || self.is_hindered() || self.to_adopt.is_some();
        self.world.checker.require(has_run, || format!("none of {:?} has begun", self.ordered));
    }

    fn run_until(&mut self, limit_ms: u64, is_done: impl Fn(&Trial) -> bool) -> bool {
        let end_ms = self.now_ms() + limit_ms;
        while self.now_ms() < end_ms && self.world.checker.violation.is_none() {
            if is_done(self) {
                return true;
            }
            self.run_for(3 * TICK_MS);
        }
        false
    }

    fn run_for(&mut self, time_ms: u64) {
        let end_ms = self.now_ms() + time_ms;
        while self.now_ms() < end_ms && self.world.checker.violation.is_none() {
            let tick_ms = (self.now_ms() / TICK_MS + 1) * TICK_MS;
            self.world.until(tick_ms.min(end_ms));
            if tick_ms > end_ms {
                break;
            }

            self.check();
            self.supervise();
            self.world.advance_drill_clients();
            if tick_ms.is_multiple_of(500) {
                self.work_on_reboot();
                self.attend_to_paused();
            }
        }
    }
}
