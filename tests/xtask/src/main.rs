//! `cargo xtask`: runs the tests and builds the packages. See [`USAGE`].

#![forbid(unsafe_code)]

mod architectures;
mod book;
mod conda;
mod conformance;
mod cross;
mod debian;
mod deny;
mod full;
mod gate;
mod libraries;
mod lint;
mod nextest;
mod package;
mod packages;
mod previous;
mod release;
mod selection;
mod site;
mod soak;
mod steps;

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use anyhow::{Context, anyhow, ensure};

use steps::Missing;

const USAGE: &str = "\
usage: cargo xtask COMMAND

  setup [--full]          installs the Debian packages of 'ci', or of the full run; starts and enables no service
  setup --release         installs those of 'release'
  lint                    rustfmt, clippy, cargo-deny, ruff, shellcheck and actionlint
  end-to-end [NAME]...    the end-to-end tests of 'ci', or all whose names contain a NAME; needs root
      --on-corosync       before the names: runs the clusters on Corosync, and leaves out .ci/own-ring.txt
  ci [--no-skip]          what CI runs after 'cargo test': lint, simulator seeds, conformance suites, end-to-end tests
  test                    the gate: 'setup', 'cargo test' and 'ci'; reports steps that cannot run here as skipped
  test --no-skip          the same, but fails instead of skipping
  quick                   the gate without the steps that need root
  test --release-run      what a release must pass on its own commit, in two hours; needs a clean tree
      --resume            leaves out the tests that have passed on this commit
      --list              lists its tests, with their durations and results
  test --full [NAME]...   all tests, or these shards, groups and single tests, against the release build
      --resume            leaves out the tests that have passed, on whichever commit
      --test-build        tests the build of the gate instead
      --list              lists the shards and groups with the commit and age of their results, or a NAME's tests
      --save-durations    copies the recorded durations to tests/xtask/durations.txt, and runs nothing
  advisories [--no-fetch] checks the dependencies against the RustSec database
  soak --minutes N [NAME] searches with new seeds: simulators, property tests, fuzzing and chaos
  chaos --minutes N       random faults on real daemons
  chaos --database N      N faults on a PostgreSQL database with writers
  site [PACKAGE]...       boots the reference site with the test build's .deb files, or these; needs root
  debian-12 COMMAND...    runs a command in a Debian 12 system with Pacemaker; needs mmdebstrap
  debian-13 COMMAND...    the same with Debian 13
  baseline COMMAND...     the same with what the benchmarks need to measure Pacemaker 3
  previous [COMMIT]       upgrades a cluster of the last release, or of that commit, to this version
  ratchet                 adds newly passing conformance cases to the lists
  libraries               makes Corosync's client libraries
  package                 makes the .deb and .rpm packages
  package source          makes a source tarball with vendored crates, and its RPM spec
  manual                  makes web pages of the manual and the developers' book, with mdBook
  release [TAG]           makes all packages, the tarballs of the programs, the manual and the source, and checksums;
                          refuses a commit that has not passed its release run
      --profile PROFILE   in place of TAG: only tries the packaging, with an existing build of any commit";

