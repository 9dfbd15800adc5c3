//! The integration tests of this crate. They are one program, because each program takes time to link.

#![allow(clippy::disallowed_methods, reason = "scratch files")]

mod engines;
mod not_ready;
mod sandbox;
mod stopped;
