//! A simulated host: its disk, its daemon, and its physical state.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cib_model::ModelCache;
use cib_store::Version;
use crm_executor::StartedWith;
use crm_history::Recorder;
use crm_node::{Input, LastStanding, Node, Restart, SelfFencing, Setup};
use fence_agents_sbd::Watcher;
use membership_base::{Incarnation, Instant, NodeId, View};
use membership_quorum::Rules;

use super::alerts::LastAlert;
use super::bmc::Bmc;
use super::corosync::Member;
use super::releases::Release;
use super::ring::Ring;
use super::watchdog::Countdown;
use super::{Network, Run, WALL_MS};
use crate::disk::Disk;

/// The grace period before a missing node is fenced.
pub(crate) const TIME_LIMIT: Duration = Duration::from_millis(3650);

/// The nodes that a daemon has seen leave, and when. Recently joined nodes are excluded, because the absences
/// of a flapping node accumulate, including those that only other nodes saw.
#[derive(Default)]
pub(crate) struct Absences {
    missing: BTreeMap<NodeId, Instant>,
    joined: BTreeMap<NodeId, Instant>,
    /// The nodes that joined in the latest view.
    newcomers: Vec<NodeId>,
    /// The last ring that has waited for a witness. The grace period runs meanwhile.
    pub(crate) witness_asked_at: Option<Instant>,
}

impl Absences {
    pub(crate) fn view(&mut self, now: Instant, before: &[NodeId], members: &[NodeId]) {
        self.newcomers.clear();
        for node in members.iter().filter(|node| !before.contains(node)) {
            // A transitional view may exclude a node for zero time.
            if self.missing.remove(node) != Some(now) {
                self.joined.insert(*node, now);
                self.newcomers.push(*node);
            }
        }
        for node in before.iter().filter(|node| !members.contains(node)) {
            if self.joined.get(node).is_none_or(|at| now.since(*at) >= 2 * TIME_LIMIT) {
                self.missing.insert(*node, self.witness_asked_at.unwrap_or(now));
            }
        }
    }

    /// The daemon has held back the latest view until now, because members had not announced their names.
    pub(crate) fn held_until(&mut self, now: Instant) {
        self.joined.extend(self.newcomers.iter().map(|node| (*node, now)));
    }

    pub(crate) fn since(&self, node: NodeId) -> Option<Instant> {
        self.missing.get(&node).copied()
    }
}

/// A running daemon.
pub(crate) struct Daemon {
    pub(crate) node: Node,
    /// The connection to Corosync, if any.
    pub(crate) member: Option<Member>,
    /// The daemon has left the ring and is only stopping its resources.
    pub(crate) left: bool,
    /// Resources that were migrated to the host after the daemon left. Only a fence stops these.
    pub(crate) arrived: Vec<String>,
    /// The ring has rejected one of the daemon's messages.
    pub(crate) has_overflowed: bool,
    /// The daemon sends no more messages, although its ring keeps running.
    pub(crate) silent: bool,
    /// Like `silent`, starting with the election of a DC.
    pub(crate) silent_after_election: bool,
    pub(crate) view: View,
    /// The view in which messages are delivered, which may be a transitional one.
    pub(crate) delivering: View,
    pub(crate) absences: Absences,
    /// The members of the last view in which the daemon received all join messages and elected a DC.
    pub(crate) greeted_by: Vec<NodeId>,
    /// Distinguishes this daemon from earlier ones, so that their late events are dropped.
    pub(crate) incarnation: u64,
    /// Inputs caused by effects; they are handled first.
    pub(crate) own: VecDeque<Input>,
    /// The view and version at which the CIB was last compared with the other replicas.
    pub(crate) compared: Option<(u64, Version)>,
    /// Records the history.
    pub(crate) recorder: Recorder,
    /// The last alert of each recipient.
    pub(crate) alerts: BTreeMap<String, LastAlert>,
    /// The times at which the daemon requested logs from all members.
    pub(crate) asked_logs: Vec<Instant>,
    /// The model cache for the scheduler's input.
    pub(crate) cache: ModelCache,
    /// The first event that the daemon received after requesting its last plan.
    pub(crate) missed: Option<String>,
    /// The SBD watcher, in runs with disks.
    pub(crate) watcher: Option<Watcher>,
}

