//! Emergency stop of all started resources on a node that its peers consider down.
//!
//! No DC is available to order the stops, so all begin at once. Stops that fail because of another resource
//! (such as a file system still in use by a database) are retried in a second and a third round.

use membership_base::Instant;

use crate::started::StartedWith;
use crate::{Effect, Executor, Operation};

const ROUNDS: u32 = 3;
/// The minimum timeout of a stop. Unordered stops may have to wait for each other.
const STOP_TIMEOUT_MS: u64 = 60_000;

/// Progress of the emergency stop.
#[derive(Clone, Debug)]
pub(crate) struct EmergencyStop {
    /// The current round of stops; `None` once the remaining resources were reported.
    round: Option<u32>,
    /// Added to the parameters of each stop.
    added: Vec<(String, String)>,
}

impl Executor {
    /// Sets the configured stop timeouts of the started resources, for an [`crate::Input::StopAll`] that follows.
    pub fn set_stop_timeouts(&mut self, timeout_ms: impl Fn(&str) -> u64) {
        let all = self.started.iter().map(|(id, _)| (id.to_owned(), timeout_ms(id)));
        self.stop_timeouts = all.collect();
    }

    /// Kills running agents and from then on executes only the stops of started resources.
    pub(crate) fn stop_all(&mut self, now: Instant, added: Vec<(String, String)>) {
        if self.emergency_stop.is_some() {
            return;
        }
        self.recurring.clear();
        for resource_queue in self.resource_queues.values_mut() {
            resource_queue.waiting.clear();
            if let Some(run) = resource_queue.current.as_mut().and_then(|run| run.request_kill(now))
            {
                self.effects.push_back(Effect::Kill { run });
            }
        }
        self.emergency_stop = Some(EmergencyStop { round: None, added });
        self.begin_round(now, 1);
    }

    /// At the end of a round, begins the next one or reports the remaining resources.
    pub(crate) fn continue_emergency_stop(&mut self, now: Instant) {
        let Some(round) = self.emergency_stop.as_ref().and_then(|ending| ending.round) else {
            return;
        };
        if !self.resource_queues.is_empty() {
            return;
        }
        if round < ROUNDS && self.started.here().next().is_some() {
            self.begin_round(now, round + 1);
            return self.advance(now);
        }
        if let Some(stop) = &mut self.emergency_stop {
            stop.round = None;
        }
        let left = self.started.here().map(str::to_owned).collect();
        self.effects.push_back(Effect::AllStopped { left });
    }

    fn begin_round(&mut self, now: Instant, round: u32) {
        let Some(ending) = &mut self.emergency_stop else { return };
        ending.round = Some(round);
        let stops = self.started.iter().map(|(resource, with)| {
            let configured = self.stop_timeouts.get(resource).copied().unwrap_or(0);
            stop(resource, with, &ending.added, configured.max(STOP_TIMEOUT_MS))
        });
        let stops: Vec<Operation> = stops.collect();
        for operation in stops {
            self.calls += 1;
            let call = self.calls;
            self.enqueue(now, operation, call);
        }
    }
}

