//! The simulated agents: their duration, effects and failures.

use std::time::Duration;

use cib_model::not_ready::{CHECK, Lack};
use crm_api::Request;
use crm_attributes::{Change, Dampening, Update};
use crm_executor::{Attempt, Outcome, RunId, Status, code};
use crm_node::{Input, fill_in_secrets};
use membership_base::NodeId;

use super::host::Host;
use super::orders::{self, Call};
use super::remote_host::{FAR, FAR_ID};
use super::resources::{self, CLONED, MACHINE, PROMOTED, has_parameter};
use super::{What, World, ms, operator, volumes};

/// A run of an agent.
#[derive(Clone)]
pub(crate) struct Run {
    /// The resource, without the number of a clone's instance.
    pub(crate) resource: String,
    pub(crate) action: String,
    /// The transition key.
    tag: String,
    /// The resource's parameter value.
    at: String,
    recurring: bool,
    /// The target of a migration, and that host's outage count when the migration began.
    target: Option<(NodeId, u32)>,
    /// The members when the run began, which determine whether it was allowed.
    members: Vec<NodeId>,
    /// Whether one of the resource's secrets is missing on the host.
    refused: bool,
    /// Whether the agent hangs, even for a while after being killed.
    hangs: bool,
    /// Whether the agent was killed. The executor only waits a limited time for its exit.
    killed: bool,
    /// Whether the agent reports a start that it did not perform, or failure for an action that it did
    /// perform.
    lies: bool,
}

impl Run {
    fn changes(&self) -> bool {
        let looks = matches!(self.action.as_str(), "monitor" | "notify" | "meta-data");
        (self.is_once() || self.is_cloned()) && !looks
    }

    fn is_once(&self) -> bool {
        resources::runs_once(&self.resource)
    }

    fn is_cloned(&self) -> bool {
        CLONED.contains(&self.resource.as_str())
    }
}

