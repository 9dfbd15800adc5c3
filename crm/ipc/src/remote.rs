//! Connection to a cluster from another host.
//!
//! Both sides authenticate with mutual TLS before any data is read; then the tool logs in. The framing is the
//! same as on the local socket.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;

pub use common_tls::Certificates;
use crm_api::Login;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConnection, StreamOwned};

use crate::{ANSWER_TIME, Client, Error, Stream, encode};

/// Maximum size of a login frame.
pub const LOGIN_MAX: usize = 4096;

/// A node that accepts connections from other hosts.
#[derive(Clone, Debug)]
pub struct Server {
    /// Host name or address; must match the node's certificate.
    pub host: String,
    /// `remote-tls-port` of the cluster.
    pub port: u16,
    /// The certificates of this side.
    pub certificates: Certificates,
}

impl Client {
    /// Connects to a node from another host.
    ///
    /// # Errors
    /// If the node is not listening, a certificate is rejected, or the login fails.
    pub fn connect_remote(server: &Server, login: &Login) -> Result<Client, Error> {
        let away = |reason: String| Error::Away {
            server: format!("{} port {}", server.host, server.port),
            reason,
        };
        let config = Arc::new(server.certificates.for_client().map_err(away)?);
        let name = ServerName::try_from(server.host.clone()).map_err(|e| away(e.to_string()))?;
        let tls = ClientConnection::new(config, name).map_err(|e| away(e.to_string()))?;
        let tcp = dial(&server.host, server.port).map_err(|e| away(e.to_string()))?;
        let stream = Stream::Remote(Box::new(StreamOwned::new(tls, tcp)));
        let mut client = Client::over(stream)?;
        let logged_in = client.stream.write_all(&encode(login)?);
        let logged_in = logged_in.map_err(Error::from).and_then(|()| client.receive());
        match logged_in {
            Ok(_) => Ok(client),
            // A rejected certificate surfaces as a broken connection.
            Err(Error::Broken(error)) => Err(away(error.to_string())),
            Err(error) => Err(error),
        }
    }
}

/// Connects to the first address of the host that answers.
fn dial(host: &str, port: u16) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    for address in (host, port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, ANSWER_TIME) {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                return Ok(stream);
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Local(stream) => stream.read(buffer),
            Stream::Remote(stream) => stream.read(buffer),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Stream::Local(stream) => stream.write(bytes),
            Stream::Remote(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Stream::Local(stream) => stream.flush(),
            Stream::Remote(stream) => stream.flush(),
        }
    }
}
