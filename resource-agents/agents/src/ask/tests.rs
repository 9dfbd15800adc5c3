use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::thread;

use rustls::pki_types::PrivateKeyDer;

use super::*;

const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const PATIENT: Limits =
    Limits { connect: Duration::from_secs(30), answer: Duration::from_secs(30) };

/// Returns the reaction, and what `serve` has returned for the one connection.
fn with_server<T: Send>(
    request: Request,
    serve: impl FnOnce(TcpStream) -> T + Send,
) -> (Reaction, T) {
    let listener = TcpListener::bind((LOCALHOST, 0)).unwrap();
    let request = Request { port: listener.local_addr().unwrap().port(), ..request };
    thread::scope(|scope| {
        let server = scope.spawn(|| serve(listener.accept().unwrap().0));
        (ask(&request, LOCALHOST, PATIENT), server.join().unwrap())
    })
}

fn received(stream: &mut impl Read) -> Vec<u8> {
    let mut bytes = vec![0; 1024];
    let count = stream.read(&mut bytes).unwrap();
    bytes[..count].to_vec()
}

fn error_of(reaction: Reaction) -> Option<String> {
    let Reaction::Answer(reply) = reaction else { panic!("{reaction:?}") };
    reply.error
}

#[test]
fn a_declared_page_must_succeed_but_any_other_only_be_served() {
    for (path, response, expected) in [
        (None, "HTTP/1.1 404 Not Found\r\n\r\n", None),
        (None, "HTTP/1.1 503 Busy\r\n\r\n", Some("HTTP status 503")),
        (Some("/up"), "HTTP/1.0 302 Found\r\n\r\n", None),
        (Some("/up"), "HTTP/1.1 404 Not Found\r\n\r\n", Some("HTTP status 404")),
        (None, "220 mail is ready\r\n", Some("the response is not HTTP")),
        (None, "", Some("the connection is closed without an answer")),
    ] {
        let subject = path.map(str::to_owned);
        let request = Request { subject, ..Request::plain(Protocol::Http, 0) };
        let (reaction, asked) = with_server(request, |mut stream| {
            let asked = received(&mut stream);
            stream.write_all(response.as_bytes()).unwrap();
            asked
        });

        assert!(asked.starts_with(format!("GET {} ", path.unwrap_or("/")).as_bytes()));
        assert_eq!(error_of(reaction).as_deref(), expected, "{response}");
    }
}

#[test]
fn a_frozen_server_is_silent_although_its_port_is_open() {
    let frozen = TcpListener::bind((LOCALHOST, 0)).unwrap();
    let limits = Limits { answer: Duration::from_millis(20), ..PATIENT };

    for protocol in
        [Protocol::Http, Protocol::Tls, Protocol::Web, Protocol::Redis, Protocol::Unknown]
    {
        let request = Request::plain(protocol, frozen.local_addr().unwrap().port());
        let reaction = ask(&request, LOCALHOST, limits);
        assert!(matches!(reaction, Reaction::Silence(_)), "{protocol:?}: {reaction:?}");
    }
}

#[test]
fn a_server_of_an_unknown_protocol_is_sent_nothing() {
    let (reaction, sent) =
        with_server(Request::plain(Protocol::Unknown, 0), |mut stream| received(&mut stream));
    assert_eq!((reaction, sent), (Reaction::Accepted, Vec::new()));
}

#[test]
fn a_greeting_gets_its_goodbye() {
    for (greeting, goodbye) in [("220 mail\r\n", "QUIT\r\n"), ("* OK imap\r\n", "1 LOGOUT\r\n")] {
        let (reaction, sent) = with_server(Request::plain(Protocol::Greeting, 0), |mut stream| {
            stream.write_all(greeting.as_bytes()).unwrap();
            received(&mut stream)
        });
        assert_eq!((error_of(reaction), sent), (None, goodbye.as_bytes().to_vec()));
    }
}

#[test]
fn mariadb_behind_a_proxy_gets_a_whole_handshake_and_its_error_is_no_service() {
    let (reaction, sent) = with_server(Request::plain(Protocol::Greeting, 0), |mut stream| {
        stream.write_all(b"\x05\0\0\0\x0a11.4").unwrap();
        received(&mut stream)
    });
    assert_eq!(error_of(reaction), None);
    assert_eq!(usize::from(sent[0]) + 4, sent.len());

    let (reaction, ()) = with_server(Request::plain(Protocol::Mysql, 0), |mut stream| {
        stream.write_all(b"\x05\0\0\0\xff\x69\x04no").unwrap();
    });
    assert_eq!(error_of(reaction).unwrap(), "the server's error 1129");
}

#[test]
fn an_expired_certificate_is_read_under_the_name_of_the_check() {
    let made = common_tls::certificate::make(&["shop.example".to_owned()], 1_000_000_000).unwrap();
    let key = PrivateKeyDer::try_from(made.key.to_vec()).unwrap();
    let anybody = rustls::server::WebPkiClientVerifier::no_client_auth();
    let config = common_tls::server_config(anybody, vec![made.certificate.into()], key).unwrap();

    let host = Some("shop.example".to_owned());
    let request = Request { host, ..Request::plain(Protocol::Https, 0) };
    let (reaction, name) = with_server(request, |stream| {
        let session = rustls::ServerConnection::new(config.into()).unwrap();
        let mut stream = rustls::StreamOwned::new(session, stream);
        received(&mut stream);
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
        stream.conn.server_name().map(str::to_owned)
    });

    let Reaction::Answer(reply) = reaction else { panic!("{reaction:?}") };
    assert_eq!((reply.http_status, name.as_deref()), (Some(200), Some("shop.example")));
    assert_eq!(reply.certificate.unwrap().begins_s, 1_000_000_000);
}
