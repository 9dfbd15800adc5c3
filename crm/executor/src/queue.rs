//! The executor's state machine: one queue of operations for each resource.
//!
//! A requested operation waits in its resource's queue as a [`Job`], and becomes the queue's
//! current [`Run`] when its agent is called. A recurring operation also has a [`Recurring`] entry,
//! which queues a new job after each interval.
//!
//! A run that exceeds its timeout is killed. If its processes have not exited after
//! [`KILL_GRACE`], the run is *abandoned*: it is reported as timed out, so that the queue can
//! continue, and [`Survivors`] keeps track of its processes.

mod emergency_stop;
mod events;
mod forced_stop;
mod retries;
mod shortage;
mod survivors;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use membership_base::Instant;

use crate::activity::Activity;
use crate::started::{Started, StartedWith, finds};
use crate::{
    Agent, Effect, Input, Operation, Outcome, RecurringKey, RecurringTable, Report, RunId, Status,
    code,
};

use emergency_stop::EmergencyStop;
use forced_stop::TimedOutStop;
use retries::Retries;
use shortage::Pause;
use survivors::Survivors;

pub use events::Suspect;

/// Grace period for a killed process group to exit before its run is abandoned.
const KILL_GRACE: Duration = Duration::from_secs(5);
/// The `migrate_to` parameter that names the target node.
const MIGRATE_TARGET: &str = "CRM_meta_migrate_target";

/// A recurring operation, from its request until it is cancelled.
#[derive(Clone, Debug)]
pub(crate) struct Recurring {
    operation: Operation,
    /// The call id, which all its runs share.
    call: u32,
    /// Time of the next run; `None` while queued or running.
    due: Option<Instant>,
    /// The status and exit code that were last reported; `None` before the first report.
    last: Option<(Status, i32)>,
    /// An event suggests a failure, which a run that has already begun may miss.
    needs_recheck: bool,
    /// Rate limit: events do not trigger a run before this time.
    rate_limited_until: Instant,
    retries: Retries,
}

/// An operation in a resource's queue.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    operation: Operation,
    call: u32,
    queued_at: Instant,
    /// The end of the operation's start delay.
    not_before: Instant,
    /// A probe whose parameters differ from the start parameters. Its result counts only if it finds the
    /// resource running; otherwise it is repeated with the start parameters.
    tentative: bool,
    /// Set if this is a forced stop.
    timed_out_stop: Option<TimedOutStop>,
}

/// One run of an agent.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    id: RunId,
    job: Job,
    started: Instant,
    deadline: Instant,
    /// How far overload has moved the deadline.
    extension: Duration,
    /// A kill was requested. From then on, `deadline` is the end of [`KILL_GRACE`].
    timed_out: bool,
    /// The deadline was brought forward by [`Input::AbortStart`].
    is_aborted: bool,
    /// Why the run is reported before its processes have exited.
    abandoned: Option<String>,
    /// Tags of cancellations that wait for the run to end.
    cancels: Vec<String>,
    /// Set while the run waits for another attempt, which needs `keep` again.
    pause: Option<Pause>,
    keep: Option<StartedWith>,
}

impl Run {
    /// Marks the run as killed, and starts [`KILL_GRACE`]. Returns its id for [`Effect::Kill`],
    /// unless a kill was already requested.
    pub(crate) fn request_kill(&mut self, now: Instant) -> Option<RunId> {
        if self.timed_out {
            return None;
        }

        self.timed_out = true;
        self.deadline = now + KILL_GRACE;
        Some(self.id)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ResourceQueue {
    pub(crate) waiting: VecDeque<Job>,
    pub(crate) current: Option<Run>,
}

impl ResourceQueue {
    /// The jobs eligible to run next: all up to and including the first one-shot operation. So a
    /// recurring operation with a start delay can be overtaken, but a one-shot operation cannot.
    fn candidates(&self) -> impl Iterator<Item = &Job> {
        let first_one_shot = self.waiting.iter().position(|job| job.operation.interval_ms == 0);
        self.waiting.iter().take(first_one_shot.map_or(usize::MAX, |at| at + 1))
    }

    /// Removes and returns the waiting jobs that match.
    fn remove_waiting(&mut self, matches: impl Fn(&Job) -> bool) -> VecDeque<Job> {
        let (removed, kept) = self.waiting.drain(..).partition(matches);
        self.waiting = kept;
        removed
    }
}

/// The executor of one node; see the crate documentation.
#[derive(Clone, Debug, Default)]
pub struct Executor {
    pub(crate) resource_queues: BTreeMap<String, ResourceQueue>,
    pub(crate) recurring: RecurringTable,
    pub(crate) started: Started,
    activity: Activity,
    pub(crate) effects: VecDeque<Effect>,
    /// The last call id. Each requested operation gets one.
    pub(crate) calls: u32,
    /// The last [`RunId`]. Each call of an agent gets one.
    runs: u64,
    survivors: Survivors,
    /// Set by [`Input::StopAll`]. From then on, all requests are ignored.
    pub(crate) emergency_stop: Option<EmergencyStop>,
    /// See [`Executor::set_stop_timeouts`].
    stop_timeouts: BTreeMap<String, u64>,
    /// The agents run on a remote node. If a run does not end, the cause may then be the network
    /// rather than hung processes.
    is_remote: bool,
    /// See [`Executor::allow_for_network`].
    network_delay: Duration,
}

impl Executor {
    /// Creates an idle executor. `started` holds the resources that a previous daemon on this host left
    /// running, as stored by [`Effect::Keep`].
    pub fn new(started: BTreeMap<String, StartedWith>) -> Executor {
        let activity = Activity::new(started.keys().cloned());
        Executor { activity, started: Started::new(started), ..Executor::default() }
    }

    /// Returns the executor for the same remote node after a reconnect, without the previous in-flight
    /// operations. `calls` is the highest call id in the node's history.
    pub fn reconnected(&self, started: BTreeMap<String, StartedWith>, calls: u32) -> Executor {
        let calls = calls.max(self.calls);
        Executor { runs: self.runs, calls, is_remote: true, ..Executor::new(started) }
    }

    /// Waits this much beyond each timeout for the result of a remote node, so that a short outage of the
    /// network does not count as a failure of the agent.
    pub fn allow_for_network(&mut self, delay: Duration) {
        self.network_delay = delay;
    }

    /// Takes one input; drain [`Executor::poll_effect`] before the next.
    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Finished { run, outcome } => self.finished(now, run, outcome),
            Input::HeldUp { resource, time } => self.extend_deadline(&resource, time),
            _ if self.emergency_stop.is_some() => {}
            Input::Execute(operation) => self.execute(now, operation),
            Input::Cancel { resource, action, interval_ms, tag } => {
                self.cancel(now, (resource, action, interval_ms), tag);
            }
            Input::Forget { resource } => self.end_recurring_of(now, &resource),
            Input::Refresh { resource } => self.started.refresh(resource),
            Input::Expect(migration) => {
                if let Some(with) = self.started.expect(&migration) {
                    let resource = migration.resource;
                    self.effects.push_back(Effect::Keep { resource, with: Some(with) });
                }
            }
            Input::TargetLost { node } => self.end_migrations(now, &node),
            Input::StopAll { added } => self.stop_all(now, added),
            Input::Fail { operation, reason } => {
                self.calls += 1;
                self.effects.push_back(Effect::Report(Report {
                    operation,
                    call: self.calls,
                    outcome: Outcome { reason, ..Outcome::done(code::ERROR) },
                    started: now,
                    ran: Duration::ZERO,
                    queued: Duration::ZERO,
                }));
            }
            Input::AbortStart { resource } => self.abort_start(now, &resource),
            Input::CheckNow(suspect) => self.check_now(now, &suspect),
        }
        self.advance(now);
    }

