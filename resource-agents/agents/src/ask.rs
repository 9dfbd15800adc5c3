//! Asks a server whether it answers: the one client of the daemon's checks, a container's health check and the drill.
//!
//! Each request is what its server takes for an ordinary, short visit. None logs in, and none changes anything.

mod connection;
mod dns;
mod exchanges;
mod greeting;
pub(crate) mod identity;
#[cfg(test)]
mod tests;
mod web;

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use cib_model::server_check::{Protocol, Reaction, Reply, Request};

use self::connection::Connection;

/// How long a server of an unknown protocol gets to speak first.
const GREETING_TIME: Duration = Duration::from_millis(300);

/// The time limits of one request.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub connect: Duration,
    pub answer: Duration,
}

pub fn ask(request: &Request, address: IpAddr, limits: Limits) -> Reaction {
    let address = SocketAddr::new(address, request.port);
    match request.protocol {
        Protocol::Dns => judge(request, limits.answer, dns::ask(request, address, limits.answer)),
        Protocol::Datagram => match dns::exchange(address, &[], limits.answer) {
            Ok(_) => Reaction::Answer(Reply::good(Protocol::Datagram)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Reaction::Accepted,
            Err(error) => unconnected(&error),
        },
        Protocol::Web => find_protocol(request, address, limits),
        _ => match TcpStream::connect_timeout(&address, limits.connect) {
            Ok(stream) => ask_over(stream, request, limits.answer),
            Err(error) => unconnected(&error),
        },
    }
}

/// As [`ask`], for a protocol over TCP that is not [`Protocol::Web`].
pub fn ask_over(stream: TcpStream, request: &Request, timeout: Duration) -> Reaction {
    let mut connection = Connection::new(stream, timeout);
    let reply = match request.protocol {
        Protocol::Http | Protocol::Web => web::get(&mut connection, request),
        Protocol::Https | Protocol::Tls => web::over_tls(connection, request),
        Protocol::Greeting | Protocol::Mysql => greeting::read(&mut connection, request.protocol),
        Protocol::Unknown => match sound_out(&mut connection) {
            Ok(None) => return Reaction::Accepted,
            Ok(Some(reply)) => Ok(reply),
            Err(error) if is_hangup(&error) => return Reaction::Accepted,
            Err(error) => Err(error),
        },
        other => exchanges::ask(&mut connection, other),
    };
    judge(request, timeout, reply)
}

fn unconnected(error: &io::Error) -> Reaction {
    match error.kind() {
        _ if common_fs::shortage::is_cause_of(error) => Reaction::HeldUp(error.to_string()),
        ErrorKind::ConnectionRefused => Reaction::Silence("the connection is refused".to_owned()),
        _ => Reaction::Silence(error.to_string()),
    }
}

fn is_hangup(error: &io::Error) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionReset, NotConnected, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe | NotConnected)
}

/// A server that hangs up, or says something else, has still handled the connection.
fn judge(request: &Request, timeout: Duration, reply: io::Result<Reply>) -> Reaction {
    let error = match reply {
        Ok(reply) => return Reaction::Answer(reply),
        Err(error) => error,
    };
    match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => {
            Reaction::Silence(format!("no answer within {timeout:.0?}"))
        }
        ErrorKind::InvalidData => Reaction::Answer(Reply::bad(request.protocol, error.to_string())),
        _ if is_hangup(&error) => {
            let reason = "the connection is closed without an answer";
            Reaction::Answer(Reply::bad(request.protocol, reason))
        }
        _ => unconnected(&error),
    }
}

/// Sends nothing but the end of the connection. A server that still works greets, or closes its side too.
fn sound_out(connection: &mut Connection) -> io::Result<Option<Reply>> {
    if !connection.has_input_within(GREETING_TIME)? {
        connection.stream().shutdown(Shutdown::Write)?;
    }
    greeting::read(connection, Protocol::Greeting).map(Some)
}

/// Tries a greeting, HTTP and HTTPS on a port of a web server or proxy.
fn find_protocol(request: &Request, address: SocketAddr, limits: Limits) -> Reaction {
    let speaking = |protocol| Request { protocol, ..request.clone() };

    let mut connection = match TcpStream::connect_timeout(&address, limits.connect) {
        Ok(stream) => Connection::new(stream, limits.answer),
        Err(error) => return unconnected(&error),
    };
    let reply = match connection.has_input_within(GREETING_TIME) {
        Ok(true) => {
            return judge(
                request,
                limits.answer,
                greeting::read(&mut connection, Protocol::Greeting),
            );
        }
        Ok(false) => web::get(&mut connection, &speaking(Protocol::Http)),
        Err(error) => Err(error),
    };
    drop(connection);

    // That is also what web servers say to plain text on a port for TLS.
    const BAD_REQUEST: Option<u16> = Some(400);
    if let Ok(reply) = &reply
        && reply.http_status != BAD_REQUEST
    {
        return Reaction::Answer(reply.clone());
    }
    if let Reaction::Answer(secure) = ask(&speaking(Protocol::Https), address.ip(), limits)
        && secure.certificate.is_some()
    {
        return Reaction::Answer(secure);
    }

    match (reply, ask(&speaking(Protocol::Unknown), address.ip(), limits)) {
        (Ok(reply), _) => Reaction::Answer(reply),
        (Err(_), Reaction::Accepted) => {
            Reaction::Answer(Reply::bad(Protocol::Unknown, "its protocol is not known"))
        }
        (Err(_), reaction) => reaction,
    }
}
