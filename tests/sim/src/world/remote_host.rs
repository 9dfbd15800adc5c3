//! A remote host, which runs agents for the cluster without being a member. It may be a virtual machine or a
//! bundle's container that is itself a cluster resource, and then runs wherever that resource does.
//!
//! Every member can reach it regardless of partitions between members, so a member that the others have
//! declared lost may keep using it. It executes the calls for a resource sequentially, and continues if the
//! connection breaks.

use std::collections::{BTreeMap, VecDeque};

use crm_api::{Request, Response, exit};
use crm_attributes::Update;
use crm_executor::{Operation, Outcome, RunId, Status, code};
use crm_fencer::AgentFailure;
use crm_node::Input;
use membership_base::{Instant, NodeId};

use super::resources::{CLONED, MACHINE, PROMOTED, runs_once};
use super::{What, World, ms, operator};

/// The remote host's name, which is also the id of the connection resource, except in a bundle.
pub(super) const FAR: &str = "far";

/// The remote host's id in the checker.
pub(super) const FAR_ID: NodeId = NodeId(1000);

/// The exit status of a fence agent that reads its node as off.
const STATUS_OFF: i32 = 2;

/// The client id of requests from agents on the remote host.
pub(super) const FAR_AGENT: u64 = u64::MAX - 1000;

#[derive(Default)]
pub(super) struct Far {
    down: bool,
    /// The host that it runs on, if it is a virtual machine.
    home: Option<NodeId>,
    /// Unreachable from all members.
    cut: bool,
    /// The state of the remote daemon.
    daemon: Daemon,
    /// The number of power losses.
    outages: u32,
    /// Its connection only falls silent when it loses power, and it then stays off.
    pub(super) is_doomed: bool,
    /// Whether it has been unfenced since its boot.
    pub(super) is_unfenced: bool,
    link: Option<Link>,
    /// The number of connections so far.
    links: u64,
    /// The call queue of each resource. The first call is executing.
    calls: BTreeMap<String, VecDeque<Call>>,
    /// The parameter with which each resource was last started.
    pub(super) at: BTreeMap<String, String>,
}

#[derive(Default, PartialEq, Eq)]
enum Daemon {
    #[default]
    Up,
    /// The daemon has asked the cluster to stop its resources, and exits when the connection closes.
    Leaves,
    Down,
}

/// A connection from a member's daemon.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Link {
    host: NodeId,
    incarnation: u64,
    number: u64,
}

pub(super) struct Call {
    link: Link,
    run: RunId,
    operation: Operation,
    /// The members when the call was sent, which determine whether it was allowed.
    members: Vec<NodeId>,
    /// The target of a migration, with its number of outages.
    target: Option<(NodeId, u32)>,
}

/// An event of the remote host or its connection.
pub(super) enum Step {
    /// An operation on the connection continues until the given deadline.
    Connection {
        host: NodeId,
        incarnation: u64,
        run: RunId,
        operation: Operation,
        until: Instant,
    },
    /// A call arrives, unless the host has lost power since it was sent.
    Called(u32, Call),
    /// The first call in a resource's queue completes.
    Done {
        outages: u32,
        resource: String,
        fails: bool,
    },
    /// The result of a call arrives.
    Answer(Call, Outcome),
    /// A member detects that its connection is broken.
    Broken(NodeId, u64),
    /// A member notices that the host does not answer.
    Silent(NodeId, u64),
    /// A fence device has switched the host's power.
    Switched {
        host: NodeId,
        incarnation: u64,
        run: crm_fencer::RunId,
        action: String,
    },
    Boot,
}

