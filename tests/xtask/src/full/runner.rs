//! Runs jobs, and records each as soon as it has ended.
//!
//! A result names a commit only if the tree was that commit at the beginning of the run, and at every result since.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};

use super::groups::{GROUPS, Group, SOURCE, Tests};
use super::plan::{Build, Job};
use super::record::{Pass, Record};
use super::{checks, commit};
use crate::nextest::End;
use crate::steps::{Missing, Steps};
use crate::{RELEASE, built, root};
use crate::{conformance, debian, gate, nextest, package, packages, previous, selection};

pub(super) struct Runner<'a> {
    record: &'a Record,
    /// The build profile of the programs under test.
    profile: &'static str,
    missing: Missing,
    repository: PathBuf,
    /// The tree at the beginning of the run.
    commit: String,
    /// Stays set if the change is undone, because a build may have seen it.
    has_tree_changed: Cell<bool>,
    stops_on_change: bool,
}

impl<'a> Runner<'a> {
    pub(super) fn new(record: &'a Record, profile: &'static str, missing: Missing) -> Runner<'a> {
        Runner {
            record,
            profile,
            missing,
            repository: root(),
            commit: commit::current(&root()),
            has_tree_changed: Cell::new(false),
            stops_on_change: false,
        }
    }

    /// Begins no further step once the tree has changed.
    pub(super) fn only_on_one_commit(self) -> Runner<'a> {
        Runner { stops_on_change: true, ..self }
    }

    pub(super) fn run(&self, jobs: &[&Job]) -> anyhow::Result<()> {
        // Otherwise a job that fails now would keep its earlier result.
        self.record.forget(&jobs.iter().map(|job| job.id()).collect())?;

        // This comes before the builds, so that a trivial mistake shows early.
        let mut steps = Steps::new();
        if jobs.iter().any(|job| job.group.name == SOURCE) {
            steps.run(SOURCE, || self.step(SOURCE, gate::check_source));
        }

        if self.prepare(jobs, &mut steps) {
            self.run_groups(jobs, &mut steps);
        }
        steps.finish()
    }

    /// Installs and builds what the jobs need, and returns whether that has succeeded.
    fn prepare(&self, jobs: &[&Job], steps: &mut Steps) -> bool {
        let needs_packages = jobs.iter().any(|job| job.group.needs_programs());
        if needs_packages && !steps.run("setup", packages::setup_full) {
            return false;
        }

        for build in Build::ALL.into_iter().filter(|build| build.is_needed_by(jobs)) {
            let make: fn() -> anyhow::Result<()> = match build {
                Build::Test => nextest::prepare,
                Build::Release if self.profile == RELEASE => package::build,
                Build::Release => continue,
                Build::PreviousRelease => || previous::build(previous::LAST_RELEASE).map(drop),
            };
            if !steps.run(build.id(), || self.step(build.id(), make)) {
                return false;
            }
        }
        true
    }

    fn run_groups(&self, jobs: &[&Job], steps: &mut Steps) {
        // These share one run, so that no group waits for the slowest test of another.
        let mut shared = Vec::new();

        for group in GROUPS {
            let mut of_group = jobs.to_vec();
            of_group.retain(|job| job.group.name == group.name);

            if matches!(group.tests, Tests::Modules(_) | Tests::OtherModules) {
                shared.extend(of_group);
            } else if !of_group.is_empty() {
                self.run_group(group, &of_group, steps);
            }
        }

        if !shared.is_empty() {
            steps.run("end-to-end tests", || self.follow(&shared, &mut self.nextest(&shared)));
        }
    }

    fn run_group(&self, group: &Group, jobs: &[&Job], steps: &mut Steps) {
        let name = group.name;
        let programs = built(self.profile);

        match group.tests {
            // These run before and after the other groups.
            Tests::Source | Tests::Modules(_) | Tests::OtherModules => {}
            Tests::Plain(step) | Tests::Compiling(step) => {
                steps.run(name, || self.step(name, step));
            }
            Tests::OfflineSuites => {
                // The other suites are not public, so the group can pass without them, as the gate can.
                let scheduler = conformance::suites(&root(), &[conformance::SCHEDULER]);
                steps.run_with(name, self.missing, scheduler, |_| {
                    self.step(name, || {
                        let mut suites = Steps::new();
                        gate::run_suites(&mut suites, self.missing, &programs);
                        suites.finish()
                    })
                });
            }
            Tests::DaemonSuite => {
                let suites = conformance::suites(&root(), &[conformance::DAEMONS]);
                steps.run_with(name, self.missing, suites, |suites| {
                    self.step(name, || gate::check_suites(&suites, &programs))
                });
            }
            Tests::Components => {
                steps.run(name, || self.step(name, || checks::components(&programs)));
            }
            Tests::Upgrade => {
                steps.run(name, || {
                    previous::upgrade_from(previous::LAST_RELEASE, |earlier| {
                        self.follow(jobs, self.nextest(jobs).envs([earlier]))
                    })
                });
            }
            Tests::OnCorosync => {
                steps.run(name, || {
                    self.follow(jobs, self.nextest(jobs).envs([selection::ON_COROSYNC]))
                });
            }
            Tests::OnDebian(release, _) => {
                steps.run(name, || {
                    self.follow(jobs, &mut debian::inside(release, &self.nextest(jobs))?)
                });
            }
        }
    }

    /// Runs and records a whole step.
    fn step(&self, id: &str, step: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
        self.ensure_may_begin()?;

        let begun = Instant::now();
        if let Err(error) = step() {
            self.record.add_failure(id, &self.tested_commit())?;
            return Err(error);
        }
        self.record_pass(id, begun.elapsed())
    }

    fn nextest(&self, jobs: &[&Job]) -> Command {
        let names = Vec::from_iter(jobs.iter().filter_map(|job| job.test.clone()));
        nextest::named_end_to_end("full", &names, &built(self.profile))
    }

    /// Runs the command for these end-to-end tests, and records each.
    fn follow(&self, jobs: &[&Job], command: &mut Command) -> anyhow::Result<()> {
        self.ensure_may_begin()?;

        let mut open = BTreeSet::from_iter(jobs.iter().map(|job| job.id()));
        nextest::follow(command, |test, end| {
            let Some(job) = jobs.iter().find(|job| job.test.as_deref() == Some(test)) else {
                return Ok(());
            };
            if !open.remove(&job.id()) {
                return Ok(());
            }
            match end {
                End::Passed(duration) => self.record_pass(&job.id(), duration),
                End::Failed => self.record.add_failure(&job.id(), &self.tested_commit()),
            }
        })?;

        // nextest accepts the name of an unknown test.
        if let Some(test) = open.first() {
            bail!("nextest has not run {test}: is its file declared as a module?");
        }
        Ok(())
    }

    fn record_pass(&self, id: &str, duration: Duration) -> anyhow::Result<()> {
        self.record.add(&Pass::now(id, &self.tested_commit(), duration))
    }

    fn tested_commit(&self) -> String {
        let mut tested = self.commit.clone();
        if self.notice_change() && !tested.ends_with(commit::DIRTY) {
            tested += commit::DIRTY;
        }
        tested
    }

    fn ensure_may_begin(&self) -> anyhow::Result<()> {
        let has_changed = self.notice_change();
        ensure!(
            !(has_changed && self.stops_on_change),
            "the tree has changed since the run began on {}; use a 'git worktree' for the run",
            self.commit
        );
        Ok(())
    }

    /// Returns whether the tree has changed during the run.
    fn notice_change(&self) -> bool {
        if commit::current(&self.repository) != self.commit {
            self.has_tree_changed.set(true);
        }
        self.has_tree_changed.get()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;
    use crate::full::report;

    struct Scratch {
        repository: TempDir,
        record: Record,
        _target: TempDir,
    }

    impl Scratch {
        fn new() -> Scratch {
            let target = tempfile::tempdir().unwrap();
            let record = Record { file: target.path().join("record") };
            Scratch { repository: commit::scratch_repository(), record, _target: target }
        }

        fn runner(&self) -> Runner<'_> {
            Runner {
                repository: self.repository.path().to_owned(),
                commit: commit::current(self.repository.path()),
                ..Runner::new(&self.record, RELEASE, Missing::Fail)
            }
        }

        fn recorded(&self) -> Vec<String> {
            self.record.results().unwrap().into_keys().collect()
        }
    }

    fn on_corosync(test: &str) -> Job {
        let group = GROUPS.iter().find(|group| group.name == "on-corosync").unwrap();
        Job { group, test: Some(test.to_owned()) }
    }

    /// Stands in for nextest.
    fn reporting(line: &str, exit_code: u8) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("echo '{line}' >&2; exit {exit_code}")]);
        command
    }

    #[test]
    fn a_passed_test_is_recorded_although_another_fails_or_does_not_run() {
        let jobs = [on_corosync("vip::moves"), on_corosync("vip::stays")];
        for (exit_code, reason) in [(100, "cargo-nextest failed"), (0, "has not run")] {
            let scratch = Scratch::new();
            let mut nextest = reporting("PASS [  12.000s] (1/2) tests-lab vip::moves", exit_code);

            let error = scratch.runner().follow(&jobs.each_ref(), &mut nextest).unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");

            assert_eq!(scratch.recorded(), ["on-corosync/vip::moves"]);
            assert_eq!(scratch.record.passes().unwrap()[0].duration, Duration::from_secs(12));
        }
    }

    #[test]
    fn a_test_that_has_needed_a_repetition_is_named() {
        let scratch = Scratch::new();
        let (runner, job) = (scratch.runner(), on_corosync("vip::moves"));
        let twice = "FAIL [ 1.0s] tests-lab vip::moves\nFAIL [ 1.0s] tests-lab vip::moves";
        runner.follow(&[&job], &mut reporting(twice, 100)).unwrap_err();
        assert_eq!(report::repetitions(&scratch.record).unwrap(), [""; 0]);

        scratch.record.forget(&[job.id()].into()).unwrap();
        runner.follow(&[&job], &mut reporting("PASS [ 1.0s] tests-lab vip::moves", 0)).unwrap();
        let commit = &runner.commit;
        let expected = format!("on-corosync/vip::moves failed on {commit}, and passed on {commit}");
        assert_eq!(report::repetitions(&scratch.record).unwrap(), [expected]);
    }

    #[test]
    fn a_failed_step_is_no_result() {
        let scratch = Scratch::new();
        scratch.runner().step("docs", || Ok(())).unwrap();
        scratch.runner().step("model", || bail!("broken")).unwrap_err();
        assert_eq!(scratch.recorded(), ["docs"]);
    }

    #[test]
    fn results_after_a_change_of_the_tree_are_not_those_of_the_commit() {
        let scratch = Scratch::new();
        let file = scratch.repository.path().join("edited.rs");
        let runner = scratch.runner();
        runner.step("before", || Ok(())).unwrap();
        runner.step("during", || Ok(fs::write(&file, "")?)).unwrap();
        runner.step("undone", || Ok(fs::remove_file(&file)?)).unwrap();

        let passes = scratch.record.passes().unwrap();
        let is_of_commit = passes.iter().map(|pass| pass.commit == runner.commit);
        assert_eq!(Vec::from_iter(is_of_commit), [true, false, false]);
    }

    #[test]
    fn a_release_run_stops_when_the_tree_changes() {
        let scratch = Scratch::new();
        let runner = scratch.runner().only_on_one_commit();
        fs::write(scratch.repository.path().join("edited.rs"), "").unwrap();

        let error = runner.step("docs", || Ok(())).unwrap_err();
        assert!(error.to_string().contains("the tree has changed"), "{error}");
        assert!(scratch.recorded().is_empty());
    }
}
