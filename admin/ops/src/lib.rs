//! Operator queries and actions, as functions that return data.
//!
//! The `systole` verbs (`cli/verbs`) print the results and `systole-web` (`web/server`) serves them, so both
//! give the same answers. This crate never writes to a terminal.
//!
//! The modules are grouped by the operator's task. A group may use only the groups that are listed above it. The
//! header of each group names those that it uses.
//!
//! | group | task |
//! |---|---|
//! | [`shared`] | support the other groups: the connection, errors and helpers |
//! | [`syntax`] | read and write the configuration as text |
//! | [`state`] | see what the cluster is doing now |
//! | [`writing`] | preview a change, and send it to the cluster |
//! | [`configure`] | change resources, constraints and options |
//! | [`fence`] | make sure that nodes can be fenced |
//! | [`operate`] | act on resources and nodes; update and reboot |
//! | [`records`] | see what has happened |
//! | [`judge`] | find what is wrong, or would fail next |
//! | [`workloads`] | manage applications, databases and volumes |
//! | [`recovery`] | restore a backup, undo a change, abandon a node |
//! | [`drill`] | prove the failover |

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod configure;
pub mod drill;
pub mod fence;
pub mod judge;
pub mod operate;
pub mod records;
pub mod recovery;
pub mod shared;
pub mod state;
pub mod syntax;
#[cfg(test)]
mod verdict_tests;
pub mod workloads;
pub mod writing;

pub use self::shared::clock::{epoch_ms, model_of, now_ms, time};
pub use self::shared::cluster::Cluster;
pub use self::shared::error::ErrorKind;
