//! Retries the containers of applications with a backoff.
//!
//! A failed start bans its node, so the container moves or stays stopped. But it has often only missed a service that
//! it needs, so the failure is cleared after a pause. One that has exited is asked to stay: see [`Effect::Stay`].
//!
//! Invariants:
//! - nothing is cleared before the container has been stopped on that node;
//! - a failed stop stays, and so does a start that the agent has refused as "not configured": that is how it enforces
//!   a restart policy.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cib_model::container::APPLICATION;
use cib_model::crash_loop::STEADY_AFTER;
use crm_executor::environment::NATIVE_PROVIDER;
use crm_executor::{Operation, Outcome, Status, code};
use crm_procedures::restarts::Tally;
use membership_base::Instant;

use crate::host_waits::Place;

/// The pause doubles between these limits. The first one lets a deployment see the failure. The last one is half of
/// Docker's, because a container that has crashed also has to prove itself.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The limits while the container runs on another node. Constraints may bring it back, and so interrupt it.
const IDLE_PAUSE_MIN: Duration = Duration::from_secs(30);
const IDLE_PAUSE_MAX: Duration = Duration::from_secs(1800);
/// How soon a postponed retry is considered again.
const RECHECK_AFTER: Duration = Duration::from_secs(5);
/// How long failures are remembered without a successful start. This exceeds the usual start timeouts.
const MEMORY: Duration = Duration::from_secs(600);

/// A container that keeps exiting may try another node after so many failures, which take about three minutes, and
/// whenever their number has doubled. So a dependency that moves with it gets ever more time to start.
const MOVES_AFTER: u32 = 8;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Where the container should be restarted; `None` once it no longer awaits that.
    Stay(Option<NextTry>),
    /// Set or delete the node attribute.
    Publish(Option<Tally>),
    /// A pause has ended: call [`Restarts::decide`].
    Due,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextTry {
    /// It has exited by itself, which is no reason to take other services to another node.
    Here,
    /// The node may be at fault.
    ElsewhereIfPossible,
}

/// The state of the cluster at the end of a pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Situation {
    /// No cleanup is possible now.
    Unsettled,
    /// The container was cleaned up, changed or deleted.
    Cleared,
    RunsElsewhere,
    Down,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Stopping,
    Pausing {
        since: Instant,
        until: Instant,
    },
    /// The node is not banned.
    Remembering {
        until: Instant,
    },
}

struct Entry {
    tally: Tally,
    stays: Option<NextTry>,
    phase: Phase,
}

#[derive(Default)]
pub(crate) struct Restarts {
    entries: BTreeMap<Place, Entry>,
    effects: VecDeque<(Place, Effect)>,
}

/// Whether this is an operation of a service's container. Jobs have their own policy, and are not repeated.
pub(crate) fn is_of_service(operation: &Operation) -> bool {
    operation.agent.name == "container"
        && operation.agent.provider.as_deref() == Some(NATIVE_PROVIDER)
        && operation.params.iter().any(|(name, _)| name == APPLICATION)
        && !operation.has_own_failure_policy()
}

fn backoff(tally: Tally, min: Duration, max: Duration) -> Duration {
    min.saturating_mul(2_u32.saturating_pow(tally.failures.saturating_sub(1))).min(max)
}

impl Restarts {
    /// Takes the result of an operation. Returns whether it is a failed start that will be retried.
    pub(crate) fn ended(
        &mut self,
        now: Instant,
        place: Place,
        operation: &Operation,
        outcome: &Outcome,
    ) -> bool {
        let action = operation.action.as_str();
        if outcome.status == Status::Cancelled {
            return false;
        }
        if (outcome.status, outcome.code) == (Status::Done, code::OK) {
            self.succeeded(now, &place, action);
            return false;
        }

        match action {
            "stop" => self.end(&place),
            "start" if outcome.code == code::NOT_CONFIGURED => self.end(&place),
            "start" if is_of_service(operation) => {
                let failures = self.count(&place, 0, Phase::Stopping).failures;
                let may_move = failures >= MOVES_AFTER && failures.is_power_of_two();
                let next_try = if outcome.code == code::NOT_RUNNING && !may_move {
                    NextTry::Here
                } else {
                    NextTry::ElsewhereIfPossible
                };
                self.set_stays(&place, Some(next_try));
                return true;
            }
            "monitor" if operation.interval_ms > 0 && is_of_service(operation) => {
                self.count(&place, 1, Phase::Remembering { until: now + MEMORY });
            }
            _ => {}
        }
        false
    }