impl World {
    pub(super) fn far_step(&mut self, step: Step) {
        match step {
            Step::Connection { host, incarnation, run, operation, until } => {
                if self.alive(host, incarnation) {
                    self.work_on_connection((host, incarnation), run, operation, until);
                }
            }
            Step::Called(outages, call) => {
                if self.far.outages == outages && !self.far.down {
                    let resource = call.operation.resource.clone();
                    let queue = self.far.calls.entry(resource.clone()).or_default();
                    queue.push_back(call);
                    if queue.len() == 1 {
                        self.begin_call(&resource);
                    }
                }
            }
            Step::Done { outages, resource, fails } => {
                if self.far.outages == outages {
                    self.end_call(&resource, fails);
                }
            }
            Step::Answer(Call { link, run, .. }, outcome) => {
                if self.far.link == Some(link) && self.alive(link.host, link.incarnation) {
                    let node = self.workload.far_name().to_owned();
                    self.input(link.host, Input::RemoteFinished { node, run, outcome });
                }
            }
            Step::Broken(host, incarnation) => {
                let is_new =
                    self.far.link.is_some_and(|l| (l.host, l.incarnation) == (host, incarnation));
                if self.alive(host, incarnation) && !is_new {
                    let reason = "it was closed by the other side".to_owned();
                    let (node, claimed) = (self.workload.far_name().to_owned(), false);
                    self.input(host, Input::RemoteLost { node, reason, claimed });
                }
            }
            Step::Switched { host, incarnation, run, action } => {
                if self.alive(host, incarnation) {
                    self.far_switched(host, run, &action);
                }
            }
            Step::Silent(host, incarnation) => {
                if self.alive(host, incarnation) {
                    self.input(
                        host,
                        Input::RemoteSilence { node: FAR.to_owned(), is_silent: true },
                    );
                }
            }
            Step::Boot if self.far.is_doomed => {}
            Step::Boot => self.boot_far(),
        }
    }

    /// Its number of outages, if a resource can be migrated there.
    pub(super) fn far_boot(&self) -> Option<u32> {
        (!self.far.down && !self.far.cut).then_some(self.far.outages)
    }

    /// The connection host, if its daemon is up.
    pub(super) fn far_router(&self) -> Option<NodeId> {
        let link = self.far.link.filter(|link| self.alive(link.host, link.incarnation));
        link.map(|link| link.host)
    }

    /// Runs an operation on the connection resource.
    pub(super) fn run_connection(
        &mut self,
        (host, incarnation): (NodeId, u64),
        run: RunId,
        operation: Operation,
    ) {
        let until = self.now + ms(operation.timeout_ms.saturating_sub(1000));
        self.trace(|| format!("{host} {} {} begins", operation.resource, operation.action));
        self.after(
            1,
            100,
            What::Far(Step::Connection { host, incarnation, run, operation, until }),
        );
    }

    fn work_on_connection(
        &mut self,
        (host, incarnation): (NodeId, u64),
        run: RunId,
        operation: Operation,
        until: Instant,
    ) {
        let own = self.far.link.filter(|link| (link.host, link.incarnation) == (host, incarnation));
        let reached = !self.far.down && !self.far.cut && self.far.daemon != Daemon::Down;
        let outcome = match operation.action.as_str() {
            "start" | "migrate_from" if reached => {
                // The previous connection host eventually detects the disconnect.
                self.hang_up_far(own.is_none());
                self.tell(|w| format!("{} is connected to {FAR}", w.names[&host]));
                self.far.links += 1;
                self.far.link = Some(Link { host, incarnation, number: self.far.links });
                let (node, mark) = (operation.resource.clone(), self.far.outages.to_string());
                self.input(host, Input::RemoteBootMark { node, mark });
                Outcome::done(code::OK)
            }
            "start" | "migrate_from" if self.now < until => {
                let again = Step::Connection { host, incarnation, run, operation, until };
                return self.after(300, 500, What::Far(again));
            }
            "start" | "migrate_from" => {
                Outcome::broken(Status::Error, code::ERROR, "it does not answer")
            }
            "stop" => {
                if own.is_some() {
                    self.disconnect_far(false);
                }
                Outcome::done(code::OK)
            }
            "monitor" if own.is_none() => Outcome::done(code::NOT_RUNNING),
            "monitor" if !reached && self.far.is_doomed && self.now < until => {
                let again = Step::Connection { host, incarnation, run, operation, until };
                return self.after(300, 500, What::Far(again));
            }
            "monitor" if !reached => Outcome::broken(Status::TimedOut, code::ERROR, "no answer"),
            _ => Outcome::done(code::OK),
        };
        let (action, code) = (&operation.action, outcome.code);
        self.trace(|| format!("{host} {FAR} {action} = {code}"));
        self.input(host, Input::AgentFinished { run, outcome });
    }

