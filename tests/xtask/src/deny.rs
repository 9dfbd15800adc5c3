//! Checks external crates with `cargo-deny`. The policy is in `deny.toml`.

use std::path::PathBuf;
use std::process::Command;

use crate::{cargo, conda, in_repository, quiet, run, target};

/// A fixed version, because a later one may add warnings, which are errors here.
const VERSION: &str = "0.19.0";

fn prefix() -> PathBuf {
    target().join(format!("tools/cargo-deny-{VERSION}"))
}

fn cargo_deny() -> Command {
    in_repository(prefix().join("bin/cargo-deny"))
}

/// Prefers conda-forge's binary, since compiling takes minutes.
fn install() -> anyhow::Result<()> {
    let probe = || quiet(cargo_deny().arg("--version"));
    if probe().is_ok() {
        return Ok(());
    }
    println!("Installing cargo-deny {VERSION} in {}", prefix().display());
    let prebuilt = conda::install(&prefix(), &[&format!("cargo-deny={VERSION}")]);
    let Err(error) = prebuilt.and_then(|()| probe()) else { return Ok(()) };
    println!("Building it from source, as conda-forge's binary is not available: {error:#}");
    let mut build = cargo(&["install", "--locked", "--debug", "--force", "cargo-deny"]);
    run(build.args(["--version", VERSION, "--root"]).arg(prefix()))
}

fn check(arguments: &[&str]) -> anyhow::Result<()> {
    install()?;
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
