//! A TCP connection that carries messages.

use std::io;
use std::os::fd::AsRawFd;
use std::time::Duration;

use crm_remote::frame::{Frame, FrameError, Reader};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::Interest;
use tokio::net::TcpStream;

use crate::access::Access;
use crate::session::{Fault, Session, Side};

/// Maximum size of the send buffer. A single message may be larger.
const WAITING_MAX: usize = 32 << 20;
/// Send buffer size at which a connection counts as congested.
const CONGESTED: usize = 1 << 20;
/// Keepalive timeout, until [`Connection::tolerate_silence`] sets another. The peer's kernel answers the probes, so a busy or hung process is not mistaken for a
/// lost host.
pub const DEFAULT_SILENCE: Duration = Duration::from_secs(30);

/// The most that can be set.
pub const SILENCE_MAX: Duration = Duration::from_secs(24 * 3600);

const CHECK_KEY: &str = "check that /etc/pacemaker/authkey is the same on both hosts";

/// Reason why a connection failed or ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The local key, certificates or settings are unusable.
    #[error("{0}")]
    Unprepared(String),
    /// The keys differ, or a certificate was rejected.
    #[error("{0}")]
    Refused(String),
    /// The peer does not speak the protocol.
    #[error("{0}")]
    Foreign(String),
    /// The peer has closed the connection.
    #[error("the peer closed the connection")]
    Closed,
    /// The network has failed.
    #[error("the connection failed: {0}")]
    Broken(String),
    /// The peer does not read, and the send buffer is full.
    #[error("the peer is not reading its messages")]
    Stuck,
    /// An error raised by the connection's user.
    #[error("{0}")]
    Other(String),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        match error.kind() {
            io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => Failure::Closed,
            _ => Failure::Broken(error.to_string()),
        }
    }
}

impl From<FrameError> for Failure {
    fn from(error: FrameError) -> Failure {
        Failure::Foreign(error.to_string())
    }
}

impl From<Fault> for Failure {
    fn from(fault: Fault) -> Failure {
        match fault {
            Fault::Ended => Failure::Closed,
            Fault::Refused(alert) => Failure::Refused(format!(
                "the peer rejected the key or certificate of this node (TLS: {alert}); {CHECK_KEY}"
            )),
            Fault::NotTrusted(why) => Failure::Refused(format!("the peer's certificate {why}")),
            Fault::NothingInCommon => Failure::Refused(
                "one side requires certificates and the other has none: set PCMK_ca_file, PCMK_cert_file \
                 and PCMK_key_file on both hosts or on neither"
                    .into(),
            ),
            Fault::Other(error) => Failure::Foreign(format!(
                "the peer does not use this cluster's protocol (TLS: {error})"
            )),
        }
    }
}

/// A connection to an authenticated peer.
///
/// [`Connection::next`] drives the I/O: queued messages are sent while it is awaited.
pub struct Connection {
    stream: TcpStream,
    session: Session,
    frames: Reader,
    /// The number of messages that were sent.
    sent: u64,
}

impl Connection {
    /// Sets how long the peer's kernel may stay silent, and how often it is asked. Unlike a message, such a probe is not
    /// repeated with growing pauses, which would outlast an outage.
    ///
    /// # Errors
    /// If the socket is broken.
    pub fn tolerate_silence(&self, limit: Duration, pause: Duration) -> Result<(), Failure> {
        Ok(notice_silence(&self.stream, limit, pause)?)
    }

    /// The time since the peer's kernel was last heard; zero if that is unknown.
    pub fn silence(&self) -> Duration {
        // SAFETY: the structure consists of integers.
        let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
        let mut length = size_of_val(&info) as libc::socklen_t;
        // SAFETY: the kernel writes at most `length` bytes, and none on an error.
        unsafe {
            libc::getsockopt(
                self.stream.as_raw_fd(),
                libc::IPPROTO_TCP,
                libc::TCP_INFO,
                (&raw mut info).cast(),
                &raw mut length,
            );
        }
        Duration::from_millis(info.tcpi_last_ack_recv.min(info.tcpi_last_data_recv).into())
    }

    /// Performs the client handshake. `limit` is the maximum size of an incoming message.
    ///
    /// # Errors
    /// If the handshake fails. There is no timeout.
    pub async fn connect(
        stream: TcpStream,
        access: Access,
        limit: u32,
    ) -> Result<Connection, Failure> {
        Connection::shake_hands(stream, access, limit, Side::Client).await
    }

