//! Events that suggest a failure, such as a process exit or an address removal. An event only triggers an
//! immediate run of the affected monitors.

use std::net::IpAddr;
use std::time::Duration;

use membership_base::Instant;

use super::Recurring;
use crate::environment::NATIVE_PROVIDER;
use crate::{Executor, Operation};

/// Minimum interval between event-triggered runs of a monitor. Bounds the cost of a flapping network
/// interface.
const PAUSE: Duration = Duration::from_secs(2);
/// Grace period for a removed address. Tools remove and immediately re-add addresses.
const SETTLE: Duration = Duration::from_millis(100);
/// The address parameter of agents such as `IPaddr2` and `vip`.
const ADDRESS: &str = "ip";

/// The resources that an event may affect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Suspect {
    Resource(String),
    /// The built-in resources whose parameter `ip` is this address.
    Address(IpAddr),
    /// The other resources with this address, whose network still works. During an outage of the network their
    /// restart would fail and ban the node, whereas their regular monitor may never notice it.
    RestorableAddress(IpAddr),
    /// All built-in resources with an address, because events were missed.
    AnyAddress,
}

impl Suspect {
    fn includes(&self, operation: &Operation) -> bool {
        // Fence devices have this parameter too, with the address of another host.
        let is_local = operation.agent.class != "stonith";
        let given = operation.params.iter().filter(|(name, _)| is_local && name == ADDRESS);
        let mut addresses = given.filter_map(|(_, value)| value.trim().parse::<IpAddr>().ok());
        let is_built_in = operation.agent.provider.as_deref() == Some(NATIVE_PROVIDER);
        match self {
            Suspect::Resource(resource) => operation.resource == *resource,
            Suspect::Address(ip) => is_built_in && addresses.any(|address| address == *ip),
            Suspect::RestorableAddress(ip) => {
                !is_built_in && addresses.any(|address| address == *ip)
            }
            Suspect::AnyAddress => is_built_in && addresses.next().is_some(),
        }
    }
}

impl Executor {
    pub(super) fn check_now(&mut self, now: Instant, suspect: &Suspect) {
        let from = match suspect {
            Suspect::Resource(_) | Suspect::RestorableAddress(_) => now,
            Suspect::Address(_) | Suspect::AnyAddress => now + SETTLE,
        };
        let all = self.recurring.values_mut();
        for recurring in all.filter(|recurring| suspect.includes(&recurring.operation)) {
            recurring.needs_recheck = true;
            recurring.hurry(from);
        }
    }
}

impl Recurring {
    /// Brings the next run forward, unless one is queued or running.
    fn hurry(&mut self, from: Instant) {
        let soon = from.max(self.rate_limited_until);
        if self.due.is_some_and(|due| soon < due) {
            self.due = Some(soon);
            self.rate_limited_until = soon + PAUSE;
        }
    }

