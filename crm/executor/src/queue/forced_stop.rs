//! Kills a service whose stop has timed out, so that its node need not be fenced.
//!
//! The stop is run once more, as a *forced stop*, and its result is reported in place of the first one. A forced
//! stop kills what belongs to the service, and succeeds only if it has confirmed that nothing is left.

use std::time::Duration;

use cib_model::container::{Engine, FORCED_STOP};
use membership_base::Instant;
use membership_base::mutant::{Mutant, mutant};

use super::{Executor, Job, KILL_GRACE, Run};
use crate::environment::NATIVE_PROVIDER;
use crate::{Operation, Outcome, Status, code};

/// Killed processes end within moments, unless they have much memory to free or a unit has `ExecStopPost` commands.
const FORCED_STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// The stop that a forced stop follows.
#[derive(Clone, Debug)]
pub(crate) struct TimedOutStop {
    started: Instant,
    reason: String,
}

impl Operation {
    /// Whether a timeout of this operation leads to a forced stop. Only services that can be shown to be gone have
    /// one, and only if the failure would get their node fenced: otherwise the operator has asked to decide.
    pub fn may_be_forced(&self) -> bool {
        let on_fail = self.params.iter().find(|(name, _)| name == "CRM_meta_on_fail");
        let would_fence =
            on_fail.is_none_or(|(_, value)| matches!(&**value, "fence" | "restart-container"));

        let name = self.agent.name.as_str();
        let can_be_killed = match self.agent.provider.as_deref() {
            Some(NATIVE_PROVIDER) => matches!(name, "container" | "process"),
            Some("heartbeat") => Engine::named(name).is_some(),
            _ => self.agent.may_be_unit(),
        };
        self.action == "stop" && would_fence && can_be_killed
    }

    pub fn is_forced_stop(&self) -> bool {
        self.params.iter().any(|(name, _)| name == FORCED_STOP)
    }

    /// The most by which a forced stop delays the result.
    pub(crate) fn forced_stop_time(&self) -> Duration {
        if !self.may_be_forced() {
            return Duration::ZERO;
        }
        KILL_GRACE + FORCED_STOP_TIMEOUT + self.allowance()
    }
}

impl Job {
    /// The operation as its agent gets it.
    pub(super) fn call(&self) -> Operation {
        let mut operation = self.operation.clone();
        if self.timed_out_stop.is_none() {
            return operation;
        }

        operation.timeout_ms = FORCED_STOP_TIMEOUT.as_secs() * 1000;
        let mut settings = vec![
            (FORCED_STOP, "true".to_owned()),
            ("CRM_meta_timeout", operation.timeout_ms.to_string()),
        ];
        // The stock agents for Docker and Podman have a parameter for this.
        if operation.agent.provider.as_deref() == Some("heartbeat") {
            settings.push(("force_kill", "true".to_owned()));
        }

        for (name, value) in settings {
            operation.params.retain(|(known, _)| known != name);
            operation.params.push((name.to_owned(), value));
        }
        operation
    }
}

impl Executor {
    /// Queues a forced stop if the run's outcome calls for one. Returns whether it has.
    pub(super) fn force_stop(&mut self, run: &Run, outcome: &Outcome) -> bool {
        let resource = &run.job.operation.resource;
        let is_due = outcome.status == Status::TimedOut
            && run.job.operation.may_be_forced()
            && run.job.timed_out_stop.is_none()
            // A remote node's own executor forces its stops.
            && !self.is_remote
            // An agent that has survived SIGKILL may still do anything.
            && run.abandoned.is_none()
            && !self.survivors.may_activate(resource);
        if !is_due || mutant(Mutant::NoForcedStop) {
            return false;
        }

        let stop = TimedOutStop { started: run.started, reason: outcome.reason.clone() };
        let job = Job { timed_out_stop: Some(stop), ..run.job.clone() };
        self.resource_queues.entry(resource.clone()).or_default().waiting.push_front(job);
        true
    }
}

impl TimedOutStop {
    pub(super) fn started(&self) -> Instant {
        self.started
    }

