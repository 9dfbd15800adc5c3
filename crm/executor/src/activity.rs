//! Tracks whether resources may be active on this node, which determines the result of a refused stop.
//!
//! An action counts as refused if the agent is missing, has an invalid name, or returns "not installed" (5)
//! or "wrong parameters" (2, 6), which OCF agents do before changing anything. A refused stop succeeds if
//! this executor has not begun a start since the resource was last known to be stopped, and no monitor has
//! found it running or been inconclusive. The resource cannot be running then, and a failed stop would get
//! the node fenced because of a typo. If the resource may be active (for example, its agent was removed while
//! it ran), the stop fails with a reason that explains this, because there is no other way to determine its
//! state.
//!
//! Resources that a previous daemon on this host started and did not stop may also be active.

use std::collections::BTreeMap;

use crate::{Operation, Outcome, Status, code};

/// Resources that may be active, with the prior state if a start is in progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct Activity(BTreeMap<String, State>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Known to be stopped before the start that is in progress or whose result is unknown.
    Starting,
    /// Started here, or found running.
    Active,
}

/// Whether the agent refused without trying.
fn is_refused(outcome: &Outcome) -> bool {
    let refusal = [code::ARGS, code::NOT_INSTALLED, code::NOT_CONFIGURED].contains(&outcome.code);
    match outcome.status {
        Status::NotInstalled => true,
        Status::Done => refusal,
        Status::Cancelled | Status::TimedOut | Status::Error | Status::CouldNotAsk(_) => false,
    }
}

impl Activity {
    /// `left_running` lists the resources that a previous daemon may have left running.
    pub(crate) fn new(left_running: impl Iterator<Item = String>) -> Activity {
        Activity(left_running.map(|resource| (resource, State::Active)).collect())
    }

    /// Records the start of an agent call.
    pub(crate) fn begins(&mut self, operation: &Operation) {
        if matches!(operation.action.as_str(), "start" | "migrate_from") {
            self.0.entry(operation.resource.clone()).or_insert(State::Starting);
        }
    }

    /// Updates the state after a call and returns the outcome to report.
    pub(crate) fn ended(&mut self, operation: &Operation, outcome: Outcome) -> Outcome {
        let resource = &operation.resource;
        let refused = is_refused(&outcome);
        let done = |wanted| outcome.status == Status::Done && outcome.code == wanted;
        match operation.action.as_str() {
            "start" | "migrate_from" if refused => {
                self.0.retain(|known, state| known != resource || *state == State::Active);
            }
            "start" | "migrate_from" | "promote" => _ = self.found(resource),
            "stop" if refused => return self.refused_stop(operation, outcome),
            "stop" if done(code::OK) => _ = self.0.remove(resource),
            "monitor" if done(code::NOT_RUNNING) => _ = self.0.remove(resource),
            "monitor" if !refused && outcome.status != Status::Cancelled => {
                _ = self.found(resource);
            }
            _ => {}
        }
        outcome
    }

    pub(crate) fn may_be_active(&self, resource: &str) -> bool {
        self.0.contains_key(resource)
    }

    fn found(&mut self, resource: &str) -> Option<State> {
        self.0.insert(resource.to_owned(), State::Active)
    }

    fn refused_stop(&self, operation: &Operation, outcome: Outcome) -> Outcome {
        let resource = &operation.resource;
        let why = match outcome.reason.as_str() {
            "" => format!("its agent returned {}", outcome.code),
            reason => reason.to_owned(),
        };
        if self.may_be_active(resource) {
            let reason = format!(
                "{resource} was started on this node and cannot be stopped now: {why}; \
                 fix the agent or its parameters"
            );
            return Outcome { reason, ..outcome };
        }
        let reason = format!("{resource} is not running on this node: {why}");
        Outcome { status: Status::Done, code: code::OK, reason, ..outcome }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Agent;

    fn op(action: &str) -> Operation {
        Operation {
            resource: "r".into(),
            action: action.into(),
            interval_ms: 0,
            timeout_ms: 1000,
            start_delay_ms: 0,
            agent: Agent { class: "ocf".into(), provider: Some("p".into()), name: "x".into() },
            params: vec![],
            tag: String::new(),
        }
    }

    fn missing() -> Outcome {
        Outcome::broken(Status::NotInstalled, code::NOT_INSTALLED, "the agent is not installed")
    }

    /// Runs these calls (action and agent outcome) and returns the reported outcome of the last one.
    fn last(calls: &[(&str, Outcome)]) -> Outcome {
        let mut activity = Activity::default();
        let mut reported = None;
        for (action, outcome) in calls {
            activity.begins(&op(action));
            reported = Some(activity.ended(&op(action), outcome.clone()));
        }
        reported.unwrap()
    }

    fn refusals() -> Vec<Outcome> {
        vec![missing(), Outcome::done(2), Outcome::done(5), Outcome::done(6)]
    }

    #[test]
    fn refused_stop_of_a_never_started_resource_succeeds_with_a_reason() {
        for refusal in refusals() {
            for before in [None, Some(Outcome::done(7)), Some(refusal.clone())] {
                let before = before.map(|outcome| ("monitor", outcome));
                let start = ("start", refusal.clone());
                for started in [None, Some(start)] {
                    let stop = ("stop", refusal.clone());
                    let calls: Vec<_> =
                        before.clone().into_iter().chain(started).chain([stop]).collect();
                    let reported = last(&calls);
                    assert_eq!((reported.status, reported.code), (Status::Done, code::OK));
                    assert!(reported.reason.starts_with("r is not running"), "{reported:?}");
                }
            }
        }
    }

    #[test]
    fn refused_stop_fails_if_the_agent_vanished_while_running() {
        let ways_to_run: [&[(&str, Outcome)]; 6] = [
            &[("start", Outcome::done(0))],
            &[("monitor", Outcome::done(0))],
            &[("monitor", Outcome::done(8))],
            &[("start", Outcome::broken(Status::TimedOut, 1, "late"))],
            &[("monitor", Outcome::done(1))],
            &[("migrate_from", Outcome::done(1))],
        ];
        for refusal in refusals() {
            for way in ways_to_run {
                // A refused monitor gives no information about the resource.
                let rest = [("monitor", refusal.clone()), ("start", refusal.clone())];
                let stop = ("stop", refusal.clone());
                let calls: Vec<_> = way.iter().cloned().chain(rest).chain([stop]).collect();
                let reported = last(&calls);
                assert_eq!((reported.status, reported.code), (refusal.status, refusal.code));
                assert!(reported.reason.contains("was started on this node"), "{reported:?}");
            }
        }
    }

    #[test]
    fn refused_stop_fails_if_an_earlier_daemon_started_the_resource() {
        let mut activity = Activity::new(["r".to_owned()].into_iter());
        assert_eq!(activity.ended(&op("stop"), missing()).status, Status::NotInstalled);
    }

    #[test]
    fn stop_or_not_running_result_clears_the_active_state() {
        for end in [("stop", Outcome::done(0)), ("monitor", Outcome::done(7))] {
            let calls = [("start", Outcome::done(0)), end, ("stop", Outcome::done(6))];
            assert_eq!(last(&calls).code, code::OK);
        }
    }

    #[test]
    fn other_stop_failures_are_reported_unchanged() {
        for outcome in [Outcome::done(1), Outcome::broken(Status::Error, 5, "signal 11")] {
            let reported = last(&[("monitor", Outcome::done(7)), ("stop", outcome.clone())]);
            assert_eq!(reported, outcome);
        }
    }
}
