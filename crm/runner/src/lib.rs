//! Runs agents on this host, for the cluster daemon, the remote daemon and the stand-alone daemons.
//!
//! [`Agents`] runs resource agents and systemd units, [`fence`] runs fence agents, and [`alerts`] runs alert
//! agents. All child processes go through [`process`]. Results and detected failures are sent to the caller's
//! main loop as node inputs ([`Inputs`]); the decisions are made there.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]

mod address_watcher;
pub mod alerts;
mod bundles;
mod denials;
pub mod environment;
mod exit_watcher;
pub mod fence;
mod file_worker;
pub mod fs;
pub mod inherited;
mod lookup;
pub mod orphans;
pub mod paths;
pub mod process;
pub mod procfs;
mod programs;
pub mod readiness;
mod reserve;
pub mod resource;
mod secrets;
pub mod servers;
mod service_logs;
pub mod shortage;
mod sink;
mod space;
mod start_params;
pub mod stderr;
mod systemd;
pub mod tasks;
mod used_secrets;

pub use file_worker::FileWorker;
pub use process::KillHandles;
pub use resource::Agents;
pub use secrets::Secrets;
pub use service_logs::ServiceLogs;
pub use sink::{InputSink, Inputs, input_channel};
pub use start_params::StartParams;
pub use systemd::guard::configure as configure_guards;
