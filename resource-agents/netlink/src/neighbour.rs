//! The neighbour table: IP addresses with their hardware addresses.

use std::net::IpAddr;

use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::neighbour::NeighbourMessage;
use nix::libc;

use crate::wire::{self, Attributes};
use crate::{Error, Netlink};

/// The length of `struct ndmsg`.
const HEADER: usize = 12;

/// One entry of the neighbour (ARP or ND) table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Neighbour {
    /// Interface number.
    pub link: u32,
    /// The neighbour's address.
    pub ip: IpAddr,
    /// Hardware address, if known.
    pub mac: Option<Vec<u8>>,
}

impl Netlink {
    /// Lists the neighbour table of the namespace, both families.
    pub fn neighbours(&mut self) -> Result<Vec<Neighbour>, Error> {
        let request = RouteNetlinkMessage::GetNeighbour(NeighbourMessage::default());
        self.dump(request, "list neighbours", decode)
    }
}

fn decode(entry: &[u8]) -> Option<Neighbour> {
    if !wire::is_ip(entry) {
        return None;
    }
    let attributes = Attributes(entry.get(HEADER..)?);
    Some(Neighbour {
        link: wire::u32_at(entry, 4)?,
        ip: attributes.ip(libc::NDA_DST)?,
        mac: attributes.get(libc::NDA_LLADDR).map(<[u8]>::to_vec),
    })
}
