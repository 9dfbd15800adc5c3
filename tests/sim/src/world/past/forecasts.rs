//! Compares the forecast with what then happens. Checks invariants 18 and 21.
//!
//! A history alternates between events that degrade the cluster, and comparisons. For each, the cluster first comes to
//! rest, and its checks get the time to notice what is broken: no forecast can know of a fault that nothing has shown yet.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use common_disks::{Condition, Disk, Sbd};
use crm_fencer::Ready;
use crm_graph::FENCE_RECALLED;
use crm_health::ClusterState;
use crm_health::forecast::{self, Effort, Forecast, Kind, Need, Outcome};
use fence_agents_sbd::Timeouts;
use membership_base::NodeId;
use membership_qdevice::wire::TieBreaker;

use super::Past;
use super::events::Event;
use crate::world::failover::Defect;
use crate::world::resources::PROMOTED;
use crate::world::{Fault, Report, Scenario, World, option, recorded, scenario};

const COMPARISONS: usize = 10;
const TOLERANCE: Duration = Duration::from_secs(2);
const SAMPLE_MS: u64 = 100;

/// The grace period, and the time for a watchdog, are over by then.
const OBSERVATION_MS: u64 = 30_000;
/// The second node of a race may wait for twice the margin.
const RACE_MS: u64 = 50_000;
/// With every lost node fenced and no agent running, nothing more happens after this time.
const CALM_MS: u64 = 2500;
/// Each of four members has tried the device for every other one by then.
const VERIFICATION_MS: u64 = 40_000;
const SETTLING_MAX_MS: u64 = 200_000;

/// The number of nodes, and whether they have a witness.
const SIZES: [(u32, bool); 6] =
    [(2, false), (2, true), (3, false), (4, false), (4, true), (5, false)];
const FENCING: [&[&str]; 7] = [
    &["bmcs"],
    &["bmcs", "watchdogs"],
    &["stock-bmcs"],
    &[],
    &["watchdogs"],
    &["disks"],
    &["reservations"],
];

pub(super) const DEGRADATIONS: [Event; 14] = [
    Event::PowerOff,
    Event::Shutdown,
    Event::PowerOn,
    Event::DaemonRestart,
    Event::DeviceOutage,
    Event::DeviceOutage,
    Event::WitnessOutage,
    Event::Crash,
    Event::Standby,
    Event::Standby,
    Event::NodeMaintenance,
    Event::ClusterMaintenance,
    Event::Unmanage,
    Event::Move,
];

const OPTIONS: [(&str, &[&str]); 3] = [
    ("no-quorum-policy", &["stop", "stop", "freeze", "demote"]),
    ("fencing-race-margin", &["25s", "8s", "8s"]),
    ("fencing-verify-interval", &["5s"]),
];

static COMPARED: AtomicU64 = AtomicU64::new(0);
static UNKNOWN: AtomicU64 = AtomicU64::new(0);
static WITH_OUTAGE: AtomicU64 = AtomicU64::new(0);
static WITH_DEFECT: AtomicU64 = AtomicU64::new(0);
static SPLITS: AtomicU64 = AtomicU64::new(0);
static CRASHES: AtomicU64 = AtomicU64::new(0);

/// The comparisons of all runs in this process.
pub struct Tally {
    pub compared: u64,
    /// Those in which the outcome for some service was unknown, unless a start had failed on its node.
    pub unknown: u64,
    /// Those in which some service stayed down.
    pub with_outage: u64,
    /// Those in which some service could not start on some node.
    pub with_defect: u64,
    /// Those in which both sides of a split reached the witness.
    pub splits: u64,
    pub crashes: u64,
}

impl Tally {
    pub fn so_far() -> Tally {
        Tally {
            compared: COMPARED.load(Ordering::Relaxed),
            unknown: UNKNOWN.load(Ordering::Relaxed),
            with_outage: WITH_OUTAGE.load(Ordering::Relaxed),
            with_defect: WITH_DEFECT.load(Ordering::Relaxed),
            splits: SPLITS.load(Ordering::Relaxed),
            crashes: CRASHES.load(Ordering::Relaxed),
        }
    }

    /// More than 2 %, of enough comparisons to tell.
    pub fn has_too_many_unknown(&self) -> bool {
        self.compared >= 100 && self.unknown * 50 > self.compared
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tally { compared, unknown, with_outage, with_defect, splits, crashes } = self;
        write!(
            f,
            "{compared} forecasts compared: {with_outage} with a lasting outage, {with_defect} with a node on which \
             a service cannot start, {splits} splits before a witness, {crashes} crashes, {unknown} unknown"
        )
    }
}

