//! The simulated world: time, network, power, faults, and the event loop that drives the state machines.

mod agents;
mod alerts;
mod array;
mod bad_devices;
mod bad_storage;
mod bmc;
mod clocks;
mod corosync;
mod deployments;
mod disks;
mod disturbances;
mod drill_clients;
mod dumps;
mod effects;
mod event;
mod failover;
mod fault;
mod fault_plan;
mod faults;
mod fencing;
mod forgetting;
mod groups;
mod host;
mod logs;
mod orders;
mod past;
mod previews;
mod procedures;
mod randomness;
mod reconfiguration;
mod recorded;
mod recorder;
mod recovery;
mod releases;
mod remote_host;
mod remote_life;
mod resources;
mod ring;
mod scenario;
mod script;
mod secrets;
mod sites;
mod slow_stops;
mod surroundings;
mod updates;
mod volumes;
mod votes;
mod watchdog;
mod witness;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use cib_model::Time;
use cib_store::{Operation, Requester, Target, Version};
use crm_api::Request;
use crm_graph::Transition;
use crm_node::{Input, Load, Node};
use crm_scheduler::PlanFlags;
use membership_base::{Instant, NodeId, Rng};
use membership_quorum::Rules;
use membership_totem as totem;

use crate::check::{Checker, Mark};

pub(crate) use agents::Run;
pub use bad_devices::{bad_devices, late_return, switch_outage};
pub use bad_storage::bad_storage;
pub use bmc::Quirk;
pub use deployments::deployment;
pub use disturbances::{failing_forks, short_disturbances};
use event::{Event, What};
pub use failover::run_with_readiness;
pub(crate) use fault::duration;
pub use fault::{Fault, Kind, Often};
pub use fault_plan::{Planned, draw};
pub use forgetting::forgetful_node;
use host::Host;
pub use past::{Tally, forecasts, past, preferences, sites, splits};
pub use previews::{CHANGES_PER_RUN, previews, reversed_migrations};
pub use procedures::{drills, procedure_pairs, verdicts};
pub use recorder::play_recorded;
pub use releases::{incompatible_release, rolling_upgrade, upgrade_from_previous};
pub use remote_life::remote_life;
use resources::PROMOTED;
pub use scenario::{Told, play};
pub use script::{
    all_stops_fail, cut_off_migration, fence_that_does_nothing, one_stop_fails_everywhere,
    refused_everywhere, short_outages, slow_start, two_nodes_apart,
};
pub use slow_stops::slow_stops;
use surroundings::Surroundings;
pub use updates::rolling_update;
pub use volumes::{volume_splits, volumes};

/// The parameters that fully determine a run.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Number of nodes.
    pub nodes: u32,
    /// The seed of all random decisions.
    pub seed: u64,
    /// How long faults are injected, in milliseconds of simulated time.
    pub chaos_ms: u64,
    /// Whether to print the events.
    pub trace: bool,
}

impl Scenario {
    fn names(&self) -> BTreeMap<NodeId, String> {
        (1..=self.nodes).map(|n| (NodeId(n), format!("node{n}"))).collect()
    }
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// The first violation of an invariant.
    pub violation: Option<String>,
    /// A digest of all events: the same for the same scenario.
    pub digest: u64,
    /// The numbers of datagrams, agent runs, fences, acknowledged changes and faults.
    pub counts: [u64; 5],
}

/// The maximum number of events per second of simulated time. More indicate a livelock.
const EVENTS_MAX: u64 = 100_000;

/// Datagrams larger than this carry messages.
const DATA: usize = 400;

