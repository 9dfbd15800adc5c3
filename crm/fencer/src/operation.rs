//! The state machine of one fencing operation, on the member that coordinates it (its *owner*).
//!
//! An operation finds the devices that can fence its target, and plans them as *levels* of *tasks*. A task is one
//! action of one device. An *attempt* is one run of a task's agent on one member, the *executor*. A level succeeds
//! if all of its tasks do. If one member fails at a task, the other levels are tried before the next member, so
//! that a dead device delays them only once. The first level that completes is the only way to succeed.
//!
//! The fencer calls [`Operation::next`] for the [`Step`] to take, and reports an attempt's result with
//! [`Operation::ran`]. If the target may have quorum too, it is a *rival* that tries to fence this node at the same
//! time. The delays and probes that decide this *race* are explained in `crate::race`.
//!
//! ```text
//!  New ──► Querying ──► NextTask ──► Delayed ──► Ready ──► Running ──► Ended
//!             ▲          │  ▲                      ▲         │ │
//!             └──────────┘  │                      └─ retry ─┘ │
//!          no level is left └──────── the task has ended ──────┘
//! ```
//!
//! If the target rejoins, `Running` leads to `Recalled` instead.

mod discovery;
mod plan;
mod recall;
mod watchdog;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crm_graph::FenceAction;
use membership_base::Instant;

use crate::device::{Agents, Configuration, Delay};
use crate::race::Gate;
use crate::steps::{Steps, Task};
use crate::{AgentFailure, Awaited, Cause, State};
use discovery::CapabilityQuery;
pub use recall::POWER_OFF_TIME;
pub(crate) use recall::Target;
use watchdog::Fallback;

/// Minimum grace period beyond an agent's timeout before an unresponsive executor is abandoned.
const GRACE_MIN: Duration = Duration::from_secs(3);
/// Timeout for asking a device which nodes it can fence, unless the device sets its own.
pub(crate) const QUERY_TIMEOUT_MS: u64 = 60_000;
/// Minimum remaining time for another attempt.
const ATTEMPT_MIN: Duration = Duration::from_secs(1);
/// Interval at which a missing target's power state is read during the requested delay. A login takes a BMC a
/// second or two, so this leaves it idle most of the time, and still allows five readings in the default margin.
const POWER_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Whether an agent's action leaves its target running and connected, so that the target may run it itself.
fn is_harmless(action: &str) -> bool {
    !action.parse().is_ok_and(FenceAction::cuts_off)
}

/// The requested action.
pub(crate) struct Order {
    pub(crate) target: String,
    pub(crate) action: FenceAction,
    pub(crate) timeout_ms: u64,
    /// Added to the delay of the first device; `None` disables all delays.
    pub(crate) delay_ms: Option<u64>,
    /// The target was missing. It is not fenced if it rejoins, or is already down, before any agent runs.
    pub(crate) if_missing: bool,
}

/// The fencer's state when an operation begins.
pub(crate) struct Known<'a> {
    pub(crate) config: &'a Configuration,
    pub(crate) agents: &'a Agents,
    /// Cached `list` results.
    pub(crate) listed: &'a BTreeMap<String, Vec<String>>,
    /// Whether the target's devices report it as off.
    pub(crate) is_off: bool,
    /// See [`crate::Fencer::is_out_of_race`].
    pub(crate) is_out_of_race: bool,
    pub(crate) ignores_random_delays: bool,
    /// The devices that must not be used for the target, with the reasons.
    pub(crate) refused: BTreeMap<String, String>,
}

/// What else is using the devices.
pub(crate) struct Usage {
    /// The device of each other operation's running attempt.
    pub(crate) fencing: Vec<String>,
    /// The devices whose state is being read.
    pub(crate) reading: Vec<String>,
    /// By device: how long this node must leave the device to the target, which goes first in the race.
    pub(crate) gates: BTreeMap<String, Gate>,
}

/// The owner's next step.
pub(crate) enum Step {
    Wait,
    /// Ask a member to check whether a device can fence the target.
    Ask {
        device: String,
        executor: String,
    },
    Run {
        attempt: u64,
        executor: String,
        device: String,
        action: FenceAction,
        timeout_ms: u64,
    },
    /// See [`RunKind::Probe`].
    Probe {
        attempt: u64,
        device: String,
        timeout_ms: u64,
    },
    /// Read the target's power state, if that takes less than the time `left` of the delay.
    CheckPower {
        left: Duration,
    },
    /// Wait for the target's watchdog on this member, beside the other runs.
    AwaitWatchdog {
        device: String,
        action: FenceAction,
        timeout_ms: u64,
    },
    End {
        state: State,
        cause: Option<Cause>,
        device: Option<String>,
        executor: Option<String>,
    },
}

