//! Divides the groups into jobs, and selects those of a run.

use anyhow::bail;

use super::groups::{CONFORMANCE, GROUPS, Group, OF_RELEASE_RUN, SHARDS, SOURCE, Shard, Tests};
use crate::selection;

/// The end-to-end tests that the release run adds to those of the gate and of the upgrade.
const RELEASE_TESTS: &str = "tests/xtask/release-run.txt";
/// Selects the tests of `cargo xtask test`, which are part of several groups.
const GATE: &str = "gate";

/// What passes or fails on its own, and has a line in the record.
pub(super) struct Job {
    pub(super) group: &'static Group,
    /// An end-to-end test. `None` for a group that is a single step.
    pub(super) test: Option<String>,
}

impl Job {
    /// Its name in the record and in the file of durations. A test keeps it when it moves to another group.
    pub(super) fn id(&self) -> String {
        match &self.test {
            None => self.group.name.to_owned(),
            Some(test) if self.group.has_own_environment() => format!("{}/{test}", self.group.name),
            Some(test) => test.clone(),
        }
    }
}

/// A compilation that jobs need. Cargo decides whether there is anything to do, so a resumed run repeats it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Build {
    Test,
    Release,
    PreviousRelease,
}

impl Build {
    pub(super) const ALL: [Build; 3] = [Build::Test, Build::Release, Build::PreviousRelease];

    pub(super) fn id(self) -> &'static str {
        match self {
            Build::Test => "test-build",
            Build::Release => "release-build",
            Build::PreviousRelease => "previous-build",
        }
    }

    pub(super) fn is_needed_by(self, jobs: &[&Job]) -> bool {
        let mut groups = jobs.iter().map(|job| job.group);
        match self {
            Build::Test => groups.any(|group| group.name != SOURCE),
            Build::Release => groups.any(Group::needs_programs),
            Build::PreviousRelease => groups.any(|group| matches!(group.tests, Tests::Upgrade)),
        }
    }
}

pub(super) struct Plan {
    /// In the order of the groups.
    jobs: Vec<Job>,
    gate_tests: Vec<String>,
    release_tests: Vec<String>,
}

impl Plan {
    pub(super) fn read() -> anyhow::Result<Plan> {
        let all_tests = selection::all_tests()?;
        let on_corosync = selection::for_corosync()?;

        let mut jobs = Vec::new();
        for group in GROUPS {
            let Some(tests) = group.select(&all_tests, &on_corosync) else {
                jobs.push(Job { group, test: None });
                continue;
            };
            jobs.extend(tests.into_iter().map(|test| Job { group, test: Some(test.clone()) }));
        }

        let gate_tests = selection::names_in(selection::LIST)?;
        let release_tests = selection::names_in(RELEASE_TESTS)?;
        Ok(Plan { jobs, gate_tests, release_tests })
    }

    pub(super) fn all(&self) -> Vec<&Job> {
        self.jobs.iter().collect()
    }

    pub(super) fn release_run(&self) -> Vec<&Job> {
        self.jobs.iter().filter(|job| self.is_in_release_run(job)).collect()
    }

    pub(super) fn shard(&self, shard: &Shard) -> Vec<&Job> {
        self.jobs.iter().filter(|job| self.is_in_shard(job, shard)).collect()
    }

    /// The jobs of these shards, groups and tests, each once. A group also has its tests of the release run.
    pub(super) fn select(&self, names: &[&str]) -> anyhow::Result<Vec<&Job>> {
        if names.is_empty() {
            return Ok(self.all());
        }

        let mut known = vec![GATE];
        known.extend(SHARDS.iter().map(|shard| shard.name));
        known.extend(GROUPS.iter().map(|group| group.name));
        for name in names {
            let is_test = self.jobs.iter().any(|job| job.id() == *name);
            if !is_test && !known.contains(name) {
                let known = known.join(", ");
                bail!(
                    "there is no test, shard or group '{name}'; the shards and groups are {known}"
                );
            }
        }

        let is_selected = |job: &&Job| names.iter().any(|name| self.is_in(job, name));
        Ok(self.jobs.iter().filter(is_selected).collect())
    }

