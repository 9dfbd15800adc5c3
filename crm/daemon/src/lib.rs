//! The daemon: connects a node's pure state machines to the host.
//!
//! It turns ring messages, tool requests, timers and agent results into inputs, and executes the
//! resulting effects. It authenticates clients, but all decisions, including authorization, are
//! made in `crm-node` and the crates below it.
//!
//! [`run`] is the daemon of a cluster node, and [`run_remote`] that of a remote node.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]

mod addresses;
mod clock;
mod daemon;
mod environment;
mod event_queue;
mod expiries;
mod heartbeat;
mod host_query;
mod ipc;
mod models;
mod planner;
mod remote_nodes;
mod remoted;
mod ring;
mod runtime;
mod self_fence;
mod standalone;
mod statistics;
mod storage;

use std::path::PathBuf;

use crm_procedures::Workloads;
use membership_base::{PROTOCOL, Versions};

pub use crm_logging::Log;
pub use daemon::run;
pub use ipc::{CHECK_PASSWORD, check_password};
pub use remoted::{fork_if_init, run_remote};
pub use self_fence::host::is_container;
pub use self_fence::sbd_watch::watch_disks;
pub use standalone::run_standalone;
pub use storage::cib::{CibFiles, Loaded};

/// The daemon's startup options.
#[derive(Clone, Debug)]
pub struct Options {
    /// `corosync.conf`.
    pub config: PathBuf,
    /// The directory with the CIB (`cib/`), scheduler inputs (`pengine/`), the history (`systole/`), and the
    /// ring state.
    pub state_dir: PathBuf,
    /// The directory with the socket and the records of started resources (`started/`).
    pub run_dir: PathBuf,
    /// The name of the local node; if it is not given, it is found by host name or address.
    pub node: Option<String>,
    /// Use the Corosync on this host instead of the built-in ring.
    pub on_corosync: bool,
    /// The node protocol versions to offer. Differs from [`PROTOCOL`] only in mixed-release tests.
    pub versions: Versions,
    /// The version that the daemon reports to tools.
    pub build: &'static str,
    /// The workload-specific logic that procedures and health checks use.
    pub workloads: Workloads,
}

impl Options {
    /// The options for a daemon with the standard paths.
    pub fn new(workloads: Workloads) -> Options {
        let run_dir = std::env::var_os("SYSTOLE_RUN_DIR").unwrap_or_else(|| "/run/systole".into());
        Options {
            config: "/etc/corosync/corosync.conf".into(),
            state_dir: "/var/lib/pacemaker".into(),
            run_dir: run_dir.into(),
            node: None,
            on_corosync: false,
            versions: PROTOCOL,
            build: env!("CARGO_PKG_VERSION"),
            workloads,
        }
    }
}
