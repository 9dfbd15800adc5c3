//! The OTLP collector client: endpoint, headers and response handling.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Context;
use axum::http::{HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use serde_json::Value;
use tracing::warn;
use ureq::{Agent, Error};

use crate::requests;

/// Prefix of the standard exporter variables. Trace-specific ones have an additional component.
const ALL: &str = "OTEL_EXPORTER_OTLP_";
const TRACES: &str = "OTEL_EXPORTER_OTLP_TRACES_";
/// Suffixes of the supported variables.
const READ: [&str; 3] = ["ENDPOINT", "HEADERS", "CERTIFICATE"];
/// Maximum response size.
const RESPONSE_BYTES_MAX: u64 = 64 << 10;

/// A collector that accepts OTLP over HTTP.
pub(crate) struct Collector {
    uri: Uri,
    /// May contain secrets.
    headers: Vec<(HeaderName, HeaderValue)>,
    /// The CA file, if not the system's.
    certificates: Option<PathBuf>,
}

/// Why an export failed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ExportError {
    /// Retryable.
    Later(String),
    /// Permanent.
    Refused(String),
}

impl Collector {
    /// The collector configured by `--otlp` or the environment, if any.
    ///
    /// # Errors
    /// If a setting is invalid.
    pub(crate) fn configured(option: Option<&str>) -> anyhow::Result<Option<Collector>> {
        let all = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        let variables: BTreeMap<String, String> =
            all.filter(|(name, value)| name.starts_with("OTEL_") && !value.is_empty()).collect();
        let Some(collector) = Collector::new(option, &variables)? else { return Ok(None) };
        // Detect a missing file now instead of at the first trace.
        collector.agent()?;
        let own = |name: &str| {
            let rest = name.strip_prefix(TRACES).or_else(|| name.strip_prefix(ALL));
            rest.is_some_and(|rest| READ.contains(&rest))
        };
        for name in variables.keys().filter(|name| !own(name)) {
            warn!(
                "{name} has no effect: traces are always sent as JSON over HTTP, with this server's \
                 defaults"
            );
        }
        let in_plain_text = collector.uri.scheme_str() == Some("http");
        if in_plain_text
            && !collector.headers.is_empty()
            && !requests::is_loopback_uri(&collector.uri)
        {
            warn!("{ALL}HEADERS is sent to {} in plain text: use https", collector.address());
        }
        Ok(Some(collector))
    }

    fn new(
        option: Option<&str>,
        variables: &BTreeMap<String, String>,
    ) -> anyhow::Result<Option<Collector>> {
        let find = |name: &str| {
            let mut names = [TRACES, ALL].into_iter().map(|prefix| format!("{prefix}{name}"));
            names.find_map(|name| variables.get_key_value(&name))
        };
        let below = |url: &str| format!("{}/v1/traces", url.trim_end_matches('/'));
        let (setting, url) = match (option, find("ENDPOINT")) {
            (Some(url), _) => ("--otlp", below(url)),
            (None, Some((name, url))) if name.starts_with(TRACES) => (name.as_str(), url.clone()),
            (None, Some((name, url))) => (name.as_str(), below(url)),
            (None, None) => return Ok(None),
        };
        let uri = url.parse::<Uri>().ok().filter(is_plain).with_context(|| {
            format!(
                "{setting} does not have the form http://HOST:PORT or https://HOST:PORT; put credentials \
                 in {ALL}HEADERS"
            )
        })?;
        let headers = find("HEADERS").map(|(name, text)| headers(name, text)).transpose()?;
        let certificates = find("CERTIFICATE").map(|(_, path)| PathBuf::from(path));
        Ok(Some(Collector { uri, headers: headers.unwrap_or_default(), certificates }))
    }

    /// Host and port only, because the rest of the URL may be secret.
    pub(super) fn address(&self) -> &str {
        self.uri.authority().map_or("", |authority| authority.as_str())
    }

    /// Builds an HTTP agent, rereading the certificates in case they were replaced.
    pub(super) fn agent(&self) -> anyhow::Result<Agent> {
        let trusted = match self.certificates.as_deref() {
            _ if self.uri.scheme_str() == Some("http") => Vec::new(),
            Some(path) => requests::certificates(path)?,
            None => requests::certificates(system_roots()?)?,
        };
        Ok(requests::agent(&trusted))
    }

    /// Sends a request.
    pub(super) fn send(&self, agent: &Agent, request: &str) -> Result<(), ExportError> {
        let mut post = agent.post(&self.uri).content_type("application/json");
        for (name, value) in &self.headers {
            post = post.header(name, value);
        }
        let trust = format!("{ALL}CERTIFICATE");
        let later = |error: Error| ExportError::Later(requests::reason(&error, &trust));
        let (head, mut body) = post.send(request).map_err(later)?.into_parts();
        let body = body.with_config().limit(RESPONSE_BYTES_MAX).read_to_vec();
        check_response(head.status.as_u16(), &body.unwrap_or_default())
    }
}

/// Whether a URL is absolute and contains neither credentials nor a query.
fn is_plain(uri: &Uri) -> bool {
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    matches!(uri.scheme_str(), Some("http" | "https"))
        && uri.host().is_some_and(|host| !host.is_empty())
        && !authority.contains('@')
        && uri.query().is_none()
}

