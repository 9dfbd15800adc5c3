//! Looks at this host for whatever else has to do with the cluster's resources. Only [`guard::files`] changes
//! anything.
//!
//! The tools use it for their own host, and each daemon to answer the tools of the other nodes.

#![forbid(unsafe_code)]

mod boot;
pub mod firewall;
pub mod guard;
mod listeners;
pub mod person;
pub mod probes;
mod unit_files;

use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::path::Path;

use crm_api::inquiry::{HostAnswer, HostQuestion};
use resource_agents_agents::{needed_address, node_address};

pub use self::boot::{Boot, UNIT_DIRECTORIES, restarts_at_boot};
pub use self::listeners::all as listeners;

/// Blocks on the file system, and on DNS for the names in `corosync.conf`.
pub fn answer(question: &HostQuestion) -> HostAnswer {
    let mut answer = HostAnswer::default();

    let boot = Boot::new(Path::new("/"));
    for footprint in &question.footprints {
        if let Some(starter) = boot.starter(footprint) {
            answer.starters.push((footprint.clone(), starter));
        }
    }

    for (ip, nic) in &question.claimed {
        if let Some(reason) = node_address(*ip, nic.as_deref()).or_else(|| needed_address(*ip)) {
            answer.taken.push((*ip, reason));
        }
    }

    answer.lacking = question.published.iter().copied().filter(|ip| lacks_address(*ip)).collect();
    if question.wants_listeners {
        answer.listeners = listeners::all();
    }
    answer
}

/// Whether the kernel would refuse to let a server listen on an address. That also heeds `ip_nonlocal_bind`.
pub fn lacks_address(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}
