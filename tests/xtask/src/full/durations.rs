//! The known durations, and the time that they predict for a run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::{Context, bail};

use super::groups::{SOURCE, Tests};
use super::plan::{Build, Job};
use super::record::Pass;
use super::slots::{self, Slots};
use crate::root;

pub(super) const FILE: &str = "tests/xtask/durations.txt";

/// The limit for the release run and for each shard.
const BUDGET_SECONDS: u32 = 2 * 60 * 60;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Known {
    pub(super) seconds: u32,
    pub(super) is_measured: bool,
}

pub(super) struct Durations {
    /// The comment at the beginning of the file.
    header: String,
    known: BTreeMap<String, Known>,
    slots: Slots,
}

/// The time of a run on two cores, in seconds, with nothing built before.
#[derive(Default)]
pub(super) struct Forecast {
    total: f64,
    /// The part of the total that no run has measured.
    estimated: f64,
}

impl Durations {
    pub(super) fn read() -> anyhow::Result<Durations> {
        let text = std::fs::read_to_string(root().join(FILE));
        Durations::parse(&text.with_context(|| format!("cannot read {FILE}"))?)
    }

    fn parse(text: &str) -> anyhow::Result<Durations> {
        let mut header = String::new();
        let mut known = BTreeMap::new();
        for line in text.lines().filter(|line| !line.is_empty()) {
            if line.starts_with('#') {
                header += &format!("{line}\n");
                continue;
            }

            let words = Vec::from_iter(line.split_whitespace());
            let [seconds, origin @ ("measured" | "estimated"), id] = words[..] else {
                bail!(
                    "{FILE}: '{line}' is not 'SECONDS measured NAME' or 'SECONDS estimated NAME'"
                );
            };
            let seconds = seconds.parse().with_context(|| format!("{FILE}: '{line}'"))?;
            known.insert(id.to_owned(), Known { seconds, is_measured: origin == "measured" });
        }
        Ok(Durations { header, known, slots: Slots::read()? })
    }

    pub(super) fn of(&self, job: &Job) -> anyhow::Result<Known> {
        let id = job.id();
        let Some(test) = &job.test else { return self.of_step(&id) };
        if let Some(known) = self.known.get(&id) {
            return Ok(*known);
        }

        let seconds = match self.known.get(test) {
            Some(in_usual_environment) => in_usual_environment.seconds,
            None => estimate_by_weight(self.slots.of(test)),
        };
        Ok(Known { seconds, is_measured: false })
    }

    fn of_step(&self, id: &str) -> anyhow::Result<Known> {
        self.known.get(id).copied().with_context(|| format!("add an estimate for '{id}' to {FILE}"))
    }

    pub(super) fn forecast(&self, jobs: &[&Job]) -> anyhow::Result<Forecast> {
        let mut forecast = Forecast::default();

        // That group runs first, and its duration includes the test build.
        let has_source = jobs.iter().any(|job| job.group.name == SOURCE);
        for build in Build::ALL {
            let is_included = build == Build::Test && has_source;
            if build.is_needed_by(jobs) && !is_included {
                forecast.add(self.of_step(build.id())?, slots::ALL);
            }
        }

        for job in jobs {
            let slots = job.test.as_ref().map_or(slots::ALL, |test| self.slots.of(test));
            forecast.add(self.of(job)?, slots);
        }
        Ok(forecast)
    }

    /// Takes over the durations of these results, and drops those of jobs that no longer exist.
    pub(super) fn refresh(&mut self, all_jobs: &[&Job], passes: &[Pass]) {
        let mut compiling = BTreeSet::from(Build::ALL.map(|build| build.id().to_owned()));
        let mut existing = compiling.clone();
        for job in all_jobs {
            existing.insert(job.id());
            if matches!(job.group.tests, Tests::Source | Tests::Compiling(_) | Tests::Components) {
                compiling.insert(job.id());
            }
        }

        for pass in passes {
            let seconds = pass.duration.as_secs_f64().ceil() as u32;
            // A shorter time may only mean that Cargo had less to do.
            let is_shorter = self.known.get(&pass.id).is_some_and(|known| seconds < known.seconds);
            if is_shorter && compiling.contains(&pass.id) {
                continue;
            }
            self.known.insert(pass.id.clone(), Known { seconds, is_measured: true });
        }
        self.known.retain(|id, _| existing.contains(id));
    }
}

