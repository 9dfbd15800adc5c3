//! Builds the test programs and runs them with `cargo-nextest`. Its profiles are in `.config/nextest.toml`.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{PROFILE, built, cargo, conda, quiet, run, target};

/// The version to install if nextest is missing.
const VERSION: &str = "0.9.132";

/// Every command selects the whole workspace. With fewer packages Cargo would enable other features of the
/// dependencies, and build most of them again.
pub(crate) const WORKSPACE: [&str; 2] = ["--workspace", "--locked"];
/// All programs and their tests, except for the end-to-end tests.
const UNIT: [&str; 2] = ["--bins", "--tests"];
/// The end-to-end tests. They need a separate command, as Cargo ignores `--test` together with `--tests`.
pub(crate) const END_TO_END: [&str; 2] = ["--test", "end-to-end"];

/// The install location of `cargo-nextest` if the user does not have it.
fn own_copy() -> PathBuf {
    prefix().join("bin/cargo-nextest")
}

fn prefix() -> PathBuf {
    target().join(format!("tools/cargo-nextest-{VERSION}"))
}

pub(crate) fn nextest() -> Command {
    let mut command = match own_copy() {
        program if program.exists() => crate::in_repository(&program),
        _ => cargo(&[]),
    };
    command.arg("nextest");
    command
}

/// Installs `cargo-nextest` below the target directory, unless a recent one is installed.
pub(crate) fn install() -> anyhow::Result<()> {
    if quiet(nextest().args(["show-config", "version"])).is_ok() {
        return Ok(());
    }
    conda::install_cargo_tool("cargo-nextest", VERSION, &prefix())
}

/// Builds all programs and tests with the profile for tests.
pub(crate) fn build() -> anyhow::Result<()> {
    let build =
        |targets| run(cargo(&["build", "--profile", PROFILE]).args(WORKSPACE).args(targets));
    [UNIT, END_TO_END].into_iter().try_for_each(build)
}

/// The command that runs the tests that match `filter`, with a profile of nextest. They test the
/// programs in the directory `programs`. It fails if no test matches.
fn matching(profile: &str, filter: &str, ignored: Ignored, programs: &Path) -> Command {
    let ignored = match ignored {
        Ignored::Skip => "default",
        Ignored::Only => "only",
        Ignored::Also => "all",
    };
    let mut command = nextest();
    command.args(["run", "--cargo-profile", PROFILE, "--profile", profile]).args(WORKSPACE);
    command.args(["--run-ignored", ignored, "--no-tests", "fail", "-E", filter]);
    command.env("SYSTOLE_BIN", programs.join("systole"));
    command
}

/// The command for end-to-end tests.
pub(crate) fn end_to_end(profile: &str, filter: &str, programs: &Path) -> Command {
    let mut command = matching(profile, filter, Ignored::Also, programs);
    command.args(END_TO_END);
    command
}

/// The command for the tests of single crates.
pub(crate) fn tests(profile: &str, filter: &str, ignored: Ignored, programs: &Path) -> Command {
    let mut command = matching(profile, filter, ignored, programs);
    command.args(UNIT);
    command
}

/// The command for unit tests, with the default profile and the test build.
pub(crate) fn unit_tests(filter: &str, ignored: Ignored) -> Command {
    tests("default", filter, ignored, &built(PROFILE))
}

/// The policy for tests that are marked `#[ignore]` because they need root, packages or the conformance
/// suites.
#[derive(Clone, Copy)]
pub(crate) enum Ignored {
    Skip,
    Only,
    Also,
}
