//! Selects the interface and prefix length for an address. Pure.

use std::net::{IpAddr, Ipv4Addr};

use resource_agents_netlink::{Address, Link, LinkKind, Route, same_network};

/// The configured address, and where to put it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AddressSpec {
    pub(super) ip: IpAddr,
    pub(super) prefix_len: Option<u8>,
    pub(super) nic: Option<String>,
}

/// The interface for the address.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Placement {
    pub(super) link: Link,
    pub(super) prefix_len: u8,
}

pub(super) fn bits_max(ip: IpAddr) -> u8 {
    if ip.is_ipv4() { 32 } else { 128 }
}

/// Reads a prefix length given in bits or, for IPv4, as a mask. `None` if it does not fit.
pub(super) fn prefix_len(text: &str, ip: IpAddr) -> Option<u8> {
    let text = text.trim();
    if let Ok(bits) = text.parse::<u8>() {
        return (bits <= bits_max(ip)).then_some(bits);
    }
    let mask = u32::from(text.parse::<Ipv4Addr>().ok().filter(|_| ip.is_ipv4())?);
    // Ones followed by zeros.
    (mask.leading_ones() + mask.trailing_zeros() == 32).then(|| mask.leading_ones() as u8)
}

/// The last address of the network, if it is large enough to have a broadcast address.
pub(super) fn last_of_network(ip: Ipv4Addr, prefix_len: u8) -> Option<Ipv4Addr> {
    (prefix_len < 31).then(|| Ipv4Addr::from(u32::from(ip) | (u32::MAX >> prefix_len)))
}

/// Chooses the interface: the configured one, else the one whose network contains the address (longest prefix
/// wins), else the one with the most specific direct route in the main table. Default and gateway routes do not count,
/// because the address would be unreachable there.
pub(super) fn find(
    wanted: &AddressSpec,
    links: &[Link],
    addresses: &[Address],
    routes: &[Route],
) -> Result<Placement, String> {
    if let Some(place) = by_network(wanted, links, addresses) {
        return Ok(place);
    }

    let direct = routes.iter().filter(|route| is_direct_route(route, wanted.ip));
    let networks = direct.filter_map(|route| Some((route.link?, route.prefix_len)));
    if let Some(place) = narrowest(wanted, links, networks) {
        return Ok(place);
    }

    let Some(nic) = &wanted.nic else {
        let ip = wanted.ip;
        return Err(format!(
            "No interface has a network that contains {ip}; set nic to choose one"
        ));
    };
    let link = links.iter().find(|link| link.is_named(nic));
    let link = link.ok_or_else(|| format!("Interface {nic} does not exist"))?;
    Ok(Placement {
        link: link.clone(),
        prefix_len: wanted.prefix_len.unwrap_or_else(|| bits_max(wanted.ip)),
    })
}

/// The interface whose network contains the address. If there is one, [`find`] needs no routes.
pub(super) fn by_network(
    wanted: &AddressSpec,
    links: &[Link],
    addresses: &[Address],
) -> Option<Placement> {
    let networks = addresses
        .iter()
        .filter(|own| own.ip != wanted.ip && own.prefix_len < bits_max(own.ip))
        .filter(|own| same_network(own.ip, wanted.ip, own.prefix_len))
        .map(|own| (own.link, own.prefix_len));
    narrowest(wanted, links, networks)
}

/// Whether a route of the main table says that `ip` is on its interface.
pub(super) fn is_direct_route(route: &Route, ip: IpAddr) -> bool {
    let is_direct = route.is_in_main_table() && route.gateway.is_none() && route.prefix_len > 0;
    is_direct && route.destination.is_some_and(|to| same_network(to, ip, route.prefix_len))
}

/// The best of the networks that contain the address, each given as an interface number and a prefix length.
fn narrowest(
    wanted: &AddressSpec,
    links: &[Link],
    networks: impl Iterator<Item = (u32, u8)>,
) -> Option<Placement> {
    let is_candidate = |link: &Link| match &wanted.nic {
        Some(nic) => link.is_named(nic),
        None => link.kind != LinkKind::Loopback && link.up,
    };
    let candidates = networks.filter_map(|(index, prefix_len)| {
        let link = links.iter().find(|link| link.index == index && is_candidate(link))?;
        Some((link, prefix_len))
    });

    // A VRF may belong to another tenant who uses the same network, so it is the last choice. Of two cards
    // in one network, a spare one may have no cable.
    let (link, prefix_len) = candidates
        .max_by_key(|(link, prefix_len)| (!is_in_vrf(link, links), *prefix_len, link.carrier))?;
    Some(Placement { link: link.clone(), prefix_len: wanted.prefix_len.unwrap_or(prefix_len) })
}

fn is_in_vrf(link: &Link, links: &[Link]) -> bool {
    let master = links.iter().find(|master| Some(master.index) == link.master);
    master
        .is_some_and(|master| matches!(&master.kind, LinkKind::Other(Some(kind)) if kind == "vrf"))
}

#[cfg(test)]
pub(super) mod tests;
