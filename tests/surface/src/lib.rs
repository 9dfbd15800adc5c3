//! Compares the public surface with the snapshots of all releases in `releases/`.
//!
//! A surface is a set of items (a flag, a JSON field, a symbol), each with facts (its type, its short name,
//! a possible value). Every item and fact of a release must still exist, and more may be added. The one
//! exception is [`REQUIRED`], which restricts the caller: it may be dropped, but not added to anything that
//! a release has. `README.md` lists the tests that use this crate.

#![forbid(unsafe_code)]

mod command;
mod json;
mod snapshot;
mod surface;

pub use command::of_command;
pub use json::{of_openapi, of_results};
pub use snapshot::check;
pub use surface::{REQUIRED, Surface};