/// An in-flight agent run on a member.
#[derive(Clone, Debug)]
struct AgentRun {
    attempt: u64,
    executor: String,
    deadline: Instant,
    kind: RunKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RunKind {
    Command,
    /// Sends no command, and only waits for a silent device to answer. A probe has the timeout and the retries of
    /// the command, so that this node reaches the next level no sooner than its rival.
    Probe,
    /// A command whose agent was told to terminate, because the target has rejoined.
    Recalled,
}

/// One member's attempts at the current task.
#[derive(Clone, Debug)]
struct AttemptCount {
    executor: String,
    /// Deadline for all of these attempts.
    until: Instant,
    attempts: u32,
    /// The member lacks the agent or the device, so it has not used any of the time.
    is_unable: bool,
}

/// The requested delay of a missing target's fence. Its only purpose is to let the target fence first.
#[derive(Clone, Copy, Debug)]
struct RaceDelay {
    length: Duration,
    /// When to read the target's power state next.
    check_at: Instant,
}

#[derive(Clone, Debug)]
enum Phase {
    /// Waiting for earlier operations on the same target, and then for the agents' metadata.
    New {
        metadata_until: Option<Instant>,
    },
    /// Asking members which devices can fence the target.
    Querying,
    /// Between two tasks.
    NextTask,
    /// Waiting before an attempt. `race` is the part of the delay that lets the target fence first.
    Delayed {
        until: Instant,
        race: Option<RaceDelay>,
    },
    /// The next attempt starts as soon as the device is free.
    Ready,
    Running(AgentRun),
    /// The agent was terminated, but a command that it has already sent may take effect until `until`. The next
    /// step sets that time.
    Recalled {
        until: Option<Instant>,
    },
    Ended(State),
}

pub(crate) struct Operation {
    order: Order,
    /// This node's name.
    local: String,
    members: BTreeSet<String>,
    config: Configuration,
    agents: Agents,
    /// Whether the target's devices have reported it as off.
    is_off: bool,
    /// See [`crate::Fencer::is_out_of_race`].
    is_out_of_race: bool,
    /// See [`Known::refused`].
    refused: BTreeMap<String, String>,

    phase: Phase,
    questions: Vec<CapabilityQuery>,
    /// Devices that can fence the target and have yet to be planned.
    capable: BTreeSet<String>,
    /// Deadline for outstanding queries once a capable device is known.
    query_deadline: Option<Instant>,

    /// The remaining levels. The first task of the first level is the current task.
    levels: VecDeque<Steps>,
    delays: BTreeMap<String, Delay>,
    /// For the current task: the members that may still try it.
    executors: VecDeque<String>,
    fallback: Fallback,

    /// The number of runs so far, which is also the id of the latest one.
    attempts: u64,
    /// The number of runs that sent a command, as opposed to probes.
    commands: u64,
    /// Attempts of the member that last tried the current task.
    executor_attempts: Option<AttemptCount>,

    /// The reasons to report if the operation fails.
    errors: Vec<String>,
    cause: Option<Cause>,
    pending_logs: Vec<String>,
    /// The device and the executor of the last attempt that ended.
    last_attempt: Option<(String, String)>,
}

impl Operation {
    pub(crate) fn new(members: &BTreeSet<String>, local: &str, order: Order) -> Operation {
        Operation {
            order,
            local: local.to_owned(),
            members: members.clone(),
            config: Configuration::default(),
            agents: Agents::new(),
            is_off: false,
            is_out_of_race: false,
            refused: BTreeMap::new(),
            phase: Phase::New { metadata_until: None },
            questions: Vec::new(),
            capable: BTreeSet::new(),
            query_deadline: None,
            levels: VecDeque::new(),
            delays: BTreeMap::new(),
            executors: VecDeque::new(),
            fallback: Fallback::None,
            attempts: 0,
            commands: 0,
            executor_attempts: None,
            errors: Vec::new(),
            cause: None,
            pending_logs: Vec::new(),
            last_attempt: None,
        }
    }