/// What the agents have done with a service since the failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Observed {
    StayedUp,
    Recovered(Duration),
    StayedDown,
}

pub fn forecasts(scenario: &Scenario) -> Report {
    let seed = scenario.seed as usize;
    let (nodes, has_witness) = SIZES[seed % SIZES.len()];
    let mut parts = FENCING[seed % FENCING.len()].to_vec();
    parts.extend(["pg", "net", "shop"].get(seed % 5));

    let is_recorded = recorded::FORECASTS.contains(&scenario.seed);
    let has_deaths = !is_recorded && !recorded::FORECASTS_WITHOUT_DEATHS.contains(&scenario.seed);
    // Eleven shares no factor with the other choices.
    let tie_breaker = match seed % 11 {
        0 | 1 => Some(TieBreaker::Highest),
        2 => Some(TieBreaker::Lowest),
        _ => None,
    };

    let mut past = Past::boot(scenario, (nodes, has_witness, &parts), |world| {
        world.enable_readiness();
        if has_witness && !is_recorded {
            world.witness.tie_breaker = tie_breaker;
        }
    });
    past.load_for_forecasts();
    if !is_recorded && past.rng.chance(500) {
        let service = past.pick(&super::SERVICES);
        past.send(NodeId(1), scenario::meta(service, "priority", "100"));
    }

    for _ in 0..COMPARISONS {
        if !is_recorded && past.rng.chance(400) {
            past.change_defects(has_deaths);
        }
        for _ in 0..past.rng.below(3) {
            past.degrade_by(&DEGRADATIONS);
        }
        if let Some(cluster) = past.settle() {
            let is_split = has_witness && !is_recorded && past.is_whole() && past.rng.chance(400);
            if !is_split && has_deaths && past.is_whole() && past.rng.chance(150) {
                past.compare_crash(&cluster);
            } else {
                let (kind, nodes) =
                    if is_split { past.draw_split() } else { past.draw_failure(&cluster) };
                let later = past.await_verification(&cluster, kind, &nodes);
                past.compare(later.as_ref().unwrap_or(&cluster), kind, &nodes);
            }
        }
        if past.has_failed() {
            break;
        }
        if past.responding().len() < 2 || past.rng.chance(700) {
            past.repair();
        }
    }
    past.world.report()
}

impl Past {
    pub(super) fn load_for_forecasts(&mut self) {
        // The agents' record of a migration is a stop and a start, although clients notice neither.
        let agent = if self.world.workload.has_disks() { "fence_sbd" } else { "fence_sim" };
        self.load(|xml| {
            xml.replace("name=\"allow-migrate\"", "name=\"description\"")
                // Nothing is promised about an agent that may replicate data.
                .replace(
                    "id=\"pg\" class=\"ocf\" provider=\"sim\" type=\"Any\"",
                    "id=\"pg\" class=\"ocf\" provider=\"sim\" type=\"Stateful\"",
                )
                .replace("\"fence_sim\"", &format!("\"{agent}\""))
                .replace("name=\"fencing-verify-interval\"", "name=\"comment\"")
                .replace("name=\"no-quorum-policy\"", "name=\"remark\"")
        });

        // A failed node that came back would hide a recovery that the others cannot make.
        self.send(NodeId(1), option("fencing-action", "off"));
        for (name, values) in OPTIONS {
            let value = self.pick(values);
            self.send(NodeId(1), option(name, value));
        }
    }

    pub(super) fn degrade_by(&mut self, events: &[Event]) {
        let event = self.pick(events);
        let node = self.pick(&self.nodes());
        let service = self.pick(&super::SERVICES);
        if self.is_possible(event) {
            self.world.trace(|| format!("event: {event:?}, node {node}, {service}"));
            self.world.checker.fault();
            self.cause(event, node, service);
            self.world.spend(300, 3000);
        }
    }

    pub(super) fn repair(&mut self) {
        self.repair_networks();
        for node in self.nodes() {
            self.world.strike(&Fault::WitnessReached(node));
        }
        self.start_hosts();
        self.world.spend(3000, 3000);
        self.start_hosts();

        if self.rng.chance(500) {
            let backup = self.backups.first().map(super::events::return_to);
            self.backups.clear();
            if let (Some(operation), Some(at)) = (backup, self.responding().first().copied()) {
                self.send(at, crm_api::Request::Cib { operation, force: false });
            }
        }
    }