    fn is_in(&self, job: &Job, name: &str) -> bool {
        if name == GATE {
            return self.is_in_gate(job);
        }
        match SHARDS.iter().find(|shard| shard.name == name) {
            Some(shard) => self.is_in_shard(job, shard),
            None => job.group.name == name || job.id() == name,
        }
    }

    fn is_in_gate(&self, job: &Job) -> bool {
        [SOURCE, CONFORMANCE].contains(&job.group.name) || self.gate_tests.contains(&job.id())
    }

    fn is_in_release_run(&self, job: &Job) -> bool {
        OF_RELEASE_RUN.contains(&job.group.name)
            || self.is_in_gate(job)
            || self.release_tests.contains(&job.id())
    }

    fn is_in_shard(&self, job: &Job, shard: &Shard) -> bool {
        shard.groups.contains(&job.group.name) && !self.is_in_release_run(job)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn ids(jobs: &[&Job]) -> Vec<String> {
        jobs.iter().map(|job| job.id()).collect()
    }

    #[test]
    fn the_release_run_and_the_shards_have_every_job_once() {
        let plan = Plan::read().unwrap();
        let mut planned = ids(&plan.release_run());
        for shard in SHARDS {
            planned.extend(ids(&plan.shard(shard)));
        }
        planned.sort();

        assert_eq!(planned, Vec::from_iter(BTreeSet::from_iter(ids(&plan.all()))));
    }

    #[test]
    fn every_end_to_end_test_is_in_a_group_and_no_group_is_empty() {
        let plan = Plan::read().unwrap();
        let planned = BTreeSet::from_iter(plan.jobs.iter().filter_map(|job| job.test.clone()));
        assert_eq!(Vec::from_iter(planned), selection::all_tests().unwrap());

        for group in GROUPS {
            assert!(!plan.select(&[group.name]).unwrap().is_empty(), "{}", group.name);
        }
    }

    #[test]
    fn the_release_run_has_every_listed_test() {
        let plan = Plan::read().unwrap();
        let planned = ids(&plan.release_run());
        for test in plan.gate_tests.iter().chain(&plan.release_tests) {
            assert!(planned.contains(test), "there is no test {test}: see {RELEASE_TESTS}");
        }
    }

    #[test]
    fn a_group_has_the_tests_that_its_shard_leaves_to_the_release_run() {
        let plan = Plan::read().unwrap();
        let of_gate = plan.gate_tests.iter().find(|test| test.starts_with("database::")).unwrap();
        let shard = SHARDS.iter().find(|shard| shard.groups.contains(&"database")).unwrap();

        assert!(!ids(&plan.select(&[shard.name]).unwrap()).contains(of_gate));
        assert!(ids(&plan.select(&["database"]).unwrap()).contains(of_gate));

        let overlapping = ids(&plan.select(&["gate", "database"]).unwrap());
        assert_eq!(overlapping.iter().filter(|id| *id == of_gate).count(), 1);
    }

    #[test]
    fn a_single_test_is_selected_by_its_name() {
        let plan = Plan::read().unwrap();
        let name = "readme::its_commands_work";
        assert_eq!(ids(&plan.select(&[name]).unwrap()), [name]);
    }

    #[test]
    fn an_unknown_name_is_refused() {
        let error = Plan::read().unwrap().select(&["mutant"]).err().unwrap().to_string();
        assert!(error.contains("group 'mutant'") && error.contains("mutants"), "{error}");
    }

    #[test]
    fn only_the_needed_builds_are_made() {
        let plan = Plan::read().unwrap();
        let builds = |name| {
            let jobs = plan.select(&[name]).unwrap();
            Vec::from_iter(Build::ALL.into_iter().filter(|build| build.is_needed_by(&jobs)))
        };
        assert_eq!(builds("mutants"), [Build::Test]);
        assert_eq!(builds("database"), [Build::Test, Build::Release]);
        assert_eq!(builds("upgrade"), Build::ALL);
    }
}