    fn succeeded(&mut self, now: Instant, place: &Place, action: &str) {
        let Some(entry) = self.entries.get_mut(place) else { return };
        match (action, entry.phase) {
            ("start", _) => {
                entry.phase = Phase::Remembering { until: now + STEADY_AFTER };
                self.set_stays(place, None);
            }
            ("stop", Phase::Stopping) => {
                let until = now + backoff(entry.tally, PAUSE_MIN, PAUSE_MAX);
                entry.phase = Phase::Pausing { since: now, until };
            }
            _ => {}
        }
    }

    fn count(&mut self, place: &Place, crashes: u32, phase: Phase) -> Tally {
        let new = Entry { tally: Tally::default(), stays: None, phase };
        let entry = self.entries.entry(place.clone()).or_insert(new);
        entry.phase = phase;
        entry.tally.failures = entry.tally.failures.saturating_add(1);
        entry.tally.crashes = entry.tally.crashes.saturating_add(crashes);

        self.effects.push_back((place.clone(), Effect::Publish(Some(entry.tally))));
        entry.tally
    }

    fn set_stays(&mut self, place: &Place, stays: Option<NextTry>) {
        if let Some(entry) = self.entries.get_mut(place).filter(|entry| entry.stays != stays) {
            entry.stays = stays;
            self.effects.push_back((place.clone(), Effect::Stay(stays)));
        }
    }

    /// Answers [`Effect::Due`]. Returns whether to clear the container's failures on that node.
    pub(crate) fn decide(&mut self, now: Instant, place: &Place, situation: Situation) -> bool {
        let Some(entry) = self.entries.get_mut(place) else { return false };
        let Phase::Pausing { since, .. } = entry.phase else { return false };

        let is_postponed = match situation {
            Situation::Unsettled => true,
            Situation::RunsElsewhere => {
                now.since(since) < backoff(entry.tally, IDLE_PAUSE_MIN, IDLE_PAUSE_MAX)
            }
            Situation::Cleared | Situation::Down => false,
        };
        if is_postponed {
            return false;
        }
        entry.phase = Phase::Remembering { until: now + MEMORY };
        situation != Situation::Cleared
    }

    /// Forgets a container, and clears nothing.
    pub(crate) fn end(&mut self, place: &Place) {
        self.set_stays(place, None);
        if self.entries.remove(place).is_some() {
            self.effects.push_back((place.clone(), Effect::Publish(None)));
        }
    }

    /// Leaves a remote node, with its attributes, to the next connection.
    pub(crate) fn abandon(&mut self, node: &str) {
        self.entries.retain(|place, _| place.node != node);
    }