    /// Creates an operation that consists of one run of this device.
    pub(crate) fn by_device(
        mut self,
        device: &str,
        config: &Configuration,
        agents: &Agents,
    ) -> Operation {
        self.config = config.clone();
        self.agents = agents.clone();
        self.phase = Phase::NextTask;

        if config.devices.contains_key(device) {
            let steps = self.steps(&[device.to_owned()]);
            self.levels.push_back(steps);
        } else {
            self.errors.push(format!("the device {device} is no longer configured"));
        }
        self
    }

    /// Devices that must power the target back on after the operation has succeeded.
    pub(crate) fn left_off(&self) -> &[String] {
        if matches!(self.fallback, Fallback::Expired { .. }) {
            return &[];
        }
        self.levels.front().map_or(&[], |level| &level.left_off)
    }

    pub(crate) fn timeout_ms(&self) -> u64 {
        self.order.timeout_ms
    }

    /// Whether the operation has yet to be prepared.
    pub(crate) fn is_new(&self) -> bool {
        matches!(self.phase, Phase::New { .. })
    }

    fn has_ended(&self) -> bool {
        matches!(self.phase, Phase::Ended(_))
    }

    fn run(&self) -> Option<&AgentRun> {
        match &self.phase {
            Phase::Running(run) => Some(run),
            _ => None,
        }
    }

    pub(crate) fn target(&self) -> &str {
        &self.order.target
    }

    fn current_task(&self) -> Option<&Task> {
        self.levels.front().and_then(|level| level.tasks.front())
    }

    /// The device that this attempt tells to fence the target, unless the attempt is abandoned or recalled.
    pub(crate) fn commanded_device(&self, attempt: u64) -> Option<&str> {
        let run = self.run()?;
        let task = self.current_task()?;
        let is_command = run.attempt == attempt && run.kind == RunKind::Command;
        (is_command && task.action.cuts_off()).then_some(&task.device)
    }

    pub(crate) fn device_in_use(&self) -> Option<&str> {
        let task = self.current_task()?;
        if self.run().is_some() { Some(&task.device) } else { None }
    }

    /// Drains the pending log messages.
    pub(crate) fn pending_logs(&mut self) -> Vec<String> {
        std::mem::take(&mut self.pending_logs)
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        match &self.phase {
            Phase::New { metadata_until } => *metadata_until,
            Phase::Querying => self.queries_deadline(),
            Phase::Delayed { until, race } => {
                Some(race.map_or(*until, |race| race.check_at.min(*until)))
            }
            Phase::Running(run) => Some(run.deadline),
            Phase::Recalled { until } => *until,
            // The release of its device advances a ready operation.
            Phase::NextTask | Phase::Ready | Phase::Ended(_) => None,
        }
    }

    /// What the operation waits for, and until when at most.
    pub(crate) fn awaited(&self) -> Option<(Awaited, Option<Instant>)> {
        let device = self.current_task().map(|task| task.device.clone());
        let wait = match &self.phase {
            Phase::New { metadata_until } => (Awaited::Metadata, *metadata_until),
            Phase::Querying => (Awaited::Devices, self.queries_deadline()),
            Phase::Delayed { until, race: Some(_) } => (Awaited::Rival, Some(*until)),
            Phase::Delayed { until, race: None } => {
                (Awaited::Delay { device: device? }, Some(*until))
            }
            Phase::Ready => (Awaited::Turn { device: device? }, None),
            Phase::Recalled { until } => (Awaited::SentCommand, *until),
            Phase::Running(run) if run.kind == RunKind::Probe => {
                (Awaited::Contact { device: device? }, Some(run.deadline))
            }
            // The member that waits for a watchdog knows its time.
            Phase::Running(_) if self.is_watchdog(device.as_ref()?) => return None,
            Phase::Running(run) => (
                Awaited::Agent { device: device?, executor: run.executor.clone() },
                Some(run.deadline),
            ),
            Phase::NextTask | Phase::Ended(_) => return None,
        };
        Some(wait)
    }

    /// Adds a reason to the failure message, unless it repeats the previous one.
    fn record_error(&mut self, error: String) {
        if self.errors.last() != Some(&error) {
            self.errors.push(error);
        }
    }

