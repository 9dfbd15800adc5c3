//! Backoff for actions that fail repeatedly.
//!
//! A failed action triggers a new plan immediately, which may contain the same action again, such as a stop
//! whose failure neither blocks the resource nor fences the node. Only that action is delayed. The rest of
//! the plan is executed, and plans made in the meantime do not shorten the backoff.

use std::collections::BTreeMap;
use std::time::Duration;

use crm_executor::Status;
use crm_graph::{Action, ActionKind};
use membership_base::Instant;

use crate::WireReport;
use crate::history::finding;

/// Backoff after the second consecutive failure; there is none after the first.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Failures further apart than this do not count as consecutive.
const IN_A_ROW: Duration = Duration::from_secs(180);

/// Number of consecutive failures from which the status names the action.
const REPORTED_FROM: u32 = 3;

/// Resource, operation, node.
type Key = (String, String, String);

#[derive(Clone, Copy, Debug)]
struct Failures {
    count: u32,
    last: Instant,
    not_before: Instant,
}

/// Actions whose last attempt failed, and when each may be retried.
#[derive(Clone, Debug, Default)]
pub(crate) struct Retries {
    failed: BTreeMap<Key, Failures>,
    timer: Option<Instant>,
}

impl Retries {
    /// Records a result. Returns a log message about the next attempt.
    pub(crate) fn ended(
        &mut self,
        now: Instant,
        report: &WireReport,
        good: bool,
    ) -> Option<String> {
        let (operation, node) = (&report.operation, &report.node);
        if operation.interval_ms > 0 || report.outcome.status == Status::Cancelled {
            return None;
        }
        let key = (operation.resource.clone(), operation.action.clone(), node.clone());
        if good {
            self.failed.remove(&key);
            return None;
        }
        self.failed.retain(|_, f| now - f.last < IN_A_ROW);
        let first = Failures { count: 0, last: now, not_before: now };
        let failures = self.failed.entry(key).or_insert(first);
        failures.count = failures.count.saturating_add(1);
        failures.last = now;
        let doublings = failures.count.checked_sub(2)?.min(20);
        let pause = (PAUSE_MIN * (1 << doublings)).min(PAUSE_MAX);
        failures.not_before = now + pause;

        // A probe with a repeatedly unexpected result also needs backoff. But a healthy resource can be
        // found running twice after a restart of the daemon, which is no reason for a warning.
        let is_finding = finding(report).is_some();
        if is_finding && failures.count < REPORTED_FROM {
            return None;
        }
        let what = if is_finding { "had an unexpected result" } else { "failed" };
        Some(format!(
            "{} of {} on {node} has {what} {} times in a row: backing off for {} ms before any retry",
            operation.action,
            operation.resource,
            failures.count,
            pause.as_millis()
        ))
    }

    /// Resets a node or a resource; with neither, resets everything.
    pub(crate) fn forget(&mut self, node: Option<&str>, resource: Option<&str>) {
        self.failed.retain(|(r, _, n), _| {
            node.is_some_and(|node| node != n) || resource.is_some_and(|resource| resource != r)
        });
    }

    /// Whether an action has to wait.
    pub(crate) fn holds(&self, now: Instant, action: &Action) -> bool {
        self.failures(action).is_some_and(|f| f.not_before > now)
    }

    /// The number of consecutive failures of an action, if it is high enough to report.
    pub(crate) fn keeps_failing(&self, action: &Action) -> Option<u32> {
        self.failures(action).map(|f| f.count).filter(|count| *count >= REPORTED_FROM)
    }

    fn failures(&self, action: &Action) -> Option<&Failures> {
        let once = || action.attribute("CRM_meta_interval").is_none_or(|interval| interval == "0");
        if action.kind != ActionKind::Resource || self.failed.is_empty() || !once() {
            return None;
        }
        let (resource, node) = (action.resource.as_ref()?, action.on_node.as_ref()?);
        self.failed.get(&(resource.id.to_string(), action.operation.to_string(), node.to_string()))
    }

