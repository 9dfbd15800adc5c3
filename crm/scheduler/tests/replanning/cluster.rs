//! Real controllers around a CIB, with instant message delivery and operations that end in random order.

mod faults;
mod script;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cib_model::write::{Presence, Update};
use cib_model::{ModelCache, RecordedNode, Time};
use cib_store::Version;
use cib_xml::Doc;
use crm_controller::{CibChange, Controller, Effect, Fenced, Input, Message, Options, Setup};
use crm_executor::{Agent, Input as Order, Operation, Outcome, Report, code};
use crm_graph::{ActionKind, Transition};
use crm_history::Note;
use crm_scheduler::overview::{NodeSort, NodeView};
use crm_scheduler::{PlanFlags, schedule_model};
use membership_base::{Incarnation, Instant, NodeId, Rng, View};

use crate::replanning::checks::{Checker, Step};
use crate::replanning::cib::{self, Active};
use crate::replanning::configuration::Configuration;
use crate::replanning::specification::{Specification, Violation};
use crate::support::small::NOW;

pub(crate) use faults::run_with_faults;
pub(crate) use script::Script;

const DC: NodeId = NodeId(1);

/// Maximum number of aborted transitions in a disturbed run.
const ABORTS_MAX: u32 = 12;

/// A run with more plans does not converge.
const PLANS_MAX: u32 = 80;

/// The result of a run.
pub(crate) struct Run {
    pub(crate) cib: Doc,
    pub(crate) active: Active,
    /// Whether the run ended with no work left.
    pub(crate) converged: bool,
    /// The operations, in the order in which they began.
    pub(crate) steps: Vec<Step>,
    /// Deviations from earlier plans.
    pub(crate) faults: Vec<String>,
    pub(crate) violations: Vec<Violation>,
    pub(crate) log: Vec<String>,
}

enum InFlight {
    /// On a member, or through it on a remote node.
    Operation {
        member: NodeId,
        remote: Option<String>,
        operation: Operation,
    },
    Fence(Fenced),
    Plan(u32, Transition),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Succeeds,
    FailsAtOnce,
    FailsAfterActing,
    /// The operation succeeds on a node that has been lost.
    Unreported,
}

struct Cluster {
    cib: Arc<Doc>,
    cache: ModelCache,
    /// The resource that each guest node runs in.
    guests: Vec<(String, String)>,
    active: Active,
    names: BTreeMap<NodeId, String>,
    members: BTreeMap<NodeId, Controller>,
    inputs: VecDeque<(NodeId, Input)>,
    in_flight: Vec<InFlight>,
    /// Set while the controllers join; their writes would replace the status of the test case.
    is_joining: bool,
    /// The plan that the DC has asked for.
    wanted: Option<u32>,
    /// The last plan given to the DC.
    offered: Option<Transition>,
    now: Instant,
    calls: u32,
    plans: u32,
    flags: PlanFlags,
    /// For the controllers that are started from now on.
    setup: Setup,
    options: Options,
    views: u64,
    /// Whether fenced nodes leave the membership, and plans are not compared.
    has_faults: bool,
    fenced: BTreeSet<NodeId>,
    /// The number of calls at the last recheck.
    rechecked_at: Option<usize>,
    checker: Checker,
    specification: Specification,
}

/// Runs until nothing is left to do. With a seed, transitions are aborted at random.
pub(crate) fn run(doc: &Doc, active: &Active, flags: PlanFlags, seed: Option<u64>) -> Run {
    let mut rng = Rng::new(seed.unwrap_or(0));
    // With a limit, some actions are ready and have not begun.
    let limit = seed.map_or(0, |seed| [0, 1, 0, 2][seed as usize % 4]);
    let mut cluster = Cluster::joined(doc, active, limit);
    cluster.flags = flags;
    let specified = cluster.plan(PlanFlags::default(), 0);
    cluster.checker.planned(&specified);
    let mut aborts = seed.map_or(0, |_| ABORTS_MAX);
    while cluster.plans < PLANS_MAX {
        cluster.deliver();
        let count = cluster.in_flight.len();
        if count == 0 {
            if !cluster.continue_when_idle() {
                break;
            }
        } else if aborts > 0 && rng.chance(2000 / (4 + count as u64)) {
            aborts -= 1;
            cluster.abort();
        } else {
            // Planning is faster than any agent, unless the run is disturbed.
            let is_plan = |what: &InFlight| matches!(what, InFlight::Plan(..));
            let plan = cluster.in_flight.iter().position(is_plan);
            let plan = plan.filter(|_| seed.is_none() || rng.chance(700));
            let at = plan.unwrap_or_else(|| rng.below(count as u64) as usize);
            cluster.end(cluster.head_of_queue(at), Ending::Succeeds);
        }
    }
    cluster.check_at_rest();
    cluster.finish(PLANS_MAX)
}

