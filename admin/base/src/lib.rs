//! The lower half of the administration layer: access to a live or stored CIB, the agents on this machine,
//! the rules for a configuration, and exit codes.
//!
//! `admin/ops` builds the operator's commands on this crate. No front end is a dependency of either.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]
#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

/// Prints a line on the standard error.
macro_rules! errln {
    ($($part:tt)*) => { $crate::print::eprint(format_args!("{}\n", format_args!($($part)*))) };
}

pub mod agent_state;
pub mod agents;
pub mod child;
pub mod cib;
pub mod client;
pub mod complexity;
pub mod connect;
pub mod dates;
pub mod devices;
pub mod error;
pub mod input;
pub mod live;
pub mod log;
pub mod nodes;
pub mod nvattrs;
pub mod overview;
pub mod preference;
pub mod print;
pub mod qdevice;
pub mod report;
pub mod roles;
pub mod rules;
pub mod secret_parameter;
pub mod secrets;
pub mod simulation;
pub mod ssh;
pub mod takeover;
pub mod tickets;
pub mod timeouts;
pub mod verify;

pub use cib_model::exit;
