//! The integration tests of this crate. They are one program, because each program takes time to link.

#![allow(clippy::disallowed_methods, reason = "scratch files")]

#[path = "../../../../resource-agents/agents/tests/churn.rs"]
mod churn;
mod engines;
mod not_ready;
mod sandbox;
mod stopped;
mod stores;
