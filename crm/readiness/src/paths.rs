//! Finds out with real packets whether the other nodes reach the ports that this node needs.
//!
//! In a *trial*, this node listens behind its firewall, without taking any port, and asks other members to send a
//! probe to each [`Need`]. It repeats what has not arrived, in other sizes too. The [`Findings`] are a node attribute,
//! which the health and the scheduler act on. `crm/runner/src/paths.rs` does the [`Job`]s.
//!
//! Invariants:
//! - a port counts as closed only to a member that has confirmed sending to it in each round;
//! - a trial that could not be completed changes no finding;
//! - each request gets exactly one answer.

mod findings;
mod machine;
#[cfg(test)]
mod tests;
mod trial;

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::ops::Range;

use serde::{Deserialize, Serialize};

pub use findings::{ATTRIBUTE, Closed, Findings, Firewall, Narrow, Tried};
pub use machine::{Effect, Input, Paths};

/// The source ports of probes, which tell the trial, the sender and the size. Linux gives no client such a port by
/// default.
pub const MARKS: Range<u16> = 61_440..62_464;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Port {
    pub number: u16,
    #[serde(default)]
    pub is_udp: bool,
}

impl Port {
    pub fn tcp(number: u16) -> Port {
        Port { number, is_udp: false }
    }

    /// As firewalls spell it.
    pub fn protocol(self) -> &'static str {
        if self.is_udp { "udp" } else { "tcp" }
    }
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} port {}", self.protocol().to_uppercase(), self.number)
    }
}

/// Who connects to a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Purpose {
    /// Each other node of a replicated service.
    Peers,
    /// The other node of a pair that replicates over one connection, whichever of the two makes it.
    Partner,
    /// The nodes only stand in for the clients, so it is closed if none of them gets through.
    Clients,
    /// A host that joins the cluster.
    Join,
}

/// Which of this node's addresses is meant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Place {
    /// The first one in `corosync.conf`.
    Ring,
    Own(IpAddr),
    /// Its own address in the network of these virtual ones. Without one, that of the ring.
    Beside(Vec<IpAddr>),
}

/// Ports of this node that others have to reach.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Need {
    /// Empty for [`Purpose::Join`].
    pub service: String,
    pub purpose: Purpose,
    pub place: Place,
    /// Empty for an ordinary server. Its ports are those on which it listens on any node.
    pub ports: BTreeSet<Port>,
    /// The nodes that may run the service.
    pub nodes: BTreeSet<String>,
}

impl Need {
    /// The TCP port at which a member hands the cluster's files to a new node.
    pub fn of_join(port: u16) -> Need {
        Need {
            service: String::new(),
            purpose: Purpose::Join,
            place: Place::Ring,
            ports: [Port::tcp(port)].into(),
            nodes: BTreeSet::new(),
        }
    }
}

/// What a [`Place`] is on this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    pub address: IpAddr,
    pub name: String,
    pub mtu: u32,
}

/// The size of a probe. A datagram would reach a running server, so only those for TCP have a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Size {
    Empty,
    /// It fits any path, and so tells a small MTU from a firewall that drops each SYN with a payload.
    Small,
    /// That of plain Ethernet.
    Standard,
    /// The MTU of both ends.
    Full,
}

impl Size {
    pub const ALL: [Size; 4] = [Size::Empty, Size::Small, Size::Standard, Size::Full];

    /// The bytes of the IP packet; 0 stands for its headers alone.
    pub fn bytes(self, mtu: u32) -> u32 {
        match self {
            Size::Empty => 0,
            Size::Small => mtu.min(576),
            Size::Standard => mtu.min(1500),
            Size::Full => mtu,
        }
    }
}

/// An address and a port of the node that asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Target {
    pub address: IpAddr,
    pub port: Port,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    pub target: Target,
    pub size: Size,
    /// That of the target's interface.
    pub mtu: u32,
    /// The source port, out of [`MARKS`].
    pub mark: u16,
}

/// How a member has sent its probes to one address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    pub target: IpAddr,
    pub source: IpAddr,
    /// The bytes of a probe of [`Size::Full`].
    pub mtu: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// The probes that each of these members is to send to the sender.
    Ask { trial: u32, round: u8, probes: Vec<(String, Vec<Probe>)> },
    /// An address to which it could not send has no route here.
    Sent { asker: String, trial: u32, round: u8, routes: Vec<Route> },
}

/// The work of the driver. Its results are [`Input`]s.
#[derive(Debug, PartialEq, Eq)]
pub enum Job {
    /// Report the probes that pass the firewall at these places, until [`Job::StopListening`].
    Listen {
        trial: u32,
        places: Vec<Place>,
    },
    StopListening,
    Send {
        asker: String,
        trial: u32,
        round: u8,
        probes: Vec<Probe>,
    },
    /// Find this host's firewall for the packets from each of these addresses, which arrive on the named interface.
    Identify {
        trial: u32,
        sources: Vec<(IpAddr, String)>,
    },
}