    /// Call after each run. If the run may have been too early to observe an event and found no change,
    /// schedules another one.
    pub(super) fn schedule_recheck(&mut self, now: Instant, has_changed: bool) {
        if std::mem::take(&mut self.needs_recheck) && !has_changed {
            self.hurry(now + SETTLE);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::{Agent, Effect, Input, Outcome, RunId, code};

    const INTERVAL_MS: u64 = 60_000;

    fn at(ms: u64) -> Instant {
        Instant(ms * 1_000_000)
    }

    fn lost(ip: &str) -> Input {
        Input::CheckNow(Suspect::Address(ip.parse().unwrap()))
    }

    /// Returns the resources whose agents are called.
    fn called(executor: &mut Executor) -> Vec<(RunId, String)> {
        let effects = std::iter::from_fn(|| executor.poll_effect());
        let run = |effect| match effect {
            Effect::Run { run, operation, .. } => Some((run, operation.resource)),
            _ => None,
        };
        effects.filter_map(run).collect()
    }

    /// Completes all agent calls due at `now` with "running" and returns their resources.
    fn all_is_well(executor: &mut Executor, now: Instant) -> Vec<String> {
        let called = called(executor);
        for (run, _) in &called {
            executor.handle(now, Input::Finished { run: *run, outcome: Outcome::done(code::OK) });
        }
        called.into_iter().map(|(_, resource)| resource).collect()
    }

    fn monitor(class: &str, resource: &str, parameter: &str, value: &str) -> Operation {
        Operation {
            resource: resource.into(),
            action: "monitor".into(),
            interval_ms: INTERVAL_MS,
            timeout_ms: 1000,
            start_delay_ms: 0,
            agent: Agent {
                class: class.into(),
                provider: Some(NATIVE_PROVIDER.into()),
                name: "x".into(),
            },
            params: vec![(parameter.into(), value.into())],
            tag: String::new(),
        }
    }

    /// An executor that has monitored resources with these parameters, for the first time at 0.
    fn monitoring(resources: &[(&str, &str, &str)]) -> Executor {
        let mut executor = Executor::new(BTreeMap::new());
        for (resource, parameter, value) in resources {
            let monitor = monitor("ocf", resource, parameter, value);
            executor.handle(at(0), Input::Execute(monitor));
        }
        assert_eq!(all_is_well(&mut executor, at(0)).len(), resources.len());
        executor
    }

    #[test]
    fn event_triggers_the_affected_monitors_immediately() {
        let address = |ip: &str| Suspect::Address(ip.parse().unwrap());
        for (suspect, after_ms, expected) in [
            (Suspect::Resource("web".into()), 0, &["web"][..]),
            (address("10.0.0.1"), 100, &["four"]),
            (address("fd00::1"), 100, &["six"]),
            (address("10.0.0.2"), 100, &[]),
            (Suspect::AnyAddress, 100, &["four", "other", "six"]),
        ] {
            let mut executor = monitoring(&[
                ("four", "ip", "10.0.0.1"),
                ("other", "ip", "10.0.0.10"),
                ("six", "ip", "fd00:0::1"),
                ("web", "listen", "10.0.0.1"),
            ]);
            executor.handle(at(10), Input::CheckNow(suspect));
            executor.handle_timeout(at(10 + after_ms));
            assert_eq!(all_is_well(&mut executor, at(10 + after_ms)), expected);
        }
    }

    #[test]
    fn address_events_ignore_fence_devices() {
        for (class, expected) in [("ocf", true), ("stonith", false)] {
            let monitor = monitor(class, "x", "ip", "10.0.0.1");
            assert_eq!(Suspect::AnyAddress.includes(&monitor), expected, "{class}");
        }
    }

    /// The effect of an event may be visible only after a delay, for example in a container runtime.
    #[test]
    fn unchanged_result_after_an_event_is_rechecked_once() {
        let mut executor = monitoring(&[("web", "image", "web:1")]);
        executor.handle(at(10), Input::CheckNow(Suspect::Resource("web".into())));
        assert_eq!(all_is_well(&mut executor, at(10)), ["web"]);
        assert_eq!(executor.poll_timeout(), Some(at(2010)));
        executor.handle_timeout(at(2010));
        assert_eq!(all_is_well(&mut executor, at(2010)), ["web"]);
        assert_eq!(executor.poll_timeout(), Some(at(2010 + INTERVAL_MS)));
    }

    #[test]
    fn event_triggered_monitors_are_rate_limited() {
        let mut executor = monitoring(&[("vip", "ip", "10.0.0.1")]);
        let mut runs = Vec::new();
        for ms in 1..=5000 {
            executor.handle(at(ms), lost("10.0.0.1"));
            runs.extend(all_is_well(&mut executor, at(ms)).iter().map(|_| ms));
        }
        assert_eq!(runs, [101, 2101, 4101]);
        assert_eq!(executor.poll_timeout(), Some(at(6101)), "the last event is not forgotten");
    }

    #[test]
    fn an_event_during_a_monitor_is_followed_by_another_one_unless_the_failure_is_found() {
        let now = INTERVAL_MS + 5;
        for (found, next) in [(code::OK, now + 100), (code::NOT_RUNNING, now + INTERVAL_MS)] {
            let mut executor = monitoring(&[("vip", "ip", "10.0.0.1")]);
            executor.handle_timeout(at(INTERVAL_MS));
            let [(run, _)] = called(&mut executor)[..] else { panic!("one monitor is due") };
            executor.handle(at(now), lost("10.0.0.1"));
            assert!(called(&mut executor).is_empty(), "one at a time");
            executor.handle(at(now), Input::Finished { run, outcome: Outcome::done(found) });
            assert_eq!(executor.poll_timeout(), Some(at(next)), "{found}");
        }
    }

    #[test]
    fn other_agents_are_only_hurried_if_their_address_can_be_restored() {
        let ip = "10.0.0.1".parse().unwrap();
        let mut monitor = monitor("ocf", "x", "ip", "10.0.0.1");
        monitor.agent.provider = Some("heartbeat".into());

        let suspects = [Suspect::Address(ip), Suspect::AnyAddress, Suspect::RestorableAddress(ip)];
        assert_eq!(suspects.map(|suspect| suspect.includes(&monitor)), [false, false, true]);
    }
}
