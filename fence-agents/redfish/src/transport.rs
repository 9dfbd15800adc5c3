//! Single HTTPS requests. They only ever go to the configured address.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use fence_agents_power::{Limits, PIN};
use rustls::CertificateError;
use serde_json::Value;
use ureq::http::{Method, Request, Response};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{Connector, TcpConnector};
use ureq::{Agent, Body, Timeout};
use zeroize::Zeroizing;

use crate::error::Error;
use crate::options::Options;
use crate::response::{HttpResponse, RESPONSE_BYTES_MAX};
use crate::source_address::BindingConnector;
use crate::tls::{Rejected, TlsConnector};

/// Connect timeout when run by a cluster, so that a dead BMC does not delay the next fencing level for the
/// cluster's whole timeout.
const CONNECT_UNDER_CLUSTER: Duration = Duration::from_secs(15);
/// Timeout for the logout, which does not affect the result.
const LOGOUT_TIME: Duration = Duration::from_secs(3);

/// The name and value of the header that authenticates a request.
pub(crate) type Credential = (&'static str, Zeroizing<String>);

#[derive(Clone)]
pub(crate) struct Transport {
    agent: Agent,
    /// Address and port, as in a URI.
    pub(crate) address: String,
    /// The header `Host`, if the BMC wants to be called by another name.
    pub(crate) host: Option<String>,
    /// The id of the fence device, for remedies.
    device: String,
}

impl Transport {
    pub(crate) fn new(options: &Options, limits: Limits) -> Transport {
        let connect = limits.login.time(Some(CONNECT_UNDER_CLUSTER));
        let request = limits.request.time(None);
        let whole = connect.zip(request).map(|(connect, request)| connect + request);
        let answer = if whole.is_none() { request } else { None };
        let config = Agent::config_builder()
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
            .chain(TlsConnector::new(options.trust));
        let agent = Agent::with_parts(config, connector, DefaultResolver::default());

        let ip = match options.ip.parse() {
            Ok(IpAddr::V6(ip)) => format!("[{ip}]"),
            _ => options.ip.clone(),
        };
        Transport {
            agent,
            address: format!("{ip}:{}", options.port),
            host: None,
            device: options.device.clone(),
        }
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
                    (Some(rustls::Error::InvalidCertificate(error)), _) => {
                        self.explain_certificate(error)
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

    fn explain_certificate(&self, error: &CertificateError) -> Error {
        let address = self.address.clone();
        if let CertificateError::Other(other) = error
            && let Some(Rejected { reason, fingerprint }) = other.0.downcast_ref()
        {
            let pin = format!("{PIN}={fingerprint}");
            return Error::Untrusted {
                address,
                reason: reason.clone(),
                device: self.device.clone(),
                pin,
            };
        }
        Error::Unverifiable { address, reason: error.to_string() }
    }
}