    /// Whether the operation was requested because its target was missing.
    pub(crate) fn is_for_missing(&self) -> bool {
        self.order.if_missing
    }

    /// Records that the target's devices report it as off. If that proves that the target fences nobody
    /// (`is_out_of_race`), the part of the delay that lets it fence first is skipped.
    pub(crate) fn target_is_off(&mut self, now: Instant, is_out_of_race: bool) {
        self.is_off = true;
        self.is_out_of_race |= is_out_of_race;

        if is_out_of_race
            && let Phase::Delayed { until, race } = &mut self.phase
            && let Some(delay) = race.take()
        {
            *until = now + until.since(now).saturating_sub(delay.length);
        }
    }

    /// Handles the result of an attempt.
    pub(crate) fn ran(&mut self, attempt: u64, failure: Option<AgentFailure>) {
        // The late result of an abandoned attempt must not count for the current one.
        let Some(run) = self.run().filter(|run| run.attempt == attempt).cloned() else { return };
        let Some(task) = self.current_task().cloned() else { return };
        self.last_attempt = Some((task.device.clone(), run.executor.clone()));
        self.phase = Phase::Ready;

        match (run.kind, failure) {
            (RunKind::Recalled, Some(_)) => return self.agent_recalled(&task),
            (_, Some(failure)) => return self.attempt_failed(&task, &run, failure),
            // The device answers again, so the command gets a full set of attempts.
            (RunKind::Probe, None) => return self.choose_executors(&task),
            // A recalled command that has succeeded nevertheless counts like any other.
            (RunKind::Command | RunKind::Recalled, None) => {}
        }

        if self.listens_for_dumps(&task.device) {
            let target = &self.order.target;
            // The listener has done nothing to the target, and its notification may be old or spoofed.
            if self.members.contains(target) {
                let reason = "the node has rejoined, so it is not writing a crash dump".to_owned();
                return self.attempt_failed(&task, &run, reason.into());
            }
            self.pending_logs.push(format!(
                "{target} is writing a crash dump, as reported by {}, so it no longer runs any \
                 resources. It stays powered on so that the dump can complete",
                task.device
            ));
        }
        self.task_done();
    }

    /// Records a failed attempt. The task fails once no executor is left.
    fn attempt_failed(&mut self, task: &Task, run: &AgentRun, failure: AgentFailure) {
        if self.order.if_missing && self.members.contains(&self.order.target) {
            // The target has rejoined; another attempt would restart it needlessly.
            return self.end_as_rejoined();
        }

        // A missing agent on one member does not hide what the device told another one.
        if self.cause.is_none() || failure.cause != Cause::Missing {
            self.cause = Some(failure.cause);
        }
        self.record_error(format!("{} on {}: {}", task.device, run.executor, failure.reason));

        if let Some(count) = &mut self.executor_attempts {
            count.is_unable = failure.cause == Cause::Missing;
        }
        let attempts = self.executor_attempts.as_ref().map_or(0, |count| count.attempts);
        let will_retry = self.executors.front() == Some(&run.executor);
        if attempts > 1 && !will_retry {
            let agent = &self.config.devices[&task.device].agent;
            self.pending_logs.push(format!(
                "Attempted to execute agent {agent} ({}) the maximum number of times ({attempts})",
                task.action
            ));
        }

        if self.executors.is_empty() {
            self.task_failed("all attempts failed");
        }
    }

    fn listens_for_dumps(&self, device: &str) -> bool {
        self.config.devices[device].listens_for_dumps()
    }

    /// Returns the reason if the target cannot be writing a crash dump. Dump notifications can be spoofed by
    /// any host on the network, so they are trusted only for a lost node.
    fn writes_no_dump(&self) -> Option<&'static str> {
        if self.members.contains(&self.order.target) {
            Some("it is a cluster member")
        } else if self.is_off {
            Some("it is powered off")
        } else {
            None
        }
    }

    /// Completes the current task. It has succeeded, or is an optional `on` after all devices were off.
    fn task_done(&mut self) {
        self.phase = Phase::NextTask;
        let target = &self.order.target;
        let Some(level) = self.levels.front_mut() else { return };
        level.tasks.pop_front();

        if let Some(split) = &mut level.split
            && split.offs > 0
        {
            split.offs -= 1;
            if split.offs == 0 {
                self.pending_logs
                    .push(format!("Remapped 'off' targeting {target} complete, remapping to 'on'"));
                self.pending_logs.extend(split.stay_off.iter().map(|(device, why)| {
                    format!("Not turning {target} back on using {device} because {why}")
                }));
            }
        }

        if level.tasks.is_empty() {
            // On this result, the target's resources are started elsewhere.
            assert!(self.commands > 0, "fencing was confirmed although no agent was run");
            self.phase = Phase::Ended(State::Done);
            self.log_level_end();
        }
    }