impl World {
    pub(super) fn run_agent(
        &mut self,
        id: NodeId,
        incarnation: u64,
        run: RunId,
        operation: &crm_executor::Operation,
    ) {
        self.counts[1] += 1;
        if self.faults.no_forks.get(&id).is_some_and(|until| self.now < *until) {
            return self.fail_to_fork(id, run, operation);
        }
        if operation.action == "pull" {
            return self.pull_image(id, incarnation, run, operation);
        }
        if self.run_drill_client(id, incarnation, run, operation)
            || self.run_recorder((id, incarnation), run, operation)
            || self.run_unit((id, incarnation), run, operation)
        {
            return;
        }
        if volumes::is_own(operation)
            && let Some(calls) = &mut self.volume_calls
        {
            let began_ms = self.now.as_millis();
            let due_ms =
                began_ms + self.rng.below(if operation.action == "job" { 2000 } else { 300 });
            let operation = operation.clone();
            return calls.push(volumes::Call {
                node: id,
                incarnation,
                run,
                operation,
                began_ms,
                due_ms,
            });
        }
        if operation.agent.name == "postgresql" {
            self.describe_database_agent(id, incarnation, &operation.agent);
        }
        // As in the daemon: stops and probes run without the secret.
        let (resource, params) = (&operation.resource, operation.params.clone());
        let filled = fill_in_secrets(&self.hosts[&id].disk, resource, params);
        let is_probe = operation.action == "monitor" && operation.interval_ms == 0;
        let refused = filled.is_err() && operation.action != "stop" && !is_probe;
        if let Some(params) = filled.ok().filter(|_| operation.action == "start") {
            self.check_secret(id, &params);
        }
        let meta = |name: &str| {
            operation.params.iter().find(|p| p.0 == name).map(|(_, value)| value.clone())
        };
        let mut members = self.host(id).daemon.as_ref().map(|d| d.view.members.clone());
        // The remote host counts as a member while it has a connection host.
        members.iter_mut().for_each(|all| all.extend(self.far_router().map(|_| FAR_ID)));
        let new = Run {
            resource: resources::base(&operation.resource).to_owned(),
            action: operation.action.clone(),
            tag: operation.tag.clone(),
            at: operation.params.iter().find(|p| p.0 == "at").map_or("", |p| &p.1).to_owned(),
            recurring: operation.interval_ms > 0,
            target: meta("CRM_meta_migrate_target").and_then(|name| self.migration_target(&name)),
            members: members.unwrap_or_default(),
            refused,
            hangs: false,
            killed: false,
            lies: false,
        };
        // An exiting daemon stops all resources regardless of operations in flight elsewhere; these stops
        // have no tag. The invariants check the outcome.
        if !operation.tag.is_empty() {
            self.check_lanes(id, &new);
        }
        // Without quorum nothing can be recorded; only stops are useful.
        if new.changes() && self.delivering && new.action != "stop" {
            self.check_record(id, operation);
        }
        let needs_storage = new.action == "start" && new.changes() && self.workload.has_storage();
        let unfenced = !needs_storage || self.hosts[&id].unfenced;
        self.checker.require(unfenced, || {
            format!("unfencing: {} starts on node {id}, which cannot use the storage", new.resource)
        });
        if matches!(new.action.as_str(), "start" | "stop" | "migrate_from") {
            self.host(id).moved_away.remove(&new.resource);
        }
        if operation.interval_ms > 0 {
            // Only the old monitor must be cancelled: a later one may check for the resource without knowing
            // of the move.
            let before = self.hosts[&id].moved_away.get(&new.resource);
            let goes_on = before.is_some_and(|tag| tag.as_ref() == Some(&operation.tag));
            self.checker.require(!goes_on, || {
                format!("monitors: {} is still monitored on node {id} after its move", new.resource)
            });
            self.host(id).recurring.insert(new.resource.clone(), operation.tag.clone());
        }
        let fails = self.rng.chance(self.faults.agents_fail_per_mille);
        // Some agents are slow, starts more often; some exceed their timeout.
        let often = matches!(new.action.as_str(), "start" | "migrate_to");
        let slow_per_mille = if often { 150 } else { 20 };
        let high = if !self.calm && self.rng.chance(slow_per_mille) { 5000 } else { 80 };
        let high = if self.rng.chance(self.faults.agents_slow_per_mille) { 25_000 } else { high };
        let hangs = self.rng.chance(self.faults.agents_hang_per_mille);
        let lies = self.rng.chance(self.faults.agents_hang_per_mille);
        let script = (new.resource.clone(), new.action.clone());
        self.trace(|| format!("{id} {} {} begins", script.0, script.1));
        let new = Run { hangs, lies, ..new };
        self.host(id).running.insert(run, new);
        if hangs {
            self.trace(|| format!("{id} {} {} hangs", script.0, script.1));
            return;
        }
        let random = self.rng.between(ms(5), ms(high));
        let takes: Duration = self.durations.get(&script).copied().unwrap_or(random);
        self.schedule(self.now + takes, What::AgentDone { host: id, incarnation, run, fails });
    }

    fn fail_to_fork(&mut self, id: NodeId, run: RunId, operation: &crm_executor::Operation) {
        self.trace(|| format!("{id} {} {} cannot be begun", operation.resource, operation.action));
        let status = Status::CouldNotAsk(Attempt::NotBegun);
        let outcome = Outcome::broken(status, code::ERROR, "cannot fork");
        if let Some(daemon) = &mut self.host(id).daemon {
            daemon.own.push_back(Input::AgentFinished { run, outcome });
        }
        self.wake_at(id, self.now);
    }

    /// Completes some running agents during a membership change, when their results are most easily lost.
    pub(super) fn end_some(&mut self, id: NodeId, incarnation: u64) {
        for run in self.host(id).running.keys().copied().collect::<Vec<_>>() {
            if self.rng.chance(300) {
                let within = self.rng.between(ms(0), ms(5 + self.faults.jitter_ms));
                let done = What::AgentDone { host: id, incarnation, run, fails: false };
                self.schedule(self.now + within, done);
            }
        }
    }

