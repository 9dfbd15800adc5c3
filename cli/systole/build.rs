//! The build's name, and linker options for `systole` and `systole-web`.

use std::env::var;
use std::path::Path;
use std::process::Command;

/// Merges identical functions. Many crates instantiate the same generic code of the standard library.
const FOLD: &str = "-Wl,--icf=all";

fn main() {
    println!("cargo:rerun-if-changed=../../cli/systole/build.rs");
    println!("cargo:rustc-env=SYSTOLE_BUILD={}", build_name());

    if var("PROFILE").is_ok_and(|profile| profile == "release") && can_fold() == Some(true) {
        println!("cargo:rustc-link-arg-bins={FOLD}");
    }
}

/// The version. Many builds share a development version, so it is followed by the commit, if that is known.
fn build_name() -> String {
    let version = env!("CARGO_PKG_VERSION");
    // Unpacked sources may be inside an unrelated repository.
    if !version.contains('-') || !Path::new("../../.git").exists() {
        return version.to_owned();
    }

    if let Some(log) = git(&["rev-parse", "--git-path", "logs/HEAD"])
        && Path::new(&log).exists()
    {
        println!("cargo:rerun-if-changed={log}");
    }
    match git(&["rev-parse", "--short=8", "HEAD"]) {
        Some(commit) => format!("{version}+{commit}"),
        None => version.to_owned(),
    }
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    if !output.status.success() {
        return None;
    }
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

/// Links an empty program with the option: LLD has it, but GNU ld does not.
#[allow(clippy::disallowed_methods, reason = "a scratch file")]
fn can_fold() -> Option<bool> {
    let directory = var("OUT_DIR").ok()?;
    let source = format!("{directory}/probe.rs");
    std::fs::write(&source, "fn main() {}").ok()?;
    let mut rustc = Command::new(var("RUSTC").ok()?);
    rustc.args([&source, "--out-dir", &directory, "--target", &var("TARGET").ok()?]);
    rustc.args(var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    rustc.args(var("CARGO_ENCODED_RUSTFLAGS").ok()?.split_terminator('\x1f'));
    Some(rustc.arg(format!("-Clink-arg={FOLD}")).output().ok()?.status.success())
}