    pub(crate) fn knows(&self, place: &Place) -> bool {
        self.entries.contains_key(place)
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        let mut forgotten = Vec::new();
        for (place, entry) in &mut self.entries {
            match &mut entry.phase {
                Phase::Pausing { until, .. } if *until <= now => {
                    *until = now + RECHECK_AFTER;
                    self.effects.push_back((place.clone(), Effect::Due));
                }
                Phase::Remembering { until } if *until <= now => forgotten.push(place.clone()),
                _ => {}
            }
        }
        for place in forgotten {
            self.end(&place);
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let deadline = |entry: &Entry| match entry.phase {
            Phase::Pausing { until, .. } | Phase::Remembering { until } => Some(until),
            Phase::Stopping => None,
        };
        self.entries.values().filter_map(deadline).min()
    }

    pub(crate) fn poll_effect(&mut self) -> Option<(Place, Effect)> {
        self.effects.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use crm_executor::Agent;

    use super::*;

    #[derive(Default)]
    struct Bench {
        machine: Restarts,
        now: Instant,
        published: Option<Tally>,
        stays: bool,
    }

    fn place() -> Place {
        Place { node: "node1".to_owned(), resource: "shop-web-podman-0".to_owned() }
    }

    impl Bench {
        fn end(&mut self, action: &str, code: i32) {
            let provider = Some(NATIVE_PROVIDER.to_owned());
            let operation = Operation {
                resource: place().resource,
                action: action.to_owned(),
                interval_ms: if action == "monitor" { 1000 } else { 0 },
                timeout_ms: 1000,
                start_delay_ms: 0,
                agent: Agent { class: "ocf".to_owned(), provider, name: "container".to_owned() },
                params: vec![(APPLICATION.to_owned(), "shop".to_owned())],
                tag: String::new(),
            };
            self.machine.ended(self.now, place(), &operation, &Outcome::done(code));
        }

        /// The seconds until the failure is cleared; `None` if it never is.
        fn run(&mut self, situation: Situation) -> Option<u64> {
            let began = self.now;
            loop {
                while let Some((place, effect)) = self.machine.poll_effect() {
                    match effect {
                        Effect::Publish(tally) => self.published = tally,
                        Effect::Stay(stays) => self.stays = stays == Some(NextTry::Here),
                        Effect::Due if self.machine.decide(self.now, &place, situation) => {
                            return Some(self.now.since(began).as_secs());
                        }
                        Effect::Due => {}
                    }
                }
                self.now = self.machine.poll_timeout()?;
                self.machine.handle_timeout(self.now);
            }
        }

        fn fail_start(&mut self, situation: Situation) -> Option<u64> {
            self.end("start", code::NOT_RUNNING);
            self.end("stop", code::OK);
            self.run(situation)
        }
    }

    #[test]
    fn the_pause_doubles_up_to_its_limit_and_a_stable_run_resets_it() {
        let mut bench = Bench::default();
        let pauses = [(); 6].map(|()| bench.fail_start(Situation::Down).unwrap());
        assert_eq!(pauses, [2, 4, 8, 16, 30, 30]);
        assert_eq!(bench.published, Some(Tally { failures: 6, crashes: 0 }));

        bench.end("start", code::OK);
        assert_eq!(bench.run(Situation::Down), None);
        assert_eq!(bench.published, None);
        assert_eq!(bench.fail_start(Situation::Down), Some(2));
    }

    #[test]
    fn a_container_that_exits_moves_ever_more_seldom() {
        let mut bench = Bench::default();
        let mut moves = Vec::new();
        for failure in 1..=40 {
            bench.fail_start(Situation::Down);
            moves.extend((!bench.stays).then_some(failure));
        }
        assert_eq!(moves, [8, 16, 32]);

        bench.end("start", code::ERROR);
        bench.run(Situation::Down);
        assert!(!bench.stays, "another failure may be the node's");
    }

    #[test]
    fn a_container_that_runs_elsewhere_is_seldom_disturbed() {
        let mut bench = Bench::default();
        let pauses = [(); 3].map(|()| bench.fail_start(Situation::RunsElsewhere).unwrap());
        assert_eq!(pauses, [32, 64, 123]);
    }

    #[test]
    fn failed_stops_refused_starts_and_crashes_are_not_cleared() {
        let cases = [
            [("start", code::ERROR), ("stop", code::ERROR)],
            [("start", code::NOT_CONFIGURED), ("stop", code::OK)],
            [("monitor", code::NOT_RUNNING), ("stop", code::OK)],
            [("start", code::ERROR), ("notify", code::OK)],
        ];
        for case in cases {
            let mut bench = Bench::default();
            for (action, code) in case {
                bench.end(action, code);
            }
            assert_eq!(bench.run(Situation::Down), None, "{case:?}");
        }
    }
}
