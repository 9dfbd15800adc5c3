//! What a node does for an ordinary server, such as a systemd unit, beyond calling its agent.
//!
//! - `answers` asks each running server whether it answers. A declared check is part of its start and its monitor.
//! - `files` compares the files that a server evidently uses between the nodes, and keeps the named ones the same.
//!
//! [`Servers`] joins the two. `crm/health` lists the [`Server`]s of a CIB, and judges the [`report`]s that the nodes
//! publish. `crm/runner/src/servers.rs` does the [`Job`]s.

#![forbid(unsafe_code)]

mod answers;
mod files;
pub mod job;
mod machine;
pub mod ports;
pub mod report;
mod server;
#[cfg(test)]
mod tests;
pub mod tree;

pub use answers::{PATIENCE, WARM_UP};
pub use files::{Comparisons, Members, Message};
pub use job::Job;
pub use machine::{Effect, Input, Servers};
pub use server::Server;