    /// The outcome of both runs. Unless the forced stop has succeeded, the stop has timed out.
    pub(super) fn outcome(&self, forced: &Outcome) -> Outcome {
        let timed_out = &self.reason;
        let obstacle = match (forced.status, forced.code) {
            (Status::Done, code::OK) => {
                let reason = format!("{timed_out}, so the service was killed");
                return Outcome::broken(Status::Done, code::OK, reason);
            }
            (Status::TimedOut, _) => "it has not ended although it was killed",
            _ if forced.reason.is_empty() => "it could not be killed",
            _ => &forced.reason,
        };
        Outcome::broken(Status::TimedOut, code::ERROR, format!("{timed_out}, and {obstacle}"))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::{Agent, Effect, Input, Report, RunId};

    fn stop(class: &str, provider: Option<&str>, name: &str) -> Operation {
        Operation {
            resource: "r".into(),
            action: "stop".into(),
            interval_ms: 0,
            timeout_ms: 1000,
            start_delay_ms: 0,
            agent: Agent {
                class: class.into(),
                provider: provider.map(Into::into),
                name: name.into(),
            },
            params: Vec::new(),
            tag: "1".into(),
        }
    }

    fn unit_stop() -> Operation {
        stop("systemd", None, "squid")
    }

    fn drain(executor: &mut Executor) -> Vec<Effect> {
        std::iter::from_fn(|| executor.poll_effect()).collect()
    }

    /// Lets a stop time out, and returns the effects of its agent's end.
    fn time_out(executor: &mut Executor, operation: Operation) -> Vec<Effect> {
        executor.handle(Instant(0), Input::Execute(operation));
        let [Effect::Run { run, .. }] = drain(executor)[..] else { panic!("one run") };

        let deadline = executor.poll_timeout().unwrap();
        executor.handle_timeout(deadline);
        assert_eq!(drain(executor), [Effect::Kill { run }]);

        executor.handle(deadline, Input::Finished { run, outcome: Outcome::done(code::ERROR) });
        drain(executor)
    }

    fn forced_run(executor: &mut Executor, operation: Operation) -> (RunId, Operation) {
        match &time_out(executor, operation)[..] {
            [Effect::Run { run, operation, .. }] => (*run, operation.clone()),
            effects => panic!("no forced stop: {effects:?}"),
        }
    }

    fn report_after(forced: Outcome) -> Report {
        let mut executor = Executor::new(BTreeMap::new());
        let (run, operation) = forced_run(&mut executor, unit_stop());
        assert!(operation.is_forced_stop());

        executor.handle(
            Instant(0) + Duration::from_millis(1500),
            Input::Finished { run, outcome: forced },
        );
        let [Effect::Report(report)] = &drain(&mut executor)[..] else { panic!("one report") };
        assert_eq!(report.operation, unit_stop());
        report.clone()
    }

    #[test]
    fn a_service_that_is_confirmed_gone_has_stopped() {
        let report = report_after(Outcome::done(code::OK));
        assert_eq!((report.outcome.status, report.outcome.code), (Status::Done, code::OK));
        assert!(report.outcome.reason.ends_with("1000 ms, so the service was killed"));
        assert_eq!(report.ran, Duration::from_millis(1500));
    }

    #[test]
    fn any_other_result_leaves_the_stop_failed() {
        for code in [code::ERROR, code::NOT_INSTALLED, code::NOT_RUNNING] {
            let report =
                report_after(Outcome::broken(Status::Done, code, "its work is not undone"));
            assert_eq!(report.outcome.status, Status::TimedOut);
            assert!(report.outcome.reason.ends_with("1000 ms, and its work is not undone"));
        }
    }

    #[test]
    fn a_forced_stop_is_not_repeated_and_ends_within_the_limit() {
        let mut executor = Executor::new(BTreeMap::new());
        let (run, _) = forced_run(&mut executor, unit_stop());
        let deadline = executor.poll_timeout().unwrap();
        assert!(deadline.as_millis() <= unit_stop().limit_ms());

        executor.handle_timeout(deadline);
        executor.handle(deadline, Input::Finished { run, outcome: Outcome::done(code::OK) });
        let [Effect::Kill { .. }, Effect::Report(report)] = &drain(&mut executor)[..] else {
            panic!("a kill and a report")
        };
        assert_eq!(report.outcome.status, Status::TimedOut);
    }

    #[test]
    fn a_stock_container_agent_is_told_to_kill() {
        let mut executor = Executor::new(BTreeMap::new());
        let (_, operation) = forced_run(&mut executor, stop("ocf", Some("heartbeat"), "docker"));
        assert!(operation.params.contains(&("force_kill".into(), "true".into())));
    }

    #[test]
    fn nothing_is_killed_unless_that_can_prevent_a_fence() {
        let params = vec![("CRM_meta_on_fail".into(), "block".into())];
        let blocking = Operation { params, ..unit_stop() };
        let local = || Executor::new(BTreeMap::new());

        for (mut executor, operation) in [
            (local(), blocking),
            (local(), stop("ocf", Some("heartbeat"), "Filesystem")),
            (local().reconnected(BTreeMap::new(), 0), unit_stop()),
        ] {
            let effects = time_out(&mut executor, operation);
            assert!(matches!(effects[..], [Effect::Report(_)]), "{effects:?}");
        }
    }
}
