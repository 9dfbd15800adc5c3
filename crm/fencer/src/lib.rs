//! The fencer: decides which device can fence which node and in which order to try them, and
//! records the results.
//!
//! Pure. One member owns a fencing operation and directs it; the agents may run on any member. All
//! members have the same history, because its entries travel in the ring's total order.
//!
//! Invariants:
//! - an operation succeeds only on an agent's exit code 0 for the action itself (or on a person's
//!   confirmation), never on a time-out, a missing agent or a lost peer;
//! - two requests for the same incarnation of a target that overlap share one operation, unless the
//!   target rejoined from another view in between;
//! - operations on one target are carried out one after the other, so that the *on* of one does not
//!   bring up what the *off* of the next one hits while both are under way;
//! - operations that use the same device do so in the order in which they were requested, as many
//!   at a time as the device allows;
//! - what has run an agent is never given up half way: only an operation that has done nothing yet,
//!   and that nobody else has asked for, can be withdrawn;
//! - every request ends in exactly one [`Record`] that is not pending;
//! - devices are verified only while no node is being fenced, and nothing but their state is read.

#![forbid(unsafe_code)]

mod agent;
mod audit;
mod coverage;
mod device;
mod identity;
mod interface;
mod lockout;
mod operation;
mod power;
mod power_on;
mod readiness;
mod record;
mod steps;
mod targets;
mod verify;
mod ways;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use membership_base::mutant::{Mutant, mutant};
use membership_base::{Incarnation, Instant, Rng};

pub use agent::{AGENT_FOLDERS, BUILT_IN, is_agent_name, lacks_sbd_disks};
pub use audit::{Finding, Host, Severity, Site, audit};
pub use cib_model::FenceLevel as Level;
use coverage::Query;
use device::Agents;
pub use device::{Configuration, Device, HostCheck, complaint, hears_dumps};
pub use interface::{AgentFailure, Effect, Input, Message, RunId};
use operation::{Known, Operation};
pub use readiness::{Check, Problem, Readiness, Ready, Verdict};
pub use record::{Cause, OperationId, Record, State};
pub use targets::SharedTarget;
use verify::Verifier;

/// The exit status of a fence agent's `status` if the target is off.
const STATUS_OFF: i32 = 2;

/// The device that the history names for the confirmation of an operator, as Pacemaker does.
const MANUAL: &str = "manual_ack";
/// Maximum number of entries in the history.
const HISTORY_MAX: usize = 500;