impl Cluster {
    fn joined(doc: &Doc, active: &Active, node_actions: u32) -> Cluster {
        let view = cib::view(doc);
        let nodes = view.nodes.iter().filter(|node| node.sort == NodeSort::Cluster);
        let nodes = nodes.map(|node| (NodeId(node.id.parse().unwrap()), node.name.to_string()));
        let names: BTreeMap<_, _> = nodes.chain([(DC, "the-dc".to_owned())]).collect();
        let wall_ms = latest_change(doc) * 1000;
        let setup = Setup {
            local: DC,
            nodes: names.clone(),
            cluster_name: String::new(),
            // Each run numbers its transitions from 1, so its DC must differ from those in the history.
            incarnation: Incarnation(1 + u64::from(latest_call(doc))),
            wall_ms,
            left_running: BTreeMap::new(),
            grace_period: Duration::ZERO,
            start_standby: None,
            watchdog: None,
        };
        let cib = Arc::new(doc.clone());
        let mut cache = ModelCache::default();
        let configuration = Configuration::read(&cache.read(&cib, Time::from_epoch(NOW)));
        let guest = |node: &NodeView| {
            Some((node.name.to_string(), view.resources[node.launcher?].id.to_string()))
        };
        let mut cluster = Cluster {
            cib,
            cache,
            guests: view.nodes.iter().filter_map(guest).collect(),
            active: active.clone(),
            members: BTreeMap::new(),
            names,
            inputs: VecDeque::new(),
            in_flight: Vec::new(),
            is_joining: true,
            wanted: None,
            offered: None,
            now: Instant(0),
            calls: latest_call(doc),
            plans: 0,
            flags: PlanFlags::for_live_cluster(),
            setup,
            options: Options { node_actions, fence_limit: 0, recheck_ms: 0, ..Options::default() },
            views: 1,
            has_faults: false,
            fenced: BTreeSet::new(),
            rechecked_at: None,
            checker: Checker::new(doc),
            specification: Specification::new(configuration),
        };
        let members: Vec<NodeId> = cluster.names.keys().copied().collect();
        let quorate = cib_model::is_true(doc.root().attr("have-quorum"));
        for member in &members {
            cluster.add_member(*member);
        }
        cluster.tell_all(&Input::View(View { id: 1, members, quorate, ..View::default() }));
        cluster.tell_all(&Input::Synced { seen: Vec::new() });
        cluster.deliver();
        for node in view.nodes.iter().filter(|node| node.sort != NodeSort::Cluster) {
            let hosts = view.nodes.iter().filter(|host| host.online && !host.unclean);
            let mut routers = hosts.filter(|host| {
                active.contains_key(&(node.name.to_string(), host.name.to_string()))
            });
            if let Some(router) = routers.next().and_then(|host| host.id.parse().ok()) {
                cluster.connect(NodeId(router), &node.name);
            }
        }
        cluster.is_joining = false;
        cluster
    }

    fn add_member(&mut self, local: NodeId) {
        self.members.insert(local, Controller::new(Setup { local, ..self.setup.clone() }));
        self.inputs.push_back((local, Input::Options(self.options.clone())));
    }

    /// Lets a timer of the DC expire, or else its periodic recheck. Returns false if the cluster is at rest.
    fn continue_when_idle(&mut self) -> bool {
        if self.wait() {
            return true;
        }
        let calls = self.checker.steps.len();
        if self.rechecked_at.replace(calls) == Some(calls) {
            return false;
        }
        self.abort();
        true
    }

    fn check_at_rest(&mut self) {
        let synapses = self.offered.iter().flat_map(|plan| &plan.synapses);
        let remaining = synapses
            .map(|synapse| &synapse.action)
            .find(|action| action.kind != ActionKind::Pseudo);
        self.specification.at_rest(&self.active, remaining.map(|action| &*action.key));
    }

    fn finish(self, plans_max: u32) -> Run {
        let (steps, faults, log) = self.checker.finish(&self.active);
        Run {
            cib: Arc::unwrap_or_clone(self.cib),
            active: self.active,
            converged: self.plans < plans_max,
            steps,
            faults,
            violations: self.specification.violations,
            log,
        }
    }

