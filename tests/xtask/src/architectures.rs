//! The group `architectures` of the full run: wire and disk formats under qemu-user.

use std::process::Command;

use anyhow::anyhow;

use crate::cross::{ARCHITECTURES, Architecture};
use crate::steps::Steps;
use crate::{nextest, packages, run};

/// The name of both Cargo's and nextest's profile.
const PROFILE: &str = "emulated";

/// The crates that encode something for a network or a disk, each with a filter for the tests of that.
const FORMATS: [(&str, &str); 16] = [
    ("cib-store", "test(/^disk::/)"),
    // Runs `systole` on the state directories of earlier releases.
    ("cli-systole", "test(/^stored::/)"),
    ("crm-api", "all()"),
    ("crm-node", "test(earlier_releases)"),
    ("crm-remote", "all()"),
    ("database-postgresql", "test(/^wal::/)"),
    ("fence-agents-ipmi", "kind(lib) | test(/^agent::/)"),
    // That test reads `/proc/net`, where the kernel uses the host's byte order.
    ("fence-agents-kdump", "not test(=detects_dump_while_waiting_for_another_node)"),
    ("fence-agents-sbd", "all()"),
    ("fence-agents-scsi", "all()"),
    ("membership-api", "all()"),
    ("membership-conf", "test(/^wire::/)"),
    ("membership-cpg", "test(/^wire::/)"),
    ("membership-qdevice", "test(/^wire::/) - test(decoding_never_panics)"),
    ("membership-quorum", "test(/^wire::/)"),
    ("membership-totem", "kind(lib)"),
];

/// With the host's byte order, only cipher instructions and the layout of C structures can differ.
const MACHINE_SPECIFIC: [&str; 4] =
    ["fence-agents-ipmi", "fence-agents-sbd", "fence-agents-scsi", "membership-totem"];

/// The number of cases for each property test.
const CASES: &str = "8";

pub(crate) fn test() -> anyhow::Result<()> {
    packages::can_install().map_err(|reason| anyhow!(reason))?;
    packages::install(&packages::FULL)?;
    let mut steps = Steps::new();
    for architecture in &ARCHITECTURES {
        steps.run(architecture.name, || {
            run(architecture.apply_to(&tests(architecture))?.env("PROPTEST_CASES", CASES))
        });
    }
    steps.skip("other tests", "only those of formats run under emulation");
    steps.finish()
}

fn tests(architecture: &Architecture) -> Command {
    let mut command = nextest::nextest();
    command.args(["run", "--cargo-profile", PROFILE, "--profile", PROFILE]);

    let mut filters = Vec::new();
    for (package, filter) in FORMATS {
        if !architecture.is_big_endian && !MACHINE_SPECIFIC.contains(&package) {
            continue;
        }
        command.args(["--package", package]);
        filters.push(format!("(package({package}) & ({filter}))"));
    }
    command.args(["--locked", "--no-tests", "fail", "-E", &filters.join(" | ")]);
    command
}
