//! Single HTTPS requests. They only ever go to the configured address.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use fence_agents_power::Limits;
use rustls::CertificateError;
use serde_json::Value;
use ureq::http::{Method, Request, Response};
use ureq::tls::{Certificate, PemItem, RootCerts, TlsConfig, parse_pem};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{Connector, RustlsConnector, TcpConnector};
use ureq::{Agent, Body, Timeout};
use zeroize::Zeroizing;

use crate::error::Error;
use crate::options::Options;
use crate::response::{HttpResponse, RESPONSE_BYTES_MAX};
use crate::source_address::BindingConnector;

/// Connect timeout when run by a cluster, so that a dead BMC does not delay the next fencing level for the
/// cluster's whole timeout.
const CONNECT_UNDER_CLUSTER: Duration = Duration::from_secs(15);
/// Timeout for the logout, which does not affect the result.
const LOGOUT_TIME: Duration = Duration::from_secs(3);
/// CA bundle locations of common distributions.
const TRUSTED: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];

/// The name and value of the header that authenticates a request.
pub(crate) type Credential = (&'static str, Zeroizing<String>);

#[derive(Clone)]
pub(crate) struct Transport {
    agent: Agent,
    /// Address and port, as in a URI.
    pub(crate) address: String,
    /// The header `Host`, if the BMC wants to be called by another name.
    pub(crate) host: Option<String>,
}

impl Transport {
    pub(crate) fn new(options: &Options, limits: Limits) -> Transport {
        let mut tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(common_tls::provider())
            .disable_verification(options.insecure);
        if !options.insecure {
            tls = tls.root_certs(RootCerts::new_with_certs(&trusted()));
        }
        let connect = limits.login.time(Some(CONNECT_UNDER_CLUSTER));
        let request = limits.request.time(None);
        let whole = connect.zip(request).map(|(connect, request)| connect + request);
        let answer = if whole.is_none() { request } else { None };
        let config = Agent::config_builder()
            .tls_config(tls.build())
            .https_only(true)
            // BMCs are on the local network, so ignore proxy environment variables.
            .proxy(None)
            .max_redirects(0)
            .max_redirects_will_error(false)
            .http_status_as_error(false)
            .timeout_connect(connect)
            .timeout_global(whole)
            .timeout_recv_response(answer)
            .timeout_recv_body(answer)
            .build();

        let connector = BindingConnector { source_for: common_net::source_for }
            .chain(TcpConnector::default())
            .chain(RustlsConnector::default());
        let agent = Agent::with_parts(config, connector, DefaultResolver::default());

        let ip = match options.ip.parse() {
            Ok(IpAddr::V6(ip)) => format!("[{ip}]"),
            _ => options.ip.clone(),
        };
        Transport { agent, address: format!("{ip}:{}", options.port), host: None }
    }

    pub(crate) fn exchange(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
        credential: Option<&Credential>,
    ) -> Result<HttpResponse, Error> {
        let mut head = Request::builder()
            .method(method)
            .uri(format!("https://{}{path}", self.address))
            .header("Accept", "application/json")
            .header("OData-Version", "4.0");
        if let Some(host) = &self.host {
            head = head.header("Host", host);
        }
        if let Some((name, value)) = credential {
            head = head.header(*name, &**value);
        }
        let text = Zeroizing::new(body.map(Value::to_string).unwrap_or_default());
        let began = Instant::now();
        let answer = match body {
            Some(_) => {
                let request = head.header("Content-Type", "application/json").body(&text[..]);
                request.map_err(ureq::Error::from).and_then(|request| self.agent.run(request))
            }
            None => {
                let request = head.body(()).map(|request| match *method {
                    Method::DELETE => {
                        let request = self.agent.configure_request(request);
                        request.timeout_global(Some(LOGOUT_TIME)).build()
                    }
                    _ => request,
                });
                request.map_err(ureq::Error::from).and_then(|request| self.agent.run(request))
            }
        };
        let read = |answer: Response<Body>| {
            let (head, mut body) = answer.into_parts();
            let body = body.with_config().limit(RESPONSE_BYTES_MAX).read_to_vec()?;
            Ok(HttpResponse::new(head.status.as_u16(), head.headers, body))
        };
        answer
            .and_then(read)
            .map_err(|error| self.explain(error, format!("{method} {path}"), began.elapsed()))
    }

    fn explain(&self, error: ureq::Error, request: String, waited: Duration) -> Error {
        let address = self.address.clone();
        let unreachable = |reason: &str| Error::Unreachable {
            address: self.address.clone(),
            reason: reason.to_owned(),
        };
        match error {
            ureq::Error::Timeout(Timeout::Connect | Timeout::Resolve) => {
                unreachable(&format!("connection timed out after {:.1} s", waited.as_secs_f32()))
            }
            ureq::Error::Timeout(_) => Error::NoResponse { address, request, waited },
            ureq::Error::HostNotFound => unreachable("cannot resolve the host name"),
            ureq::Error::ConnectionFailed => unreachable("connection failed"),
            ureq::Error::BodyExceedsLimit(limit) => {
                Error::Invalid { request, reason: format!("the body exceeds {} KiB", limit / 1024) }
            }
            ureq::Error::Io(error) => {
                let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
                match (tls, error.kind()) {
                    (Some(rustls::Error::InvalidCertificate(reason)), _) => {
                        Error::Untrusted { address, reason: describe_certificate_error(reason) }
                    }
                    (Some(tls), _) => Error::Tls { address, reason: tls.to_string() },
                    (
                        None,
                        ErrorKind::UnexpectedEof
                        | ErrorKind::ConnectionReset
                        | ErrorKind::BrokenPipe,
                    ) => Error::Closed { address, request },
                    (None, _) => unreachable(&error.to_string()),
                }
            }
            error => Error::Invalid { request, reason: error.to_string() },
        }
    }
}

/// Why a certificate is not trusted.
fn describe_certificate_error(error: &CertificateError) -> String {
    let reason = match error {
        CertificateError::UnknownIssuer => "unknown issuer",
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "issued for a different address"
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "certificate has expired"
        }
        // The library has no variant for this case, although most BMCs ship such a certificate.
        CertificateError::Other(other) if other.to_string().contains("CaUsedAsEndEntity") => {
            "self-signed certificate"
        }
        other => return other.to_string(),
    };
    reason.to_owned()
}

/// The certificates that this system trusts.
fn trusted() -> Vec<Certificate<'static>> {
    let own = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
    let known = TRUSTED.iter().map(PathBuf::from);
    let text = own
        .into_iter()
        .chain(known)
        .find_map(|path| common_fs::bounded::read(path, common_fs::SETTINGS_MAX).ok());
    let items: Vec<_> = parse_pem(&text.unwrap_or_default()).flatten().collect();
    let certificate = |item| match item {
        PemItem::Certificate(certificate) => Some(certificate),
        _ => None,
    };
    items.into_iter().filter_map(certificate).collect()
}
