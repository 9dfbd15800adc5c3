//! Real nodes on an ideal ring, with one resource.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write;
use std::time::Duration;

use cib_store::Requester;
use cib_xml::Doc;
use crm_api::Request;
use crm_attributes::Update;
use crm_executor::{Operation, Outcome as Ending, StartedWith, code};
use crm_node::{AgentFailure, Input, LastStanding, Node, Restart, Setup};
use membership_base::{Delivered, Guarantee, Incarnation, Instant, NodeId, PROTOCOL, View};
use membership_quorum::{Device, Report, Rules, Views};

use super::copies::{self, Replica};
use super::devices::{Behaviour, Call};
use super::surroundings::Surroundings;
use super::watchdogs::Countdown;
use super::witness::{Link, Witness};
use crate::disk::Disk;

pub(super) const RESOURCE: &str = "service";
/// By then, the resource runs and the devices are verified.
const WARM_UP_MS: u64 = 40_000;
/// The time after a fault within which the resource must run again.
const RECOVERY_MS: u64 = 150_000;
/// After a repair, an agent's login is faster than this.
const MERGE_MS: u64 = 700;
/// Both nodes of a volume report their copies within this time.
const REPORT_MS: u64 = 5000;
/// Devices that stay unreachable repeat the same moments.
const MOMENTS_MAX: usize = 12;
/// A standby, its plan and the agreement on the turns take fewer messages than this.
const MESSAGES_MAX: u8 = 12;
/// A ring may have several views.
const VIEWS_PER_RING: u64 = 16;

/// What a cluster has besides its fence devices.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Layout {
    pub(super) nodes: u32,
    pub(super) has_watchdogs: bool,
    pub(super) has_witness: bool,
    /// Whether [`Fault::LoseMessage`] is tried.
    pub(super) loses_messages: bool,
    /// The resource is the primary of a volume with copies on the first two nodes.
    pub(super) has_copies: bool,
    /// The nodes with odd ids share a site, and so do those with even ones.
    pub(super) has_sites: bool,
}

