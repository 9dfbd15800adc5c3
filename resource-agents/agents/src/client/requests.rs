//! The requests of the clients that need no workload: connections, HTTP and the user's command.
//!
//! Servers punish a client that connects and leaves without a login: MariaDB blocks its host after 100 times, and sshd or
//! fail2ban lock it out. So only HTTP gets ten real connections a second. Any other server sees one at the beginning, one
//! after each interruption, and one at the end. The other requests only [`knock`].

use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cib_model::drill_client::parameter;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use socket2::{Domain, Socket, Type};

use super::{Pace, value};
use crate::ocf::{Context, ExitCode, Failure};

/// Less than the second after which the kernel repeats its first packet. A new attempt does better than that one.
const CONNECT_TIME: Duration = Duration::from_millis(800);
/// For the answer of a busy server.
const ANSWER_TIME: Duration = Duration::from_secs(3);
/// A proxy without its server accepts a connection, and closes it within this time.
const HANG_UP_TIME: Duration = Duration::from_millis(50);
/// For one run of the user's command. It is less than the time that a client has for its first success.
const COMMAND_TIME: Duration = Duration::from_secs(8);
/// The service `discard`, which no host offers. A refusal shows that the host has the address.
const UNUSED_PORT: u16 = 9;
/// The end of the command's standard error that is kept, in bytes.
const ERROR_BYTES_MAX: usize = 300;

type Request<'a> = Box<dyn Fn() -> Result<(), String> + Sync + 'a>;

/// What a client remembers of its server.
#[derive(Default)]
struct Server {
    /// Its first HTTP status.
    usual_status: OnceLock<u16>,
    /// It has kept a real connection open, and no request has failed since.
    has_answered: AtomicBool,
}

/// `is_finished` tells whether the cluster has done its work.
pub(super) fn of<'a>(
    context: &'a Context,
    is_finished: impl Fn() -> bool + Sync + 'a,
) -> Result<(Pace, Request<'a>), Failure> {
    if let Ok(command) = value(context, parameter::COMMAND) {
        return Ok((
            Pace { in_flight_max: 1, counts_stalls: false },
            Box::new(move || run(command)),
        ));
    }

    let invalid = |name| Failure::new(ExitCode::Configured, format!("{name} is not valid"));
    let hosts = value(context, parameter::HOSTS)?.split(',').map(str::parse);
    let hosts: Vec<IpAddr> =
        hosts.collect::<Result<_, _>>().map_err(|_| invalid(parameter::HOSTS))?;
    let protocol = value(context, parameter::PROTOCOL)?;
    let port = match value(context, parameter::PORT) {
        Ok(text) => text.parse().map_err(|_| invalid(parameter::PORT))?,
        Err(_) => UNUSED_PORT,
    };

    // The host that has answered last is tried first, and the others in turn if it fails.
    let next = AtomicUsize::new(0);
    let server = Server::default();
    let was_finished = AtomicBool::new(false);
    let request = move || {
        // A proxy accepts connections even if its server has not come back.
        if is_finished() && !was_finished.swap(true, Ordering::Relaxed) {
            server.has_answered.store(false, Ordering::Relaxed);
        }

        let at = next.load(Ordering::Relaxed);
        let result = ask(SocketAddr::new(hosts[at % hosts.len()], port), protocol, &server);
        if result.is_err() {
            let _ = next.compare_exchange(at, at + 1, Ordering::Relaxed, Ordering::Relaxed);
        }
        result.map_err(|error| error.to_string())
    };
    Ok((Pace { in_flight_max: 40, counts_stalls: true }, Box::new(request)))
}

/// Connects with the time limit of a drill's clients.
pub fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    TcpStream::connect_timeout(&address, CONNECT_TIME)
}

