//! `cargo xtask test` and `cargo xtask ci`: the checks that decide whether a change lands.
//!
//! All seeds are fixed, and no test is retried. The steps run one after another, so that tests with real daemons
//! never compete with the compiler or the simulator for processors.

use std::path::Path;
use std::process::Command;

use anyhow::anyhow;

use crate::conformance::{self, Suite};
use crate::steps::{Missing, Steps};
use crate::{PROFILE, built, cargo, in_repository, root, run};
use crate::{lint, nextest, packages, selection};

/// The simulator's fixed seeds.
pub(crate) const SEEDS: &str = "tests/sim/seeds.txt";

/// The ignored unit tests that read the conformance suites, or need Python for their runners.
pub(crate) const NEEDS_SUITES: &str = "(package(admin-ops) & binary(=text)) | (package(crm-scheduler) & test(/^replanning::/)) \
     | (package(crm-scheduler) & test(/^explain_causes::/)) | (package(cli-systole) & test(/^remedies::/)) \
     | (package(tests-xtask) & test(/^conformance::/))";

/// The ignored tests that only take too long without optimization.
pub(crate) const NEEDS_TIME: &str = "package(cib-store) & test(/^model::/)";

/// The whole gate.
pub(crate) fn test(missing: Missing) -> anyhow::Result<()> {
    // Fail before anything is built.
    if missing == Missing::Fail {
        let found = conformance::suites(&root(), &conformance::OFFLINE).and(as_root(missing));
        found.map_err(|reason| anyhow!("not every step can run: {reason}"))?;
    }

    let mut steps = Steps::new();
    set_up_and_run_unit_tests(&mut steps, missing);
    after_unit_tests(steps, missing)
}

/// The part of the gate that `cargo test` lacks. It installs no packages.
pub(crate) fn ci(missing: Missing) -> anyhow::Result<()> {
    after_unit_tests(Steps::new(), missing)
}

/// The steps before the conformance suites, none of which may be skipped. The full run takes the rest of the gate to
/// the release build.
pub(crate) fn check_source() -> anyhow::Result<()> {
    let mut steps = Steps::new();
    set_up_and_run_unit_tests(&mut steps, Missing::Fail);
    lint::run_all(&mut steps, Missing::Fail);
    if steps.run("build", nextest::build) {
        run_simulations(&mut steps);
    }
    steps.finish()
}

fn set_up_and_run_unit_tests(steps: &mut Steps, missing: Missing) {
    steps.run_with("setup", missing, as_root(missing), |()| packages::setup());
    steps.run("unit tests", || {
        run(cargo(&["test", "--no-fail-fast", "--quiet"]).args(nextest::WORKSPACE))
    });
}

fn after_unit_tests(mut steps: Steps, missing: Missing) -> anyhow::Result<()> {
    lint::run_all(&mut steps, missing);
    if !steps.run("build", nextest::build) {
        return steps.finish();
    }

    run_simulations(&mut steps);
    run_suites(&mut steps, missing, &built(PROFILE));

    let lab = as_root(missing).and_then(|()| packages::is_set_up());
    steps.run_with("end-to-end tests", missing, lab, |()| selection::command(&[]));
    steps.finish()
}

fn run_simulations(steps: &mut Steps) {
    steps.run("simulator", || {
        run(simulator().args(["--list", SEEDS]))?;

        // Only a range of seeds is checked for its share of unknown forecasts.
        let sample = ["--script", "forecasts", "--nodes", "3", "--from", "1", "--seeds", "100"];
        run(simulator().args(sample))
    });

    steps.run("model of the CIB", || {
        nextest::install()?;
        run(&mut nextest::components("default", NEEDS_TIME, &built(PROFILE)))
    });
}

/// Runs the offline conformance suites with the programs in that directory.
pub(crate) fn run_suites(steps: &mut Steps, missing: Missing, programs: &Path) {
    let scheduler = conformance::suites(&root(), &[conformance::SCHEDULER]);
    steps.run_with("scheduler cases", missing, scheduler, |suites| {
        scheduler_cases(&suites, programs)
    });

    let tools = conformance::suites(&root(), &conformance::TOOLS);
    steps.run_with("tool cases", missing, tools, |suites| check_suites(&suites, programs));
}

fn as_root(missing: Missing) -> Result<(), String> {
    match missing {
        Missing::SkipRoot => Err("left out by 'quick'".to_owned()),
        Missing::Skip | Missing::Fail => packages::can_install(),
    }
}

pub(crate) fn simulator() -> Command {
    in_repository(built(PROFILE).join("tests-sim"))
}

pub(crate) fn check_suites(suites: &[Suite], programs: &Path) -> anyhow::Result<()> {
    conformance::check(suites, &programs.join("systole"))
}

fn scheduler_cases(suites: &[Suite], programs: &Path) -> anyhow::Result<()> {
    check_suites(suites, programs)?;

    nextest::install()?;
    let mut tests = nextest::components("default", NEEDS_SUITES, programs);
    conformance::provide_inputs(&mut tests)?;
    run(&mut tests)
}
