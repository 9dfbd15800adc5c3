//! Text form of a run, and shrinking of failing runs.

use std::fmt;
use std::time::Duration;

use crate::world::{Fault, Planned, duration, narrate, run_with};
use crate::{Report, Scenario, draw};

/// The maximum number of runs while shrinking.
const TRIES_MAX: usize = 80;

/// A run with its faults. The text form has a line for each of `nodes COUNT`, `seed NUMBER` and `faults for
/// TIME`, and one `at TIME FAULT` for each fault; `#` begins a comment.
#[derive(Clone, Debug)]
pub struct Case {
    pub scenario: Scenario,
    /// The faults, in order.
    pub faults: Vec<Planned>,
}

impl Case {
    /// A scenario with the faults of its seed.
    pub fn of(scenario: &Scenario) -> Case {
        Case { scenario: scenario.clone(), faults: draw(scenario) }
    }

    pub fn run(&self) -> Report {
        run_with(&self.scenario, &self.faults)
    }

    /// Runs the case and prints the events.
    pub fn narrate(&self) -> Report {
        narrate(&self.scenario, &self.faults)
    }

    /// Parses a case.
    ///
    /// # Errors
    /// The invalid line.
    pub fn parse(text: &str) -> Result<Case, String> {
        let scenario = Scenario { nodes: 3, seed: 1, chaos_ms: 0, trace: false };
        let mut case = Case { scenario, faults: Vec::new() };
        let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
        for line in lines.filter(|line| !line.is_empty()) {
            case.read(line).ok_or_else(|| format!("this line means nothing: {line}"))?;
        }
        if !(1..=64).contains(&case.scenario.nodes) {
            return Err("a cluster has 1 to 64 nodes".to_owned());
        }
        Ok(case)
    }

    fn read(&mut self, line: &str) -> Option<()> {
        let (word, rest) = line.split_once(' ')?;
        match word {
            "nodes" => self.scenario.nodes = rest.parse().ok()?,
            "seed" => self.scenario.seed = rest.parse().ok()?,
            "faults" => self.scenario.chaos_ms = millis(duration(rest.strip_prefix("for ")?)?),
            "at" => {
                let (at, fault) = rest.split_once(' ')?;
                self.faults.push(Planned { at: duration(at)?, fault: Fault::parse(fault)? });
            }
            _ => return None,
        }
        Some(())
    }

    /// Searches for a smaller case that still fails: removes half of the faults, then smaller chunks, then
    /// single faults, and finally shortens the duration.
    #[must_use]
    pub fn shrink(self, fails: impl Fn(&Case) -> bool) -> Case {
        let mut best = self;
        let mut tries = 0;
        let mut fails = |case: &Case| {
            tries += 1;
            tries <= TRIES_MAX && fails(case)
        };
        let mut size = best.faults.len().div_ceil(2);
        while size > 0 {
            let mut at = 0;
            while at < best.faults.len() {
                let mut shorter = best.clone();
                shorter.faults.drain(at..(at + size).min(best.faults.len()));
                if fails(&shorter) { best = shorter } else { at += size }
            }
            size = if size == 1 { 0 } else { size.div_ceil(2) };
        }
        // Faults begin after 3 s.
        let last = best.faults.last().map_or(0, |planned| millis(planned.at).saturating_sub(3000));
        for end in [last + 1, last + 5000] {
            let mut shorter = best.clone();
            shorter.scenario.chaos_ms = end.min(best.scenario.chaos_ms);
            if fails(&shorter) {
                return shorter;
            }
        }
        best
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Scenario { nodes, seed, chaos_ms, .. } = self.scenario;
        writeln!(f, "nodes {nodes}\nseed {seed}\nfaults for {}s", chaos_ms as f64 / 1000.0)?;
        for Planned { at, fault } in &self.faults {
            writeln!(f, "at {}s {fault}", at.as_millis() as f64 / 1000.0)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_case_round_trips_through_text() {
        for seed in 1..300 {
            let nodes = 2 + (seed % 8) as u32;
            let case = Case::of(&Scenario { nodes, seed, chaos_ms: 40_000, trace: false });
            let read = Case::parse(&case.to_string()).expect("it can be read");
            assert_eq!(read.faults, case.faults);
            assert_eq!(read.to_string(), case.to_string());
        }
    }

    #[test]
    fn shrinking_keeps_only_the_relevant_faults() {
        let scenario = Scenario { nodes: 5, seed: 7, chaos_ms: 60_000, trace: false };
        let case = Case::of(&scenario);
        let (one, other) = (case.faults[2].clone(), case.faults[9].clone());
        let both = |c: &Case| c.faults.contains(&one) && c.faults.contains(&other);
        let short = case.shrink(both);
        assert_eq!(short.faults, [one, other]);
        assert!(short.scenario.chaos_ms < 60_000);
    }
}
