//! The integration tests of this crate. They are one program, because each program takes time to link.

#![allow(clippy::disallowed_methods, reason = "scratch files")]

mod churn;
mod concurrent;
mod neighbours;
mod not_ready;
mod ocf_tester;
mod stopped;