    /// Waits until nothing changes any more, and returns the state of the largest partition.
    pub(super) fn settle(&mut self) -> Option<ClusterState> {
        let give_up_ms = self.world.now.as_millis() + SETTLING_MAX_MS;
        let mut unchanged = (None, 0);
        while !self.has_failed() && self.world.now.as_millis() < give_up_ms {
            self.announce_disks();
            self.world.spend(500, 1500);

            let now_ms = self.world.now.as_millis();
            let course = Some((
                self.world.regrouped,
                self.world.checker.start_counts.clone(),
                self.world.counts[2],
            ));
            if course != unchanged.0 {
                unchanged = (course, now_ms);
            }

            // Only a fence, or its failure, ends the wait for an absent node.
            let is_whole =
                self.nodes().iter().all(|node| self.view_of(*node).len() == self.nodes().len());
            let calm_ms = if is_whole { CALM_MS } else { self.observation_ms() };
            let is_calm = now_ms - unchanged.1 >= CALM_MS && self.is_idle();
            if !is_calm {
                continue;
            }

            let cluster = self.state_for_forecast()?;
            let has_waited =
                now_ms - unchanged.1 >= calm_ms || self.has_accounted_for_all(&cluster);
            if has_waited && self.has_noticed_all(&cluster) && !self.has_recalled_fence(&cluster) {
                return Some(cluster);
            }
        }
        None
    }

    /// Whether a node has just returned during its fence. Services may move to it in a moment, so the forecast must not
    /// promise a recovery yet.
    fn has_recalled_fence(&mut self, cluster: &ClusterState) -> bool {
        let mut present = cluster.view.nodes.iter().filter(|node| cluster.is_present(node));
        if !present.any(|node| node.attrs.iter().any(|(name, _)| **name == *FENCE_RECALLED)) {
            return false;
        }

        let forecast = Forecast::new(cluster, Effort::UNLIMITED);
        for (_, name, _) in cluster.info.nodes.iter().filter(|(.., is_member)| *is_member) {
            let outlook = forecast.after(&[forecast::Event::loss(Kind::SwitchedOff, [name])]);
            if outlook.fates.iter().any(|fate| matches!(fate.outcome, Outcome::Recovered(_))) {
                self.violate(
                    "invariant 18: a recovery is promised during a recalled fence".to_owned(),
                );
            }
        }
        true
    }

    pub(super) fn view_of(&self, node: NodeId) -> &[NodeId] {
        self.world.hosts[&node].daemon.as_ref().map_or(&[], |daemon| &daemon.view.members)
    }

    fn is_idle(&self) -> bool {
        let mut runs = self.world.hosts.values().flat_map(|host| host.running.values());
        runs.next().is_none()
    }

    fn observation_ms(&self) -> u64 {
        OBSERVATION_MS + if self.world.rules.two_node { RACE_MS } else { 0 }
    }

    /// Whether every absent node is known to be down.
    fn has_accounted_for_all(&self, cluster: &ClusterState) -> bool {
        let nodes = &cluster.view.nodes;
        cluster.info.quorate && nodes.iter().all(|node| !node.unclean && !cluster.is_missing(node))
    }

    /// Whether the checks agree with the state of the devices, the witness and the resources.
    fn has_noticed_all(&self, cluster: &ClusterState) -> bool {
        let is_noticed = |readiness: &crm_fencer::Readiness| {
            let is_dead =
                self.world.faults.dead_bmcs.iter().any(|id| self.world.names[id] == readiness.node);
            let users = cluster
                .info
                .nodes
                .iter()
                .filter(|(_, name, is_member)| *is_member && *name != readiness.node);
            let failing = readiness.problems.iter().flat_map(|problem| &problem.members);
            let expected =
                if is_dead && !self.world.workload.has_disks() { users.count() } else { 0 };
            readiness.state != Ready::Unknown
                && (BTreeSet::from_iter(failing).len() == expected || self.has_shared_storage())
        };
        let is_where_it_seems = |rsc: &crm_scheduler::overview::RscView| {
            let hosts = self.world.checker.active(&rsc.def.id);
            !rsc.managed
                || cluster.host(rsc).is_none_or(|node| {
                    !super::SERVICES.contains(&&*rsc.def.id)
                        || hosts.iter().any(|id| *self.world.names[id] == *node.name)
                })
        };

        let results = cluster.checks.clone().unwrap_or_default();
        cluster.fence_readiness.iter().all(is_noticed)
            && cluster.view.resources.iter().all(is_where_it_seems)
            && crm_health::failover::Survey::new(&cluster.view, &results).pending().is_empty()
    }

