//! Waits for the message of `fence_kdump_send`.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::os::fd::{AsFd, AsRawFd};
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, SockaddrStorage, bind, setsockopt, socket, sockopt,
};

use crate::options::{Family, Options};

/// The message: magic number and version, in the sender's byte order.
const MESSAGE: [u32; 2] = [0x1b30_2a40, 1];
/// Retry interval while another program holds the port.
const PORT_RETRY: Duration = Duration::from_millis(100);

fn is_message(bytes: &[u8]) -> bool {
    [u32::to_le_bytes, u32::to_be_bytes].iter().any(|order| *bytes == MESSAGE.map(order).concat())
}

/// The addresses from which the node may send.
fn addresses(options: &Options) -> Result<Vec<IpAddr>, String> {
    let (mut found, mut unknown) = (Vec::new(), Vec::new());
    for node in &options.nodes {
        match (node.as_str(), options.port).to_socket_addrs() {
            Ok(known) => found.extend(known.map(|address| address.ip().to_canonical())),
            Err(error) => unknown.push(format!("{node}: {error}")),
        }
    }
    found.retain(|address| match options.family {
        Family::Any => true,
        Family::V4 => address.is_ipv4(),
        Family::V6 => address.is_ipv6(),
    });
    if found.is_empty() {
        let why = if unknown.is_empty() {
            "no address in this address family".to_owned()
        } else {
            unknown.join("; ")
        };
        return Err(format!(
            "cannot determine the source address of {} ({why}): add the node to /etc/hosts, or set \
             pcmk_host_argument=nodename and its address in pcmk_host_map",
            options.nodes.join(", ")
        ));
    }
    Ok(found)
}

/// Opens a socket that shares the port with other agent instances waiting for other nodes. Linux delivers
/// each datagram to the socket connected to its sender, and datagrams from unknown senders to any other
/// socket.
fn listen_to(node: Option<IpAddr>, any: IpAddr, port: u16) -> io::Result<UdpSocket> {
    let family = if any.is_ipv6() { AddressFamily::Inet6 } else { AddressFamily::Inet };
    let socket = socket(family, SockType::Datagram, SockFlag::SOCK_CLOEXEC, None)?;
    setsockopt(&socket, sockopt::ReusePort, &true)?;
    bind(socket.as_raw_fd(), &SockaddrStorage::from(SocketAddr::new(any, port)))?;
    let socket = UdpSocket::from(socket);
    if let Some(node) = node {
        // Port 0 matches any source port.
        socket.connect((node, 0))?;
    }
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Opens one socket per address and one for unknown senders. Waits while a program that does not share the
/// port holds it, such as the stock `fence_kdump`.
fn listen(options: &Options, from: &[IpAddr], until: Instant) -> Result<Vec<UdpSocket>, String> {
    let any = |is_ipv6: bool| -> IpAddr {
        // An IPv6 socket also receives IPv4.
        if is_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() }
    };
    let strangers = loop {
        match listen_to(None, any(from.iter().any(IpAddr::is_ipv6)), options.port) {
            Ok(socket) => break socket,
            Err(error) if error.kind() == ErrorKind::AddrInUse && Instant::now() < until => {
                sleep(PORT_RETRY);
            }
            Err(error) => return Err(listen_error(options, &error)),
        }
    };
    // An address without a route is handled by the unconnected socket.
    let nodes =
        from.iter().flat_map(|node| listen_to(Some(*node), any(node.is_ipv6()), options.port));
    Ok(nodes.chain([strangers]).collect())
}

fn listen_error(options: &Options, error: &io::Error) -> String {
    format!("cannot listen on UDP port {}: {error}", options.port)
}

/// Waits for the node's dump announcement and returns its source address.
pub(crate) fn wait_for_dump(options: &Options) -> Result<IpAddr, String> {
    let until = Instant::now() + options.timeout;
    let from = addresses(options)?;
    let sockets = listen(options, &from, until)?;
    let mut unknown_sender = None;
    // Larger than a message, so that a longer datagram is not truncated to a valid one.
    let mut buffer = [0; 64];
    loop {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(timeout_error(options, &from, unknown_sender));
        }
        let mut ready: Vec<PollFd<'_>> =
            sockets.iter().map(|socket| PollFd::new(socket.as_fd(), PollFlags::POLLIN)).collect();
        match poll(&mut ready, PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX)) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(listen_error(options, &error.into())),
        }
        for socket in &sockets {
            let (length, sender) = match socket.recv_from(&mut buffer) {
                Ok((length, sender)) => (length, sender.ip().to_canonical()),
                Err(error)
                    if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
                {
                    continue;
                }
                Err(error) => return Err(listen_error(options, &error)),
            };
            let (is_valid, is_node) = (is_message(&buffer[..length]), from.contains(&sender));
            if options.verbose {
                let what = if is_valid { "a message" } else { "an invalid message" };
                let whose = if is_node { "the node" } else { "an unknown host" };
                eprintln!("{what} from {sender}, which is {whose}");
            }
            match is_valid {
                true if is_node => return Ok(sender),
                true => unknown_sender = Some(sender),
                false => {}
            }
        }
    }
}

fn timeout_error(options: &Options, from: &[IpAddr], unknown_sender: Option<IpAddr>) -> String {
    let from: Vec<String> = from.iter().map(ToString::to_string).collect();
    let mut text = format!(
        "no crash dump notification from {} within {} s (expected from {}, on UDP port {})",
        options.nodes.join(", "),
        options.timeout.as_secs_f32(),
        from.join(", "),
        options.port
    );
    if let Some(unknown_sender) = unknown_sender {
        text += &format!(
            "; a notification arrived from {unknown_sender}, which is not a known address of the node: if it \
             belongs to the node, add it to /etc/hosts, or set pcmk_host_argument=nodename and the \
             addresses in pcmk_host_map"
        );
    }
    text
}