/// The seconds of a test that has no line in the file. The gate's tests with one and with three slots take 15 and 29
/// seconds on average, and its test with DRBD 67. They were chosen for being quick, so others get two to three times that.
fn estimate_by_weight(slots: u32) -> u32 {
    match slots {
        ..3 => 30,
        3 => 60,
        _ => 180,
    }
}

impl Forecast {
    /// Tests run side by side, so each counts with its share of the slots.
    fn add(&mut self, duration: Known, slots: u32) {
        let seconds = f64::from(duration.seconds) * f64::from(slots) / f64::from(slots::ALL);
        self.total += seconds;
        if !duration.is_measured {
            self.estimated += seconds;
        }
    }

    pub(super) fn exceeds_budget(&self) -> bool {
        self.total > f64::from(BUDGET_SECONDS)
    }
}

impl fmt::Display for Forecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:3.0} min, {:3.0} of them estimated", self.total / 60.0, self.estimated / 60.0)
    }
}

impl fmt::Display for Known {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let origin = if self.is_measured { "measured" } else { "estimated" };
        write!(f, "{:5} {origin:9}", self.seconds)
    }
}

impl fmt::Display for Durations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.header)?;
        for (id, known) in &self.known {
            writeln!(f, "{known} {id}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::full::groups::{GROUPS, SHARDS};
    use crate::full::plan::Plan;

    const EXAMPLE: &str = "# A comment.

  300 estimated docs
  300 estimated mutants
  900 estimated release-build
  600 measured  test-build
   12 measured  vip::moves
";

    fn job(group: &str, test: Option<&str>) -> Job {
        let group = GROUPS.iter().find(|known| known.name == group).unwrap();
        Job { group, test: test.map(str::to_owned) }
    }

    #[test]
    fn the_release_run_fits_into_two_hours() {
        let plan = Plan::read().unwrap();
        let forecast = Durations::read().unwrap().forecast(&plan.release_run()).unwrap();
        assert!(!forecast.exceeds_budget(), "{forecast}: shorten tests/xtask/release-run.txt");
    }

    #[test]
    fn each_shard_fits_into_two_hours() {
        let plan = Plan::read().unwrap();
        let durations = Durations::read().unwrap();
        for shard in SHARDS {
            let forecast = durations.forecast(&plan.shard(shard)).unwrap();
            assert!(
                !forecast.exceeds_budget(),
                "{} takes {forecast}: move or divide a group in tests/xtask/src/full/groups.rs",
                shard.name
            );
        }
    }

    #[test]
    fn a_forecast_has_the_builds_and_each_tests_share_of_the_slots() {
        let jobs = [
            job("cluster", Some("vip::moves")),
            job("on-corosync", Some("vip::moves")),
            job("database", Some("database::is_new")),
            job("docs", None),
        ];
        let durations = Durations::parse(EXAMPLE).unwrap();
        let forecast = durations.forecast(&jobs.each_ref()).unwrap();

        assert_eq!(forecast.total, 600.0 + 900.0 + 2.0 + 2.0 + 30.0 + 300.0);
        assert_eq!(forecast.estimated, 900.0 + 2.0 + 30.0 + 300.0);
    }

    #[test]
    fn a_step_needs_a_line() {
        let error = Durations::parse(EXAMPLE).unwrap().of(&job("install", None)).unwrap_err();
        assert!(error.to_string().contains("add an estimate for 'install'"), "{error}");
    }

    #[test]
    fn a_run_replaces_durations_but_never_shortens_a_compilation() {
        let jobs = [job("docs", None), job("mutants", None), job("cluster", Some("vip::is_new"))];
        let passes = [
            ("docs", 5),
            ("mutants", 100),
            ("release-build", 1000),
            ("release-build", 1),
            ("vip::is_new", 7),
        ];
        let passes =
            passes.map(|(id, seconds)| Pass::now(id, "1111", Duration::from_secs(seconds)));

        let mut durations = Durations::parse(EXAMPLE).unwrap();
        durations.refresh(&jobs.each_ref(), &passes);
        let expected = "# A comment.

  300 estimated docs
  100 measured  mutants
 1000 measured  release-build
  600 measured  test-build
    7 measured  vip::is_new
";
        assert_eq!(durations.to_string(), expected);
    }
}