    /// Call when the deadline from [`Executor::poll_timeout`] expires.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.advance(now);
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// When [`Executor::handle_timeout`] should be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let queues = self.resource_queues.values().filter_map(|queue| match &queue.current {
            Some(Run { pause: Some(pause), .. }) => Some(pause.until),
            Some(run) => Some(self.survivors.cutoff(run).unwrap_or(run.deadline)),
            None => queue.candidates().map(|job| job.not_before).min(),
        });
        let recurring = self.recurring.values().filter_map(|recurring| recurring.due);
        queues.chain(recurring).min()
    }

    /// Whether this executor may have anything running: a started resource, an inbound migration or an agent.
    pub fn runs_anything(&self) -> bool {
        self.started.iter().next().is_some() || self.pending().next().is_some()
    }

    /// Whether a resource of this agent has been started here, and not stopped.
    pub fn has_started(&self, agent: &Agent) -> bool {
        self.started.iter().any(|(_, with)| with.agent == *agent)
    }

    /// Like [`Executor::runs_anything`], but ignores agents that cannot make a resource active, such as probes.
    pub fn holds_resources(&self) -> bool {
        self.started.iter().next().is_some() || self.pending().any(Operation::may_activate)
    }

    /// Operations that were requested and not reported yet, except recurring ones after their first
    /// report.
    pub fn pending(&self) -> impl Iterator<Item = &Operation> {
        let jobs = self.resource_queues.values().flat_map(|queue| {
            let running = queue.current.iter().map(|run| &run.job);
            running.chain(&queue.waiting)
        });
        jobs.map(|job| &job.operation).filter(|operation| self.is_unreported(operation))
    }

    /// Whether the requester of a queued or running operation still waits for its result.
    fn is_unreported(&self, operation: &Operation) -> bool {
        if operation.interval_ms == 0 {
            return true;
        }
        let recurring = self.recurring.get(&recurring_key(operation));
        recurring.is_some_and(|recurring| recurring.last.is_none())
    }

    fn execute(&mut self, now: Instant, operation: Operation) {
        self.calls += 1;
        let call = self.calls;

        // Monitors would find the resource gone, or in another role, and report a failure.
        if ends_monitors(&operation.action) {
            self.end_recurring_of(now, &operation.resource);
        }

        if operation.interval_ms > 0 {
            // The request replaces an earlier one for the same action and interval.
            let key = recurring_key(&operation);
            self.end_recurring(now, |known| *known == key);
            let recurring = Recurring {
                operation: operation.clone(),
                call,
                due: None,
                last: None,
                needs_recheck: false,
                rate_limited_until: now,
                retries: Retries::default(),
            };
            self.recurring.insert(key, recurring);
        }

        self.enqueue(now, operation, call);
    }

    fn end_recurring_of(&mut self, now: Instant, resource: &str) {
        self.end_recurring(now, |(of, _, _)| of == resource);
    }

    /// Cancels recurring operations. One that has not reported yet is reported now, because its requester is
    /// still waiting.
    fn end_recurring(&mut self, now: Instant, matches: impl Fn(&RecurringKey) -> bool) {
        let ended: Vec<_> = self.recurring.extract_if(.., |key, _| matches(key)).collect();
        for (key, Recurring { operation, call, last, .. }) in ended {
            let (resource, _, _) = &key;
            if let Some(queue) = self.resource_queues.get_mut(resource) {
                queue.waiting.retain(|job| recurring_key(&job.operation) != key);
            }

            let report = |code, reason: &str| Report {
                operation,
                call,
                outcome: Outcome::broken(Status::Cancelled, code, reason),
                started: now,
                ran: Duration::ZERO,
                queued: Duration::ZERO,
            };
            self.effects.push_back(match last {
                Some((_, code)) => Effect::Retired(report(code, "")),
                None => Effect::Report(report(code::ERROR, "cancelled before its first result")),
            });
        }
    }

    pub(crate) fn enqueue(&mut self, now: Instant, operation: Operation, call: u32) {
        let not_before = now + Duration::from_millis(operation.start_delay_ms);
        let queue = self.resource_queues.entry(operation.resource.clone()).or_default();
        queue.waiting.push_back(Job {
            operation,
            call,
            queued_at: now,
            not_before,
            tentative: false,
            timed_out_stop: None,
        });
    }

    /// Cancels a recurring operation, or a one-shot operation that has not begun.
    fn cancel(&mut self, now: Instant, key: RecurringKey, tag: String) {
        let (resource, _, interval_ms) = &key;
        let mut cancelled = self.recurring.get(&key).map(|recurring| recurring.operation.clone());
        self.end_recurring(now, |other| *other == key);

        if let Some(queue) = self.resource_queues.get_mut(resource) {
            let is_target = |job: &Job| recurring_key(&job.operation) == key;
            let removed = queue.remove_waiting(is_target);

            // If a recurring operation is running, the cancellation is confirmed after that run.
            if *interval_ms > 0
                && let Some(run) = &mut queue.current
                && is_target(&run.job)
            {
                run.cancels.push(tag);
                return;
            }

            for job in removed {
                if job.operation.interval_ms == 0 {
                    cancelled = Some(job.operation.clone());
                    let reason = "cancelled before it started";
                    self.report_not_started(now, job, Status::Cancelled, reason);
                }
            }
        }

        self.effects.push_back(Effect::Cancelled { operation: cancelled, tag });
    }

    /// Adds the time that an overloaded host has cost a run to its timeout.
    fn extend_deadline(&mut self, resource: &str, time: Duration) {
        let queue = self.resource_queues.get_mut(resource);
        let Some(run) = queue.and_then(|queue| queue.current.as_mut()) else { return };
        let operation = &run.job.operation;

        // Nobody waits for the result of a cancelled monitor, and a stop may be queued behind it.
        let is_cancelled =
            operation.interval_ms > 0 && !self.recurring.contains_key(&recurring_key(operation));
        // After an emergency stop the peers fence this node, however busy it is.
        if run.timed_out || run.is_aborted || is_cancelled || self.emergency_stop.is_some() {
            return;
        }

        let granted = time.min(operation.allowance() - run.extension);
        run.extension += granted;
        run.deadline = run.deadline + granted;
    }

    fn abort_start(&mut self, now: Instant, resource: &str) {
        let queue = self.resource_queues.get_mut(resource);
        let Some(run) = queue.and_then(|queue| queue.current.as_mut()) else { return };
        let operation = &run.job.operation;

        // The start may yet succeed. If its failure would cause more than a restart (`on-fail`),
        // waiting for it is the smaller cost.
        let has_severe_reaction = operation.has_own_failure_policy();
        if operation.action == "start" && !run.timed_out && !has_severe_reaction {
            run.is_aborted = true;
            run.deadline = now;
        }
    }

    /// Reports an operation whose agent is not going to be called.
    fn report_not_started(&mut self, now: Instant, job: Job, status: Status, reason: &str) {
        let Job { operation, call, queued_at, .. } = job;
        self.effects.push_back(Effect::Report(Report {
            operation,
            call,
            outcome: Outcome::broken(status, code::ERROR, reason),
            started: now,
            ran: Duration::ZERO,
            queued: now - queued_at,
        }));
    }

    /// Fails the queued migrations to a lost node. They were requested while the target expected
    /// them. When it returns, it may have rebooted and no longer expect them.
    fn end_migrations(&mut self, now: Instant, target: &str) {
        let goes_to_target = |job: &Job| {
            let to = job.operation.params.iter().find(|(name, _)| name == MIGRATE_TARGET);
            job.operation.action == "migrate_to" && to.is_some_and(|(_, node)| node == target)
        };
        let mut migrations = Vec::new();
        for queue in self.resource_queues.values_mut() {
            migrations.extend(queue.remove_waiting(goes_to_target));
        }

        let reason = format!("{target} was lost before the migration to it began");
        for job in migrations {
            self.report_not_started(now, job, Status::Error, &reason);
        }
    }

    /// Does all work that is due. Called after every input and every timeout.
    pub(crate) fn advance(&mut self, now: Instant) {
        self.enqueue_due_recurring(now);

        let resources: Vec<String> = self.resource_queues.keys().cloned().collect();
        for resource in resources {
            self.resume(now, &resource);
            self.expire(now, &resource);
            self.launch(now, &resource);
        }

        self.resource_queues
            .retain(|_, queue| queue.current.is_some() || !queue.waiting.is_empty());
        if self.emergency_stop.is_some() && self.resource_queues.is_empty() {
            self.continue_emergency_stop(now);
        }
    }

    fn enqueue_due_recurring(&mut self, now: Instant) {
        let mut due = Vec::new();
        for recurring in self.recurring.values_mut() {
            if recurring.due.is_some_and(|at| at <= now) {
                recurring.due = None;
                // The start delay applies only to the first run.
                let operation = Operation { start_delay_ms: 0, ..recurring.operation.clone() };
                due.push((operation, recurring.call));
            }
        }

        for (operation, call) in due {
            self.enqueue(now, operation, call);
        }
    }

    /// Kills the resource's run if it has exceeded its timeout, and abandons it if it does not exit.
    fn expire(&mut self, now: Instant, name: &str) {
        let queue = self.resource_queues.get_mut(name);
        let Some(current) = queue.and_then(|queue| queue.current.as_mut()) else { return };

        // A run that is stuck behind unkillable processes of an earlier one has an earlier deadline.
        let cutoff = self.survivors.cutoff(current);
        if cutoff.unwrap_or(current.deadline) > now {
            return;
        }

        if let Some(run) = current.request_kill(now) {
            self.effects.push_back(Effect::Kill { run });
            // Only such a stuck run is abandoned without the grace period.
            if cutoff.is_none() {
                return;
            }
        }

        let run = current.id;
        let operation = current.job.operation.clone();
        let problem = match (cutoff, self.is_remote) {
            (Some(_), false) => {
                "hangs, and processes of an earlier operation survived SIGKILL; check for hung storage"
            }
            (None, false) => {
                "timed out, and its processes survived SIGKILL; check for hung storage"
            }
            (Some(_), true) => {
                "hangs, and the remote node has not reported the end of an earlier operation"
            }
            (None, true) => {
                "timed out, and the remote node does not answer; check its daemon and network"
            }
        };
        current.abandoned = Some(format!("{} of {name} {problem}", operation.action));
        // Do not repeat a tentative probe: it would hang too.
        current.job.tentative = false;

        self.finished(now, run, Outcome::done(code::ERROR));
        self.survivors.add(run, &operation);
    }

    /// Calls the agent for the resource's next job, unless one is running or none is due.
    fn launch(&mut self, now: Instant, name: &str) {
        let Some(queue) = self.resource_queues.get_mut(name) else { return };
        if queue.current.is_some() {
            return;
        }
        let next = queue.candidates().position(|job| job.not_before <= now);
        let Some(mut job) = next.and_then(|at| queue.waiting.remove(at)) else { return };

        // An operation on a running resource gets the parameters that the resource was started
        // with, except for a tentative probe. If the agent must not be called, `prepared` is
        // the outcome to report instead.
        job.tentative = self.started.is_tentative(&job.operation);
        let mut prepared =
            if job.tentative { Ok(None) } else { self.started.prepare(&mut job.operation) };
        if let Some(flaw) = job.operation.agent.flaw() {
            prepared = Err(Outcome::broken(Status::NotInstalled, code::NOT_INSTALLED, flaw));
        }

        self.runs += 1;
        let run = RunId(self.runs);
        let operation = job.call();
        self.activity.begins(&operation);

        let mut limit = Duration::from_millis(operation.timeout_ms.max(1)) + self.network_delay;
        if self.is_remote {
            limit += operation.forced_stop_time();
        }
        queue.current = Some(Run {
            id: run,
            deadline: now + limit,
            job,
            started: now,
            extension: Duration::ZERO,
            timed_out: false,
            is_aborted: false,
            abandoned: None,
            cancels: Vec::new(),
            pause: None,
            keep: prepared.clone().unwrap_or_default(),
        });

        match prepared {
            Ok(keep) => {
                // Without this record, the resource could not be stopped after a parameter change.
                assert!(
                    operation.action != "start"
                        || operation.agent.class == "stonith"
                        || self.started.here().any(|started| started == operation.resource),
                    "{} would be started without a record of its parameters",
                    operation.resource
                );
                self.effects.push_back(Effect::Run { run, operation, keep });
            }
            Err(outcome) => self.finished(now, run, outcome),
        }
    }

    /// Handles the end of a run, and reports its result.
    fn finished(&mut self, now: Instant, id: RunId, outcome: Outcome) {
        self.survivors.exited(id);

        // A run that exits after it was abandoned is in no queue, and has been reported already.
        let has_run =
            |queue: &&mut ResourceQueue| queue.current.as_ref().is_some_and(|run| run.id == id);
        let Some(queue) = self.resource_queues.values_mut().find(has_run) else { return };
        let mut run = queue.current.take().expect("the queue was found by its run");

        if run.pauses_after(now, &outcome) {
            queue.current = Some(run);
            return;
        }
        let outcome = outcome.settled();

        if run.job.tentative && (run.timed_out || !finds(&outcome)) {
            // The resource may still be running with its start parameters, so probe with those.
            queue.waiting.push_front(run.job);
            return;
        }

        let outcome = match self.timeout_reason(&run) {
            None => outcome,
            Some(reason) => {
                let output = if run.abandoned.is_some() { String::new() } else { outcome.output };
                Outcome { output, ..Outcome::broken(Status::TimedOut, code::ERROR, reason) }
            }
        };
        if self.force_stop(&run, &outcome) {
            return;
        }

        let (started, outcome) = match &run.job.timed_out_stop {
            Some(stop) => (stop.started(), stop.outcome(&outcome)),
            None => (run.started, outcome),
        };
        let outcome = self.record_outcome(&run, outcome);

        // The result of a cancelled operation is no longer wanted.
        let Job { operation, call, queued_at, .. } = run.job;
        if !run.cancels.is_empty() {
            for tag in run.cancels {
                let operation = Some(operation.clone());
                self.effects.push_back(Effect::Cancelled { operation, tag });
            }
            return;
        }

        let report = Report {
            operation,
            call,
            outcome,
            started,
            ran: now - started,
            queued: started - queued_at,
        };
        if report.operation.interval_ms > 0 {
            self.report_recurring(now, report, run.abandoned.is_some());
        } else {
            self.effects.push_back(Effect::Report(report));
        }
    }

    /// The reason to report a run as timed out whatever its agent returned, if there is one.
    fn timeout_reason(&self, run: &Run) -> Option<String> {
        let Operation { action, resource, timeout_ms, .. } = &run.job.operation;

        if let Some(reason) = &run.abandoned {
            return Some(reason.clone());
        }
        if run.is_aborted {
            let reason = "the start was cancelled, because its definition was rolled back";
            return Some(reason.to_owned());
        }
        if run.timed_out {
            let mut reason =
                format!("{action} of {resource} did not complete within {timeout_ms} ms");
            let seconds = run.extension.as_secs();
            if seconds > 0 {
                reason += &format!(", and {seconds} s more for the overloaded host");
            }
            return Some(reason);
        }
        if matches!(action.as_str(), "stop" | "demote") && self.survivors.may_activate(resource) {
            let reason =
                "an earlier agent could not be terminated and may still activate the resource";
            return Some(reason.to_owned());
        }
        None
    }

    /// Updates what is known about the run's resource. Returns the outcome to report, in which a
    /// refused stop of an inactive resource has become a success.
    fn record_outcome(&mut self, run: &Run, outcome: Outcome) -> Outcome {
        let operation = &run.job.operation;
        let outcome = self.activity.ended(operation, outcome);
        self.survivors.note_result(operation, &outcome);

        // After a successful stop, the cluster starts the resource elsewhere.
        if operation.action == "stop" && outcome.status == Status::Done && outcome.code == code::OK
        {
            let agent_left = run.timed_out || self.survivors.may_activate(&operation.resource);
            assert!(
                !agent_left && !self.activity.may_be_active(&operation.resource),
                "{} would be reported as stopped although it may be active",
                operation.resource
            );
        }

        if let Some(with) = self.started.ended(operation, &outcome) {
            let resource = operation.resource.clone();
            self.effects.push_back(Effect::Keep { resource, with });
        }
        outcome
    }

    /// Schedules the next run of a recurring operation, and reports this one.
    fn report_recurring(&mut self, now: Instant, report: Report, is_abandoned: bool) {
        // The operation may have been cancelled or replaced during the run.
        let Some(recurring) = self.recurring.get_mut(&recurring_key(&report.operation)) else {
            return;
        };
        if recurring.call != report.call {
            return;
        }

        let result = (report.outcome.status, report.outcome.code);
        if recurring.tolerates(result, is_abandoned) {
            recurring.due = Some(now);
            self.effects.push_back(Effect::Tolerated(report));
            return;
        }

        recurring.due = Some(now + Duration::from_millis(report.operation.interval_ms));
        let previous = recurring.last.replace(result);
        let has_changed = previous.is_some_and(|previous| previous != result);
        recurring.schedule_recheck(now, has_changed);

        if previous == Some(result) {
            self.effects.push_back(Effect::Unchanged(report));
        } else {
            self.effects.push_back(Effect::Report(report));
        }
    }
}

