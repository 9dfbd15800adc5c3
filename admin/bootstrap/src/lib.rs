//! Cluster setup: edits `corosync.conf`, installs it and the key on a host, transfers both to new nodes, and
//! controls the daemon's systemd unit.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]
#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod backup;
pub mod conf;
pub mod files;
pub mod firewall;
pub mod host;
pub mod invitation;
pub mod join;
pub mod links;
pub mod reboot;
pub mod service;
pub mod witness;
