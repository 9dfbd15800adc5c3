//! Shared code for outgoing HTTP requests.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use axum::http::Uri;
use tokio_rustls::rustls::Error as TlsError;
use ureq::tls::{Certificate, PemItem, RootCerts, TlsConfig, parse_pem};
use ureq::{Agent, Error};

/// Connect timeout.
const CONNECT_TIME: Duration = Duration::from_secs(3);
/// Overall request timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// An HTTP agent that trusts these certificates and those signed by them.
pub(crate) fn agent(trusted: &[Certificate<'static>]) -> Agent {
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(common_tls::provider())
        .root_certs(RootCerts::new_with_certs(trusted));
    let config = Agent::config_builder()
        .tls_config(tls.build())
        // Requests contain secrets, so never use a proxy or follow redirects.
        .proxy(None)
        .max_redirects(0)
        .max_redirects_will_error(false)
        .http_status_as_error(false)
        .timeout_connect(Some(CONNECT_TIME))
        .timeout_global(Some(REQUEST_TIMEOUT))
        .build();
    config.into()
}

/// Reads a certificate file.
///
/// # Errors
/// If it contains no certificates.
pub(crate) fn certificates(path: &Path) -> anyhow::Result<Vec<Certificate<'static>>> {
    let text = common_fs::bounded::read(path, common_fs::SETTINGS_MAX)
        .with_context(|| format!("cannot read {}", path.display()))?;
    let all: Vec<Certificate<'static>> = parse_pem(&text)
        .filter_map(|item| match item {
            Ok(PemItem::Certificate(certificate)) => Some(certificate),
            _ => None,
        })
        .collect();
    ensure!(!all.is_empty(), "{} has no certificate in PEM format", path.display());
    Ok(all)
}

/// Whether a server is on this host, so that traffic to it cannot be intercepted.
pub(crate) fn is_loopback_uri(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Describes a request failure; `trust` names the setting for trusted certificates.
pub(crate) fn reason(error: &Error, trust: &str) -> String {
    let tls = match error {
        Error::Io(error) => error.get_ref().and_then(|inner| inner.downcast_ref::<TlsError>()),
        Error::Rustls(error) => Some(error),
        _ => None,
    };
    match (tls, error) {
        (Some(TlsError::InvalidCertificate(why)), _) => {
            format!(
                "the server's certificate is not trusted ({why}): add it or its issuer's certificate to \
                 the file specified by {trust}"
            )
        }
        (_, Error::Timeout(_)) => "the request timed out".to_owned(),
        (_, Error::HostNotFound) => "cannot resolve the host name".to_owned(),
        (_, Error::ConnectionFailed) => "cannot connect to the server".to_owned(),
        (_, Error::BodyExceedsLimit(limit)) => {
            format!("the response is larger than {} KiB", limit >> 10)
        }
        (_, Error::Io(error)) => error.to_string(),
        (_, error) => error.to_string(),
    }
}