    /// Checks that an operation is recorded as pending before it begins, so that the next plan takes it into
    /// account. An operator may have deleted the resource's history in the meantime.
    fn check_record(&mut self, id: NodeId, operation: &crm_executor::Operation) {
        let Some(daemon) = &self.hosts[&id].daemon else { return };
        let status = daemon.node.cib().root().child("status");
        let state = status.and_then(|status| status.find_id(&id.to_string()));
        let resources = state.and_then(|state| state.child("lrm")?.child("lrm_resources"));
        let history = resources.and_then(|all| all.find_id(&operation.resource));
        let is_it = |op: cib_xml::Node<'_>| op.attr("transition-key") == Some(&operation.tag);
        let known = history.is_none_or(|history| history.children().any(is_it));
        self.checker.require(known, || {
            let (action, resource) = (&operation.action, &operation.resource);
            format!(
                "records: {action} of {resource} begins on node {id}, and the CIB does not say so"
            )
        });
    }

    /// Checks that operations on a resource and on its ordering predecessors do not overlap within a
    /// partition.
    fn check_lanes(&mut self, id: NodeId, new: &Run) {
        // An operation from the executor's queue was requested earlier, possibly in another
        // partition.
        if !new.changes() || !self.delivering {
            return;
        }
        // On Corosync, the other nodes learn late that a daemon has left and is stopping its resources.
        let counts = |daemon: &&super::host::Daemon| !(self.on_corosync && daemon.left);
        let view = |id: NodeId| self.hosts[&id].daemon.as_ref().filter(counts).map(|d| &d.view);
        let here = view(id);
        let together = |host: &&Host| {
            let there = view(host.id);
            let knows = there.is_some_and(|view| view.members.contains(&id));
            knows && there.map(|view| view.id) == here.map(|view| view.id)
        };
        let other = self.hosts.values().filter(together).find_map(|host| {
            let goes_on = |run: &Run| run.changes() && !(run.hangs && run.killed);
            let waits = |run: &&Run| goes_on(run) && self.waits_for(id, new, run, host.id);
            Some((host.id, host.running.values().find(waits)?.clone()))
        });
        if let Some((host, run)) = other {
            let kind = if new.resource == run.resource { "lanes" } else { "invariant 9" };
            let text = format!(
                "{kind}: {} of {} begins on node {id} during {} of {} on node {host}",
                new.action, new.resource, run.action, run.resource
            );
            self.checker.require(false, || text);
        }
    }

    /// Whether `new` must wait for `other`: it must for the same resource and for its ordering predecessors.
    /// Exceptions: a resource that is active twice is stopped on both nodes concurrently, and clone instances
    /// are independent except for promotions.
    fn waits_for(&self, id: NodeId, new: &Run, other: &Run, host: NodeId) -> bool {
        let both_stop = new.action == "stop" && other.action == "stop";
        if new.resource != other.resource {
            let (new, other) = (self.call(new, id), self.call(other, host));
            return orders::forbids(self.workload, new, other, id == host);
        }
        if new.is_once() {
            return !both_stop;
        }
        let promoted = self.checker.is_active(PROMOTED, host);
        let other_promotes = match other.action.as_str() {
            "promote" | "demote" => true,
            "stop" => promoted && new.resource == "pg",
            _ => false,
        };
        id == host || (new.action == "promote" && other_promotes)
    }