    fn has_shared_storage(&self) -> bool {
        self.world.workload.has_disks() || self.world.workload.reservations
    }

    /// A daemon tells the others which SBD disks it watches, and for how long a fence has to wait.
    fn announce_disks(&mut self) {
        if !self.world.workload.has_disks() {
            return;
        }
        for node in self.responding() {
            let condition = if self.world.faults.dead_bmcs.contains(&node) {
                Condition::Unreachable("its paths are down".to_owned())
            } else {
                Condition::Sound
            };
            let disk = Disk { name: "/dev/sbd".to_owned(), id: Some("sim".to_owned()), condition };
            let msgwait_s =
                u32::try_from(Timeouts::default().msgwait().as_secs()).unwrap_or(u32::MAX);
            let now = self.world.now;
            if let Some(daemon) = &mut self.world.host(node).daemon {
                daemon.node.observe_sbd(now, Sbd::Watching { disks: vec![disk], msgwait_s }, None);
            }
            self.world.drain(node);
        }
    }

    fn state_for_forecast(&mut self) -> Option<ClusterState> {
        let is_quorate = |node: &NodeId| {
            self.world.hosts[node].daemon.as_ref().is_some_and(|daemon| daemon.view.quorate)
        };
        let at = self
            .responding()
            .into_iter()
            .max_by_key(|node| (is_quorate(node), self.view_of(*node).len()))?;

        let mut facts = self.world.facts(at)?;
        let now = self.world.now;
        facts.prospects = Some(self.world.hosts[&at].daemon.as_ref()?.node.prospects(now));
        Some(ClusterState::of(workloads_list::ALL, facts))
    }

    /// Either half of the nodes.
    fn draw_split(&mut self) -> (Kind, Vec<NodeId>) {
        let mut half = self.nodes();
        for _ in 0..half.len() / 2 {
            half.remove(self.rng.below(half.len() as u64) as usize);
        }
        (Kind::Split, half)
    }

    /// The members take turns at trying a device, so those that would be left may not have tried theirs yet. If so, this
    /// waits for a round of checks, and returns the new state.
    fn await_verification(
        &mut self,
        cluster: &ClusterState,
        kind: Kind,
        nodes: &[NodeId],
    ) -> Option<ClusterState> {
        let loss = forecast::Event::loss(kind, nodes.iter().map(|id| &self.world.names[id]));
        let fates = Forecast::new(cluster, Effort::UNLIMITED).after(&[loss]).fates;
        fates.iter().find(
            |fate| matches!(&fate.outcome, Outcome::Unknown(cause) if cause.need == Need::Fence),
        )?;

        self.world.spend(VERIFICATION_MS, VERIFICATION_MS);
        self.settle()
    }

    fn draw_failure(&mut self, cluster: &ClusterState) -> (Kind, Vec<NodeId>) {
        let members: Vec<NodeId> =
            cluster.info.nodes.iter().filter(|node| node.2).map(|node| node.0).collect();
        let mut kinds = vec![Kind::SwitchedOff, Kind::CutOff];
        // The plain simulated device would read a host without power as off, which an outlet does not.
        if self.world.workload.bmc_agent().is_some() || self.has_shared_storage() {
            kinds.push(Kind::LostPower);
        }
        if self.world.rules.device.is_some() && self.rng.chance(400) {
            kinds.push(Kind::WitnessLost);
        }

        let kind = self.pick(&kinds);
        let mut nodes = BTreeSet::new();
        if kind != Kind::WitnessLost {
            nodes.insert(self.pick(&members));
            if members.len() > 2 && self.rng.chance(300) {
                nodes.insert(self.pick(&members));
            }
        }
        (kind, Vec::from_iter(nodes))
    }

