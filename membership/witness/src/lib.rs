//! Drivers for the quorum device protocol (`membership-qdevice`): sockets, timers and heuristics commands.
//! They contain no policy.

#![forbid(unsafe_code)]

mod certificates;
mod checks;
mod clock;
mod mailbox;
mod node;
mod server;
mod show;
mod stream;
mod tools;

use std::net::IpAddr;
use std::path::PathBuf;

pub use certificates::{Holder, SeenCertificate};
pub use membership_qdevice::server::Settings;
pub use membership_qdevice::wire::Tls;
pub use node::{Device, Verdict, Vote};
pub use server::run;

#[derive(Clone, Debug)]
pub struct Options {
    /// The address to listen on; `None` for all addresses.
    pub address: Option<IpAddr>,
    pub port: u16,
    pub settings: Settings,
    /// The local socket for tools.
    pub socket: PathBuf,
}
