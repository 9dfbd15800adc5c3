//! A replicated volume with a writing client, from its creation through random faults and procedures.
//!
//! The cluster, the procedures and their jobs are the real ones. [`drbd`] is a model, and so are the stock agents.

mod agents;
mod checks;
mod drbd;
mod machine;
mod operator;
mod splits;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use cib_store::Operation;
use cib_xml::Doc;
use crm_api::Request;
use crm_health::ClusterState;
use crm_node::Input;
use membership_base::{NodeId, Rng};

use self::agents::Handlers;
pub(super) use self::agents::{Call, is_own};
use self::drbd::Drbd;
use self::machine::Machine;
pub use self::splits::volume_splits;
use super::randomness::Luck;
use super::resources::{self, Workload};
use super::{Report, Scenario, What, World};

const VOLUME: &str = "data";
const DIRECTORY: &str = "/srv/data";
/// The id and the agent of the client.
const CLIENT: &str = "client";

const TICK_MS: u64 = 200;

fn address(node: NodeId) -> IpAddr {
    IpAddr::from([10, 0, 0, node.0 as u8])
}

struct Trial {
    world: World,
    rng: Rng,
    drbd: Drbd,
    machines: BTreeMap<NodeId, Machine>,
    handlers: BTreeMap<NodeId, Handlers>,
    /// The number of each host's power cuts that the model has seen.
    outages: BTreeMap<NodeId, u32>,
    is_link_cut: bool,
    uses_lvm: bool,
    /// The number of spare disks that have been put in.
    spares: u32,

    acknowledged: BTreeSet<u32>,
    /// The node and the time of the last acknowledged write.
    last_write: Option<(NodeId, u64)>,
    /// Since when the cluster has said something about the copies that is not true.
    wrong_since_ms: Option<u64>,
}

pub fn volumes(scenario: &Scenario) -> Report {
    let mut trial = Trial::new(scenario);
    trial.start();
    trial.create();
    for _ in 0..2 {
        trial.disturb();
    }
    if trial.rng.chance(150) {
        trial.lose_the_successor_of_a_move();
        trial.ban_the_successor_of_a_move();
    }

    if trial.rng.chance(200) {
        trial.delete();
    } else {
        trial.lose_the_primary();
    }
    trial.world.report()
}

impl Trial {
    fn new(scenario: &Scenario) -> Trial {
        // The first seed has the plainest network and quorum rules.
        let mut world = World::new(Scenario { seed: 1, ..scenario.clone() });
        world.rng = Luck::of(scenario.seed);
        world.calm = true;
        world.workload = Workload::with(&[]);
        world.volume_calls = Some(Vec::new());
        world.enable_readiness();

        let mut rng = Rng::new(scenario.seed ^ 0x766f_6c75_6d65);
        let mut drbd = Drbd::default();
        drbd.sync_ms = 1000 + rng.below(12_000);
        Trial {
            world,
            uses_lvm: rng.chance(600),
            rng,
            drbd,
            machines: BTreeMap::new(),
            handlers: BTreeMap::new(),
            outages: BTreeMap::new(),
            is_link_cut: false,
            spares: 0,
            acknowledged: BTreeSet::new(),
            last_write: None,
            wrong_since_ms: None,
        }
    }

    fn start(&mut self) {
        for node in self.nodes() {
            self.world.after(0, 100, What::Boot(node));
        }
        self.run_until(10_000, |trial| trial.nodes().into_iter().all(|node| trial.responds(node)));

        // Only the fence device is needed, and each other resource makes the run slower.
        let mut load = resources::load(self.world.workload, &self.world.names);
        if let Request::Cib { operation: Operation::Replace { xml, .. }, .. } = &mut load {
            let mut doc = Doc::parse(xml).expect("it is XML");
            for id in ["vip", "temp", "db", "web", "db-web"] {
                doc.detach(doc.root().find_id(id).expect("the workload has it").id());
            }
            *xml = doc.to_compact_xml();
        }
        self.ask(NodeId(1), load);
        self.run_for(1000);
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

    fn has_failed(&self) -> bool {
        self.world.checker.violation.is_some()
    }

    fn violate(&mut self, what: &str) {
        self.world.checker.require(false, || format!("volume: {what}"));
    }

    fn responds(&self, node: NodeId) -> bool {
        let daemon = self.world.hosts[&node].daemon.as_ref();
        self.world.paused(node).is_none()
            && daemon.is_some_and(|own| {
                own.view.quorate && own.node.is_synced() && own.node.dc().is_some()
            })
    }

    fn ask(&mut self, node: NodeId, request: Request) {
        if self.world.paused(node).is_none() && self.world.hosts[&node].daemon.is_some() {
            self.world.input(node, Input::Client { id: 0, who: super::operator(), request });
        }
    }

    fn write(&mut self, node: NodeId, operation: Operation) {
        self.ask(node, Request::Cib { operation, force: false });
    }

    /// A node that answers clients.
    fn member(&self) -> Option<NodeId> {
        self.nodes().into_iter().find(|node| self.responds(*node))
    }

    fn cib(&self) -> Option<&Doc> {
        Some(self.world.hosts[&self.member()?].daemon.as_ref()?.node.cib())
    }

    /// What the commands would see.
    fn state(&mut self) -> Option<ClusterState> {
        let node = self.member()?;
        let now = self.world.now;
        let mut facts = self.world.host(node).daemon.as_mut()?.node.facts(now);
        self.world.count_votes(node, &mut facts);
        Some(ClusterState::of(workloads_list::ALL, facts))
    }

    fn run_until(&mut self, limit_ms: u64, mut is_done: impl FnMut(&mut Trial) -> bool) -> bool {
        let end_ms = self.now_ms() + limit_ms;
        while self.now_ms() < end_ms && !self.has_failed() {
            if is_done(self) {
                return true;
            }
            self.run_for(5 * TICK_MS);
        }
        false
    }

    fn run_for(&mut self, time_ms: u64) {
        let end_ms = self.now_ms() + time_ms;
        while self.now_ms() < end_ms && !self.has_failed() {
            let tick_ms = (self.now_ms() / TICK_MS + 1) * TICK_MS;
            self.world.until(tick_ms);
            self.note_power_cuts();

            let notice_ms = 500 + self.rng.below(8000);
            let faults = &self.world.faults;
            let is_link_cut = self.is_link_cut;
            self.drbd.tick(tick_ms, TICK_MS, notice_ms, |one, other| {
                is_link_cut || faults.are_apart(one, other)
            });

            self.run_handlers();
            self.run_agents();
            self.let_client_write();
            if tick_ms.is_multiple_of(2000) {
                self.check_verdicts();
            }
        }
    }

    fn note_power_cuts(&mut self) {
        for node in self.nodes() {
            let outages = self.world.hosts[&node].outages;
            if self.outages.insert(node, outages).unwrap_or(0) == outages {
                continue;
            }

            self.interrupt_jobs(node);
            self.drbd.devices.remove(&node);
            self.handlers.remove(&node);
            let machine = self.machines.entry(node).or_default();
            machine.has_started_disk = false;
            machine.mount = None;
            machine.runs_client = false;
        }
    }
}
