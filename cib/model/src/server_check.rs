//! How a server is asked whether it answers: the request, and what can come of it.
//!
//! The daemon, the health check of a container and the clients of a drill all use these types, with the one client in
//! `resource-agents/agents/src/ask.rs`.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The value of the meta-attribute `check`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Check {
    Request(Request),
    /// A command line for the shell, which passes with the exit status 0.
    Command(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    pub protocol: Protocol,
    pub port: u16,
    /// The name that the client presents. It is never resolved, because the request is for one particular node.
    pub host: Option<String>,
    /// The path of an HTTP request, or the name in a DNS query. A declared check with one must get a success.
    pub subject: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Protocol {
    Http,
    Https,
    /// Only the handshake.
    Tls,
    /// Over UDP.
    Dns,
    /// The server speaks first, as with SSH, SMTP, IMAP and FTP.
    Greeting,
    /// The greeting of MariaDB or MySQL, from the server itself and not through a proxy.
    Mysql,
    Postgresql,
    Redis,
    Memcached,
    Mqtt,
    Smb,
    /// A port of a web server or proxy. Its first reply shows which of the others it speaks.
    Web,
    /// Any other protocol over UDP. Only a drill asks it, with an empty datagram.
    Datagram,
    /// Nothing is sent, because any request might be taken for data.
    Unknown,
}

/// What has come of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reaction {
    Answer(Reply),
    /// A server of an unknown protocol has accepted the connection, and closed it after the client. Or nothing has
    /// rejected a datagram.
    Accepted,
    /// The connection was refused, or the time ran out.
    Silence(String),
    /// The same, while the host was too busy to let the server or the client run.
    HeldUp(String),
    /// This host has no address at which the server listens.
    Unasked,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// That of the request, or the one that a [`Protocol::Web`] or [`Protocol::Unknown`] has turned out to be.
    pub protocol: Protocol,
    pub http_status: Option<u16>,
    /// Why a client would not have been served, such as `HTTP status 503`.
    pub error: Option<String>,
    pub certificate: Option<Certificate>,
    /// That certificate in DER.
    pub certificate_der: Vec<u8>,
    /// The greeting, or the HTTP response after its status. Empty if that has not arrived in time.
    pub content: Vec<u8>,
}

/// The certificate that a server presents as its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    /// Its common name, if it has one.
    pub name: Option<String>,
    /// In seconds since the epoch.
    pub begins_s: i64,
    pub ends_s: i64,
}

impl Reply {
    pub fn good(protocol: Protocol) -> Reply {
        Reply {
            protocol,
            http_status: None,
            error: None,
            certificate: None,
            certificate_der: Vec::new(),
            content: Vec::new(),
        }
    }

    pub fn bad(protocol: Protocol, error: impl Into<String>) -> Reply {
        Reply { error: Some(error.into()), ..Reply::good(protocol) }
    }
}

/// The programs whose ports mostly speak HTTP, and which come to no harm if one does not.
const WEB_PROGRAMS: [&str; 10] = [
    "apache2", "caddy", "envoy", "gunicorn", "haproxy", "httpd", "lighttpd", "nginx", "traefik",
    "varnishd",
];

/// Collectors of logs and metrics, printers, and replication between databases. They would store or trust any text.
const SINK_PROGRAMS: [&str; 6] =
    ["carbon-cache", "fluentd", "mariadbd", "mysqld", "rsyslogd", "syslog-ng"];
const SINK_PORTS: [u16; 13] =
    [53, 514, 515, 601, 2003, 2004, 5044, 5140, 5170, 6514, 8125, 9100, 24224];

impl Protocol {
    /// Whether a drill may try HTTP and TLS once on a port whose protocol is not known.
    pub fn may_be_tried(program: &str, port: u16) -> bool {
        !SINK_PROGRAMS.contains(&program) && !SINK_PORTS.contains(&port)
    }

    /// What is harmless to say to a program on one of its TCP ports.
    pub fn expected(program: &str, port: u16) -> Protocol {
        match (program, port) {
            ("mariadbd" | "mysqld", 3306) => Protocol::Mysql,
            // Their further ports are for replication, whose peers they trust.
            ("mariadbd" | "mysqld", 4444 | 4567 | 4568 | 33060) => Protocol::Unknown,
            ("mariadbd" | "mysqld", _) => Protocol::Mysql,
            ("sshd", _) => Protocol::Greeting,
            ("squid", _) => Protocol::Http,
            ("smbd", _) | (_, 445) => Protocol::Smb,
            ("postgres", _) | (_, 5432) => Protocol::Postgresql,
            ("memcached", _) | (_, 11211) => Protocol::Memcached,
            (_, 6379) => Protocol::Redis,
            (_, 1883) => Protocol::Mqtt,
            (_, 21 | 22 | 25 | 110 | 143 | 587 | 3306) => Protocol::Greeting,
            (_, 465 | 636 | 853 | 990 | 993 | 995 | 5671 | 8883) => Protocol::Tls,
            (_, 443 | 8443) => Protocol::Https,
            (_, 80 | 3000 | 3128 | 8000 | 8008 | 8080 | 8081 | 8888) => Protocol::Http,
            _ if WEB_PROGRAMS.contains(&program) => Protocol::Web,
            _ => Protocol::Unknown,
        }
    }

