//! Real nodes on an ideal ring, with one resource.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use cib_xml::Doc;
use crm_executor::{Operation, StartedWith, code};
use crm_node::{AgentFailure, Effect, Input, LastStanding, Node, Restart, Setup};
use crm_scheduler::PlanFlags;
use membership_base::{Delivered, Incarnation, Instant, NodeId, PROTOCOL, View};
use membership_quorum::{Rules, Votequorum};

use super::devices::{Behaviour, Call};
use crate::disk::Disk;

const RESOURCE: &str = "service";
/// By then, the resource runs and the devices are verified.
const WARM_UP_MS: u64 = 40_000;
/// The time after a fault within which the resource must run again.
const RECOVERY_MS: u64 = 150_000;
/// After a repair, an agent's login is faster than this.
const MERGE_MS: u64 = 700;
/// Devices that stay unreachable repeat the same moments.
const MOMENTS_MAX: usize = 12;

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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Violation {
    RunsTwice,
    /// The node that was lost with the resource has neither rejoined nor had its fence confirmed.
    StartBeforeFence,
    /// A partition has quorum and working devices, but not the resource.
    NotRecovered,
    /// The nodes have powered each other off.
    AllFenced,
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
    Login(Call),
    PowerOff { node: u32, is_cycle: bool },
    Answer(Call, Result<String, AgentFailure>),
}

impl Due {
    pub(super) fn call(&self) -> Option<&Call> {
        match self {
            Due::Login(call) | Due::Answer(call, _) => Some(call),
            Due::Start(_) | Due::Merge | Due::PowerOff { .. } => None,
        }
    }
}

struct Daemon {
    node: Node,
    quorum: Votequorum,
    view: View,
}

#[derive(Default)]
pub(super) struct Host {
    pub(super) has_power: bool,
    pub(super) reads_off: bool,
    /// The power-off commands that its device has received.
    pub(super) commands: u32,
    is_isolated: bool,
    /// A command has cut its power, and it has not rejoined since.
    is_fenced: bool,
    last_standing: Option<LastStanding>,
    daemon: Option<Daemon>,
    disk: Disk,
    started: BTreeMap<String, StartedWith>,
    active: BTreeSet<String>,
    /// The other nodes cannot know that it does not run the resource.
    is_suspect: bool,
}

pub(super) struct Cluster {
    pub(super) behaviour: Behaviour,
    pub(super) now_ms: u64,
    pub(super) reaches_devices: bool,
    /// By time and number.
    pub(super) agenda: BTreeMap<(u64, u64), Due>,
    hosts: BTreeMap<u32, Host>,
    inputs: VecDeque<(u32, Input)>,
    /// Numbers the agenda, the views and the incarnations.
    counter: u64,
    is_moment: bool,
    outcome: Outcome,
}

fn configuration(nodes: u32, holder: u32) -> Doc {
    let mut resources =
        format!("<primitive id='{RESOURCE}' class='ocf' provider='heartbeat' type='Dummy'/>");
    for n in 1..=nodes {
        let _ = write!(
            resources,
            "<primitive id='bmc{n}' class='stonith' type='fence_ipmilan'><instance_attributes id='p{n}'>\
             <nvpair id='a{n}' name='ip' value='10.0.0.{n}'/><nvpair id='h{n}' name='pcmk_host_list' value='n{n}'/>\
             </instance_attributes></primitive>"
        );
    }
    let cib = format!(
        "<cib validate-with='none' admin_epoch='0' epoch='1' num_updates='0'><configuration><crm_config/><nodes/>\
         <resources>{resources}</resources><constraints>\
         <rsc_location id='l' rsc='{RESOURCE}' node='n{holder}' score='100'/></constraints></configuration><status/></cib>"
    );
    Doc::parse(&cib).unwrap()
}

/// The run.
impl Cluster {
    pub(super) fn new(nodes: u32, behaviour: Behaviour, holder: u32) -> Cluster {
        let mut cluster = Cluster {
            behaviour,
            now_ms: 0,
            reaches_devices: true,
            agenda: BTreeMap::new(),
            hosts: (1..=nodes).map(|n| (n, Host { has_power: true, ..Host::default() })).collect(),
            inputs: VecDeque::new(),
            counter: 0,
            is_moment: false,
            outcome: Outcome::default(),
        };
        for node in 1..=nodes {
            cluster.start_daemon(node, configuration(nodes, holder));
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
                Some((at.0.div_ceil(1_000_000), Some(*id)))
            });
            let planned = self.agenda.keys().next().map(|(at_ms, _)| (*at_ms, None));
            let Some((at_ms, timer)) =
                timers.chain(planned).min().filter(|(at_ms, _)| *at_ms <= end_ms)
            else {
                self.now_ms = end_ms;
                return false;
            };

