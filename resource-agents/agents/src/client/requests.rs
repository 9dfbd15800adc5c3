//! The clients that use a port, with the request of the service's check, or only look for an address.
//!
//! Servers punish a client that connects and leaves without a login: MariaDB blocks its host after 100 times, and sshd or
//! fail2ban lock it out. So only HTTP and DNS get ten real requests a second. Any other server sees one at the beginning,
//! one after each interruption, and one at the end. The other requests only [`knock`].

use std::io::{self, ErrorKind, Read};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use cib_model::drill_client::parameter;
use cib_model::server_check::{Protocol, Reaction, Reply, Request};
use socket2::{Domain, Socket, Type};

use super::value;
use crate::ask::{Limits, ask};
use crate::ocf::{Context, ExitCode, Failure};

const LIMITS: Limits = Limits {
    // Less than the second after which the kernel repeats its first packet. A new attempt does better than that one.
    connect: Duration::from_millis(800),
    answer: Duration::from_secs(3),
};
/// A proxy without its server accepts a connection, and closes it within this time.
const HANG_UP_TIME: Duration = Duration::from_millis(50);
/// The pause after a visit that the server has turned down.
const REVISIT_TIME: Duration = Duration::from_secs(1);
/// The service `discard`, which no host offers. A refusal shows that the host has the address.
const UNUSED_PORT: u16 = 9;

/// One client, with what it remembers of its server.
pub(super) struct PortClient {
    hosts: Vec<IpAddr>,
    /// `None` if only the address is looked for.
    request: Option<Request>,
    /// The host that has answered last is tried first, and the others in turn if it fails.
    next_host: AtomicUsize,
    /// The reply from before the drill has changed anything. Later ones must not be worse.
    first_reply: OnceLock<Reply>,
    is_answered: AtomicBool,
    visits: Mutex<Visits>,
}

/// The real connections to a server that must not get many.
#[derive(Default)]
struct Visits {
    /// What has gone wrong since the last good visit.
    error: Option<String>,
    /// The end of the last good visit; `None` if another one is due.
    passed_at: Option<Instant>,
    failed_at: Option<Instant>,
    is_under_way: bool,
}

impl PortClient {
    pub(super) fn of(context: &Context) -> Result<PortClient, Failure> {
        let invalid = |name| Failure::new(ExitCode::Configured, format!("{name} is not valid"));
        let hosts = value(context, parameter::HOSTS)?.split(',').map(str::parse);
        let hosts = hosts.collect::<Result<_, _>>().map_err(|_| invalid(parameter::HOSTS))?;

        let port =
            || value(context, parameter::PORT)?.parse().map_err(|_| invalid(parameter::PORT));
        let request =
            match (value(context, parameter::REQUEST), value(context, parameter::PROTOCOL)?) {
                (Ok(text), _) => {
                    Some(serde_json::from_str(text).map_err(|_| invalid(parameter::REQUEST))?)
                }
                (_, "address") => None,
                (_, "http") => Some(Request::plain(Protocol::Http, port()?)),
                _ => Some(Request::plain(Protocol::Unknown, port()?)),
            };
        Ok(PortClient::new(hosts, request))
    }

    fn new(hosts: Vec<IpAddr>, request: Option<Request>) -> PortClient {
        PortClient {
            hosts,
            request,
            next_host: AtomicUsize::new(0),
            first_reply: OnceLock::new(),
            is_answered: AtomicBool::new(false),
            visits: Mutex::default(),
        }
    }

    /// See [`Measurement::is_answered`](cib_model::drill_client::Measurement::is_answered).
    pub(super) fn is_answered(&self) -> bool {
        self.is_answered.load(Ordering::Relaxed)
    }

    /// Has the next request make a real connection. A proxy keeps its port open even if its server has not come back.
    pub(super) fn visit_again(&self) {
        self.visits().passed_at = None;
    }

    pub(super) fn request(&self) -> Result<(), String> {
        let at = self.next_host.load(Ordering::Relaxed);
        let result = self.request_of(self.hosts[at % self.hosts.len()]);
        if result.is_err() {
            let _ =
                self.next_host.compare_exchange(at, at + 1, Ordering::Relaxed, Ordering::Relaxed);
        }
        result
    }

