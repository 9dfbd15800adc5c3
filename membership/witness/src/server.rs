//! The witness: a process that serves the nodes of many clusters.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use common_tls::certificate::common_name;
use membership_qdevice::server::{ConnectionId, Effect, Input, Notice, Server};
use membership_qdevice::wire::{self, Tls};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use crate::Options;
use crate::certificates;
use crate::clock::Clock;
use crate::show;
use crate::stream::{Stream, prioritize};
use crate::tools::{self, ToolRequest};

/// Send queue capacity per node; a node that lets it fill up is disconnected.
const SEND_MAX: usize = 64;
/// Event queue capacity; a full queue applies backpressure to the connections.
const EVENTS_MAX: usize = 1024;
/// Timeout for a write to a node and for the TLS handshake.
const PEER_TIMEOUT: Duration = Duration::from_secs(10);
/// Listen backlog.
const BACKLOG: u32 = 128;

enum ConnectionCommand {
    Send(Vec<u8>),
    StartTls,
    Probe,
}

type Events = mpsc::Sender<(ConnectionId, Input)>;

/// Runs the witness until it is asked to stop.
///
/// # Errors
/// If the certificates, the port or the tool socket cannot be used.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let tls = match options.settings.tls {
        Tls::Off => None,
        _ => Some(certificates::of_witness(options.settings.certificate_required)?),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(serve(options, tls))
}

fn listen(options: &Options) -> io::Result<TcpListener> {
    let bind = |address: SocketAddr| {
        let socket = match address {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        socket.set_reuseaddr(true)?;
        prioritize((&socket).into());
        socket.bind(address)?;
        socket.listen(BACKLOG)
    };
    match options.address {
        Some(address) => bind((address, options.port).into()),
        // An IPv6 socket also accepts IPv4.
        None => bind((std::net::Ipv6Addr::UNSPECIFIED, options.port).into())
            .or_else(|_| bind((std::net::Ipv4Addr::UNSPECIFIED, options.port).into())),
    }
}

async fn serve(options: &Options, tls: Option<Arc<ServerConfig>>) -> anyhow::Result<()> {
    let listener = listen(options).with_context(|| {
        let address = options.address.map_or_else(|| "*".to_owned(), |ip| ip.to_string());
        format!("cannot listen on {address} port {}; is another witness running?", options.port)
    })?;
    let mut tool_requests = tools::listen(&options.socket)
        .with_context(|| format!("cannot use the socket {}", options.socket.display()))?;
    let mut terminate =
        signal(SignalKind::terminate()).context("cannot install signal handlers")?;
    let mut interrupt =
        signal(SignalKind::interrupt()).context("cannot install signal handlers")?;
    let (events, mut inbox) = mpsc::channel(EVENTS_MAX);
    let clock = Clock::start();
    let machine = Server::new(options.settings, clock.now());
    let acceptor = tls.map(TlsAcceptor::from);
    let mut witness = Witness { machine, clock, acceptor, events, nodes: Vec::new(), count: 0 };
    tracing::info!(port = options.port, "the witness is ready");
    loop {
        let timeout = witness.machine.poll_timeout();
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, from)) => witness.accept(stream, from),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            },
            Some((id, input)) = inbox.recv() => {
                witness.machine.handle(clock.now(), id, input);
            }
            Some(tool_request) = tool_requests.recv() => {
                if witness.answer(tool_request, options) {
                    return Ok(());
                }
            }
            _ = terminate.recv() => return Ok(()),
            _ = interrupt.recv() => return Ok(()),
            () = clock.wait(timeout) => {}
        }
        let now = clock.now();
        if witness.machine.poll_timeout().is_some_and(|at| at <= now) {
            witness.machine.handle_timeout(now);
        }
        witness.execute_effects();
    }
}

struct Witness {
    machine: Server,
    clock: Clock,
    acceptor: Option<TlsAcceptor>,
    events: Events,
    nodes: Vec<(ConnectionId, mpsc::Sender<ConnectionCommand>)>,
    count: u64,
}

impl Witness {
    fn accept(&mut self, stream: TcpStream, from: SocketAddr) {
        self.count += 1;
        let id = ConnectionId(self.count);
        let (orders, inbox) = mpsc::channel(SEND_MAX);
        self.nodes.push((id, orders));
        let address = from.to_string();
        self.machine.handle(self.clock.now(), id, Input::Opened { address });
        let (events, acceptor) = (self.events.clone(), self.acceptor.clone());
        tokio::spawn(async move {
            if let Err(error) = connection(id, stream, inbox, &events, acceptor).await {
                tracing::debug!(%from, %error, "connection closed");
            }
            // Fails only during process exit.
            let _ = events.send((id, Input::Closed)).await;
        });
    }

