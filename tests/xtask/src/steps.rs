//! The steps of a test run: each is timed, and all are listed at the end.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::ensure;

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Passed(Duration),
    Failed(String),
    Skipped(String),
}

/// The policy for steps that cannot run on this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Missing {
    /// Report them as skipped.
    Skip,
    /// Like `Skip`, and also skip steps that need root even when running as root.
    SkipRoot,
    Fail,
}

/// The steps so far.
pub(crate) struct Steps {
    begun: Instant,
    outcomes: Vec<(String, Outcome)>,
}

impl Steps {
    pub(crate) fn new() -> Steps {
        Steps { begun: Instant::now(), outcomes: Vec::new() }
    }

    /// Runs a step and returns whether it passed.
    pub(crate) fn run(&mut self, name: &str, step: impl FnOnce() -> anyhow::Result<()>) -> bool {
        println!("\n== {name}");
        let begun = Instant::now();
        let result = step();
        let passed = result.is_ok();
        let outcome = match result {
            Ok(()) => Outcome::Passed(begun.elapsed()),
            Err(error) => Outcome::Failed(format!("{error:#}")),
        };
        println!("== {name}: {outcome}");
        self.outcomes.push((name.to_owned(), outcome));
        passed
    }

    /// Runs a step with its prerequisite, unless there is a reason why this machine lacks that.
    pub(crate) fn run_with<T>(
        &mut self,
        name: &str,
        missing: Missing,
        prerequisite: Result<T, String>,
        step: impl FnOnce(T) -> anyhow::Result<()>,
    ) -> bool {
        match prerequisite {
            Ok(found) => self.run(name, || step(found)),
            Err(reason) if missing == Missing::Fail => self.run(name, || anyhow::bail!(reason)),
            Err(reason) => {
                self.skip(name, &reason);
                false
            }
        }
    }

    pub(crate) fn skip(&mut self, name: &str, reason: &str) {
        self.outcomes.push((name.to_owned(), Outcome::Skipped(reason.to_owned())));
    }

    /// Prints the summary. An error if a step failed.
    pub(crate) fn finish(self) -> anyhow::Result<()> {
        println!("\n== summary");
        for (name, outcome) in &self.outcomes {
            println!("{name:24}{outcome}");
        }
        let names = |is: fn(&Outcome) -> bool| -> Vec<&str> {
            let found = self.outcomes.iter().filter(|(_, outcome)| is(outcome));
            found.map(|(name, _)| name.as_str()).collect()
        };
        let failed = names(|outcome| matches!(outcome, Outcome::Failed(_)));
        let skipped = names(|outcome| matches!(outcome, Outcome::Skipped(_))).len();
        println!(
            "\nsteps: {} passed, {} failed, {skipped} skipped, in {} s",
            self.outcomes.len() - failed.len() - skipped,
            failed.len(),
            self.begun.elapsed().as_secs()
        );
        ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
        Ok(())
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Passed(time) => write!(f, "passed in {} s", time.as_secs()),
            Outcome::Failed(reason) => write!(f, "FAILED: {reason}"),
            Outcome::Skipped(reason) => write!(f, "SKIPPED: {reason}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_step_fails_the_run_and_a_skipped_one_does_not() {
        let mut steps = Steps::new();
        assert!(steps.run("first", || Ok(())));
        steps.skip("second", "needs root");
        assert!(steps.finish().is_ok());

        let mut steps = Steps::new();
        assert!(!steps.run("first", || anyhow::bail!("broken")));
        assert!(steps.run("second", || Ok(())));
        assert_eq!(steps.finish().unwrap_err().to_string(), "failed: first");
    }
}
