//! Linker options for the binary.

use std::env::var;
use std::process::Command;

/// Merges identical functions. Many crates instantiate the same generic code of the standard library.
const FOLD: &str = "-Wl,--icf=all";

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    if var("PROFILE").is_ok_and(|profile| profile == "release") && can_fold() == Some(true) {
        println!("cargo:rustc-link-arg-bins={FOLD}");
    }
}

/// Links an empty program with the option: LLD has it, but GNU ld does not.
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
