//! Periodically verifies that every member can use the fence devices that it may need.
//!
//! Each member reads the state of every other node from that node's devices, sequentially and spread over
//! [`Input::VerifyEvery`](crate::Input::VerifyEvery). For a shared device, it checks one target per round; if
//! that fails, it checks the device itself, because a dead device affects all of its targets. Members claim a
//! device in the total order before using it, because some PDUs accept only one login at a time. Verification
//! pauses while a node is being fenced, and a single failure is not reported. A check for which no member has a
//! result yet runs at once, because [`trust`](crate::trust) depends on it.
//!
//! One check takes these steps:
//!
//! 1. [`Fencer::verify`] broadcasts a claim of the device when the check is due.
//! 2. [`Fencer::claimed`] starts the agent if that claim is the first to be delivered.
//! 3. [`Fencer::verified`] broadcasts the result. A message without results only releases the claim.
//! 4. [`Fencer::learn_checks`] stores the result on every member, and releases the claim.
//!
//! A *contradiction* is an answer that cannot be right for the node, such as "off" for a running member. The
//! devices of several hypervisors on one level are judged together: see [`hypervisors`].

mod hypervisors;
mod off_readings;
mod recheck;
mod rejections;
mod remotes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_model::WATCHDOG_AGENT;
use membership_base::Instant;

use self::hypervisors::Presence;
use self::off_readings::OffReadings;
use crate::agent::SYSTEM_UUID;
use crate::device::{Configuration, Device, HostCheck, listed_hosts};
use crate::fault::{Contradiction, Fault};
use crate::identity;
use crate::readiness::{Check, Checks, Evidence, Readiness, Ready};
use crate::{AgentFailure, Effect, Fencer, Message, RemoteContact, RunFor, RunId, STATUS_OFF};

/// Timeout of a check, unless the device needs more: the default of `pcmk_status_timeout`.
const TIMEOUT_MS: u64 = 60_000;
/// The most that a device's other timeouts make of that. A fence in a cloud may be given a quarter of an hour, and the
/// member checks no other device meanwhile.
const INFERRED_TIMEOUT_MAX_MS: u64 = 300_000;
/// Grace period for the agent to exit after the timeout. An agent that hangs in the kernel cannot be killed.
const EXIT_GRACE: Duration = Duration::from_secs(10);
/// Number of consecutive failures before a device counts as failed.
const FAILURES: u32 = 2;
/// Retry delay. By then, a member that has just lost power has left the membership, so its "off" state is no
/// longer an error.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// Maximum interval between checks of a failed device.
const FAILED_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// For a management system, that interval doubles with each failure, up to eight minutes.
const BACKOFF_DOUBLINGS_MAX: u32 = 3;
/// Timeout for the delivery of this member's claim.
const CLAIM_WAIT: Duration = Duration::from_secs(60);
/// Maximum delay before rechecking a device that another member found to have failed or recovered.
const RECHECK_DELAY: Duration = Duration::from_secs(2);
/// Maximum cooldown of a device after a check, as a multiple of the check's duration. Applies to all members,
/// because a large cluster would otherwise saturate the device.
const COOLDOWN_FACTOR: u32 = 10;
/// Upper bound of the cooldown.
const COOLDOWN_MAX: Duration = Duration::from_secs(10);
/// How long members may disagree before the result is reported. Each member in turn tries a dead device
/// twice.
const DISAGREEMENT_MAX: Duration = Duration::from_secs(120);
/// Maximum number of stored checks per member.
const CHECKS_MAX: usize = 4096;
/// Maximum number of messages in the [`Backlog`]. The oldest are dropped.
const BACKLOG_MAX: usize = 256;
/// Maximum length of a broadcast reason, in characters.
const REASON_MAX: usize = 600;
/// The time for a new secret to be stored, and for the change of the CIB that may follow it. One check covers both.
const SECRET_DELAY: Duration = Duration::from_secs(2);

/// A check: a device and the node whose state is read from it. Without a node, the device itself is checked.
pub(crate) type Key = (String, Option<String>);

/// The schedule and recent history of one of this member's checks.
#[derive(Debug)]
struct Task {
    due: Instant,
    /// Failures in a row.
    failures: u32,
    /// The last result contradicted the device, and the node has not restarted since.
    was_contradicted: bool,
    /// No member has a result yet, so the check does not wait for the device's cooldown.
    is_first: bool,
    /// The last reading of a hypervisor that is judged together with others.
    presence: Option<Presence>,
}

impl Task {
    fn new(due: Instant) -> Task {
        Task { due, failures: 0, was_contradicted: false, is_first: false, presence: None }
    }

    /// Counts a result, and returns whether it is certain enough to be reported.
    ///
    /// A contradiction makes the device unusable, so it has to be seen twice in a row. Between the two checks,
    /// the ring has delivered messages with the node as a member, so the node was running after the first one.
    fn record(&mut self, problem: Option<&Fault>) -> bool {
        self.is_first = false;
        let is_contradicted = problem.is_some_and(Fault::is_contradiction);
        let was_contradicted = std::mem::replace(&mut self.was_contradicted, is_contradicted);
        self.failures = if problem.is_some() { self.failures.saturating_add(1) } else { 0 };

        match problem {
            None => true,
            Some(_) if is_contradicted => was_contradicted,
            Some(_) => self.failures >= FAILURES,
        }
    }
}

