//! The groups that run as one step, apart from those of the gate.

use std::path::Path;

use crate::debian::{self, DEBIAN_13};
use crate::{ALL_CASES, cargo, gate, in_repository, nextest, packages, run, target};

/// The gate runs the tests that need the conformance suites, or only time.
pub(super) fn components(programs: &Path) -> anyhow::Result<()> {
    debian::install(DEBIAN_13)?;
    let filter = format!("not ({} | ({}))", gate::NEEDS_SUITES, gate::NEEDS_TIME);
    run(&mut nextest::components("full", &filter, programs))
}

pub(super) fn documentation() -> anyhow::Result<()> {
    let mut doc = cargo(&["doc", "--no-deps", "--keep-going"]);
    run(doc.args(nextest::WORKSPACE).env("RUSTDOCFLAGS", "--deny warnings"))
}

pub(super) fn model() -> anyhow::Result<()> {
    let mut test = cargo(&["test", "--lib", "--quiet", "fates"]);
    run(test.args(nextest::WORKSPACE).env("MODEL", "large"))
}

pub(super) fn mutants() -> anyhow::Result<()> {
    // Always the same seeds, so that a mutant only goes undetected because of a change.
    run(gate::simulator().args(["--mutants", "--from", "1"]))
}

/// The build is not optimized, because the other groups test the release profile.
pub(super) fn install() -> anyhow::Result<()> {
    packages::setup()?;
    plain_commands()?;

    let to = target().join("installed");
    let mut install =
        cargo(&["install", "--locked", "--debug", "--force", "--path", "cli/systole"]);
    run(install.arg("--root").arg(&to))?;

    // This test runs a copy of the program outside of the checkout.
    let filter = "test(=demo::an_ordinary_user_can_try_it)";
    run(&mut nextest::end_to_end("full", filter, &to.join("bin")))
}

/// Runs the README's two commands on the last commit, as a newcomer would: without the gate's profile and settings.
fn plain_commands() -> anyhow::Result<()> {
    let clone = tempfile::tempdir_in(target())?;
    run(in_repository("git").args(["clone", "--quiet", "."]).arg(clone.path()))?;

    for words in [&["run", "--", "demo", "--once"][..], &["test"]] {
        let mut command = cargo(words);
        command.current_dir(clone.path()).env_remove(ALL_CASES.0).env_remove("CARGO_TARGET_DIR");
        run(&mut command)?;
    }
    Ok(())
}