    fn call<'a>(&self, run: &'a Run, host: NodeId) -> Call<'a> {
        let is_active = self.checker.is_active(&run.resource, host);
        Call { resource: &run.resource, action: &run.action, is_active }
    }

    /// An agent that is killed after its timeout takes some time to exit, and may complete its action.
    pub(super) fn kill_agent(&mut self, id: NodeId, incarnation: u64, run: RunId) {
        let known = self.host(id).running.get_mut(&run);
        let hangs = known.is_some_and(|run| {
            run.killed = true;
            run.hangs
        });
        // Some agents stay unkillable for longer than the executor waits for a killed process.
        let within = self.rng.between(ms(0), ms(if hangs { 10_000 } else { 1500 }));
        self.schedule(self.now + within, What::AgentKilled { host: id, incarnation, run });
    }

    pub(super) fn agent_killed(&mut self, id: NodeId, incarnation: u64, run: RunId) {
        if !self.alive(id, incarnation) {
            return;
        }
        self.end_recorder(id, run);
        // The agent may have exited in the meantime.
        let Some(ended) = self.host(id).running.remove(&run) else { return };
        if self.rng.chance(500) {
            self.act(id, &ended);
        }
        self.trace(|| format!("{id} {} {} is killed", ended.resource, ended.action));
        self.tell(|w| w.killed(id, &ended));
        let outcome = Outcome::broken(Status::Error, code::ERROR, "ended");
        self.input(id, Input::AgentFinished { run, outcome });
    }

    /// Applies the agent's effect on the host when it exits.
    pub(super) fn agent_done(&mut self, id: NodeId, incarnation: u64, run: RunId, fails: bool) {
        if !self.alive(id, incarnation) {
            return;
        }
        self.end_recorder(id, run);
        let Some(ended) = self.host(id).running.remove(&run) else { return };
        let Run { resource, action, .. } = &ended;
        let is_there = self.checker.is_active(resource, id);
        let is_active = self.is_active_with(id, resource, &ended.at);
        let is_promoted = resource == "pg" && is_active && self.checker.is_active(PROMOTED, id);
        let is_liar = ended.lies && self.rng.chance(500);
        let answer = self.answers.get(&(resource.clone(), action.clone())).copied();
        let answer = answer.or(super::updates::answer(action, &ended.at, is_active));
        // The other instances of a clone return their normal result.
        let answer = answer.filter(|answer| *answer != code::DEGRADED_PROMOTED || is_promoted);
        let needs_host = action == CHECK || (action == "start" && ended.changes());
        let is_unready = needs_host && self.faults.not_ready.contains(&id);
        let code = match action.as_str() {
            _ if is_unready => code::ERROR,
            _ if ended.refused => code::NOT_CONFIGURED,
            "start" if self.hits_defect(resource, id) => code::ERROR,
            _ if answer.is_some() => answer.unwrap_or_default(),
            "start"
                if self.hooks.only_on.is_some_and(|(only, on)| only == resource && on != id) =>
            {
                code::ERROR
            }
            "migrate_to" if fails && self.rng.chance(500) => {
                self.act(id, &ended);
                code::ERROR
            }
            "start" | "stop" | "migrate_to" | "promote" | "demote" if fails => code::ERROR,
            "start" if is_liar => code::OK,
            "start" | "stop" if ended.lies => {
                self.act(id, &ended);
                code::ERROR
            }
            "start" | "stop" | "migrate_to" | "promote" | "demote" => self.act(id, &ended),
            "migrate_from" if !is_active => code::ERROR,
            "monitor" if is_active && (fails || self.has_died_of_defect(resource, id)) => {
                self.is_gone(id, resource);
                code::NOT_RUNNING
            }
            "monitor" if is_promoted => code::PROMOTED,
            "monitor" if !is_there => {
                self.is_gone(id, resource);
                code::NOT_RUNNING
            }
            // The monitor's parameters differ from the running resource's.
            "monitor" if !is_active => code::NOT_RUNNING,
            _ => code::OK,
        };
        self.trace(|| format!("{id} {} {} = {code}", ended.resource, ended.action));
        if let Some(text) = self.ended(id, &ended, code) {
            self.tell(|_| text);
        }
        let output = if is_unready { Lack::Interface.line() } else { String::new() };
        self.input(
            id,
            Input::AgentFinished { run, outcome: Outcome { output, ..Outcome::done(code) } },
        );
        let scores = matches!(ended.action.as_str(), "start" | "promote" | "demote");
        if ended.resource == "pg" && code == code::OK && (scores || self.rng.chance(100)) {
            self.say_score(id);
        }
    }

    /// Describes the result of an agent, if it is of interest.
    fn ended(&self, id: NodeId, run: &Run, code: i32) -> Option<String> {
        let (resource, action, node) = (&run.resource, run.action.as_str(), &self.names[&id]);
        let done = match action {
            "start" => "started",
            "stop" => "stopped",
            "promote" => "promoted",
            "demote" => "demoted",
            "migrate_to" => "migrated away",
            "migrate_from" => "taken over",
            "monitor" if !run.recurring || matches!(code, code::OK | code::PROMOTED) => {
                return None;
            }
            "monitor" if code == code::NOT_RUNNING => {
                return Some(format!("{resource} is found not running on {node}"));
            }
            "monitor" => "watched",
            _ => return None,
        };
        Some(match code {
            code::OK => format!("{resource} is {done} on {node}"),
            _ => format!("{resource} {action} fails on {node} ({code})"),
        })
    }

    fn killed(&self, id: NodeId, run: &Run) -> String {
        format!("{} {} takes too long on {}", run.resource, run.action, self.names[&id])
    }

    /// Whether a resource is active on a host with this parameter. As with an IP address, an agent with
    /// another parameter neither finds nor stops it.
    fn is_active_with(&self, id: NodeId, resource: &str, at: &str) -> bool {
        let same = self.hosts[&id].at.get(resource).is_some_and(|known| known == at);
        self.checker.is_active(resource, id) && (same || !has_parameter(resource))
    }

    fn activate(&mut self, id: NodeId, run: &Run) {
        let Run { resource, tag, members, at, .. } = run;
        if self.checker.is_active(resource, id) {
            let with = self.host(id).at.get(resource).cloned().unwrap_or_default();
            self.checker.require(with == *at, || {
                format!(
                    "parameters: {resource} is started with {at} on node {id}, where it runs with \
                     {with}"
                )
            });
        } else {
            *self.hooks.starts.entry((resource.clone(), id)).or_default() += 1;
        }
        self.host(id).at.insert(resource.clone(), at.clone());
        if run.is_cloned() {
            self.checker.instance_started(resource, tag, id);
        } else if !self.checker.is_active(resource, id) {
            self.checker.started(resource, id, members);
            self.follow_machine();
        }
    }

    /// A resource was stopped or has died on a host, or was not found by a probe.
    pub(super) fn is_gone(&mut self, id: NodeId, resource: &str) {
        self.checker.stopped(resource, id);
        match resource {
            "pg" => self.checker.stopped(PROMOTED, id),
            MACHINE => {
                self.checker.guests_ended(id);
                self.follow_machine();
            }
            _ => {}
        }
    }

    /// The agent of `pg` sets its node's promotion score. On the remote host, the request goes through the
    /// connection host.
    pub(super) fn say_score(&mut self, id: NodeId) {
        if self.hooks.has_unusable_data {
            return;
        }
        let (member, node) = match id == FAR_ID {
            true => (self.far_router().filter(|router| self.paused(*router).is_none()), FAR),
            false => (Some(id), ""),
        };
        let Some(member) = member else { return };
        let score = if self.checker.is_active(PROMOTED, id) {
            "100"
        } else if self.hooks.detached.contains(&id) {
            "-1"
        } else if self.hooks.bidder == Some(id) {
            "900000"
        } else {
            "10"
        };
        let request = Request::UpdateAttributes(vec![Update::set(node, "master-pg", score)]);
        // The reply is ignored.
        self.input(member, Input::Client { id: 0, who: operator(), request });
    }

    fn act(&mut self, id: NodeId, run: &Run) -> i32 {
        let Run { resource, action, target, members, at, .. } = run;
        let is_active = self.is_active_with(id, resource, at);
        match action.as_str() {
            "start" if run.is_once() || run.is_cloned() => self.activate(id, run),
            "promote" if !is_active => return code::NOT_RUNNING,
            "promote" if !self.checker.is_active(PROMOTED, id) => {
                self.checker.started(PROMOTED, id, members);
            }
            "demote" if is_active => self.checker.stopped(PROMOTED, id),
            "stop" if is_active || !self.checker.is_active(resource, id) => {
                self.is_gone(id, resource);
            }
            "migrate_to" => {
                if !is_active || self.migrate(resource, at, id, *target) != code::OK {
                    return code::ERROR;
                }
                let host = self.host(id);
                let recurring = host.recurring.get(resource).cloned();
                host.moved_away.insert(resource.clone(), recurring);
            }
            _ => {}
        }
        code::OK
    }

    /// Completes a migration, unless the target has lost power since it began. Returns the exit code.
    pub(super) fn migrate(
        &mut self,
        resource: &str,
        at: &str,
        from: NodeId,
        target: Option<(NodeId, u32)>,
    ) -> i32 {
        let Some((to, outages)) = target else { return code::ERROR };
        let boot = match self.hosts.get(&to) {
            Some(host) => {
                (host.power && (from == FAR_ID || !self.is_cut(from, to))).then_some(host.outages)
            }
            None => self.far_boot(),
        };
        if boot != Some(outages) {
            return code::ERROR;
        }

        self.checker.moved(resource, from, to);
        if to == FAR_ID {
            self.far.at.insert(resource.to_owned(), at.to_owned());
            return code::OK;
        }
        if let Some(daemon) = self.host(to).daemon.as_mut().filter(|daemon| daemon.left) {
            daemon.arrived.push(resource.to_owned());
        }
        if resource == MACHINE {
            self.machine_moved(to);
        }
        self.host(to).at.insert(resource.to_owned(), at.to_owned());
        code::OK
    }

    pub(super) fn migration_target(&self, name: &str) -> Option<(NodeId, u32)> {
        if name == FAR {
            return Some((FAR_ID, self.far_boot()?));
        }
        let (id, _) = self.names.iter().find(|(_, known)| *known == name)?;
        Some((*id, self.hosts[id].outages))
    }

    /// Whether a migration fails because of the network.
    fn is_cut(&self, one: NodeId, other: NodeId) -> bool {
        self.faults.are_apart(one, other) && !self.faults.migrates_apart
    }

    /// A random change by an operator.
    pub(super) fn operator_change(&mut self) -> Request {
        let nth = usize::try_from(self.rng.below(100)).unwrap_or(0);
        if self.rng.chance(300) {
            let at = self.rng.below(4);
            let (id, request) = resources::retune(self.workload, nth, at);
            self.trace(|| format!("{id} gets the parameter {at}"));
            return request;
        }
        if self.rng.chance(500) {
            let role = if self.rng.chance(300) { "Stopped" } else { "Started" };
            let (id, request) = resources::role_of(self.workload, nth, role);
            self.trace(|| format!("{id} is wanted {role}"));
            return request;
        }
        let node = 1 + self.rng.below(self.names.len() as u64);
        let (id, request) = resources::move_to(self.workload, nth, node);
        self.trace(|| format!("{id} is wanted on node {node}"));
        request
    }

    /// Changes node attributes that no rule uses.
    pub(super) fn count_something(&mut self) -> Request {
        let node = format!("node{}", 1 + self.rng.below(self.names.len() as u64));
        let name = format!("count{}", self.rng.below(3));
        let change = match self.rng.below(6) {
            0 => Change::Delete,
            1 => Change::Set("7".to_owned()),
            _ => Change::Add(1),
        };
        let dampening = match self.rng.chance(200) {
            true => match self.rng.below(2000) {
                ms if ms % 2 == 0 => Dampening::Set(ms),
                ms => Dampening::Initial(ms),
            },
            false => Dampening::Keep,
        };
        let utilization = name == "count1";
        let private = name == "count2" && self.rng.chance(500);
        let update =
            Update { dampening, private, utilization, ..Update::new(&node, &name, change) };
        Request::UpdateAttributes(vec![update])
    }
}
