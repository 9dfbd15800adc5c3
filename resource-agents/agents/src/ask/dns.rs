//! One DNS query over UDP. Source: RFC 1035, section 4.1.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use cib_model::server_check::{Protocol, Reply, Request};

use super::connection::foreign;

/// Each query has a socket of its own, so one id is enough.
const ID: [u8; 2] = *b"sy";
const IS_RESPONSE: u8 = 0x80;
const WANTS_RECURSION: u8 = 0x01;
/// The type and the class of a question.
const INTERNET_ADDRESS: [u8; 4] = [0, 1, 0, 1];
const CHAOS_TEXT: [u8; 4] = [0, 16, 0, 3];

/// Without a name, it asks for the server's version. Every server answers or refuses that without asking another one.
pub(super) fn ask(request: &Request, address: SocketAddr, timeout: Duration) -> io::Result<Reply> {
    let (name, flags, kind) = match &request.subject {
        Some(name) => (name.as_str(), WANTS_RECURSION, INTERNET_ADDRESS),
        None => ("version.bind", 0, CHAOS_TEXT),
    };
    let mut query = [&ID[..], &[flags, 0, 0, 1, 0, 0, 0, 0, 0, 0]].concat();
    for label in name.split('.') {
        query.push(u8::try_from(label.len()).map_err(io::Error::other)?);
        query.extend(label.as_bytes());
    }
    query.push(0);
    query.extend(kind);

    let header = exchange(address, &query, timeout)?;
    if header[..2] != ID || header[2] & IS_RESPONSE == 0 {
        return Err(foreign("DNS"));
    }

    let error = match header[3] & 0x0f {
        _ if request.subject.is_none() => return Ok(Reply::good(Protocol::Dns)),
        0 => return Ok(Reply::good(Protocol::Dns)),
        2 => "SERVFAIL".to_owned(),
        3 => "NXDOMAIN".to_owned(),
        5 => "REFUSED".to_owned(),
        code => format!("the code {code}"),
    };
    Ok(Reply::bad(Protocol::Dns, format!("{error} for {name}")))
}

/// Sends one datagram, and returns the beginning of the reply.
pub(super) fn exchange(
    address: SocketAddr,
    datagram: &[u8],
    timeout: Duration,
) -> io::Result<[u8; 12]> {
    let any: IpAddr =
        if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(address)?;
    socket.set_read_timeout(Some(timeout))?;
    socket.send(datagram)?;

    let mut beginning = [0; 12];
    socket.recv(&mut beginning)?;
    Ok(beginning)
}
