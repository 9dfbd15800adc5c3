//! `cargo xtask test`: the checks that decide whether a change lands.
//!
//! The gate is deterministic: all seeds are fixed, and no test is retried. Its steps run one after another, so
//! that tests with real daemons never compete with the simulator for processors.

use std::process::Command;

use anyhow::bail;

use crate::conformance::{self, Suite};
use crate::nextest::{self, Ignored};
use crate::steps::Steps;
use crate::{PROFILE, built, cargo, in_repository, root, run, target};
use crate::{conda, deny, packages};

/// The simulator's fixed seeds.
pub(crate) const SEEDS: &str = "tests/sim/seeds.txt";

/// The shell scripts that are linted.
const SCRIPTS: [&str; 14] = [
    ".ci/run",
    "cli/systole/package/selinux.sh",
    "tests/fixtures/record.sh",
    "tests/chaos/agents/fabric.sh",
    "tests/lab/guests/drbd.sh",
    "tests/lab/guests/emulated.sh",
    "tests/lab/guests/fallback.sh",
    "tests/lab/guests/install.sh",
    "tests/lab/guests/pacemaker.sh",
    "tests/lab/guests/server.sh",
    "tests/lab/guests/shop_image.sh",
    "tests/lab/tests/container/role.sh",
    "tests/oracle/agents/alert",
    "tests/oracle/agents/resource",
];

/// The Python scripts that are linted.
const PYTHON_SCRIPTS: [&str; 3] = [
    "tests/conformance/scheduler.py",
    "tests/lab/guests/ledger.py",
    "tests/lab/src/shop_images.py",
];

/// The end-to-end tests of the gate. The others only run with `--full`.
const SMOKE: [&str; 10] = [
    "smoke::three_nodes_form_a_cluster_and_share_changes",
    "vip::the_address_is_on_one_node_at_a_time_whatever_happens",
    "quorum::three_partitions_without_quorum_stop_resources_and_do_not_fence",
    "container::a_container_is_failed_over_with_its_address",
    "smoke::a_promotable_clone_fails_over_after_fencing",
    "reload::a_changed_file_is_loaded_by_all_nodes_or_by_none",
    "lanes::a_reloadable_parameter_is_changed_without_a_restart",
    "smoke::a_remote_node_runs_and_recovers_a_resource",
    "web::login_needs_the_password_and_membership_in_the_group",
    "demo::an_ordinary_user_can_try_it",
];

/// The ignored unit tests that read the conformance suites.
const NEEDS_SUITES: &str =
    "(package(admin-ops) & binary(=text)) | (package(crm-scheduler) & test(/^replanning::/))";

/// The policy for steps that cannot run on this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Missing {
    /// Report them as skipped.
    Skip,
    /// Like `Skip`, and also skip steps that need root even when running as root.
    SkipRoot,
    /// Fail before anything is built.
    Fail,
}

pub(crate) fn test(missing: Missing) -> anyhow::Result<()> {
    let scheduler = conformance::suites(&root(), &[conformance::SCHEDULER]);
    let tools = conformance::suites(&root(), &conformance::TOOLS);
    let as_root = match missing {
        Missing::SkipRoot => Err("left out by 'quick'".to_owned()),
        _ => packages::can_install(),
    };
    if missing == Missing::Fail
        && let Some(reason) =
            scheduler.as_ref().err().or(tools.as_ref().err()).or(as_root.as_ref().err())
    {
        bail!("not every step can run: {reason}");
    }

    let mut steps = Steps::new();
    let prepared = steps.run("install", || {
        as_root.iter().try_for_each(|()| packages::install(&packages::GATE))?;
        nextest::install()
    });
    steps.run("format", || run(&mut cargo(&["fmt", "--all", "--check"])));
    steps.run("dependencies", deny::policy);
    steps.run("ruff", ruff);
    steps.run("clippy", clippy);
    if !prepared || !steps.run("build", nextest::build) {
        return steps.finish();
    }
    steps.run("unit tests", unit_tests);
    steps.run("simulator", || run(simulator().args(["--list", SEEDS])));
    match scheduler {
        Ok(suites) => _ = steps.run("scheduler cases", || scheduler_cases(&suites)),
        Err(reason) => steps.skip("scheduler cases", &reason),
    }
    match tools {
        Ok(suites) => _ = steps.run("tool cases", || check_suites(&suites)),
        Err(reason) => steps.skip("tool cases", &reason),
    }
    match as_root {
        Ok(()) => {
            steps.run("shellcheck", shellcheck);
            steps.run("smoke tests", smoke_tests);
        }
        Err(reason) => ["shellcheck", "smoke tests"].iter().for_each(|s| steps.skip(s, &reason)),
    }
    steps.finish()
}

fn shellcheck() -> anyhow::Result<()> {
    let agents = std::fs::read_dir(root().join("cli/systole/package/agents"))?;
    let agents: Vec<_> = agents.map(|entry| Ok(entry?.path())).collect::<std::io::Result<_>>()?;
    run(in_repository("shellcheck").arg("-x").args(SCRIPTS).args(agents))
}

fn ruff() -> anyhow::Result<()> {
    const VERSION: &str = "0.16.9";

    let prefix = target().join(format!("tools/ruff-{VERSION}"));
    conda::install_cargo_tool("ruff", VERSION, &prefix)?;
    run(in_repository(prefix.join("bin/ruff")).args(["check", "--no-cache"]).args(PYTHON_SCRIPTS))
}

fn clippy() -> anyhow::Result<()> {
    [&["--all-targets"][..], &nextest::END_TO_END].into_iter().try_for_each(|targets| {
        let mut clippy = cargo(&["clippy", "--profile", PROFILE]);
        run(clippy.args(nextest::WORKSPACE).args(targets).args(["--", "-D", "warnings"]))
    })
}

/// Includes golden files, the simulator's scenarios, the fuzz corpus and the compatibility tests.
fn unit_tests() -> anyhow::Result<()> {
    run(&mut nextest::unit_tests("all()", Ignored::Skip))
}

pub(crate) fn simulator() -> Command {
    in_repository(built(PROFILE).join("tests-sim"))
}

fn check_suites(suites: &[Suite]) -> anyhow::Result<()> {
    conformance::check(suites, &built(PROFILE).join("systole"))
}

fn scheduler_cases(suites: &[Suite]) -> anyhow::Result<()> {
    check_suites(suites)?;

    let mut tests = nextest::unit_tests(NEEDS_SUITES, Ignored::Only);
    conformance::provide_inputs(&mut tests)?;
    run(&mut tests)
}

fn smoke_tests() -> anyhow::Result<()> {
    let filter = SMOKE.map(|name| format!("test(={name})")).join(" | ");
    run(&mut nextest::end_to_end("smoke", &filter, &built(PROFILE)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// nextest accepts a filter that names an unknown test.
    #[test]
    fn every_smoke_test_exists() {
        for name in SMOKE.iter().chain(&crate::debian::SHARED_TESTS) {
            let (module, test) = name.split_once("::").unwrap();
            let file = root().join(format!("tests/lab/tests/{module}.rs"));
            let source = std::fs::read_to_string(file).unwrap();
            assert!(source.contains(&format!("#[test]\nfn {test}()")), "{name}");
        }
    }
}
