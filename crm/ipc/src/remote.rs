//! Connection to a cluster from another host.
//!
//! Both sides authenticate with mutual TLS before any data is read; then the tool logs in. The framing is the
//! same as on the local socket.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crm_api::Login;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::crypto::{self, CryptoProvider};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName,
};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, StreamOwned,
};

use crate::{ANSWER_TIME, Client, Error, Stream, encode};

/// Maximum size of a login frame.
pub const LOGIN_MAX: usize = 4096;

/// PEM files for mutual TLS authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificates {
    /// The CA that issued the certificates of both sides.
    pub authority: PathBuf,
    /// This side's certificate.
    pub own: PathBuf,
    /// This side's private key.
    pub key: PathBuf,
    /// Certificate revocation list.
    pub revoked: Option<PathBuf>,
}

struct Loaded {
    roots: Arc<RootCertStore>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    revoked: Vec<CertificateRevocationListDer<'static>>,
}

impl Certificates {
    fn load(&self) -> Result<Loaded, String> {
        let authorities = read(&self.authority, |path| CertificateDer::pem_file_iter(path))?;
        let mut roots = RootCertStore::empty();
        for authority in authorities {
            let unusable = |error| format!("{}: {error}", self.authority.display());
            roots.add(authority).map_err(unusable)?;
        }
        let chain = read(&self.own, |path| CertificateDer::pem_file_iter(path))?;
        let key = PrivateKeyDer::from_pem_file(&self.key)
            .map_err(|error| format!("{}: {error}", self.key.display()))?;
        let revoked = self.revoked.as_deref();
        let revoked = revoked
            .map(|file| read(file, |path| CertificateRevocationListDer::pem_file_iter(path)));
        let revoked = revoked.transpose()?.unwrap_or_default();
        Ok(Loaded { roots: Arc::new(roots), chain, key, revoked })
    }

    /// Builds the server-side TLS configuration.
    ///
    /// # Errors
    /// If a file is unusable. The message names the file and the reason.
    pub fn for_server(&self) -> Result<Arc<ServerConfig>, String> {
        let Loaded { roots, chain, key, revoked } = self.load()?;
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider())
            .with_crls(revoked)
            .only_check_end_entity_revocation()
            .build()
            .map_err(|error| error.to_string())?;
        let config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .and_then(|b| b.with_client_cert_verifier(verifier).with_single_cert(chain, key));
        config.map(Arc::new).map_err(|error| format!("{}: {error}", self.own.display()))
    }

    fn for_client(&self) -> Result<Arc<ClientConfig>, String> {
        let Loaded { roots, chain, key, revoked } = self.load()?;
        let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider())
            .with_crls(revoked)
            .only_check_end_entity_revocation()
            .build()
            .map_err(|error| error.to_string())?;
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .and_then(|b| b.with_webpki_verifier(verifier).with_client_auth_cert(chain, key));
        config.map(Arc::new).map_err(|error| format!("{}: {error}", self.own.display()))
    }
}

/// Reads all items of a PEM file; at least one is required.
fn read<T, I: Iterator<Item = Result<T, E>>, E: std::fmt::Display>(
    path: &Path,
    parts: impl Fn(&Path) -> Result<I, E>,
) -> Result<Vec<T>, String> {
    let parts = parts(path).and_then(Iterator::collect::<Result<Vec<T>, E>>);
    match parts {
        Ok(parts) if parts.is_empty() => {
            Err(format!("{}: the file contains no PEM data of the expected type", path.display()))
        }
        Ok(parts) => Ok(parts),
        Err(error) => Err(format!("{}: {error}", path.display())),
    }
}

/// The crypto provider for all TLS connections.
#[expect(deprecated, reason = "it lacks post-quantum algorithms, which need a C library")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(crypto::ring::default_provider())
}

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
        let config = server.certificates.for_client().map_err(away)?;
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