    /// Closes the connection. The connection host may detect this.
    fn hang_up_far(&mut self, is_noticed: bool) {
        if let Some(link) = self.far.link.take().filter(|_| is_noticed) {
            self.after(0, 2000, What::Far(Step::Broken(link.host, link.incarnation)));
        }
    }

    /// Clears the connection, so that no member is connected.
    fn disconnect_far(&mut self, is_noticed: bool) {
        self.hang_up_far(is_noticed);
        if self.far.daemon == Daemon::Leaves {
            self.far.daemon = Daemon::Down;
            self.tell(|_| format!("the daemon on {FAR} ends"));
        }
    }

    /// A member calls an agent on the remote host.
    pub(super) fn call_far(
        &mut self,
        (host, incarnation): (NodeId, u64),
        run: RunId,
        operation: Operation,
    ) {
        self.counts[1] += 1;
        let own = self.far.link.filter(|link| (link.host, link.incarnation) == (host, incarnation));
        let members = self.host(host).daemon.as_ref().map(|d| d.view.members.clone());
        let mut members = members.unwrap_or_default();
        members.push(FAR_ID);
        // A call on a connection that has just broken is lost. The member is notified of the disconnect.
        let Some(link) = own else { return };
        let target = operation.params.iter().find(|(name, _)| name == "CRM_meta_migrate_target");
        let target = target.and_then(|(_, name)| self.migration_target(name));
        let call = Call { link, run, operation, members, target };
        self.after(0, 3, What::Far(Step::Called(self.far.outages, call)));
    }

    fn begin_call(&mut self, resource: &str) {
        let Some(call) = self.far.calls.get(resource).and_then(VecDeque::front) else { return };
        let action = call.operation.action.clone();
        let from = call.link.host;
        self.trace(|| format!("{FAR} {resource} {action} begins for {from}"));
        let fails = self.rng.chance(self.faults.agents_fail_per_mille);
        let high = if !self.calm && self.rng.chance(100) { 4000 } else { 80 };
        let (outages, resource) = (self.far.outages, resource.to_owned());
        let scripted = self
            .durations
            .get(&(resource.clone(), action.clone()))
            .filter(|_| action == "migrate_to");
        let done = What::Far(Step::Done { outages, resource, fails });
        match scripted {
            Some(time) => self.schedule(self.now + *time, done),
            None => self.after(5, high, done),
        }
    }

