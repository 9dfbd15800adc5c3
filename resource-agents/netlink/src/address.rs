//! Addresses: listing, adding with label, flags and lifetimes, removing.

use std::net::{IpAddr, Ipv4Addr};

use netlink_packet_core::{NLM_F_CREATE, NLM_F_EXCL};
use netlink_packet_route::address::{
    AddressAttribute, AddressFlags, AddressHeaderFlags, AddressMessage, AddressScope, CacheInfo,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};
use nix::libc;

use crate::wire::{self, Attributes};
use crate::{Error, Netlink};

/// The length of `struct ifaddrmsg`.
const HEADER: usize = 8;

/// One address on one interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    /// Interface number.
    pub link: u32,
    /// The address itself (for IPv4 the local end).
    pub ip: IpAddr,
    /// Length of the network part in bits.
    pub prefix_len: u8,
    /// IPv4 label, such as `eth0:vip`.
    pub label: Option<String>,
    /// IPv4 broadcast address.
    pub broadcast: Option<Ipv4Addr>,
    /// Duplicate address detection is in progress: the address cannot be used yet.
    pub tentative: bool,
    /// Duplicate address detection found another owner.
    pub dad_failed: bool,
    /// Not used as the source of new connections.
    pub deprecated: bool,
    /// A secondary (IPv4) or temporary (IPv6) address.
    pub secondary: bool,
    /// Has a limited lifetime: it comes from DHCP or a router advertisement.
    pub dynamic: bool,
    /// Valid on this link or this host only.
    pub local_scope: bool,
}

/// An entry of the kernel whose IP address is missing or malformed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UndecodableAddress {
    /// Interface number.
    pub link: u32,
    /// True for IPv6.
    pub ipv6: bool,
}

/// All addresses of a namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AddressListing {
    pub addresses: Vec<Address>,
    /// Each of these could be any address on its interface.
    pub undecodable: Vec<UndecodableAddress>,
}

/// An address to be added.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewAddress {
    /// Interface number.
    pub link: u32,
    pub ip: IpAddr,
    /// Length of the network part in bits.
    pub prefix_len: u8,
    /// IPv4 label of at most 15 bytes.
    pub label: Option<String>,
    /// IPv4 broadcast address, if any.
    pub broadcast: Option<Ipv4Addr>,
    /// IPv6: use at once, without duplicate address detection.
    pub nodad: bool,
    /// IPv6: for how many seconds the address is preferred as a source; 0 for never, `None` for
    /// ever.
    pub preferred_lft_s: Option<u32>,
    /// Do not create a route to the address's network.
    pub no_prefix_route: bool,
}

impl NewAddress {
    /// An address with default settings.
    pub fn new(link: u32, ip: IpAddr, prefix_len: u8) -> Self {
        Self {
            link,
            ip,
            prefix_len,
            label: None,
            broadcast: None,
            nodad: false,
            preferred_lft_s: None,
            no_prefix_route: false,
        }
    }
}

fn family(ip: IpAddr) -> AddressFamily {
    if ip.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 }
}

fn message_for(link: u32, ip: IpAddr, prefix_len: u8) -> AddressMessage {
    let mut message = AddressMessage::default();
    message.header.family = family(ip);
    message.header.prefix_len = prefix_len;
    message.header.index = link;
    message.attributes.push(AddressAttribute::Local(ip));
    message.attributes.push(AddressAttribute::Address(ip));
    message
}

impl Netlink {
    /// Lists the addresses of both families in the namespace. To prove that an address is absent, use
    /// [`Netlink::address_listing`].
    pub fn addresses(&mut self) -> Result<Vec<Address>, Error> {
        Ok(self.address_listing()?.addresses)
    }

    /// Like `addresses`, with the entries that could not be decoded.
    pub fn address_listing(&mut self) -> Result<AddressListing, Error> {
        let request_for = |family| {
            let mut message = AddressMessage::default();
            message.header.family = family;
            RouteNetlinkMessage::GetAddress(message)
        };
        let entries = self.dump_ip(request_for, "list addresses", Address::decode)?;

        let mut listing = AddressListing::default();
        for entry in entries {
            match entry {
                Ok(address) => listing.addresses.push(address),
                Err(undecodable) => listing.undecodable.push(undecodable),
            }
        }
        Ok(listing)
    }

