//! A simulated host: its disk, its daemon, and its physical state.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cib_model::ModelCache;
use cib_store::Version;
use crm_executor::StartedWith;
use crm_history::Recorder;
use crm_node::{Input, Node, Setup};
use fence_agents_sbd::Watcher;
use membership_base::{Incarnation, Instant, NodeId, View};
use membership_quorum::Rules;

use super::alerts::LastAlert;
use super::corosync::Member;
use super::releases::Release;
use super::ring::Ring;
use super::{Network, Run, WALL_MS};
use crate::disk::Disk;

/// How long a missing node may take to return before it is fenced.
pub(crate) const PATIENCE: Duration = Duration::from_millis(3650);

/// Which nodes a daemon has seen go, and when. One that had joined just before is left out: the
/// absences of a node that comes and goes add up, also those that only others have seen.
#[derive(Default)]
pub(crate) struct Absences {
    missing: BTreeMap<NodeId, Instant>,
    joined: BTreeMap<NodeId, Instant>,
}

impl Absences {
    pub(crate) fn view(&mut self, now: Instant, before: &[NodeId], members: &[NodeId]) {
        for node in members.iter().filter(|node| !before.contains(node)) {
            // A transitional view may leave out a node for no time at all.
            if self.missing.remove(node) != Some(now) {
                self.joined.insert(*node, now);
            }
        }
        for node in before.iter().filter(|node| !members.contains(node)) {
            if self.joined.get(node).is_none_or(|at| now.since(*at) >= PATIENCE) {
                self.missing.insert(*node, now);
            }
        }
    }

    pub(crate) fn since(&self, node: NodeId) -> Option<Instant> {
        self.missing.get(&node).copied()
    }
}

/// A daemon that is up.
pub(crate) struct Daemon {
    pub(crate) node: Node,
    /// Its connection to Corosync, while it has one.
    pub(crate) member: Option<Member>,
    /// It has left the ring, and only stops what runs on its host.
    pub(crate) left: bool,
    /// Resources that were migrated to its host after that. Only a fence ends these.
    pub(crate) arrived: Vec<String>,
    /// The ring has refused one of its messages.
    pub(crate) has_overflowed: bool,
    /// It says nothing more, although its ring goes on.
    pub(crate) silent: bool,
    /// The same from the election of a DC on.
    pub(crate) silent_after_election: bool,
    pub(crate) view: View,
    /// The view in which messages are delivered, which may be a transitional one.
    pub(crate) delivering: View,
    /// Since when nodes that were in its view are not.
    pub(crate) absences: Absences,
    /// Distinguishes this daemon from earlier ones, so that late events of those are dropped.
    pub(crate) incarnation: u64,
    /// Inputs caused by effects; they are handled first.
    pub(crate) own: VecDeque<Input>,
    /// The view and version at which its CIB was last compared with the others.
    pub(crate) compared: Option<(u64, Version)>,
    /// Records the history.
    pub(crate) recorder: Recorder,
    /// The last alert of each recipient.
    pub(crate) alerts: BTreeMap<String, LastAlert>,
    /// When it has asked all members for their logs.
    pub(crate) asked_logs: Vec<Instant>,
    /// Reads the CIBs that it plans from.
    pub(crate) cache: ModelCache,
    /// The first thing that it has learned since it requested its last plan.
    pub(crate) missed: Option<String>,
    /// What it watches its disks with, in runs with disks.
    pub(crate) watcher: Option<Watcher>,
}