    fn end_call(&mut self, resource: &str, fails: bool) {
        let Some(queue) = self.far.calls.get_mut(resource) else { return };
        let Some(call) = queue.pop_front() else { return };
        let Operation { action, params, .. } = &call.operation;
        let at = params.iter().find(|p| p.0 == "at").map_or("", |p| &p.1).to_owned();
        let is_there = self.checker.is_active(resource, FAR_ID);
        let is_active = is_there && self.far.at.get(resource).is_none_or(|known| *known == at);
        let is_promoted = resource == "pg" && self.checker.is_active(PROMOTED, FAR_ID);
        let is_cloned = CLONED.contains(&resource);
        let answer = super::updates::answer(action, &at, is_active);
        let code = match action.as_str() {
            _ if answer.is_some() => answer.unwrap_or_default(),
            "start" | "stop" | "promote" | "demote" | "migrate_to" if fails => code::ERROR,
            "migrate_to" | "migrate_from" if !is_active => code::ERROR,
            "migrate_to" => self.migrate(resource, &at, FAR_ID, call.target),
            "start" if runs_once(resource) || is_cloned => {
                self.checker.require(!is_there || is_active, || {
                    format!("parameters: {resource} runs on {FAR} and is started with {at}")
                });
                self.far.at.insert(resource.to_owned(), at);
                if is_cloned {
                    self.checker.instance_started(resource, &call.operation.tag, FAR_ID);
                } else if !is_there {
                    self.checker.started(resource, FAR_ID, &call.members);
                }
                if !is_there {
                    self.tell(|_| format!("{resource} is started on {FAR}"));
                }
                code::OK
            }
            "stop" if is_active || !is_there => {
                self.is_gone(FAR_ID, resource);
                self.tell(|_| format!("{resource} is stopped on {FAR}"));
                code::OK
            }
            "promote" if !is_active => code::NOT_RUNNING,
            "promote" if !is_promoted => {
                self.checker.started(PROMOTED, FAR_ID, &call.members);
                self.tell(|_| format!("{resource} is promoted on {FAR}"));
                code::OK
            }
            "demote" if is_promoted && is_active => {
                self.checker.stopped(PROMOTED, FAR_ID);
                self.tell(|_| format!("{resource} is demoted on {FAR}"));
                code::OK
            }
            "monitor" if !is_there => {
                self.is_gone(FAR_ID, resource);
                code::NOT_RUNNING
            }
            "monitor" if !is_active => code::NOT_RUNNING,
            "monitor" if is_promoted => code::PROMOTED,
            _ => code::OK,
        };
        let action = action.clone();
        self.trace(|| format!("{FAR} {resource} {action} = {code}"));
        let scores = matches!(action.as_str(), "start" | "promote" | "demote");
        if resource == "pg" && code == code::OK && (scores || self.rng.chance(100)) {
            self.say_score(FAR_ID);
        }
        self.use_deleted_node(call.link);
        self.after(0, 3, What::Far(Step::Answer(call, Outcome::done(code))));
        self.begin_call(resource);
    }

    /// Agents set attributes of their node in any action, also while a deleted node is being stopped.
    fn use_deleted_node(&mut self, link: Link) {
        if self.far_router() != Some(link.host) || self.paused(link.host).is_some() {
            return;
        }
        let Some(daemon) = &self.hosts[&link.host].daemon else { return };
        let name = self.workload.far_name();
        if cib_model::remote_nodes(daemon.node.cib().root()).any(|node| node.name == name) {
            return;
        }

        let request = Request::UpdateAttributes(vec![Update::set(name, "flag", "0")]);
        self.input(link.host, Input::Client { id: FAR_AGENT, who: operator(), request });
    }

    /// A refusal would fail the agent's stop, and get the healthy host fenced.
    pub(super) fn check_far_agents_reply(&mut self, response: &Response) {
        let is_unknown = matches!(response, Response::Failed { code: exit::NOSUCH, .. });
        self.checker.require(!is_unknown, || {
            format!("deletion: an agent on {FAR} is refused while it still runs: {response:?}")
        });
    }

    /// A member's daemon exits. If no daemon is left that shared its view and has its join message, the start
    /// parameters of the remote resources are lost, and the configured ones are used.
    pub(super) fn forget_at_far(&mut self, lost: NodeId) {
        let knows = |daemon: &super::host::Daemon| {
            daemon.view.members.contains(&lost) && daemon.greeted_by.contains(&lost)
        };
        let mut others = self.hosts.values().filter(|host| host.id != lost);
        let is_known = others.any(|host| host.daemon.as_ref().is_some_and(knows));
        if !is_known {
            self.far.at.clear();
        }
    }

    /// The remote host loses its power.
    fn cut_far_power(&mut self) {
        self.trace(|| format!("{FAR} loses power"));
        self.tell(|_| format!("{FAR} loses power"));
        self.checker.power_lost(FAR_ID);
        match self.far.link.filter(|_| self.far.is_doomed) {
            Some(link) => {
                self.after(1500, 2500, What::Far(Step::Silent(link.host, link.incarnation)))
            }
            None => self.hang_up_far(true),
        }
        self.far.is_unfenced = false;
        self.far.down = true;
        self.far.outages += 1;
        self.far.calls.clear();
    }