/// The current faults.
#[derive(Default)]
struct Faults {
    /// The parts of a partition; the remaining nodes form another one.
    parts: Vec<BTreeSet<NodeId>>,
    /// One-way losses between pairs of nodes, on one link or on all.
    unheard: BTreeSet<(NodeId, NodeId, Option<u8>)>,
    /// Hosts on which no resource can start.
    not_ready: BTreeSet<NodeId>,
    /// Until when hosts can start no process.
    no_forks: BTreeMap<NodeId, Instant>,
    /// Resources that cannot start on one host.
    defects: BTreeMap<(String, NodeId), failover::Defect>,
    /// Failed links.
    dead_links: BTreeSet<u8>,
    /// A host that can send but not receive.
    deaf: Option<NodeId>,
    /// A host whose larger datagrams are lost in both directions, and the limit.
    black_hole: Option<(NodeId, usize)>,
    /// The rate at which an attacker replays datagrams, also to other nodes.
    attack_per_mille: u64,
    loss_per_mille: u64,
    /// The rate of duplicated datagrams.
    repeated_per_mille: u64,
    jitter_ms: u64,
    /// A node is leaving cleanly.
    farewell: bool,
    /// Hosts that cannot reach the witness.
    witness_cut: BTreeSet<NodeId>,
    dead_bmcs: BTreeSet<NodeId>,
    /// Hosts with a crash dump notification, real or forged.
    dumps: BTreeSet<NodeId>,
    /// Hosts whose fence device reports success without cutting the power.
    lying_bmcs: BTreeSet<NodeId>,
    /// Two hosts, of which the fence device of each switches the other one.
    swapped_bmcs: Option<[NodeId; 2]>,
    /// Hosts whose fence device sometimes hangs, or cuts the power and reports a failure.
    moody_bmcs: BTreeSet<NodeId>,
    agents_fail_per_mille: u64,
    agents_slow_per_mille: u64,
    /// The rate at which agents hang, even for a while after being killed, or report a false result.
    agents_hang_per_mille: u64,
    slow_plans_per_mille: u64,
    /// The rate of forged port-unreachable replies.
    denied_per_mille: u64,
    /// The maximum additional latency of a write.
    slow_disk_ms: u64,
    /// The additional latency of a fence device before and after switching.
    slow_bmc_ms: u64,
    /// Whether hosts boot immediately.
    fast_boots: bool,
    /// Whether migrations use a separate network, which is never partitioned.
    migrates_apart: bool,
    /// Whether to isolate the DC and the source of the next migration from the others.
    cuts_off_migrations: bool,
    /// The DC and the source to isolate once the DC has sent a datagram with messages, so that the source
    /// knows of the migration.
    cut_off: Option<(NodeId, NodeId)>,
    over: bool,
}

struct World {
    scenario: Scenario,
    workload: resources::Workload,
    rng: randomness::Luck,
    now: Instant,
    seq: u64,
    /// The current second, and its number of events.
    events: (u64, u64),
    queue: BinaryHeap<Reverse<Event>>,
    hosts: BTreeMap<NodeId, Host>,
    names: BTreeMap<NodeId, String>,
    rules: Rules,
    losses: reconfiguration::Losses,
    network: Network,
    /// Whether the daemons use Corosync for membership.
    on_corosync: bool,
    view_numbers: corosync::ViewNumbers,
    /// The delay between power-on and boot.
    boot_takes: Duration,
    faults: Faults,
    checker: Checker,
    digest: DefaultHasher,
    counts: [u64; 5],
    /// The number of stops and demotions on cluster nodes.
    stops: u64,
    writes: u64,
    cleanups: usize,
    /// The kinds of all faults so far.
    kinds_of_faults: BTreeSet<fault::Kind>,
    /// The time of the last view installation on any host.
    regrouped: Instant,
    loaded: bool,
    /// The time of the next idle check, and the last result.
    look_at: Instant,
    left: Option<String>,
    /// Disables operator changes and agent slowdowns.
    calm: bool,
    /// Hosts whose fence device has failed to respond at some point.
    once_dead_bmcs: BTreeSet<NodeId>,
    array: array::Array,
    /// Whether the current event follows from a message delivered now.
    delivering: bool,
    unit: slow_stops::Unit,
    /// Fixed durations of agents, by resource and action.
    durations: BTreeMap<(String, String), Duration>,
    /// Fixed results of agents, by resource and action. These agents have no effect.
    answers: BTreeMap<(String, String), i32>,
    hooks: procedures::AgentHooks,
    drill: drill_clients::DrillHooks,
    secrets: secrets::Secrets,
    witness: witness::Witness,
    far: remote_host::Far,
    disks: disks::Disks,
    logs: logs::Logs,
    /// Only in runs in which a node loses stored data.
    ledger: Option<forgetting::Ledger>,
    teller: scenario::Teller,
    /// The latest refusal of a request, after the number of its client.
    last_refusal: Option<(u64, String)>,
    recorder: Option<recorder::Recorder>,
    /// The running agents of a volume, in runs that have one.
    volume_calls: Option<Vec<volumes::Call>>,
}