fn ask(address: SocketAddr, protocol: &str, server: &Server) -> io::Result<()> {
    match protocol {
        "address" => match knock(address) {
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(()),
            result => result,
        },
        "http" => judge_status(get_page(&mut connect(address)?, address)?, &server.usual_status),
        _ if server.has_answered.load(Ordering::Relaxed) => {
            knock(address).inspect_err(|_| server.has_answered.store(false, Ordering::Relaxed))
        }
        _ => visit(address).inspect(|()| server.has_answered.store(true, Ordering::Relaxed)),
    }
}

/// Tests that a port is open, without its server's knowledge: the kernel delays the last packet of the handshake, and a
/// reset takes its place. Source: `TCP_QUICKACK` in `tcp(7)`, and `SO_LINGER` in `socket(7)`.
fn knock(address: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_tcp_quickack(false)?;
    socket.set_linger(Some(Duration::ZERO))?;
    socket.connect_timeout(&address.into(), CONNECT_TIME)
}

/// Tests that a server keeps a connection open, or greets.
fn visit(address: SocketAddr) -> io::Result<()> {
    let stream = connect(address)?;
    stream.set_read_timeout(Some(HANG_UP_TIME))?;

    // Unlike a plain read, this goes on after a signal.
    match io::BufReader::new(stream).bytes().next() {
        None => Err(io::Error::other("the connection is closed at once")),
        Some(Err(error))
            if !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) =>
        {
            Err(error)
        }
        _ => Ok(()),
    }
}

/// The page may well need a name or a login, so an error counts only if it is of a worse class than the first answer. That
/// of a gateway without its server always counts, and that of a rate limit never.
fn judge_status(status: u16, usual: &OnceLock<u16>) -> io::Result<()> {
    const TOO_MANY_REQUESTS: u16 = 429;

    if matches!(status, 502..=504) {
        return Err(io::Error::other(format!("the status is {status}")));
    }

    let usual = *usual.get_or_init(|| status);
    if status >= 400 && status / 100 > usual / 100 && status != TOO_MANY_REQUESTS {
        return Err(io::Error::other(format!("the status is {status}, and was {usual} before")));
    }
    Ok(())
}

/// Returns the status, which is 0 if the answer is not HTTP.
fn get_page(stream: &mut TcpStream, address: SocketAddr) -> io::Result<u16> {
    const ANSWER_BYTES_MAX: u64 = 64 << 10;

    stream.set_read_timeout(Some(ANSWER_TIME))?;
    stream.write_all(
        format!("GET / HTTP/1.0\r\nHost: {address}\r\nUser-Agent: systole-drill\r\n\r\n")
            .as_bytes(),
    )?;

    let mut beginning = [0; crate::http::STATUS_BYTES];
    stream.read_exact(&mut beginning).map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof => io::Error::other("the connection is closed without an answer"),
        ErrorKind::WouldBlock => io::Error::other("the server does not answer"),
        _ => error,
    })?;

    // A server logs an error if its client leaves early.
    stream.set_read_timeout(Some(HANG_UP_TIME))?;
    let _ = io::copy(&mut stream.take(ANSWER_BYTES_MAX), &mut io::sink());

    Ok(crate::http::parse(&beginning).map_or(0, |reply| reply.status))
}

fn run(script: &str) -> Result<(), String> {
    // The command line is in the environment already. As an argument, every user could read it.
    let mut command = Command::new("/bin/sh");
    command.args(["-c", "eval \"$SYSTOLE_PROBE\""]).env("SYSTOLE_PROBE", script).process_group(0);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| format!("it cannot be run: {error}"))?;

    let group = Pid::from_raw(child.id().cast_signed());
    let errors = child.stderr.take();
    let reader = thread::spawn(move || errors.map(last_line).unwrap_or_default());

    let deadline = Instant::now() + COMMAND_TIME;
    let status = loop {
        match child.try_wait() {
            Ok(None) if Instant::now() < deadline => thread::sleep(Duration::from_millis(10)),
            ended => break ended.ok().flatten(),
        }
    };

    // Whatever it has left running would pile up, ten times a second.
    let _ = killpg(group, Signal::SIGKILL);
    let _ = child.wait();

    match status {
        Some(status) if status.success() => Ok(()),
        Some(status) => {
            // A daemon in a session of its own may keep the pipe open.
            thread::sleep(Duration::from_millis(10));
            let said = if reader.is_finished() {
                reader.join().unwrap_or_default()
            } else {
                String::new()
            };
            Err(format!("{status}{}{said}", if said.is_empty() { "" } else { ": " }))
        }
        None => Err(format!("it did not end within {} s", COMMAND_TIME.as_secs())),
    }
}

