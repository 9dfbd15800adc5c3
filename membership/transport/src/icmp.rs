//! Receives ICMP "port unreachable" replies (RFC 792; RFC 4443 for IPv6).
//!
//! The link sockets could report these too, but only as an error on the next unrelated call. Raw sockets
//! receive a copy without affecting them. They require `CAP_NET_RAW`.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::{AsRawFd, RawFd};

use socket2::{Domain, Protocol, Socket, Type};

/// Maximum replies read per call.
const READS: usize = 32;
/// A reply quotes the start of the original datagram.
const ICMP_REPLY_MAX: usize = 576;

/// ICMP's and ICMPv6's "destination unreachable", and the code for "port unreachable" of each.
const UNREACHABLE_V4: (u8, u8) = (3, 3);
const UNREACHABLE_V6: (u8, u8) = (1, 4);
/// The ICMP type filter socket option; the same number for IPv4 and IPv6.
const FILTER: libc::c_int = 1;
/// UDP's IP protocol number.
const UDP: u8 = 17;

/// The raw sockets. The standard library has no type for them, but `UdpSocket` makes the same calls.
pub(crate) struct IcmpSockets {
    sockets: Vec<UdpSocket>,
}

impl IcmpSockets {
    /// Opens the IPv4 and IPv6 sockets, where permitted.
    pub(crate) fn open() -> IcmpSockets {
        let mut sockets = Vec::new();
        let families =
            [(Domain::IPV4, Protocol::ICMPV4, "IPv4"), (Domain::IPV6, Protocol::ICMPV6, "IPv6")];
        for (domain, protocol, name) in families {
            match open(domain, protocol) {
                Ok(socket) => sockets.push(socket),
                Err(error) => tracing::info!(
                    %error,
                    "{name}: this node cannot detect that the daemon on an unresponsive node has exited, \
                     so the normal failure timeout always applies"
                ),
            }
        }
        IcmpSockets { sockets }
    }

    pub(crate) fn fds(&self) -> impl Iterator<Item = RawFd> + '_ {
        self.sockets.iter().map(AsRawFd::as_raw_fd)
    }

    /// Calls `each` with the source and destination of every datagram that hit a closed port.
    pub(crate) fn read(&self, mut each: impl FnMut(SocketAddr, SocketAddr)) {
        let mut buffer = [0; ICMP_REPLY_MAX];
        for socket in &self.sockets {
            for _ in 0..READS {
                let Ok((length, host)) = socket.recv_from(&mut buffer) else { break };
                let answer = buffer.get(..length).unwrap_or_default();
                let datagram = match host {
                    SocketAddr::V4(_) => datagram_v4(answer),
                    SocketAddr::V6(_) => datagram_v6(answer),
                };
                // Ignore replies from routers and firewalls, which say nothing about the daemon.
                if let Some((from, to)) = datagram.filter(|(_, to)| to.ip() == host.ip()) {
                    each(from, to);
                }
            }
        }
    }
}

fn open(domain: Domain, protocol: Protocol) -> io::Result<UdpSocket> {
    let socket = Socket::new(domain, Type::RAW, Some(protocol))?;
    socket.set_nonblocking(true)?;
    let (level, (wanted, _)) = match domain {
        Domain::IPV4 => (libc::SOL_RAW, UNREACHABLE_V4),
        _ => (libc::IPPROTO_ICMPV6, UNREACHABLE_V6),
    };
    // One bit per ICMP type; for IPv4 the kernel uses only the first word.
    let mut dropped = [u32::MAX; 8];
    dropped[0] &= !(1 << wanted);
    let size = if domain == Domain::IPV4 { 4 } else { 32 };
    // SAFETY: the value outlives the call, and is at least `size` bytes long.
    let result = unsafe {
        libc::setsockopt(socket.as_raw_fd(), level, FILTER, dropped.as_ptr().cast(), size)
    };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(socket.into()) }
}

/// Splits an IPv4 packet into header and payload.
fn header_v4(packet: &[u8]) -> Option<(&[u8], &[u8])> {
    let length = usize::from(packet.first()? & 15) * 4;
    (length >= 20).then(|| packet.split_at_checked(length)).flatten()
}