    /// Whether any failed action is still in backoff.
    pub(crate) fn waits(&self, now: Instant) -> bool {
        self.failed.values().any(|f| f.not_before > now)
    }

    /// Marks the end of a step of the machine.
    pub(crate) fn tick(&mut self, now: Instant) {
        self.timer = self.failed.values().map(|f| f.not_before).filter(|at| *at > now).min();
    }

    /// When the next action may be retried.
    pub(crate) fn timer(&self) -> Option<Instant> {
        self.timer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crm_executor::{Agent, Operation, Outcome};

    fn ms(n: u64) -> Instant {
        Instant(n * 1_000_000)
    }

    fn report(resource: &str, interval_ms: u64) -> WireReport {
        WireReport {
            node: "a".into(),
            operation: Operation {
                resource: resource.into(),
                action: "stop".into(),
                interval_ms,
                timeout_ms: 0,
                start_delay_ms: 0,
                agent: Agent { class: "ocf".into(), provider: None, name: "x".into() },
                params: vec![],
                tag: String::new(),
            },
            call: 1,
            outcome: Outcome::done(1),
            started_s: 0,
            ran_ms: 0,
            queued_ms: 0,
        }
    }

    /// Fails each retry as soon as it is allowed, until `until_ms`; returns the number of attempts.
    fn tries(retries: &mut Retries, until_ms: u64) -> u32 {
        let (mut now, mut count) = (ms(0), 0);
        while now < ms(until_ms) {
            retries.ended(now, &report("r", 0), false);
            count += 1;
            retries.tick(now);
            now = retries.timer().unwrap_or(now + Duration::from_millis(20));
        }
        count
    }

    #[test]
    fn backoff_limits_the_retry_rate() {
        let mut retries = Retries::default();
        let minute = tries(&mut retries, 60_000);
        assert!((8..=12).contains(&minute), "{minute}");
        let mut retries = Retries::default();
        let hour = tries(&mut retries, 3_600_000);
        assert!(hour <= 75, "{hour}");
    }

    #[test]
    fn first_retry_is_immediate_and_success_resets_the_backoff() {
        let mut retries = Retries::default();
        assert_eq!(retries.ended(ms(0), &report("r", 0), false), None);
        assert!(!retries.waits(ms(0)));
        let said = retries.ended(ms(1), &report("r", 0), false).unwrap();
        assert!(said.contains("stop of r on a has failed 2 times"), "{said}");
        assert!(retries.waits(ms(100)) && !retries.waits(ms(101)));
        retries.ended(ms(2), &report("r", 0), true);
        assert!(!retries.waits(ms(3)));
    }

    #[test]
    fn unexpected_probe_result_backs_off_without_being_logged_as_a_failure() {
        let mut retries = Retries::default();
        let mut probe = report("r", 0);
        probe.operation.action = "monitor".into();
        probe.outcome = Outcome::done(0);
        retries.ended(ms(0), &probe, false);
        assert_eq!(retries.ended(ms(1), &probe, false), None);
        assert!(retries.waits(ms(2)));

        let said = retries.ended(ms(200), &probe, false).unwrap();
        assert!(said.contains("monitor of r on a has had an unexpected result 3 times"), "{said}");
    }

    #[test]
    fn monitors_and_old_failures_cause_no_backoff() {
        let mut retries = Retries::default();
        for n in 0..5 {
            assert_eq!(retries.ended(ms(n), &report("r", 10), false), None);
            assert_eq!(retries.ended(ms(n * 200_000), &report("r", 0), false), None);
        }
    }

    #[test]
    fn cleanup_resets_the_backoff() {
        for (node, resource) in [(None, Some("r")), (Some("a"), None), (None, None)] {
            let mut retries = Retries::default();
            for n in 0..5 {
                retries.ended(ms(n), &report("r", 0), false);
            }
            retries.forget(Some("b"), None);
            retries.forget(None, Some("s"));
            assert!(retries.waits(ms(6)));
            retries.forget(node, resource);
            assert!(!retries.waits(ms(6)), "{node:?} {resource:?}");
        }
    }
}