/// Reads `NAME=VALUE` pairs with percent-encoding, separated by commas.
fn headers(variable: &str, text: &str) -> anyhow::Result<Vec<(HeaderName, HeaderValue)>> {
    let pairs = text.split(',').map(str::trim).filter(|pair| !pair.is_empty());
    let header = |(number, pair): (usize, &str)| {
        let header = pair.split_once('=').and_then(|(name, value)| {
            let value: Vec<u8> = percent_decode_str(value.trim()).collect();
            let name = HeaderName::from_bytes(name.trim().as_bytes()).ok()?;
            Some((name, HeaderValue::from_bytes(&value).ok()?))
        });
        // Omit the text, which may be secret.
        header.with_context(|| format!("header {number} in {variable} is not NAME=VALUE"))
    };
    (1..).zip(pairs).map(header).collect()
}

/// Interprets a response according to "OTLP/HTTP Response" in the specification.
fn check_response(status: u16, answer: &[u8]) -> Result<(), ExportError> {
    match status {
        200..=299 => {
            let answer: Value = serde_json::from_slice(answer).unwrap_or_default();
            // A 64-bit number may be encoded as a string.
            let rejected = answer["partialSuccess"]["rejectedSpans"].to_string();
            match rejected.trim_matches('"').parse::<u64>() {
                Ok(count @ 1..) => {
                    Err(ExportError::Refused(format!("the collector rejected {count} spans")))
                }
                _ => Ok(()),
            }
        }
        429 | 502..=504 => {
            Err(ExportError::Later(format!("the collector responded with HTTP status {status}")))
        }
        _ => {
            Err(ExportError::Refused(format!("the collector responded with HTTP status {status}")))
        }
    }
}

/// The system's CA file.
fn system_roots() -> anyhow::Result<&'static Path> {
    let known = [
        "/etc/ssl/certs/ca-certificates.crt",
        "/etc/pki/tls/certs/ca-bundle.crt",
        "/etc/ssl/ca-bundle.pem",
    ];
    let found = known.into_iter().map(Path::new).find(|path| path.exists());
    found.with_context(|| {
        format!("this system has no list of trusted certificates: specify one in {ALL}CERTIFICATE")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn collector(option: Option<&str>, variables: &[(&str, &str)]) -> Result<Collector, String> {
        let variables = variables.iter().map(|(name, value)| {
            let name = format!("OTEL_EXPORTER_OTLP_{name}");
            (name, (*value).to_owned())
        });
        let variables: BTreeMap<String, String> = variables.collect();
        let collector = Collector::new(option, &variables);
        collector.map(Option::unwrap).map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn option_overrides_trace_variables_which_override_general_ones() {
        let all = [("ENDPOINT", "http://general:4318/"), ("TRACES_ENDPOINT", "https://traces/in")];
        let uri = |option, variables| collector(option, variables).unwrap().uri.to_string();
        assert_eq!(uri(Some("http://own:4318"), &all), "http://own:4318/v1/traces");
        assert_eq!(uri(None, &all), "https://traces/in");
        assert_eq!(uri(None, &all[..1]), "http://general:4318/v1/traces");
        assert!(Collector::new(None, &BTreeMap::new()).unwrap().is_none());
    }

    #[test]
    fn headers_are_decoded_and_their_values_are_never_shown() {
        let variables = [("HEADERS", "Authorization=Basic%20c2VjcmV0, x-tenant = a%2Cb,")];
        let found = collector(Some("http://c"), &variables).unwrap().headers;
        let found: Vec<_> = found.iter().map(|(n, v)| (n.as_str(), v.to_str().unwrap())).collect();
        assert_eq!(found, [("authorization", "Basic c2VjcmV0"), ("x-tenant", "a,b")]);
        for (url, headers) in [
            ("http://c", "x=1,s3cret"),
            ("http://c", "x=s3cret%0A"),
            ("http://me:s3cret@c", ""),
            ("https://c?key=s3cret", ""),
            ("s3cret:4317", ""),
        ] {
            let error = collector(Some(url), &[("HEADERS", headers)]).err().unwrap();
            assert!(error.contains("HEADERS") && !error.contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn retries_only_retryable_statuses() {
        for (status, answer, again) in [
            (200, "", None),
            (200, "{}", None),
            (200, r#"{"partialSuccess": {"rejectedSpans": "0", "errorMessage": "slow"}}"#, None),
            (200, r#"{"partialSuccess": {"rejectedSpans": "3"}}"#, Some(false)),
            (200, r#"{"partialSuccess": {"rejectedSpans": 3}}"#, Some(false)),
            (307, "", Some(false)),
            (400, "", Some(false)),
            (413, "", Some(false)),
            (429, "", Some(true)),
            (500, "", Some(false)),
            (503, "", Some(true)),
        ] {
            let trouble = check_response(status, answer.as_bytes()).err();
            let found = trouble.map(|trouble| matches!(trouble, ExportError::Later(_)));
            assert_eq!(found, again, "{status} {answer}");
        }
    }
}