    fn request_of(&self, host: IpAddr) -> Result<(), String> {
        let Some(mut request) = self.request.clone() else {
            return match knock(SocketAddr::new(host, UNUSED_PORT)) {
                Err(error) if error.kind() != ErrorKind::ConnectionRefused => {
                    Err(error.to_string())
                }
                _ => Ok(()),
            };
        };

        if let Some(first) = self.first_reply.get() {
            request.protocol = first.protocol;
        }
        if request.protocol.is_stateless() {
            self.visit(&request, host)
        } else {
            self.knock_or_visit(&request, host)
        }
    }

    fn visits(&self) -> MutexGuard<'_, Visits> {
        self.visits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn knock_or_visit(&self, request: &Request, host: IpAddr) -> Result<(), String> {
        let began = Instant::now();
        let knocked = knock(SocketAddr::new(host, request.port));

        let mut visits = self.visits();
        if let Err(error) = knocked {
            // Requests overlap, so this one may be from before the server's return.
            if visits.passed_at.is_none_or(|at| at <= began) {
                visits.passed_at = None;
                visits.error = Some(error.to_string());
            }
            return Err(error.to_string());
        }

        let is_resting = visits.failed_at.is_some_and(|at| at.elapsed() < REVISIT_TIME);
        if visits.passed_at.is_some() || visits.is_under_way || is_resting {
            return visits.error.clone().map_or(Ok(()), Err);
        }
        visits.is_under_way = true;
        drop(visits);

        let result = self.visit(request, host);
        let now = Instant::now();
        *self.visits() = Visits {
            error: result.clone().err(),
            passed_at: result.is_ok().then_some(now),
            failed_at: result.is_err().then_some(now),
            is_under_way: false,
        };
        result
    }

    fn visit(&self, request: &Request, host: IpAddr) -> Result<(), String> {
        if request.protocol == Protocol::Unknown {
            let has_greeted = stays_open(SocketAddr::new(host, request.port));
            self.is_answered.store(matches!(has_greeted, Ok(true)), Ordering::Relaxed);
            return has_greeted.map(drop).map_err(|error| error.to_string());
        }

        let reply = match ask(request, host, LIMITS) {
            Reaction::Answer(reply) => reply,
            Reaction::Silence(reason) | Reaction::HeldUp(reason) => return Err(reason),
            Reaction::Accepted | Reaction::Unasked => return Ok(()),
        };
        self.is_answered.store(reply.error.is_none(), Ordering::Relaxed);

        // A gateway without its server, and an error for the user's own request, are no basis for a comparison.
        if let Some(error) = &reply.error
            && (request.subject.is_some() || matches!(reply.http_status, Some(502..=504)))
        {
            return Err(error.clone());
        }
        let now_s = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed();
        compare(&reply, self.first_reply.get_or_init(|| reply.clone()), now_s)
    }
}

/// Connects with the time limit of a drill's clients.
pub fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    TcpStream::connect_timeout(&address, LIMITS.connect)
}

/// Tests that a port is open, without its server's knowledge: the kernel delays the last packet of the handshake, and a
/// reset takes its place. Source: `TCP_QUICKACK` in `tcp(7)`, and `SO_LINGER` in `socket(7)`.
fn knock(address: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_tcp_quickack(false)?;
    socket.set_linger(Some(Duration::ZERO))?;
    socket.connect_timeout(&address.into(), LIMITS.connect)
}

/// Tests that a server of an unknown protocol keeps a connection open. Returns whether it greets.
fn stays_open(address: SocketAddr) -> io::Result<bool> {
    let stream = connect(address)?;
    stream.set_read_timeout(Some(HANG_UP_TIME))?;

    // Unlike a plain read, this goes on after a signal.
    match io::BufReader::new(stream).bytes().next() {
        None => Err(io::Error::other("the connection is closed at once")),
        Some(Ok(_)) => Ok(true),
        Some(Err(error)) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
            Ok(false)
        }
        Some(Err(error)) => Err(error),
    }
}