fn stop(
    resource: &str,
    with: &StartedWith,
    added: &[(String, String)],
    timeout_ms: u64,
) -> Operation {
    let timeout = ("CRM_meta_timeout".to_owned(), timeout_ms.to_string());
    Operation {
        resource: resource.to_owned(),
        action: "stop".to_owned(),
        interval_ms: 0,
        timeout_ms,
        start_delay_ms: 0,
        agent: with.agent.clone(),
        params: with.params.iter().chain(added).cloned().chain([timeout]).collect(),
        tag: String::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::{Agent, Input, Outcome, RunId, code};

    fn op(resource: &str, action: &str) -> Operation {
        let agent = Agent { class: "ocf".into(), provider: None, name: "x".into() };
        let params = vec![("at".into(), resource.into())];
        let with = StartedWith { agent, params, inbound: false };
        Operation { action: action.into(), ..stop(resource, &with, &[], 1000) }
    }

    fn drain(executor: &mut Executor) -> Vec<Effect> {
        std::iter::from_fn(|| executor.poll_effect()).collect()
    }

    /// Returns the requested agent calls.
    fn calls(executor: &mut Executor) -> Vec<(RunId, String)> {
        let call = |effect| match effect {
            Effect::Run { run, operation, .. } => {
                Some((run, format!("{} {}", operation.action, operation.resource)))
            }
            _ => None,
        };
        drain(executor).into_iter().filter_map(call).collect()
    }

    fn finish(executor: &mut Executor, run: RunId, code: i32) {
        executor.handle(Instant(1), Input::Finished { run, outcome: Outcome::done(code) });
    }

    fn stop_all() -> Input {
        Input::StopAll { added: vec![("CRM_meta_on_node".into(), "n1".into())] }
    }

    /// Creates an executor that has started these resources.
    fn running(resources: &[&str]) -> Executor {
        let mut executor = Executor::new(BTreeMap::new());
        for resource in resources {
            executor.handle(Instant(0), Input::Execute(op(resource, "start")));
            let [(run, _)] = calls(&mut executor)[..] else { panic!("one start begins") };
            finish(&mut executor, run, code::OK);
        }
        drain(&mut executor);
        executor
    }

    #[test]
    fn stops_all_started_resources_and_retries_failures() {
        let mut executor = running(&["db", "fs"]);
        executor.handle(Instant(1), stop_all());
        let [(db, first), (fs, second)] = &calls(&mut executor)[..] else { panic!("two stops") };
        assert_eq!((first.as_str(), second.as_str()), ("stop db", "stop fs"));
        finish(&mut executor, *fs, code::ERROR);
        assert!(calls(&mut executor).is_empty(), "the round is not over");
        finish(&mut executor, *db, code::OK);
        let [(fs, again)] = &calls(&mut executor)[..] else { panic!("one stop") };
        assert_eq!(again, "stop fs");
        finish(&mut executor, *fs, code::OK);
        assert!(drain(&mut executor).contains(&Effect::AllStopped { left: Vec::new() }));
    }

    #[test]
    fn unstoppable_resources_are_reported_after_three_rounds() {
        let mut executor = running(&["db"]);
        executor.handle(Instant(1), stop_all());
        for _ in 0..ROUNDS {
            let [(run, _)] = calls(&mut executor)[..] else { panic!("one stop") };
            finish(&mut executor, run, code::ERROR);
        }
        assert!(drain(&mut executor).contains(&Effect::AllStopped { left: vec!["db".into()] }));
    }

    #[test]
    fn in_flight_runs_are_killed_and_no_others_start() {
        let mut executor = running(&["db"]);
        executor.handle(Instant(0), Input::Execute(op("db", "monitor")));
        executor.handle(Instant(0), Input::Execute(op("db", "demote")));
        executor.handle(Instant(0), Input::Execute(op("web", "start")));
        let [(monitor, _), (start, _)] = calls(&mut executor)[..] else { panic!("two runs") };
        executor.handle(Instant(1), stop_all());
        executor.handle(Instant(1), Input::Execute(op("vip", "start")));
        let killed = [Effect::Kill { run: monitor }, Effect::Kill { run: start }];
        assert_eq!(drain(&mut executor), killed);
        finish(&mut executor, monitor, code::OK);
        finish(&mut executor, start, code::OK);
        let stops: Vec<_> = calls(&mut executor).into_iter().map(|(_, call)| call).collect();
        assert_eq!(stops, ["stop db", "stop web"]);
    }

    #[test]
    fn completes_immediately_without_started_resources() {
        let mut executor = running(&[]);
        executor.handle(Instant(1), stop_all());
        executor.handle(Instant(1), stop_all());
        assert_eq!(drain(&mut executor), [Effect::AllStopped { left: Vec::new() }]);
    }

    #[test]
    fn a_slow_stop_gets_its_configured_timeout() {
        let mut executor = running(&["db"]);
        executor.set_stop_timeouts(|_| 600_000);
        executor.handle(Instant(0), stop_all());

        let [Effect::Run { operation, .. }] = &drain(&mut executor)[..] else { panic!("one stop") };
        assert!(operation.params.contains(&("CRM_meta_timeout".into(), "600000".into())));
        assert_eq!(executor.poll_timeout().map(Instant::as_millis), Some(600_000));
    }
}