/// One simulated host.
pub(crate) struct Host {
    pub(crate) id: NodeId,
    pub(crate) power: bool,
    /// How often it has lost its power.
    pub(crate) outages: u32,
    /// When its watchdog was fed last, if it is armed.
    pub(crate) fed_at: Option<Instant>,
    /// When it has lost its power last.
    pub(crate) cut_at: Option<Instant>,
    /// When it was last switched on again.
    pub(crate) powered_at: Option<Instant>,
    /// When it has last told each node that nobody listens on the port.
    pub(crate) answered: BTreeMap<NodeId, Instant>,
    pub(crate) disk: Disk,
    /// When the disk has finished all requests so far.
    pub(crate) errands_end: Instant,
    /// That of its next daemon.
    pub(crate) release: Release,
    /// The ring has no room for the next message.
    pub(crate) ring_is_full: bool,
    /// Its next daemon hangs before it greets the other members.
    pub(crate) hangs_when_joining: bool,
    /// Its next daemon hangs after it has greeted them.
    pub(crate) hangs_after_greeting: bool,
    pub(crate) ring: Option<Ring>,
    pub(crate) daemon: Option<Daemon>,
    /// The last process id of a daemon.
    pub(crate) pids: u32,
    /// The reading of its wall clock when the simulation began.
    pub(crate) clock: Duration,
    /// The end of its pause.
    pub(crate) paused_until: Instant,
    /// The end of a pause of its daemon alone.
    pub(crate) hangs_until: Instant,
    /// The time of its next scheduled wake-up.
    pub(crate) wake_at: Option<Instant>,
    /// Whether it may use the shared storage; lost with the power.
    pub(crate) unfenced: bool,
    /// The started resources, for the next daemon; lost with the power.
    pub(crate) started: BTreeMap<String, StartedWith>,
    /// The node's transient attributes, for a daemon that follows a crash.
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
            outages: 0,
            cut_at: None,
            powered_at: None,
            fed_at: None,
            answered: BTreeMap::new(),
            disk,
            errands_end: Instant(0),
            release: Release::Same,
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
            attributes: Vec::new(),
            at: BTreeMap::new(),
            recurring: BTreeMap::new(),
            moved_away: BTreeMap::new(),
            running: BTreeMap::new(),
        }
    }

    /// When its daemon goes on.
    pub(crate) fn resumes(&self) -> Instant {
        self.paused_until.max(self.hangs_until)
    }

    /// The incarnation of a program that starts now.
    pub(crate) fn next_incarnation(&mut self, now: Instant) -> Incarnation {
        self.disk.incarnation = self.disk.incarnation.next(self.clock + now.since(Instant(0)));
        self.disk.incarnation
    }

    /// Whether its daemon knows that the ring is looking for members. Corosync does not tell.
    pub(crate) fn is_gathering(&self) -> bool {
        let is_own = self.daemon.as_ref().is_some_and(|daemon| daemon.member.is_none());
        is_own && self.ring.as_ref().is_some_and(|ring| ring.gathering)
    }

    /// Starts a daemon from what is on disk.
    pub(crate) fn boot(
        &mut self,
        now: Instant,
        nodes: &BTreeMap<NodeId, String>,
        rules: &Rules,
        network: Network,
        (patience, watchdog): (Duration, Option<Duration>),
    ) {
        let incarnation = self.next_incarnation(now);
        let cib = self.disk.load().expect("what was written in order can be read");
        let recorder = Recorder::new(&cib);
        let (mut nodes, mut unnamed) = (nodes.clone(), BTreeMap::new());
        if network.unnamed {
            unnamed = nodes.keys().map(|id| (*id, format!("10.0.0.{id}"))).collect();
            nodes.extend(unnamed.clone().into_iter().filter(|(id, _)| *id != self.id));
        }
        let node = Node::new(Setup {
            local: self.id,
            nodes,
            unnamed,
            votes: rules.votes.clone(),
            expected_votes: rules.expected_votes,
            votes_only: rules.votes_only.clone(),
            cluster: "sim".to_owned(),
            incarnation,
            // Most runs do without encryption to save time.
            encrypted: true,
            patience,
            // In these runs they are also online whenever they start, whatever the CIB says.
            start_standby: network.unnamed.then_some(false),
            watchdog,
            wall_ms: u64::try_from(self.clock.as_millis()).unwrap_or(u64::MAX),
            zone_s: 0,
            cib,
            started: self.started.clone(),
            left_by: None,
            version: "sim".to_owned(),
        })
        .with_attributes(self.attributes.clone());
        self.fed_at = watchdog.map(|_| now);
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