            self.now_ms = self.now_ms.max(at_ms);
            match timer {
                Some(id) => self.call_node(id, Node::handle_timeout),
                None => self.run_agenda(),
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
            Due::Login(call) => self.login(call),
            Due::PowerOff { node, is_cycle } => {
                let host = self.host(node);
                host.is_fenced |= host.has_power;
                if self.hosts.values().all(|host| host.is_fenced) {
                    self.violate(Violation::AllFenced);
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

    fn log(&mut self, text: &str) {
        let _ = writeln!(self.outcome.trace, "{:>7} {text}", self.now_ms);
    }

    pub(super) fn host(&mut self, node: u32) -> &mut Host {
        self.hosts.get_mut(&node).unwrap()
    }

    fn now(&self) -> Instant {
        Instant(self.now_ms * 1_000_000)
    }
}

/// The faults, and the ring.
impl Cluster {
    fn possible_faults(&self) -> Vec<Fault> {
        let mut faults = Vec::new();
        faults.push(if self.reaches_devices { Fault::SwitchFails } else { Fault::DevicesReturn });
        if self.hosts.values().any(|host| host.is_isolated) {
            faults.push(Fault::Heal);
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
        }
        faults
    }

    fn inject(&mut self, fault: Fault) {
        self.moment(&format!("== {fault:?}"));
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
                self.hosts.values_mut().for_each(|host| host.is_isolated = false);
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
        }
    }

    fn power_off(&mut self, node: u32) {
        self.moment(&format!("n{node} loses its power"));
        self.end_daemon(node);

        let host = self.host(node);
        host.has_power = false;
        host.active.clear();
        host.started.clear();
        host.last_standing = None;
        self.form_views();
    }

    fn end_daemon(&mut self, node: u32) {
        self.host(node).daemon = None;
        self.agenda.retain(|_, due| match due {
            Due::Start(starting) => *starting != node,
            _ => due.call().is_none_or(|call| call.by != node),
        });
    }

    fn start_daemon(&mut self, node: u32, cib: Doc) {
        let votes: BTreeMap<NodeId, u32> = self.hosts.keys().map(|id| (NodeId(*id), 1)).collect();
        let expected_votes = votes.values().sum();
        let mut quorum = Votequorum::new(Rules {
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
            device: None,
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

        let host = self.host(node);
        let kept = host
            .last_standing
            .take()
            .map(|record| (record, Restart::AfterCrash { ago: Duration::ZERO }));
        let node = Node::new(setup).with_last_standing(kept);
        if node.was_last_standing() {
            quorum.resume();
        }
        host.daemon = Some(Daemon { node, quorum, view: View::default() });
    }

    fn daemon(&mut self, node: NodeId) -> &mut Daemon {
        self.host(node.0).daemon.as_mut().unwrap()
    }

    fn form_views(&mut self) {
        let mut partitions: BTreeMap<Option<u32>, Vec<NodeId>> = BTreeMap::new();
        for (&node, host) in self.hosts.iter().filter(|(_, host)| host.daemon.is_some()) {
            partitions.entry(host.is_isolated.then_some(node)).or_default().push(NodeId(node));
        }
        for members in partitions.into_values() {
            if members.iter().any(|member| self.daemon(*member).view.members != members) {
                self.install(&members);
            }
        }
    }

    fn install(&mut self, members: &[NodeId]) {
        self.moment(&format!("view of {members:?}"));
        self.counter += 1;
        let id = self.counter;
        let now = self.now();
        let attachments =
            members.iter().map(|id| (*id, self.daemon(*id).quorum.attachment())).collect();
        let origins: BTreeMap<NodeId, u64> =
            members.iter().map(|id| (*id, self.daemon(*id).view.id)).collect();

        for member in members {
            let comes_along = |other: &&NodeId| {
                *other == member || (origins[member] != 0 && origins[*other] == origins[member])
            };
            let daemon = self.daemon(*member);
            daemon.view = View {
                id,
                members: members.to_vec(),
                quorate: daemon.quorum.view(now, id, members, &attachments),
                exclusive: daemon.quorum.is_exclusive(members),
                sole: daemon.quorum.is_sole(members),
                transitional_members: members.iter().filter(comes_along).copied().collect(),
                version: PROTOCOL.highest,
                ..View::default()
            };
            let view = Input::View(daemon.view.clone());
            self.inputs.push_back((member.0, view));
        }
    }
}

/// The nodes' effects, and the invariants.
impl Cluster {
    fn settle(&mut self) {
        while let Some((id, input)) = self.inputs.pop_front() {
            self.call_node(id, |node, now| node.handle(now, input));
        }
    }

    fn call_node(&mut self, id: u32, call: impl FnOnce(&mut Node, Instant)) {
        let now = self.now();
        let host = self.host(id);
        let Some(daemon) = &mut host.daemon else { return };
        call(&mut daemon.node, now);
        if daemon.view.members.len() > 1 {
            host.is_suspect = host.active.contains(RESOURCE);
            host.is_fenced = false;
        }

        while let Some(effect) =
            self.host(id).daemon.as_mut().and_then(|daemon| daemon.node.poll_effect())
        {
            self.execute(id, effect);
        }
    }

    fn execute(&mut self, id: u32, effect: Effect) {
        match effect {
            Effect::Send { bytes, .. } => {
                for member in self.daemon(NodeId(id)).view.members.clone() {
                    let message = Delivered { sender: NodeId(id), bytes: bytes.clone() };
                    self.inputs.push_back((member.0, Input::Delivered(message)));
                }
            }
            Effect::Persist { save, version } => {
                self.host(id).disk.begin(save);
                self.host(id).disk.complete().unwrap();
                self.inputs.push_back((id, Input::Persisted { version }));
            }
            Effect::Secrets(job) => {
                let inputs = job.execute(&mut self.host(id).disk);
                self.inputs.extend(inputs.into_iter().map(|input| (id, input)));
            }
            Effect::Schedule { plan, cib, now } => {
                let model = Arc::new(cib_model::Model::from_doc(&cib, now));
                let computed =
                    crm_scheduler::schedule_model(model, now, PlanFlags::for_live_cluster(), plan);
                self.inputs.push_back((
                    id,
                    Input::Planned { plan, result: Ok(computed.transition), input: None },
                ));
            }
            Effect::RunAgent { run, operation, keep } => {
                self.host(id).started.extend(keep.map(|with| (operation.resource.clone(), with)));
                let outcome = crm_executor::Outcome::done(self.run_agent(id, &operation));
                self.inputs.push_back((id, Input::AgentFinished { run, outcome }));
            }
            Effect::KeepStarted { resource, with: None } => {
                _ = self.host(id).started.remove(&resource)
            }
            Effect::RunFenceAgent { run, device, options, .. } => {
                self.run_fence_agent(id, run, &device, &options)
            }
            Effect::KillFenceAgent { run } => self.kill_fence_agent(id, run),
            Effect::KeepLastStanding(record) => self.host(id).last_standing = record,
            Effect::Synced { .. } => self.daemon(NodeId(id)).quorum.up_to_date(),
            Effect::End(_) => {
                self.end_daemon(id);
                self.after(0, Due::Merge);
            }
            Effect::Log(_, text) | Effect::LogAbout(_, text, _) => {
                self.log(&format!("  n{id}: {text}"))
            }
            _ => {}
        }
    }

    fn run_agent(&mut self, id: u32, operation: &Operation) -> i32 {
        if operation.resource == RESOURCE && operation.action == "start" {
            self.check_start(id);
        }

        let active = &mut self.host(id).active;
        match operation.action.as_str() {
            "start" => _ = active.insert(operation.resource.clone()),
            "stop" => _ = active.remove(&operation.resource),
            _ if !active.contains(&operation.resource) => return code::NOT_RUNNING,
            _ => {}
        }
        code::OK
    }

    fn check_start(&mut self, id: u32) {
        let others = || self.hosts.iter().filter(|(node, _)| **node != id).map(|(_, host)| host);
        if others().any(|host| host.active.contains(RESOURCE)) {
            self.violate(Violation::RunsTwice);
        } else if others().any(|host| host.is_suspect) {
            self.violate(Violation::StartBeforeFence);
        }

        self.host(id).is_suspect = true;
        self.outcome.starts += 1;
    }

    fn check_recovery(&mut self) {
        let has_quorum =
            |host: &&Host| host.daemon.as_ref().is_some_and(|daemon| daemon.view.quorate);
        let quorate: Vec<&Host> = self.hosts.values().filter(has_quorum).collect();
        // A device that was caught reading "off" for a member is not used.
        let can_fence = self.reaches_devices && self.hosts.values().all(|host| !host.reads_off);

        if can_fence
            && !quorate.is_empty()
            && !quorate.iter().any(|host| host.active.contains(RESOURCE))
        {
            self.violate(Violation::NotRecovered);
        }
    }

    fn violate(&mut self, violation: Violation) {
        self.log(&format!("!! {violation:?}"));
        self.outcome.violation.get_or_insert(violation);
    }
}
