//! Access to the CIB from other hosts (`remote-tls-port`).
//!
//! Both sides need a certificate from the cluster's CA, so an unknown peer fails the TLS handshake. The tool
//! then logs in with one small frame: the user must be a member of the cluster group, and PAM checks the
//! password (see [`super::login`]). ACLs apply as on a node, but only the CIB can be read and changed.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cib_store::Requester;
use crm_api::{Login, Response};
use crm_ipc::remote::{Certificates, LOGIN_MAX};
use crm_runner::tasks;
use crm_settings::environment::Environment;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet, spawn_blocking};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tracing::{debug, info, warn};

use super::connection::{IpcContext, send};

/// Maximum number of connections from other hosts.
const CONNECTIONS_MAX: usize = 64;
/// Maximum number of unauthenticated connections.
const UNAUTHENTICATED_MAX: usize = 16;
/// Maximum number of unauthenticated connections per address, so that one host cannot lock out all others.
const UNAUTHENTICATED_PER_ADDRESS_MAX: usize = 4;
/// Timeout for a connection to send its login.
const LOGIN_TIME: Duration = Duration::from_secs(15);
/// Backoff after a system error, such as too many open files.
const PAUSE: Duration = Duration::from_millis(100);

/// The listener for other hosts.
pub(crate) struct Remote {
    pub(crate) ipc_context: Arc<IpcContext>,
    /// 0 if not listening.
    port: u16,
    /// The accept task. Aborting it closes all its connections.
    acceptor: Option<JoinHandle<()>>,
}

impl Remote {
    pub(super) fn new(ipc_context: Arc<IpcContext>) -> Remote {
        Remote { ipc_context, port: 0, acceptor: None }
    }

    /// Switches to listening on this port; 0 closes all connections.
    pub(crate) fn listen_on(&mut self, port: u16, environment: &Environment) {
        if port == self.port {
            return;
        }
        self.port = port;
        if let Some(acceptor) = self.acceptor.take() {
            acceptor.abort();
            info!("closing connections from other hosts: remote-tls-port changed");
        }
        if port == 0 {
            return;
        }
        let Some(certificates) = certificates(environment) else {
            warn!(
                "remote-tls-port has no effect on this node: set PCMK_ca_file, PCMK_cert_file and \
                 PCMK_key_file in the environment file, and restart the daemon"
            );
            return;
        };
        let acceptor = Acceptor { ipc_context: Arc::clone(&self.ipc_context), certificates };
        self.acceptor = Some(tasks::spawn(Arc::new(acceptor).open(port)));
    }
}

fn certificates(environment: &Environment) -> Option<Certificates> {
    let file = |name| environment.get(name).map(Into::into);
    Some(Certificates {
        authority: file("PCMK_ca_file")?,
        own: file("PCMK_cert_file")?,
        key: file("PCMK_key_file")?,
        revoked: file("PCMK_crl_file"),
    })
}

struct Acceptor {
    ipc_context: Arc<IpcContext>,
    certificates: Certificates,
}

