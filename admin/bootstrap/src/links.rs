//! Checks the addresses and ports of a cluster's links, before a host starts its daemon.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs, UdpSocket};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use membership_conf::{Config, Node, choose_address};

use crate::firewall::{self, Port};
use crate::host::{self, Host};

/// Longer than the kernel tries to find a neighbour.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const PROBE: &[u8] = b"systole probe";
/// A probe may be lost, or arrive before its socket is open.
const PROBE_EVERY: Duration = Duration::from_millis(100);
/// The first probe may also have to wait for the neighbour's address.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// A node's address on a link, as the daemon on this host would resolve it.
pub fn resolve(config: &Config, node: &Node, link: u8) -> anyhow::Result<SocketAddr> {
    let name = host::name(node);
    let here = Host::here().name;
    let text = node
        .addresses
        .get(&link)
        .with_context(|| format!("{name} has no address on link {link}"))?;
    let found =
        Vec::from_iter((text.as_str(), config.port(link)).to_socket_addrs().into_iter().flatten());

    let Some(address) = choose_address(&found, config.totem.ip_version.as_deref()) else {
        bail!(
            "{here} cannot resolve '{text}': give the node as {name}=ADDRESS, or add it to /etc/hosts on every node"
        );
    };
    ensure!(
        !address.ip().is_loopback(),
        "on {here}, '{text}' is the loopback address {}, which other hosts cannot reach: give the node as \
         {name}=ADDRESS, or correct its line in /etc/hosts there",
        address.ip()
    );
    Ok(address)
}

/// Checks that this host, which is the node `own`, has its addresses, and knows those of the others.
pub fn check_addresses(config: &Config, own: &Node) -> anyhow::Result<()> {
    let here = Host::here();
    for node in &config.nodes {
        let name = host::name(node);
        for link in node.addresses.keys() {
            let ip = resolve(config, node, *link)?.ip();
            let is_here = here.addresses.contains(&ip);
            if node.id != own.id {
                ensure!(
                    !is_here,
                    "{ip} is given for {name}, but is an address of {}: correct it",
                    here.name
                );
            } else if !is_here {
                let known = Vec::from_iter(
                    here.addresses
                        .iter()
                        .filter(|known| known.is_ipv4() == ip.is_ipv4())
                        .map(ToString::to_string),
                );
                bail!(
                    "{ip} is not an address of {name}, which has {}: correct it",
                    known.join(", ")
                );
            }
        }
    }
    Ok(())
}

/// Opens a node's ports, as its daemon will.
pub fn bind(config: &Config, own: &Node) -> anyhow::Result<Vec<UdpSocket>> {
    let bind = |link: &u8| {
        let address = resolve(config, own, *link)?;
        UdpSocket::bind(address).with_context(|| {
            format!(
                "{} cannot use UDP {address}; 'ss -lunp' there shows whether another program does",
                host::name(own)
            )
        })
    };
    own.addresses.keys().map(bind).collect()
}

/// Whether there is a host at an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    Answers,
    /// A firewall may drop the attempt.
    Silent,
    /// With the system's reason.
    Unreachable(String),
}

/// Tries a TCP port. A refusal shows a host too.
pub fn presence(address: SocketAddr) -> Presence {
    match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable
            ) =>
        {
            Presence::Unreachable(error.kind().to_string())
        }
        Err(error) if error.kind() != ErrorKind::ConnectionRefused => Presence::Silent,
        _ => Presence::Answers,
    }
}

/// Sends packets to each of a node's ports while `work` runs.
pub fn while_probing<T>(
    config: &Config,
    own: &Node,
    node: &Node,
    work: impl FnOnce() -> T,
) -> anyhow::Result<T> {
    let mut routes = Vec::new();
    for link in node.addresses.keys() {
        let source = SocketAddr::new(resolve(config, own, *link)?.ip(), 0);
        let socket =
            UdpSocket::bind(source).with_context(|| format!("cannot send from {}", source.ip()))?;
        routes.push((socket, resolve(config, node, *link)?));
    }

    let (done, has_ended) = mpsc::channel::<()>();
    std::thread::spawn(move || {
        while has_ended.recv_timeout(PROBE_EVERY) == Err(mpsc::RecvTimeoutError::Timeout) {
            for (socket, target) in &routes {
                // The other side reports what does not arrive.
                let _ = socket.send_to(PROBE, target);
            }
        }
    });

    let result = work();
    drop(done);
    Ok(result)
}

/// Waits at each socket for a packet of [`while_probing`].
pub fn await_probes(sockets: &[UdpSocket]) -> anyhow::Result<()> {
    for socket in sockets {
        let address = socket.local_addr()?;
        let until = Instant::now() + PROBE_TIMEOUT;
        socket.set_read_timeout(Some(PROBE_EVERY))?;

        let mut packet = [0; PROBE.len()];
        while !socket.recv(&mut packet).is_ok_and(|length| packet[..length] == *PROBE) {
            ensure!(
                Instant::now() < until,
                "no packet of the other node arrives at UDP {address}: open that port in the firewalls, and check that \
                 all nodes resolve the name to this address.{}",
                firewall::advice(&[Port { number: address.port(), is_udp: true }])
            );
        }
    }
    Ok(())
}
