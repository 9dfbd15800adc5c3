//! This crate only declares dependencies: see its `Cargo.toml`.
#![forbid(unsafe_code)]
