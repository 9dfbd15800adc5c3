//! Events: addresses that cannot be used any more.

use std::collections::BTreeSet;
use std::net::IpAddr;

use netlink_packet_core::NetlinkPayload;
use netlink_packet_route::RouteNetlinkMessage;
use netlink_sys::Socket;

use crate::socket::{LINKS_AND_ADDRESSES, Packets, connect};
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
            let mut lost = Vec::new();
            for packet in Packets(&data) {
                let packet = packet
                    .map_err(|detail| Error::Decode { what: "read an event".to_owned(), detail })?;
                if let NetlinkPayload::InnerMessage(event) = packet.payload {
                    lost.extend(self.lost_by(event)?);
                }
            }
            if !lost.is_empty() {
                return Ok(lost);
            }
        }
    }

    fn lost_by(&mut self, event: RouteNetlinkMessage) -> Result<Vec<IpAddr>, Error> {
        match event {
            RouteNetlinkMessage::DelAddress(message) => {
                Ok(Address::from_message(message).map(|address| address.ip).into_iter().collect())
            }
            RouteNetlinkMessage::NewLink(message) => {
                let link = Link::from_message(message);
                if link.up {
                    self.down.remove(&link.index);
                } else if self.down.insert(link.index) {
                    let all = self.netlink.addresses()?.into_iter();
                    return Ok(all.filter(|a| a.link == link.index).map(|a| a.ip).collect());
                }
                Ok(Vec::new())
            }
            // The addresses of an interface that is removed are reported one by one.
            RouteNetlinkMessage::DelLink(message) => {
                self.down.remove(&message.header.index);
                Ok(Vec::new())
            }
            _ => Ok(Vec::new()),
        }
    }
}
