//! The daemon: carries out the effects of one node's machines.
//!
//! It translates and routes. All decisions are made in `crm-node` and below.

mod addresses;
mod agents;
mod alerts;
mod alive;
mod alone;
mod archive;
mod bundles;
mod clock;
mod complaints;
mod daemon;
mod deaths;
mod disks;
mod environment;
mod errands;
mod fence;
mod files;
mod folder;
mod host;
mod idle;
mod inputs;
mod ipc;
mod kept_attributes;
mod libraries;
mod load;
mod lock;
mod log;
mod orphans;
mod panics;
mod plan;
mod process;
mod procfs;
mod queue;
mod record;
mod remote_nodes;
mod remoted;
mod ring;
mod running;
mod secrets;
mod started;
mod statistics;
mod surveys;
mod systemd;
mod tasks;
mod turns;
mod vips;
mod watch;
mod watchdog;

use std::path::PathBuf;

use membership_base::{PROTOCOL, Versions};

pub use alone::run_alone;
pub use daemon::run;
pub use files::{CibFiles, Loaded};
pub use ipc::{CHECK_PASSWORD, check_password};
pub use log::Log;
pub use remoted::{leave_first_place, run_remote};
pub use watch::watch_disks;

/// The paths that the daemon uses.
#[derive(Clone, Debug)]
pub struct Options {
    /// `corosync.conf`.
    pub config: PathBuf,
    /// The folder with the CIB (`cib/`), the inputs of plans (`pengine/`), the history
    /// (`systole/`), and the state of the ring.
    pub state_dir: PathBuf,
    /// The folder with the socket, and with the records of started resources (`started/`).
    pub run_dir: PathBuf,
    /// The name of the local node; if it is not given, it is found by host name or address.
    pub node: Option<String>,
    /// Use the Corosync that runs on this host, instead of a ring of our own.
    pub on_corosync: bool,
    /// The versions of the protocol between nodes to offer; others than [`PROTOCOL`] only to test how
    /// releases work together.
    pub versions: Versions,
}

impl Default for Options {
    fn default() -> Options {
        let run_dir = std::env::var_os("SYSTOLE_RUN_DIR").unwrap_or_else(|| "/run/systole".into());
        Options {
            config: "/etc/corosync/corosync.conf".into(),
            state_dir: "/var/lib/pacemaker".into(),
            run_dir: run_dir.into(),
            node: None,
            on_corosync: false,
            versions: PROTOCOL,
        }
    }
}