/// One simulated host.
pub(crate) struct Host {
    pub(crate) id: NodeId,
    pub(crate) power: bool,
    pub(crate) bmc: Bmc,
    /// The number of power losses.
    pub(crate) outages: u32,
    pub(crate) watchdog: Option<Countdown>,
    /// By how much the daemon's monotonic clock and the watchdog take longer than the simulation's clock.
    pub(crate) slow_percent: u64,
    /// The time of the last power loss.
    pub(crate) cut_at: Option<Instant>,
    /// The time of the last power-on.
    pub(crate) powered_at: Option<Instant>,
    /// The time of the last port-unreachable reply to each node.
    pub(crate) answered: BTreeMap<NodeId, Instant>,
    pub(crate) disk: Disk,
    /// The time at which the disk finishes all queued requests.
    pub(crate) errands_end: Instant,
    /// The release of the next daemon.
    pub(crate) release: Release,
    /// The result of every readiness check; `None` if the daemon runs none.
    pub(crate) readiness: Option<crm_readiness::Verdict>,
    /// The daemon's records of starts, as they are on the disk.
    pub(crate) evidence: crm_readiness::Records,
    /// The ring has no room for the next message.
    pub(crate) ring_is_full: bool,
    /// The next daemon hangs before sending its join message.
    pub(crate) hangs_when_joining: bool,
    /// The next daemon hangs after sending its join message.
    pub(crate) hangs_after_greeting: bool,
    pub(crate) ring: Option<Ring>,
    pub(crate) daemon: Option<Daemon>,
    /// The last process id of a daemon.
    pub(crate) pids: u32,
    /// The wall-clock time at the start of the simulation.
    pub(crate) clock: Duration,
    pub(crate) paused_until: Instant,
    /// The end of a pause that only affects the daemon.
    pub(crate) hangs_until: Instant,
    /// The time of the next scheduled wake-up.
    pub(crate) wake_at: Option<Instant>,
    /// Whether the host may use the shared storage. Reset by a power loss.
    pub(crate) unfenced: bool,
    /// The started resources, for the next daemon. Cleared by a power loss.
    pub(crate) started: BTreeMap<String, StartedWith>,
    /// How many more records can be forced into `started` while the disk is full.
    pub(crate) reserve: usize,
    /// With which it has been unfenced since its boot.
    pub(crate) key: Option<u64>,
    /// Its watchdog accepts every command, and never fires.
    pub(crate) has_dead_watchdog: bool,
    /// For the next daemon, with the time of this one's shutdown.
    pub(crate) last_standing: Option<(LastStanding, Option<Instant>)>,
    pub(crate) daemon_ended_at: Instant,
    /// The node's transient attributes, for the next daemon after a crash.
    pub(crate) attributes: Vec<crm_attributes::Update>,
    /// The parameter with which each resource was last started here.
    pub(crate) at: BTreeMap<String, String>,
    /// The last recurring operation of each resource.
    pub(crate) recurring: BTreeMap<String, String>,
    /// Resources that were migrated away and neither stopped nor started here since, with their
    /// recurring operation at that time.
    pub(crate) moved_away: BTreeMap<String, Option<String>>,
    /// Running agents, by run.
    pub(crate) running: BTreeMap<crm_executor::RunId, Run>,
}

impl Host {
    pub(crate) fn new(id: NodeId, disk: Disk) -> Host {
        Host {
            id,
            power: true,
            bmc: Bmc::default(),
            outages: 0,
            cut_at: None,
            powered_at: None,
            watchdog: None,
            slow_percent: 0,
            answered: BTreeMap::new(),
            disk,
            errands_end: Instant(0),
            release: Release::Same,
            readiness: None,
            evidence: crm_readiness::Records::new(),
            ring_is_full: false,
            hangs_when_joining: false,
            hangs_after_greeting: false,
            ring: None,
            daemon: None,
            pids: 0,
            clock: Duration::from_millis(WALL_MS),
            paused_until: Instant(0),
            hangs_until: Instant(0),
            wake_at: None,
            unfenced: false,
            started: BTreeMap::new(),
            reserve: 0,
            attributes: Vec::new(),
            last_standing: None,
            daemon_ended_at: Instant(0),
            key: None,
            has_dead_watchdog: false,
            at: BTreeMap::new(),
            recurring: BTreeMap::new(),
            moved_away: BTreeMap::new(),
            running: BTreeMap::new(),
        }
    }

