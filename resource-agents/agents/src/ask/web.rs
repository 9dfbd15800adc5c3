//! HTTP, and TLS with or without it.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use cib_model::server_check::{Certificate, Protocol, Reply, Request};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};

use super::connection::{Connection, foreign};
use crate::http;

/// A server logs an error if its client leaves early, so this much of a page is read, for at most this long.
const PAGE_BYTES_MAX: u64 = 64 << 10;
const PAGE_TIME: Duration = Duration::from_millis(250);

pub(super) fn get(connection: &mut Connection, request: &Request) -> io::Result<Reply> {
    let peer = connection.stream().peer_addr()?;
    let reply = send_get(connection, request, peer)?;

    connection.end_within(PAGE_TIME);
    Ok(Reply { content: rest_of_page(connection), ..reply })
}

fn rest_of_page(stream: impl Read) -> Vec<u8> {
    let mut page = Vec::new();
    match stream.take(PAGE_BYTES_MAX).read_to_end(&mut page) {
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
            Vec::new()
        }
        _ => page,
    }
}

/// A page that the user has not chosen may well need a name or a login, so only a server's error counts there.
fn send_get(
    stream: &mut (impl Read + Write),
    request: &Request,
    peer: SocketAddr,
) -> io::Result<Reply> {
    let path = request.subject.as_deref().unwrap_or("/");
    let head = format!(
        "GET {path} HTTP/1.1\r\nHost: {}\r\nUser-Agent: systole-check\r\nAccept: */*\r\n\
         Connection: close\r\n\r\n",
        authority(request, peer.ip())
    );
    stream.write_all(head.as_bytes())?;

    let mut beginning = [0; http::STATUS_BYTES];
    stream.read_exact(&mut beginning)?;
    let status = http::parse(&beginning).ok_or_else(|| foreign("HTTP"))?.status;

    let first_error = if request.subject.is_some() { 400 } else { 500 };
    Ok(Reply {
        http_status: Some(status),
        error: (status >= first_error).then(|| format!("HTTP status {status}")),
        ..Reply::good(request.protocol)
    })
}

fn authority(request: &Request, peer: IpAddr) -> String {
    let mut host = request.host.clone().unwrap_or_else(|| peer.to_string());
    if host.contains(':') {
        host = format!("[{host}]");
    }
    match (request.protocol, request.port) {
        (Protocol::Http, 80) | (Protocol::Https, 443) => host,
        (_, port) => format!("{host}:{port}"),
    }
}

/// The certificate is only read. Whom clients trust is not known here, and a restart would not renew it.
pub(super) fn over_tls(mut connection: Connection, request: &Request) -> io::Result<Reply> {
    let peer = connection.stream().peer_addr()?;
    let name = request.host.clone().and_then(|host| ServerName::try_from(host).ok());
    let config = common_tls::unverified::client_config().map_err(io::Error::other)?;
    let mut session = ClientConnection::new(Arc::clone(&config), name.unwrap_or(peer.ip().into()))
        .map_err(io::Error::other)?;

    while session.is_handshaking() {
        session.complete_io(&mut connection)?;
    }
    // Servers also send roots and cross-signed certificates that no client needs, so only the server's own counts.
    let own = session.peer_certificates().and_then(|chain| chain.first());
    let certificate_der = own.map(|own| own.to_vec()).unwrap_or_default();

    let mut stream = StreamOwned::new(session, connection);
    let reply = match request.protocol {
        Protocol::Https => send_get(&mut stream, request, peer),
        _ => Ok(Reply::good(request.protocol)),
    };

    stream.sock.end_within(PAGE_TIME);
    let content =
        if request.protocol == Protocol::Https { rest_of_page(&mut stream) } else { Vec::new() };
    stream.conn.send_close_notify();
    let _ = stream.conn.write_tls(&mut stream.sock.stream());

    // The server may want a client's certificate, or speak something else inside.
    let reply = match reply {
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
            return Err(error);
        }
        Err(error) => Reply::bad(request.protocol, error.to_string()),
        Ok(reply) => reply,
    };
    Ok(Reply { certificate: certificate_of(&certificate_der), certificate_der, content, ..reply })
}

fn certificate_of(own: &[u8]) -> Option<Certificate> {
    let (begins_s, ends_s) = common_tls::validity::of(own)?;
    Some(Certificate { name: common_tls::certificate::common_name(own), begins_s, ends_s })
}