impl Layout {
    pub(super) const fn plain(nodes: u32) -> Layout {
        Layout {
            nodes,
            has_watchdogs: false,
            has_witness: false,
            loses_messages: false,
            has_copies: false,
            has_sites: false,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Fault {
    Isolate(u32),
    /// All nodes lose each other and the devices.
    SwitchFails,
    Heal,
    /// The nodes stay apart.
    DevicesReturn,
    /// Its device keeps working.
    SwitchOff(u32),
    RestartDaemon(u32),
    /// Its device reads "off" until the next command.
    FalseReading(u32),
    /// It reaches neither the nodes nor the witness.
    CutOff(u32),
    /// The node is put into standby. After so many messages, the next one reaches only its sender, which is isolated.
    LoseMessage {
        standby: u32,
        after: u8,
    },
    /// Replication ends for the rest of the run, and the primary goes on alone.
    Lag,
    /// Only the link between the sites fails.
    CutLink,
    /// All nodes in the site of this one are switched off.
    LoseSite(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Violation {
    RunsTwice,
    /// The node that was lost with the resource has neither rejoined nor had its fence confirmed.
    StartBeforeFence,
    /// A partition has quorum and working devices, but not the resource.
    NotRecovered,
    /// A copy that lags was promoted.
    LostWrites,
    /// The nodes have powered each other off.
    AllFenced,
    /// Only the link between two halves has failed, and the one with the resource was fenced, although there is a
    /// witness, or although the other copy lags.
    ServingSideFenced,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Outcome {
    pub(super) violation: Option<Violation>,
    /// The log, if there is a violation.
    pub(super) trace: String,
    pub(super) starts: u32,
    /// The faults that are possible at each moment after the last one.
    pub(super) next: Vec<(usize, Fault)>,
}

pub(super) enum Due {
    Start(u32),
    Merge,
    /// A round of the thread that feeds the watchdog.
    Watchdog(u32),
    Login(Call),
    PowerOff {
        node: u32,
        is_cycle: bool,
    },
    Answer(Call, Result<String, AgentFailure>),
}

impl Due {
    pub(super) fn call(&self) -> Option<&Call> {
        match self {
            Due::Login(call) | Due::Answer(call, _) => Some(call),
            Due::Start(_) | Due::Merge | Due::Watchdog(_) | Due::PowerOff { .. } => None,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Agenda,
    Node(u32),
    Witness,
}

pub(super) struct Daemon {
    pub(super) node: Node,
    pub(super) views: Views,
    /// The number of its ring; 0 before the first.
    pub(super) ring: u64,
    pub(super) link: Option<Link>,
}

impl Daemon {
    /// Those of the ring, whose view may still wait for the witness.
    pub(super) fn members(&self) -> &[NodeId] {
        &self.views.view().members
    }
}

#[derive(Default)]
pub(super) struct Host {
    pub(super) has_power: bool,
    pub(super) reads_off: bool,
    /// The power-off commands that its device has received.
    pub(super) commands: u32,
    is_isolated: bool,
    pub(super) is_cut_from_witness: bool,
    pub(super) watchdog: Option<Countdown>,
    /// Its daemon has joined other nodes, and has had no round of its watchdog among them. It has promised nothing yet.
    pub(super) is_arming: bool,
    /// A command has cut its power, and it has not rejoined since.
    is_fenced: bool,
    pub(super) last_standing: Option<LastStanding>,
    pub(super) daemon: Option<Daemon>,
    pub(super) disk: Disk,
    pub(super) started: BTreeMap<String, StartedWith>,
    /// A volume counts while it is promoted.
    pub(super) active: BTreeSet<String>,
    pub(super) copy: Replica,
    /// The other nodes cannot know that it does not run the resource.
    is_suspect: bool,
}

impl Host {
    fn has_quorum(&self) -> bool {
        self.daemon.as_ref().is_some_and(|daemon| daemon.views.view().quorate)
    }
}

pub(super) struct Cluster {
    pub(super) behaviour: Behaviour,
    pub(super) now_ms: u64,
    pub(super) reaches_devices: bool,
    /// By time and number.
    pub(super) agenda: BTreeMap<(u64, u64), Due>,
    pub(super) witness: Option<Witness>,
    pub(super) hosts: BTreeMap<u32, Host>,
    pub(super) inputs: VecDeque<(u32, Input)>,
    pub(super) layout: Layout,
    are_sites_apart: bool,
    /// See [`Fault::LoseMessage`].
    messages_left: Option<u8>,
    has_standby: bool,
    /// See [`Violation::ServingSideFenced`].
    favourite: Option<u32>,
    /// All but [`Fault::Lag`].
    faults: usize,
    /// Numbers the agenda, the views and the incarnations.
    counter: u64,
    is_moment: bool,
    outcome: Outcome,
}

fn configuration(layout: Layout, holder: u32) -> Doc {
    let mut resources =
        format!("<primitive id='{RESOURCE}' class='ocf' provider='heartbeat' type='Dummy'/>");
    let mut constraints =
        format!("<rsc_location id='l' rsc='{RESOURCE}' node='n{holder}' score='100'/>");
    if layout.has_copies {
        (resources, constraints) = copies::configuration(layout.nodes, holder);
    }

    for n in 1..=layout.nodes {
        let _ = write!(
            resources,
            "<primitive id='bmc{n}' class='stonith' type='fence_ipmilan'><instance_attributes id='p{n}'>\
             <nvpair id='a{n}' name='ip' value='10.0.0.{n}'/><nvpair id='h{n}' name='pcmk_host_list' value='n{n}'/>\
             </instance_attributes></primitive>"
        );
    }

    // With `freeze`, only the watchdog ends the resource on a node without quorum.
    let mut options = "";
    if layout.has_watchdogs {
        options = "<cluster_property_set id='o'><nvpair id='w' name='fencing-watchdog-timeout' value='10s'/>\
                   <nvpair id='d' name='fencing-watchdog-device' value='auto'/>\
                   <nvpair id='q' name='no-quorum-policy' value='freeze'/></cluster_property_set>";
    }
    let cib = format!(
        "<cib validate-with='none' admin_epoch='0' epoch='1' num_updates='0'><configuration><crm_config>{options}</crm_config><nodes/>\
         <resources>{resources}</resources><constraints>{constraints}</constraints></configuration><status/></cib>"
    );
    Doc::parse(&cib).unwrap()
}

/// The run.
impl Cluster {
    pub(super) fn new(layout: Layout, behaviour: Behaviour, holder: u32) -> Cluster {
        let nodes = layout.nodes;
        let mut cluster = Cluster {
            behaviour,
            now_ms: 0,
            reaches_devices: true,
            agenda: BTreeMap::new(),
            hosts: (1..=nodes).map(|n| (n, Host { has_power: true, ..Host::default() })).collect(),
            witness: layout.has_witness.then(Witness::new),
            inputs: VecDeque::new(),
            layout,
            are_sites_apart: false,
            messages_left: None,
            has_standby: false,
            favourite: None,
            faults: 0,
            counter: 0,
            is_moment: false,
            outcome: Outcome::default(),
        };
        for node in 1..=nodes {
            cluster.start_daemon(node, configuration(layout, holder));
            if layout.has_watchdogs {
                cluster.after(0, Due::Watchdog(node));
            }
        }
        cluster.form_views();

        while cluster.run_to_moment(WARM_UP_MS) {}
        assert!(cluster.host(holder).active.contains(RESOURCE), "{}", cluster.outcome.trace);
        cluster.outcome.trace.clear();
        cluster
    }

    pub(super) fn replay(mut self, history: &[(usize, Fault)]) -> Outcome {
        let mut end_ms = self.now_ms;
        for (moments, fault) in history {
            for _ in 0..=*moments {
                self.run_to_moment(end_ms);
            }
            self.inject(*fault);
            end_ms = self.now_ms + RECOVERY_MS;
        }

        for moment in 0.. {
            let is_last = !self.run_to_moment(end_ms);
            if moment < MOMENTS_MAX || is_last {
                let possible = self.possible_faults();
                self.outcome.next.extend(possible.into_iter().map(|fault| (moment, fault)));
            }
            if is_last {
                break;
            }
        }

        self.check_recovery();
        if self.outcome.violation.is_none() {
            self.outcome.trace = String::new();
        }
        self.outcome
    }

    /// Returns false if there is none before `end_ms`.
    fn run_to_moment(&mut self, end_ms: u64) -> bool {
        loop {
            self.settle();
            if std::mem::take(&mut self.is_moment) {
                return true;
            }

            let timers = self.hosts.iter().filter_map(|(id, host)| {
                let at = host.daemon.as_ref()?.node.poll_timeout()?;
                Some((at.0.div_ceil(1_000_000), Timer::Node(*id)))
            });
            let planned = self.agenda.keys().next().map(|(at_ms, _)| (*at_ms, Timer::Agenda));
            let of_witness =
                self.witness_due().map(|at| (at.0.div_ceil(1_000_000), Timer::Witness));
            let Some((at_ms, timer)) =
                timers.chain(planned).chain(of_witness).min().filter(|(at_ms, _)| *at_ms <= end_ms)
            else {
                self.now_ms = end_ms;
                return false;
            };

            self.now_ms = self.now_ms.max(at_ms);
            match timer {
                Timer::Agenda => self.run_agenda(),
                Timer::Node(id) => self.call_node(id, Node::handle_timeout),
                Timer::Witness => self.witness_timeout(),
            }
        }
    }

    fn run_agenda(&mut self) {
        match self.agenda.pop_first().unwrap().1 {
            Due::Start(node) => {
                let cib = self.host(node).disk.load();
                self.start_daemon(node, cib);
                self.form_views();
            }
            Due::Merge => self.form_views(),
            Due::Watchdog(node) => self.watchdog_round(node),
            Due::Login(call) => self.login(call),
            Due::PowerOff { node, is_cycle } => {
                let host = self.host(node);
                host.is_fenced |= host.has_power;
                if self.hosts.values().all(|host| host.is_fenced) && !self.has_successor(node) {
                    self.violate(Violation::AllFenced);
                } else if self.favourite == Some(node) {
                    self.violate(Violation::ServingSideFenced);
                }

                self.power_off(node);
                if is_cycle {
                    self.power_on(node);
                }
            }
            Due::Answer(call, result) => {
                if call.cuts_off() {
                    self.moment(&format!("{call:?} ends: {result:?}"));
                    let target = self.host(call.target);
                    target.is_suspect &= result.is_err() || target.active.contains(RESOURCE);
                }
                self.inputs
                    .push_back((call.by, Input::FenceAgentFinished { run: call.run, result }));
            }
        }
    }

    pub(super) fn after(&mut self, delay_ms: u64, due: Due) {
        self.counter += 1;
        self.agenda.insert((self.now_ms + delay_ms, self.counter), due);
    }

    pub(super) fn moment(&mut self, text: &str) {
        self.is_moment = true;
        self.log(text);
    }

    pub(super) fn log(&mut self, text: &str) {
        let _ = writeln!(self.outcome.trace, "{:>7} {text}", self.now_ms);
    }

    pub(super) fn host(&mut self, node: u32) -> &mut Host {
        self.hosts.get_mut(&node).unwrap()
    }

    pub(super) fn now(&self) -> Instant {
        Instant(self.now_ms * 1_000_000)
    }
}

/// The faults, and the ring.
impl Cluster {
    fn possible_faults(&self) -> Vec<Fault> {
        let mut faults = Vec::new();
        faults.push(if self.reaches_devices { Fault::SwitchFails } else { Fault::DevicesReturn });
        if self.are_sites_apart || self.hosts.values().any(|host| host.is_isolated) {
            faults.push(Fault::Heal);
        }
        if self.layout.has_sites && !self.are_sites_apart {
            faults.extend([Fault::CutLink, Fault::LoseSite(1), Fault::LoseSite(2)]);
        }
        if self.layout.has_copies && self.faults == 0 && !self.has_lagging_copy() {
            faults.push(Fault::Lag);
        }

        let connected = self.hosts.values().filter(|host| !host.is_isolated).count();
        for (&node, host) in self.hosts.iter().filter(|(_, host)| host.daemon.is_some()) {
            faults.extend([Fault::SwitchOff(node), Fault::RestartDaemon(node)]);

            // Between two nodes, it is the same which one is isolated.
            let is_last = self.hosts.range(node + 1..).all(|(_, other)| other.is_isolated);
            if !host.is_isolated && (connected > 2 || (connected == 2 && is_last)) {
                faults.push(Fault::Isolate(node));
            }
            if (host.is_isolated || connected == 1) && !host.reads_off {
                faults.push(Fault::FalseReading(node));
            }
            if self.layout.has_witness && !host.is_cut_from_witness {
                faults.push(Fault::CutOff(node));
            }
            if self.layout.loses_messages {
                faults.extend(
                    (0..MESSAGES_MAX).map(|after| Fault::LoseMessage { standby: node, after }),
                );
            }
        }
        faults
    }

    fn inject(&mut self, fault: Fault) {
        self.moment(&format!("== {fault:?}"));
        self.faults += usize::from(fault != Fault::Lag);
        self.favourite = self.side_that_must_win(fault);

        match fault {
            Fault::Isolate(node) => {
                self.host(node).is_isolated = true;
                self.form_views();
            }
            Fault::SwitchFails => {
                self.reaches_devices = false;
                self.hosts.values_mut().for_each(|host| host.is_isolated = true);
                self.form_views();
            }
            Fault::Heal => {
                self.reaches_devices = true;
                self.are_sites_apart = false;
                for host in self.hosts.values_mut() {
                    host.is_isolated = false;
                    host.is_cut_from_witness = false;
                }
                self.after(MERGE_MS, Due::Merge);
            }
            Fault::DevicesReturn => self.reaches_devices = true,
            Fault::SwitchOff(node) => self.power_off(node),
            Fault::RestartDaemon(node) => {
                self.end_daemon(node);
                self.form_views();
                self.after(1000, Due::Start(node));
            }
            Fault::FalseReading(node) => self.host(node).reads_off = true,
            Fault::CutOff(node) => {
                self.host(node).is_cut_from_witness = true;
                self.host(node).is_isolated = true;
                self.form_views();
            }
            Fault::LoseMessage { standby, after } => {
                self.has_standby = true;
                self.messages_left = Some(after);
                let update = Update::set(&format!("n{standby}"), "standby", "on");
                let who = Requester { user: "root".to_owned(), ..Requester::default() };
                let request = Request::UpdateAttributes(vec![update]);
                self.inputs.push_back((standby, Input::Client { id: 1, who, request }));
            }
            Fault::Lag => {
                self.end_replication();
                // No rule can use a change that has not been reported.
                let reported_ms = self.now_ms + REPORT_MS;
                while self.run_to_moment(reported_ms) {}
            }
            Fault::CutLink => {
                self.are_sites_apart = true;
                self.form_views();
            }
            Fault::LoseSite(first) => {
                let nodes = Vec::from_iter((first..=self.layout.nodes).step_by(2));
                // The ring notices no survivor in that site.
                for node in &nodes {
                    self.host(*node).has_power = false;
                    self.end_daemon(*node);
                }
                for node in nodes {
                    self.power_off(node);
                }
            }
        }
    }

    /// By the node on that side which has the resource.
    fn side_that_must_win(&self, fault: Fault) -> Option<u32> {
        let is_even_split = match fault {
            Fault::Isolate(_) => self.layout.nodes == 2,
            Fault::CutLink => true,
            _ => false,
        };
        let is_preferred = self.layout.has_witness || self.has_lagging_copy();
        if self.faults != 1 || !is_even_split || !is_preferred {
            return None;
        }
        self.holder()
    }

    pub(super) fn holder(&self) -> Option<u32> {
        let mut holders = self.hosts.iter().filter(|(_, host)| host.active.contains(RESOURCE));
        holders.next().map(|(node, _)| *node)
    }

    pub(super) fn power_off(&mut self, node: u32) {
        self.moment(&format!("n{node} loses its power"));
        self.host(node).has_power = false;
        self.end_daemon(node);

        let host = self.host(node);
        host.watchdog = None;
        host.active.clear();
        host.copy.is_attached = false;
        host.started.clear();
        host.last_standing = None;
        self.form_views();
    }

    pub(super) fn end_daemon(&mut self, node: u32) {
        self.hang_up(node);
        self.close_watchdog(node);
        self.host(node).daemon = None;
        self.agenda.retain(|_, due| match due {
            Due::Start(starting) => *starting != node,
            _ => due.call().is_none_or(|call| call.by != node),
        });
    }

    fn start_daemon(&mut self, node: u32, cib: Doc) {
        let votes: BTreeMap<NodeId, u32> = self.hosts.keys().map(|id| (NodeId(*id), 1)).collect();
        let has_witness = self.layout.has_witness;
        let expected_votes = votes.values().sum::<u32>() + u32::from(has_witness);
        let timeout = Duration::from_secs(10);
        let mut views = Views::new(Rules {
            enabled: true,
            me: NodeId(node),
            votes: votes.clone(),
            votes_only: BTreeSet::new(),
            expected_votes,
            two_node: expected_votes == 2,
            wait_for_all: expected_votes == 2,
            tie_breaker: None,
            last_man_standing: None,
            allow_downscale: false,
            device: has_witness.then_some(Device {
                votes: 1,
                timeout,
                settings: 0,
                may_linger: false,
            }),
        });

        self.counter += 1;
        let setup = Setup {
            workloads: workloads_list::ALL,
            local: NodeId(node),
            nodes: votes.keys().map(|id| (*id, format!("n{id}"))).collect(),
            unnamed: BTreeMap::new(),
            votes,
            expected_votes,
            votes_only: BTreeSet::new(),
            cluster: "model".to_owned(),
            incarnation: Incarnation(self.counter),
            wall_ms: 1_700_000_000_000,
            zone_s: 0,
            cib,
            started: self.host(node).started.clone(),
            left_by: None,
            encrypted: true,
            grace_period: Duration::from_secs(6),
            start_standby: None,
            watchdog: None,
            version: "0".to_owned(),
        };

        let link = has_witness.then(|| Link::new(node, self.layout.nodes));
        let host = self.host(node);
        let kept = host
            .last_standing
            .take()
            .map(|record| (record, Restart::AfterCrash { ago: Duration::ZERO }));
        let node = Node::new(setup).with_last_standing(kept);
        if node.was_last_standing() {
            views.resume();
        }
        host.daemon = Some(Daemon { node, views, ring: 0, link });
    }

    pub(super) fn daemon(&mut self, node: NodeId) -> &mut Daemon {
        self.host(node.0).daemon.as_mut().unwrap()
    }

    fn form_views(&mut self) {
        let mut partitions: BTreeMap<(Option<u32>, bool), Vec<NodeId>> = BTreeMap::new();
        for (&node, host) in self.hosts.iter().filter(|(_, host)| host.daemon.is_some()) {
            let is_beyond_link = self.are_sites_apart && node.is_multiple_of(2);
            let partition = (host.is_isolated.then_some(node), is_beyond_link);
            partitions.entry(partition).or_default().push(NodeId(node));
        }
        for members in partitions.into_values() {
            if members.iter().any(|member| self.daemon(*member).members() != members) {
                self.install(&members);
            }
        }
    }

    fn install(&mut self, members: &[NodeId]) {
        self.moment(&format!("view of {members:?}"));
        self.counter += 1;
        let id = self.counter * VIEWS_PER_RING;
        let now = self.now();
        let attachments =
            members.iter().map(|id| (*id, self.daemon(*id).views.quorum().attachment())).collect();
        let origins: BTreeMap<NodeId, u64> =
            members.iter().map(|id| (*id, self.daemon(*id).ring)).collect();

        for member in members {
            let comes_along = |other: &&NodeId| {
                *other == member || (origins[member] != 0 && origins[*other] == origins[member])
            };
            let view = View {
                id,
                members: members.to_vec(),
                transitional_members: members.iter().filter(comes_along).copied().collect(),
                version: PROTOCOL.highest,
                ..View::default()
            };

            let is_new = origins[member] == 0 && members.len() > 1;
            self.host(member.0).is_arming |= is_new && self.layout.has_watchdogs;

            self.daemon(*member).ring = id;
            self.ask_witness(*member, members);
            self.daemon(*member).views.install(now, view, Some(&attachments));
            self.pass_on(*member);
        }
    }

    /// Gives a node the views and messages that do not wait for the witness.
    pub(super) fn pass_on(&mut self, member: NodeId) {
        while let Some(report) = self.daemon(member).views.poll() {
            let input = match report {
                Report::View(view) => {
                    self.report_quorum(member, view.quorate);
                    Input::View(view)
                }
                Report::Delivered(message) => Input::Delivered(message),
            };
            self.inputs.push_back((member.0, input));
        }
    }

    /// The members of a node's ring whose daemons still run in it.
    pub(super) fn receivers(&mut self, sender: u32) -> Vec<NodeId> {
        let ring = self.daemon(NodeId(sender)).ring;
        let is_in_ring =
            |host: &Host| host.daemon.as_ref().is_some_and(|daemon| daemon.ring == ring);
        self.hosts.iter().filter(|(_, host)| is_in_ring(host)).map(|(id, _)| NodeId(*id)).collect()
    }

    pub(super) fn broadcast(&mut self, sender: u32, bytes: &[u8], guarantee: Guarantee) {
        // A safe message is not delivered before every member has it.
        let mut is_lost = false;
        if guarantee == Guarantee::Agreed
            && let Some(left) = self.messages_left
        {
            self.messages_left = left.checked_sub(1);
            is_lost = left == 0;
        }

        let receivers = if is_lost { vec![NodeId(sender)] } else { self.receivers(sender) };
        for member in receivers {
            let message = Delivered { sender: NodeId(sender), bytes: bytes.to_vec() };
            self.daemon(member).views.deliver(message);
            self.pass_on(member);
        }

        if is_lost {
            self.log(&format!("a message of n{sender} is lost"));
            self.host(sender).is_isolated = true;
            self.form_views();
        }
    }
}

/// The nodes' effects, and the invariants.
impl Cluster {
    fn settle(&mut self) {
        loop {
            while let Some((id, input)) = self.inputs.pop_front() {
                self.call_node(id, |node, now| node.handle(now, input));
            }
            if !self.exchange_with_witness() {
                return;
            }
        }
    }

    pub(super) fn call_node(&mut self, id: u32, call: impl FnOnce(&mut Node, Instant)) {
        let now = self.now();
        let side_max = if self.layout.has_sites { 2 } else { 1 };
        let host = self.host(id);
        let Some(daemon) = &mut host.daemon else { return };
        call(&mut daemon.node, now);
        if daemon.members().len() > side_max {
            host.is_suspect = host.active.contains(RESOURCE);
            host.is_fenced = false;
        }

        while let Some(effect) =
            self.host(id).daemon.as_mut().and_then(|daemon| daemon.node.poll_effect())
        {
            let answer = crm_node::execute(effect, &mut Surroundings { cluster: self, id });
            self.inputs.extend(answer.map(|input| (id, input)));
        }
    }

    pub(super) fn run_agent(&mut self, id: u32, operation: &Operation) -> Ending {
        if operation.action == volume_workload::OBSERVE {
            return self.observe_copy(id);
        }
        if self.layout.has_copies && operation.resource == RESOURCE {
            return Ending::done(self.run_drbd_agent(id, operation));
        }
        if operation.resource == RESOURCE && operation.action == "start" {
            self.check_start(id);
        }

        let active = &mut self.host(id).active;
        match operation.action.as_str() {
            "start" => _ = active.insert(operation.resource.clone()),
            "stop" => _ = active.remove(&operation.resource),
            _ if !active.contains(&operation.resource) => return Ending::done(code::NOT_RUNNING),
            _ => {}
        }
        Ending::done(code::OK)
    }

    pub(super) fn check_start(&mut self, id: u32) {
        let others = || self.hosts.iter().filter(|(node, _)| **node != id).map(|(_, host)| host);
        if others().any(|host| host.active.contains(RESOURCE)) {
            self.violate(Violation::RunsTwice);
        } else if !self.layout.has_watchdogs && others().any(|host| host.is_suspect) {
            // The end of a watchdog's time shows nowhere, so for that only the reset itself counts.
            self.violate(Violation::StartBeforeFence);
        }

        self.host(id).is_suspect = true;
        self.outcome.starts += 1;
    }

    /// Whether a node has lost the witness, which now votes for another. That one has to fence it, even if it has lost
    /// the split and has rebooted since.
    fn has_successor(&self, node: u32) -> bool {
        let mut others = self.hosts.iter().filter(|(id, _)| **id != node);
        self.hosts[&node].is_cut_from_witness && others.any(|(_, host)| host.has_quorum())
    }

    fn check_recovery(&mut self) {
        let quorate: Vec<&Host> = self.hosts.values().filter(|host| host.has_quorum()).collect();
        // A device that was caught reading "off" for a member is not used, nor is a watchdog that was never announced.
        let can_fence = self.reaches_devices
            && self.hosts.values().all(|host| !host.reads_off && !host.is_arming);

        // The node in standby may have won before its standby was known.
        if can_fence
            && !self.has_standby
            && quorate.iter().any(|host| !self.layout.has_copies || host.copy.is_current())
            && !quorate.iter().any(|host| host.active.contains(RESOURCE))
        {
            self.violate(Violation::NotRecovered);
        }
    }

    pub(super) fn violate(&mut self, violation: Violation) {
        self.log(&format!("!! {violation:?}"));
        self.outcome.violation.get_or_insert(violation);
    }
}
