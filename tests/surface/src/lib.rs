//! Compares the documented surface with its snapshot in `current/`, so that each change shows in a diff.
//!
//! A surface is a set of items (a flag, a JSON field, a symbol), each with facts (its type, its short name,
//! a possible value). `README.md` lists the tests that use this crate.

#![forbid(unsafe_code)]

mod command;
mod json;
mod surface;

pub use command::of_command;
pub use json::of_openapi;
pub use surface::Surface;

/// Compares a part of the surface with `current/PART.txt`. `UPDATE_EXPECT=1` rewrites that file.
///
/// # Panics
/// If they differ.
pub fn check(part: &str, surface: &Surface) {
    println!(
        "A line that goes or changes needs an upgrade step in CHANGELOG.md: see tests/surface/README.md."
    );
    let file = format!("{}/current/{part}.txt", env!("CARGO_MANIFEST_DIR"));
    expect_test::expect_file![file].assert_eq(&surface.to_string());
}
