//! Recognizes resources that keep failing soon after they have started, and slows down those that fail at once.
//!
//! The scheduler decides the recovery as Pacemaker does. This machine only counts the failures in a row, on the node
//! that runs the operations, and delays a start that would most likely fail again.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cib_model::base_name;
use cib_model::crash_loop::{LOOP_FAILURES, STEADY_AFTER};
use crm_history::incident::{CRASH_LOOP, CRASH_LOOP_END, Failure, Operation};
use membership_base::Instant;

use crate::host_waits::Place;

/// A resource that fails within this time of its start has hardly served anyone.
const AT_ONCE: Duration = Duration::from_secs(3);
/// The delay of a start doubles between these limits. The last one is also the longest time for which a repaired
/// service stays down, and for which a command that stops or moves it waits.
const DELAY_MIN: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(15);
/// The incident log gets a loop's count whenever that has doubled, and at least this often. The count is then nearly
/// true even if the node fails.
const RECORD_EVERY: Duration = Duration::from_secs(1800);

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// A resource has failed so often that its streak is a loop.
    Begun(Place),
    /// The result of [`CrashLoops::loops`] has changed.
    Changed,
    /// An event for the incident log, which does not record the single operations of a loop.
    Record(Operation),
}

/// The failures of a resource since it last ran steadily.
struct Streak {
    failures: u64,
    /// How many of the latest failures came at once.
    immediate_failures: u32,
    last_failure: Operation,
    running_since: Option<Instant>,
    ends_at: Instant,
    /// The time and the count of the last [`Effect::Record`].
    recorded: Option<(Instant, u64)>,
}

impl Streak {
    fn is_loop(&self) -> bool {
        self.failures >= LOOP_FAILURES
    }

    /// A death shows only at the next monitor.
    fn prolong(&mut self, now: Instant) {
        self.ends_at = now + STEADY_AFTER + Duration::from_millis(self.last_failure.interval_ms);
    }

    fn is_record_due(&self, now: Instant) -> bool {
        match self.recorded {
            Some((at, count)) => self.failures >= 2 * count || now.since(at) >= RECORD_EVERY,
            None => true,
        }
    }

    fn event(&self, action: &str, failure: Option<Failure>, ran: Duration) -> Operation {
        Operation {
            action: action.to_owned(),
            interval_ms: self.failures,
            ran_ms: u64::try_from(ran.as_millis()).unwrap_or(u64::MAX),
            failure,
            ..self.last_failure.clone()
        }
    }
}

#[derive(Default)]
pub(crate) struct CrashLoops {
    streaks: BTreeMap<Place, Streak>,
    effects: VecDeque<Effect>,
}

impl CrashLoops {
    /// Takes the result of an operation on this node, or on a remote node that it is connected to.
    pub(crate) fn ended(&mut self, now: Instant, operation: &Operation) {
        let place = Place { node: operation.node.clone(), resource: operation.resource.clone() };
        let is_probe = operation.action == "monitor" && operation.interval_ms == 0;

        if operation.failure.is_some() {
            if matches!(&*operation.action, "start" | "promote" | "monitor") && !is_probe {
                self.failed(now, place, operation);
            }
            return;
        }

        let Some(streak) = self.streaks.get_mut(&place) else { return };
        match &*operation.action {
            "start" | "promote" => {
                streak.running_since = Some(now);
                streak.prolong(now);
            }
            "stop" => streak.running_since = None,
            _ => {}
        }
    }

    fn failed(&mut self, now: Instant, place: Place, operation: &Operation) {
        let streak = self.streaks.entry(place.clone()).or_insert_with(|| Streak {
            failures: 0,
            immediate_failures: 0,
            last_failure: operation.clone(),
            running_since: None,
            ends_at: now,
            recorded: None,
        });

        let is_immediate = match streak.running_since.take() {
            Some(since) => now.since(since) < AT_ONCE,
            None => Duration::from_millis(operation.ran_ms) < AT_ONCE,
        };
        streak.immediate_failures =
            if is_immediate { streak.immediate_failures.saturating_add(1) } else { 0 };
        streak.failures += 1;
        streak.last_failure = operation.clone();
        streak.prolong(now);
        if !streak.is_loop() {
            return;
        }

        if streak.failures == LOOP_FAILURES {
            self.effects.push_back(Effect::Begun(place));
        }
        if streak.is_record_due(now) {
            streak.recorded = Some((now, streak.failures));
            let event = streak.event(CRASH_LOOP, operation.failure.clone(), Duration::ZERO);
            self.effects.push_back(Effect::Record(event));
        }
        self.effects.push_back(Effect::Changed);
    }

    /// How long the next start of a resource waits.
    pub(crate) fn start_delay(&self, place: &Place) -> Duration {
        let in_a_row = self.streaks.get(place).map_or(0, |streak| streak.immediate_failures);
        match u64::from(in_a_row).checked_sub(LOOP_FAILURES) {
            Some(doublings) => (DELAY_MIN * (1 << doublings.min(8))).min(DELAY_MAX),
            None => Duration::ZERO,
        }
    }

