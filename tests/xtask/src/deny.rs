//! Checks external crates with `cargo-deny`. The policy is in `deny.toml`.

use std::path::PathBuf;
use std::process::Command;

use crate::{conda, in_repository, run, target};

/// A fixed version, because a later one may add warnings, which are errors here.
const VERSION: &str = "0.19.0";

fn prefix() -> PathBuf {
    target().join(format!("tools/cargo-deny-{VERSION}"))
}

fn cargo_deny() -> Command {
    in_repository(prefix().join("bin/cargo-deny"))
}

fn check(arguments: &[&str]) -> anyhow::Result<()> {
    conda::install_cargo_tool("cargo-deny", VERSION, &prefix())?;
    run(cargo_deny()
        .args(["--workspace", "--locked", "check", "--deny", "warnings"])
        .args(arguments))
}

/// The checks whose result depends only on the source tree.
pub(crate) fn policy() -> anyhow::Result<()> {
    check(&["licenses", "bans", "sources"])
}

/// Not part of the gate: the RustSec database changes daily, and is not in a package registry.
pub(crate) fn advisories(fetch: bool) -> anyhow::Result<()> {
    check(if fetch { &["advisories"] } else { &["--disable-fetch", "advisories"] })
}
