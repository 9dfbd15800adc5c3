//! The server certificate and TLS setup.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use admin_base::dates::Date;
use anyhow::{Context, anyhow};
use ring::digest::{SHA256, digest};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tracing::info;

use crate::files;
use crate::settings::{Settings, Tls};

/// The TLS files. They are reread for each connection, so a renewed certificate takes effect immediately.
#[derive(Clone, Debug)]
pub(crate) struct Files {
    pub(crate) certificate: PathBuf,
    key: PathBuf,
}

/// Checks the configured certificate, or generates one on first start. Returns `None` if TLS is off.
pub(crate) fn prepare(settings: &Settings) -> anyhow::Result<Option<Arc<Files>>> {
    settings.check()?;
    if settings.tls == Tls::Off {
        return Ok(None);
    }
    let files = match (&settings.certificate, &settings.key) {
        (Some(certificate), Some(key)) => {
            Files { certificate: certificate.clone(), key: key.clone() }
        }
        _ => own(&settings.state_dir)?,
    };
    files.acceptor()?;
    info!("the certificate's fingerprint (SHA-256) is {}", files.fingerprint()?);
    Ok(Some(Arc::new(files)))
}

/// The self-signed certificate, generated if it does not exist yet.
fn own(directory: &Path) -> anyhow::Result<Files> {
    let files = Files { certificate: directory.join("own.crt"), key: directory.join("own.key") };
    if files.certificate.exists() {
        return Ok(files);
    }
    let made = common_tls::certificate::make(&names(), Date::now().epoch()).map_err(|_| {
        anyhow!(
            "cannot generate a certificate: the system random number generator is \
            unavailable"
        )
    })?;
    let write = || {
        // Write the certificate last, so that its presence implies the key's.
        files::write(&files.key, 0o600, &common_tls::certificate::pem("PRIVATE KEY", &made.key))?;
        files::write(
            &files.certificate,
            0o644,
            &common_tls::certificate::pem("CERTIFICATE", &made.certificate),
        )
    };
    write().with_context(|| {
        format!("cannot store the server's certificate in {}; see --state-dir", directory.display())
    })?;
    let ends_s = common_tls::validity::of(&made.certificate).map_or(0, |(_, ends_s)| ends_s);
    info!(
        "generated a certificate for this host, which expires at {}: {}",
        Date::local(ends_s).text(true),
        files.certificate.display()
    );
    Ok(files)
}

/// This host's name and addresses.
fn names() -> Vec<String> {
    let host = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
    let interfaces = nix::ifaddrs::getifaddrs().into_iter().flatten();
    let addresses = interfaces.filter_map(|interface| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|address| address.ip().to_string());
        v4.or_else(|| address.as_sockaddr_in6().map(|address| address.ip().to_string()))
    });
    let mut names: Vec<String> = host.into_iter().chain(["localhost".to_owned()]).collect();
    for address in addresses {
        if !names.contains(&address) {
            names.push(address);
        }
    }
    names
}

impl Files {
    /// Builds the TLS acceptor.
    pub(crate) fn acceptor(&self) -> anyhow::Result<TlsAcceptor> {
        let at = self.certificate.display();
        let chain = self.chain()?;
        let key = common_tls::read_key(&self.key)
            .map_err(anyhow::Error::msg)
            .with_context(|| format!("cannot use the key {}", self.key.display()))?;
        let mut config =
            common_tls::server_config(WebPkiClientVerifier::no_client_auth(), chain, key)
                .with_context(|| format!("cannot use the certificate {at} with its key"))?;
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(TlsAcceptor::from(Arc::new(config)))
    }

    /// The server's certificate, followed by any intermediate ones.
    fn chain(&self) -> anyhow::Result<Vec<CertificateDer<'static>>> {
        let chain = common_tls::read_pem(&self.certificate).map_err(|reason| anyhow!(reason));
        chain.with_context(|| format!("cannot use the certificate {}", self.certificate.display()))
    }

    fn fingerprint(&self) -> anyhow::Result<String> {
        let hash = digest(&SHA256, &self.chain()?[0]);
        let bytes: Vec<String> = hash.as_ref().iter().map(|byte| format!("{byte:02X}")).collect();
        Ok(bytes.join(":"))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn the_certificate_is_made_once_and_its_key_is_private() {
        let directory = tempfile::tempdir().unwrap();
        let made = own(&directory.path().join("web")).unwrap();
        made.acceptor().unwrap();
        let first = made.fingerprint().unwrap();
        assert_eq!(first.len(), 95);
        assert_eq!(own(&directory.path().join("web")).unwrap().fingerprint().unwrap(), first);
        assert_eq!(fs::metadata(&made.key).unwrap().permissions().mode() & 0o777, 0o600);
    }
}
