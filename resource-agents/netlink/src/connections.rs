//! The TCP connections at some of this host's addresses. Source: `sock_diag(7)`, and `linux/inet_diag.h` for the filter.
//!
//! The kernel selects them, so the cost does not grow with the host's other connections.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::ControlFlow;

use netlink_packet_core::{NLM_F_DUMP, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR};
use netlink_sys::{Socket, protocols::NETLINK_SOCK_DIAG};
use nix::libc::{AF_INET, AF_INET6, IPPROTO_TCP};

use crate::socket::{Error, outcome};
use crate::wire;

const WHAT: &str = "list the TCP connections";
const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// ESTABLISHED and CLOSE_WAIT, in which the peer may be waiting for data.
const OPEN_STATES: u32 = 1 << 1 | 1 << 8;
/// The length of `struct inet_diag_sockid`.
const SOCKET_ID: usize = 48;

const FILTER_ATTRIBUTE: u16 = 1;
const JUMP: u8 = 1;
const LOCAL_ADDRESS_IS: u8 = 7;
/// The length of `struct inet_diag_bc_op`.
const INSTRUCTION: u8 = 4;
/// The jumps of a filter have 16 bits.
const ADDRESSES_PER_FILTER: usize = 1024;

/// Calls `visit` with the local and the remote end of each open connection at one of `ips`, until it breaks. An IPv4
/// address that is mapped into IPv6 is given as IPv4. The table is not read atomically.
pub fn visit_connections(
    ips: &[IpAddr],
    mut visit: impl FnMut(SocketAddr, SocketAddr) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, Error> {
    for some in ips.chunks(ADDRESSES_PER_FILTER) {
        for family in [AF_INET as u8, AF_INET6 as u8] {
            if dump(&request(family, some), &mut visit)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
    }
    Ok(ControlFlow::Continue(()))
}

/// Each dump has a socket of its own, because closing that is the only way to end it early.
fn dump(
    request: &[u8],
    visit: &mut impl FnMut(SocketAddr, SocketAddr) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, Error> {
    let socket = Socket::new(NETLINK_SOCK_DIAG).map_err(Error::Socket)?;
    socket.send(request, 0).map_err(Error::Socket)?;

    let refused = |source: io::Error| Error::Refused { what: WHAT.to_owned(), source };
    let invalid = |detail: String| Error::Decode { what: WHAT.to_owned(), detail };
    loop {
        let (data, _) = socket.recv_from_full().map_err(Error::Socket)?;
        for packet in wire::packets(&data).map_err(invalid)? {
            if matches!(packet.kind, NLMSG_DONE | NLMSG_ERROR) {
                outcome(&packet).map_err(refused)?;
                return Ok(ControlFlow::Continue(()));
            }
            if let Some((local, remote)) = ends(packet.body)
                && visit(local, remote).is_break()
            {
                return Ok(ControlFlow::Break(()));
            }
        }
    }
}

/// A packet with a `struct inet_diag_req_v2` and a filter.
fn request(family: u8, ips: &[IpAddr]) -> Vec<u8> {
    let mut body = vec![family, IPPROTO_TCP as u8, 0, 0];
    body.extend(OPEN_STATES.to_ne_bytes());
    body.extend([0; SOCKET_ID]);

    let filter = filter(ips);
    body.extend(((wire::ATTRIBUTE_HEADER + filter.len()) as u16).to_ne_bytes());
    body.extend(FILTER_ATTRIBUTE.to_ne_bytes());
    body.extend(filter);

    let mut packet = ((wire::PACKET_HEADER + body.len()) as u32).to_ne_bytes().to_vec();
    packet.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    packet.extend((NLM_F_REQUEST | NLM_F_DUMP).to_ne_bytes());
    packet.resize(wire::PACKET_HEADER, 0);
    packet.extend(body);
    packet
}

/// A program that accepts a socket with one of these local addresses. It accepts by ending exactly at its end, and
/// rejects by going one instruction beyond. So it is built from the end.
fn filter(ips: &[IpAddr]) -> Vec<u8> {
    let mut program = Vec::new();
    for ip in ips {
        let mut block = comparison(*ip);
        if !program.is_empty() {
            block.extend([JUMP, INSTRUCTION]);
            block.extend((u16::from(INSTRUCTION) + program.len() as u16).to_ne_bytes());
        }
        block.extend(program);
        program = block;
    }
    program
}

/// Goes on to the next instruction if the local address is `ip`, and otherwise skips it.
fn comparison(ip: IpAddr) -> Vec<u8> {
    const ANY_PORT: i32 = -1;
    let (family, octets) = match ip {
        IpAddr::V4(ip) => (AF_INET, ip.octets().to_vec()),
        IpAddr::V6(ip) => (AF_INET6, ip.octets().to_vec()),
    };
    let mut condition = vec![family as u8, 8 * octets.len() as u8, 0, 0];
    condition.extend(ANY_PORT.to_ne_bytes());
    condition.extend(octets);

    let length = INSTRUCTION + condition.len() as u8;
    let mut code = vec![LOCAL_ADDRESS_IS, length];
    code.extend(u16::from(length + INSTRUCTION).to_ne_bytes());
    code.extend(condition);
    code
}

/// The local and the remote end in a `struct inet_diag_msg`.
fn ends(entry: &[u8]) -> Option<(SocketAddr, SocketAddr)> {
    let length = if i32::from(*entry.first()?) == AF_INET { 4 } else { 16 };
    let end = |port_at: usize, ip_at: usize| {
        let port = u16::from_be_bytes(*entry.get(port_at..)?.first_chunk()?);
        let ip = wire::ip_of(entry.get(ip_at..ip_at + length)?)?;
        Some(SocketAddr::new(ip.to_canonical(), port))
    };
    Some((end(4, 8)?, end(6, 24)?))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn only_the_connections_of_the_given_addresses_are_visited() {
        // The last server gets its client on a socket for IPv6.
        let servers = ["127.83.1.1:0", "127.83.1.2:0", "[::ffff:127.83.1.3]:0"];
        let open = servers.map(|address| {
            let listener = TcpListener::bind(address).unwrap();
            let local = listener.local_addr().unwrap();
            let local = SocketAddr::new(local.ip().to_canonical(), local.port());
            let client = TcpStream::connect(local).unwrap();
            ((local, client.local_addr().unwrap()), client, listener.accept().unwrap())
        });

        let ips = [open[0].0.0.ip(), "fd00::83".parse().unwrap(), open[2].0.0.ip()];
        let mut found = BTreeSet::new();
        let end = visit_connections(&ips, |local, remote| {
            found.insert((local, remote));
            ControlFlow::Continue(())
        });
        assert!(end.unwrap().is_continue());
        assert_eq!(found, [open[0].0, open[2].0].into());

        assert!(visit_connections(&ips, |_, _| ControlFlow::Break(())).unwrap().is_break());
    }
}
