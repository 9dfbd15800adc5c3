//! Simulated hosts on one machine: namespaces, bridges, and power control through an embedded BMC.
//!
//! Each host has its own network, PID, mount, UTS and IPC namespaces, and a PID 1 that starts one command and
//! reaps orphans. A "switch" (a network namespace with two bridges) connects the hosts: one bridge for
//! cluster traffic (`eth0`), one for the BMCs (`eth1`). Nothing is left on the machine: no named namespace,
//! interface, address or mount. This requires root, or [`become_root`] at the start of `main`, but no
//! external command.
//!
//! Invariants:
//! - a host that is powered off cannot respond: its cable is unplugged before its processes are killed, and
//!   `power_off` returns only after the last one has exited;
//! - all hosts terminate with the creating process, however it exits: each PID 1 watches a pipe to that
//!   process, and a namespace terminates with its PID 1, so Ctrl-C needs no handler;
//! - a BMC is independent of its host: it responds while the host is off, unless the power cord is pulled.
//!
//! Addresses, which only exist in the namespaces: host N has 10.77.0.N/24 and fd77::N/64 on `eth0` and
//! 10.77.1.(100+N)/24 on `eth1`; its BMC is 10.77.1.N port 623.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]

mod behavior;
mod chassis;
mod config;
mod exec;
mod host;
mod hosts;
mod init;
mod inner;
mod lossy;
mod mounts;
mod namespace;
mod power;
mod power_log;
mod stage;
mod switch;

pub use behavior::{BmcBehavior, PowerReading};
pub use config::{BmcSettings, Config, HostConfig};
pub use exec::Output;
pub use hosts::Hosts;
pub use lossy::DiskFault;
pub use namespace::NetworkNamespace;
pub use power_log::{PowerEvent, PowerLog};
pub use stage::become_root;

use std::io;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A system call failed.
    #[error("cannot {what}: {source}")]
    System {
        /// The attempted operation.
        what: String,
        source: io::Error,
    },
    /// A netlink request failed.
    #[error(transparent)]
    Network(#[from] resource_agents_netlink::Error),
    /// There is no host of this name.
    #[error("there is no host named {0}")]
    NoSuchHost(String),
    /// The host is powered off.
    #[error("host {0} is off")]
    Off(String),
    /// The host cannot be powered on.
    #[error("the power cord of host {0} is pulled")]
    Unplugged(String),
    /// The configuration is invalid.
    #[error("{0}")]
    Config(String),
    /// Another run is using the work directory.
    #[error("the work directory {0} is in use by another run")]
    Busy(String),
}

impl Error {
    pub(crate) fn system(what: impl Into<String>, source: impl Into<io::Error>) -> Self {
        Self::System { what: what.into(), source: source.into() }
    }
}

/// Adds the attempted operation to a system error.
pub(crate) trait Context<T> {
    fn context(self, what: impl FnOnce() -> String) -> Result<T, Error>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn context(self, what: impl FnOnce() -> String) -> Result<T, Error> {
        self.map_err(|error| Error::System { what: what(), source: error.into() })
    }
}
