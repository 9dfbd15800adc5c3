//! Reports the steps of a failover as they occur.

use crm_api::EventKind;

use super::Observation;

/// Tracks which steps have occurred.
pub(super) struct Steps {
    off_ms: u64,
    lost: String,
    seen: Vec<Step>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Detected,
    Membership,
    Fenced,
    Started,
    Answers,
}

/// Number of steps in a complete failover.
const STEPS: usize = 5;

impl Steps {
    /// The host `lost` was switched off at `off_ms`.
    pub(super) fn new(off_ms: u64, lost: &str) -> Steps {
        Steps { off_ms, lost: lost.to_owned(), seen: Vec::new() }
    }

    /// Returns the output line for a step on its first occurrence.
    pub(super) fn note(&mut self, seen: &Observation) -> Option<String> {
        let (at_ms, step, text) = self.step(seen)?;
        if self.seen.contains(&step) {
            return None;
        }
        self.seen.push(step);
        Some(line(at_ms.saturating_sub(self.off_ms), &text))
    }

    fn step(&self, seen: &Observation) -> Option<(u64, Step, String)> {
        let event = match seen {
            Observation::Answer { at_ms, by } if *by != self.lost => {
                return Some((*at_ms, Step::Answers, format!("VIP answers again, from {by}")));
            }
            Observation::Answer { .. } => return None,
            Observation::Event(event) => event,
        };
        let (step, text) = match &event.kind {
            EventKind::Gathering { .. } => (Step::Detected, "loss detected"),
            EventKind::Membership { lost, .. } if lost.contains(&self.lost) => {
                (Step::Membership, "new membership formed")
            }
            EventKind::FencingEnded { target, error: None, .. } if *target == self.lost => {
                (Step::Fenced, "fence confirmed by the BMC (IPMI)")
            }
            EventKind::Operation { resource, action, code: 0, .. }
                if action == "start" && resource == "server" =>
            {
                (Step::Started, "resources started elsewhere")
            }
            _ => return None,
        };
        Some((event.at_ms, step, text.to_owned()))
    }

    pub(super) fn complete(&self) -> bool {
        self.seen.len() == STEPS
    }
}

/// Formats a time and an event.
pub(super) fn line(ms: u64, what: &str) -> String {
    format!("  {:>6.3} s  {what}", ms as f64 / 1000.0)
}
