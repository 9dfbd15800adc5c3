//! Repeats an operation whose agent could not be asked, because the host was short of processes, memory or
//! descriptors.
//!
//! The operation stays its resource's current run and keeps its deadline. So nothing overtakes it, and a shortage
//! that lasts is reported no later than a hung agent would be.

use std::time::Duration;

use membership_base::Instant;

use super::{Run, recurring_key};
use crate::{Attempt, Effect, Executor, Operation, Outcome, RunId, Status};

/// Adds little to an operation, and keeps the attempts of hundreds of resources from loading the host further.
const PAUSE: Duration = Duration::from_millis(500);

/// The wait between two attempts. No agent runs meanwhile.
#[derive(Clone, Debug)]
pub(super) struct Pause {
    pub(super) until: Instant,
    /// What to report if there is no further attempt.
    outcome: Outcome,
}

impl Run {
    /// Begins a pause if the outcome is worth another attempt, and returns whether it has.
    pub(super) fn pauses_after(&mut self, now: Instant, outcome: &Outcome) -> bool {
        let Status::CouldNotAsk(attempt) = outcome.status else { return false };
        let may_repeat = attempt == Attempt::NotBegun || is_idempotent(&self.job.operation);

        // An attempt just before the deadline could only time out, which would hide the reason.
        let until = now + PAUSE;
        if !may_repeat || self.timed_out || until + PAUSE > self.deadline {
            return false;
        }
        self.pause = Some(Pause { until, outcome: outcome.clone().settled() });
        true
    }
}

/// OCF requires that of these actions.
fn is_idempotent(operation: &Operation) -> bool {
    matches!(operation.action.as_str(), "start" | "stop" | "monitor" | "promote" | "demote")
}

impl Executor {
    /// Ends the pause of a resource's run if that is due, or if nobody waits for another attempt.
    pub(super) fn resume(&mut self, now: Instant, resource: &str) {
        let queue = self.resource_queues.get_mut(resource);
        let Some(run) = queue.and_then(|queue| queue.current.as_mut()) else { return };

        let operation = &run.job.operation;
        let recurring = self.recurring.get(&recurring_key(operation));
        let is_cancelled = operation.interval_ms > 0
            && recurring.is_none_or(|recurring| recurring.call != run.job.call);
        let is_over = is_cancelled || run.timed_out || now >= run.deadline;
        let Some(pause) = run.pause.take_if(|pause| is_over || pause.until <= now) else { return };
        if is_over {
            let id = run.id;
            return self.finished(now, id, pause.outcome);
        }

        self.runs += 1;
        run.id = RunId(self.runs);
        let operation = with_time_left(run.job.call(), run.deadline.since(now));
        self.effects.push_back(Effect::Run { run: run.id, operation, keep: run.keep.clone() });
    }
}

/// An agent plans by its timeout, for example when to kill a service that does not stop.
fn with_time_left(mut operation: Operation, left: Duration) -> Operation {
    let left_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
    operation.timeout_ms = operation.timeout_ms.min(left_ms);

    for (name, value) in &mut operation.params {
        if name == "CRM_meta_timeout" {
            *value = operation.timeout_ms.to_string();
        }
    }
    operation
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Agent, Input, Report, code};

    fn at(ms: u64) -> Instant {
        Instant(ms * 1_000_000)
    }

    fn operation(action: &str, interval_ms: u64) -> Operation {
        Operation {
            resource: "app".into(),
            action: action.into(),
            interval_ms,
            timeout_ms: 20_000,
            start_delay_ms: 0,
            agent: Agent { class: "ocf".into(), provider: Some("x".into()), name: "y".into() },
            params: vec![("CRM_meta_timeout".into(), "20000".into())],
            tag: String::new(),
        }
    }

    fn short(attempt: Attempt) -> Outcome {
        Outcome::broken(Status::CouldNotAsk(attempt), code::NOT_RUNNING, "cannot fork")
    }

    /// Executes an operation on a host that is short until `short_ms`. Returns its last attempt and its report.
    fn execute(operation: Operation, attempt: Attempt, short_ms: u64) -> (Operation, Report) {
        let mut executor = Executor::default();
        let mut now = at(0);
        let mut last = None;
        executor.handle(now, Input::Execute(operation));
        loop {
            match executor.poll_effect() {
                Some(Effect::Run { run, operation, .. }) => {
                    last = Some(operation);
                    let is_short = now < at(short_ms);
                    let outcome = if is_short { short(attempt) } else { Outcome::done(code::OK) };
                    executor.handle(now, Input::Finished { run, outcome });
                }
                Some(Effect::Report(report)) => return (last.unwrap(), report),
                Some(other) => assert!(matches!(other, Effect::Keep { .. }), "{other:?}"),
                None => {
                    now = executor.poll_timeout().unwrap();
                    executor.handle_timeout(now);
                }
            }
        }
    }

    #[test]
    fn a_short_shortage_fails_no_operation() {
        for attempt in [Attempt::NotBegun, Attempt::Disturbed] {
            for (action, interval_ms) in [("start", 0), ("stop", 0), ("monitor", 2000)] {
                let (last, report) = execute(operation(action, interval_ms), attempt, 4000);
                assert_eq!(report.outcome, Outcome::done(code::OK), "{action}");
                assert_eq!((last.timeout_ms, last.params[0].1.as_str()), (16_000, "16000"));
                assert_eq!(report.operation, operation(action, interval_ms));
            }
        }
    }

    #[test]
    fn a_lasting_shortage_is_reported_within_the_timeout() {
        for (attempt, status) in
            [(Attempt::NotBegun, Status::Error), (Attempt::Disturbed, Status::Done)]
        {
            let (_, report) = execute(operation("monitor", 0), attempt, 60_000);
            assert_eq!(report.outcome, Outcome { status, ..short(attempt) });
            assert_eq!(report.ran, Duration::from_millis(19_500));
        }
    }

    #[test]
    fn a_migration_that_has_begun_is_not_repeated() {
        let (_, report) = execute(operation("migrate_to", 0), Attempt::Disturbed, 4000);
        assert_eq!((report.outcome.code, report.ran), (code::NOT_RUNNING, Duration::ZERO));

        let (_, report) = execute(operation("migrate_to", 0), Attempt::NotBegun, 4000);
        assert_eq!(report.outcome.code, code::OK);
    }

    #[test]
    fn a_stop_does_not_wait_for_a_paused_monitor() {
        let mut executor = Executor::default();
        executor.handle(at(0), Input::Execute(operation("monitor", 2000)));
        let outcome = short(Attempt::NotBegun);
        executor.handle(at(1), Input::Finished { run: RunId(1), outcome });
        executor.handle(at(2), Input::Execute(operation("stop", 0)));

        let last = std::iter::from_fn(|| executor.poll_effect()).last();
        assert!(matches!(last, Some(Effect::Run { operation, .. }) if operation.action == "stop"));
    }
}