    pub fn is_udp(self) -> bool {
        matches!(self, Protocol::Dns | Protocol::Datagram)
    }

    /// A plural noun phrase.
    pub fn requests(self) -> &'static str {
        match self {
            Protocol::Http => "HTTP requests",
            Protocol::Web => "requests",
            Protocol::Datagram => "UDP datagrams",
            Protocol::Https => "HTTPS requests",
            Protocol::Tls => "TLS handshakes",
            Protocol::Dns => "DNS queries",
            _ => "connections",
        }
    }
}

impl Request {
    /// The request that needs no setting.
    pub fn plain(protocol: Protocol, port: u16) -> Request {
        Request { protocol, port, host: None, subject: None }
    }
}

/// A plural noun phrase, such as `HTTP requests on port 80`.
impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on port {}", self.protocol.requests(), self.port)
    }
}

impl Check {
    /// # Errors
    /// With a clause that says what is wrong.
    pub fn parse(text: &str) -> Result<Check, String> {
        let text = text.trim();
        if text.starts_with('/') {
            return Ok(Check::Command(text.to_owned()));
        }

        let unknown = || {
            "it is neither a URL that begins with http://, https://, tls://, tcp:// or dns://, nor a \
             command that begins with the absolute path of its program"
                .to_owned()
        };
        let url: http::Uri = text.parse().map_err(|_| unknown())?;
        let (Some(scheme), Some(authority)) = (url.scheme_str(), url.authority()) else {
            return Err(unknown());
        };
        if authority.as_str().contains('@') {
            return Err("every reader of the configuration would get its password; log in from a \
                        command instead"
                .to_owned());
        }

        let port = authority.port_u16().filter(|port| *port > 0);
        if port.is_none() && authority.as_str() != authority.host() {
            return Err("its port is not a number from 1 to 65535".to_owned());
        }
        let needed_port = || port.ok_or(format!("it lacks a port, as in {scheme}://localhost:993"));

        let path = url.path_and_query().map_or("/", |path| path.as_str());
        let (protocol, port, subject) = match scheme.to_ascii_lowercase().as_str() {
            "http" => (Protocol::Http, port.unwrap_or(80), Some(path)),
            "https" => (Protocol::Https, port.unwrap_or(443), Some(path)),
            "dns" => (Protocol::Dns, port.unwrap_or(53), Some(domain_in(path)?)),
            "tls" | "tcp" if path != "/" => return Err(format!("{scheme}:// takes no path")),
            "tls" => (Protocol::Tls, needed_port()?, None),
            "tcp" => (Protocol::expected("", needed_port()?), needed_port()?, None),
            _ => return Err(unknown()),
        };

        let host = authority.host().trim_matches(['[', ']']);
        Ok(Check::Request(Request {
            protocol,
            port,
            host: (!host.is_empty()).then(|| host.to_owned()),
            subject: subject.map(str::to_owned),
        }))
    }
}

/// The limits are those of RFC 1035, section 2.3.4.
fn domain_in(path: &str) -> Result<&str, String> {
    let name = path.trim_start_matches('/').trim_end_matches('.');
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    if name.len() <= 253 && name.split('.').all(is_label) {
        return Ok(name);
    }
    Err("it lacks a valid name to look up, as in dns://localhost/shop.example".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(text: &str) -> (Protocol, u16, String, String) {
        let Ok(Check::Request(request)) = Check::parse(text) else { panic!("{text}") };
        let Request { protocol, port, host, subject } = request;
        (protocol, port, host.unwrap_or_default(), subject.unwrap_or_default())
    }

    #[test]
    fn each_kind_of_check_is_parsed() {
        for (text, protocol, port, host, subject) in [
            (
                "https://shop.example/health?a=1",
                Protocol::Https,
                443,
                "shop.example",
                "/health?a=1",
            ),
            (" HTTP://[::1]:81 ", Protocol::Http, 81, "::1", "/"),
            ("dns://localhost/shop.example.", Protocol::Dns, 53, "localhost", "shop.example"),
            ("tls://mail.example:993", Protocol::Tls, 993, "mail.example", ""),
            ("tcp://localhost:25", Protocol::Greeting, 25, "localhost", ""),
            ("tcp://:10051", Protocol::Unknown, 10051, "", ""),
        ] {
            assert_eq!(request(text), (protocol, port, host.to_owned(), subject.to_owned()));
        }
        assert_eq!(Check::parse("/bin/up -q"), Ok(Check::Command("/bin/up -q".to_owned())));
    }

    #[test]
    fn a_mistake_is_named() {
        for (text, part) in [
            ("shop.example/health", "neither a URL"),
            ("curl -f http://localhost/", "absolute path"),
            ("htps://shop.example/", "neither a URL"),
            ("http://admin:secret@localhost/", "password"),
            ("http://localhost:99999/", "port is not a number"),
            ("tcp://localhost", "lacks a port"),
            ("tls://localhost:993/inbox", "takes no path"),
            ("dns://shop.example", "name to look up"),
        ] {
            let error = Check::parse(text).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
