//! Requests to a BMC.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fence_agents_power::Limits;
use rustls::CertificateError;
use serde_json::{Value, json};
use ureq::http::{HeaderMap, Method, Request, Response};
use ureq::tls::{Certificate, PemItem, RootCerts, TlsConfig, parse_pem};
use ureq::{Agent, Body, Timeout};
use zeroize::Zeroizing;

use crate::error::Error;
use crate::options::Options;

/// Maximum response size. A system resource is a few kilobytes.
const RESPONSE_BYTES_MAX: u64 = 1 << 20;
/// Maximum redirects per request.
const REDIRECTS_MAX: u32 = 3;
/// Attempts per request if the BMC closes the connection.
const ATTEMPTS: u32 = 3;
/// Delay between attempts.
const PAUSE: Duration = Duration::from_millis(500);
/// Connect timeout when run by a cluster, so that a dead BMC does not delay the next fencing level for the
/// cluster's whole timeout.
const CONNECT_UNDER_CLUSTER: Duration = Duration::from_secs(15);
/// Timeout for the logout, which does not affect the result.
const LOGOUT_TIME: Duration = Duration::from_secs(3);
/// Message id suffixes that indicate a temporary condition, even with status 400: iDRAC's, iLO's and the
/// standard ones.
const TEMPORARY: [&str; 5] = [
    "SYS518",
    "InvalidOperationForSystemState",
    "ResourceInUse",
    "ResourceInStandby",
    "ServiceTemporarilyUnavailable",
];
/// Maximum characters of a BMC message to include in an error.
const MESSAGE_MAX: usize = 200;
/// CA bundle locations of common distributions.
const TRUSTED: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];

/// The authentication method.
enum Login {
    Basic(Zeroizing<String>),
    /// A session's token, and the session's URI.
    Session(Zeroizing<String>, Option<String>),
}

/// A BMC connection with its credentials.
pub(crate) struct Client {
    agent: Agent,
    /// Address and port, as in a URI.
    address: String,
    user: String,
    password: Zeroizing<String>,
    login: Login,
    /// The sessions collection URI.
    sessions: String,
}

impl Client {
    pub(crate) fn new(
        options: &Options,
        limits: Limits,
        password: &[u8],
    ) -> Result<Client, String> {
        let password = std::str::from_utf8(password)
            .map_err(|_| "the password is not valid UTF-8, which Redfish requires".to_owned())?;
        let mut tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(common_tls::provider())
            .disable_verification(options.insecure);
        if !options.insecure {
            tls = tls.root_certs(RootCerts::new_with_certs(&trusted()));
        }
        let connect = limits.login.time(Some(CONNECT_UNDER_CLUSTER));
        let request = limits.request.time(None);
        let whole = connect.zip(request).map(|(connect, request)| connect + request);
        let answer = request.filter(|_| whole.is_none());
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
        let Options { username, port, root, .. } = options;
        let ip = match options.ip.parse() {
            Ok(IpAddr::V6(ip)) => format!("[{ip}]"),
            _ => options.ip.clone(),
        };
        let pair = Zeroizing::new(format!("{username}:{password}"));
        let basic = Zeroizing::new(format!("Basic {}", *Zeroizing::new(STANDARD.encode(&*pair))));
        Ok(Client {
            agent: config.into(),
            address: format!("{ip}:{port}"),
            user: username.clone(),
            password: Zeroizing::new(password.to_owned()),
            login: Login::Basic(basic),
            // DSP0266, "Session login".
            sessions: format!("{}/SessionService/Sessions", root.trim_end_matches('/')),
        })
    }

    /// Reads a resource.
    pub(crate) fn get(&mut self, uri: &str) -> Result<Value, Error> {
        let answer = self.ask(&Method::GET, uri, None, ATTEMPTS)?;
        serde_json::from_slice(&answer.body).map_err(|error| Error::Invalid {
            request: format!("GET {uri}"),
            reason: error.to_string(),
        })
    }

    /// Executes an action, retrying after a closed connection if the action is `repeatable`.
    pub(crate) fn post(&mut self, uri: &str, body: &Value, repeatable: bool) -> Result<(), Error> {
        let attempts = if repeatable { ATTEMPTS } else { 1 };
        self.ask(&Method::POST, uri, Some(body), attempts).map(|_| ())
    }

    /// Makes a request. It logs in if basic authentication is not accepted, or if the session has expired.
    fn ask(
        &mut self,
        method: &Method,
        uri: &str,
        body: Option<&Value>,
        attempts: u32,
    ) -> Result<HttpResponse, Error> {
        let request = format!("{method} {uri}");
        let (mut attempt, mut has_logged_in) = (1, false);
        loop {
            let answer = match self.send(method, uri, body) {
                Err(Error::Closed { .. }) if attempt < attempts => None,
                answer => Some(answer?),
            };
            match answer {
                Some(answer) if (200..=299).contains(&answer.status) => return Ok(answer),
                Some(answer)
                    if answer.status == 401
                        && !has_logged_in
                        && (matches!(self.login, Login::Session(..))
                            || !answer.supports_basic()) =>
                {
                    self.log_in()?;
                    has_logged_in = true;
                    continue;
                }
                Some(answer) => return Err(self.refusal(request, uri, &answer)),
                None => {}
            }
            attempt += 1;
            sleep(PAUSE);
        }
    }

