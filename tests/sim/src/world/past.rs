//! A cluster with a past: one long sequence of faults and routine work. Checks invariants 15 to 17.
//!
//! Events follow each other without waiting for a recovery, and broken hardware stays broken. Now and then, and in the
//! end, an [`operator`] repairs the hardware that is not [destroyed](disasters), and otherwise does only what the
//! health says.

mod defects;
mod disasters;
mod events;
mod forecasts;
mod operator;
mod preferences;
mod sites;
mod splits;
mod views;

use std::collections::BTreeMap;
use std::time::Duration;

use cib_store::Operation;
use cib_xml::Doc;
use crm_api::Request;
use crm_health::ClusterState;
use crm_health::serving::serving;
use crm_health::status::Status;
use crm_node::Input;
use crm_service::{Code, Severity};
use membership_base::{NodeId, Rng};

pub use self::forecasts::{Tally, forecasts};
pub use self::preferences::preferences;
pub use self::sites::sites;
pub use self::splits::splits;
use super::host::TIME_LIMIT;
use super::resources::{self, Workload};
use super::{Network, Report, Scenario, What, World, recorded, votes};
use crate::check::Checker;

/// A history has so many periods of so many events, each followed by the operator's work.
const PERIODS: usize = 2;
const EVENTS: usize = 25;
/// The services whose verdicts are compared with the truth.
const SERVICES: [&str; 4] = ["vip", "temp", "db", "web"];
/// How long a verdict may lag behind the truth: the interval and timeout of a monitor, and a new membership.
const NOTICE_MS: u64 = 25_000;
const SAMPLE_MS: u64 = 3000;