/// The wall-clock time at the beginning.
pub(crate) const WALL_MS: u64 = 1_700_000_000_000;

fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// The network of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Network {
    /// The number of links.
    pub(crate) links: u8,
    pub(crate) encrypted: bool,
    /// Whether `corosync.conf` has only the addresses of the nodes.
    pub(crate) unnamed: bool,
    /// How long the ring keeps an unresponsive member while programs on several hosts are in a group. They
    /// nearly always are, so this is zero in most runs, as if `corosync.conf` had `heartbeat_confirm`.
    pub(crate) tolerated: Duration,
    /// See [`Input::GraceExtension`]. Zero in scripts with fixed times, as with `consensus: 0`.
    pub(crate) grace_extension: Duration,
}

impl Network {
    /// The network of a seed: two links in one of three runs, encryption in one of six, nodes
    /// without configured names in one of five, and tolerated pauses in about one of six.
    fn of(seed: u64) -> Network {
        Network {
            links: 1 + u8::from(seed % 3 == 2),
            encrypted: seed % 6 == 3,
            tolerated: if seed > resources::PLAYED && seed % 23 < 4 {
                host::TIME_LIMIT
            } else {
                Duration::ZERO
            },
            unnamed: seed % 5 == 4,
            grace_extension: Duration::ZERO,
        }
    }
}

/// Runs a scenario, with the faults of its seed, to its end or to the first violation.
pub fn run(scenario: &Scenario) -> Report {
    run_with(scenario, &draw(scenario))
}

/// Runs a scenario with these faults.
pub(crate) fn run_with(scenario: &Scenario, faults: &[Planned]) -> Report {
    World::random(scenario.clone()).run(faults)
}

/// Runs a scenario with these faults and prints the events.
pub(crate) fn narrate(scenario: &Scenario, faults: &[Planned]) -> Report {
    let mut world = World::random(scenario.clone());
    world.teller = scenario::Teller::printing();
    world.run(faults)
}

impl World {
    fn run(mut self, faults: &[Planned]) -> Report {
        if faults.iter().any(|planned| matches!(planned.fault, Fault::Forget(..))) {
            self.ledger = Some(forgetting::Ledger::default());
        }
        self.start();
        for Planned { at, fault } in faults {
            self.schedule(Instant(0) + *at, What::Fault(fault.clone()));
        }
        let heal_at = Instant(0) + ms(fault_plan::CALM_MS + self.scenario.chaos_ms);
        // The container of a bundle is monitored once a minute.
        let waits = self.workload.has_watchdogs()
            || self.workload.has_disks()
            || self.workload.has_dumps()
            || self.workload.has_bundle();
        let slower = if waits { watchdog::SLOWER } else { ms(0) };
        let end = heal_at + recovery::bound(faults) + slower;
        self.schedule(heal_at, What::Heal);
        let mut rested = false;
        while self.checker.violation.is_none() {
            let Some(Reverse(event)) = self.queue.pop() else { break };
            rested = event.at > heal_at + ms(5000) && self.rests();
            if event.at > end || rested {
                self.queue.push(Reverse(event));
                break;
            }
            self.now = event.at;
            self.step(event.what);
        }
        self.finish(rested);
        self.await_readiness();
        self.report()
    }