    fn inject(&mut self, kind: Kind, nodes: &[NodeId]) {
        match kind {
            Kind::LostPower if self.world.workload.bmc_agent().is_some() => {
                for node in nodes {
                    self.world.strike(&Fault::PullCord(*node));
                }
            }
            Kind::SwitchedOff | Kind::LostPower => {
                self.world.strike(&Fault::PowerOff(nodes.to_vec()))
            }
            Kind::Split => {
                let mut others = self.nodes();
                others.retain(|node| !nodes.contains(node));
                self.world.strike(&Fault::Partition(vec![nodes.to_vec(), others]));
            }
            Kind::CutOff => {
                // Nodes that were cut off earlier stay apart.
                let mut parts: Vec<Vec<NodeId>> = Vec::new();
                for part in &self.world.faults.parts {
                    parts.push(part.iter().copied().filter(|node| !nodes.contains(node)).collect());
                }
                parts.push(nodes.to_vec());
                self.world.strike(&Fault::Partition(parts));
                for node in nodes {
                    self.world.strike(&Fault::WitnessCut(*node));
                }
            }
            Kind::WitnessLost => {
                self.world.strike(&Fault::WitnessStops);
                if !nodes.is_empty() {
                    self.inject(Kind::LostPower, nodes);
                }
            }
        }
    }

    pub(super) fn compare(&mut self, cluster: &ClusterState, kind: Kind, nodes: &[NodeId]) {
        let failure = forecast::Event::loss(kind, nodes.iter().map(|node| &self.world.names[node]));
        self.compare_event(cluster, &failure, |past| past.inject(kind, nodes));
    }

    fn compare_crash(&mut self, cluster: &ClusterState) {
        let service = self.pick(&super::SERVICES);
        let [host] = self.world.checker.active(service)[..] else { return };

        let node = self.world.names[&host].clone();
        let crash = forecast::Event::Crash { service: service.to_owned(), node };
        self.compare_event(cluster, &crash, |past| past.world.step_of(&format!("{service} dies")));
    }

    fn compare_event(
        &mut self,
        cluster: &ClusterState,
        failure: &forecast::Event,
        inject: impl FnOnce(&mut Past),
    ) {
        if let Some(difference) = super::views::difference(cluster) {
            self.violate(format!("two views of the forecast differ: {difference}"));
        }

        let outlook =
            Forecast::new(cluster, Effort::UNLIMITED).after(std::slice::from_ref(failure));
        self.world.trace(|| format!("forecast for {failure:?}: {:#?}", outlook.fates));

        // What runs in another partition, or has died unmonitored, is not the forecast's to know.
        let members: Vec<NodeId> =
            cluster.info.nodes.iter().filter(|node| node.2).map(|node| node.0).collect();
        let meets = |service: &str, defect| {
            let is_needed = |name: &str| name == service || (service, name) == ("web", "db");
            let mut needed = outlook.fates.iter().filter(|fate| is_needed(fate.service));
            needed.any(|fate| {
                !matches!(fate.outcome, Outcome::StaysUp) && self.defect_ahead(fate) == Some(defect)
            })
        };
        let meeting = |defect| {
            BTreeSet::from_iter(super::SERVICES.into_iter().filter(|id| meets(id, defect)))
        };
        let with_hidden_defect = meeting(Defect::Hidden);
        let with_failed_start = meeting(Defect::Hit);

        let mut expected = BTreeMap::new();
        for fate in &outlook.fates {
            // Such a recovery may be expected, and fail. It must only not be called proven.
            let needs_hidden_defect = with_hidden_defect.contains(fate.service);
            self.check_promise(fate, needs_hidden_defect);
            if needs_hidden_defect {
                continue;
            }

            let is_promoted =
                fate.service == "pg" && !self.world.checker.active(PROMOTED).is_empty();
            let name = if is_promoted { PROMOTED } else { fate.service };
            let hosts = self.world.checker.active(name);
            if !hosts.is_empty() && hosts.iter().all(|host| members.contains(host)) {
                expected.insert(name, &fate.outcome);
            }
        }
        if expected.is_empty() {
            return;
        }

        let loss = match failure {
            forecast::Event::Loss(loss) => Some(loss),
            _ => None,
        };
        inject(self);
        let loses_nodes = loss.is_some_and(|loss| !loss.nodes.is_empty());
        let observed = self.observe(&Vec::from_iter(expected.keys().copied()), loses_nodes);
        let has_failing_user =
            self.world.workload.has_disks() && !self.world.faults.dead_bmcs.is_empty();
        for (service, outcome) in &expected {
            if !agrees(outcome, observed[service], has_failing_user, loss.is_none()) {
                self.violate(format!(
                    "invariant 18: after {failure:?}, {service} has {:?}, but the forecast was {outcome:?}",
                    observed[service]
                ));
            }
        }

        let is_unknown = expected.iter().any(|(service, outcome)| {
            matches!(outcome, Outcome::Unknown(_)) && !with_failed_start.contains(service)
        });
        let has_outage = observed.values().any(|seen| *seen == Observed::StayedDown);
        COMPARED.fetch_add(1, Ordering::Relaxed);
        UNKNOWN.fetch_add(is_unknown.into(), Ordering::Relaxed);
        WITH_OUTAGE.fetch_add(has_outage.into(), Ordering::Relaxed);
        WITH_DEFECT.fetch_add((!self.world.faults.defects.is_empty()).into(), Ordering::Relaxed);
        SPLITS
            .fetch_add(loss.is_some_and(|loss| loss.kind == Kind::Split).into(), Ordering::Relaxed);
        CRASHES.fetch_add(loss.is_none().into(), Ordering::Relaxed);
    }

