//! The fencer: decides which device can fence which node and in which order to try them, and records the
//! results.
//!
//! Pure. One member owns and coordinates a fencing operation; the agents may run on any member. All members
//! have the same history, because its entries are delivered in the ring's total order.
//!
//! Invariants:
//! - an operation succeeds only if an agent exits with 0 for the action itself, or an operator confirms it;
//!   never on a timeout, a missing agent or a lost peer;
//! - overlapping requests for the same incarnation of a target share one operation, unless the target
//!   rejoined from another view in between;
//! - operations on one target are serialized, so that the *on* of one cannot race with the *off* of the next;
//! - operations use a device in request order, up to the device's concurrency limit;
//! - an operation with a single requester can be withdrawn until an agent has run. After that, it is recalled only
//!   because its missing target has rejoined, and stays pending while a command may still take effect;
//! - every request ends in exactly one [`Record`] that is not pending;
//! - device verification is read-only and runs only while no node is being fenced;
//! - a device that verification has contradicted is not used for that node.

#![forbid(unsafe_code)]

mod advance;
mod agent;
mod audit;
mod bmc_addresses;
mod coverage;
mod device;
mod failure_domains;
mod fault;
mod identity;
mod interface;
mod invariants;
mod kinds;
mod lockout;
mod methods;
mod miswiring;
mod operation;
mod power;
mod power_on;
pub mod prospect;
mod race;
mod readiness;
mod readings;
mod recall;
mod record;
mod refused_commands;
mod steps;
mod storage;
mod targets;
mod timers;
mod trust;
mod verify;
mod waits;

use crate::timers::Timer;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use membership_base::mutant::{Mutant, mutant};
use membership_base::{Incarnation, Instant, Rng};

pub use agent::{AGENT_DIRS, BUILT_IN, SBD, is_agent_name, is_bmc_agent, lacks_sbd_disks};
pub use audit::{Audit, Host, Site, remedy_for_hypervisor_loss};
pub use bmc_addresses::BmcAddresses;
pub use cib_model::FenceLevel as Level;
use coverage::Query;
pub use crm_graph::{FenceAction, Proof};
use device::Agents;
pub use device::{Configuration, Device, HostCheck, complaint, listens_for_dumps};
pub use fault::{Contradiction, Fault};
pub use interface::{AgentFailure, Effect, Input, Message, RemoteContact, RunId, Standing};
pub use kinds::DeviceKind;
pub use miswiring::{DRILL_TAG, MISWIRED_ATTRIBUTE, is_drill};
pub use operation::POWER_OFF_TIME;
use operation::{Operation, Target};
pub use race::Race;
pub use readiness::{Check, Problem, Readiness, Ready, Verdict};
pub use readings::{HostPower, Reading};
use record::MANUAL;
pub use record::{Cause, OperationId, Record, State, proof_by};
pub use refused_commands::REFUSED_ATTRIBUTE;
pub use storage::{KEY_ATTRIBUTE, UNWATCHED_ATTRIBUTE};
pub use targets::SharedTarget;
use trust::Trust;
use verify::Verifier;
pub use waits::{Awaited, FenceWait};

/// The exit status of a fence agent's `status` if the target is off.
pub const STATUS_OFF: i32 = 2;
/// The driver reports this as the code of an agent whose device has rejected its credentials.
pub const LOGIN_REJECTED: i32 = 3;

/// Maximum number of entries in the history.
const HISTORY_MAX: usize = 500;

