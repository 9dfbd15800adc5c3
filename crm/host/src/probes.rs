//! Sends and receives the probes of [`crm_readiness::paths`], with raw sockets.
//!
//! A raw socket gets a packet after the firewall's input chain, and before the kernel looks for a listener. So it sees
//! what a server would, whether or not one runs, and takes no port away from one that starts. A probe for TCP is a
//! lone SYN, which no server ever accepts, and one for UDP is empty.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};

use crm_readiness::paths::{Interface, MARKS, Place, Port, Probe, Route};
use resource_agents_agents::transport_checksum;
use resource_agents_netlink::{Address, Netlink, same_network};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};

const TCP_HEADER_BYTES: usize = 20;
const UDP_HEADER_BYTES: usize = 8;
/// The longest IPv4 header, and the two ports.
pub const RECEIVED_BYTES: usize = 64;

/// The interfaces of the places that this host has, unless they are down. `ring` is its address in the ring.
///
/// # Errors
/// If the kernel does not list them.
pub fn interfaces(
    places: &[Place],
    ring: Option<IpAddr>,
) -> io::Result<BTreeMap<Place, Interface>> {
    let mut netlink = Netlink::open().map_err(io::Error::other)?;
    let addresses = netlink.addresses().map_err(io::Error::other)?;
    let links = netlink.links().map_err(io::Error::other)?;

    let mut found = BTreeMap::new();
    for place in places {
        let Some(address) = address_of(place, ring, &addresses) else { continue };
        let Some(link) = links.iter().find(|link| link.index == address.link) else { continue };
        if link.up && link.carrier && !address.local_scope && !address.tentative {
            let interface =
                Interface { address: address.ip, name: link.name.clone(), mtu: link.mtu };
            found.insert(place.clone(), interface);
        }
    }
    Ok(found)
}

fn address_of<'a>(place: &Place, ring: Option<IpAddr>, all: &'a [Address]) -> Option<&'a Address> {
    let with = |ip: Option<IpAddr>| all.iter().find(|address| Some(address.ip) == ip);
    match place {
        Place::Ring => with(ring),
        Place::Own(ip) => with(Some(*ip)),
        Place::Beside(floating) => {
            let is_beside = |own: &&Address| {
                let is_near = |ip: &IpAddr| same_network(own.ip, *ip, own.prefix_len);
                !floating.contains(&own.ip) && floating.iter().any(is_near)
            };
            let beside = all.iter().filter(is_beside);
            let own =
                beside.min_by_key(|own| (Some(own.ip) != ring, own.secondary, own.deprecated));
            own.or_else(|| with(ring))
        }
    }
}