fn last_line(mut stream: impl Read) -> String {
    let mut kept = Vec::new();
    let mut buffer = [0; 4096];
    while let Ok(count @ 1..) = stream.read(&mut buffer) {
        kept.extend_from_slice(&buffer[..count]);
        kept.drain(..kept.len().saturating_sub(ERROR_BYTES_MAX));
    }
    String::from_utf8_lossy(&kept).trim().lines().last().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    /// The result for a server that sends this, and closes the connection.
    fn asked(protocol: &str, answer: &'static str) -> Result<(), String> {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = server.local_addr().unwrap();
        let reads = protocol == "http";
        let serving = thread::spawn(move || {
            let (mut stream, _) = server.accept().unwrap();
            if reads {
                assert!(stream.read(&mut [0; 512]).unwrap() > 0);
            }
            stream.write_all(answer.as_bytes()).unwrap();
        });

        let result = ask(address, protocol, &Server::default()).map_err(|error| error.to_string());
        serving.join().unwrap();
        result
    }

    #[test]
    fn a_gateway_without_its_server_does_not_count_as_an_answer() {
        assert_eq!(asked("http", "HTTP/1.1 403 Forbidden\r\n\r\n"), Ok(()));
        assert_eq!(
            asked("http", "HTTP/1.1 502 Bad Gateway\r\n\r\n").unwrap_err(),
            "the status is 502"
        );
        assert!(asked("http", "").unwrap_err().contains("closed without an answer"));
        assert_eq!(asked("tcp", "220 mail ready\r\n"), Ok(()));
    }

    #[test]
    fn an_error_counts_if_the_first_answer_was_better() {
        let is_served =
            |first: u16, later: u16| judge_status(later, &OnceLock::from(first)).is_ok();
        assert!(!is_served(200, 403) && !is_served(302, 500) && !is_served(401, 500));
        assert!(is_served(200, 302) && is_served(403, 404) && is_served(500, 500));
        assert!(is_served(200, 429));
    }

    #[test]
    fn a_refusal_proves_an_address_but_no_port() {
        let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        assert!(ask(closed, "address", &Server::default()).is_ok());
        assert!(ask(closed, "tcp", &Server::default()).is_err());
    }

    #[test]
    fn a_server_sees_one_connection_at_first_and_one_after_an_interruption() {
        let accepted = |listener: &TcpListener| {
            listener.set_nonblocking(true).unwrap();
            listener.incoming().map_while(Result::ok).count()
        };
        let server = Server::default();
        let mut address = SocketAddr::from(([127, 0, 0, 1], 0));

        for _ in 0..2 {
            let listener = TcpListener::bind(address).unwrap();
            address = listener.local_addr().unwrap();
            for _ in 0..100 {
                ask(address, "tcp", &server).unwrap();
            }
            // A knock gets through only if this thread is not scheduled for 200 ms in the middle of it.
            assert!((1..=3).contains(&accepted(&listener)));

            drop(listener);
            ask(address, "tcp", &server).unwrap_err();
        }
    }

    #[test]
    fn a_command_that_fails_is_quoted() {
        assert_eq!(run("test 1 = 1"), Ok(()));
        assert!(run("echo early >&2; exit 3").unwrap_err().starts_with("exit status: 3"));
        assert_eq!(last_line("first\nno route\n".as_bytes()), "no route");
    }
}