/// The number of nodes, whether they have a witness, and their fencing and remote node.
type Shape<'a> = (u32, bool, &'a [&'a str]);

const SHAPES: [Shape<'_>; 10] = [
    (2, false, &["bmcs"]),
    (2, true, &["bmcs", "watchdogs"]),
    (3, false, &["bmcs", "watchdogs"]),
    (3, false, &["far"]),
    (2, false, &["reservations"]),
    (3, false, &["disks"]),
    (2, true, &["stock-bmcs"]),
    (3, false, &["reservations"]),
    (2, true, &["far"]),
    (3, false, &[]),
];

struct Past {
    world: World,
    rng: Rng,
    /// The names of the abandoned nodes that have no replacement yet.
    unreplaced: Vec<String>,
    /// Earlier configurations, the oldest first.
    backups: Vec<Doc>,
    /// Since when each verdict has been wrong, by its description.
    wrong_since_ms: BTreeMap<String, u64>,
}

pub fn past(scenario: &Scenario) -> Report {
    let has_disasters = !recorded::HISTORIES.contains(&scenario.seed);
    let (nodes, has_witness, parts) = SHAPES[scenario.seed as usize % SHAPES.len()];
    let mut parts = parts.to_vec();
    // A full stop must promote nothing.
    if has_disasters && scenario.seed.is_multiple_of(3) {
        parts.push("pg");
    }

    let mut past = Past::boot(scenario, (nodes, has_witness, &parts), |_| ());
    past.load(|xml| xml);
    for _ in 0..PERIODS {
        for _ in 0..EVENTS {
            if past.has_failed() {
                break;
            }
            if has_disasters {
                past.risk_disaster();
            }
            past.cause_event();
            let pause_ms = past.pick(&[300, 1000, 3000, 3000, 6000, 15_000]);
            past.watch(pause_ms);
        }
        past.recover();

        if has_disasters && !past.has_failed() {
            past.bring_back_abandoned();
            past.stop_and_start_all();
        }
    }
    past.world.report()
}

impl Past {
    fn boot(scenario: &Scenario, shape: Shape<'_>, prepare: impl FnOnce(&mut World)) -> Past {
        let (nodes, has_witness, parts) = shape;
        let mut world = World::new(Scenario { nodes, ..scenario.clone() });
        world.workload = Workload::with(parts);
        world.on_corosync = false;
        world.network = Network {
            links: 1,
            encrypted: false,
            unnamed: false,
            tolerated: Duration::ZERO,
            grace_extension: TIME_LIMIT,
        };
        world.rules = votes::rules(&world.names, 1);
        if has_witness {
            world.rules = votes::with_device(world.rules);
        }
        world.checker = Checker::new(world.rules.clone());
        world.calm = true;
        prepare(&mut world);

        for id in 1..=nodes {
            world.after(0, 500, What::Boot(NodeId(id)));
        }
        world.start_watchdogs();
        world.until(3000);

        let rng = Rng::new(scenario.seed ^ 0x7061_7374);
        Past {
            world,
            rng,
            unreplaced: Vec::new(),
            backups: Vec::new(),
            wrong_since_ms: BTreeMap::new(),
        }
    }

    /// Loads the workload's configuration, as changed by `adapt`.
    fn load(&mut self, adapt: impl FnOnce(String) -> String) {
        let mut load = resources::load(self.world.workload, &self.world.names);
        if let Request::Cib { operation: Operation::Replace { xml, .. }, .. } = &mut load {
            // As after `cluster setup`, a resource stays where it is.
            let defaults = "</constraints><rsc_defaults><meta_attributes id='d'>\
                <nvpair id='d-s' name='resource-stickiness' value='1'/></meta_attributes></rsc_defaults>";
            *xml = adapt(
                xml.replace("interval=\"1s\"", "interval=\"5s\"")
                    .replace("</constraints>", defaults),
            );
        }

        self.send(NodeId(1), load);
        self.world.spend(10_000, 10_000);
        self.world.require_well("at the beginning");
    }

    fn has_failed(&self) -> bool {
        self.world.checker.violation.is_some()
    }

    fn violate(&mut self, text: String) {
        self.world.checker.require(false, || text);
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.rng.below(all.len() as u64) as usize]
    }

    fn nodes(&self) -> Vec<NodeId> {
        self.world.names.keys().copied().collect()
    }

    /// The nodes that answer clients.
    fn responding(&self) -> Vec<NodeId> {
        let runs =
            |id: &NodeId| self.world.hosts[id].daemon.as_ref().is_some_and(|daemon| !daemon.left);
        self.nodes().into_iter().filter(|id| runs(id) && self.world.paused(*id).is_none()).collect()
    }

    /// Returns the reason if the request is refused within a moment.
    fn send(&mut self, at: NodeId, request: Request) -> Option<String> {
        let world = &mut self.world;
        world.writes += 1;
        let id = world.writes;
        world.checker.asked(id, at, world.now, None);
        world.input(at, Input::Client { id, who: super::operator(), request });
        world.spend(200, 200);

        let (client, reason) = world.last_refusal.take()?;
        (client == id).then_some(reason)
    }

    fn state(&mut self, id: NodeId) -> Option<ClusterState> {
        Some(ClusterState::of(workloads_list::ALL, self.world.facts(id)?))
    }

    /// Lets time pass, and compares the verdicts with the truth.
    fn watch(&mut self, mut left_ms: u64) {
        while left_ms > 0 && !self.has_failed() {
            let step_ms = left_ms.min(SAMPLE_MS);
            left_ms -= step_ms;
            self.world.spend(step_ms, step_ms);

            let now_ms = self.world.now.as_millis();
            let before = std::mem::take(&mut self.wrong_since_ms);
            for id in self.responding() {
                for text in self.wrong_verdicts(id) {
                    let since_ms = before.get(&text).copied().unwrap_or(now_ms);
                    if now_ms - since_ms > NOTICE_MS {
                        self.violate(format!("invariant 15: {text}"));
                    }
                    self.wrong_since_ms.insert(text, since_ms);
                }
            }
        }
    }

    fn wrong_verdicts(&mut self, id: NodeId) -> Vec<String> {
        let mut wrong = Vec::new();
        let Some(cluster) = self.state(id) else { return wrong };
        let health = Status::of(&cluster).health;

        // Without quorum or monitors, the health says that it does not know, and the checks follow the last state.
        let is_blind = health.problems.iter().any(|problem| {
            problem.code == Code::NoQuorum
                || (problem.severity == Severity::Unknown && problem.code != Code::FencingUnchecked)
        });
        if is_blind {
            return wrong;
        }

        for service in SERVICES {
            let is_here = self.world.checker.is_active(service, id);
            let is_offered = serving(&cluster, service, &cluster.info.name)
                .is_some_and(|found| found.role.is_some());
            if is_here != is_offered {
                wrong.push(format!(
                    "the load balancer check of {service} on node {id} says {is_offered}"
                ));
            }

            let is_critical =
                health.problems.iter().any(|problem| problem.severity == Severity::Critical);
            if self.world.checker.active(service).is_empty() && !is_critical {
                wrong.push(format!("{service} is down, and node {id} says: {}", health.summary));
            }
        }
        wrong
    }
}