    /// What the daemon's monotonic clock shows at a time of the simulation.
    pub(crate) fn local(&self, at: Instant) -> Instant {
        Instant(at.0 * 100 / (100 + self.slow_percent))
    }

    /// The first time of the simulation at which the daemon's monotonic clock shows this.
    pub(crate) fn global(&self, local: Instant) -> Instant {
        let behind = (u128::from(local.0) * u128::from(self.slow_percent)).div_ceil(100);
        Instant(local.0.saturating_add(u64::try_from(behind).unwrap_or(u64::MAX)))
    }

    /// The time at which the daemon resumes.
    pub(crate) fn resumes(&self) -> Instant {
        self.paused_until.max(self.hangs_until)
    }

    /// The incarnation of a program that starts now.
    pub(crate) fn next_incarnation(&mut self, now: Instant) -> Incarnation {
        self.disk.incarnation = self.disk.incarnation.next(self.clock + now.since(Instant(0)));
        self.disk.incarnation
    }

    /// Starts a daemon from the state on disk.
    pub(crate) fn boot(
        &mut self,
        now: Instant,
        nodes: &BTreeMap<NodeId, String>,
        rules: &Rules,
        network: Network,
        (grace_period, watchdog, self_fencing): (Duration, Option<Duration>, SelfFencing),
        abandoned: Vec<NodeId>,
    ) {
        let incarnation = self.next_incarnation(now);
        let cib = self.disk.load();
        let recorder = Recorder::new(&cib);
        let (mut nodes, mut unnamed) = (nodes.clone(), BTreeMap::new());
        if network.unnamed {
            unnamed = nodes.keys().map(|id| (*id, format!("10.0.0.{id}"))).collect();
            nodes.extend(unnamed.clone().into_iter().filter(|(id, _)| *id != self.id));
        }
        let node = Node::new(Setup {
            workloads: workloads_list::ALL,
            local: self.id,
            nodes,
            unnamed,
            votes: rules.votes.clone(),
            expected_votes: rules.expected_votes,
            votes_only: rules.votes_only.clone(),
            cluster: "sim".to_owned(),
            incarnation,
            // Most runs disable encryption to save time.
            encrypted: true,
            grace_period,
            // In these runs, nodes also always start online, regardless of the CIB.
            start_standby: network.unnamed.then_some(false),
            watchdog,
            wall_ms: u64::try_from(self.clock.as_millis()).unwrap_or(u64::MAX),
            zone_s: 0,
            cib,
            started: self.started.clone(),
            left_by: None,
            version: "sim".to_owned(),
        })
        .with_attributes(self.attributes.clone())
        .with_abandoned(abandoned)
        .with_last_standing(self.last_standing.take().map(
            |(record, stopped_at)| match stopped_at {
                Some(at) => (record, Restart::AfterShutdown { ago: now.since(at) }),
                None => (record, Restart::AfterCrash { ago: now.since(self.daemon_ended_at) }),
            },
        ))
        .with_grace_extension(network.grace_extension)
        .with_voting(super::votes::voting(self.id, rules))
        .with_self_fencing(self_fencing);
        let node =
            if self.readiness.is_some() { node.with_evidence(self.evidence.clone()) } else { node };
        self.reserve = crm_node::RESERVED_RECORDS;
        self.daemon = Some(Daemon {
            member: None,
            left: false,
            has_overflowed: false,
            arrived: Vec::new(),
            silent: false,
            silent_after_election: false,
            node,
            view: View::default(),
            delivering: View::default(),
            absences: Absences::default(),
            greeted_by: Vec::new(),
            incarnation: incarnation.0,
            own: VecDeque::new(),
            compared: None,
            recorder,
            alerts: BTreeMap::new(),
            asked_logs: Vec::new(),
            cache: ModelCache::default(),
            missed: None,
            watcher: None,
        });
        self.running.clear();
    }
}