    /// Gives up the current task. Its level fails with it, unless the task is optional.
    fn task_failed(&mut self, reason: &str) {
        let Some(task) = self.current_task() else { return };
        if task.optional {
            let device = &task.device;
            let target = &self.order.target;
            let text = format!("Ignoring {device} 'on' failure ({reason}) targeting {target}");
            self.pending_logs.push(text);
            self.task_done();
        } else {
            self.phase = Phase::NextTask;
            self.log_level_end();
            self.levels.pop_front();
        }
    }

    /// Moves the current level behind the others if a member has just used up its attempts at `task`, so that the
    /// other levels are tried before the next member. Returns whether the level was moved.
    fn postpone_level(&mut self, task: &Task) -> bool {
        let Some(count) = &self.executor_attempts else { return false };
        if self.executors.front() == Some(&count.executor) {
            return false;
        }

        let has_other_levels = self.levels.len() > 1;
        let Some(level) = self.levels.front_mut() else { return false };
        level.tried.insert((task.device.clone(), count.executor.clone()));
        if !has_other_levels || count.is_unable || task.optional {
            return false;
        }

        // The level starts over, because another one may switch its devices meanwhile. Its delays are over.
        let tried = level.tried.clone();
        let devices = level.devices.clone();
        let mut again = Steps { tried, ..self.steps(&devices) };
        for task in &mut again.tasks {
            task.delay = Delay::default();
        }

        self.task_failed("the other levels are tried first");
        self.levels.push_back(again);
        true
    }

    /// Logs the end of a reboot that was split into `off` and `on`.
    fn log_level_end(&mut self) {
        let target = &self.order.target;
        if self.levels.front().is_some_and(|level| level.split.is_some()) {
            self.pending_logs.push(format!("Undoing remap of reboot targeting {target}"));
        }
    }

    /// Handles a membership change, which may have removed a member that was running an attempt.
    pub(crate) fn members_changed(&mut self, members: &BTreeSet<String>) {
        self.members = members.clone();
        self.executors.retain(|e| members.contains(e));
        for question in &mut self.questions {
            question.executors.retain(|e| members.contains(e));
        }
        self.abandon(|executor| !members.contains(executor), "was lost");
    }

    /// Handles members that may have restarted and lost their requests. They may instead have been in another
    /// view with their agents still running, so only idempotent requests are abandoned.
    pub(crate) fn members_restarted(&mut self, names: &[String]) {
        if self.order.action == FenceAction::On {
            self.abandon(|executor| names.contains(executor), "was restarted");
        }
    }

    /// Stops waiting for members that will not reply.
    fn abandon(&mut self, is_silent: impl Fn(&String) -> bool, why: &str) {
        for question in &mut self.questions {
            question.asking.take_if(|(executor, _)| is_silent(executor));
        }

        if let Some(run) = self.run()
            && is_silent(&run.executor)
        {
            let reason = format!("node {} {why}", run.executor);
            self.ran(run.attempt, Some(reason.into()));
        }
    }

    /// Advances the operation until it has to wait, or needs the owner to do something.
    pub(crate) fn next(&mut self, now: Instant, usage: &Usage) -> Step {
        loop {
            if let Some(step) = self.watchdog_step().or_else(|| self.step(now, usage)) {
                return step;
            }
        }
    }