    /// Notifies the controllers of a connection that is recorded in the history.
    fn connect(&mut self, to: NodeId, remote: &str) {
        let agent = Agent {
            class: "ocf".into(),
            provider: Some("pacemaker".into()),
            name: "remote".into(),
        };
        let operation = Operation { agent, ..operation(remote, "start", 0) };
        let message = Message::Execute { to, operation, remote: None, instance: false };
        self.tell_all(&Input::Delivered { sender: DC, message });
        self.deliver();
        self.end(0, Ending::Succeeds);
        self.deliver();
    }

    fn tell_all(&mut self, input: &Input) {
        self.inputs.extend(self.members.keys().map(|id| (*id, input.clone())));
    }

    fn plan(&mut self, flags: PlanFlags, number: u32) -> Transition {
        let now = Time::from_epoch(NOW);
        schedule_model(Arc::new(self.cache.read(&self.cib, now)), now, flags, number).transition
    }

    fn abort(&mut self) {
        self.checker.note("abort".to_owned());
        let message = Message::Replan { reason: "the test asks for it".to_owned() };
        self.inputs.push_back((DC, Input::Delivered { sender: DC, message }));
    }

    /// Advances the clock to the DC's next timer, if that is near.
    fn wait(&mut self) -> bool {
        let dc = self.members.get_mut(&DC).unwrap();
        let soon = self.now + Duration::from_secs(10);
        let Some(at) = dc.poll_timeout().filter(|at| *at <= soon) else { return false };
        self.now = at.max(self.now + Duration::from_millis(1));
        dc.handle_timeout(self.now);
        self.carry_out(DC);
        true
    }

    /// Delivers all messages, and then begins the plan that the DC wants.
    fn deliver(&mut self) {
        while let Some((to, input)) = self.inputs.pop_front() {
            self.members.get_mut(&to).unwrap().handle(self.now, input);
            self.carry_out(to);
        }
        if let Some(number) = self.wanted.take_if(|_| !self.is_joining) {
            self.plans += 1;
            let plan = self.plan(self.flags, number);
            self.in_flight.push(InFlight::Plan(number, plan));
        }
    }

    fn carry_out(&mut self, member: NodeId) {
        while let Some(effect) = self.members.get_mut(&member).unwrap().poll_effect() {
            match effect {
                // The members' controllers do not have the history that the case began with.
                Effect::Broadcast(Message::ForgetFailure { to, remote, resource })
                    if !self.has_faults =>
                {
                    let node = remote.unwrap_or_else(|| to.to_string());
                    let id = format!("{resource}_last_failure_0");
                    let forget = Update::ForgetOperation { node, resource, id };
                    self.write(member, Effect::Cib(vec![forget]));
                }
                Effect::Broadcast(message) => {
                    self.tell_all(&Input::Delivered { sender: member, message });
                }
                Effect::Log(..) | Effect::LogAbout(..) => {}
                Effect::Schedule { plan } => self.wanted = Some(plan),
                Effect::Execute(order) => self.order(member, None, order),
                Effect::ExecuteRemotely { node, input } => self.order(member, Some(node), input),
                Effect::Fence { ticket, target, action, incarnation, .. } => {
                    self.checker.begins(Step::fence(&target, action.name()), &self.active);
                    let (tickets, client) = (vec![ticket], String::new());
                    let (error, outdated) = (None, false);
                    let fence = Fenced {
                        tickets,
                        target,
                        action,
                        error,
                        client,
                        incarnation,
                        outdated,
                        is_left_off: false,
                        proof: crm_controller::Proof::Device,
                    };
                    self.in_flight.push(InFlight::Fence(fence));
                }
                Effect::Note(Note::Begun { .. }) if self.has_faults => {
                    self.checker.note_plan(self.offered.as_ref().unwrap());
                }
                Effect::Note(Note::Begun { .. }) => {
                    self.checker.planned(self.offered.as_ref().unwrap());
                }
                _ if self.is_joining => {}
                effect => self.write(member, effect),
            }
        }
    }

