//! The kernel's tables of TCP and UDP sockets. Source: `proc_net(5)`.
//!
//! A busy server has many thousands, so the tables are read line by line.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};

/// An IPv4 address that is mapped into IPv6 is given as IPv4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TcpSocket {
    pub local: SocketAddr,
    pub peer: SocketAddr,
    pub is_listening: bool,
    /// The bytes that the peer has not acknowledged.
    pub unacknowledged: u64,
    /// A process's descriptor for it is a link to `socket:[INODE]`.
    pub inode: u64,
}

const TCP_TABLES: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];

/// The sockets of this network namespace. The tables are not read atomically.
pub fn tcp() -> impl Iterator<Item = TcpSocket> {
    TCP_TABLES.into_iter().flat_map(read)
}

/// Those that listen. They come first in each table, so the connections are not read.
pub fn tcp_listening() -> impl Iterator<Item = TcpSocket> {
    let listening = |table| read(table).take_while(|socket| socket.is_listening);
    TCP_TABLES.into_iter().flat_map(listening)
}

/// The sockets for UDP, whose tables have the same columns.
pub fn udp() -> impl Iterator<Item = TcpSocket> {
    ["/proc/net/udp", "/proc/net/udp6"].into_iter().flat_map(read)
}

/// A kernel without IPv6 lacks its tables.
fn read(table: &'static str) -> impl Iterator<Item = TcpSocket> {
    let file = File::open(table).into_iter();
    let lines = file.flat_map(|file| BufReader::new(file).lines().map_while(Result::ok));
    lines.filter_map(|line| parse(&line))
}

fn parse(line: &str) -> Option<TcpSocket> {
    let mut fields = line.split_ascii_whitespace().skip(1);
    let local = endpoint(fields.next()?)?;
    let peer = endpoint(fields.next()?)?;
    let is_listening = fields.next()? == "0A";
    let (unacknowledged, _unread) = fields.next()?.split_once(':')?;
    let unacknowledged = u64::from_str_radix(unacknowledged, 16).ok()?;

    // The timer, the retransmissions, the user and the timeout come first.
    let inode = fields.nth(4)?.parse().ok()?;
    Some(TcpSocket { local, peer, is_listening, unacknowledged, inode })
}

/// The address is printed as 32-bit words in the host's byte order.
fn endpoint(text: &str) -> Option<SocketAddr> {
    let (address, port) = text.split_once(':')?;
    let word = |number: usize| {
        let digits = address.get(8 * number..8 * (number + 1))?;
        u32::from_str_radix(digits, 16).ok().map(u32::to_ne_bytes)
    };

    let ip = if address.len() == 8 {
        IpAddr::from(word(0)?)
    } else {
        let words = [word(0)?, word(1)?, word(2)?, word(3)?];
        IpAddr::from(<[u8; 16]>::try_from(words.as_flattened()).ok()?).to_canonical()
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv4_client_of_an_ipv6_socket_is_read_with_its_backlog() {
        let words = [[0; 4], [0; 4], [0, 0, 255, 255], [10, 0, 0, 9]];
        let mapped = words.map(|word| format!("{:08X}", u32::from_ne_bytes(word))).concat();
        let socket = |state: &str| {
            parse(&format!(
                "3: {mapped}:0050 {mapped}:1000 {state} 0002A000:00000007 04:00000014 00000000 101 0 4711 2"
            ))
        };

        let expected = TcpSocket {
            local: "10.0.0.9:80".parse().unwrap(),
            peer: "10.0.0.9:4096".parse().unwrap(),
            is_listening: false,
            unacknowledged: 0x2A000,
            inode: 4711,
        };
        assert_eq!(socket("01"), Some(expected));
        assert!(socket("0A").unwrap().is_listening);
        assert_eq!(parse("sl local_address rem_address st"), None);
    }
}