    /// Performs the server handshake.
    ///
    /// # Errors
    /// As for [`Connection::connect`].
    pub async fn accept(
        stream: TcpStream,
        access: Access,
        limit: u32,
    ) -> Result<Connection, Failure> {
        Connection::shake_hands(stream, access, limit, Side::Server).await
    }

    async fn shake_hands(
        stream: TcpStream,
        access: Access,
        limit: u32,
        side: Side,
    ) -> Result<Connection, Failure> {
        stream.set_nodelay(true)?;
        notice_silence(&stream, DEFAULT_SILENCE, DEFAULT_SILENCE / 6)?;
        let session = tokio::task::spawn_blocking(move || Session::new(side, &access)).await;
        let session = session.map_err(|error| Failure::Unprepared(error.to_string()))?;
        let session = session.map_err(Failure::Unprepared)?;
        let mut connection = Connection { stream, session, frames: Reader::new(limit), sent: 0 };
        match connection.agree().await {
            Ok(()) => Ok(connection),
            // Pacemaker closes the connection without an alert if its key differs.
            Err(Failure::Closed) if side == Side::Client => Err(Failure::Refused(format!(
                "the peer closed the connection during the TLS handshake; {CHECK_KEY}"
            ))),
            Err(failure) => {
                // Try to send the remaining alert with the reason. The peer may already be gone.
                let _ = connection.stream.try_write(connection.session.outgoing());
                Err(failure)
            }
        }
    }

    async fn agree(&mut self) -> Result<(), Failure> {
        while !self.session.handshake()? {
            self.exchange().await?;
        }
        // Flush the last handshake message, which the peer is waiting for.
        while !self.session.outgoing().is_empty() {
            self.exchange().await?;
        }
        Ok(())
    }

    /// Queues a message for sending.
    ///
    /// # Errors
    /// If the send buffer is full.
    pub fn send(&mut self, xml: &str) -> Result<(), Failure> {
        if self.session.outgoing().len() > WAITING_MAX {
            return Err(Failure::Stuck);
        }
        self.sent += 1;
        let frame = Frame::new(self.sent, xml);
        self.session.send(&frame.header)?;
        self.session.send(&frame.payload)?;
        Ok(())
    }

    /// Backpressure signal: whether less urgent messages should be held back.
    pub fn is_congested(&mut self) -> bool {
        self.session.outgoing().len() > CONGESTED
    }

    /// Waits for the next message. Cancel-safe.
    ///
    /// # Errors
    /// If the connection has ended or failed.
    pub async fn next(&mut self) -> Result<String, Failure> {
        loop {
            if let Some(message) = self.frames.next()? {
                return Ok(message);
            }
            match self.session.read()? {
                Some(data) => self.frames.receive(&data),
                // GnuTLS returned early after a TLS control message.
                None if self.session.has_unread() => {}
                None => self.exchange().await?,
            }
        }
    }

    /// Flushes the send buffer and closes the connection gracefully.
    pub async fn close(mut self) {
        self.session.end();
        // Stop reading: a peer that only sends would exhaust memory.
        while !self.session.outgoing().is_empty() && self.stream.writable().await.is_ok() {
            match unless_busy(self.stream.try_write(self.session.outgoing())) {
                Ok(written) => self.session.sent(written.unwrap_or_default()),
                Err(_) => return,
            }
        }
    }

    /// Waits until the socket is readable or writable, and transfers data.
    async fn exchange(&mut self) -> io::Result<()> {
        let interest = match self.session.outgoing() {
            [] => Interest::READABLE,
            _ => Interest::READABLE | Interest::WRITABLE,
        };
        let ready = self.stream.ready(interest).await?;
        if ready.is_writable() {
            let written = self.stream.try_write(self.session.outgoing());
            self.session.sent(unless_busy(written)?.unwrap_or_default());
        }
        if ready.is_readable() {
            let mut buffer = [0; 16 << 10];
            if let Some(count) = unless_busy(self.stream.try_read(&mut buffer))? {
                self.session.receive(&buffer[..count]);
            }
        }
        Ok(())
    }
}

fn unless_busy(result: io::Result<usize>) -> io::Result<Option<usize>> {
    match result {
        Ok(count) => Ok(Some(count)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        Err(error) => Err(error),
    }
}

/// Enables TCP keepalive to detect a dead peer host.
fn notice_silence(stream: &TcpStream, limit: Duration, pause: Duration) -> io::Result<()> {
    let socket = SockRef::from(stream);
    let keepalive = TcpKeepalive::new().with_time(pause).with_interval(pause).with_retries(5);
    socket.set_tcp_keepalive(&keepalive)?;
    socket.set_tcp_user_timeout(Some(limit.min(SILENCE_MAX)))
}

#[cfg(test)]
mod tests;
