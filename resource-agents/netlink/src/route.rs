//! Routes: listing, adding, removing.

use std::net::IpAddr;

use netlink_packet_core::{NLM_F_CREATE, NLM_F_EXCL};
use netlink_packet_route::route::{
    RouteAttribute, RouteHeader, RouteMessage, RouteProtocol, RouteScope, RouteType,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};
use nix::libc;

use crate::wire::{self, Attributes};
use crate::{Error, Netlink};

/// The length of `struct rtmsg`.
const HEADER: usize = 12;
/// The length of `struct rtnexthop`.
const NEXT_HOP_HEADER: usize = 8;

/// One unicast route. A route with several next hops is listed once for each.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    /// Destination network; `None` is the default route (of the family of `gateway`).
    pub destination: Option<IpAddr>,
    /// Length of the network part in bits; 0 for the default route.
    pub prefix_len: u8,
    /// True for IPv6.
    pub ipv6: bool,
    /// Next hop; none for a network on the link.
    pub gateway: Option<IpAddr>,
    /// Interface number.
    pub link: Option<u32>,
    /// Preferred source address.
    pub preferred_source: Option<IpAddr>,
    /// Lower is preferred.
    pub metric: u32,
    /// The number of its routing table. Each VRF has one, and policy routing adds further ones.
    pub table: u32,
}

/// A route to be added.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewRoute {
    /// Network and its prefix length; `None` is the default route.
    pub destination: Option<(IpAddr, u8)>,
    /// Next hop; none for a network on the link.
    pub gateway: Option<IpAddr>,
    /// Interface number; may be left to the kernel when there is a gateway.
    pub link: Option<u32>,
    /// Preferred source address.
    pub preferred_source: Option<IpAddr>,
}

fn message_for(new: &NewRoute) -> RouteMessage {
    let mut message = RouteMessage::default();
    let any = new.destination.map(|(ip, _)| ip).or(new.gateway).or(new.preferred_source);
    let ipv6 = any.is_some_and(|ip| ip.is_ipv6());
    message.header.address_family = if ipv6 { AddressFamily::Inet6 } else { AddressFamily::Inet };
    message.header.table = RouteHeader::RT_TABLE_MAIN;
    message.header.protocol = RouteProtocol::Static;
    message.header.kind = RouteType::Unicast;
    message.header.scope =
        if new.gateway.is_some() || ipv6 { RouteScope::Universe } else { RouteScope::Link };
    if let Some((ip, prefix_len)) = new.destination {
        message.header.destination_prefix_length = prefix_len;
        message.attributes.push(RouteAttribute::Destination(ip.into()));
    }
    if let Some(gateway) = new.gateway {
        message.attributes.push(RouteAttribute::Gateway(gateway.into()));
    }
    if let Some(link) = new.link {
        message.attributes.push(RouteAttribute::Oif(link));
    }
    if let Some(source) = new.preferred_source {
        message.attributes.push(RouteAttribute::PrefSource(source.into()));
    }
    message
}

impl Netlink {
    /// Lists the unicast routes of the main table, both families.
    pub fn routes(&mut self) -> Result<Vec<Route>, Error> {
        self.routes_where(Route::is_in_main_table)
    }

    /// Lists the unicast routes of all tables that `is_wanted` accepts. A router can have millions, and the others
    /// take no memory.
    pub fn routes_where(
        &mut self,
        is_wanted: impl Fn(&Route) -> bool,
    ) -> Result<Vec<Route>, Error> {
        let request_for = |family| {
            let mut message = RouteMessage::default();
            message.header.address_family = family;
            RouteNetlinkMessage::GetRoute(message)
        };
        let decode = |entry: &[u8]| {
            let mut routes = Route::decode(entry).unwrap_or_default();
            routes.retain(&is_wanted);
            routes
        };
        self.dump_ip(request_for, "list routes", decode)
    }

    /// Adds a route; one that is already there is refused with `EEXIST`.
    pub fn add_route(&mut self, new: &NewRoute) -> Result<(), Error> {
        let request = RouteNetlinkMessage::NewRoute(message_for(new));
        self.request(request, NLM_F_CREATE | NLM_F_EXCL, || format!("add route {new:?}"))
    }

    /// Removes a route; one that is not there is refused with `ESRCH`.
    pub fn delete_route(&mut self, route: &NewRoute) -> Result<(), Error> {
        let request = RouteNetlinkMessage::DelRoute(message_for(route));
        self.request(request, 0, || format!("remove route {route:?}"))
    }
}

impl Route {
    /// The number of the main routing table.
    pub const MAIN_TABLE: u32 = libc::RT_TABLE_MAIN as u32;

    pub fn is_in_main_table(&self) -> bool {
        self.table == Route::MAIN_TABLE
    }

    /// Decodes an entry of the kernel into a route for each next hop. `None` if it is malformed, or no unicast route.
    fn decode(entry: &[u8]) -> Option<Vec<Route>> {
        let [family, prefix_len, _, _, short_table, _, _, kind] = *entry.first_chunk()?;
        // The kernel also lists what it has cached about single hosts, after a redirect for example.
        let is_cached = wire::u32_at(entry, 8)? & libc::RTM_F_CLONED != 0;
        if kind != libc::RTN_UNICAST || is_cached {
            return None;
        }

        let attributes = Attributes(entry.get(HEADER..)?);
        let destination = match attributes.get(libc::RTA_DST) {
            Some(bytes) => Some(wire::ip_of(bytes)?),
            None => None,
        };
        let route = Route {
            destination,
            prefix_len,
            ipv6: libc::c_int::from(family) == libc::AF_INET6,
            gateway: None,
            link: None,
            preferred_source: attributes.ip(libc::RTA_PREFSRC),
            metric: attributes.number(libc::RTA_PRIORITY).unwrap_or(0),
            table: attributes.number(libc::RTA_TABLE).unwrap_or(short_table.into()),
        };

        let Some(mut hops) = attributes.get(libc::RTA_MULTIPATH) else {
            return Some(vec![route.through(attributes.number(libc::RTA_OIF), attributes)?]);
        };
        let mut routes = Vec::new();
        while let Some(length) = wire::u16_at(hops, 0).map(usize::from) {
            let hop_attributes = Attributes(hops.get(NEXT_HOP_HEADER..length)?);
            routes.extend(route.through(wire::u32_at(hops, 4), hop_attributes));
            hops = hops.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
        Some(routes)
    }

    /// This route with one next hop. `None` if the gateway is malformed, because it would look like a direct route.
    fn through(&self, link: Option<u32>, hop: Attributes<'_>) -> Option<Route> {
        let gateway = if let Some(bytes) = hop.get(libc::RTA_GATEWAY) {
            Some(wire::ip_of(bytes)?)
        } else if let Some(via) = hop.get(libc::RTA_VIA) {
            // A gateway of the other family, after two bytes that name that family.
            Some(wire::ip_of(via.get(2..)?)?)
        } else {
            None
        };
        Some(Route { link, gateway, ..self.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::tests::attribute;

    #[test]
    fn a_route_with_a_malformed_gateway_is_no_direct_route() {
        let header = [2, 0, 0, 0, libc::RT_TABLE_MAIN, 0, 0, libc::RTN_UNICAST, 0, 0, 0, 0];
        let decoded = |gateway: &[u8]| {
            Route::decode(&[&header[..], &attribute(libc::RTA_GATEWAY, gateway)].concat())
        };

        assert_eq!(decoded(&[10, 0, 0, 1]).unwrap()[0].gateway, Some([10, 0, 0, 1].into()));
        assert_eq!(decoded(&[10, 0, 0]), None);
    }
}