/// The fencer of one node; see the crate documentation.
pub struct Fencer {
    local: String,
    incarnation: Incarnation,
    /// See [`Fencer::with_left`].
    left_by: Option<Incarnation>,
    wall_ms: u64,
    rng: Rng,
    config: Configuration,
    agents: Agents,
    members: BTreeSet<String>,
    counter: u64,
    runs: u64,
    /// Operations in progress, as known to all members.
    pending: BTreeMap<OperationId, Record>,
    /// Those whose target has rejoined from another view since they began.
    outdated: BTreeSet<OperationId>,
    /// Those requested more than once.
    shared: BTreeSet<OperationId>,
    /// Counter for the ids of requests.
    order: BTreeMap<OperationId, u64>,
    begun: u64,
    /// Operations directed by this node.
    owned: BTreeMap<OperationId, Operation>,
    /// Agent runs on this node, and their purpose.
    running: BTreeMap<RunId, RunFor>,
    /// This node's unanswered requests, by operation.
    tickets: Vec<(u64, OperationId)>,
    /// Nodes that devices are known to be able to fence because they were asked.
    listed: BTreeMap<String, Vec<String>>,
    /// Devices that say that a missing node is off, as (node, device).
    off: BTreeSet<(String, String)>,
    /// Nodes that have to be unfenced again; see [`lockout`].
    locked_out: BTreeSet<String>,
    /// Reboots whose second half is outstanding; see [`power_on`].
    power_ons: BTreeMap<power_on::Supply, power_on::PowerOn>,
    /// The system UUIDs of the members; see [`identity`].
    uuids: BTreeMap<String, identity::Uuid>,
    history: VecDeque<Record>,
    /// Whether other members may know of operations in progress that this one does not: not later
    /// than in the view that has brought them together, nor once part of the history was deleted, as
    /// what they call pending may have ended then.
    accepts_pending: bool,
    verifier: Verifier,
    effects: VecDeque<Effect>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum RunFor {
    /// An attempt of an operation that this or another member directs; `what` is for the log.
    Attempt { id: OperationId, attempt: u64, what: String },
    /// A query whether a device can fence a node.
    Query(Query),
    /// The metadata of an agent.
    Metadata(String),
    /// A query whether a missing node is off.
    Power { target: String, device: String },
    /// A check that a device, as it was then, can be used.
    Verification { key: verify::Key, device: Box<Device> },
}

impl RunFor {
    /// The device that a run verifies, if that is its purpose.
    fn verified_device(&self) -> Option<&Device> {
        match self {
            RunFor::Verification { device, .. } => Some(device),
            _ => None,
        }
    }
}

impl Fencer {
    /// Creates a fencer without devices for the node `local`; its incarnation distinguishes its
    /// requests from those of an earlier daemon. The clock's origin is `wall_ms` milliseconds after
    /// the epoch.
    pub fn new(local: &str, incarnation: Incarnation, wall_ms: u64) -> Fencer {
        Fencer {
            local: local.to_owned(),
            incarnation,
            left_by: None,
            wall_ms,
            rng: Rng::new(incarnation.0),
            config: Configuration::default(),
            agents: Agents::new(),
            members: BTreeSet::new(),
            counter: 0,
            runs: 0,
            pending: BTreeMap::new(),
            outdated: BTreeSet::new(),
            shared: BTreeSet::new(),
            order: BTreeMap::new(),
            begun: 0,
            owned: BTreeMap::new(),
            running: BTreeMap::new(),
            tickets: Vec::new(),
            listed: BTreeMap::new(),
            off: BTreeSet::new(),
            locked_out: BTreeSet::new(),
            power_ons: BTreeMap::new(),
            uuids: BTreeMap::new(),
            history: VecDeque::new(),
            accepts_pending: false,
            verifier: Verifier::default(),
            effects: VecDeque::new(),
        }
    }

    /// The same on a host on which something may still run that earlier daemons have started, the first of
    /// which was `left_by`.
    pub fn with_left(self, left_by: Option<Incarnation>) -> Fencer {
        Fencer { left_by, ..self }
    }