    fn report(self) -> Report {
        Report {
            violation: self.checker.violation,
            digest: self.digest.finish(),
            counts: self.counts,
        }
    }

    /// The world of a run with random faults. Unlike that of a script, it may have BMCs.
    fn random(scenario: Scenario) -> World {
        let seed = scenario.seed;
        let mut world = World { workload: resources::Workload::of(seed), ..World::new(scenario) };

        // Without the extension, more of the drawn faults outlast the grace period.
        let is_extended = Rng::new(seed ^ 0x6772_6163).chance(500);
        if is_extended
            && !world.on_corosync
            && recorded::allows(seed, recorded::Addition::GraceExtension)
        {
            world.network.grace_extension = host::TIME_LIMIT;
        }
        world
    }

    fn new(scenario: Scenario) -> World {
        let (names, on_corosync) = (scenario.names(), corosync::is_used(&scenario));
        let mut network = Network::of(scenario.seed);
        let mut rules = votes::rules(&names, scenario.seed);
        if on_corosync {
            network.tolerated = host::TIME_LIMIT;
            // Lets half of the daemons have quorum without being a majority.
            rules.tie_breaker.take_if(|_| !scenario.seed.is_multiple_of(2));
        }
        World {
            workload: resources::Workload::of(scenario.seed).without_bmcs(),
            rng: randomness::Luck::of(scenario.seed),
            now: Instant(0),
            seq: 0,
            events: (0, 0),
            queue: BinaryHeap::new(),
            hosts: names.keys().map(|id| (*id, Host::new(*id, secrets::first()))).collect(),
            checker: Checker::new(rules.clone()),
            rules,
            losses: reconfiguration::Losses::default(),
            names,
            network,
            on_corosync,
            view_numbers: corosync::ViewNumbers::default(),
            boot_takes: Duration::ZERO,
            faults: Faults::default(),
            digest: DefaultHasher::new(),
            counts: [0; 5],
            stops: 0,
            writes: 0,
            cleanups: 0,
            kinds_of_faults: BTreeSet::new(),
            regrouped: Instant(0),
            loaded: false,
            look_at: Instant(0),
            left: None,
            calm: false,
            once_dead_bmcs: BTreeSet::new(),
            array: array::Array::default(),
            delivering: false,
            unit: slow_stops::Unit::default(),
            durations: BTreeMap::new(),
            answers: BTreeMap::new(),
            hooks: procedures::AgentHooks::default(),
            drill: drill_clients::DrillHooks::default(),
            secrets: secrets::Secrets::default(),
            witness: witness::Witness::default(),
            far: remote_host::Far::default(),
            disks: disks::Disks::default(),
            logs: logs::Logs::default(),
            teller: scenario::Teller::default(),
            last_refusal: None,
            recorder: None,
            volume_calls: None,
            ledger: None,
            scenario,
        }
    }

    fn schedule(&mut self, at: Instant, what: What) {
        self.seq += 1;
        self.queue.push(Reverse(Event { at, seq: self.seq, what }));
    }

    fn after(&mut self, low_ms: u64, high_ms: u64, what: What) {
        let delay = self.rng.between(ms(low_ms), ms(high_ms));
        self.schedule(self.now + delay, what);
    }

    fn trace(&mut self, text: impl FnOnce() -> String) {
        if self.scenario.trace {
            println!("{:>9.3} {}", self.now.0 as f64 / 1e9, text());
        }
    }

    fn start(&mut self) {
        for id in self.names.keys().copied().collect::<Vec<_>>() {
            self.set_clock(id);
            self.after(0, 500, What::Boot(id));
        }
        self.schedule(Instant(0) + ms(1500), What::Write);
        self.let_clocks_drift();
        self.start_watchdogs();
    }

