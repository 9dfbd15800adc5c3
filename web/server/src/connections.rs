//! Accepts connections up to a limit and serves HTTP on them.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use axum::http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{Id, JoinSet};
use tokio::time::timeout;
use tower::ServiceExt;
use tracing::{debug, info};

use crate::settings::Settings;
use crate::tls::Files;

/// Maximum connections in total.
const CONNECTIONS_MAX: usize = 512;
/// Maximum connections per address, so that one host cannot lock out all others.
const PER_HOST_MAX: usize = 64;
/// TLS handshake timeout.
const HANDSHAKE_TIME: Duration = Duration::from_secs(10);
/// Timeout for the next request's headers, including idle time.
const HEADER_TIME: Duration = Duration::from_secs(30);
/// Maximum header size.
const HEADER_BYTES: usize = 32 << 10;
/// A client that does not read for this long is disconnected.
const READ_TIME: Duration = Duration::from_secs(60);
/// Backoff after a system error, such as too many open files.
const PAUSE: Duration = Duration::from_millis(100);
/// Grace period for connections at shutdown.
const END_TIME: Duration = Duration::from_secs(3);

/// The key that identifies a host: an IPv4 address or an IPv6 network.
pub(crate) fn place(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        v4 => v4,
    }
}

/// A request's peer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer {
    pub(crate) address: IpAddr,
}

/// Binds the listening socket.
pub(crate) async fn listen(settings: &Settings) -> anyhow::Result<TcpListener> {
    let at = settings.listen;
    match TcpListener::bind(at).await {
        // Fall back to IPv4 on a host without IPv6.
        Err(_) if at.ip().is_unspecified() && at.is_ipv6() => {
            TcpListener::bind(SocketAddr::from(([0, 0, 0, 0], at.port()))).await
        }
        result => result,
    }
    .with_context(|| format!("cannot listen on {at}; see --listen"))
}

/// Serves until the process is asked to exit.
pub(crate) async fn serve(
    listener: TcpListener,
    tls: Option<Arc<Files>>,
    router: Router,
) -> anyhow::Result<()> {
    let mut terminate =
        signal(SignalKind::terminate()).context("cannot install signal handlers")?;
    let mut interrupt =
        signal(SignalKind::interrupt()).context("cannot install signal handlers")?;
    let mut connections = JoinSet::new();
    let mut open: HashMap<Id, IpAddr> = HashMap::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let Ok((stream, from)) = accepted else {
                    tokio::time::sleep(PAUSE).await;
                    continue;
                };
                let from = from.ip().to_canonical();
                let host = place(from);
                let of_host = open.values().filter(|other| **other == host).count();
                if open.len() >= CONNECTIONS_MAX || of_host >= PER_HOST_MAX {
                    debug!("rejected a connection from {from}: too many connections");
                    continue;
                }
                let (tls, router) = (tls.clone(), router.clone());
                let connection = connections.spawn(async move {
                    // A disconnect or malformed input affects only that client.
                    if let Err(reason) = converse(stream, from, tls, router).await {
                        debug!("connection from {from} closed: {reason}");
                    }
                });
                open.insert(connection.id(), host);
            }
            Some(ended) = connections.join_next_with_id() => {
                let id = ended.map_or_else(|error| error.id(), |(id, ())| id);
                open.remove(&id);
            }
            _ = terminate.recv() => break,
            _ = interrupt.recv() => break,
        }
    }
    info!("ending");
    drop(listener);
    let all = async { while connections.join_next().await.is_some() {} };
    // Event streams do not end on their own.
    let _ = timeout(END_TIME, all).await;
    Ok(())
}

async fn converse(
    stream: TcpStream,
    from: IpAddr,
    tls: Option<Arc<Files>>,
    router: Router,
) -> anyhow::Result<()> {
    let socket = socket2::SockRef::from(&stream);
    socket.set_tcp_user_timeout(Some(READ_TIME))?;
    socket.set_keepalive(true)?;
    stream.set_nodelay(true)?;
    let Some(files) = tls else { return serve_stream(stream, from, router).await };
    let acceptor = tokio::task::spawn_blocking(move || files.acceptor()).await??;
    let stream = timeout(HANDSHAKE_TIME, acceptor.accept(stream)).await??;
    serve_stream(stream, from, router).await
}

async fn serve_stream(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    from: IpAddr,
    router: Router,
) -> anyhow::Result<()> {
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(Peer { address: from });
        let router = router.clone();
        async move { Ok::<_, Infallible>(router.oneshot(request).await.unwrap_or_else(|e| match e {})) }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER_TIME).max_buf_size(HEADER_BYTES);
    Ok(http.serve_connection(TokioIo::new(stream), service).await?)
}
