//! Per-resource operation queues.

mod emergency_stop;
mod events;
mod retries;
mod survivors;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use membership_base::Instant;

use crate::activity::Activity;
use crate::started::{Started, StartedWith, finds};
use crate::{Effect, Input, Operation, Outcome, RecurringTable, Report, RunId, Status, code};

use emergency_stop::EmergencyStop;
use retries::Retries;
use survivors::Survivors;

pub use events::Suspect;

/// Grace period for a killed process group to exit before its run is abandoned.
const KILL_GRACE: Duration = Duration::from_secs(5);
/// The `migrate_to` parameter that names the target node.
const MIGRATE_TARGET: &str = "CRM_meta_migrate_target";

#[derive(Clone, Debug)]
pub(crate) struct Recurring {
    operation: Operation,
    call: u32,
    /// Time of the next run; `None` while queued or running.
    due: Option<Instant>,
    last: Option<(Status, i32)>,
    /// Whether the last run may have started too early to observe an event.
    again: bool,
    /// Rate limit: events do not trigger a run before this time.
    rests_until: Instant,
    retries: Retries,
}

#[derive(Clone, Debug)]
pub(crate) struct Job {
    operation: Operation,
    call: u32,
    queued_at: Instant,
    not_before: Instant,
    /// A probe whose parameters differ from the start parameters. Its result counts only if it finds the
    /// resource.
    tentative: bool,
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
    timed_out: bool,
    /// The deadline was brought forward by [`Input::AbortStart`].
    is_aborted: bool,
    /// Why the run is reported before its processes have exited.
    abandoned: Option<String>,
    /// Tags of cancellations that wait for the run to end.
    cancels: Vec<String>,
}