    /// Makes one transition. Returns `None` if the phase has changed and the owner has nothing to do yet.
    fn step(&mut self, now: Instant, usage: &Usage) -> Option<Step> {
        match self.phase.clone() {
            Phase::New { .. } => return Some(Step::Wait),
            Phase::Querying => match self.ask(now) {
                Some(step) => return Some(step),
                None => self.plan(),
            },
            Phase::NextTask => match self.current_task().cloned() {
                Some(task) => self.begin_task(now, &task),
                None if self.questions.is_empty() && self.capable.is_empty() => {
                    self.phase = Phase::Ended(State::Failed(self.failure_message()));
                }
                // All planned devices have failed. Plan again with the remaining ones.
                None => self.phase = Phase::Querying,
            },
            Phase::Delayed { until, .. } if until <= now => self.phase = Phase::Ready,
            Phase::Delayed { until, race: Some(race) } if race.check_at <= now => {
                let race = Some(RaceDelay { check_at: now + POWER_CHECK_INTERVAL, ..race });
                self.phase = Phase::Delayed { until, race };
                return Some(Step::CheckPower { left: until.since(now) });
            }
            Phase::Ready => return self.ready_step(now, usage),
            // Silence counts as the agent's failure.
            Phase::Running(run) if run.deadline <= now => {
                let reason = format!("no response from node {}", run.executor);
                let failure = AgentFailure { code: None, cause: Cause::TimedOut, reason };
                self.ran(run.attempt, Some(failure));
            }
            Phase::Delayed { .. } | Phase::Running(_) => return Some(Step::Wait),
            Phase::Recalled { until } => return self.recalled_step(now, until),
            Phase::Ended(state) => return Some(self.end(state)),
        }
        None
    }

    /// Starts the current task's next attempt, if a member is left to run it and the device is free.
    fn ready_step(&mut self, now: Instant, usage: &Usage) -> Option<Step> {
        let task = self.current_task().cloned().expect("only a task makes an operation ready");
        if self.executors.is_empty() {
            self.task_failed("no capable peers");
            return None;
        }
        if self.postpone_level(&task) {
            return None;
        }

        let is_race = self.order.if_missing && task.action.cuts_off() && !self.is_out_of_race;
        let gate = if is_race { usage.gates.get(&task.device) } else { None };
        let kind = match gate {
            Some(Gate::Closed) => RunKind::Probe,
            Some(&Gate::OpensAt(until)) if now < until => {
                let race =
                    RaceDelay { length: until.since(now), check_at: now + POWER_CHECK_INTERVAL };
                self.phase = Phase::Delayed { until, race: Some(race) };
                self.choose_executors(&task);
                return None;
            }
            Some(Gate::OpensAt(_)) | None => RunKind::Command,
        };

        if self.must_wait_for_device(now, &task, usage) {
            return Some(Step::Wait);
        }
        self.start_attempt(now, task, kind)
    }

    fn must_wait_for_device(&self, now: Instant, task: &Task, usage: &Usage) -> bool {
        let users = usage.fencing.iter().filter(|used| **used == task.device).count();
        let is_at_limit = users >= self.config.devices[&task.device].action_limit();

        // The first attempt never waits for a status reading. A retry does, because the first attempt may have
        // failed only because the reading occupied the device's only session.
        let is_retry = self.executor_attempts.as_ref().is_some_and(|count| now < count.until);
        is_at_limit || (is_retry && usage.reading.contains(&task.device))
    }

    /// Queues the members that may attempt a task, except those that have already failed at it on this level, and
    /// resets the count of attempts and their timeout.
    fn choose_executors(&mut self, task: &Task) {
        let Task { device: id, action, .. } = task;
        let device = &self.config.devices[id];
        self.executors = self.executors_for(device, action.name(), task.configured_as.name());
        if let Some(level) = self.levels.front() {
            self.executors.retain(|member| !level.tried.contains(&(id.clone(), member.clone())));
        }
        self.executor_attempts = None;
    }

    /// Logs it if a task does something other than the requested action, or runs on the target itself.
    fn log_task_remapping(&mut self, task: &Task) {
        let Task { device: id, action, .. } = task;
        let target = &self.order.target;
        let device = &self.config.devices[id];

        match self.levels.front_mut().and_then(|level| level.split.as_mut()) {
            Some(split) if !split.begun => {
                split.begun = true;
                self.pending_logs.push(format!(
                    "Remapping multiple-device reboot targeting {target}: all devices switch it \
                     off before any switches it on"
                ));
            }
            None if task.configured_as != *action => {
                self.pending_logs.push(format!(
                    "{id} will power {target} off, and on again after fencing completes"
                ));
            }
            None if self.order.action == FenceAction::Reboot && *action == FenceAction::Off => {
                let agent = &device.agent;
                self.pending_logs
                    .push(format!("{agent} does not support reboot: {id} uses 'off' instead"));
            }
            _ => {}
        }
        if device.works_on_target_only(action.name(), self.agents.get(&device.agent)) {
            self.pending_logs
                .push(format!("{id} has an action ({action}) to be executed on target {target}"));
        }
    }