    /// Takes one input; drain [`Fencer::poll_effect`] before the next.
    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Clock(wall_ms) => self.wall_ms = wall_ms,
            Input::Configure(config) => {
                self.listed.clear();
                let before = std::mem::replace(&mut self.config, config);
                self.read_agents();
                self.devices_changed(now, &before);
            }
            Input::View(names) => self.view(now, names),
            Input::Newcomers(names) => {
                self.accepts_pending = !names.is_empty();
                self.stop_watching(|(target, _)| names.contains(target));
                self.uuids.retain(|node, _| *node == self.local || !names.contains(node));
                self.abandon(now, |owner| names.contains(owner));
                for operation in self.owned.values_mut() {
                    operation.members_restarted(now, &names);
                }
                let meant = self.pending.values().filter(|r| names.contains(&r.target));
                self.outdated.extend(meant.map(|r| r.id.clone()));
                self.tell_checks(&names);
                self.report_lockouts(&names);
            }
            Input::Returned { target } => {
                self.stop_watching(|supply| supply.0 == target);
                let meant = self.pending.values().filter(|record| record.target == target);
                self.outdated.extend(meant.map(|record| record.id.clone()));
            }
            Input::Delivered(sender, message) => self.delivered(now, &sender, message),
            Input::Request {
                ticket,
                target,
                action,
                incarnation,
                client,
                timeout_ms,
                unless_returned,
                delay_ms,
            } => {
                let id = self.new_id(&target);
                self.tickets.push((ticket, id.clone()));
                let unless_returned = unless_returned && !self.members.contains(&target);
                let message = Message::Begin {
                    id,
                    target,
                    action,
                    incarnation,
                    client,
                    timeout_ms,
                    unless_returned,
                    delay_ms,
                };
                self.effects.push_back(Effect::Broadcast(message));
            }
            Input::Withdraw { ticket } => {
                let id = self.tickets.iter().find(|known| known.0 == ticket).map(|t| t.1.clone());
                let message = id.map(|id| Effect::Broadcast(Message::Withdraw { id }));
                self.effects.extend(message);
            }
            Input::Confirm { target, incarnation, client } => {
                let id = OperationId { owner: String::new(), ..self.new_id(&target) };
                let at_s = self.wall_s(now);
                let message = Message::Confirm { id, target, incarnation, client, at_s };
                self.effects.push_back(Effect::Broadcast(message));
            }
            Input::Forget { target } => {
                self.effects.push_back(Effect::Broadcast(Message::Forget { target }));
            }
            Input::CheckPower { target, timeout_ms } => self.check_power(&target, timeout_ms),
            Input::Finished { run, result } => self.finished(now, run, result),
            Input::VerifyEvery(every) => self.verify_every(now, every),
        }
        self.advance(now);
        self.verify(now);
    }

    /// To be called when the time of [`Fencer::poll_timeout`] has come.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.advance(now);
        self.verify(now);
    }

    /// The next effect.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// When [`Fencer::handle_timeout`] should be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let first = self.owned.iter().filter(|(id, _)| self.is_first(id));
        first.filter_map(|(_, operation)| operation.deadline()).chain(self.verification_due()).min()
    }

    /// Finished operations, oldest first, followed by pending ones.
    pub fn history(&self) -> impl Iterator<Item = &Record> {
        self.history.iter().chain(self.pending.values())
    }

    /// The current devices and levels.
    pub fn configuration(&self) -> &Configuration {
        &self.config
    }

    /// The devices that can fence a node, or may be able to; all devices if there is none.
    pub fn devices_for(&self, target: Option<&str>) -> Vec<String> {
        let covers = |device: &&Device| {
            let agent = self.agents.get(&device.agent);
            target.is_none_or(|target| device.covers(target, agent) != Some(false))
        };
        self.config.devices.values().filter(covers).map(|device| device.id.clone()).collect()
    }

    fn wall_s(&self, now: Instant) -> u64 {
        self.wall_ms.saturating_add(now.as_millis()) / 1000
    }

    fn new_id(&mut self, target: &str) -> OperationId {
        self.counter += 1;
        // A node directs its own fencing only if nobody else can.
        let owner = if target == self.local {
            self.members.iter().find(|m| *m != target).unwrap_or(&self.local)
        } else {
            &self.local
        };
        OperationId {
            owner: owner.clone(),
            incarnation: self.incarnation,
            asked_by: self.local.clone(),
            number: self.counter,
        }
    }

    fn view(&mut self, now: Instant, names: Vec<String>) {
        let before = std::mem::replace(&mut self.members, names.into_iter().collect());
        let teller = before.intersection(&self.members).next().cloned();
        let alone = self.members.is_subset(&before);
        let members = self.members.clone();
        self.abandon(now, |owner| !members.contains(owner));
        for operation in self.owned.values_mut() {
            operation.members_changed(now, &self.members);
        }
        self.off.retain(|(node, _)| !members.contains(node));
        self.withdraw_for_missing(|record| members.contains(&record.target));
        self.plan_checks(now);
        self.announce_uuid();
        // One of the transitional members informs those that joined.
        if teller.as_ref() == Some(&self.local) && !alone {
            self.tell_newcomers();
        }
    }

    fn tell_newcomers(&mut self) {
        let current = self.pending.values().filter(|r| !self.outdated.contains(&r.id));
        let mut current: Vec<&Record> = current.collect();
        current.sort_by_key(|r| self.order.get(&r.id));
        let all: Vec<Record> = self.history.iter().chain(current).cloned().collect();
        if !all.is_empty() {
            self.effects.push_back(Effect::Broadcast(Message::History(all)));
        }
    }

    /// Ends operations that this node directs, that were requested because their target was missing,
    /// and that are no longer needed, unless an agent was run for them or others wait for them too.
    fn withdraw_for_missing(&mut self, unneeded: impl Fn(&Record) -> bool) {
        for (id, operation) in &mut self.owned {
            let unneeded = self.pending.get(id).is_some_and(&unneeded);
            if unneeded && operation.is_for_missing() && !self.shared.contains(id) {
                operation.withdraw();
            }
        }
    }

    /// Operations directed by lost nodes will not end by themselves.
    fn abandon(&mut self, now: Instant, is_lost: impl Fn(&String) -> bool) {
        self.take_over_power_ons(now, &is_lost);
        let lost = |r: &&Record| r.id.owner != self.local && is_lost(&r.id.owner);
        let orphaned: Vec<Record> = self.pending.values().filter(lost).cloned().collect();
        for mut record in orphaned {
            let owner = &record.id.owner;
            record.state = State::Failed(format!("node {owner}, which directed it, was lost"));
            record.cause = Some(Cause::Refused);
            record.at_s = self.wall_s(now);
            self.note_end(&record, true);
            self.end(record);
        }
    }

    fn delivered(&mut self, now: Instant, sender: &str, message: Message) {
        match message {
            Message::Begin {
                id,
                target,
                action,
                incarnation,
                client,
                timeout_ms,
                unless_returned,
                delay_ms,
            } => {
                let returned = unless_returned && self.members.contains(&target);
                let state = match returned {
                    true => State::Failed("it has returned".to_owned()),
                    false => State::Pending,
                };
                let record = Record {
                    id,
                    target,
                    action,
                    incarnation,
                    client,
                    state,
                    cause: returned.then_some(Cause::Refused),
                    device: None,
                    executor: None,
                    at_s: self.wall_s(now),
                };
                if returned {
                    return self.end(record);
                }
                let order = operation::Order {
                    target: record.target.clone(),
                    action: record.action.clone(),
                    timeout_ms,
                    delay_ms,
                    if_missing: unless_returned,
                };
                self.begin(now, record, order);
            }
            Message::Run { id, attempt, executor, device, action, target, timeout_ms } => {
                self.note_attempt(&device, &action, &target);
                if executor == self.local {
                    self.run(id, attempt, &device, &action, &target, timeout_ms);
                }
            }
            Message::Ran { id, attempt, error } => {
                if let Some(operation) = self.owned.get_mut(&id) {
                    operation.ran(now, attempt, error);
                }
            }
            Message::Ask { id, executor, device, target } => {
                if executor == self.local {
                    self.ask(id, device, target);
                }
            }
            Message::Answer { id, device, covers } => {
                if let Some(operation) = self.owned.get_mut(&id) {
                    operation.answered(sender, &device, covers);
                }
            }
            Message::End(record) => {
                self.watch_power_on(now, &record);
                self.end(record);
            }
            Message::Withdraw { id } => {
                if !self.shared.contains(&id)
                    && let Some(operation) = self.owned.get_mut(&id)
                {
                    operation.withdraw();
                }
            }
            Message::Confirm { id, target, incarnation, client, at_s } => {
                self.confirmed((id, incarnation), target, client, at_s);
            }
            Message::History(records) => self.learn(records),
            Message::Forget { target } => {
                self.accepts_pending = false;
                self.history.retain(|r| target.as_ref().is_some_and(|t| *t != r.target));
            }
            Message::Verify { device } => self.claimed(now, sender, device),
            Message::Verified(found) => self.learn_checks(now, sender, found),
            Message::SystemUuid(text) => self.learn_uuid(sender, &text),
            Message::PoweredOn { target, device } => self.powered_on(&target, &device),
        }
    }

    /// Merges operations that began before this node joined. Those against this node itself are
    /// not history.
    fn learn(&mut self, records: Vec<Record>) {
        // An earlier message may have called an operation pending whose end this node has missed. It would
        // block all later ones on its target. What has become of the target since then is unknown.
        for record in records.iter().filter(|r| r.state != State::Pending) {
            if self.pending.contains_key(&record.id) && !self.owned.contains_key(&record.id) {
                self.outdated.insert(record.id.clone());
                self.end(record.clone());
            }
        }
        let known: BTreeSet<OperationId> = self.history().map(|r| r.id.clone()).collect();
        for record in records.into_iter().filter(|r| !known.contains(&r.id)) {
            if record.state == State::Pending {
                if self.accepts_pending && self.members.contains(&record.id.owner) {
                    self.add_pending(record);
                }
                continue;
            }
            if self.is_outlived(&record) {
                let (tickets, incarnation) = (Vec::new(), Some(self.incarnation));
                let record = Record { incarnation, ..record.clone() };
                self.effects.push_back(Effect::Ended { tickets, record, outdated: false });
            }
            self.history.push_back(record);
        }
        self.history.make_contiguous().sort_by(|a, b| (a.at_s, &a.id).cmp(&(b.at_s, &b.id)));
        let excess = self.history.len().saturating_sub(HISTORY_MAX);
        self.history.drain(..excess);
    }

    /// Whether what an operation was meant for goes on here: this daemon, or what the one that was fenced has
    /// left running. A host that was only cut off from its disks must not get them back like that.
    fn is_outlived(&self, record: &Record) -> bool {
        let is_fence = record.state == State::Done && record.action != "on";
        let is_left = |(incarnation, left_by): (Incarnation, Incarnation)| {
            (left_by..self.incarnation).contains(&incarnation)
        };
        record.target == self.local
            && (record.incarnation == Some(self.incarnation)
                || is_fence && record.incarnation.zip(self.left_by).is_some_and(is_left))
    }

    fn begin(&mut self, now: Instant, record: Record, order: operation::Order) {
        let is_twin = |r: &&Record| {
            (&r.target, &r.action, r.incarnation)
                == (&record.target, &record.action, record.incarnation)
        };
        let mut current = self.pending.values().filter(|r| !self.outdated.contains(&r.id));
        let twin = current.find(is_twin);
        if let Some(twin) = twin {
            // The ticket is attached to the operation in progress; there is nothing to start.
            for ticket in self.tickets.iter_mut().filter(|t| t.1 == record.id) {
                ticket.1 = twin.id.clone();
            }
            self.shared.insert(twin.id.clone());
            if twin.id.owner == self.local {
                let Record { target, action, client, .. } = &record;
                let text = format!(
                    "Merging fencing action '{action}' targeting {target} originating from client \
                     {client} with identical request from {}",
                    twin.client
                );
                self.effects.push_back(Effect::Log(text));
            }
            return;
        }
        let id = record.id.clone();
        self.add_pending(record);
        // It was requested while its director was being lost.
        let members = self.members.clone();
        self.abandon(now, |owner| !members.contains(owner));
        if id.owner == self.local {
            let operation = Operation::new(&self.members, &self.local, order, now);
            self.owned.insert(id, operation);
        }
    }

    fn add_pending(&mut self, record: Record) {
        self.begun += 1;
        self.order.insert(record.id.clone(), self.begun);
        self.pending.insert(record.id.clone(), record);
        self.interrupt_verification();
    }

    fn confirmed(
        &mut self,
        entry: (OperationId, Option<Incarnation>),
        target: String,
        client: String,
        at_s: u64,
    ) {
        // It says nothing about whether the node may use its storage.
        let meant = self.pending.values().filter(|r| r.target == target && r.action != "on");
        let ids: Vec<_> = meant.map(|r| (r.id.clone(), r.incarnation)).collect();
        let done = |(id, incarnation)| Record {
            id,
            target: target.clone(),
            action: "off".to_owned(),
            incarnation,
            client: client.clone(),
            state: State::Done,
            cause: None,
            device: Some(MANUAL.to_owned()),
            executor: None,
            at_s,
        };
        if ids.is_empty() {
            // A member has joined since: what was confirmed is that an earlier incarnation is down.
            let (id, incarnation) = entry;
            self.end(done((id, incarnation.filter(|_| !self.members.contains(&target)))));
        }
        for (id, incarnation) in ids {
            // The confirmation answers this operation.
            self.outdated.remove(&id);
            self.end(done((id, incarnation)));
        }
    }

    fn run(
        &mut self,
        id: OperationId,
        attempt: u64,
        device: &str,
        action: &str,
        target: &str,
        timeout_ms: u64,
    ) {
        let Some(device) = self.config.devices.get(device) else {
            let reason = format!("{} does not know the device {device}", self.local);
            let error = Some(AgentFailure { code: None, cause: Cause::Missing, reason });
            self.effects.push_back(Effect::Broadcast(Message::Ran { id, attempt, error }));
            return;
        };
        let device = device.clone();
        let what = format!("Operation '{action}' targeting {target} using {}", device.id);
        let purpose = RunFor::Attempt { id, attempt, what };
        self.start_run(purpose, &device, action, Some(target), timeout_ms);
    }

    fn new_run(&mut self, purpose: RunFor) -> RunId {
        self.runs += 1;
        let run = RunId(self.runs);
        self.running.insert(run, purpose);
        run
    }

    fn start_run(
        &mut self,
        purpose: RunFor,
        device: &Device,
        action: &str,
        target: Option<&str>,
        timeout_ms: u64,
    ) -> RunId {
        let agent = self.agents.get(&device.agent);
        // The owner may not know the agent.
        let options = device.options(device.possible(action, agent), target, agent);
        let run = self.new_run(purpose);
        let (device, agent) = (device.id.clone(), device.agent.clone());
        self.effects.push_back(Effect::Run { run, device, agent, options, timeout_ms });
        run
    }

    fn finished(&mut self, now: Instant, run: RunId, result: Result<String, AgentFailure>) {
        match self.running.remove(&run) {
            Some(RunFor::Power { target, device }) => {
                let code = result.err().and_then(|failure| failure.code);
                self.power_checked(target, device, code == Some(STATUS_OFF));
            }
            Some(RunFor::Attempt { id, attempt, what }) => {
                let error = result.err();
                let text = match &error {
                    None => format!("{what} returned 0"),
                    Some(AgentFailure { code, reason, .. }) => {
                        format!("{what} returned {} ({reason})", code.unwrap_or(1))
                    }
                };
                self.effects.push_back(Effect::Log(text));
                let error = error.filter(|_| !mutant(Mutant::FailedFence));
                if let Some(operation) = self.owned.get_mut(&id) {
                    operation.ran(now, attempt, error);
                } else {
                    self.effects.push_back(Effect::Broadcast(Message::Ran { id, attempt, error }));
                }
            }
            Some(RunFor::Query(query)) => self.queried(query, result),
            Some(RunFor::Metadata(agent)) => {
                self.agent_read(agent, &result.unwrap_or_default());
                self.plan_checks(now);
            }
            Some(RunFor::Verification { key, device }) => {
                self.verified(now, run, key, &device, result);
            }
            None => {}
        }
    }

    /// Advances every operation that this node directs, in the order of the requests. Once one has
    /// released a device, all are advanced again: an earlier one may be waiting for the device.
    fn advance(&mut self, now: Instant) {
        self.suspend_power_ons();
        while self.advance_until_release(now) {}
        if self.begin_power_ons(now) {
            while self.advance_until_release(now) {}
        }
    }

    /// Whether an operation has released a device; those after it have yet to be advanced.
    fn advance_until_release(&mut self, now: Instant) -> bool {
        let first = |id: &&OperationId| self.is_first(id);
        let mut ids: Vec<OperationId> = self.owned.keys().filter(first).cloned().collect();
        // Power-ons are in no order, and fences get a device first.
        ids.sort_by_key(|id| self.order.get(id).copied().unwrap_or(u64::MAX));
        ids.iter().any(|id| {
            let before = self.device_used_by(id);
            self.advance_one(now, id);
            before.is_some() && before != self.device_used_by(id)
        })
    }

    fn device_used_by(&self, id: &OperationId) -> Option<String> {
        self.owned.get(id)?.device_in_use().map(str::to_owned)
    }

    fn advance_one(&mut self, now: Instant, id: &OperationId) {
        let reading = self.is_reading_agents();
        let others = self.owned.iter().filter(|(other, _)| *other != id);
        let in_use: Vec<String> =
            others.filter_map(|(_, other)| other.device_in_use().map(str::to_owned)).collect();
        let busy = |device: &Device| {
            in_use.iter().filter(|used| **used == device.id).count() >= device.action_limit()
        };
        let begins = self.owned.get(id).filter(|operation| operation.is_new());
        let is_off = begins.is_some_and(|operation| self.is_off(operation.target()));
        while let Some(operation) = self.owned.get_mut(id) {
            if operation.is_new() {
                if reading && operation.waits_for_agents(now) {
                    return;
                }
                let (config, agents, listed) = (&self.config, &self.agents, &self.listed);
                operation.prepare(&Known { config, agents, listed, is_off }, &mut self.rng);
            }
            let target = operation.target().to_owned();
            let step = operation.next(now, busy);
            self.effects.extend(operation.said().into_iter().map(Effect::Log));
            match step {
                operation::Step::Wait => return,
                operation::Step::Ask { device, executor } if executor == self.local => {
                    self.ask(id.clone(), device, target);
                }
                operation::Step::Ask { device, executor } => {
                    let message = Message::Ask { id: id.clone(), executor, device, target };
                    self.effects.push_back(Effect::Broadcast(message));
                }
                operation::Step::Run { attempt, executor, device, action, timeout_ms } => {
                    let id = id.clone();
                    self.note_attempt(&device, &action, &target);
                    if executor == self.local {
                        self.run(id, attempt, &device, &action, &target, timeout_ms);
                    } else {
                        self.effects.push_back(Effect::Broadcast(Message::Run {
                            id,
                            attempt,
                            executor,
                            device,
                            action,
                            target,
                            timeout_ms,
                        }));
                    }
                }
                operation::Step::End { state, cause, device, executor } => {
                    if let Some(operation) = self.owned.remove(id).filter(|_| state == State::Done)
                    {
                        self.power_on_later(id, &operation);
                    }
                    let Some(record) = self.pending.get(id) else {
                        return self.power_on_ended(now, id, (state, cause), executor);
                    };
                    let at_s = self.wall_s(now);
                    let record = Record { state, cause, device, executor, at_s, ..record.clone() };
                    self.effects.push_back(Effect::Broadcast(Message::End(record)));
                }
            }
        }
    }

    /// Whether no earlier operation on the same target is in progress, or this one is ending.
    fn is_first(&self, id: &OperationId) -> bool {
        let withdrawn = self.owned.get(id).is_some_and(Operation::is_withdrawn);
        let Some(record) = self.pending.get(id).filter(|_| !withdrawn) else { return true };
        let order = |id: &OperationId| self.order.get(id);
        let earlier = |r: &&Record| r.target == record.target && order(&r.id) < order(id);
        !self.pending.values().any(|r| earlier(&r))
    }

    fn end(&mut self, record: Record) {
        let by_device = record.device.as_deref().is_some_and(|device| device != MANUAL);
        // This node has joined since it began, and does not know who has come and gone meanwhile.
        let unknown = self.pending.remove(&record.id).is_none() && by_device;
        self.order.remove(&record.id);
        self.shared.remove(&record.id);
        self.owned.remove(&record.id);
        let outdated = self.outdated.remove(&record.id) || unknown;
        let answered = |t: &(u64, OperationId)| t.1 == record.id;
        let tickets = self.tickets.iter().filter(|t| answered(t)).map(|t| t.0).collect();
        self.tickets.retain(|t| !answered(t));
        if self.history.len() == HISTORY_MAX {
            self.history.pop_front();
        }
        self.effects.push_back(Effect::Log(record.summary()));
        let failed = matches!(record.state, State::Failed(_));
        if !failed && !outdated && record.action != "on" {
            // Another one would switch on what was switched off, or restart the node twice.
            let same = |r: &Record| r.target == record.target && r.action != "on";
            let incarnation = record.incarnation;
            self.withdraw_for_missing(|r| {
                same(r) && (incarnation.is_none() || incarnation == r.incarnation)
            });
        }
        self.supersede_power_ons(&record);
        self.history.push_back(record.clone());
        self.note_end(&record, record.device.is_some());
        self.effects.push_back(Effect::Ended { tickets, record, outdated });
        if failed {
            // It may have failed because an agent was too slow to say what it can do.
            self.read_agents();
        }
    }
}

#[cfg(test)]
mod tests;