/// The progress of this member's current check. A member runs one check at a time.
#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    /// Waiting for this member's claim to be delivered, with a deadline.
    Claiming(Key, Instant),
    /// Waiting for an agent, with a deadline.
    Running {
        run: RunId,
        until: Instant,
        /// The agent was told to terminate, because a node is being fenced.
        interrupted: bool,
        /// The node's state has been read, and this run reads the UUID.
        reads_uuid: bool,
    },
}

/// The result of a check's last run.
enum Answer {
    Output(String),
    /// The device reads the node as off.
    Off,
    Fault(Fault),
}

/// Results that arrive before this member knows its devices. The members send their results when a view begins,
/// but a daemon that has just started learns its devices only once the CIB is in sync.
#[derive(Debug)]
enum Backlog {
    /// Each result with its member, and the duration of its check.
    Collecting(Vec<(String, Vec<Check>, Option<Duration>)>),
    /// The devices are known, so results are stored as they arrive.
    Configured,
}

impl Default for Backlog {
    fn default() -> Backlog {
        Backlog::Collecting(Vec::new())
    }
}

/// The state of the verification.
#[derive(Debug, Default)]
pub(crate) struct Verifier {
    /// Verification interval; `None` if disabled.
    every: Option<Duration>,
    backlog: Backlog,
    remotes: BTreeMap<String, RemoteContact>,
    /// The checks that this member runs.
    tasks: BTreeMap<Key, Task>,
    stage: Stage,
    /// Claimed devices, with the holder and the time of the claim.
    claims: BTreeMap<String, (String, Instant)>,
    /// End of each device's cooldown.
    cooldowns: BTreeMap<String, Instant>,
    /// The latest results of every member.
    checks: Checks,
    off_readings: OffReadings,
    /// The rejected logins, which delay a device's next check.
    rejections: rejections::Rejections,
    recheck: recheck::Recheck,
    /// Last reported state of each node.
    reported: BTreeMap<String, Ready>,
    /// Time of the oldest unreported change.
    unreported: Option<Instant>,
}

fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

fn is_same_check(one: &Check, other: &Check) -> bool {
    one.device == other.device && one.target == other.target
}

impl Fencer {
    /// Whether each node that is up can be fenced by the others; empty if verification is disabled.
    pub fn readiness(&self) -> Vec<Readiness> {
        if self.verifier.every.is_none() || self.config.devices.is_empty() {
            return Vec::new();
        }
        self.judge_nodes(|evidence, node| evidence.readiness(node))
    }