    fn step(&mut self, what: What) {
        let second = self.now.as_millis() / 1000;
        let events = if self.events.0 == second { self.events.1 + 1 } else { 1 };
        self.events = (second, events);
        self.checker.require(events <= EVENTS_MAX, || {
            format!(
                "events: more than {EVENTS_MAX} in second {second}: machines keep each other busy"
            )
        });
        let resume = what.host().map(|id| match what.is_for_ring() {
            true => self.hosts[&id].paused_until,
            false => self.hosts[&id].resumes(),
        });
        if let Some(resume) = resume.filter(|at| *at > self.now) {
            self.schedule(resume, what);
            return;
        }
        self.delivering = matches!(what, What::Packet { .. });
        match what {
            What::Boot(id) => self.boot(id),
            What::Watchdog(id) => self.watchdog_round(id),
            What::Packet { to, link, bytes } => {
                let packet = totem::Input::Packet { link, bytes: bytes.into() };
                self.ring(to, |ring, now| ring.totem.handle(now, packet));
            }
            What::PortClosed(to, node) => {
                self.ring(to, |ring, now| ring.totem.handle(now, totem::Input::PortClosed(node)));
            }
            What::Wake(id) => self.wake(id),
            What::Resubmit(id, incarnation) => self.resubmit(id, incarnation),
            What::Persisted { host, incarnation, version } => {
                if self.alive(host, incarnation) {
                    let disk = &mut self.host(host).disk;
                    let input = match disk.complete() {
                        Ok(()) => {
                            disk.reported = version;
                            Input::Persisted { version }
                        }
                        Err(reason) => Input::DiskFull { reason },
                    };
                    self.input(host, input);
                }
            }
            What::Secrets { host, incarnation, job } => {
                if self.alive(host, incarnation) {
                    let inputs = job.execute(&mut self.host(host).disk);
                    inputs.into_iter().for_each(|input| self.input(host, input));
                }
            }
            What::Asked { host, incarnation, client, question } => {
                if self.alive(host, incarnation)
                    && let Some(daemon) = &mut self.host(host).daemon
                {
                    let answer = question.answer(&daemon.node.snapshot());
                    self.input(host, Input::Answered { id: client, answer });
                }
            }
            What::LogRead { host, incarnation, input }
            | What::Finished { host, incarnation, input }
            | What::Checked { host, incarnation, input } => {
                if self.alive(host, incarnation) {
                    self.input(host, *input);
                }
            }
            What::Planned { host, incarnation, plan, transition } => {
                if self.alive(host, incarnation) {
                    let input = Some(format!("plan-{plan}"));
                    self.input(host, Input::Planned { plan, result: Ok(*transition), input });
                }
            }
            What::Unfenced { host, incarnation, run, asked } => {
                if self.alive(host, incarnation) {
                    self.fabric_done(host, run, asked);
                }
            }
            What::Listened { host, incarnation, run, target } => {
                if self.alive(host, incarnation) {
                    self.listened(host, run, target);
                }
            }
            What::AlertDone { host, incarnation, call, recipient } => {
                if self.alive(host, incarnation) {
                    self.alert_done(host, call, &recipient);
                }
            }
            What::Agent { host, incarnation, run, operation } => {
                if self.alive(host, incarnation) {
                    self.run_agent(host, incarnation, run, &operation);
                }
            }
            What::AgentDone { host, incarnation, run, fails } => {
                self.agent_done(host, incarnation, run, fails)
            }
            What::AgentKilled { host, incarnation, run } => {
                self.agent_killed(host, incarnation, run)
            }
            What::PowerSwitched { host, incarnation, run, action, target } => {
                self.power_switched(host, incarnation, run, action, target);
            }
            What::FenceDone { host, incarnation, run, action, target } => {
                self.fence_done(host, incarnation, run, &action, target);
            }
            What::End { host, incarnation, exit } => {
                if self.alive(host, incarnation) {
                    Surroundings::of(self, host).finish(exit);
                }
            }
            What::Array(call) => self.array_step(call),
            What::Bmc(step) => self.bmc_step(step),
            What::Witness(step) => self.witness_step(step),
            What::Far(step) => self.far_step(step),
            What::Fault(fault) if !self.faults.over => self.strike(&fault),
            What::Fault(_) => {}
            What::Heal => self.heal(),
            What::Write => self.write(),
        }
    }