    /// Follows the agents from the failure on, until nothing more can happen.
    fn observe<'s>(
        &mut self,
        services: &[&'s str],
        loses_nodes: bool,
    ) -> BTreeMap<&'s str, Observed> {
        let began = self.world.now;
        let starts_before = self.world.checker.start_counts.clone();
        let is_new = |world: &World, service: &str, host: NodeId| {
            let key = (service.to_owned(), host);
            world.checker.start_counts.get(&key) != starts_before.get(&key)
        };

        let is_witness_down = !self.world.is_witness_running();

        let mut started_at = BTreeMap::new();
        let mut changed_ms = began.as_millis();
        let mut next_look_ms = changed_ms + CALM_MS;
        while !self.has_failed()
            && self.world.now.as_millis() < began.as_millis() + self.observation_ms()
        {
            self.world.spend(SAMPLE_MS, SAMPLE_MS);
            let now_ms = self.world.now.as_millis();

            // The simulator starts the witness with every daemon.
            if is_witness_down && self.world.is_witness_running() {
                self.world.strike(&Fault::WitnessStops);
            }

            for service in services {
                let is_started = self
                    .world
                    .checker
                    .active(service)
                    .iter()
                    .any(|host| is_new(&self.world, service, *host));
                if is_started && !started_at.contains_key(service) {
                    started_at.insert(*service, self.world.now.since(began));
                    changed_ms = now_ms;
                }
            }

            if loses_nodes && now_ms >= next_look_ms.max(changed_ms + CALM_MS) {
                next_look_ms = now_ms + 1000;
                if self.has_finished_recovery(began) {
                    break;
                }
            }
        }

        let mut observed = BTreeMap::new();
        for service in services {
            let hosts = self.world.checker.active(service);
            let seen = if hosts.iter().any(|host| !is_new(&self.world, service, *host)) {
                Observed::StayedUp
            } else if hosts.is_empty() {
                Observed::StayedDown
            } else {
                Observed::Recovered(started_at[service])
            };
            observed.insert(*service, seen);
        }
        observed
    }

    fn has_finished_recovery(&mut self, began: membership_base::Instant) -> bool {
        let Some(cluster) = self.state_for_forecast().filter(|_| self.world.regrouped > began)
        else {
            return false;
        };
        let is_alone =
            self.responding().len() == cluster.info.nodes.iter().filter(|node| node.2).count();
        let has_lost_node = cluster.info.nodes.iter().any(|(id, _, is_member)| {
            !is_member && self.world.hosts[id].cut_at.is_some_and(|at| at >= began)
        });
        is_alone
            && has_lost_node
            && self.has_accounted_for_all(&cluster)
            && self.world.left_to_do().is_none()
    }
}

/// A member that tries a fence without its disks delays it for an unknown time. The forecast must then say "or more".
/// A monitor finds a crash at any moment of its interval.
fn agrees(forecast: &Outcome, observed: Observed, has_failing_user: bool, is_crash: bool) -> bool {
    match (forecast, observed) {
        (Outcome::Unknown(_), _)
        | (Outcome::StaysUp, Observed::StayedUp)
        | (Outcome::StaysDown(_), Observed::StayedDown) => true,
        (Outcome::Recovered(delay), Observed::Recovered(time)) => {
            let may_be_later = has_failing_user && delay.is_minimum;
            let may_be_sooner = is_crash && delay.is_maximum;
            delay.total().abs_diff(time) <= TOLERANCE
                || (may_be_later && time > delay.total())
                || (may_be_sooner && time < delay.total())
        }
        _ => false,
    }
}