fn datagram_v4(packet: &[u8]) -> Option<(SocketAddr, SocketAddr)> {
    let (_, answer) = header_v4(packet)?;
    let (header, datagram) = header_v4(unreachable(answer, UNREACHABLE_V4)?)?;
    let address =
        |at: usize| Some(IpAddr::from(Ipv4Addr::from(*header.get(at..)?.first_chunk::<4>()?)));
    let ports = ports(datagram).filter(|_| header.get(9) == Some(&UDP))?;
    Some(((address(12)?, ports.0).into(), (address(16)?, ports.1).into()))
}

/// The kernel strips the outer IPv6 header.
fn datagram_v6(answer: &[u8]) -> Option<(SocketAddr, SocketAddr)> {
    let (header, datagram) = unreachable(answer, UNREACHABLE_V6)?.split_at_checked(40)?;
    let address =
        |at: usize| Some(IpAddr::from(Ipv6Addr::from(*header.get(at..)?.first_chunk::<16>()?)));
    let ports = ports(datagram).filter(|_| header.get(6) == Some(&UDP))?;
    Some(((address(8)?, ports.0).into(), (address(24)?, ports.1).into()))
}

/// The original datagram quoted in a reply of this type and code.
fn unreachable(answer: &[u8], (kind, code): (u8, u8)) -> Option<&[u8]> {
    answer.get(8..).filter(|_| answer.starts_with(&[kind, code]))
}

fn ports(datagram: &[u8]) -> Option<(u16, u16)> {
    let &[a, b, c, d] = datagram.first_chunk()?;
    Some((u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d])))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn v4(protocol: u8, from: [u8; 4], to: [u8; 4]) -> Vec<u8> {
        let start = [0x45, 0, 0, 0, 0, 0, 0, 0, 64, protocol, 0, 0];
        [&start[..], &from, &to].concat()
    }

    const PORTS: [u8; 8] = [0x15, 0x1d, 0x15, 0x1e, 0, 8, 0, 0];

    #[test]
    fn icmp_reply_identifies_original_datagram() {
        let (we, they) = ([10, 0, 0, 1], [10, 0, 0, 2]);
        let packet = |code, protocol| {
            let answer = [3, code, 0, 0, 0, 0, 0, 0];
            [v4(1, they, we), answer.to_vec(), v4(protocol, we, they), PORTS.to_vec()].concat()
        };
        let datagram = ("10.0.0.1:5405".parse().unwrap(), "10.0.0.2:5406".parse().unwrap());
        assert_eq!(datagram_v4(&packet(3, UDP)), Some(datagram));
        assert_eq!(datagram_v4(&packet(1, UDP)), None, "the host is unreachable");
        assert_eq!(datagram_v4(&packet(3, 6)), None, "TCP");

        let mut header = [0; 40];
        (header[6], header[23], header[39]) = (UDP, 1, 2);
        let answer = [&[1, 4, 0, 0, 0, 0, 0, 0][..], &header, &PORTS].concat();
        let datagram = ("[::1]:5405".parse().unwrap(), "[::2]:5406".parse().unwrap());
        assert_eq!(datagram_v6(&answer), Some(datagram));

        let whole = packet(3, UDP);
        for length in 0..whole.len() - 4 {
            assert_eq!(datagram_v4(&whole[..length]), None);
            assert_eq!(datagram_v6(&answer[..length.min(answer.len() - 5)]), None);
        }
    }

    #[test]
    fn receives_port_unreachable() {
        let answers = IcmpSockets::open();
        if answers.sockets.is_empty() {
            return; // Raw sockets need CAP_NET_RAW.
        }
        let closed = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let sender = UdpSocket::bind("127.0.0.1:0").unwrap();
        sender.send_to(b"anybody?", closed).unwrap();
        let mut found = false;
        for _ in 0..1000 {
            answers.read(|from, to| found |= (from, to) == (sender.local_addr().unwrap(), closed));
            if found {
                return;
            }
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        panic!("no answer from {closed}");
    }
}
