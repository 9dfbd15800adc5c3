//! The configuration as text: the syntax of `systole config`, differences in that syntax, and files that replace
//! parts of the configuration.
//!
//! It works on documents, and never asks the cluster. It may use `shared`.

pub mod diff;
pub mod entry;
pub mod replace;
pub mod text;
pub mod xml_file;
