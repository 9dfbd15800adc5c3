//! Chooses the source address of the cluster's own connections.
//!
//! The kernel may choose a virtual address: any IPv6 address is as good as another, and an IPv4 one becomes the
//! primary address once the node's own has been removed. The connection would break when that address moves.

#![forbid(unsafe_code)]

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::{PoisonError, RwLock};

use nix::sys::socket::SockaddrStorage;

/// Where the agent `vip` marks its addresses.
const MARKS: &str = "/run/resource-agents";

static OWN: RwLock<Vec<IpAddr>> = RwLock::new(Vec::new());

/// Tells this process the node's addresses in the cluster's configuration. They are preferred to any other address
/// in their networks, which some other agent may have added.
pub fn set_own_addresses(addresses: Vec<IpAddr>) {
    *OWN.write().unwrap_or_else(PoisonError::into_inner) = addresses;
}

/// The address to bind before connecting to `target`. It is unspecified if the kernel's choice is as good as any.
pub fn source_for(target: SocketAddr) -> SocketAddr {
    let any =
        if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let better = kernels_choice(any, target).and_then(|chosen| {
        let own = OWN.read().unwrap_or_else(PoisonError::into_inner);
        let is_virtual = |ip: IpAddr| Path::new(MARKS).join(format!("vip-{ip}.managed")).exists();
        replacement(chosen, &neighbours_of(chosen), &own, is_virtual)
    });
    SocketAddr::new(better.unwrap_or(any), 0)
}

/// Connecting a datagram socket sends nothing.
fn kernels_choice(any: IpAddr, target: SocketAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(target).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

fn replacement(
    chosen: IpAddr,
    neighbours: &[IpAddr],
    own: &[IpAddr],
    is_virtual: impl Fn(IpAddr) -> bool,
) -> Option<IpAddr> {
    if own.contains(&chosen) {
        return None;
    }

    let mut others = neighbours.iter().copied();
    let configured = others.clone().find(|ip| own.contains(ip));
    configured
        .or_else(|| if is_virtual(chosen) { others.find(|ip| !is_virtual(*ip)) } else { None })
}

fn ip_of(address: SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|address| IpAddr::V6(address.ip())))
}

/// This host's other addresses whose networks contain `chosen`.
fn neighbours_of(chosen: IpAddr) -> Vec<IpAddr> {
    let mut found = Vec::new();
    for interface in nix::ifaddrs::getifaddrs().into_iter().flatten() {
        let is_near =
            match (interface.address.and_then(ip_of), interface.netmask.and_then(ip_of), chosen) {
                (Some(IpAddr::V4(ip)), Some(IpAddr::V4(mask)), IpAddr::V4(chosen)) => {
                    ip & mask == chosen & mask
                }
                (Some(IpAddr::V6(ip)), Some(IpAddr::V6(mask)), IpAddr::V6(chosen)) => {
                    ip & mask == chosen & mask && !ip.is_unicast_link_local()
                }
                _ => false,
            };
        found.extend(interface.address.and_then(ip_of).filter(|ip| is_near && *ip != chosen));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nodes_own_address_replaces_a_virtual_one() {
        let [own, other, vip]: [IpAddr; 3] =
            ["fd00::1", "fd00::2", "fd00::100"].map(|text| text.parse().unwrap());
        let is_marked = |ip| ip == vip;

        assert_eq!(replacement(vip, &[other, own], &[own], |_| false), Some(own));
        assert_eq!(replacement(vip, &[other], &[], is_marked), Some(other));
        assert_eq!(replacement(own, &[vip], &[own], is_marked), None);
        assert_eq!(replacement(other, &[vip], &[own], is_marked), None);
    }
}
