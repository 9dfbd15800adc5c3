//! The clients that use a port, with the request of the service's check, or only look for an address.
//!
//! Servers punish a client that connects and leaves without a login: MariaDB blocks its host after 100 times, and sshd or
//! fail2ban lock it out. So only HTTP gets ten real requests a second, and UDP a few. Any other server sees one at the beginning,
//! one after each interruption, and one at the end. The other requests only [`knock`].

use std::io::{self, ErrorKind, Read};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use cib_model::drill_client::{Baseline, Trouble, parameter};
use cib_model::server_check::{Protocol, Reaction, Reply, Request};
use socket2::{Domain, Socket, Type};

use super::impression::{self, Impression};
use super::{Pace, value};
use crate::ask::{Limits, ask, identity};
use crate::ocf::{Context, ExitCode, Failure};

const LIMITS: Limits = Limits {
    // Less than the second after which the kernel repeats its first packet. A new attempt does better than that one.
    connect: Duration::from_millis(800),
    answer: Duration::from_secs(3),
};
/// A proxy without its server accepts a connection, and closes it within this time.
const HANG_UP_TIME: Duration = Duration::from_millis(50);
/// For each protocol that is tried on an unknown port. All of them fit into the time for a first success.
const TRY_TIME: Duration = Duration::from_millis(1500);
/// The kernel rejects only one datagram a second with a message, so a faster client would miss a closed port.
const DATAGRAM_TIME: Duration = Duration::from_millis(1100);
/// BIND answers three queries for its version a second, and drops the rest.
const QUERY_TIME: Duration = Duration::from_millis(400);
/// The further visits before a drill, which show what changes by itself, and the pause before each.
const SAMPLES: usize = 3;
const SAMPLE_PAUSE: Duration = Duration::from_millis(100);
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
    nodes: Vec<String>,
    /// The active node's answer before the drill, and this client's first one. A server may treat clients differently, so
    /// an answer fails only if it is worse than both.
    baseline: Option<Impression>,
    first: OnceLock<Impression>,
    /// Whether the first answer is from before a step.
    is_first_usual: bool,
    is_answered: AtomicBool,
    trouble: Mutex<Option<Trouble>>,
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

        let baseline = value(context, parameter::BASELINE).ok().map(serde_json::from_str);
        let nodes = value(context, parameter::NODES).unwrap_or_default();
        let mut client = PortClient {
            nodes: nodes.split_whitespace().map(str::to_owned).collect(),
            baseline: baseline.transpose().map_err(|_| invalid(parameter::BASELINE))?,
            is_first_usual: value(context, parameter::LIMIT)? != "0",
            ..PortClient::new(hosts, request)
        };
        if value(context, parameter::AT_HOME).is_ok() {
            client.baseline = client.baseline.take().map(Impression::without_page);
        }
        client.find_protocol();
        Ok(client)
    }

    fn new(hosts: Vec<IpAddr>, request: Option<Request>) -> PortClient {
        PortClient {
            hosts,
            request,
            next_host: AtomicUsize::new(0),
            nodes: Vec::new(),
            baseline: None,
            first: OnceLock::new(),
            is_first_usual: true,
            trouble: Mutex::default(),
            is_answered: AtomicBool::new(false),
            visits: Mutex::default(),
        }
    }

    fn find_protocol(&mut self) {
        let Some(request) =
            self.request.as_mut().filter(|request| request.protocol == Protocol::Web)
        else {
            return;
        };
        let limits = Limits { answer: TRY_TIME, ..LIMITS };
        request.protocol = match ask(request, self.hosts[0], limits) {
            Reaction::Answer(reply) => reply.protocol,
            _ => Protocol::Unknown,
        };
    }

    pub(super) fn pace(&self) -> Pace {
        match self.request.as_ref().map(|request| request.protocol) {
            Some(protocol) if protocol.is_udp() => Pace { in_flight_max: 1, counts_stalls: false },
            _ => Pace { in_flight_max: 40, counts_stalls: true },
        }
    }

    /// The kind of its latest error.
    pub(super) fn trouble(&self) -> Option<Trouble> {
        *self.trouble.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn fail(&self, trouble: Trouble, reason: String) -> String {
        *self.trouble.lock().unwrap_or_else(PoisonError::into_inner) = Some(trouble);
        reason
    }

    /// Call after its first success. `None` if the drill has one already.
    pub(super) fn take_baseline(&self) -> Option<Baseline> {
        let request =
            self.request.as_ref().filter(|_| self.baseline.is_none() && !self.is_first_usual)?;
        let mut usual = self.first.get()?.clone();

        if matches!(request.protocol, Protocol::Http | Protocol::Https | Protocol::Redis) {
            let host = self.hosts[self.next_host.load(Ordering::Relaxed) % self.hosts.len()];
            for _ in 0..SAMPLES {
                thread::sleep(SAMPLE_PAUSE);
                if let Ok(another) = self.look_at(request, host) {
                    usual.keep_common(another, &self.nodes);
                }
            }
        }
        usual.shorten();
        Some(Baseline {
            protocol: request.protocol,
            error: usual.error.clone(),
            lacks_backend: usual.lacks_backend(),
            unseen: usual.unseen(request.protocol).map(str::to_owned),
            impression: serde_json::to_string(&usual).ok()?,
        })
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
        let Some(request) = &self.request else {
            return match knock(SocketAddr::new(host, UNUSED_PORT)) {
                Err(error) if error.kind() != ErrorKind::ConnectionRefused => {
                    Err(self.fail(Trouble::Blocked, error.to_string()))
                }
                _ => Ok(()),
            };
        };

        match request.protocol {
            Protocol::Datagram | Protocol::Dns => {
                let period =
                    if request.protocol == Protocol::Dns { QUERY_TIME } else { DATAGRAM_TIME };
                let began = Instant::now();
                let result = self.visit(request, host);
                if self.is_first_usual || result.is_err() {
                    thread::sleep(period.saturating_sub(began.elapsed()));
                }
                result
            }
            Protocol::Http | Protocol::Https => self.visit(request, host),
            _ => self.knock_or_visit(request, host),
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
            return Err(self.fail(trouble_of(&error), error.to_string()));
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
        let seen = self.look_at(request, host)?;
        self.is_answered.store(seen.has_replied && seen.error.is_none(), Ordering::Relaxed);

        let is_first =
            self.first.get().is_none() && (self.is_first_usual || self.baseline.is_none());
        if is_first {
            let _ = self.first.set(seen);
            return Ok(());
        }

        let usual = self.baseline.iter().chain(self.first.get());
        let flaws: Option<Vec<_>> = usual.map(|usual| seen.flaw(usual, &self.nodes)).collect();
        match flaws.and_then(|flaws| flaws.into_iter().next()) {
            Some((trouble, reason)) => Err(self.fail(trouble, reason)),
            None => Ok(()),
        }
    }

    fn look_at(&self, request: &Request, host: IpAddr) -> Result<Impression, String> {
        let address = SocketAddr::new(host, request.port);
        let limits = match request.protocol {
            Protocol::Datagram => Limits { answer: DATAGRAM_TIME, ..LIMITS },
            Protocol::Dns => Limits { answer: LIMITS.connect, ..LIMITS },
            _ => LIMITS,
        };

        let reply = match request.protocol {
            Protocol::Unknown => match stays_open(address) {
                Ok(false) => return Ok(Impression::default()),
                Ok(true) => Reply::good(Protocol::Unknown),
                Err(error) => return Err(self.fail(Trouble::Failing, error.to_string())),
            },
            _ => match ask(request, host, limits) {
                Reaction::Answer(reply) => reply,
                Reaction::Accepted | Reaction::Unasked => return Ok(Impression::default()),
                Reaction::Silence(reason) | Reaction::HeldUp(reason) => {
                    return Err(self.fail(cause_of_silence(request, address), reason));
                }
            },
        };

        let now_s = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed();
        let mut seen = Impression::of(&reply, &self.nodes, now_s);
        seen.keep_only_address(Some(host).filter(|_| self.hosts.len() == 1));
        if seen.is_of_ssh() {
            seen.host_key =
                identity::ssh_host_key(address, limits).ok().map(|key| impression::digest(&key));
        }
        if reply.protocol == Protocol::Redis {
            seen.stored_keys = identity::redis_keys(address, limits).ok().flatten();
        }
        Ok(seen)
    }
}

fn trouble_of(error: &io::Error) -> Trouble {
    if error.kind() == ErrorKind::ConnectionRefused { Trouble::Refused } else { Trouble::Blocked }
}

/// Whether it is the network or the server. A name server that takes connections but no datagram is behind a firewall.
fn cause_of_silence(request: &Request, address: SocketAddr) -> Trouble {
    if request.protocol.is_udp() {
        let is_up = request.protocol == Protocol::Dns && knock(address).is_ok();
        return if is_up { Trouble::Blocked } else { Trouble::Refused };
    }
    knock(address).map_or_else(|error| trouble_of(&error), |()| Trouble::Failing)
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

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;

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
        assert_eq!(asked(Protocol::Greeting, "220 mail ready\r\n"), Ok(true));
        assert_eq!(asked(Protocol::Greeting, "421 go away\r\n"), Ok(false));
    }

    #[test]
    fn a_closed_port_and_a_lost_reply_of_a_udp_server_are_noticed() {
        let server = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let client = client_of(Protocol::Datagram, server.local_addr().unwrap());
        thread::scope(|scope| {
            scope.spawn(|| server.send_to(b"", server.recv_from(&mut [0]).unwrap().1));
            client.request().unwrap();
        });
        assert!(client.is_answered());

        assert!(client.request().unwrap_err().contains("no reply"));
        drop(server);
        client.request().unwrap_err();
        assert_eq!(client.trouble(), Some(Trouble::Refused));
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
