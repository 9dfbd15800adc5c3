//! Tickle ACKs: resets the TCP connections that clients had with an address's previous node.
//!
//! A client that only waits for data does not notice the move. The new node cannot send it a valid
//! reset, as it does not know the sequence numbers. It sends an ACK with wrong ones instead; the
//! client answers with the right ones (RFC 9293 §3.10.7.4), and the kernel answers that with a reset.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::ControlFlow;

use resource_agents_netlink::visit_connections;
use socket2::{Domain, Protocol, Socket, Type};

use super::frame;

/// The number of connections that are tracked for an address. The list is sent to all nodes.
pub(super) const CONNECTIONS_MAX: usize = 2000;
/// An empty list. An attribute cannot be empty.
const NONE: &str = "none";

/// The local port, and the client.
pub(super) type Connection = (u16, SocketAddr);

/// The connections of this host at each of these addresses, up to [`CONNECTIONS_MAX`].
pub(super) fn connections(ips: &[IpAddr]) -> io::Result<Vec<BTreeSet<Connection>>> {
    let mut found = BTreeMap::from_iter(ips.iter().map(|ip| (*ip, BTreeSet::new())));

    // Once an address has its limit, the kernel is asked again without it.
    let mut flow = ControlFlow::Break(());
    while flow.is_break() {
        let unfilled = found.iter().filter(|(_, own)| own.len() < CONNECTIONS_MAX);
        let unfilled = Vec::from_iter(unfilled.map(|(ip, _)| *ip));
        let visited = visit_connections(&unfilled, |local, client| {
            if let Some(own) = found.get_mut(&local.ip())
                && client.ip() != local.ip()
                && own.insert((local.port(), client))
                && own.len() == CONNECTIONS_MAX
            {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        });
        flow = visited.map_err(io::Error::other)?;
    }
    Ok(ips.iter().map(|ip| found[ip].clone()).collect())
}

/// `PORT/CLIENT`, separated by spaces.
pub(super) fn encode(connections: &BTreeSet<Connection>) -> String {
    let words: Vec<String> =
        connections.iter().map(|(port, client)| format!("{port}/{client}")).collect();
    if words.is_empty() { NONE.to_owned() } else { words.join(" ") }
}

pub(super) fn decode(text: &str) -> Vec<Connection> {
    let connection = |word: &str| {
        let (port, client) = word.split_once('/')?;
        Some((port.parse().ok()?, client.parse().ok()?))
    };
    text.split(' ').filter_map(connection).take(CONNECTIONS_MAX).collect()
}

/// Sends a tickle ACK from `ip`, which has to be on this host, for each connection.
pub(super) fn send(ip: IpAddr, connections: &[Connection]) -> io::Result<()> {
    let local = SocketAddr::new(ip, 0);
    let socket = Socket::new(Domain::for_address(local), Type::RAW, Some(Protocol::TCP))?;
    socket.set_nonblocking(true)?;
    // Segments wait in this buffer while the clients' hardware addresses are resolved.
    socket.set_send_buffer_size(4 << 20)?;
    socket.bind(&local.into())?;
    let mut result = Ok(());
    for (port, client) in connections.iter().filter(|(_, to)| to.is_ipv4() == ip.is_ipv4()) {
        let to = SocketAddr::new(client.ip(), 0).into();
        // One unreachable client must not block the others.
        result = result.and(socket.send_to(&segment(ip, *port, *client), &to).map(drop));
    }
    result
}

fn segment(ip: IpAddr, port: u16, client: SocketAddr) -> Vec<u8> {
    const TCP: u8 = 6;
    let mut segment = [port.to_be_bytes(), client.port().to_be_bytes()].concat();
    segment.extend([0; 8]); // sequence and acknowledgement numbers
    segment.extend([0x50, 0x10, 4, 0]); // header of 20 bytes, ACK, window
    segment.extend([0; 4]);
    let sum = frame::transport_checksum(ip, client.ip(), TCP, &segment);
    segment[16..18].copy_from_slice(&sum.to_be_bytes());
    segment
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn connections_of_this_host_are_found_and_round_trip() {
        let ip: IpAddr = "127.83.0.9".parse().unwrap();
        let listener = TcpListener::bind((ip, 0)).unwrap();
        let server = listener.local_addr().unwrap();
        let client = TcpStream::connect(server).unwrap();
        let _accepted = listener.accept().unwrap();
        let expected = (server.port(), client.local_addr().unwrap());
        // The table is not read atomically.
        let found =
            (0..100).map(|_| connections(&[ip]).unwrap().remove(0)).find(|all| !all.is_empty());
        assert_eq!(decode(&encode(&found.unwrap())), [expected]);
        assert_eq!(decode(&encode(&BTreeSet::new())), []);
        assert_eq!(decode("80/[fd00::1]:5 x 1/2"), [(80, "[fd00::1]:5".parse().unwrap())]);
    }
}