    /// Adds an address. An address that is already there is refused with `EEXIST`.
    pub fn add_address(&mut self, new: &NewAddress) -> Result<(), Error> {
        let flags = NLM_F_CREATE | NLM_F_EXCL;
        let mut message = message_for(new.link, new.ip, new.prefix_len);
        if new.ip.is_loopback() {
            message.header.scope = AddressScope::Host;
        }
        let mut address_flags = AddressFlags::empty();
        if new.nodad {
            message.header.flags |= AddressHeaderFlags::Nodad;
            address_flags |= AddressFlags::Nodad;
        }
        if new.no_prefix_route {
            address_flags |= AddressFlags::Noprefixroute;
        }
        if !address_flags.is_empty() {
            message.attributes.push(AddressAttribute::Flags(address_flags));
        }
        if let Some(label) = &new.label {
            message.attributes.push(AddressAttribute::Label(label.clone()));
        }
        if let Some(broadcast) = new.broadcast {
            message.attributes.push(AddressAttribute::Broadcast(broadcast));
        }
        if let Some(seconds) = new.preferred_lft_s {
            let mut lifetimes = CacheInfo::default();
            lifetimes.ifa_preferred = seconds;
            lifetimes.ifa_valid = u32::MAX;
            message.attributes.push(AddressAttribute::CacheInfo(lifetimes));
        }
        self.request(RouteNetlinkMessage::NewAddress(message), flags, || {
            format!("add address {}/{} to interface number {}", new.ip, new.prefix_len, new.link)
        })
    }

    /// Removes an address. One that is not there is refused with `EADDRNOTAVAIL`.
    pub fn delete_address(&mut self, link: u32, ip: IpAddr, prefix_len: u8) -> Result<(), Error> {
        let message = message_for(link, ip, prefix_len);
        self.request(RouteNetlinkMessage::DelAddress(message), 0, || {
            format!("remove address {ip}/{prefix_len} from interface number {link}")
        })
    }
}

impl Address {
    /// Decodes an entry of the kernel. `None` if it belongs to a protocol other than IP.
    pub(crate) fn decode(entry: &[u8]) -> Option<Result<Address, UndecodableAddress>> {
        if !wire::is_ip(entry) {
            return None;
        }
        let [family, prefix_len, short_flags, scope] = *entry.first_chunk()?;
        let link = wire::u32_at(entry, 4)?;
        let attributes = Attributes(entry.get(HEADER..)?);

        // On a point-to-point link, `IFA_ADDRESS` is the other end.
        let local = attributes.get(libc::IFA_LOCAL).or_else(|| attributes.get(libc::IFA_ADDRESS));
        let Some(ip) = local.and_then(wire::ip_of) else {
            let ipv6 = libc::c_int::from(family) == libc::AF_INET6;
            return Some(Err(UndecodableAddress { link, ipv6 }));
        };

        let flags = attributes.number(libc::IFA_FLAGS).unwrap_or(short_flags.into());
        let flags = AddressFlags::from_bits_retain(flags);
        let broadcast = match attributes.ip(libc::IFA_BROADCAST) {
            Some(IpAddr::V4(broadcast)) => Some(broadcast),
            _ => None,
        };

        Some(Ok(Address {
            link,
            ip,
            prefix_len,
            label: attributes.text(libc::IFA_LABEL),
            broadcast,
            tentative: flags.contains(AddressFlags::Tentative),
            dad_failed: flags.contains(AddressFlags::Dadfailed),
            deprecated: flags.contains(AddressFlags::Deprecated),
            secondary: flags.contains(AddressFlags::Secondary),
            dynamic: !flags.contains(AddressFlags::Permanent),
            local_scope: scope != libc::RT_SCOPE_UNIVERSE,
        }))
    }
}

/// Whether both addresses are in one network of this prefix length.
pub fn same_network(a: IpAddr, b: IpAddr, prefix_len: u8) -> bool {
    let differing = match (a, b) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (u32::from(a) ^ u32::from(b)).leading_zeros(),
        (IpAddr::V6(a), IpAddr::V6(b)) => (u128::from(a) ^ u128::from(b)).leading_zeros(),
        _ => return false,
    };
    differing >= u32::from(prefix_len)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::tests::attribute;

    fn decoded(family: u8, attributes: &[Vec<u8>]) -> Option<Result<Address, UndecodableAddress>> {
        let header = [[family, 24, 0, 0], 7_u32.to_ne_bytes()].concat();
        Address::decode(&[header, attributes.concat()].concat())
    }

    #[test]
    fn an_address_with_a_label_in_latin_1_is_listed() {
        let attributes = [
            attribute(libc::IFA_LOCAL, &[10, 0, 0, 1]),
            attribute(libc::IFA_LABEL, b"eth0:\xe4\0"),
        ];
        assert_eq!(decoded(2, &attributes).unwrap().unwrap().ip.to_string(), "10.0.0.1");
    }

    #[test]
    fn a_malformed_address_is_reported_with_its_interface() {
        let found = decoded(2, &[attribute(libc::IFA_LOCAL, &[10, 0, 0])]);
        assert_eq!(found, Some(Err(UndecodableAddress { link: 7, ipv6: false })));
    }

    #[test]
    fn addresses_of_other_protocols_are_skipped() {
        const AF_MCTP: u8 = 45;
        assert_eq!(decoded(AF_MCTP, &[attribute(libc::IFA_LOCAL, &[8])]), None);
    }
}
