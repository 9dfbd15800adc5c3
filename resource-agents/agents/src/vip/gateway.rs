//! Pings a gateway through one interface.

use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr, SocketAddrV6};

use socket2::{Domain, Protocol, Socket, Type};

use super::frame;

/// The number of packets that are read in one round.
const PACKETS_MAX: usize = 1000;

/// An interface, by number and name, and the address to ping.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    pub(super) index: u32,
    pub(super) nic: String,
    pub(super) ip: IpAddr,
}

#[derive(Default)]
pub(super) struct Ping {
    socket: Option<Socket>,
    sequence: u16,
    /// Consecutive rounds without a reply. Counting rounds instead of time avoids false alarms after the host
    /// was paused.
    pub(super) missed: u32,
}

impl Ping {
    /// Collects the replies to earlier requests, and sends another one.
    pub(super) fn round(&mut self, target: &Target) -> io::Result<()> {
        let id = std::process::id() as u16;
        match &self.socket {
            Some(socket) if has_reply(socket, target.ip, id) => self.missed = 0,
            None if self.sequence == 0 && self.missed == 0 => {}
            _ => self.missed = self.missed.saturating_add(1),
        }
        self.sequence = self.sequence.wrapping_add(1);
        // While there are no replies, reopen the socket periodically, since the route or source address may
        // have changed.
        let socket = match self.socket.take() {
            Some(socket) if self.missed % 10 != 9 => socket,
            _ => open(target)?,
        };
        let socket = self.socket.insert(socket);
        socket.send(&request(target.ip, id, self.sequence)).map(drop)
    }
}

fn open(target: &Target) -> io::Result<Socket> {
    let (domain, protocol, to): (_, _, SocketAddr) = match target.ip {
        IpAddr::V4(ip) => (Domain::IPV4, Protocol::ICMPV4, (ip, 0).into()),
        IpAddr::V6(ip) => {
            (Domain::IPV6, Protocol::ICMPV6, SocketAddrV6::new(ip, 0, 0, target.index).into())
        }
    };
    let socket = Socket::new(domain, Type::RAW, Some(protocol))?;
    socket.set_nonblocking(true)?;
    socket.bind_device(Some(target.nic.as_bytes()))?;
    socket.connect(&to.into())?;
    Ok(socket)
}

fn has_reply(mut socket: &Socket, from: IpAddr, id: u16) -> bool {
    let (mut packet, mut found) = ([0; 128], false);
    for _ in 0..PACKETS_MAX {
        match socket.read(&mut packet) {
            Ok(length) => found |= is_reply(&packet[..length], from, id),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            // An earlier request was not delivered.
            Err(_) => {}
        }
    }
    found
}

/// An echo request (RFC 792, RFC 4443). The kernel replaces the checksum for IPv6.
fn request(to: IpAddr, id: u16, sequence: u16) -> Vec<u8> {
    let kind = if to.is_ipv4() { 8 } else { 128 };
    let mut message = [[kind, 0], [0, 0], id.to_be_bytes(), sequence.to_be_bytes()].concat();
    let sum = frame::checksum(&message);
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    message
}

/// A raw socket for IPv4 receives the IP header too.
fn is_reply(packet: &[u8], from: IpAddr, id: u16) -> bool {
    let header = packet.first().map_or(0, |byte| usize::from(byte & 0xf) * 4);
    let (start, kind) = if from.is_ipv4() { (header, 0) } else { (0, 129) };
    packet
        .get(start..start + 6)
        .is_some_and(|icmp| icmp[0] == kind && icmp[4..] == id.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_echo_reply_with_our_id_counts() {
        let (v4, v6) = ("10.0.0.1".parse().unwrap(), "fd00::1".parse().unwrap());
        assert_eq!(request(v4, 0x0102, 3), [8, 0, 0xf6, 0xfa, 1, 2, 0, 3]);
        let packet = |kind| [&[0x45; 20][..], &[kind, 0, 0, 0, 1, 2, 0, 3]].concat();
        assert!(is_reply(&packet(0), v4, 0x0102));
        assert!(!is_reply(&packet(0), v4, 7));
        assert!(!is_reply(&packet(8), v4, 0x0102));
        assert!(is_reply(&packet(129)[20..], v6, 0x0102));
        assert!((0..26).all(|length| !is_reply(&packet(0)[..length], v4, 0x0102)));
    }
}
