//! Histograms of the cluster's reaction times.
//!
//! They are updated from the cluster's history at each scrape. Only events since this process started are
//! counted, so counters start at zero.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use crm_history::{Absence, Outcome, Transition};
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

/// Number of counted events remembered for deduplication.
const COUNTED_MAX: usize = 4096;

#[derive(Debug)]
pub(crate) struct Timings {
    detection: Histogram,
    fence: Histogram,
    recovery: Histogram,
    transition: Histogram,
    counted: Mutex<TimingState>,
}

#[derive(Debug)]
struct TimingState {
    /// Events that began earlier are ignored.
    since_ms: u64,
    /// Counted events: start time, kind and name.
    events: BTreeSet<(u64, &'static str, String)>,
}

impl TimingState {
    fn is_new(&mut self, at_ms: u64, kind: &'static str, name: &str) -> bool {
        let new = at_ms > self.since_ms && self.events.insert((at_ms, kind, name.to_owned()));
        if self.events.len() > COUNTED_MAX
            && let Some((oldest_ms, ..)) = self.events.pop_first()
        {
            self.since_ms = oldest_ms;
        }
        new
    }
}

fn histogram() -> Histogram {
    Histogram::new([0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0])
}

impl Timings {
    /// Counts events that begin after `since_ms`, in milliseconds since the epoch.
    pub(crate) fn new(since_ms: u64) -> Timings {
        Timings {
            detection: histogram(),
            fence: histogram(),
            recovery: histogram(),
            transition: histogram(),
            counted: Mutex::new(TimingState { since_ms, events: BTreeSet::new() }),
        }
    }

    /// Adds new events.
    pub(crate) fn update(&self, absences: &[Absence], transitions: &[Transition]) {
        let mut counted = self.counted.lock().unwrap_or_else(PoisonError::into_inner);
        let mut add = |to: &Histogram, kind, name: &str, from_ms: u64, to_ms: u64| {
            if counted.is_new(from_ms, kind, name) {
                to.observe(to_ms.saturating_sub(from_ms) as f64 / 1000.0);
            }
        };
        for absence in absences.iter().filter(|absence| !absence.announced) {
            let (node, since_ms) = (&absence.node, absence.since_ms);
            let Some(given_up) = &absence.given_up else { continue };
            add(&self.detection, "detection", node, since_ms, given_up.at_ms);
            let Some(fenced_ms) = absence.fenced_ms else { continue };
            add(&self.fence, "fence", node, given_up.at_ms, fenced_ms);
            // The first transition that completed after the node was confirmed down.
            let complete = transitions.iter().filter(|t| t.outcome == Outcome::Complete);
            let ends = complete.map(|t| t.ended_ms).filter(|ended_ms| *ended_ms >= fenced_ms);
            if let Some(ended_ms) = ends.min() {
                add(&self.recovery, "recovery", node, since_ms, ended_ms);
            }
        }
        for transition in transitions.iter().filter(|transition| transition.planned > 0) {
            let Transition { id, at_ms, ended_ms, .. } = transition;
            add(&self.transition, "transition", id, *at_ms, *ended_ms);
        }
    }

    pub(crate) fn register(&self, to: &mut Registry) {
        for (name, help, histogram) in [
            (
                "systole_detection_seconds",
                "Time from the loss of a node until it was declared lost",
                &self.detection,
            ),
            (
                "systole_fence_seconds",
                "Time from declaring a node lost until its fencing was confirmed",
                &self.fence,
            ),
            (
                "systole_recovery_seconds",
                "Time from the loss of a node until recovery was complete",
                &self.recovery,
            ),
            (
                "systole_transition_seconds",
                "Duration of transitions that had actions",
                &self.transition,
            ),
        ] {
            to.register(name, help, histogram.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use crm_history::{DeclaredLost, Reason};
    use prometheus_client::encoding::text::encode;

    use super::*;

    #[test]
    fn each_loss_of_a_node_is_counted_once() {
        let timings = Timings::new(1000);
        let given_up =
            |at_ms| DeclaredLost { at_ms, by: "n1".to_owned(), reason: Reason::PowerOff };
        let absence = |since_ms, fenced_ms| Absence {
            node: "n3".to_owned(),
            since_ms,
            given_up: Some(given_up(since_ms + 50)),
            fenced_ms,
            ..Absence::default()
        };
        let transition = Transition {
            id: "4-abcd".to_owned(),
            at_ms: 2700,
            ended_ms: 4000,
            dc: "n1".to_owned(),
            reason: String::new(),
            configuration: String::new(),
            input: None,
            outcome: Outcome::Complete,
            why: None,
            planned: 3,
            left: 0,
            actions: Vec::new(),
            further: 0,
        };
        let counts = || {
            let (mut registry, mut text) = (Registry::default(), String::new());
            timings.register(&mut registry);
            encode(&mut text, &registry).unwrap();
            let value = |end: &str| {
                let name = format!("systole_{end} ");
                text.lines().find_map(|line| line.strip_prefix(&name)).unwrap().to_owned()
            };
            ["detection_seconds_count", "fence_seconds_count", "recovery_seconds_sum"].map(value)
        };
        timings.update(&[absence(900, Some(950)), absence(2000, None)], &[]);
        assert_eq!(counts(), ["1", "0", "0.0"]);
        for _ in 0..2 {
            timings.update(&[absence(2000, Some(3100))], std::slice::from_ref(&transition));
        }
        assert_eq!(counts(), ["1", "1", "2.0"]);
    }
}