    /// The resources that are in a loop, with the number of their failures.
    pub(crate) fn loops(&self) -> impl Iterator<Item = (&Place, u64)> {
        let looping = self.streaks.iter().filter(|(_, streak)| streak.is_loop());
        looping.map(|(place, streak)| (place, streak.failures))
    }

    /// Ends the streak of one resource on a node, or of all, because of a cleanup or a lost connection.
    pub(crate) fn forget(&mut self, now: Instant, node: &str, resource: Option<&str>) {
        let is_meant =
            |id: &str| resource.is_none_or(|meant| meant == id || meant == base_name(id));
        self.end_streaks(now, |place, _| place.node == node && is_meant(&place.resource));
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.end_streaks(now, |_, streak| streak.ends_at <= now);
    }

    fn end_streaks(&mut self, now: Instant, is_over: impl Fn(&Place, &Streak) -> bool) {
        for (_, streak) in self.streaks.extract_if(.., |place, streak| is_over(place, streak)) {
            if !streak.is_loop() {
                continue;
            }

            let running_for = match streak.running_since {
                Some(since) => now.since(since).max(Duration::from_millis(1)),
                None => Duration::ZERO,
            };
            self.effects.push_back(Effect::Record(streak.event(CRASH_LOOP_END, None, running_for)));
            self.effects.push_back(Effect::Changed);
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.streaks.values().map(|streak| streak.ends_at).min()
    }

    pub(crate) fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Bench {
        machine: CrashLoops,
        now: Instant,
    }

    fn place() -> Place {
        Place { node: "node1".to_owned(), resource: "shop".to_owned() }
    }

    impl Bench {
        fn end(&mut self, action: &str, has_failed: bool) {
            let operation = Operation {
                node: place().node,
                resource: place().resource,
                action: action.to_owned(),
                interval_ms: if action == "monitor" { 10_000 } else { 0 },
                failure: has_failed.then(Failure::default),
                ..Operation::default()
            };
            self.machine.ended(self.now, &operation);
        }

        fn pass(&mut self, time: Duration) {
            self.now = self.now + time;
            self.machine.handle_timeout(self.now);
        }

        /// Starts the resource, which crashes after some time. Returns the delay of that start in seconds.
        fn crash_after(&mut self, seconds: u64) -> u64 {
            let delay = self.machine.start_delay(&place());
            self.pass(delay);
            self.end("start", false);
            self.pass(Duration::from_secs(seconds));
            self.end("monitor", true);
            self.end("stop", false);
            delay.as_secs()
        }

        fn records(&mut self) -> Vec<Operation> {
            let mut records = Vec::new();
            while let Some(effect) = self.machine.poll_effect() {
                if let Effect::Record(event) = effect {
                    records.push(event);
                }
            }
            records
        }
    }

    #[test]
    fn only_starts_that_keep_failing_at_once_are_delayed() {
        let mut bench = Bench::default();
        let delays = [(); 11].map(|()| bench.crash_after(0));
        assert_eq!(delays, [0, 0, 0, 0, 0, 1, 2, 4, 8, 15, 15]);

        // It is still a loop, but the service is of some use between its failures.
        let delays = [(); 3].map(|()| bench.crash_after(10));
        assert_eq!(delays, [15, 0, 0]);
        assert_eq!(Vec::from_iter(bench.machine.loops()), [(&place(), 14)]);
    }

    #[test]
    fn failures_with_steady_runs_between_them_are_no_loop() {
        let mut bench = Bench::default();
        for _ in 0..20 {
            assert_eq!(bench.crash_after(71), 0);
        }
        assert_eq!(bench.machine.loops().count(), 0);
        assert_eq!(bench.records(), []);
    }

    #[test]
    fn a_night_of_failures_leaves_few_events_and_the_true_count() {
        let mut bench = Bench::default();
        for _ in 0..2000 {
            bench.crash_after(0);
        }
        bench.end("start", false);
        bench.pass(Duration::from_secs(70));

        let records = bench.records();
        assert!(records.len() < 30, "{}", records.len());
        let last = records.last().unwrap();
        assert_eq!((&*last.action, last.interval_ms, last.ran_ms), (CRASH_LOOP_END, 2000, 70_000));
        assert_eq!(bench.machine.poll_timeout(), None);
    }

    #[test]
    fn a_cleanup_ends_the_loop_and_the_delay() {
        let mut bench = Bench::default();
        for _ in 0..10 {
            bench.crash_after(0);
        }
        bench.machine.forget(bench.now, "node2", None);
        bench.machine.forget(bench.now, "node1", Some("other"));
        assert_eq!(bench.machine.loops().count(), 1);

        bench.machine.forget(bench.now, "node1", Some("shop"));

        assert_eq!(bench.machine.loops().count(), 0);
        assert_eq!(bench.crash_after(0), 0);
    }
}
