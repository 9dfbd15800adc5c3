//! A TCP connection, with or without TLS.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

/// `TC_PRIO_INTERACTIVE`, as for the ring's packets.
const PRIORITY: u32 = 6;
/// The shortest that Linux allows.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The most that Linux allows. Unanswered probes should decide nothing, because the protocol has a timeout of its own.
const PROBES_MAX: u32 = 127;

/// Puts a socket's packets first in this host's transmit queues, so that a busy link does not cost the vote.
pub(crate) fn prioritize(socket: SockRef<'_>) {
    if let Err(error) = socket.set_priority(PRIORITY) {
        tracing::warn!("cannot raise the priority of the witness's packets: {error}");
    }
}

pub(crate) enum Stream {
    Plain(TcpStream),
    Secured(Box<TlsStream<TcpStream>>),
}

impl Stream {
    /// Sends keepalive probes from now on. A host that has rebooted answers one with a reset.
    pub(crate) fn probe(&self) -> io::Result<()> {
        let socket = match self {
            Stream::Plain(stream) => stream,
            Stream::Secured(stream) => stream.get_ref().0,
        };
        let keepalive = TcpKeepalive::new()
            .with_time(PROBE_INTERVAL)
            .with_interval(PROBE_INTERVAL)
            .with_retries(PROBES_MAX);
        SockRef::from(socket).set_tcp_keepalive(&keepalive)
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Stream::Secured(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_write(context, data),
            Stream::Secured(stream) => Pin::new(stream).poll_write(context, data),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_flush(context),
            Stream::Secured(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Stream::Secured(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}