    fn host(&mut self, id: NodeId) -> &mut Host {
        self.hosts.get_mut(&id).expect("every configured node has a host")
    }

    fn alive(&self, id: NodeId, incarnation: u64) -> bool {
        self.hosts[&id].daemon.as_ref().is_some_and(|d| d.incarnation == incarnation)
    }

    /// The time at which a paused host or its hung daemon resumes.
    fn paused(&self, id: NodeId) -> Option<Instant> {
        Some(self.hosts[&id].resumes()).filter(|at| *at > self.now)
    }

    /// The grace period before a missing node is fenced.
    fn grace_period(&self) -> Duration {
        if self.on_corosync { corosync::RESTART_TIME } else { host::TIME_LIMIT }
    }

    fn boot(&mut self, id: NodeId) {
        if self.losses.destroyed.contains(&id) {
            return;
        }
        let (now, names, rules) = (self.now, self.names.clone(), self.rules.clone());
        let (network, grace_period) = (self.network, self.grace_period());
        let watchdog = self.own_watchdog(id);
        let self_fencing = self.self_fencing();
        let has_disks = self.workload.has_disks();
        let abandoned = self.abandoned_nodes();
        self.faults.dumps.remove(&id);
        self.host(id).bmc.is_unplugged = false;
        if !std::mem::replace(&mut self.host(id).power, true) {
            self.host(id).powered_at = Some(now);
        }
        let stays_down = self.recorder.as_ref().is_some_and(|recorder| recorder.down.contains(&id));
        if self.hosts[&id].daemon.is_some() || stays_down {
            return;
        }
        if self.on_corosync {
            self.start_corosync(id);
        }
        let host = self.host(id);
        // A daemon that cannot write the CIB does not start.
        if host.disk.full || host.disk.hangs {
            return self.after(1000, 3000, What::Boot(id));
        }
        host.boot(now, &names, &rules, network, (grace_period, watchdog, self_fencing), abandoned);
        let continues = !host.started.is_empty() || !host.running.is_empty();
        if let Some(daemon) = host.daemon.as_mut().filter(|_| has_disks) {
            daemon.watcher = Some(disks::watcher(continues));
        }
        let (reported, incarnation) = (host.disk.reported, host.disk.incarnation);
        let versions = host.release.versions();
        let found = host.daemon.as_ref().map_or(reported, |d| Version::of(d.node.cib()));
        self.checker.require(found.config() >= reported.config(), || {
            format!("invariant 4: the disk of node {id} had version {reported}, and now {found}")
        });
        if !self.on_corosync {
            self.host(id).ring = Some(self.new_ring(id, incarnation, versions));
        }
        if self.witness.tie_breaker.is_some()
            && let Some(daemon) = &mut self.host(id).daemon
        {
            daemon.node.handle(now, crm_node::Input::TieBreaker { is_explicit: true });
        }
        self.start_witness();
        self.checker.booted(id);
        if self.hosts[&id].daemon.as_ref().is_some_and(|daemon| daemon.node.was_last_standing()) {
            self.checker.resumes(id);
        }
        self.trace(|| format!("{id} boots"));
        self.tell(|w| format!("{} starts", w.names[&id]));
        if has_disks {
            self.look_at_disks(id);
        }
        if self.on_corosync {
            self.join_group(id);
        } else {
            self.start_ring(id);
        }
        let incarnation = incarnation.0;
        // Small and busy hosts get a low concurrency limit.
        if !self.calm {
            let cores = 1 + u32::try_from(incarnation % 3).unwrap_or(0);
            let percent = if incarnation.is_multiple_of(2) { 200 } else { 10 };
            let limit = incarnation.is_multiple_of(5).then_some(1);
            self.input(id, Input::Load(Load { cores, percent, limit }));
        }
    }