impl Run {
    /// Returns the id of the run to kill early, unless a kill was already requested.
    pub(crate) fn request_kill(&mut self, now: Instant) -> Option<RunId> {
        let begun = std::mem::replace(&mut self.timed_out, true);
        (!begun).then(|| {
            self.deadline = now + KILL_GRACE;
            self.id
        })
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ResourceQueue {
    pub(crate) waiting: VecDeque<Job>,
    pub(crate) current: Option<Run>,
}

impl ResourceQueue {
    /// The jobs eligible to run next. A delayed recurring operation does not block the jobs behind it.
    fn candidates(&self) -> impl Iterator<Item = &Job> {
        let once = self.waiting.iter().position(|job| job.operation.interval_ms == 0);
        self.waiting.iter().take(once.map_or(usize::MAX, |at| at + 1))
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
    pub(crate) calls: u32,
    runs: u64,
    survivors: Survivors,
    pub(crate) ending: Option<EmergencyStop>,
    /// See [`Executor::set_stop_timeouts`].
    stop_timeouts: BTreeMap<String, u64>,
    /// The agents run on a remote node. A run that does not end then says nothing about its processes.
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
            _ if self.ending.is_some() => {}
            Input::Execute(operation) => self.execute(now, operation),
            Input::Cancel { resource, action, interval_ms, tag } => {
                self.cancel(now, (resource, action, interval_ms), tag);
            }
            Input::Forget { resource } => self.end_recurring(now, |key| key.0 == resource),
            Input::Refresh { resource } => self.started.refresh(resource),
            Input::Expect(migration) => {
                if let Some(with) = self.started.expect(&migration) {
                    let (resource, with) = (migration.resource, Some(with));
                    self.effects.push_back(Effect::Keep { resource, with });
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
        let resource_queues = self.resource_queues.values().filter_map(|resource_queue| {
            match &resource_queue.current {
                Some(current) => Some(self.survivors.cutoff(current).unwrap_or(current.deadline)),
                None => resource_queue.candidates().map(|job| job.not_before).min(),
            }
        });
        resource_queues.chain(self.recurring.values().filter_map(|r| r.due)).min()
    }

    /// Whether this executor may have anything running: a started resource, an inbound migration or an agent.
    pub fn runs_anything(&self) -> bool {
        self.started.iter().next().is_some() || self.pending().next().is_some()
    }

    /// Like [`Executor::runs_anything`], but ignores agents that cannot make a resource active, such as probes.
    pub fn holds_resources(&self) -> bool {
        self.started.iter().next().is_some() || self.pending().any(Operation::may_activate)
    }

    /// Operations that were requested and not reported yet, except recurring ones after their first
    /// report.
    pub fn pending(&self) -> impl Iterator<Item = &Operation> {
        self.resource_queues
            .values()
            .flat_map(|resource_queue| {
                resource_queue.current.iter().map(|f| &f.job).chain(&resource_queue.waiting)
            })
            .map(|job| &job.operation)
            .filter(|op| {
                op.interval_ms == 0
                    || self.recurring.get(&recurring_key(op)).is_some_and(|r| r.last.is_none())
            })
    }

    fn execute(&mut self, now: Instant, operation: Operation) {
        self.calls += 1;
        let call = self.calls;
        // Monitors would find the resource gone, or in another role, and report a failure.
        if ends_monitors(&operation.action) {
            self.end_recurring(now, |key| key.0 == operation.resource);
        }
        if operation.interval_ms > 0 {
            let key = recurring_key(&operation);
            self.end_recurring(now, |known| *known == key);
            let recurring = Recurring {
                operation: operation.clone(),
                call,
                due: None,
                last: None,
                again: false,
                rests_until: now,
                retries: Retries::default(),
            };
            self.recurring.insert(key, recurring);
        }
        self.enqueue(now, operation, call);
    }

    /// Cancels recurring operations. One that has not reported yet is reported now, because its requester is
    /// still waiting.
    fn end_recurring(&mut self, now: Instant, ends: impl Fn(&(String, String, u64)) -> bool) {
        let ended: Vec<_> = self.recurring.extract_if(.., |key, _| ends(key)).collect();
        for (key, Recurring { operation, call, last, .. }) in ended {
            if let Some(resource_queue) = self.resource_queues.get_mut(&key.0) {
                resource_queue.waiting.retain(|job| recurring_key(&job.operation) != key);
            }
            let outcome = match last {
                Some((_, code)) => Outcome::broken(Status::Cancelled, code, ""),
                None => {
                    let reason = "cancelled before its first result";
                    Outcome::broken(Status::Cancelled, code::ERROR, reason)
                }
            };
            let (ran, queued) = (Duration::ZERO, Duration::ZERO);
            let report = Report { operation, call, outcome, started: now, ran, queued };
            let effect = if last.is_some() { Effect::Retired } else { Effect::Report };
            self.effects.push_back(effect(report));
        }
    }

    pub(crate) fn enqueue(&mut self, now: Instant, operation: Operation, call: u32) {
        let not_before = now + Duration::from_millis(operation.start_delay_ms);
        let resource_queue = self.resource_queues.entry(operation.resource.clone()).or_default();
        resource_queue.waiting.push_back(Job {
            operation,
            call,
            queued_at: now,
            not_before,
            tentative: false,
        });
    }

    fn cancel(&mut self, now: Instant, key: (String, String, u64), tag: String) {
        let mut known = self.recurring.get(&key).map(|r| r.operation.clone());
        self.end_recurring(now, |known| *known == key);
        if let Some(resource_queue) = self.resource_queues.get_mut(&key.0) {
            let ends = |job: &Job| recurring_key(&job.operation) == key;
            let (ended, kept) = resource_queue.waiting.drain(..).partition(ends);
            resource_queue.waiting = kept;
            if key.2 > 0
                && let Some(current) =
                    resource_queue.current.as_mut().filter(|current| ends(&current.job))
            {
                current.cancels.push(tag);
                return;
            }
            let ended: VecDeque<Job> = ended;
            for job in ended.into_iter().filter(|job| job.operation.interval_ms == 0) {
                known = Some(job.operation.clone());
                self.unbegun(now, job, Status::Cancelled, "cancelled before it started");
            }
        }
        self.effects.push_back(Effect::Cancelled { operation: known, tag });
    }

    fn extend_deadline(&mut self, resource: &str, time: Duration) {
        let queue = self.resource_queues.get_mut(resource);
        let Some(run) = queue.and_then(|queue| queue.current.as_mut()) else { return };
        let operation = &run.job.operation;

        // Nobody waits for the result of a cancelled monitor, and a stop may be queued behind it.
        let is_cancelled =
            operation.interval_ms > 0 && !self.recurring.contains_key(&recurring_key(operation));
        // After an emergency stop the peers fence this node, however busy it is.
        if run.timed_out || run.is_aborted || is_cancelled || self.ending.is_some() {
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

        // The start may yet succeed, and these reactions to a failure cost more than waiting does.
        let has_severe_reaction = operation.has_own_failure_policy();
        if operation.action == "start" && !run.timed_out && !has_severe_reaction {
            run.is_aborted = true;
            run.deadline = now;
        }
    }

    /// Reports an operation whose agent is not going to be called.
    fn unbegun(&mut self, now: Instant, job: Job, status: Status, reason: &str) {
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

    /// Queued migrations were requested while the target was present and expecting them. When the target
    /// returns, it may have rebooted and no longer expect them.
    fn end_migrations(&mut self, now: Instant, target: &str) {
        let goes_there = |operation: &Operation| {
            let to = operation.params.iter().find(|(name, _)| name == MIGRATE_TARGET);
            operation.action == "migrate_to" && to.is_some_and(|(_, node)| node == target)
        };
        let mut all: Vec<Job> = Vec::new();
        for resource_queue in self.resource_queues.values_mut() {
            let (ended, kept) =
                resource_queue.waiting.drain(..).partition(|j| goes_there(&j.operation));
            resource_queue.waiting = kept;
            all.extend::<VecDeque<Job>>(ended);
        }
        let reason = format!("{target} was lost before the migration to it began");
        all.into_iter().for_each(|job| self.unbegun(now, job, Status::Error, &reason));
    }

    pub(crate) fn advance(&mut self, now: Instant) {
        let due: Vec<_> = self
            .recurring
            .iter()
            .filter(|(_, r)| r.due.is_some_and(|due| due <= now))
            .map(|(key, _)| key.clone())
            .collect();
        for key in due {
            let recurring = self.recurring.get_mut(&key).expect("the key was just listed");
            recurring.due = None;
            let (mut operation, call) = (recurring.operation.clone(), recurring.call);
            operation.start_delay_ms = 0;
            self.enqueue(now, operation, call);
        }
        let names: Vec<String> = self.resource_queues.keys().cloned().collect();
        for name in names {
            self.expire(now, &name);
            self.launch(now, &name);
        }
        self.resource_queues.retain(|_, resource_queue| {
            resource_queue.current.is_some() || !resource_queue.waiting.is_empty()
        });
        if self.ending.is_some() && self.resource_queues.is_empty() {
            self.go_on_ending(now);
        }
    }

    /// Kills a run that has exceeded its timeout.
    fn expire(&mut self, now: Instant, name: &str) {
        let Some(current) = self
            .resource_queues
            .get_mut(name)
            .and_then(|resource_queue| resource_queue.current.as_mut())
        else {
            return;
        };
        let cutoff = self.survivors.cutoff(current);
        if cutoff.unwrap_or(current.deadline) > now {
            return;
        }

        if let Some(run) = current.request_kill(now) {
            self.effects.push_back(Effect::Kill { run });
            if cutoff.is_none() {
                return;
            }
        }

        let run = current.id;
        let operation = current.job.operation.clone();
        let what = match (cutoff, self.is_remote) {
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
        current.abandoned = Some(format!("{} of {name} {what}", operation.action));
        // Another attempt at a probe would hang too.
        current.job.tentative = false;

        self.finished(now, run, Outcome::done(code::ERROR));
        self.survivors.add(run, &operation);
    }

    fn launch(&mut self, now: Instant, name: &str) {
        let Some(resource_queue) = self.resource_queues.get_mut(name) else { return };
        if resource_queue.current.is_some() {
            return;
        }
        let next = resource_queue.candidates().position(|job| job.not_before <= now);
        let Some(mut job) = next.and_then(|at| resource_queue.waiting.remove(at)) else { return };
        self.runs += 1;
        let run = RunId(self.runs);
        job.tentative = self.started.is_tentative(&job.operation);
        let prepared =
            if job.tentative { Ok(None) } else { self.started.prepare(&mut job.operation) };
        let prepared = match job.operation.agent.flaw() {
            Some(flaw) => Err(Outcome::broken(Status::NotInstalled, code::NOT_INSTALLED, flaw)),
            None => prepared,
        };
        let operation = job.operation.clone();
        self.activity.begins(&operation);
        resource_queue.current = Some(Run {
            id: run,
            deadline: now + Duration::from_millis(operation.timeout_ms.max(1)) + self.network_delay,
            job,
            started: now,
            extension: Duration::ZERO,
            timed_out: false,
            is_aborted: false,
            abandoned: None,
            cancels: Vec::new(),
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

    fn finished(&mut self, now: Instant, run: RunId, outcome: Outcome) {
        self.survivors.exited(run);
        let Some(resource_queue) = self
            .resource_queues
            .values_mut()
            .find(|l| l.current.as_ref().is_some_and(|f| f.id == run))
        else {
            return;
        };
        let current = resource_queue.current.take().expect("the queue was found by its run");
        if current.job.tentative && (current.timed_out || !finds(&outcome)) {
            // The resource may still be running with its start parameters.
            return resource_queue.waiting.push_front(current.job);
        }
        let Job { operation, call, queued_at, .. } = current.job;
        let is_abandoned = current.abandoned.is_some();
        let outcome = if let Some(reason) = current.abandoned {
            Outcome::broken(Status::TimedOut, code::ERROR, reason)
        } else if current.is_aborted {
            let reason = "the start was cancelled, because its definition was rolled back";
            Outcome { output: outcome.output, ..Outcome::broken(Status::TimedOut, 1, reason) }
        } else if current.timed_out {
            let mut reason = format!(
                "{} of {} did not complete within {} ms",
                operation.action, operation.resource, operation.timeout_ms
            );
            if let seconds @ 1.. = current.extension.as_secs() {
                reason += &format!(", and {seconds} s more for the overloaded host");
            }
            Outcome { output: outcome.output, ..Outcome::broken(Status::TimedOut, 1, reason) }
        } else if matches!(operation.action.as_str(), "stop" | "demote")
            && self.survivors.may_activate(&operation.resource)
        {
            let reason =
                "an earlier agent could not be terminated and may still activate the resource";
            Outcome { output: outcome.output, ..Outcome::broken(Status::TimedOut, 1, reason) }
        } else {
            outcome
        };
        let outcome = self.activity.ended(&operation, outcome);
        self.survivors.note_result(&operation, &outcome);
        if operation.action == "stop" && (outcome.status, outcome.code) == (Status::Done, code::OK)
        {
            // On this result, the resource is started elsewhere.
            let agent_left = current.timed_out || self.survivors.may_activate(&operation.resource);
            assert!(
                !agent_left && !self.activity.may_be_active(&operation.resource),
                "{} would be reported as stopped although it may be active",
                operation.resource
            );
        }
        if let Some(with) = self.started.ended(&operation, &outcome) {
            let resource = operation.resource.clone();
            self.effects.push_back(Effect::Keep { resource, with });
        }
        if !current.cancels.is_empty() {
            for tag in current.cancels {
                let operation = Some(operation.clone());
                self.effects.push_back(Effect::Cancelled { operation, tag });
            }
            return;
        }
        let mut effect: fn(Report) -> Effect = Effect::Report;
        if operation.interval_ms > 0 {
            let key = recurring_key(&operation);
            let Some(recurring) = self.recurring.get_mut(&key).filter(|r| r.call == call) else {
                return; // replaced or ended by a stop meanwhile
            };

            let result = (outcome.status, outcome.code);
            if recurring.tolerates(result, is_abandoned) {
                recurring.due = Some(now);
                effect = Effect::Tolerated;
            } else {
                recurring.due = Some(now + Duration::from_millis(operation.interval_ms));
                let before = recurring.last.replace(result);
                let is_unchanged = before == Some(result);
                recurring.schedule_recheck(now, before.is_some() && !is_unchanged);
                if is_unchanged {
                    effect = Effect::Unchanged;
                }
            }
        }
        self.effects.push_back(effect(Report {
            operation,
            call,
            outcome,
            started: current.started,
            ran: now - current.started,
            queued: current.started - queued_at,
        }));
    }
}

/// Whether an action cancels the resource's recurring operations, because it changes their expected result.
pub fn ends_monitors(action: &str) -> bool {
    let moves = matches!(action, "stop" | "migrate_to" | "migrate_from");
    moves || matches!(action, "promote" | "demote" | "reload-agent" | "reload")
}

fn recurring_key(operation: &Operation) -> (String, String, u64) {
    (operation.resource.clone(), operation.action.clone(), operation.interval_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Agent;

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