    fn refusal(&self, request: String, uri: &str, answer: &HttpResponse) -> Error {
        match answer.status {
            401 => Error::WrongPassword { user: self.user.clone() },
            403 => Error::Forbidden { user: self.user.clone(), request },
            404 => Error::NotFound { path: uri.to_owned() },
            _ => answer.refusal(request, answer.message()),
        }
    }

    /// Creates a session, for BMCs without basic authentication.
    fn log_in(&mut self) -> Result<(), Error> {
        let body = json!({"UserName": self.user, "Password": *self.password});
        let uri = self.sessions.clone();
        let answer = self.exchange(&Method::POST, &uri, Some(&body), None)?;
        match (answer.status, answer.header("X-Auth-Token")) {
            (200..=299, Some(token)) => {
                // The URI may use another host name for the BMC, which is never contacted.
                let session = answer.header("Location").and_then(|uri| {
                    let rest = uri.strip_prefix("https://").unwrap_or(uri);
                    rest.find('/').map(|at| rest[at..].to_owned())
                });
                self.login = Login::Session(Zeroizing::new(token.to_owned()), session);
                Ok(())
            }
            (400 | 401 | 403, _) if !answer.is_temporary() => {
                Err(Error::WrongPassword { user: self.user.clone() })
            }
            (200..=299 | 404 | 405 | 501, _) => {
                let message =
                    "the BMC supports neither basic authentication nor sessions".to_owned();
                Err(answer.refusal(format!("POST {uri}"), Some(message)))
            }
            _ => Err(answer.refusal(format!("POST {uri}"), answer.message())),
        }
    }

    /// Sends a request as the user, and follows redirects within the BMC.
    fn send(
        &self,
        method: &Method,
        uri: &str,
        body: Option<&Value>,
    ) -> Result<HttpResponse, Error> {
        let mut path = self.path(uri)?;
        for _ in 0..=REDIRECTS_MAX {
            let answer = self.exchange(method, &path, body, Some(&self.login))?;
            match (answer.status, answer.header("Location")) {
                (307 | 308, Some(to)) => path = self.path(to)?,
                (301..=303, Some(to)) if body.is_none() => path = self.path(to)?,
                _ => return Ok(answer),
            }
        }
        let reason = format!("more than {REDIRECTS_MAX} redirects");
        Err(Error::Invalid { request: format!("{method} {uri}"), reason })
    }

    /// The path of a URI returned by the BMC, unless it refers to another host.
    fn path(&self, uri: &str) -> Result<String, Error> {
        let elsewhere = || Error::Elsewhere { address: self.address.clone(), to: uri.to_owned() };
        let path = match uri.strip_prefix("https://") {
            Some(rest) => {
                let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
                let with_port = |host: &str| host.eq_ignore_ascii_case(&self.address);
                let is_own = with_port(host) || with_port(&format!("{host}:443"));
                Some(path).filter(|_| is_own)
            }
            None => Some(uri).filter(|uri| uri.starts_with('/') && !uri.starts_with("//")),
        };
        path.map(str::to_owned).ok_or_else(elsewhere)
    }

    fn exchange(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
        login: Option<&Login>,
    ) -> Result<HttpResponse, Error> {
        let mut head = Request::builder()
            .method(method)
            .uri(format!("https://{}{path}", self.address))
            .header("Accept", "application/json")
            .header("OData-Version", "4.0");
        match login {
            Some(Login::Basic(basic)) => head = head.header("Authorization", &**basic),
            Some(Login::Session(token, _)) => head = head.header("X-Auth-Token", &**token),
            None => {}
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
            Ok(HttpResponse { status: head.status.as_u16(), headers: head.headers, body })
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

impl Drop for Client {
    /// Logs out, because BMCs allow only a few sessions.
    fn drop(&mut self) {
        if let Login::Session(_, Some(session)) = &self.login {
            let _ = self.exchange(&Method::DELETE, session, None, Some(&self.login));
        }
    }
}

/// An HTTP response.
struct HttpResponse {
    status: u16,
    headers: HeaderMap,
    body: Vec<u8>,
}

impl HttpResponse {
    fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    fn refusal(&self, request: String, message: Option<String>) -> Error {
        // The header's other form, a date, would depend on the BMC's clock.
        let seconds = self.header("Retry-After").and_then(|text| text.trim().parse().ok());
        Error::Refused {
            request,
            status: self.status,
            message: message.map(|text| format!(": {text}")).unwrap_or_default(),
            is_temporary: self.is_temporary(),
            retry_after: Duration::from_secs(seconds.unwrap_or(0)),
        }
    }

    fn is_temporary(&self) -> bool {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let error = &body["error"];
        let details = error["@Message.ExtendedInfo"].as_array().into_iter().flatten();
        let ids = details.map(|detail| &detail["MessageId"]).chain([&error["code"]]);
        ids.filter_map(Value::as_str).any(|id| TEMPORARY.iter().any(|end| id.ends_with(end)))
    }

    /// Whether the BMC supports basic authentication; without this header it requires a session.
    fn supports_basic(&self) -> bool {
        let offers = self.headers.get_all("WWW-Authenticate").iter();
        offers.flat_map(|offer| offer.to_str()).any(|o| o.to_ascii_lowercase().contains("basic"))
    }

    /// The BMC's error message (DSP0266, "Error responses").
    fn message(&self) -> Option<String> {
        let body: Value = serde_json::from_slice(&self.body).ok()?;
        let error = &body["error"];
        let first = error["@Message.ExtendedInfo"][0]["Message"].as_str();
        let text = first.or(error["message"].as_str())?;
        Some(text.chars().filter(|c| !c.is_control()).take(MESSAGE_MAX).collect())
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
