//! Links, addresses, bridges and veth pairs through rtnetlink, and TCP connections, synchronously.
//!
//! It is synchronous because agents and the simulated hosts have no async runtime; the daemon waits
//! for [`AddressRemovals`] on a thread of its own. A [`Netlink`] is a socket in the network namespace of the
//! thread that opened it, and stays there even if the thread enters another one.
//!
//! Invariants:
//! - every request is acknowledged by the kernel (`NLM_F_ACK`) or is a dump read to its end, unless its socket is closed;
//! - an interrupted dump of rtnetlink is repeated, so that a listing is always consistent;
//! - an entry that cannot be decoded affects no other. An address is not left out silently, because its resource
//!   would then seem to be stopped: see [`AddressListing`].

#![forbid(unsafe_code)]

mod address;
mod changes;
mod connections;
mod link;
mod losses;
mod neighbour;
mod route;
mod socket;
mod uplink;
mod wire;

pub use address::{Address, AddressListing, NewAddress, UndecodableAddress, same_network};
pub use changes::Changes;
pub use connections::visit_connections;
pub use link::{Link, LinkKind, VethPeer};
pub use losses::AddressRemovals;
pub use neighbour::Neighbour;
pub use route::{NewRoute, Route};
pub use socket::{Error, Netlink};

use std::os::fd::BorrowedFd;

/// A network namespace, as named in a request.
#[derive(Debug, Clone, Copy)]
pub enum Namespace<'a> {
    /// The network namespace of the process with this id (as seen by the caller).
    Pid(u32),
    /// The namespace behind an open `/proc/PID/ns/net` or a bind mount of one.
    Fd(BorrowedFd<'a>),
}