/// The fencer of one node; see the crate documentation.
pub struct Fencer {
    local: String,
    incarnation: Incarnation,
    /// The first of this host's earlier daemons whose resources may still be running.
    left_by: Option<Incarnation>,
    /// The wall clock at the origin of `Instant`, in milliseconds since the epoch.
    wall_ms: u64,
    rng: Rng,
    config: Configuration,
    agents: Agents,
    members: BTreeSet<String>,
    /// The last [`OperationId::number`] of this node.
    counter: u64,
    /// The last [`RunId`].
    runs: u64,
    /// Operations in progress, as known to all members.
    pending: BTreeMap<OperationId, Record>,
    /// Pending operations whose target has since rejoined from another view.
    outdated: BTreeSet<OperationId>,
    /// Pending operations with more than one requester.
    shared: BTreeSet<OperationId>,
    /// Position of each pending operation in request order.
    order: BTreeMap<OperationId, u64>,
    /// The last position in `order`.
    begun: u64,
    /// Operations owned by this node.
    owned: BTreeMap<OperationId, Operation>,
    /// Agent runs on this node, and their purpose.
    running: BTreeMap<RunId, RunFor>,
    /// This node's unanswered requests, by operation.
    tickets: Vec<(u64, OperationId)>,
    /// Cached `list` results: the nodes that each device can fence.
    listed: BTreeMap<String, Vec<String>>,
    /// Devices that report a missing node as off, as (node, device).
    off: BTreeSet<(String, String)>,
    /// The missing nodes that may be trying to fence this one in a fence race, by name; see [`race`].
    rivalries: BTreeMap<String, race::Rivalry>,
    /// Nodes that have to be unfenced again; see [`lockout`].
    locked_out: BTreeSet<String>,
    /// Reboots whose power-on is outstanding; see [`power_on`].
    power_ons: BTreeMap<power_on::Supply, power_on::PowerOn>,
    /// The system UUIDs of the members; see [`identity`].
    uuids: BTreeMap<String, identity::Uuid>,
    /// What the members have read from their own BMCs.
    bmc_addresses: BmcAddresses,
    history: VecDeque<Record>,
    /// Whether to accept pending operations from other members' histories. True only in the view in which the
    /// members merged, and not after history entries were deleted, because an operation listed as pending may
    /// have ended by then.
    accepts_pending: bool,
    /// The periodic checks of the devices.
    verifier: Verifier,
    /// Which devices' readings of "off" are believed.
    trust: Trust,
    /// The power commands that devices have refused.
    commands: refused_commands::Commands,
    /// The missing nodes that went down during the fence of a drill, each with the target of that fence.
    bystanders: BTreeMap<String, String>,
    /// The state of fencing by shared disks.
    storage: storage::Storage,
    effects: VecDeque<Effect>,
}

/// The purpose of an agent's run.
#[derive(Clone, Debug, PartialEq, Eq)]
enum RunFor {
    /// An attempt of an operation owned by any member; `what` is for the log.
    Attempt { id: OperationId, attempt: u64, what: String },
    /// The wait until the target's watchdog has reset it. It runs in parallel with the attempts of an operation that
    /// this node owns.
    Watchdog(OperationId),
    /// A query whether a device can fence a node.
    Query(Query),
    /// An inspection of a device's disks.
    Inspection(String),
    /// The metadata of an agent.
    Metadata(String),
    /// A query whether a missing node is off.
    Power { target: String, device: String, asked_at: Instant },
    /// A query whether the device of a rival in a fence race answers. With `attempt`, its result is also that attempt's.
    Contact {
        target: String,
        device: String,
        asked_at: Instant,
        attempt: Option<(OperationId, u64)>,
        /// The node has been a member since, so the result says nothing about a later race.
        is_outdated: bool,
    },
    /// Verification of a device, with its configuration at the start of the run.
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

    /// The id of the device whose state a run reads, if that is its purpose.
    fn read_device(&self) -> Option<&str> {
        match self {
            RunFor::Verification { device, .. } => Some(&device.id),
            RunFor::Power { device, .. } | RunFor::Contact { device, .. } => Some(device),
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
            rivalries: BTreeMap::new(),
            locked_out: BTreeSet::new(),
            power_ons: BTreeMap::new(),
            uuids: BTreeMap::new(),
            bmc_addresses: BmcAddresses::default(),
            history: VecDeque::new(),
            accepts_pending: false,
            verifier: Verifier::default(),
            trust: Trust::default(),
            commands: refused_commands::Commands::default(),
            bystanders: BTreeMap::new(),
            storage: storage::Storage::default(),
            effects: VecDeque::new(),
        }
    }