    fn wake(&mut self, id: NodeId) {
        let now = self.now;
        let host = self.host(id);
        if host.wake_at.is_none_or(|at| at > now) {
            return; // an older wake-up
        }
        host.wake_at = None;
        self.wake_ring(id);
        let host = self.host(id);
        let local = host.local(now);
        if let Some(daemon) = host.daemon.as_mut().filter(|_| host.hangs_until <= now) {
            if daemon.node.poll_timeout().is_some_and(|at| at <= local) {
                daemon.node.handle_timeout(local);
            }
            if let Some(member) = &mut daemon.member {
                member.group.handle_timeout(now);
            }
        }
        self.wake_quorum(id);
        self.drain(id);
    }

    /// Submits a client's change, or an operator's cleanup once the faults are over.
    fn write(&mut self) {
        self.programs_act();
        self.ask_for_logs();
        let up: Vec<NodeId> = replicas(&self.hosts).map(|(host, _)| host.id).collect();
        if !up.is_empty() && self.writes < 100_000 {
            let at = up[usize::try_from(self.rng.below(up.len() as u64)).unwrap_or(0)];
            self.writes += 1;
            let id = self.writes;
            let mut who = operator();
            let mut mark = None;
            let request = if let Some(request) = self.new_secret(id) {
                request
            } else if self.faults.over {
                self.clean_up()
            } else if self.loaded && !self.calm && self.rng.chance(30) {
                self.operator_change()
            } else if self.loaded && self.rng.chance(100) {
                self.count_something()
            } else if self.loaded {
                self.trace(|| format!("{at} is asked for change {id}"));
                mark = Some(Mark { host: at, number: id });
                // A user with restricted rights, whose changes are checked first.
                if id.is_multiple_of(3) {
                    who.user = "ann".to_owned();
                }
                self.with_entry(option(&Mark::id(at), &id.to_string()), id)
            } else {
                self.loaded = true;
                resources::load(self.workload, &self.names)
            };
            if self.paused(at).is_none() {
                self.checker.asked(id, at, self.now, mark);
                self.input(at, Input::Client { id, who, request });
            }
        }
        // Changes are most likely to be lost while the membership changes.
        let restless = self.now.since(self.regrouped) < ms(500);
        let pause = match self.faults.over {
            true if self.cleanups < resources::OPERATED.len() => 500,
            true => 5_000,
            false if restless => 200,
            false => 1_000,
        };
        self.after(pause / 2, pause, What::Write);
    }

    /// The operator's actions once the faults are over: start all resources one by one, then
    /// repeatedly clean up failures and probe.
    fn clean_up(&mut self) -> Request {
        self.cleanups += 1;
        if self.cleanups <= resources::OPERATED.len() {
            return resources::role_of(self.workload, self.cleanups, "Started").1;
        }
        let must_recover_alone = self.kinds_of_faults.iter().eq(&[fault::Kind::Hosts]);
        if self.cleanups.is_multiple_of(2) && !must_recover_alone {
            return Request::ForgetResource { node: None, resource: None };
        }
        resources::role_of(self.workload, self.cleanups / 2, "Started").1
    }

    /// Whether all nodes are in one view and all resources run where they should.
    fn is_well(&self) -> bool {
        let all = self.names.len();
        let mut hosts = self.names.keys().map(|id| &self.hosts[id]);
        let together =
            hosts.all(|h| h.daemon.as_ref().is_some_and(|d| d.view.members.len() == all));
        let homes = |r: &str| self.checker.active(r);
        let workers = all - self.rules.votes_only.len();
        // Nothing else runs in a bundle.
        let hosts = workers + usize::from(self.workload.has_far() && !self.workload.has_bundle());
        together
            && (!self.workload.has_far() || self.far_router().is_some())
            && self.workload.once().all(|r| homes(r).len() == 1)
            && self.workload.cloned().all(|r| homes(r).len() == hosts)
            && homes("shop-fs") == homes("shop-app")
            && homes("shop-vip") == homes("shop-app")
    }

