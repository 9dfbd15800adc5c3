//! The group `architectures` of the full run: unit tests, and wire and disk formats, under qemu-user.

use std::process::Command;

use anyhow::anyhow;

use crate::cross::ARCHITECTURES;
use crate::steps::Steps;
use crate::{nextest, packages, run};

/// The name of both Cargo's and nextest's profile.
const PROFILE: &str = "emulated";

/// The integration tests of wire and disk formats, in every crate that has one of that name. `agent` covers
/// IPMI and kdump; `stored` runs `systole` on the state directories of earlier releases.
const FORMATS: [&str; 4] = ["agent", "disks", "stored", "wire"];

/// Tests that are left out: each line `# NAME: REASON` is followed by nextest filters.
const SKIPPED: &str = include_str!("architectures.txt");

/// The number of cases for each property test.
const CASES: &str = "8";

pub(crate) fn test() -> anyhow::Result<()> {
    packages::can_install().map_err(|reason| anyhow!(reason))?;
    packages::install(&packages::FULL)?;
    let mut steps = Steps::new();
    for architecture in &ARCHITECTURES {
        steps.run(architecture.name, || {
            run(architecture.apply_to(&tests())?.env("PROPTEST_CASES", CASES))
        });
    }
    steps.skip("integration tests", "only those of formats are built");
    let reasons = SKIPPED.lines().filter_map(|line| line.strip_prefix("# ")?.split_once(": "));
    reasons.for_each(|(name, reason)| steps.skip(name, reason));
    steps.finish()
}

fn tests() -> Command {
    let filters = SKIPPED.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let skipped: Vec<String> = filters.map(|filter| format!("({filter})")).collect();
    let mut command = nextest::nextest();
    command.args(["run", "--cargo-profile", PROFILE, "--profile", PROFILE]);
    command.args(nextest::WORKSPACE).args(["--exclude", "tests-*", "--lib", "--bins"]);
    command.args(FORMATS.iter().flat_map(|name| ["--test", name]));
    command.args(["--no-tests", "fail", "-E", &format!("not ({})", skipped.join(" | "))]);
    command
}