fn raw_socket(address: IpAddr, is_udp: bool, filter: &[SockFilter]) -> io::Result<Socket> {
    let protocol = if is_udp { Protocol::UDP } else { Protocol::TCP };
    let domain = Domain::for_address(SocketAddr::new(address, 0));
    let socket = Socket::new(domain, Type::RAW, Some(protocol))?;
    socket.attach_filter(filter)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

fn instruction(code: u32, if_true: u8, if_false: u8, value: u32) -> SockFilter {
    SockFilter::new(code as u16, if_true, if_false, value)
}

/// A socket for the probes of one protocol that reach an address. The kernel keeps all other traffic out of it.
///
/// # Errors
/// If this process may not use raw sockets.
pub fn listen(address: IpAddr, is_udp: bool) -> io::Result<Socket> {
    use libc::{
        BPF_B, BPF_H, BPF_IMM, BPF_IND, BPF_JGE, BPF_JMP, BPF_LD, BPF_LDX, BPF_MSH, BPF_RET,
    };

    // Only a packet of IPv4 begins with its IP header.
    let find_ports = if address.is_ipv4() { BPF_B | BPF_MSH } else { BPF_IMM };
    let filter = [
        instruction(BPF_LDX | find_ports, 0, 0, 0),
        instruction(BPF_LD | BPF_H | BPF_IND, 0, 0, 0),
        instruction(BPF_JMP | BPF_JGE, 0, 2, MARKS.start.into()),
        instruction(BPF_JMP | BPF_JGE, 1, 0, MARKS.end.into()),
        instruction(BPF_RET, 0, 0, RECEIVED_BYTES as u32),
        instruction(BPF_RET, 0, 0, 0),
    ];

    let socket = raw_socket(address, is_udp, &filter)?;
    socket.bind(&SocketAddr::new(address, 0).into())?;
    Ok(socket)
}

/// The mark and the port of a packet from [`listen`].
pub fn read(address: IpAddr, is_udp: bool, packet: &[u8]) -> Option<(u16, Port)> {
    let start = if address.is_ipv4() { usize::from(packet.first()? & 0x0f) * 4 } else { 0 };
    let number_at = |at: usize| Some(u16::from_be_bytes(*packet.get(at..)?.first_chunk()?));
    Some((number_at(start)?, Port { number: number_at(start + 2)?, is_udp }))
}

/// Sends the probes, and returns the routes to the addresses for which that has worked.
pub fn send(probes: &[Probe]) -> Vec<Route> {
    let mut by_address: BTreeMap<IpAddr, Vec<&Probe>> = BTreeMap::new();
    for probe in probes {
        by_address.entry(probe.target.address).or_default().push(probe);
    }
    by_address.into_iter().filter_map(|(target, own)| send_to(target, &own).ok()).collect()
}

fn send_to(target: IpAddr, probes: &[&Probe]) -> io::Result<Route> {
    let connected = |is_udp: bool| -> io::Result<Socket> {
        let socket = raw_socket(target, is_udp, &[instruction(libc::BPF_RET, 0, 0, 0)])?;
        socket.connect(&SocketAddr::new(target, 0).into())?;
        Ok(socket)
    };
    let (tcp, udp) = (connected(false)?, connected(true)?);
    let source = tcp.local_addr()?.as_socket().ok_or(io::ErrorKind::AddrNotAvailable)?.ip();

    // This includes what a router has reported, so a path on which MTU discovery works is no fault.
    let path_mtu = match target {
        IpAddr::V4(_) => rustix::net::sockopt::ip_mtu(&tcp)?,
        IpAddr::V6(_) => rustix::net::sockopt::ipv6_mtu(&tcp)?,
    };
    let mtu = probes.iter().map(|probe| probe.mtu).fold(path_mtu.min(u16::MAX.into()), u32::min);

    for probe in probes {
        let socket = if probe.target.port.is_udp { &udp } else { &tcp };
        let packet = packet(source, probe, probe.size.bytes(mtu) as usize);
        // A raw socket reports the ICMP error for an earlier probe at its next call.
        socket.send(&packet).or_else(|_| socket.send(&packet))?;
    }
    Ok(Route { target, source, mtu })
}

/// `bytes` includes the IP header, which the kernel adds.
fn packet(source: IpAddr, probe: &Probe, bytes: usize) -> Vec<u8> {
    let port = probe.target.port;
    let mut packet = [probe.mark.to_be_bytes(), port.number.to_be_bytes()].concat();

    let (protocol, checksum_at) = if port.is_udp {
        packet.extend([0, UDP_HEADER_BYTES as u8, 0, 0]); // length, checksum
        (libc::IPPROTO_UDP, 6)
    } else {
        packet.extend([0, 0, 0, 1, 0, 0, 0, 0]); // sequence and acknowledgement numbers
        packet.extend([0x50, 0x02, 4, 0]); // header of 20 bytes, SYN, window
        let ip_header = if source.is_ipv4() { 20 } else { 40 };
        packet.resize(bytes.saturating_sub(ip_header).max(TCP_HEADER_BYTES), 0);
        (libc::IPPROTO_TCP, 16)
    };

    // For UDP, zero would mean that there is no checksum.
    let sum = match transport_checksum(source, probe.target.address, protocol as u8, &packet) {
        0 => u16::MAX,
        sum => sum,
    };
    packet[checksum_at..checksum_at + 2].copy_from_slice(&sum.to_be_bytes());
    packet
}