impl Acceptor {
    async fn open(self: Arc<Acceptor>, port: u16) {
        if let Err(reason) = self.tls().await {
            warn!("remote-tls-port: clients cannot connect until this is corrected: {reason}");
        }
        let listener = loop {
            match listen(port).await {
                Ok(listener) => break listener,
                Err(error) => {
                    warn!("remote-tls-port: cannot listen on port {port}, retrying: {error}");
                    tokio::time::sleep(Duration::from_secs(60)).await;
                }
            }
        };
        info!("tools on other hosts can connect to port {port} (remote-tls-port)");
        let unauthenticated = UnauthenticatedPeers::default();
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept() => {
                    let Ok((stream, from)) = accepted else {
                        tokio::time::sleep(PAUSE).await;
                        continue;
                    };
                    let full = connections.len() >= CONNECTIONS_MAX;
                    let slot = unauthenticated.try_admit(from.ip());
                    // Over the limit: drop the connection. The client may retry.
                    let Some(slot) = slot.filter(|_| !full) else { continue };
                    let acceptor = Arc::clone(&self);
                    connections.spawn(async move {
                        let known = acceptor.admit(stream, from).await;
                        drop(slot);
                        if let Some(Authenticated { stream, who, uid }) = known {
                            // A disconnect or malformed request affects only that client.
                            let _ = acceptor.ipc_context.serve_remote(stream, who, uid).await;
                        }
                    });
                }
                Some(_) = connections.join_next() => {}
            }
        }
    }

    /// Loaded for each connection, so that renewed certificates take effect immediately.
    async fn tls(&self) -> Result<TlsAcceptor, String> {
        let certificates = self.certificates.clone();
        let config = spawn_blocking(move || certificates.for_server()).await;
        config.map_err(|error| error.to_string())?.map(TlsAcceptor::from)
    }

    /// Authenticates a connection; `None` if it was rejected.
    async fn admit(&self, stream: TcpStream, from: SocketAddr) -> Option<Authenticated> {
        // Keepalive releases the slot of a client whose host is gone.
        let _ = socket2::SockRef::from(&stream).set_keepalive(true);
        let begun = timeout(LOGIN_TIME, self.begin(stream)).await;
        let begun = begun.unwrap_or_else(|_| Err("the client timed out".to_owned()));
        let log = |reason: &String| debug!("refused a connection from {}: {reason}", from.ip());
        let (mut stream, login) = begun.inspect_err(log).ok()?;
        let user = login.user.clone();
        let (response, known) = match self.ipc_context.log_in(login, from.ip()).await {
            Ok(known) => {
                info!("user {user} logged in from {}", from.ip());
                (Response::Done, Some(known))
            }
            Err(refusal) => (refusal, None),
        };
        let frame = crm_ipc::encode(&response).ok()?;
        timeout(LOGIN_TIME, send(&mut stream, &frame)).await.ok()?.ok()?;
        let (who, uid) = known?;
        Some(Authenticated { stream, who, uid })
    }

    async fn begin(&self, stream: TcpStream) -> Result<(TlsStream<TcpStream>, Login), String> {
        let mut stream = self.tls().await?.accept(stream).await.map_err(|e| e.to_string())?;
        let login = read_login(&mut stream).await?;
        Ok((stream, login))
    }
}

/// The addresses of unauthenticated connections.
#[derive(Clone, Default)]
struct UnauthenticatedPeers(Arc<Mutex<Vec<IpAddr>>>);

impl UnauthenticatedPeers {
    /// Reserves a slot for a connection, if one is free. Dropping the result releases it.
    fn try_admit(&self, from: IpAddr) -> Option<HandshakeSlot> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let of_host = known.iter().filter(|other| **other == from).count();
        if known.len() >= UNAUTHENTICATED_MAX || of_host >= UNAUTHENTICATED_PER_ADDRESS_MAX {
            return None;
        }
        known.push(from);
        Some(HandshakeSlot { unauthenticated: self.clone(), from })
    }
}

struct HandshakeSlot {
    unauthenticated: UnauthenticatedPeers,
    from: IpAddr,
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        let mut known = self.unauthenticated.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(at) = known.iter().position(|other| *other == self.from) {
            known.swap_remove(at);
        }
    }
}

/// An authenticated connection.
struct Authenticated {
    stream: TlsStream<TcpStream>,
    who: Requester,
    uid: u32,
}

/// Reads the first frame of a connection.
async fn read_login(stream: &mut (impl AsyncRead + Unpin)) -> Result<Login, String> {
    let length = stream.read_u32_le().await.map_err(|error| error.to_string())? as usize;
    if length > LOGIN_MAX {
        return Err(format!("a login message of {length} bytes is too large"));
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await.map_err(|error| error.to_string())?;
    crm_ipc::decode(&body).map_err(|error| error.to_string())
}

/// Listens on all addresses, with a dual-stack socket if IPv6 is available.
async fn listen(port: u16) -> std::io::Result<TcpListener> {
    match TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).await {
        Ok(listener) => Ok(listener),
        Err(_) => TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn rejects_oversized_or_truncated_login() {
        let login = Login { user: "ann".to_owned(), password: "secret".to_owned() };
        let frame = crm_ipc::encode(&login).unwrap();
        assert_eq!(read_login(&mut &frame[..]).await, Ok(login.clone()));
        assert!(read_login(&mut &frame[..frame.len() - 1]).await.is_err());
        let large = Login { password: "x".repeat(LOGIN_MAX), ..login.clone() };
        let refused = read_login(&mut &crm_ipc::encode(&large).unwrap()[..]).await.unwrap_err();
        assert!(refused.contains("bytes"), "{refused}");
        assert!(!format!("{login:?}").contains("secret"));
    }
}