    fn write(&mut self, member: NodeId, effect: Effect) {
        let doc = Arc::make_mut(&mut self.cib);
        let before = Version::of(doc);
        match effect {
            Effect::Cib(mut updates) => {
                updates.retain(|update| !mentions_dc(update));
                return cib::record(doc, &updates);
            }
            Effect::Attributes(updates) => {
                for update in updates {
                    let value = update.change.result(None).flatten();
                    cib::set_attribute(doc, &update.node, &update.name, value);
                }
            }
            Effect::ClearAttributes { node, prefix } => {
                cib::clear_attributes(doc, &node, &format!("starts-with(@name, '{prefix}')"));
            }
            Effect::Leave => {
                let node = cib::identity(doc, &self.names[&member]);
                cib::record(doc, &[Update::Presence(node, Presence::Lost { known_down: true })]);
            }
            _ => return,
        }
        let change = CibChange { attributes: Version::of(doc) != before, ..CibChange::default() };
        self.inputs.push_back((DC, Input::CibChanged(change)));
    }

    fn order(&mut self, member: NodeId, remote: Option<String>, order: Order) {
        match order {
            Order::Execute(operation) => {
                let node = remote.as_ref().unwrap_or(&self.names[&member]);
                if !self.is_joining {
                    self.checker.begins(Step::of(&operation, node), &self.active);
                    self.specification.begins(call_of(&operation, node), &self.active);
                }
                self.in_flight.push(InFlight::Operation { member, remote, operation });
            }
            Order::Fail { operation, .. } => self.report(member, remote, operation, code::ERROR),
            Order::Cancel { resource, action, interval_ms, tag } => {
                // This is progress, although no agent is called.
                self.rechecked_at = None;
                let operation = Some(operation(&resource, &action, interval_ms));
                let input = match remote {
                    None => Input::Cancelled { operation, tag },
                    Some(node) => Input::RemoteCancelled { node, operation, tag },
                };
                self.inputs.push_back((member, input));
            }
            _ => {}
        }
    }

    /// An executor runs the operations of a resource one after the other.
    fn head_of_queue(&self, at: usize) -> usize {
        let queue = |what: &InFlight| match what {
            InFlight::Operation { member, remote, operation } => {
                Some((*member, remote.clone(), operation.resource.clone()))
            }
            _ => None,
        };
        let wanted = queue(&self.in_flight[at]);
        let first =
            self.in_flight.iter().position(|what| wanted.is_some() && queue(what) == wanted);
        first.unwrap_or(at)
    }

    fn end(&mut self, at: usize, ending: Ending) {
        self.now = self.now + Duration::from_millis(200);
        match self.in_flight.remove(at) {
            InFlight::Plan(plan, transition) => {
                self.offered = Some(transition.clone());
                let input = Input::Planned { plan, result: Ok(transition), input: None };
                self.inputs.push_back((DC, input));
            }
            InFlight::Fence(fence) => {
                self.checker.ends(&Step::fence(&fence.target, fence.action.name()));
                if fence.action.cuts_off() {
                    if self.has_faults {
                        self.cut_off(&fence.target);
                        self.deliver();
                        self.fenced.extend(self.id_of(&fence.target));
                        cib::clear_attributes(Arc::make_mut(&mut self.cib), &fence.target, "@name");
                    }
                    self.power_off(&fence.target);
                }
                self.tell_all(&Input::Fenced(fence));
            }
            InFlight::Operation { member, remote, operation } => {
                let node = remote.clone().unwrap_or_else(|| self.names[&member].clone());
                let fails = matches!(ending, Ending::FailsAtOnce | Ending::FailsAfterActing);
                if !self.is_joining {
                    self.checker.ends(&Step::of(&operation, &node));
                    self.specification.ends(&call_of(&operation, &node), !fails);
                }
                if ending != Ending::Succeeds {
                    self.checker.note(format!("    {ending:?}"));
                }

                let status = match ending {
                    Ending::FailsAtOnce => code::ERROR,
                    _ => self.act(&operation, node),
                };
                if ending != Ending::Unreported {
                    self.report(
                        member,
                        remote,
                        operation,
                        if fails { code::ERROR } else { status },
                    );
                }
            }
        }
    }

    fn report(
        &mut self,
        member: NodeId,
        remote: Option<String>,
        operation: Operation,
        status: i32,
    ) {
        // A member that takes over a connection continues the history that the CIB has.
        if operation.action == "migrate_from" && operation.agent.is_remote_connection() {
            let node = operation.resource.clone();
            let state = RecordedNode::all(self.cib.root()).find(|state| state.id() == Some(&node));
            let resources = state.map(RecordedNode::history).unwrap_or_default();
            self.inputs.push_back((member, Input::RemoteHistory { node, resources }));
        }

        self.calls += 1;
        let report = Report {
            operation,
            call: self.calls,
            outcome: Outcome::done(status),
            started: self.now,
            ran: Duration::ZERO,
            queued: Duration::ZERO,
        };
        let input = match remote {
            None => Input::Report(report),
            Some(node) => Input::RemoteReport { node, report },
        };
        self.inputs.push_back((member, input));
    }

