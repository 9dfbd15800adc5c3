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
/// wins), else the one with the most specific direct route. Default and gateway routes do not count, because
/// the address would be unreachable there.
pub(super) fn find(
    wanted: &AddressSpec,
    links: &[Link],
    addresses: &[Address],
    routes: &[Route],
) -> Result<Placement, String> {
    let usable = |index: u32| links.iter().find(|link| link.index == index);
    let candidate = |link: &&Link| match &wanted.nic {
        Some(nic) => link.name == *nic,
        None => link.kind != LinkKind::Loopback && link.up,
    };
    let by_address = addresses
        .iter()
        .filter(|own| own.ip != wanted.ip && own.prefix_len < bits_max(own.ip))
        .filter(|own| same_network(own.ip, wanted.ip, own.prefix_len))
        .filter_map(|own| Some((own.prefix_len, usable(own.link).filter(candidate)?)));
    let by_route = routes
        .iter()
        .filter(|route| route.gateway.is_none() && route.prefix_len > 0)
        .filter(|route| {
            route.destination.is_some_and(|to| same_network(to, wanted.ip, route.prefix_len))
        })
        .filter_map(|route| Some((route.prefix_len, usable(route.link?).filter(candidate)?)));
    let narrowest = by_address
        .max_by_key(|(prefix_len, _)| *prefix_len)
        .or_else(|| by_route.max_by_key(|(prefix_len, _)| *prefix_len));
    if let Some((prefix_len, link)) = narrowest {
        let prefix_len = wanted.prefix_len.unwrap_or(prefix_len);
        return Ok(Placement { link: link.clone(), prefix_len });
    }
    let Some(nic) = &wanted.nic else {
        let ip = wanted.ip;
        return Err(format!(
            "No interface has a network that contains {ip}; set nic to choose one"
        ));
    };
    let link = links.iter().find(|link| link.name == *nic);
    let link = link.ok_or_else(|| format!("Interface {nic} does not exist"))?;
    Ok(Placement {
        link: link.clone(),
        prefix_len: wanted.prefix_len.unwrap_or_else(|| bits_max(wanted.ip)),
    })
}

#[cfg(test)]
pub(super) mod tests;