    /// Chooses the executors of a task, and starts its delay.
    fn begin_task(&mut self, now: Instant, task: &Task) {
        self.log_task_remapping(task);
        self.choose_executors(task);

        // For a missing target, the requested delay only lets the target fence first. It is skipped if the target
        // is known to fence nobody.
        let Task { device: id, action, delay, .. } = task;
        let is_race = self.order.if_missing && !task.requested.is_zero();
        let mut requested = task.requested;
        let mut race = None;
        if is_race && self.is_out_of_race {
            requested = Duration::ZERO;
        } else if is_race {
            race = Some(RaceDelay { length: requested, check_at: now });
        }

        let wait = delay.drawn + requested;
        self.phase = Phase::Delayed { until: now + wait, race };

        if self.executors.is_empty() {
            let text = self.no_executor_reason(&self.config.devices[id], action.name());
            self.record_error(text);
        } else if !wait.is_zero() {
            let target = &self.order.target;
            self.pending_logs.push(format!(
                "Delaying '{action}' action targeting {target} using {id} for {}s | timeout={}s \
                 requested_delay={}s base={}s max={}s",
                wait.as_secs(),
                task.timeout().as_secs(),
                requested.as_secs(),
                delay.base.as_secs(),
                delay.max.as_secs()
            ));
        }
    }

    /// Starts an attempt on the next executor. Attempts on one node share a timeout; `None` if too little
    /// time remains.
    fn start_attempt(&mut self, now: Instant, task: Task, kind: RunKind) -> Option<Step> {
        let executor = self.executors.pop_front()?;
        // Only the first executor has waited for the delay.
        let longest =
            if self.executor_attempts.is_none() { task.longest() } else { task.timeout() };
        let grace = (longest / 5).max(GRACE_MIN);

        let count = match &mut self.executor_attempts {
            Some(count) if count.executor == executor => count,
            other => other.insert(AttemptCount {
                executor: executor.clone(),
                until: now + task.timeout(),
                attempts: 0,
                is_unable: false,
            }),
        };
        let remaining = count.until.since(now);
        if remaining < ATTEMPT_MIN.min(task.timeout()) {
            return None;
        }
        count.attempts += 1;

        let Task { device: id, action, .. } = task;
        let device = &self.config.devices[&id];
        let target = &self.order.target;
        assert!(
            matches!(self.phase, Phase::Ready),
            "two agents would run for one fencing operation"
        );
        assert!(
            executor != *target
                || !action.cuts_off()
                || device.works_on_target_only(action.name(), self.agents.get(&device.agent)),
            "{executor} would be asked to fence itself with {id}"
        );

        self.attempts += 1;
        let attempt = self.attempts;
        let deadline = count.until + grace;
        self.phase =
            Phase::Running(AgentRun { attempt, executor: executor.clone(), deadline, kind });

        let timeout_ms = u64::try_from(remaining.as_millis()).unwrap_or(u64::MAX);
        if kind == RunKind::Probe {
            return Some(Step::Probe { attempt, device: id, timeout_ms });
        }

        self.commands += 1;
        self.pending_logs.push(match count.attempts {
            1 => format!(
                "Requesting that {executor} perform '{action}' action targeting {target} using {id} \
                 within {}s",
                (longest + grace).as_secs()
            ),
            number => format!("Attempt {number} to execute {} ({action})", device.agent),
        });
        Some(Step::Run { attempt, executor, device: id, action, timeout_ms })
    }

    fn end(&mut self, state: State) -> Step {
        let cause = match state {
            State::Failed(_) => Some(self.cause.unwrap_or(Cause::Missing)),
            State::Done | State::Pending => None,
        };
        let (device, executor) = self.last_attempt.clone().unzip();
        Step::End { state, cause, device, executor }
    }

    /// The message of a failed operation.
    fn failure_message(&self) -> String {
        if self.errors.is_empty() {
            let Order { target, action, .. } = &self.order;
            return format!(
                "no configured device can perform '{action}' for node {target}: add a device, or add the \
                 node to the pcmk_host_list or pcmk_host_map of an existing one"
            );
        }
        self.errors.join("; ")
    }
}