    /// Ends everything on a node, and on its guests.
    fn power_off(&mut self, node: &str) {
        let ended: Vec<_> = self.active.extract_if(.., |(_, on), _| on == node).collect();
        ended.iter().for_each(|((resource, _), _)| self.machine_ended(resource));
    }

    fn machine_ended(&mut self, resource: &str) {
        let guest = self.guests.iter().find(|(_, machine)| machine == resource);
        guest.cloned().iter().for_each(|(guest, _)| self.power_off(guest));
    }

    fn is_fenced(&self, node: &str) -> bool {
        self.id_of(node).is_some_and(|id| self.fenced.contains(&id))
    }

    /// Simulates an agent and returns its exit status.
    fn act(&mut self, operation: &Operation, node: String) -> i32 {
        let param = |name: &str| operation.params.iter().find(|p| p.0 == name).map(|p| &*p.1);
        let place = (operation.resource.clone(), node);
        match operation.action.as_str() {
            "demote" if !self.active.contains_key(&place) => {}
            "start" | "demote" => _ = self.active.insert(place, false),
            "promote" => _ = self.active.insert(place, true),
            // A connection moves only when the target takes it over.
            "migrate_to" if operation.agent.is_remote_connection() => {}
            "migrate_to" if self.is_fenced(param("CRM_meta_migrate_target").unwrap()) => {
                return code::ERROR;
            }
            "migrate_to" | "migrate_from" => {
                let on = |name: &str| (place.0.clone(), param(name).unwrap().to_owned());
                self.active.remove(&on("CRM_meta_migrate_source"));
                self.active.insert(on("CRM_meta_migrate_target"), false);
            }
            "stop" if self.active.remove(&place).is_some() => self.machine_ended(&place.0),
            "monitor" if operation.interval_ms > 0 && !self.has_faults => {
                let expected =
                    param("CRM_meta_op_target_rc").map_or(code::OK, |rc| rc.parse().unwrap());
                if expected == code::PROMOTED && self.active.get(&place) == Some(&false) {
                    self.checker.fail(format!("{place:?} is monitored as promoted, and is not"));
                }
                return expected;
            }
            "monitor" => {
                return match self.active.get(&place) {
                    None => code::NOT_RUNNING,
                    Some(false) => code::OK,
                    Some(true) => code::PROMOTED,
                };
            }
            _ => {}
        }
        code::OK
    }
}

/// The DC stays out of the CIB, so that it runs no resources.
fn mentions_dc(update: &Update) -> bool {
    match update {
        Update::Nodes(_) | Update::Partition { .. } | Update::BootstrapOptions { .. } => true,
        Update::Presence(node, _) | Update::History(node, _) => node.id == DC.to_string(),
        _ => false,
    }
}

/// An operation as the specification sees it: a migration happens on its target.
fn call_of(operation: &Operation, node: &str) -> Step {
    let target = operation.params.iter().find(|(name, _)| name == "CRM_meta_migrate_target");
    Step::of(operation, target.map_or(node, |(_, target)| target))
}

fn operation(resource: &str, action: &str, interval_ms: u64) -> Operation {
    Operation {
        resource: resource.to_owned(),
        action: action.to_owned(),
        interval_ms,
        timeout_ms: 0,
        start_delay_ms: 0,
        agent: Agent { class: String::new(), provider: None, name: String::new() },
        params: Vec::new(),
        tag: "0:0:0:joining".to_owned(),
    }
}

fn highest(doc: &Doc, attribute: &str) -> u64 {
    let values = doc.root().descendants().filter_map(|op| op.attr(attribute)?.parse().ok());
    values.max().unwrap_or(0)
}

/// A time after all operations in the history, in seconds since the epoch.
fn latest_change(doc: &Doc) -> u64 {
    highest(doc, "last-rc-change").max(NOW.unsigned_abs()) + 1
}

fn latest_call(doc: &Doc) -> u32 {
    u32::try_from(highest(doc, "call-id")).unwrap()
}
