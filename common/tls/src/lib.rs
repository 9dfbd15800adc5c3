//! The rustls setup of all programs: the crypto provider, the protocol versions, PEM files and verifiers.
//!
//! Errors are messages that name the file and the reason.

#![forbid(unsafe_code)]

pub mod certificate;
pub mod unverified;
pub mod validity;

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

/// The largest PEM file, in bytes. Revocation lists can be long.
const PEM_MAX: u64 = 32 << 20;

/// The crypto provider for all TLS connections.
#[expect(deprecated, reason = "it lacks post-quantum algorithms, which need a C library")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// A server configuration with the supported protocol versions.
///
/// # Errors
/// If the key is unusable or does not belong to the first certificate.
pub fn server_config(
    clients: Arc<dyn ClientCertVerifier>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ServerConfig, rustls::Error> {
    let builder =
        ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    builder.with_client_cert_verifier(clients).with_single_cert(chain, key)
}

/// All items of one type in a PEM file.
///
/// # Errors
/// If the file is unreadable or has no such item. Unlike other errors, this one does not name the file.
pub fn read_pem<T: PemObject>(path: &Path) -> Result<Vec<T>, String> {
    let pem = common_fs::bounded::read(path, PEM_MAX).map_err(|error| error.to_string())?;
    match T::pem_slice_iter(&pem).collect::<Result<Vec<T>, _>>() {
        Ok(items) if items.is_empty() => {
            Err("the file contains no PEM data of the expected type".to_owned())
        }
        items => items.map_err(|error| error.to_string()),
    }
}

/// The first private key in a PEM file.
///
/// # Errors
/// As [`read_pem`].
pub fn read_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    Ok(read_pem(path)?.swap_remove(0))
}

fn in_file<T>(path: &Path, result: Result<T, impl Display>) -> Result<T, String> {
    result.map_err(|error| format!("{}: {error}", path.display()))
}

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

impl Certificates {
    /// The configuration of a server that requires a valid certificate from each client.
    ///
    /// # Errors
    /// If a file is unusable.
    pub fn for_server(&self) -> Result<Arc<ServerConfig>, String> {
        self.for_server_with(true)
    }

    /// Like [`Certificates::for_server`]. A certificate that is not required is still verified if present.
    ///
    /// # Errors
    /// If a file is unusable.
    pub fn for_server_with(&self, certificate_required: bool) -> Result<Arc<ServerConfig>, String> {
        let mut verifier = WebPkiClientVerifier::builder_with_provider(self.roots()?, provider())
            .with_crls(self.revocations()?)
            .only_check_end_entity_revocation();
        if !certificate_required {
            verifier = verifier.allow_unauthenticated();
        }
        let verifier = verifier.build().map_err(|error| error.to_string())?;
        let (chain, key) = self.identity()?;
        in_file(&self.own, server_config(verifier, chain, key)).map(Arc::new)
    }

    /// The configuration of a client that verifies the server's issuer, host name and revocation status.
    ///
    /// # Errors
    /// If a file is unusable.
    pub fn for_client(&self) -> Result<ClientConfig, String> {
        let verifier = WebPkiServerVerifier::builder_with_provider(self.roots()?, provider())
            .with_crls(self.revocations()?)
            .only_check_end_entity_revocation();
        self.for_client_with(verifier.build().map_err(|error| error.to_string())?)
    }

    /// The configuration of a client that leaves all checks of the server to `verifier`.
    ///
    /// # Errors
    /// If a file is unusable.
    pub fn for_client_with(
        &self,
        verifier: Arc<dyn ServerCertVerifier>,
    ) -> Result<ClientConfig, String> {
        let (chain, key) = self.identity()?;
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map(|builder| builder.dangerous().with_custom_certificate_verifier(verifier))
            .and_then(|builder| builder.with_client_auth_cert(chain, key));
        in_file(&self.own, config)
    }

    /// The trusted CAs.
    ///
    /// # Errors
    /// If their file is unusable.
    pub fn roots(&self) -> Result<Arc<RootCertStore>, String> {
        let mut roots = RootCertStore::empty();
        for authority in in_file(&self.authority, read_pem(&self.authority))? {
            in_file(&self.authority, roots.add(authority))?;
        }
        Ok(Arc::new(roots))
    }

    fn revocations(&self) -> Result<Vec<CertificateRevocationListDer<'static>>, String> {
        self.revoked.as_deref().map_or(Ok(Vec::new()), |path| in_file(path, read_pem(path)))
    }

    fn identity(&self) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), String> {
        let chain = in_file(&self.own, read_pem(&self.own))?;
        Ok((chain, in_file(&self.key, read_key(&self.key))?))
    }
}
