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

/// Tests that are left out: a name for the summary, the reason, and nextest filters.
const SKIPPED: &[(&str, &str, &[&str])] = &[
    (
        "/proc/net",
        "the kernel writes addresses in the host's byte order",
        &["test(=detects_dump_while_waiting_for_another_node)"],
    ),
    (
        "random inputs",
        "too slow under emulation",
        &["(package(membership-qdevice) & test(=decoding_never_panics))"],
    ),
    (
        "Redfish",
        "it has no binary format, and TLS is slow under emulation",
        &["(package(fence-agents-redfish) & binary(=agent))"],
    ),
];

pub(crate) fn test() -> anyhow::Result<()> {
    packages::can_install().map_err(|reason| anyhow!(reason))?;
    packages::install(&packages::FULL)?;
    let mut steps = Steps::new();
    for architecture in &ARCHITECTURES {
        steps.run(architecture.name, || run(&mut architecture.apply_to(&tests())?));
    }
    steps.skip("integration tests", "only those of formats are built");
    SKIPPED.iter().for_each(|(name, reason, _)| steps.skip(name, reason));
    steps.finish()
}

fn tests() -> Command {
    let skipped: Vec<&str> = SKIPPED.iter().flat_map(|(.., filters)| *filters).copied().collect();
    let mut command = nextest::nextest();
    command.args(["run", "--cargo-profile", PROFILE, "--profile", PROFILE]);
    command.args(nextest::WORKSPACE).args(["--exclude", "tests-*", "--lib", "--bins"]);
    command.args(FORMATS.iter().flat_map(|name| ["--test", name]));
    command.args(["--no-tests", "fail", "-E", &format!("not ({})", skipped.join(" | "))]);
    command
}
