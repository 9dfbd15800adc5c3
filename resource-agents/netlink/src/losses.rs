//! Events: addresses that cannot be used any more.

use std::collections::BTreeSet;
use std::net::IpAddr;

use netlink_sys::Socket;
use nix::libc;

use crate::socket::{LINKS_AND_ADDRESSES, connect};
use crate::wire::{self, Packet};
use crate::{Address, Error, Link, Netlink};

/// Reports the addresses of the calling thread's network namespace that are removed, or whose interface
/// is set down. An interface that loses its carrier keeps its addresses, and is not reported.
pub struct AddressRemovals {
    socket: Socket,
    netlink: Netlink,
    /// Interfaces already reported as down. The kernel repeats the state with every interface change.
    down: BTreeSet<u32>,
}

impl AddressRemovals {
    /// Subscribes to the events.
    pub fn open() -> Result<Self, Error> {
        let (socket, netlink) = (connect(LINKS_AND_ADDRESSES)?, Netlink::open()?);
        Ok(Self { socket, netlink, down: BTreeSet::new() })
    }

    /// Waits for the next loss. The address may be back already, and may be reported more than once.
    ///
    /// # Errors
    /// If events may have been missed, e.g. after an overrun. The caller must then reopen the socket and
    /// check all addresses.
    pub fn wait(&mut self) -> Result<Vec<IpAddr>, Error> {
        loop {
            let (data, _) = self.socket.recv_from_full().map_err(Error::Socket)?;
            let packets = wire::packets(&data)
                .map_err(|detail| Error::Decode { what: "read an event".to_owned(), detail })?;

            let mut lost = Vec::new();
            for event in &packets {
                lost.extend(self.lost_by(event)?);
            }
            if !lost.is_empty() {
                return Ok(lost);
            }
        }
    }

    fn lost_by(&mut self, event: &Packet<'_>) -> Result<Vec<IpAddr>, Error> {
        if event.kind == libc::RTM_DELADDR {
            let address = Address::decode(event.body).and_then(Result::ok);
            return Ok(address.map(|address| address.ip).into_iter().collect());
        }

        // A bridge reports the changes of its ports with the same kinds of message, in a family of its own.
        let is_about_link = matches!(event.kind, libc::RTM_NEWLINK | libc::RTM_DELLINK)
            && wire::family_of(event.body) == Some(libc::AF_UNSPEC);
        if is_about_link && let Some(link) = Link::decode(event.body) {
            // The addresses of an interface that is removed are reported one by one.
            if link.up || event.kind == libc::RTM_DELLINK {
                self.down.remove(&link.index);
            } else if self.down.insert(link.index) {
                let mut addresses = self.netlink.addresses()?;
                addresses.retain(|address| address.link == link.index);
                return Ok(addresses.iter().map(|address| address.ip).collect());
            }
        }
        Ok(Vec::new())
    }
}