    /// Judges each node that is up, and that another member could fence.
    pub(crate) fn judge_nodes<T>(&self, judge: impl Fn(&Evidence<'_>, &str) -> T) -> Vec<T> {
        let nodes: Vec<String> = self.verified_nodes().cloned().collect();
        let evidence = Evidence {
            shared: &self.config.shared_targets(&nodes),
            config: &self.config,
            agents: &self.agents,
            members: &self.members,
            checks: &self.verifier.checks,
            refusals: &self.refusals(&nodes),
            disks: &|device, member, node| self.disk_verdict(device, member, node),
        };
        let has_peer = |node: &&String| self.members.iter().any(|member| member != *node);
        nodes.iter().filter(has_peer).map(|node| judge(&evidence, node)).collect()
    }

    /// Sets the verification interval; `None` disables verification. The node calls this after it has set the
    /// devices, so the results in the [`Backlog`] can be stored now.
    pub(crate) fn verify_every(&mut self, now: Instant, every: Option<Duration>) {
        let backlog = std::mem::replace(&mut self.verifier.backlog, Backlog::Configured);
        if self.verifier.every == every {
            return;
        }

        self.verifier.every = every;
        self.verifier.tasks.clear();
        if every.is_none() {
            // The results would be stale when verification is enabled again.
            self.verifier.checks.clear();
            self.trust.retain(|_, _| false);
        }

        if let Backlog::Collecting(results) = backlog {
            for (member, found, took) in results {
                self.store_checks(now, &member, found, took);
            }
        }
        self.plan_checks(now);
    }

    /// Discards the results for devices, and for nodes' expected UUIDs, that have changed since `before`.
    pub(crate) fn devices_changed(&mut self, now: Instant, before: &Configuration) {
        let config = &self.config;
        let same_uuid = |node: &String| {
            let attribute = (node.clone(), identity::ATTRIBUTE.to_owned());
            before.node_attributes.get(&attribute) == config.node_attributes.get(&attribute)
        };
        let is_current = |device: &String, node: Option<&String>| {
            before.devices.get(device) == config.devices.get(device) && node.is_none_or(same_uuid)
        };

        self.verifier.tasks.retain(|(device, node), _| is_current(device, node.as_ref()));
        self.verifier.rejections.retain(|device| is_current(device, None));
        for checks in self.verifier.checks.values_mut() {
            checks.retain(|check| is_current(&check.device, check.target.as_ref()));
        }
        self.trust.retain(|device, node| is_current(device, Some(node)));
        self.plan_checks(now);

        let has_changed = |node: &String| {
            before.refusing_devices(node) != self.config.refusing_devices(node)
                || before.miswired_devices(node) != self.config.miswired_devices(node)
        };
        if self.verified_nodes().any(has_changed) {
            self.report(now);
        }
    }

    /// Discards all results of a device, because they were obtained with another password.
    pub(crate) fn secret_changed(&mut self, now: Instant, device: &str) {
        if !self.config.devices.contains_key(device) {
            return;
        }

        self.verifier.tasks.retain(|(id, _), _| id != device);
        self.verifier.rejections.retain(|id| id != device);
        for checks in self.verifier.checks.values_mut() {
            checks.retain(|check| check.device != device);
        }

        self.plan_checks(now);
        for (_, task) in self.verifier.tasks.iter_mut().filter(|((id, _), _)| id == device) {
            task.due = task.due.max(now + SECRET_DELAY);
        }
    }

    /// Withdraws the good results of a device, and has it checked at once.
    pub(crate) fn verify_again(&mut self, now: Instant, device: &str) {
        for checks in self.verifier.checks.values_mut() {
            checks.retain(|check| check.device != device || check.problem.is_some());
        }

        let own = self.verifier.tasks.iter_mut().filter(|((id, _), _)| id == device);
        if let Some(next) = own.map(|(_, task)| task).min_by_key(|task| task.due)
            && next.failures == 0
        {
            next.due = next.due.min(now);
        }
        self.plan_checks(now);
    }

    /// Whether this member's last check of a device has failed.
    pub fn fails_here(&self, device: &str) -> bool {
        self.verifier.tasks.iter().any(|((id, _), task)| id == device && task.failures > 0)
    }

    /// Sends the check results to members that may have restarted and lost them.
    pub(crate) fn send_checks(&mut self, newcomers: &[String]) {
        self.verifier.claims.retain(|_, (member, _)| !newcomers.contains(member));
        if newcomers.is_empty() {
            return;
        }
        self.forget_lists(newcomers);

        // A device that reported a restarted node as off was right.
        for ((_, target), task) in &mut self.verifier.tasks {
            if target.as_ref().is_some_and(|node| newcomers.contains(node)) {
                task.was_contradicted = false;
                if task.failures < FAILURES {
                    task.failures = 0;
                }
            }
        }

        // A contradiction may concern an absent node, or have been found by one.
        let mut results = self.trust.contradictions();
        for own in self.verifier.checks.get(&self.local).into_iter().flatten() {
            if !results.iter().any(|known| is_same_check(known, own)) {
                results.push(own.clone());
            }
        }
        if !results.is_empty() {
            self.effects.push_back(Effect::Broadcast(Message::Verified(results)));
        }
    }

    /// Discards `list` results that lack a new member, because they only record nodes that were members at
    /// the time. The view that follows schedules new queries.
    fn forget_lists(&mut self, newcomers: &[String]) {
        let config = &self.config;
        let agents = &self.agents;
        let has_list = |id: &String| {
            let check = |device: &Device| device.host_check(agents.get(&device.agent));
            config.devices.get(id).map(check) == Some(HostCheck::DynamicList)
        };
        let is_outdated = |check: &Check| {
            check.target.is_none()
                && check.problem.is_none()
                && has_list(&check.device)
                && newcomers.iter().any(|node| !check.lists.contains(node))
        };

        for checks in self.verifier.checks.values_mut() {
            checks.retain(|check| !is_outdated(check));
        }
        self.verifier.tasks.retain(|(id, target), _| target.is_some() || !has_list(id));
    }

    /// Reschedules checks after a change of the membership, the devices or agent metadata.
    pub(crate) fn plan_checks(&mut self, now: Instant) {
        self.forget_departed_nodes(now);

        // A check of a device itself is kept while it fails, as long as the device is needed for some node.
        let wanted = self.required_checks();
        let is_in_doubt = |(device, target): &Key, task: &Task| {
            let is_needed = wanted.iter().any(|(wanted, _)| wanted == device);
            target.is_none() && task.failures > 0 && is_needed
        };
        self.verifier.tasks.retain(|key, task| wanted.contains(key) || is_in_doubt(key, task));

        let every = self.verifier.every.unwrap_or_default();
        for key in &wanted {
            let jitter = self.rng.between(Duration::ZERO, every / 10);
            let due = now + jitter + every.saturating_mul(self.rounds_before(key, &wanted));

            let is_urgent = self.is_first_to_check(key);
            let task = self.verifier.tasks.entry(key.clone()).or_insert(Task::new(due));
            task.is_first = is_urgent && task.failures == 0;
            if task.is_first {
                task.due = task.due.min(now);
            }
        }
    }

    /// Drops the claims and results of members that have left, the results about nodes that are down, and expired
    /// cooldowns.
    fn forget_departed_nodes(&mut self, now: Instant) {
        let members = &self.members;
        self.verifier.claims.retain(|_, (member, _)| members.contains(member));
        self.verifier.cooldowns.retain(|_, until| *until > now);
        self.verifier.checks.retain(|member, _| members.contains(member));

        let is_up =
            |node: &String| members.contains(node) || self.verifier.remotes.contains_key(node);
        for checks in self.verifier.checks.values_mut() {
            checks.retain(|check| check.target.as_ref().is_none_or(is_up));
        }
    }

    /// The number of rounds before a check first runs. A shared device is checked for one target per round. Each
    /// member starts with the node whose name follows its own, so that every node is checked in each round.
    fn rounds_before(&self, (device, target): &Key, wanted: &BTreeSet<Key>) -> u32 {
        let Some(target) = target else { return 0 };

        // Nodes whose names precede this member's sort last.
        let position = |node: &String| (*node < self.local, node.clone());
        let same_device = wanted.iter().filter(|(id, _)| id == device);
        let targets = same_device.filter_map(|(_, node)| node.as_ref());
        count(targets.filter(|node| position(node) < position(target)))
    }

    /// Whether no member has a result for this check, and this member is responsible for the first one. Each member
    /// is responsible for the next member by name, and for the remote nodes that answer it. The first member is also
    /// responsible for the checks of the devices themselves.
    fn is_first_to_check(&self, (device, target): &Key) -> bool {
        let mut checks = self.verifier.checks.values().flatten();
        if checks.any(|check| check.device == *device && check.target == *target) {
            return false;
        }

        let first = self.members.first();
        let next = self.members.iter().find(|member| **member > self.local).or(first);
        match target {
            Some(node) => {
                next == Some(node) || self.remote_contact(node) == Some(RemoteContact::Answering)
            }
            None => first == Some(&self.local),
        }
    }

    /// The checks that this member must run.
    fn required_checks(&self) -> BTreeSet<Key> {
        let mut wanted = BTreeSet::new();
        if self.verifier.every.is_none() {
            return wanted;
        }

        let is_silent = |node: &str| self.remote_contact(node) == Some(RemoteContact::Silent);
        for target in self.verified_nodes().filter(|node| **node != self.local && !is_silent(node))
        {
            // For a device that must be queried, the check also determines whether it covers the node.
            for device in self.config.ways(target, &self.agents, |_| true).concat() {
                let agent = self.agents.get(&device.agent);
                if device.agent == WATCHDOG_AGENT || !device.serves(&self.local, target, agent) {
                    continue;
                }

                let has_list = self.has_list(&device.id);
                let has_state = agent.is_none_or(|agent| agent.has("status"));
                if has_list || !has_state {
                    wanted.insert((device.id.clone(), None));
                }
                // A listed name may belong to another machine, such as a stopped copy of the node.
                let key = (device.id.clone(), Some(target.clone()));
                let may_have_node = !has_list
                    || self.is_listed(&device.id, target)
                    || !self.hypervisors_with(&key).is_empty();
                if has_state && may_have_node {
                    wanted.insert(key);
                }
            }
        }
        wanted
    }

    /// Whether a device is asked for the list of its targets.
    fn has_list(&self, id: &str) -> bool {
        let Some(device) = self.config.devices.get(id) else { return false };
        device.host_check(self.agents.get(&device.agent)) == HostCheck::DynamicList
    }

    /// Whether any member has found that the device can fence `node`.
    fn is_listed(&self, device: &str, node: &String) -> bool {
        let mut checks = self.verifier.checks.values().flatten();
        checks.any(|check| check.device == device && check.lists.contains(node))
    }

    /// Whether a member is verifying this device.
    pub(crate) fn is_claimed(&self, device: &str) -> bool {
        self.verifier.claims.contains_key(device)
    }

    /// The next check and its due time. Checks of devices that other members are using are deferred.
    fn next_check(&self) -> Option<(Instant, &Key)> {
        let Verifier { stage, claims, cooldowns, tasks, .. } = &self.verifier;
        if !matches!(stage, Stage::Idle) || !self.pending.is_empty() || self.is_reading_agents() {
            return None;
        }

        // This member is idle, so a verification agent that still runs is hung. A second one would hang too.
        let hangs = |id: &String| {
            let device = self.config.devices.get(id);
            let runs = self.running.values();
            runs.filter_map(RunFor::verified_device).any(|hanging| Some(hanging) == device)
        };
        let is_free = |device: &String| !claims.contains_key(device) && !hangs(device);

        // Per-node checks are redundant while the device itself is in doubt.
        let is_useful = |(device, target): &Key| match tasks.get(&(device.clone(), None)) {
            Some(itself) if target.is_some() => itself.failures == 0 && self.has_list(device),
            _ => true,
        };

        let is_first = |key: &Key, task: &Task| task.is_first && self.is_first_to_check(key);
        let due = |key: &Key, task: &Task| {
            let (device, _) = key;
            let after_cooldown = match cooldowns.get(device) {
                Some(until) if !is_first(key, task) => task.due.max(*until),
                _ => task.due,
            };
            after_cooldown.max(self.next_login(device))
        };

        let runnable = tasks.iter().filter(|(key, _)| is_free(&key.0) && is_useful(key));
        runnable.map(|(key, task)| (due(key, task), key)).min()
    }

    pub(crate) fn verification_due(&self) -> Option<Instant> {
        match self.verifier.stage {
            Stage::Claiming(_, until) | Stage::Running { until, .. } => Some(until),
            Stage::Idle => self.next_check().map(|(due, _)| due),
        }
    }

    pub(crate) fn off_reading_due(&self) -> Option<Instant> {
        self.verifier.off_readings.deadline()
    }

    /// Handles the timeouts of verification, and claims the device of the next check if that check is due.
    pub(crate) fn verify(&mut self, now: Instant) {
        for (device, node) in self.verifier.off_readings.take_outlived(now, &self.members) {
            self.trust.doubt(&device, &node);
        }

        match self.verifier.stage {
            Stage::Claiming(_, until) if until <= now => self.verifier.stage = Stage::Idle,
            Stage::Running { run, until, .. } if until <= now => self.abandon_hung(now, run),
            _ => {}
        }

        let Some((_, key)) = self.next_check().filter(|(due, _)| *due <= now) else { return };
        let key = key.clone();
        self.effects.push_back(Effect::Broadcast(Message::Verify { device: key.0.clone() }));
        self.verifier.stage = Stage::Claiming(key, now + CLAIM_WAIT);
    }

    /// Handles a member's claim of a device. The first claim wins.
    pub(crate) fn claimed(&mut self, now: Instant, member: &str, device: String) {
        let claim = self.verifier.claims.entry(device.clone());
        let (holder, _) = claim.or_insert_with(|| (member.to_owned(), now));
        let has_won = *holder == member;
        if member != self.local {
            return;
        }
        if !has_won {
            if matches!(self.verifier.stage, Stage::Claiming(..)) {
                self.verifier.stage = Stage::Idle;
            }
            return;
        }

        let stage = std::mem::take(&mut self.verifier.stage);
        let configured = self.config.devices.get(&device).cloned();
        match (stage, configured) {
            (Stage::Claiming(key, _), Some(device))
                if key.0 == device.id && self.pending.is_empty() =>
            {
                self.start_claimed_check(now, key, device);
            }
            // The check is no longer needed, or a node is being fenced. Release the claim.
            (stage, _) => {
                if matches!(stage, Stage::Running { .. }) {
                    self.verifier.stage = stage;
                }
                self.effects.push_back(Effect::Broadcast(Message::Verified(Vec::new())));
            }
        }
    }

    /// Starts a check with the action that suits it: `status` for a node, `list` or `monitor` for a device itself.
    fn start_claimed_check(&mut self, now: Instant, key: Key, device: Device) {
        let agent = self.agents.get(&device.agent);
        let action = match &key.1 {
            Some(_) => "status",
            None if device.host_check(agent) == HostCheck::DynamicList => "list",
            None => "monitor",
        };
        self.start_check(now, key, &device, action, &device.agent);
    }

    fn start_check(&mut self, now: Instant, key: Key, device: &Device, action: &str, agent: &str) {
        let reads_uuid = action == SYSTEM_UUID;
        let timeout_ms = self.check_timeout_ms(device, if reads_uuid { "status" } else { action });
        let options = device.options(action, key.1.as_deref(), self.agents.get(&device.agent));

        let run = self.new_run(RunFor::Verification { key, device: Box::new(device.clone()) });
        self.effects.push_back(Effect::Run {
            run,
            device: device.id.clone(),
            agent: agent.to_owned(),
            options,
            timeout_ms,
        });

        let until = now + Duration::from_millis(timeout_ms) + EXIT_GRACE;
        self.verifier.stage = Stage::Running { run, until, interrupted: false, reads_uuid };
    }

    /// Published configurations for slow management systems raise only the timeouts of the monitor and of the fence.
    fn check_timeout_ms(&self, device: &Device, action: &str) -> u64 {
        if let Some(own) = device.timeout_ms(action) {
            return own;
        }

        let of_monitor = self.config.monitors.get(&device.id).and_then(|monitor| monitor.timeout);
        let mut longest =
            of_monitor.map_or(0, |time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        for other in ["status", "monitor", "list", "off", "reboot"] {
            longest = longest.max(device.timeout_ms(other).unwrap_or(0));
        }
        longest.clamp(TIMEOUT_MS, INFERRED_TIMEOUT_MAX_MS)
    }

    /// Ends the current check before fencing, because the device may accept only one login at a time.
    pub(crate) fn interrupt_verification(&mut self) {
        let Stage::Running { run, interrupted, .. } = &mut self.verifier.stage else { return };
        if *interrupted {
            return;
        }

        *interrupted = true;
        let run = *run;
        self.end_reading(run);
    }

    /// Abandons a hung agent. It still counts as running, and its result is ignored.
    fn abandon_hung(&mut self, now: Instant, run: RunId) {
        let Some(RunFor::Verification { key, device }) = self.running.get(&run).cloned() else {
            return;
        };
        if let Some(task) = self.verifier.tasks.get_mut(&key) {
            // Report the failure at once, without the usual second try.
            task.failures = FAILURES;
        }
        let reason = "its agent is hung and cannot be terminated".to_owned();
        self.conclude(now, key, &device, Answer::Fault(Fault::Failed(reason)));
    }

    /// Handles the end of a verification run.
    pub(crate) fn verified(
        &mut self,
        now: Instant,
        run: RunId,
        key: Key,
        device: &Device,
        result: Result<String, AgentFailure>,
    ) {
        if let Err(AgentFailure { code: Some(code), reason, .. }) = &result
            && (*code == crate::LOGIN_REJECTED || self.is_failed_login(&key.0, reason))
        {
            let reason = reason.chars().take(REASON_MAX).collect();
            self.effects.push_back(Effect::Broadcast(Message::LoginRejected {
                device: key.0.clone(),
                reason,
            }));
        }

        // Ignore the late result of an agent that was abandoned as hung.
        let Stage::Running { run: current, interrupted, reads_uuid, .. } = self.verifier.stage
        else {
            return;
        };
        if current != run {
            return;
        }

        // After the node's state, a second run may read the UUID of the machine behind the device.
        let uuid_agent = match key.1.as_deref() {
            Some(node) if result.is_ok() && !reads_uuid => self.identifying_agent(device, node),
            _ => None,
        };

        if interrupted && (result.is_err() || uuid_agent.is_some()) {
            // An incomplete check gives no information about the device, so only release the claim.
            self.verifier.stage = Stage::Idle;
            self.effects.push_back(Effect::Broadcast(Message::Verified(Vec::new())));
        } else if let Some(agent) = uuid_agent {
            self.start_check(now, key, device, SYSTEM_UUID, agent);
        } else {
            let answer = self.answer_of(&key, device, result, reads_uuid);
            self.conclude(now, key, device, answer);
        }
    }

    /// The result of a check, including whether the device belongs to its node. `result` is that of the last
    /// run, which has read the UUID if `reads_uuid`.
    fn answer_of(
        &self,
        (_, target): &Key,
        device: &Device,
        result: Result<String, AgentFailure>,
        reads_uuid: bool,
    ) -> Answer {
        let (node, uuid) = match (target, result) {
            (Some(node), result) if reads_uuid => (node, result.ok()),
            (Some(node), Ok(_)) => (node, None),
            (Some(_), Err(failure)) if failure.code == Some(STATUS_OFF) => return Answer::Off,
            (None, Ok(output)) => return Answer::Output(output),
            (_, Err(failure)) => {
                let message = failure.reason.chars().take(REASON_MAX).collect();
                return Answer::Fault(Fault::Failed(message));
            }
        };

        match self.mismatch(device, node, uuid.as_deref()) {
            Some(contradiction) => Answer::Fault(Fault::Contradicted(contradiction)),
            None => Answer::Output(String::new()),
        }
    }

    /// Ends a check: schedules its repetition, and broadcasts its result if that is certain and the device's
    /// configuration has not changed meanwhile.
    fn conclude(&mut self, now: Instant, key: Key, device: &Device, answer: Answer) {
        self.verifier.stage = Stage::Idle;
        let lists = self.listed_by(&key, device, &answer);
        let has_answered = !matches!(answer, Answer::Fault(_));
        let is_off = matches!(answer, Answer::Off);
        let problem = self.problem_of(&key, device, answer);

        // An "off" that is no problem is that of a node which has left.
        let is_reading_of_running_node = has_answered && is_off == problem.is_some();
        let is_current = self.config.devices.get(&device.id) == Some(device)
            && self.verifier.tasks.contains_key(&key);
        let level = self.hypervisors_with(&key);

        let found = if !is_current {
            Vec::new()
        } else if is_reading_of_running_node && !level.is_empty() {
            self.conclude_for_level(now, &key, &level, problem)
        } else {
            let (device, target) = key;
            let check = Check { device, target, lists, problem, at_s: self.wall_s(now) };
            Vec::from_iter(self.conclude_alone(now, check, has_answered))
        };
        self.effects.push_back(Effect::Broadcast(Message::Verified(found)));
        self.reread_agent_of(device);
    }

    /// Counts the result of a device that is judged by itself, and returns it if it is certain.
    fn conclude_alone(&mut self, now: Instant, check: Check, has_answered: bool) -> Option<Check> {
        let key = (check.device.clone(), check.target.clone());
        let task = self.verifier.tasks.get_mut(&key)?;
        task.presence = None;
        let is_certain = task.record(check.problem.as_ref());
        self.plan_next_check(now, &key, is_certain, has_answered);

        if let (Some(node), Some(fault)) = (&check.target, &check.problem) {
            self.doubt_device(&check.device, node, fault);
        }
        is_certain.then_some(check)
    }

    /// How often a device is checked. Each login to a management system is slow and logged, and its readings shorten
    /// no wait, so it is asked no more often than by its monitor.
    fn interval_of(&self, device: &str) -> Duration {
        let every = self.verifier.every.unwrap_or_default();
        match self.config.monitors.get(device).and_then(|monitor| monitor.interval) {
            Some(of_monitor) if self.is_management_system(device) => every.max(of_monitor),
            _ => every,
        }
    }

    fn is_management_system(&self, device: &str) -> bool {
        self.config.devices.get(device).is_some_and(|device| device.kind().is_virtual())
    }

    /// Withdraws the trust in a device after a failed check. An "off" for a member is only noted at first, because
    /// the member may have just lost power.
    fn doubt_device(&mut self, device: &str, node: &str, fault: &Fault) {
        let reads_off = matches!(fault, Fault::Contradicted(Contradiction::ReadsOff { .. }));
        if reads_off && self.members.contains(node) {
            self.verifier.off_readings.add(device, node);
        } else {
            self.trust.doubt(device, node);
        }
    }

    /// Schedules the repetition of a check whose result has just been counted.
    fn plan_next_check(&mut self, now: Instant, key: &Key, is_certain: bool, has_answered: bool) {
        let (device, target) = key;
        let device_check = (device.clone(), None);
        let is_list = target.is_none() && self.has_list(device);
        let every = self.interval_of(device);
        let pause = self.rng.between(every * 9 / 10, every);
        let backs_off = self.is_management_system(device);

        // Stretch the interval, so that a device with many targets is not saturated.
        let tasks = &mut self.verifier.tasks;
        let check_count =
            if is_list { 1 } else { count(tasks.keys().filter(|(id, _)| id == device)) };
        let Some(task) = tasks.get_mut(key) else { return };
        let has_failed = task.failures > 0;
        let delay = match (has_failed, is_certain) {
            (true, false) => RETRY_DELAY,
            // A check that has timed out leaves its session open.
            (true, true) if backs_off && !has_answered => {
                let doublings = task.failures.saturating_sub(FAILURES).min(BACKOFF_DOUBLINGS_MAX);
                pause.min(FAILED_INTERVAL_MAX * (1 << doublings))
            }
            (true, true) => pause.min(FAILED_INTERVAL_MAX),
            (false, _) => pause.saturating_mul(check_count),
        };
        task.due = now + delay;

        if target.is_some() && check_count > 1 && !has_answered && !is_certain {
            // The failure may concern all nodes of the device, so check the device itself first.
            task.due = task.due + RETRY_DELAY;
            tasks.insert(device_check, Task { failures: 1, ..Task::new(now + RETRY_DELAY) });
        } else if target.is_none() && check_count > 1 && !has_failed {
            // The device itself works, so the checks of its nodes resume.
            tasks.remove(&device_check);
        }
    }

    /// The nodes that a check has found the device able to fence. Empty unless the device has to be asked for them.
    /// While the device does not respond, its previous answer is used.
    fn listed_by(&self, key: &Key, device: &Device, answer: &Answer) -> Vec<String> {
        let agent = self.agents.get(&device.agent);
        let output = match answer {
            Answer::Output(text) => Some(text.as_str()),
            Answer::Off => Some(""),
            Answer::Fault(_) => None,
        };

        match (device.host_check(agent), output) {
            (HostCheck::None | HostCheck::StaticList, _) => Vec::new(),
            (HostCheck::DynamicList, _) if key.1.is_some() => Vec::new(),
            (HostCheck::Status, Some(_)) => key.1.iter().cloned().collect(),
            (HostCheck::DynamicList, Some(text)) => {
                let listed = listed_hosts(text);
                self.verified_nodes()
                    .filter(|node| device.listed_covers(&listed, node))
                    .cloned()
                    .collect()
            }
            (_, None) => {
                let mut own = self.verifier.checks.get(&self.local).into_iter().flatten();
                let last = own.find(|check| check.device == key.0 && check.target == key.1);
                last.map(|check| check.lists.clone()).unwrap_or_default()
            }
        }
    }

    /// Returns the reason if the result shows that the device is unusable.
    fn problem_of(&self, (_, target): &Key, device: &Device, answer: Answer) -> Option<Fault> {
        match answer {
            Answer::Output(_) => None,
            Answer::Fault(fault) => Some(fault),
            // For an unfencing device, "off" only means that the node has no storage access.
            Answer::Off if device.must_unfence(self.agents.get(&device.agent)) => None,
            Answer::Off => {
                let node = target.clone()?;
                match self.remote_contact(&node) {
                    None if !self.members.contains(&node) => None,
                    None | Some(RemoteContact::Answering) => {
                        Some(Fault::Contradicted(Contradiction::ReadsOff { node }))
                    }
                    Some(RemoteContact::Silent | RemoteContact::Elsewhere) => {
                        Some(Fault::Failed(format!("it reads {node} as off")))
                    }
                }
            }
        }
    }

    /// Handles a member's check results and releases its claim.
    pub(crate) fn learn_checks(&mut self, now: Instant, member: &str, found: Vec<Check>) {
        if member == self.local {
            self.verifier.off_readings.delivered(now);
        }

        let Verifier { claims, cooldowns, .. } = &mut self.verifier;
        let mut took = None;
        for (device, (_, since)) in claims.extract_if(.., |_, (owner, _)| owner == member) {
            took = Some(now.since(since));
            let longest = (now.since(since) * COOLDOWN_FACTOR).min(COOLDOWN_MAX);
            // Jitter keeps the same member from always winning the next claim.
            cooldowns.insert(device, now + self.rng.between(longest / 2, longest));
        }

        match &mut self.verifier.backlog {
            Backlog::Configured => self.store_checks(now, member, found, took),
            Backlog::Collecting(results) => {
                if results.len() == BACKLOG_MAX {
                    results.remove(0);
                }
                results.push((member.to_owned(), found, took));
            }
        }
    }

    /// Stores the results of `member`, and reacts to those that have changed. `took` is the duration of the check;
    /// it is `None` if the member held no claim, as when it resends old results to a new member.
    fn store_checks(
        &mut self,
        now: Instant,
        member: &str,
        found: Vec<Check>,
        took: Option<Duration>,
    ) {
        if found.is_empty() || self.verifier.every.is_none() {
            return;
        }

        for check in found.iter().take(CHECKS_MAX) {
            // A check that ends after its node has left proves nothing about the device.
            let is_up = self.verified_nodes().any(|node| check.target.as_ref() == Some(node));
            if self.config.devices.contains_key(&check.device) && (is_up || took.is_none()) {
                self.trust.learn(check, took);
            }
        }
        self.forget_refuted_contradictions(member);

        if took.is_some() {
            // A new successful check shows that the device accepts the login.
            for check in found.iter().filter(|check| check.problem.is_none()) {
                self.verifier.rejections.accepted(&check.device, member);
            }
            self.note_rechecked(member, &found);
        }

        let has_lists = found.iter().any(|check| check.target.is_none() && !check.lists.is_empty());

        let known = self.verifier.checks.entry(member.to_owned()).or_default();
        let has_changed = |new: &&Check| {
            let old = known.iter().find(|old| is_same_check(old, new));
            old.is_some_and(|old| old.problem.is_some()) != new.problem.is_some()
        };
        let changed: Vec<(Key, bool)> = found
            .iter()
            .filter(has_changed)
            .map(|check| ((check.device.clone(), check.target.clone()), check.problem.is_some()))
            .collect();

        known.retain(|old| !found.iter().any(|new| is_same_check(old, new)));
        known.extend(found);
        known.truncate(CHECKS_MAX);

        if member != self.local {
            for (key, has_failed) in changed {
                self.recheck_soon(now, key, has_failed);
            }
        }
        if has_lists {
            self.plan_checks(now);
        }
        self.report(now);
    }

    /// Repeats a check that has just failed or recovered on another member, unless this member already has that
    /// result: a BMC may lock an account after a few wrong passwords.
    fn recheck_soon(&mut self, now: Instant, key: Key, has_failed: bool) {
        let soon = now + self.rng.between(Duration::ZERO, RECHECK_DELAY);
        let tasks = &mut self.verifier.tasks;

        if let Some(task) = tasks.get_mut(&key) {
            let has_failed_here = task.failures > 0;
            if has_failed_here != has_failed {
                task.due = task.due.min(soon);
            }
        } else if has_failed && key.1.is_none() && tasks.keys().any(|(id, _)| *id == key.0) {
            // The device itself has failed, and this member has so far checked only its nodes.
            tasks.insert(key, Task::new(soon));
        }
    }

    /// Drops other members' contradictions that a later check by `member` has refuted, so that readiness no longer
    /// reports them.
    fn forget_refuted_contradictions(&mut self, member: &str) {
        let is_refuted = |check: &Check| match (&check.target, &check.problem) {
            (Some(node), Some(Fault::Contradicted(_))) => {
                self.trust.contradiction(&check.device, node).is_none()
            }
            _ => false,
        };
        for (owner, checks) in &mut self.verifier.checks {
            if owner != member {
                checks.retain(|check| !is_refuted(check));
            }
        }
    }

    /// Reports nodes whose readiness has changed. A change to [`Ready::Reduced`] is reported late, because the
    /// members for which a device still works may be about to find it failed too.
    pub(crate) fn report(&mut self, now: Instant) {
        let all = self.readiness();
        let Verifier { reported, unreported, .. } = &mut self.verifier;
        let has_changed = |readiness: &Readiness| {
            let before = reported.get(&readiness.node).unwrap_or(&Ready::Yes);
            readiness.state != Ready::Unknown && readiness.state != *before
        };
        let changed: Vec<Readiness> = all.into_iter().filter(has_changed).collect();
        if changed.is_empty() {
            *unreported = None;
            return;
        }

        let since = *unreported.get_or_insert(now);
        let is_agreed = changed.iter().all(|readiness| readiness.state != Ready::Reduced);
        if is_agreed || now.since(since) >= DISAGREEMENT_MAX {
            *unreported = None;
            reported.extend(changed.iter().map(|r| (r.node.clone(), r.state)));
            self.effects.push_back(Effect::Readiness(changed));
        }
    }
}
