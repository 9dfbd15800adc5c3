//! Builds the test programs and runs them with `cargo-nextest`. Its profiles are in `.config/nextest.toml`.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};

use crate::{PROFILE, cargo, conda, quiet, run, target};

/// The version to install if nextest is missing.
const VERSION: &str = "0.9.132";

/// Every command selects the whole workspace. With fewer packages Cargo would enable other features of the
/// dependencies, and build most of them again.
pub(crate) const WORKSPACE: [&str; 4] = ["--workspace", "--locked", "--profile", PROFILE];
/// Selects the end-to-end tests.
const END_TO_END: [&str; 2] = ["--test", "end-to-end"];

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
    run(cargo(&["build", "--bins", "--tests"]).args(WORKSPACE))
}

/// Installs nextest, and builds only the programs. nextest builds the tests that it is given.
pub(crate) fn prepare() -> anyhow::Result<()> {
    install()?;
    run(cargo(&["build"]).args(WORKSPACE))
}

/// The command that runs the ignored tests that match `filter`, with a profile of nextest. They test the
/// programs in the directory `programs`. It fails if no test matches.
fn matching(profile: &str, filter: &str, programs: &Path) -> Command {
    let mut command = nextest();
    command.args([
        "run",
        "--profile",
        profile,
        "--workspace",
        "--locked",
        "--cargo-profile",
        PROFILE,
    ]);
    command.args(["--run-ignored", "only", "-E", filter]);
    command.env("NEXTEST_NO_TESTS", "fail").env("SYSTOLE_BIN", programs.join("systole"));
    command
}

/// The command for end-to-end tests.
pub(crate) fn end_to_end(profile: &str, filter: &str, programs: &Path) -> Command {
    let mut command = matching(profile, filter, programs);
    command.args(END_TO_END);
    command
}

/// The command for exactly these end-to-end tests. Without a name, it would run all.
pub(crate) fn named_end_to_end(profile: &str, names: &[String], programs: &Path) -> Command {
    assert!(!names.is_empty(), "no end-to-end test is selected");
    let mut command = end_to_end(profile, "all()", programs);
    command.args(["--", "--exact"]).args(names);
    command
}

/// The command for those tests of single crates that need root, packages or the conformance suites.
pub(crate) fn components(profile: &str, filter: &str, programs: &Path) -> Command {
    matching(profile, &format!("({filter}) - binary(=end-to-end)"), programs)
}

/// How a test has ended.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum End {
    Passed(Duration),
    Failed,
}

/// Runs one of these commands, and reports each test as soon as it has ended; a failed one again in the summary. The
/// machine-readable reports are written only at the end, which an interrupted run does not reach.
pub(crate) fn follow(
    command: &mut Command,
    mut ended: impl FnMut(&str, End) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    command.env("CARGO_TERM_COLOR", "never").stdin(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().context("cannot run cargo-nextest")?;
    let report = BufReader::new(child.stderr.take().context("its output is piped")?);

    for line in report.split(b'\n') {
        let line = String::from_utf8_lossy(&line?).into_owned();
        eprintln!("{line}");
        if let Some((test, end)) = ended_test(&line) {
            ended(test, end)?;
        }
    }

    let status = child.wait()?;
    ensure!(status.success(), "cargo-nextest failed ({status})");
    Ok(())
}

/// nextest says `LEAK` for a test that has passed, but whose children have kept its output open.
fn ended_test(line: &str) -> Option<(&str, End)> {
    let (status, rest) = line.split_once('[')?;
    let (seconds, names) = rest.split_once("s]")?;
    let duration = Duration::try_from_secs_f64(seconds.trim().parse().ok()?).ok()?;

    let end = match status.trim() {
        "PASS" | "LEAK" => End::Passed(duration),
        "FAIL" | "LEAK-FAIL" | "TIMEOUT" | "SIGABRT" | "SIGSEGV" => End::Failed,
        _ => return None,
    };
    Some((names.split_whitespace().last()?, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_end_of_a_test_is_reported() {
        let line = "        PASS [  12.500s] ( 3/10) tests-lab::end-to-end vip::moves";
        let passed = End::Passed(Duration::from_millis(12_500));
        assert_eq!(ended_test(line), Some(("vip::moves", passed)));
        assert_eq!(ended_test(&line.replace("PASS", "LEAK")), ended_test(line));
        for status in ["FAIL", "LEAK-FAIL", "TIMEOUT"] {
            let line = line.replace("PASS", status);
            assert_eq!(ended_test(&line), Some(("vip::moves", End::Failed)));
        }
        assert_eq!(ended_test(&line.replace("PASS", "SLOW")), None);
        assert_eq!(ended_test("PASS is printed by a test"), None);
    }
}