    fn execute_effects(&mut self) {
        while let Some(effect) = self.machine.poll_effect() {
            match effect {
                Effect::Send(to, bytes) => self.order(to, ConnectionCommand::Send(bytes)),
                Effect::StartTls(to) => self.order(to, ConnectionCommand::StartTls),
                Effect::Probe(to) => self.order(to, ConnectionCommand::Probe),
                // The task flushes its queue and exits once the channel is closed.
                Effect::Close(id) => self.nodes.retain(|(node, _)| *node != id),
                Effect::Notice(notice @ (Notice::Left { .. } | Notice::Refused { .. })) => {
                    tracing::warn!("{notice}");
                }
                Effect::Notice(notice) => tracing::info!("{notice}"),
            }
        }
        self.nodes.retain(|(_, orders)| !orders.is_closed());
    }

    fn order(&mut self, to: ConnectionId, order: ConnectionCommand) {
        let sent = self.nodes.iter().find(|(id, _)| *id == to).map(|(_, o)| o.try_send(order));
        if matches!(sent, Some(Err(_))) {
            // The node is not reading. Dropping the channel ends the task, which reports the close.
            self.nodes.retain(|(id, _)| *id != to);
        }
    }

    /// Answers a tool request; returns whether the witness must exit.
    fn answer(&mut self, tool_request: ToolRequest, options: &Options) -> bool {
        let ToolRequest { command, verbose, cluster, answer } = tool_request;
        let reply = match command.as_str() {
            "status" => Ok(show::witness(&self.machine, options, verbose)),
            "list" => Ok(show::clusters(&self.machine, cluster.as_deref(), verbose)),
            "shutdown" => Ok(String::new()),
            other => Err(format!("unknown command '{other}'")),
        };
        // The tool may have disconnected.
        let _ = answer.send(reply);
        command == "shutdown"
    }
}

fn refused(from: SocketAddr, error: &io::Error) {
    use tokio_rustls::rustls::{Error, PeerMisbehaved::ServerNameMustContainOneHostName};
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    let remedy = match inner {
        Some(Error::PeerMisbehaved(ServerNameMustContainOneHostName)) => certificates::NAME_REMEDY,
        _ => "the node needs a certificate issued by this witness's CA",
    };
    tracing::warn!(%from, %error, "TLS handshake with a node failed; {remedy}");
}

/// Relays messages between a node and the state machine until either closes the connection.
async fn connection(
    id: ConnectionId,
    stream: TcpStream,
    mut orders: mpsc::Receiver<ConnectionCommand>,
    events: &Events,
    acceptor: Option<TlsAcceptor>,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    // Not every kernel passes the listener's priority on.
    prioritize((&stream).into());
    let mut stream = Stream::Plain(stream);
    let mut message = Vec::new();
    // Stop reading messages after a TLS request, because the handshake follows.
    let mut paused = false;
    loop {
        let mut part = vec![0; wire::missing(&message)];
        tokio::select! {
            order = orders.recv() => match order {
                Some(ConnectionCommand::Send(bytes)) => {
                    tokio::time::timeout(PEER_TIMEOUT, stream.write_all(&bytes)).await??;
                    tokio::time::timeout(PEER_TIMEOUT, stream.flush()).await??;
                }
                Some(ConnectionCommand::StartTls) => {
                    let (Stream::Plain(plain), Some(acceptor)) = (stream, &acceptor) else {
                        return Err(io::Error::other("TLS has already started"));
                    };
                    let from = plain.peer_addr()?;
                    let begun = tokio::time::timeout(PEER_TIMEOUT, acceptor.accept(plain)).await?;
                    let secured = begun.inspect_err(|error| refused(from, error))?;
                    let shown = secured.get_ref().1.peer_certificates();
                    let name = shown.and_then(|chain| chain.first()).and_then(|certificate| common_name(certificate));
                    stream = Stream::Secured(Box::new(secured.into()));
                    paused = false;
                    // Fails only during process exit.
                    let _ = events.send((id, Input::Secured { name })).await;
                }
                Some(ConnectionCommand::Probe) => stream.probe()?,
                None => {
                    let _ = tokio::time::timeout(PEER_TIMEOUT, stream.shutdown()).await;
                    return Ok(());
                }
            },
            count = stream.read(&mut part), if !paused => {
                let count = count?;
                if count == 0 {
                    return Ok(());
                }
                message.extend(&part[..count]);
                if wire::missing(&message) == 0 {
                    paused = wire::is_start_tls(&message);
                    let whole = std::mem::take(&mut message);
                    let _ = events.send((id, Input::Received(whole))).await;
                }
            }
        }
    }
}