/// The request may well need a name or a login, so a reply fails only if it is worse than the first one. A rate limit
/// is not.
fn compare(reply: &Reply, first: &Reply, now_s: i64) -> Result<(), String> {
    const TOO_MANY_REQUESTS: u16 = 429;

    let is_valid = |reply: &Reply| {
        reply.certificate.as_ref().map(|own| (own.begins_s..=own.ends_s).contains(&now_s))
    };
    if (is_valid(first), is_valid(reply)) == (Some(true), Some(false)) {
        return Err("its certificate has expired or is not yet valid, unlike before".to_owned());
    }

    match (reply.http_status, first.http_status, &reply.error) {
        (Some(TOO_MANY_REQUESTS), ..) => Ok(()),
        (Some(status @ 400..), Some(usual), _) if status / 100 > usual / 100 => {
            Err(format!("the status is {status}, and was {usual} before"))
        }
        (None, Some(_), Some(error)) => Err(error.clone()),
        (.., Some(error)) if first.error.is_none() => Err(error.clone()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;
    use std::thread;

    use cib_model::server_check::Certificate;

    use super::*;

    fn client_of(protocol: Protocol, address: SocketAddr) -> PortClient {
        PortClient::new(vec![address.ip()], Some(Request::plain(protocol, address.port())))
    }

    /// The result for a server that sends this and closes the connection, and whether that is an answer.
    fn asked(protocol: Protocol, answer: &'static str) -> Result<bool, String> {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = client_of(protocol, server.local_addr().unwrap());
        let serving = thread::spawn(move || {
            let (mut stream, _) = server.accept().unwrap();
            if protocol == Protocol::Http {
                assert!(stream.read(&mut [0; 512]).unwrap() > 0);
            }
            stream.write_all(answer.as_bytes()).unwrap();
        });

        let result = client.request().map(|()| client.is_answered());
        serving.join().unwrap();
        result
    }

    #[test]
    fn an_error_is_no_answer() {
        assert_eq!(asked(Protocol::Http, "HTTP/1.1 403 Forbidden\r\n\r\n"), Ok(true));
        assert_eq!(asked(Protocol::Http, "HTTP/1.1 500 Error\r\n\r\n"), Ok(false));
        assert_eq!(
            asked(Protocol::Http, "HTTP/1.1 502 Bad Gateway\r\n\r\n").unwrap_err(),
            "HTTP status 502"
        );
        assert_eq!(asked(Protocol::Greeting, "220 mail ready\r\n"), Ok(true));
        assert_eq!(asked(Protocol::Greeting, "421 go away\r\n"), Ok(false));
    }

    #[test]
    fn a_reply_fails_if_the_first_one_was_better() {
        let page = |status: u16| Reply {
            http_status: Some(status),
            error: (status >= 500).then(String::new),
            ..Reply::good(Protocol::Http)
        };
        let is_served = |first, later| compare(&page(later), &page(first), 0).is_ok();
        assert!(!is_served(200, 403) && !is_served(302, 500) && !is_served(401, 500));
        assert!(is_served(200, 302) && is_served(403, 404) && is_served(500, 500));
        assert!(is_served(200, 429));

        let hangup = Reply::bad(Protocol::Http, "closed");
        assert_eq!(compare(&hangup, &page(500), 0).unwrap_err(), "closed");

        let until = |ends_s| Reply {
            certificate: Some(Certificate { name: None, begins_s: 0, ends_s }),
            ..Reply::good(Protocol::Tls)
        };
        assert!(compare(&until(5), &until(20), 10).unwrap_err().contains("has expired"));
        assert_eq!(compare(&until(5), &until(5), 10), Ok(()));
    }

    #[test]
    fn a_refusal_proves_an_address_but_no_port() {
        let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        assert!(PortClient::new(vec![closed.ip()], None).request().is_ok());
        assert!(client_of(Protocol::Unknown, closed).request().is_err());
    }

    #[test]
    fn a_server_sees_one_connection_at_first_and_one_after_an_interruption() {
        let accepted = |listener: &TcpListener| {
            listener.set_nonblocking(true).unwrap();
            listener.incoming().map_while(Result::ok).count()
        };
        let mut listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let client = client_of(Protocol::Unknown, address);

        for _ in 0..2 {
            for _ in 0..100 {
                client.request().unwrap();
            }
            // A knock gets through only if this thread is not scheduled for 200 ms in the middle of it.
            assert!((1..=3).contains(&accepted(&listener)));
            assert!(!client.is_answered());

            drop(listener);
            client.request().unwrap_err();
            listener = TcpListener::bind(address).unwrap();
        }
    }
}