/// Whether an action cancels the resource's recurring operations, because it changes their expected result.
pub fn ends_monitors(action: &str) -> bool {
    let moves = matches!(action, "stop" | "migrate_to" | "migrate_from");
    moves || matches!(action, "promote" | "demote" | "reload-agent" | "reload")
}

fn recurring_key(operation: &Operation) -> RecurringKey {
    (operation.resource.clone(), operation.action.clone(), operation.interval_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant(ms * 1_000_000)
    }

    fn op(resource: &str, action: &str, interval_ms: u64) -> Operation {
        Operation {
            resource: resource.into(),
            action: action.into(),
            interval_ms,
            timeout_ms: 1000,
            start_delay_ms: 0,
            agent: Agent { class: "ocf".into(), provider: None, name: "x".into() },
            params: vec![],
            tag: format!("{action}-{interval_ms}"),
        }
    }

    fn drain(executor: &mut Executor) -> Vec<Effect> {
        std::iter::from_fn(|| executor.poll_effect()).collect()
    }

    fn runs(effects: &[Effect]) -> Vec<(RunId, &str)> {
        let run = |e| match e {
            &Effect::Run { run, ref operation, .. } => Some((run, operation.action.as_str())),
            _ => None,
        };
        effects.iter().filter_map(run).collect()
    }

    #[test]
    fn one_call_at_a_time_for_a_resource() {
        let mut executor = Executor::new(BTreeMap::new());
        executor.handle(at(0), Input::Execute(op("a", "start", 0)));
        executor.handle(at(0), Input::Execute(op("a", "stop", 0)));
        executor.handle(at(0), Input::Execute(op("b", "start", 0)));
        let effects = drain(&mut executor);
        assert_eq!(runs(&effects), [(RunId(1), "start"), (RunId(2), "start")]);
        executor.handle(at(5), Input::Finished { run: RunId(1), outcome: Outcome::done(0) });
        let effects = drain(&mut executor);
        assert!(matches!(&effects[0], Effect::Report(r) if r.call == 1 && r.outcome.code == 0));
        assert_eq!(runs(&effects), [(RunId(3), "stop")]);
    }

    /// A mount that hangs in the kernel may succeed once its disk is back. The resource must not be
    /// started elsewhere by then, so its stop fails and the node is fenced.
    #[test]
    fn stop_fails_while_an_unkillable_start_is_running() {
        let mut executor = Executor::default();
        let stops = |executor: &mut Executor, now: u64, run: u64| {
            executor.handle(at(now), Input::Execute(op("a", "stop", 0)));
            executor
                .handle(at(now), Input::Finished { run: RunId(run), outcome: Outcome::done(0) });
            let ended = drain(executor).into_iter().find_map(|effect| match effect {
                Effect::Report(report) => Some(report.outcome.status),
                _ => None,
            });
            ended == Some(Status::Done)
        };
        executor.handle(at(0), Input::Execute(op("a", "start", 0)));
        executor.handle_timeout(at(1000));
        assert!(drain(&mut executor).contains(&Effect::Kill { run: RunId(1) }));
        executor.handle_timeout(at(6000));
        drain(&mut executor);
        assert!(!stops(&mut executor, 6001, 2));
        executor.handle(at(7000), Input::Finished { run: RunId(1), outcome: Outcome::done(0) });
        assert!(stops(&mut executor, 7001, 3));
    }

    /// A monitor survives SIGKILL, and a stop with a long timeout begins at 6 s.
    fn stopping_behind_a_survivor(provider: &str) -> Executor {
        let mut executor = Executor::default();
        executor.handle(at(0), Input::Execute(op("a", "monitor", 0)));
        executor.handle_timeout(at(1000));
        executor.handle_timeout(at(6000));
        assert!(failure(&mut executor).contains("its processes survived SIGKILL"));

        executor.handle(at(6000), long_stop(provider));
        executor
    }

    fn long_stop(provider: &str) -> Input {
        let mut stop = Operation { timeout_ms: 120_000, ..op("a", "stop", 0) };
        stop.agent.provider = Some(provider.to_owned());
        Input::Execute(stop)
    }

    #[test]
    fn another_agent_keeps_its_stop_timeout_behind_a_survivor() {
        assert_eq!(stopping_behind_a_survivor("heartbeat").poll_timeout(), Some(at(126_000)));
    }

    fn failure(executor: &mut Executor) -> String {
        let Some(Effect::Report(report)) = drain(executor).pop() else { panic!("no report") };
        assert_eq!(report.outcome.status, Status::TimedOut);
        report.outcome.reason
    }

    #[test]
    fn a_stop_does_not_wait_out_its_timeout_behind_an_unkillable_agent() {
        let mut executor = stopping_behind_a_survivor("systole");
        assert_eq!(executor.poll_timeout(), Some(at(11_000)));
        executor.handle_timeout(at(11_000));
        assert!(failure(&mut executor).contains("an earlier operation survived SIGKILL"));
    }

    #[test]
    fn a_stop_gets_its_whole_timeout_once_the_survivor_has_exited() {
        let mut executor = stopping_behind_a_survivor("systole");
        executor.handle(at(8000), Input::Finished { run: RunId(1), outcome: Outcome::done(1) });
        assert_eq!(executor.poll_timeout(), Some(at(126_000)));
    }

    #[test]
    fn a_surviving_monitor_is_forgotten_once_the_agent_works() {
        let mut executor = stopping_behind_a_survivor("systole");
        executor.handle(at(7000), Input::Finished { run: RunId(2), outcome: Outcome::done(0) });
        executor.handle(at(8000), long_stop("systole"));
        assert_eq!(executor.poll_timeout(), Some(at(128_000)));
    }

    fn held_up(seconds: u64) -> Input {
        Input::HeldUp { resource: "a".into(), time: Duration::from_secs(seconds) }
    }

    #[test]
    fn overload_extends_the_timeout_of_a_built_in_agent_up_to_its_allowance() {
        let mut executor = Executor::default();
        executor.handle(at(0), long_stop("systole"));
        executor.handle(at(7000), held_up(7));
        assert_eq!(executor.poll_timeout(), Some(at(127_000)));

        executor.handle(at(126_000), held_up(119));
        assert_eq!(executor.poll_timeout(), Some(at(240_000)));

        executor.handle_timeout(at(240_000));
        executor.handle(at(240_001), Input::Finished { run: RunId(1), outcome: Outcome::done(0) });
        assert!(failure(&mut executor).ends_with("and 120 s more for the overloaded host"));
    }

    #[test]
    fn overload_does_not_extend_the_timeout_of_another_agent() {
        let mut executor = Executor::default();
        executor.handle(at(0), long_stop("heartbeat"));
        executor.handle(at(7000), held_up(7));
        assert_eq!(executor.poll_timeout(), Some(at(120_000)));
    }

    #[test]
    fn overload_does_not_keep_a_cancelled_monitor_ahead_of_a_stop() {
        let mut executor = Executor::default();
        let mut monitor = op("a", "monitor", 5000);
        monitor.agent.provider = Some("systole".to_owned());
        executor.handle(at(0), Input::Execute(monitor));
        executor.handle(at(900), held_up(1));
        assert_eq!(executor.poll_timeout(), Some(at(2000)));

        executor.handle(at(1000), long_stop("systole"));
        executor.handle(at(1900), held_up(1));
        assert_eq!(executor.poll_timeout(), Some(at(2000)));
    }

    #[test]
    fn a_migration_that_has_not_begun_ends_when_its_target_is_lost() {
        let mut executor = Executor::default();
        executor.handle(at(0), Input::Execute(op("a", "monitor", 0)));
        let mut migration = op("a", "migrate_to", 0);
        migration.params.push((MIGRATE_TARGET.into(), "n2".into()));
        executor.handle(at(1), Input::Execute(migration.clone()));
        drain(&mut executor);
        executor.handle(at(2), Input::TargetLost { node: "n3".into() });
        assert!(drain(&mut executor).is_empty(), "it goes elsewhere");
        executor.handle(at(2), Input::TargetLost { node: "n2".into() });
        let effects = drain(&mut executor);
        let [Effect::Report(report)] = &effects[..] else { panic!("{effects:?}") };
        assert_eq!(
            (report.outcome.status, report.operation.tag.as_str()),
            (Status::Error, "migrate_to-0")
        );
        executor.handle(at(3), Input::Finished { run: RunId(1), outcome: Outcome::done(0) });
        assert!(runs(&drain(&mut executor)).is_empty());
        // An in-flight migration continues; its agent determines the outcome.
        executor.handle(at(4), Input::Execute(migration));
        executor.handle(at(5), Input::TargetLost { node: "n2".into() });
        assert_eq!(runs(&drain(&mut executor)), [(RunId(2), "migrate_to")]);
    }

    #[test]
    fn migration_cancels_monitors() {
        let mut executor = Executor::new(BTreeMap::new());
        executor.handle(at(0), Input::Execute(op("a", "monitor", 100)));
        executor.handle(at(5), Input::Finished { run: RunId(1), outcome: Outcome::done(0) });
        executor.handle(at(10), Input::Execute(op("a", "migrate_to", 0)));
        drain(&mut executor);
        executor.handle(at(500), Input::Finished { run: RunId(2), outcome: Outcome::done(0) });
        let effects = drain(&mut executor);
        assert!(runs(&effects).is_empty(), "{effects:?}");
        assert_eq!(executor.poll_timeout(), None);
    }

    #[test]
    fn a_recurring_operation_reports_changes_only() {
        let mut executor = Executor::new(BTreeMap::new());
        executor.handle(at(0), Input::Execute(op("a", "monitor", 100)));
        let mut reports = Vec::new();
        let mut now = 0;
        for code in [0, 0, 7, 7, 0] {
            let effects = drain(&mut executor);
            let run = runs(&effects)[0].0;
            executor.handle(at(now), Input::Finished { run, outcome: Outcome::done(code) });
            reports.extend(drain(&mut executor).into_iter().filter_map(|e| match e {
                Effect::Report(r) => Some(r.outcome.code),
                _ => None,
            }));
            assert_eq!(executor.poll_timeout(), Some(at(now + 100)));
            now += 100;
            executor.handle_timeout(at(now));
        }
        assert_eq!(reports, [0, 7, 0]);
    }

    #[test]
    fn delayed_monitor_does_not_block_the_queue() {
        let mut executor = Executor::new(BTreeMap::new());
        let delayed = Operation { start_delay_ms: 60_000, ..op("a", "monitor", 100) };
        executor.handle(at(0), Input::Execute(delayed));
        assert_eq!(executor.poll_timeout(), Some(at(60_000)));
        executor.handle(at(5), Input::Execute(op("a", "monitor", 50)));
        assert_eq!(runs(&drain(&mut executor)), [(RunId(1), "monitor")]);
        executor.handle(at(6), Input::Finished { run: RunId(1), outcome: Outcome::done(0) });
        executor.handle(at(7), Input::Execute(op("a", "promote", 0)));
        assert_eq!(runs(&drain(&mut executor)), [(RunId(2), "promote")]);
        // A stop does not overtake the delayed start that it undoes.
        let delayed = Operation { start_delay_ms: 60_000, ..op("b", "start", 0) };
        executor.handle(at(8), Input::Execute(delayed));
        executor.handle(at(9), Input::Execute(op("b", "stop", 0)));
        assert!(runs(&drain(&mut executor)).is_empty());
    }

    #[test]
    fn timed_out_run_is_killed_and_reported_once() {
        let mut executor = Executor::new(BTreeMap::new());
        executor.handle(at(0), Input::Execute(op("a", "start", 0)));
        drain(&mut executor);
        executor.handle_timeout(at(1000));
        assert_eq!(drain(&mut executor), [Effect::Kill { run: RunId(1) }]);
        executor.handle(at(1001), Input::Finished { run: RunId(1), outcome: Outcome::done(0) });
        let effects = drain(&mut executor);
        assert!(
            matches!(&effects[..], [Effect::Report(r)] if r.outcome.status == Status::TimedOut)
        );
        assert_eq!(executor.poll_timeout(), None);
    }

    #[test]
    fn unkillable_run_is_abandoned() {
        let mut executor = Executor::new(BTreeMap::new());
        executor.handle(at(0), Input::Execute(op("a", "stop", 0)));
        drain(&mut executor);
        executor.handle_timeout(at(1000));
        executor.handle_timeout(at(6000));
        let effects = drain(&mut executor);
        assert!(matches!(&effects[1], Effect::Report(r) if r.outcome.status == Status::TimedOut));
    }

    #[test]
    fn a_silent_remote_node_is_not_blamed_on_its_processes() {
        let mut executor = Executor::default().reconnected(BTreeMap::new(), 0);
        executor.handle(at(0), Input::Execute(op("a", "monitor", 0)));
        executor.handle_timeout(at(1000));
        executor.handle_timeout(at(6000));

        let reason = failure(&mut executor);
        assert!(reason.contains("the remote node does not answer"), "{reason}");
    }

    #[test]
    fn a_result_that_the_network_has_delayed_counts() {
        let mut executor = Executor::default().reconnected(BTreeMap::new(), 0);
        executor.allow_for_network(Duration::from_secs(7));
        executor.handle(at(0), Input::Execute(op("a", "monitor", 0)));
        drain(&mut executor);
        assert_eq!(executor.poll_timeout(), Some(at(8000)));

        executor.handle_timeout(at(7000));
        executor.handle(at(7000), Input::Finished { run: RunId(1), outcome: Outcome::done(0) });

        let effects = drain(&mut executor);
        assert!(
            matches!(&effects[..], [.., Effect::Report(r)] if r.outcome.status == Status::Done)
        );
    }

    #[test]
    fn an_agent_that_cannot_exist_is_never_called() {
        let mut executor = Executor::new(BTreeMap::new());
        for (action, code) in [("monitor", code::NOT_INSTALLED), ("stop", code::OK)] {
            let mut operation = op("far", action, 0);
            operation.agent.name = "../x".into();
            executor.handle(at(0), Input::Execute(operation));
            let effects = drain(&mut executor);
            let [Effect::Report(report)] = &effects[..] else { panic!("{effects:?}") };
            assert_eq!(report.outcome.code, code);
            assert!(report.outcome.reason.contains("is not a valid agent"), "{report:?}");
        }
    }

    #[test]
    fn a_refused_stop_is_reported_as_done_unless_the_resource_was_started() {
        for (before, reported) in [("monitor", code::OK), ("start", code::NOT_INSTALLED)] {
            let mut executor = Executor::new(BTreeMap::new());
            let end = |run, code| Input::Finished { run: RunId(run), outcome: Outcome::done(code) };
            executor.handle(at(0), Input::Execute(op("a", before, 0)));
            executor.handle(at(1), end(1, if before == "start" { 0 } else { 5 }));
            executor.handle(at(2), Input::Execute(op("a", "stop", 0)));
            drain(&mut executor);
            executor.handle(at(3), end(2, code::NOT_INSTALLED));
            let effects = drain(&mut executor);
            assert!(
                matches!(&effects[..], [Effect::Report(r)] if r.outcome.code == reported),
                "{before}: {effects:?}"
            );
        }
    }

    fn is_cancelled(effects: &[Effect]) -> bool {
        matches!(effects, [Effect::Report(r)] if r.outcome.status == Status::Cancelled)
    }

    #[test]
    fn monitor_cancelled_before_its_first_result_is_still_reported() {
        let forget = || Input::Forget { resource: "a".into() };
        let again = || Input::Execute(op("a", "monitor", 100));
        let stop = || Input::Execute(op("a", "stop", 0));
        for end in [forget, again, stop] {
            let mut executor = Executor::new(BTreeMap::new());
            executor.handle(at(0), Input::Execute(op("a", "monitor", 100)));
            drain(&mut executor);
            executor.handle(at(1), end());
            assert!(is_cancelled(&drain(&mut executor)));
            // The result of the current run is no longer needed.
            executor.handle(at(2), Input::Finished { run: RunId(1), outcome: Outcome::done(0) });
            let effects = drain(&mut executor);
            assert!(!effects.iter().any(|e| matches!(e, Effect::Report(_))), "{effects:?}");
        }
    }

    #[test]
    fn an_operation_can_be_cancelled_until_it_begins() {
        let mut executor = Executor::new(BTreeMap::new());
        let cancel = || Input::Cancel {
            resource: "a".into(),
            action: "start".into(),
            interval_ms: 0,
            tag: "t".into(),
        };
        let delayed = Operation { start_delay_ms: 5000, ..op("a", "start", 0) };
        executor.handle(at(0), Input::Execute(delayed));
        executor.handle(at(1), cancel());
        let effects = drain(&mut executor);
        let [Effect::Report(report), Effect::Cancelled { operation, .. }] = &effects[..] else {
            panic!("{effects:?}")
        };
        assert!(report.outcome.status == Status::Cancelled && operation.is_some());
        assert_eq!(executor.poll_timeout(), None);
        executor.handle(at(2), Input::Execute(op("a", "start", 0)));
        drain(&mut executor);
        executor.handle(at(3), cancel());
        let effects = drain(&mut executor);
        assert!(matches!(&effects[..], [Effect::Cancelled { operation: None, .. }]), "{effects:?}");
        executor.handle(at(4), Input::Finished { run: RunId(1), outcome: Outcome::done(0) });
        assert!(matches!(&drain(&mut executor)[..], [Effect::Report(_)]), "its result counts");
    }

    #[test]
    fn a_role_change_ends_monitors() {
        for action in ["promote", "demote", "migrate_from", "reload-agent"] {
            let mut executor = Executor::new(BTreeMap::new());
            executor.handle(at(0), Input::Execute(op("a", "monitor", 100)));
            executor.handle(at(1), Input::Finished { run: RunId(1), outcome: Outcome::done(8) });
            executor.handle(at(2), Input::Execute(op("a", action, 0)));
            drain(&mut executor);
            executor.handle_timeout(at(500));
            executor.handle(at(501), Input::Finished { run: RunId(2), outcome: Outcome::done(0) });
            assert_eq!(runs(&drain(&mut executor)), [], "{action}");
            assert_eq!(executor.poll_timeout(), None, "{action}");
        }
    }

    #[test]
    fn cancel_waits_for_the_current_run_and_stop_ends_monitors() {
        let mut executor = Executor::new(BTreeMap::new());
        executor.handle(at(0), Input::Execute(op("a", "monitor", 100)));
        drain(&mut executor);
        let cancel = |tag: &str| Input::Cancel {
            resource: "a".into(),
            action: "monitor".into(),
            interval_ms: 100,
            tag: tag.into(),
        };
        executor.handle(at(1), cancel("t"));
        assert!(is_cancelled(&drain(&mut executor)));
        executor.handle(at(2), Input::Finished { run: RunId(1), outcome: Outcome::done(0) });
        assert!(matches!(&drain(&mut executor)[..], [Effect::Cancelled { tag, .. }] if tag == "t"));
        executor.handle(at(3), Input::Execute(op("a", "monitor", 100)));
        executor.handle(at(3), Input::Finished { run: RunId(2), outcome: Outcome::done(0) });
        executor.handle(at(4), Input::Execute(op("a", "stop", 0)));
        executor.handle(at(5), Input::Finished { run: RunId(3), outcome: Outcome::done(0) });
        assert_eq!(executor.poll_timeout(), None);
    }
}
