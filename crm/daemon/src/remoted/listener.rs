//! The listener on which clusters connect to a remote node.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, bail};
use crm_remote::message::Request;
use crm_remote::service::Connection;
use crm_runner::tasks;
use crm_tls::{Access, Failure};
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::timeout;
use tracing::{debug, info, warn};

/// Capacity of the message queues from and to a cluster.
pub(super) const WAITING_MAX: usize = 1024;
/// The largest message; a tool may ask for the whole CIB.
const MESSAGE_MAX: u32 = 256 << 20;
/// Timeout of the TLS handshake; the same as in Pacemaker.
const HANDSHAKE_TIME: Duration = Duration::from_secs(10);
/// Maximum number of concurrent handshakes.
const UNAUTHENTICATED_MAX: usize = 16;
/// Backoff after a system error, such as too many open files.
const PAUSE: Duration = Duration::from_millis(100);
/// Timeout for flushing a connection on close.
const CLOSE_TIME: Duration = Duration::from_secs(1);

/// Messages to a cluster. The connection is closed when it is dropped.
pub(super) type Outbox = mpsc::Sender<String>;

/// Events from cluster connections.
pub(super) enum FromCluster {
    Connected(Connection, Outbox),
    Received(Connection, Box<Request>),
    Ended(Connection),
}

/// The listener. Dropping it closes the port; established connections stay open.
pub(super) struct Acceptor(JoinHandle<()>);

impl Drop for Acceptor {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Acceptor {
    /// Listens on this port, on the given address or name, or else on all addresses.
    pub(super) async fn open(
        address: Option<&str>,
        port: u16,
        access: Access,
        events: mpsc::Sender<FromCluster>,
    ) -> anyhow::Result<Acceptor> {
        let listener = listen(address, port).await?;
        Ok(Acceptor(tasks::spawn(receive(listener, access, events))))
    }
}

async fn listen(address: Option<&str>, port: u16) -> anyhow::Result<TcpListener> {
    let mut addresses: Vec<SocketAddr> = match address {
        Some(name) => lookup_host((name, port))
            .await
            .with_context(|| format!("PCMK_remote_address: cannot resolve {name}"))?
            .collect(),
        // An IPv6 socket also accepts IPv4.
        None => [IpAddr::V6(Ipv6Addr::UNSPECIFIED), IpAddr::V4(Ipv4Addr::UNSPECIFIED)]
            .map(|ip| SocketAddr::new(ip, port))
            .to_vec(),
    };
    addresses.sort_by_key(SocketAddr::is_ipv4);
    let mut last = None;
    for address in addresses {
        match TcpListener::bind(address).await {
            Ok(listener) => return Ok(listener),
            Err(error) if error.kind() == ErrorKind::AddrInUse => {
                bail!(
                    "port {port} is in use: another remote daemon runs on this host, such as \
                     pacemaker_remote; stop it, or set PCMK_remote_port"
                );
            }
            Err(error) => last = Some((address, error)),
        }
    }
    match last {
        Some((address, error)) => Err(error).with_context(|| format!("cannot listen on {address}")),
        None => bail!("PCMK_remote_address resolves to no address"),
    }
}

async fn receive(listener: TcpListener, access: Access, events: mpsc::Sender<FromCluster>) {
    let mut unauthenticated: VecDeque<(IpAddr, AbortHandle)> = VecDeque::new();
    let mut count = 0;
    loop {
        let Ok((stream, from)) = listener.accept().await else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        unauthenticated.retain(|(_, handshake)| !handshake.is_finished());
        // A host evicts its own pending connections first, so that it cannot lock the cluster out.
        if unauthenticated.len() >= UNAUTHENTICATED_MAX {
            let own = unauthenticated.iter().position(|(ip, _)| *ip == from.ip());
            if let Some((_, oldest)) = unauthenticated.remove(own.unwrap_or(0)) {
                oldest.abort();
            }
        }
        count += 1;
        let admitted = tokio::spawn(admit(stream, from, access.clone()));
        unauthenticated.push_back((from.ip(), admitted.abort_handle()));
        let events = events.clone();
        tasks::spawn(async move {
            if let Ok(Some(connection)) = admitted.await {
                serve(Connection(count), connection, from, events).await;
            }
        });
    }
}

async fn admit(stream: TcpStream, from: SocketAddr, access: Access) -> Option<crm_tls::Connection> {
    let accepted =
        timeout(HANDSHAKE_TIME, crm_tls::Connection::accept(stream, access, MESSAGE_MAX));
    match accepted.await {
        Ok(Ok(connection)) => {
            // Only the cluster knows the timeouts, and its next connection replaces this one.
            connection.tolerate_silence(crm_tls::SILENCE_MAX, crm_tls::DEFAULT_SILENCE).ok()?;
            return Some(connection);
        }
        // Port checks also connect and close immediately.
        Ok(Err(Failure::Closed)) => debug!("{} connected and disconnected", from.ip()),
        Ok(Err(failure)) => warn!("refused a connection from {}: {failure}", from.ip()),
        Err(_) => warn!(
            "refused a connection from {}: no TLS handshake within {} s",
            from.ip(),
            HANDSHAKE_TIME.as_secs()
        ),
    }
    None
}

async fn serve(
    number: Connection,
    mut connection: crm_tls::Connection,
    from: SocketAddr,
    events: mpsc::Sender<FromCluster>,
) {
    let (outbox, mut messages) = mpsc::channel::<String>(WAITING_MAX);
    // An error means that the daemon has ended.
    let _ = events.send(FromCluster::Connected(number, outbox)).await;
    let failure = loop {
        tokio::select! {
            received = connection.next() => match received {
                Ok(text) => match Request::parse(&text) {
                    Ok(request) => {
                        let event = FromCluster::Received(number, Box::new(request));
                        let _ = events.send(event).await;
                    }
                    // Send no reply. Disconnecting would only make the cluster reconnect.
                    Err(error) => warn!("ignoring a message from {}: {error}", from.ip()),
                },
                Err(failure) => break failure,
            },
            message = messages.recv() => match message {
                Some(text) => {
                    if let Err(failure) = connection.send(&text) {
                        break failure;
                    }
                }
                None => {
                    let _ = timeout(CLOSE_TIME, connection.close()).await;
                    break Failure::Closed;
                }
            }
        }
    };
    info!("the connection from {} was closed: {failure}", from.ip());
    let _ = events.send(FromCluster::Ended(number)).await;
}

#[cfg(test)]
mod tests;