    /// The actions that the policy engine still plans although the cluster is idle.
    fn left_to_do(&self) -> Option<String> {
        if self.hosts.values().any(|host| !host.running.is_empty()) {
            return Some("agents are running".to_owned());
        }
        let agrees = |node: &Node| node.is_synced() && node.attributes().agreed().is_some();
        if let Some((host, _)) = replicas(&self.hosts).find(|(_, node)| !agrees(node)) {
            return Some(format!("node {} has not compared what it has", host.id));
        }
        let (host, node) = replicas(&self.hosts).next()?;
        let now_s = (host.clock + self.now.since(Instant(0))).as_secs();
        let now = Time::from_epoch(i64::try_from(now_s).unwrap_or(0));
        let flags = PlanFlags::for_live_cluster();
        let plan = crm_scheduler::schedule(&Arc::new(node.cib().clone()), now, flags, 0).transition;
        Some(in_words(&plan)).filter(|words| !words.is_empty())
    }

    /// Whether all resources run and no actions are pending. Only checked at intervals.
    fn rests(&mut self) -> bool {
        if self.now < self.look_at || !self.is_well() {
            return false;
        }
        self.look_at = self.now + ms(50);
        self.left = self.group_messages_left().or_else(|| self.left_to_do());
        self.left.is_none()
    }

    fn finish(&mut self, rested: bool) {
        if self.checker.violation.is_some() {
            return;
        }
        let well = self.is_well();
        let places: Vec<String> = self.places();
        self.checker.require(well, || {
            format!("invariant 5: after the faults not everything runs: {}", places.join(", "))
        });
        let left = self.left.take().unwrap_or_default();
        self.checker.require(rested, || format!("it never comes to rest, left to do: {left}"));
        self.checker.due(self.now);
        self.check_secrets();
        self.check_groups();
        self.check_losses();
        self.check_clocks();
        for (host, node) in replicas(&self.hosts) {
            self.checker.complete(host.id, node.cib().root());
            let agreed = node.attributes().agreed().is_some();
            self.checker.require(agreed, || {
                format!("the node attributes of node {} were never compared", host.id)
            });
        }
    }

    fn places(&self) -> Vec<String> {
        let all = self.workload.once().chain(self.workload.cloned());
        all.map(|r| format!("{r} on {:?}", self.checker.active(r))).collect()
    }
}

/// The daemons that have a CIB replica; vote-only nodes have none.
fn replicas(hosts: &BTreeMap<NodeId, Host>) -> impl Iterator<Item = (&Host, &Node)> {
    let nodes = hosts.values().filter_map(|host| Some((host, &host.daemon.as_ref()?.node)));
    nodes.filter(|(_, node)| !node.only_votes())
}

/// Describes a plan's actions and their nodes.
fn in_words(plan: &Transition) -> String {
    let actions = plan.synapses.iter().map(|synapse| &synapse.action);
    let real = actions.filter(|action| action.kind != crm_graph::ActionKind::Pseudo);
    let word = |a: &crm_graph::Action| format!("{}@{}", a.key, a.on_node.as_deref().unwrap_or("-"));
    real.map(word).collect::<Vec<_>>().join(" ")
}

fn operator() -> Requester {
    let (user, client) = ("root".to_owned(), "sim".to_owned());
    Requester { user, client, ..Requester::default() }
}

fn hash(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}

/// Sets a cluster option.
fn option(name: &str, value: &str) -> Request {
    let xml = format!(
        "<crm_config><cluster_property_set id=\"marks\"><nvpair id=\"{name}\" name=\"{name}\" \
         value=\"{value}\"/></cluster_property_set></crm_config>"
    );
    let target = Target::Section("crm_config".to_owned());
    let operation = Operation::Modify { target, xml, allow_create: true, score: false };
    Request::Cib { operation, force: false }
}