/// The build profile for tests.
const PROFILE: &str = "ci";
/// Makes each test try all of its cases: see `tests/effort`.
const ALL_CASES: (&str, &str) = ("SYSTOLE_TESTS", "all");
/// The build profile that is packaged.
const RELEASE: &str = "release";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let rest = arguments.get(1..).unwrap_or_default();
    let result = match words[..] {
        ["setup"] => packages::setup(),
        ["setup", "--full"] => packages::setup_full(),
        ["setup", "--release"] => packages::setup_release(),
        ["lint"] => lint::command(),
        ["end-to-end", ref names @ ..] => selection::command(names),
        ["ci"] => gate::ci(Missing::Skip),
        ["ci", "--no-skip"] => gate::ci(Missing::Fail),
        ["test"] => gate::test(Missing::Skip),
        ["test", "--no-skip"] => gate::test(Missing::Fail),
        ["test", ref words @ ..] if words.contains(&"--full") => full::command(words),
        ["test", ref words @ ..] if words.contains(&"--release-run") => full::command(words),
        ["quick"] => gate::test(Missing::SkipRoot),
        ["advisories"] => deny::advisories(true),
        ["advisories", "--no-fetch"] => deny::advisories(false),
        ["soak", "--minutes", minutes, ref names @ ..] => soak::search(minutes, names),
        ["site", ..] => site::command(rest),
        ["ratchet"] => ratchet(),
        ["chaos", ..] => chaos(rest),
        ["debian-12", program, ref words @ ..] => {
            debian::run_inside(debian::DEBIAN_12, Command::new(program).args(words))
        }
        ["debian-13", program, ref words @ ..] => {
            debian::run_inside(debian::DEBIAN_13, Command::new(program).args(words))
        }
        ["baseline", program, ref words @ ..] => {
            debian::run_inside(debian::BASELINE, Command::new(program).args(words))
        }
        ["previous"] => upgrade(previous::LAST_RELEASE),
        ["previous", commit] if !commit.starts_with('-') => upgrade(commit),
        ["libraries", ..] => libraries::make(rest),
        ["package", ..] => package::make(rest),
        ["manual"] => book::render(),
        ["release"] => release::make(None),
        ["release", "--profile", _] => release::try_packaging(rest),
        ["release", tag] if !tag.starts_with('-') => release::make(Some(tag)),
        ["help" | "--help" | "-h"] | ["test", "--help" | "-h"] => {
            println!("{USAGE}");
            Ok(())
        }
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(64);
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// The root of the repository.
fn root() -> PathBuf {
    let tests_xtask = Path::new(env!("CARGO_MANIFEST_DIR"));
    tests_xtask.ancestors().nth(2).unwrap_or(tests_xtask).to_owned()
}

/// Cargo's target directory.
fn target() -> PathBuf {
    root().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// The directory with the programs of a build profile.
fn built(profile: &str) -> PathBuf {
    match profile {
        "dev" => target().join("debug"),
        other => target().join(other),
    }
}

/// A command that runs in the root of the repository.
fn in_repository(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root()).env(ALL_CASES.0, ALL_CASES.1);
    // Cargo sets these for this program. Some build scripts read them, and would rerun whenever Cargo is
    // called without `xtask` in between.
    let is_ours =
        |name: &str| ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|p| name.starts_with(p));
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(is_ours) {
            command.env_remove(name);
        }
    }
    command
}

fn cargo(words: &[&str]) -> Command {
    let mut command = in_repository(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(words);
    command
}

/// Cargo for the unoptimized builds of other source trees, which share their compiled dependencies.
fn plain_cargo(words: &[&str]) -> Command {
    let mut command = cargo(words);
    command.arg("--target-dir").arg(plain_target());
    command.env("CARGO_PROFILE_DEV_DEBUG", "false").env("CARGO_INCREMENTAL", "0");
    command
}

fn plain_target() -> PathBuf {
    target().join("plain")
}

/// Runs a command that must succeed, and shows its output.
fn run(command: &mut Command) -> anyhow::Result<()> {
    let program = Path::new(command.get_program()).file_name().unwrap_or_default();
    let first = command.get_args().next().unwrap_or_default();
    let name = format!("'{} {}'", program.display(), first.display());
    let status = command.stdin(Stdio::null()).status();
    let status = status.with_context(|| format!("cannot run {name}"))?;
    ensure!(status.success(), "{name} failed ({status})");
    Ok(())
}

/// Runs a command that must succeed, and shows its output only on failure.
fn quiet(command: &mut Command) -> anyhow::Result<()> {
    output(command).map(|_| ())
}

fn output(command: &mut Command) -> anyhow::Result<String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let done = command.stdin(Stdio::null()).output();
    let done = done.with_context(|| format!("cannot run {name}; is its package installed?"))?;
    let said = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "{name} failed ({}): {}", done.status, said.trim());
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

fn upgrade(commit: &str) -> anyhow::Result<()> {
    packages::setup_full()?;
    nextest::prepare()?;

    let mut names = selection::all_tests()?;
    names.retain(|name| previous::is_upgrade_test(name));
    previous::upgrade_from(commit, |earlier| {
        run(nextest::named_end_to_end("full", &names, &built(PROFILE)).envs([earlier]))
    })
}

fn ratchet() -> anyhow::Result<()> {
    let names = [&conformance::OFFLINE[..], &[conformance::DAEMONS]].concat();
    let suites = conformance::suites(&root(), &names).map_err(|reason| anyhow!(reason))?;
    nextest::build()?;
    suites.iter().try_for_each(|suite| suite.update(&root(), &built(PROFILE).join("systole")))
}

fn chaos(arguments: &[String]) -> anyhow::Result<()> {
    run(cargo(&["build", "--bin", "systole", "--bin", "tests-chaos"]).args(nextest::WORKSPACE))?;
    let mut chaos = Command::new(built(PROFILE).join("tests-chaos"));
    run(chaos.args(arguments).env("SYSTOLE_BIN", built(PROFILE).join("systole")))
}