    /// Sets the first of the earlier daemon incarnations whose resources may still be running on this host.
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
                self.storage_configured(&before);
            }
            Input::View(names) => self.view(now, names),
            Input::Remotes(remotes) => self.set_remotes(now, remotes),
            Input::Newcomers(names) => self.newcomers(now, &names),
            Input::Returned { target } => {
                self.stop_watching(|(node, _)| *node == target);
                let nodes = [target];
                self.discard_power_checks(&nodes);
                self.outdate_operations_on(&nodes);
            }
            Input::Joined { node, incarnation, has_rebooted } => {
                self.joined(&node, incarnation, has_rebooted)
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
                // A member is not fenced for being missing, so its presence cancels nothing.
                let unless_returned = unless_returned && !self.members.contains(&target);
                if let Some(id) =
                    self.power_off_by_drill(&target, incarnation).filter(|_| unless_returned)
                {
                    return self.tickets.push((ticket, id));
                }

                let id = self.new_id(&target);
                self.tickets.push((ticket, id.clone()));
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
                if let Some((_, id)) = self.tickets.iter().find(|(known, _)| *known == ticket) {
                    self.effects.push_back(Effect::Broadcast(Message::Withdraw { id: id.clone() }));
                }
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
            Input::Running(nodes) => self.discard_power_checks(&nodes),
            Input::CheckPower { target, timeout_ms } => {
                let left = Duration::from_millis(timeout_ms);
                self.check_power(now, &target, power::Wait::GracePeriod, left);
            }
            Input::Finished { run, result } => self.finished(now, run, result),
            Input::LoginRejected { device, reason } => self.login_rejected(now, device, &reason),
            Input::AgentFailed { member, device, reason } => {
                self.agent_failed(now, &member, &device, &reason)
            }
            Input::Recheck => self.recheck(now),
            Input::SecretChanged { resource } => self.secret_changed(now, &resource),
            Input::DeviceFailed { device } => self.verify_again(now, &device),
            Input::VerifyEvery(every) => self.verify_every(now, every),
            Input::Disks(announced) => self.disks_announced(now, announced),
            Input::Standing(standing) => self.set_standing(standing),
        }
        self.handle_timeout(now);
    }

    /// Call when the deadline from [`Fencer::poll_timeout`] expires.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.advance(now);
        self.tend_storage(now);
        self.verify(now);
        self.store_commands();

        if cfg!(debug_assertions) {
            self.assert_invariants();
        }
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// When [`Fencer::handle_timeout`] should be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        Timer::ALL.into_iter().filter_map(|timer| self.deadline(timer)).min()
    }

    /// Finished operations, oldest first, followed by pending ones.
    pub fn history(&self) -> impl Iterator<Item = &Record> {
        self.history.iter().chain(self.pending.values())
    }

    /// The current devices and levels.
    pub fn configuration(&self) -> &Configuration {
        &self.config
    }

    /// The devices that can or may be able to fence `target`; all devices if `target` is `None`.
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
        // A node owns its own fencing only if it is the only member.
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
        let members = BTreeSet::from_iter(names);
        let before = std::mem::replace(&mut self.members, members.clone());

        self.note_bystanders(&before);
        self.abandon(now, |owner| !members.contains(owner));
        for operation in self.owned.values_mut() {
            operation.members_changed(&members);
        }

        // A member is neither off nor missing.
        self.off.retain(|(node, _)| !members.contains(node));
        self.rivalries.retain(|node, _| !members.contains(node));
        self.outdate_probes(|node| members.contains(node));
        self.commands.forget_queries(|node| members.contains(node));
        self.withdraw_for_missing(|record| members.contains(&record.target));
        self.recall(|record| members.contains(&record.target), Target::MayHaveRebooted);

        self.plan_checks(now);
        self.announce_uuid();

        // Of the members that were also in the previous view, the first sends the history to those that joined.
        let has_new_members = !members.is_subset(&before);
        let first_transitional = before.intersection(&members).next();
        if has_new_members && first_transitional == Some(&self.local) {
            self.sync_new_members();
        }
    }

    /// Handles members that have restarted, or come from another view.
    fn newcomers(&mut self, now: Instant, names: &[String]) {
        self.accepts_pending = !names.is_empty();
        self.stop_watching(|(target, _)| names.contains(target));
        self.uuids.retain(|node, _| *node == self.local || !names.contains(node));

        // These members may have forgotten the operations that they coordinated, and the agents that they ran.
        self.abandon(now, |owner| names.contains(owner));
        for operation in self.owned.values_mut() {
            operation.members_restarted(names);
        }

        self.outdate_operations_on(names);
        self.end_precautions(names);
        self.send_checks(names);
        self.report_lockouts(names);
    }

    /// The device may have acted before these targets returned, so a success no longer shows that they are down.
    fn outdate_operations_on(&mut self, targets: &[String]) {
        for (id, record) in &self.pending {
            if targets.contains(&record.target) {
                self.outdated.insert(id.clone());
            }
        }
    }

    /// Broadcasts the history and the pending operations.
    fn sync_new_members(&mut self) {
        // Outdated operations are left out: the new members could not tell them from others, and would trust their results.
        let current = self.pending.values().filter(|record| !self.outdated.contains(&record.id));
        let mut current: Vec<&Record> = current.collect();
        current.sort_by_key(|record| self.order.get(&record.id));

        let records: Vec<Record> = self.history.iter().chain(current).cloned().collect();
        if !records.is_empty() {
            self.effects.push_back(Effect::Broadcast(Message::History(records)));
        }
    }

    /// Withdraws the unneeded operations that this node owns and that were requested because their target was
    /// missing, unless an agent has run for them or they have other requesters.
    fn withdraw_for_missing(&mut self, unneeded: impl Fn(&Record) -> bool) {
        for (id, operation) in &mut self.owned {
            let unneeded = self.pending.get(id).is_some_and(&unneeded);
            if unneeded && operation.is_for_missing() && !self.shared.contains(id) {
                operation.withdraw();
            }
        }
    }

    /// Abandons operations whose owner is lost, because they would never end.
    fn abandon(&mut self, now: Instant, is_lost: impl Fn(&String) -> bool) {
        self.take_over_power_ons(now, &is_lost);

        let is_orphaned =
            |record: &&Record| record.id.owner != self.local && is_lost(&record.id.owner);
        let orphaned: Vec<Record> = self.pending.values().filter(is_orphaned).cloned().collect();
        for mut record in orphaned {
            let owner = &record.id.owner;
            record.state =
                State::Failed(format!("node {owner}, which coordinated the operation, was lost"));
            record.cause = Some(Cause::Refused);
            record.at_s = self.wall_s(now);

            // The owner may have run any device before it was lost.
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
                let record = Record {
                    id,
                    target,
                    action,
                    incarnation,
                    client,
                    state: State::Pending,
                    cause: None,
                    device: None,
                    executor: None,
                    at_s: self.wall_s(now),
                };
                let order = operation::Order {
                    target: record.target.clone(),
                    action: record.action,
                    timeout_ms,
                    delay_ms,
                    if_missing: unless_returned,
                };
                self.begin(now, record, order);
            }
            Message::Run { id, attempt, executor, device, action, target, timeout_ms } => {
                self.note_attempt(&device, action, &target);
                self.end_power_checks_of(&device);
                if executor == self.local {
                    self.run(now, (id, attempt), &device, action, &target, timeout_ms);
                }
            }
            Message::Ran { id, attempt, error } => {
                self.note_command(&id, attempt, error.as_ref());
                if let Some(operation) = self.owned.get_mut(&id) {
                    operation.ran(attempt, error);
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
                self.confirmed(Record {
                    id,
                    target,
                    action: FenceAction::Off,
                    incarnation,
                    client,
                    state: State::Done,
                    cause: None,
                    device: Some(MANUAL.to_owned()),
                    executor: None,
                    at_s,
                });
            }
            Message::History(records) => self.learn(records),
            Message::Forget { target } => {
                self.accepts_pending = false;
                match target {
                    Some(target) => self.history.retain(|record| record.target != target),
                    None => self.history.clear(),
                }
            }
            Message::Verify { device } => self.claimed(now, sender, device),
            Message::Verified(found) => self.learn_checks(now, sender, found),
            Message::SystemUuid(text) => self.learn_uuid(sender, &text),
            Message::LoginRejected { device, reason } if self.is_failed_login(&device, &reason) => {
                self.agent_failed(now, sender, &device, &reason);
            }
            Message::LoginRejected { device, reason } => self.login_rejected(now, device, &reason),
            Message::Recall { id } => self.end_attempts(&id),
            Message::PoweredOn { target, device } => self.powered_on(&target, &device),
        }
    }

    /// Merges operations that began before this node joined.
    fn learn(&mut self, records: Vec<Record>) {
        // This node may have missed the end of an operation that it knows as pending, which would then block all later
        // operations on its target. The operation counts as outdated, because the target may have returned since.
        for record in records.iter().filter(|record| record.state != State::Pending) {
            if self.pending.contains_key(&record.id) && !self.owned.contains_key(&record.id) {
                self.outdated.insert(record.id.clone());
                self.end(record.clone());
            }
        }

        let known: BTreeSet<OperationId> = self.history().map(|record| record.id.clone()).collect();
        for record in records.into_iter().filter(|record| !known.contains(&record.id)) {
            if record.state == State::Pending {
                if self.accepts_pending && self.members.contains(&record.id.owner) {
                    self.add_pending(record);
                }
                continue;
            }

            // This node must learn that it counts as fenced, because its resources may run elsewhere by now.
            if self.is_outlived(&record) {
                self.effects.push_back(Effect::Ended {
                    tickets: Vec::new(),
                    record: Record { incarnation: Some(self.incarnation), ..record.clone() },
                    outdated: false,
                });
            }
            self.history.push_back(record);
        }

        self.history.make_contiguous().sort_by(|a, b| (a.at_s, &a.id).cmp(&(b.at_s, &b.id)));
        let excess = self.history.len().saturating_sub(HISTORY_MAX);
        self.history.drain(..excess);
    }

    /// Whether the operation's target is still alive here: this daemon, or resources that the fenced daemon
    /// left running. A host that was only fenced from its storage must not regain access in that state.
    fn is_outlived(&self, record: &Record) -> bool {
        if record.target != self.local {
            return false;
        }
        let Some(incarnation) = record.incarnation else { return false };
        if incarnation == self.incarnation {
            return true;
        }

        let has_left_resources =
            self.left_by.is_some_and(|first| (first..self.incarnation).contains(&incarnation));
        has_left_resources && record.is_fencing() && record.state == State::Done
    }

    /// Handles a request once the ring has delivered it. Every member records the operation, and its owner drives it.
    fn begin(&mut self, now: Instant, record: Record, order: operation::Order) {
        // The target returned while the request was in flight.
        if order.if_missing && self.members.contains(&record.target) {
            let state = State::Failed(record::REJOINED.to_owned());
            return self.end(Record { state, cause: Some(Cause::Refused), ..record });
        }

        if let Some(existing) = self.equivalent_operation(&record).cloned() {
            return self.share(&existing, &record);
        }

        let id = record.id.clone();
        self.add_pending(record);

        // The owner may have been lost while the request was in flight.
        let members = self.members.clone();
        self.abandon(now, |owner| !members.contains(owner));

        if id.owner == self.local {
            let operation = Operation::new(&self.members, &self.local, order);
            self.owned.insert(id, operation);
        }
    }

    /// A pending operation whose result also answers `request`.
    fn equivalent_operation(&self, request: &Record) -> Option<&Record> {
        self.pending.values().find(|pending| {
            pending.target == request.target
                && pending.action == request.action
                && pending.incarnation == request.incarnation
                && !self.outdated.contains(&pending.id)
        })
    }

    /// A drill's pending power-off, which is why its target is missing. A reboot would end the time that it is to stay off,
    /// also if its request were delivered just after the power-off has ended.
    fn power_off_by_drill(
        &self,
        target: &str,
        incarnation: Option<Incarnation>,
    ) -> Option<OperationId> {
        let own = self.pending.values().find(|pending| {
            (&*pending.target, pending.action, pending.incarnation)
                == (target, FenceAction::Off, incarnation)
                && is_drill(&pending.client)
                && !self.outdated.contains(&pending.id)
        });
        own.map(|record| record.id.clone())
    }

    /// Attaches a request to an operation in progress, which no single requester can withdraw from then on.
    fn share(&mut self, existing: &Record, request: &Record) {
        for (_, id) in &mut self.tickets {
            if *id == request.id {
                id.clone_from(&existing.id);
            }
        }
        self.shared.insert(existing.id.clone());

        if existing.id.owner == self.local {
            let Record { target, action, client, .. } = request;
            self.effects.push_back(Effect::Log(format!(
                "Merging fencing action '{action}' targeting {target} originating from client \
                 {client} with identical request from {}",
                existing.client
            )));
        }
    }

    fn add_pending(&mut self, record: Record) {
        self.begun += 1;
        self.order.insert(record.id.clone(), self.begun);
        self.pending.insert(record.id.clone(), record);
        self.interrupt_verification();
    }

    /// An operator's confirmation ends all pending fencing of its target, but no unfencing.
    fn confirmed(&mut self, mut confirmation: Record) {
        let is_answered =
            |record: &&Record| record.target == confirmation.target && record.is_fencing();
        let answered: Vec<Record> = self.pending.values().filter(is_answered).cloned().collect();

        if answered.is_empty() {
            // If the target has rejoined since, the confirmation applies to an earlier incarnation.
            if self.members.contains(&confirmation.target) {
                confirmation.incarnation = None;
            }
            return self.end(confirmation);
        }

        for Record { id, incarnation, .. } in answered {
            // Unlike a device's result, the confirmation describes the present.
            self.outdated.remove(&id);
            self.end(Record { id, incarnation, ..confirmation.clone() });
        }
    }

    /// Runs an attempt for which an operation's owner has chosen this node.
    fn run(
        &mut self,
        now: Instant,
        (id, attempt): (OperationId, u64),
        device: &str,
        action: FenceAction,
        target: &str,
        timeout_ms: u64,
    ) {
        let Some(device) = self.config.devices.get(device) else {
            let reason =
                format!("node {} has no configuration for the device {device}", self.local);
            let error = Some(AgentFailure { code: None, cause: Cause::Missing, reason });
            self.effects.push_back(Effect::Broadcast(Message::Ran { id, attempt, error }));
            return;
        };

        let until = now + Duration::from_millis(timeout_ms);
        let attempt = storage::Attempt {
            id,
            number: attempt,
            device: device.clone(),
            action,
            target: target.to_owned(),
            until,
        };
        self.admit(now, attempt);
    }

    /// Passes the result of an attempt on this node to the operation's owner.
    fn attempt_ended(&mut self, id: OperationId, attempt: u64, error: Option<AgentFailure>) {
        self.note_command(&id, attempt, error.as_ref());
        if let Some(operation) = self.owned.get_mut(&id) {
            operation.ran(attempt, error);
        } else {
            self.effects.push_back(Effect::Broadcast(Message::Ran { id, attempt, error }));
        }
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
        let options = device.options(action, target, agent);
        let agent = self.agent_to_run(device, target).to_owned();
        let run = self.new_run(purpose);
        self.effects.push_back(Effect::Run {
            run,
            device: device.id.clone(),
            agent,
            options,
            timeout_ms,
        });
        run
    }

    /// Handles the result of an agent's run, according to its purpose.
    fn finished(&mut self, now: Instant, run: RunId, result: Result<String, AgentFailure>) {
        match self.running.remove(&run) {
            Some(RunFor::Power { target, device, asked_at }) => {
                let is_off = result.as_ref().is_err_and(|failure| failure.code == Some(STATUS_OFF));
                self.note_contact(now, (&target, &device), asked_at, result.is_ok() || is_off);
                self.power_checked(now, target, device, is_off);
            }
            Some(RunFor::Contact { target, device, asked_at, attempt, is_outdated }) => {
                let failure = result.err().filter(|failure| failure.code != Some(STATUS_OFF));
                if !is_outdated {
                    self.note_contact(now, (&target, &device), asked_at, failure.is_none());
                }
                if let Some((id, attempt)) = attempt
                    && let Some(operation) = self.owned.get_mut(&id)
                {
                    operation.ran(attempt, failure);
                }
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

                let error = if mutant(Mutant::FailedFence) { None } else { error };
                self.attempt_ended(id, attempt, error);
            }
            Some(RunFor::Inspection(device)) => self.inspected(now, &device, run, result),
            Some(RunFor::Watchdog(id)) => {
                if let Some(operation) = self.owned.get_mut(&id) {
                    operation.watchdog_ended(result.err());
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

    /// Moves an operation to the history, and answers this node's requests for it.
    fn end(&mut self, record: Record) {
        let was_pending = self.pending.remove(&record.id).is_some();
        let has_target_returned = self.outdated.remove(&record.id);
        self.order.remove(&record.id);
        self.shared.remove(&record.id);
        self.owned.remove(&record.id);
        self.end_late_attempts(&record);
        self.drop_held_attempts(&record.id);

        // If this node joined after the operation began, it may have missed a return of the target.
        let outdated = has_target_returned || (!was_pending && record.is_by_device());
        let has_failed = matches!(record.state, State::Failed(_));
        self.effects.push_back(Effect::Log(record.summary()));

        // A second operation would power the node back on, or restart it twice.
        if record.is_fencing() && !has_failed && !outdated {
            self.rivalries.remove(&record.target);
            self.withdraw_for_missing(|other| {
                let covers_incarnation =
                    record.incarnation.is_none() || record.incarnation == other.incarnation;
                other.target == record.target && other.is_fencing() && covers_incarnation
            });
        }
        self.supersede_power_ons(&record);
        self.note_end(&record, record.device.is_some());

        if self.history.len() == HISTORY_MAX {
            self.history.pop_front();
        }
        self.history.push_back(record.clone());

        let answered = self.tickets.extract_if(.., |(_, id)| *id == record.id);
        let tickets = answered.map(|(ticket, _)| ticket).collect();
        self.effects.push_back(Effect::Ended { tickets, record, outdated });

        // The operation may have failed because a metadata call was too slow.
        if has_failed {
            self.read_agents();
        }
    }
}

#[cfg(test)]
mod tests;