    pub(super) fn is_far_off(&self) -> bool {
        self.far.down
    }

    pub(super) fn boot_far(&mut self) {
        self.far.down = self.workload.has_guest() && self.far.home.is_none();
        self.far.daemon = Daemon::Up;
    }

    /// Shuts down the remote daemon, which asks the cluster to stop its resources.
    pub(super) fn shut_far_down(&mut self) {
        let Some(router) = self.far_router() else { return self.far.daemon = Daemon::Down };
        self.far.daemon = Daemon::Leaves;
        let now = (self.hosts[&router].clock + self.now.since(Instant(0))).as_secs().to_string();
        let update = Update::set(self.workload.far_name(), "shutdown", &now);
        let request = Request::UpdateAttributes(vec![update]);
        // The reply is ignored.
        self.input(router, Input::Client { id: 0, who: operator(), request });
    }

    pub(super) fn has_far_daemon_ended(&self) -> bool {
        self.far.daemon == Daemon::Down
    }

    /// The virtual machine was live-migrated: it keeps running, and its connection stays up.
    pub(super) fn machine_moved(&mut self, home: NodeId) {
        self.far.home = Some(home);
        self.checker.guest_started(FAR_ID, home);
    }

    /// Updates the remote host after its virtual machine may have started or stopped.
    pub(super) fn follow_machine(&mut self) {
        let home = self.checker.active(MACHINE).first().copied();
        if !self.workload.has_guest() || home == self.far.home {
            return;
        }
        if self.far.home.is_some() {
            self.cut_far_power();
        }
        self.far.home = home;
        if let Some(home) = home {
            self.checker.guest_started(FAR_ID, home);
            self.far.down = true;
            self.after(100, 2000, What::Far(Step::Boot));
        }
    }

    /// The remote host fails.
    pub(super) fn lose_far(&mut self) {
        match self.far.home {
            Some(home) => self.is_gone(home, MACHINE),
            None => self.cut_far_power(),
        }
    }

    /// Breaks the connection while both sides stay up.
    pub(super) fn break_far_connection(&mut self) {
        self.disconnect_far(true);
    }

    /// Makes the remote host unreachable, or reachable again, for all members.
    pub(super) fn cut_far_off(&mut self, cut: bool) {
        self.far.cut = cut;
        if cut {
            self.disconnect_far(true);
        }
    }

    /// Runs the fence agent for the remote host.
    pub(super) fn fence_far(
        &mut self,
        (host, incarnation): (NodeId, u64),
        run: crm_fencer::RunId,
        action: String,
    ) {
        self.trace(|| format!("{host} runs the fence agent: {action} {FAR}"));
        if action != "status" {
            self.tell(|w| format!("{} has {FAR} fenced: {action}", w.names[&host]));
        }
        let slow = self.faults.slow_bmc_ms;
        self.after(
            20 + slow,
            400 + slow,
            What::Far(Step::Switched { host, incarnation, run, action }),
        );
    }

    fn far_switched(&mut self, host: NodeId, run: crm_fencer::RunId, action: &str) {
        if matches!(action, "off" | "reboot") {
            self.counts[2] += 1;
            self.cut_far_power();
            self.checker.fenced(FAR_ID);
        }
        if matches!(action, "on" | "reboot") {
            self.after(500, 3000, What::Far(Step::Boot));
        }
        self.far.is_unfenced |= action == "on";

        let result = if action == "status" && self.far.down {
            Err(AgentFailure {
                code: Some(STATUS_OFF),
                ..AgentFailure::from("the power is off".to_owned())
            })
        } else {
            Ok(String::new())
        };
        self.input(host, Input::FenceAgentFinished { run, result });
    }
}
