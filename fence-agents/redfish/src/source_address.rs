//! Connects from the node's own address where the kernel would choose a virtual one, which may move during a fence.
//!
//! ureq cannot bind its sockets, and does not export its TCP transport.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use socket2::{Domain, Socket, Type};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport,
};
use ureq::{Error, Timeout};

/// Leaves the connection to the next connector if the kernel's choice will do.
#[derive(Debug)]
pub(crate) struct BindingConnector {
    /// See [`common_net::source_for`].
    pub(crate) source_for: fn(SocketAddr) -> SocketAddr,
}

impl Connector for BindingConnector {
    type Out = BoundStream;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        _: Option<()>,
    ) -> Result<Option<BoundStream>, Error> {
        let targets = &details.addrs;
        let sources = Vec::from_iter(targets.iter().copied().map(self.source_for));
        if sources.iter().all(|source| source.ip().is_unspecified()) {
            return Ok(None);
        }

        let limit_each = limit(details.timeout).map(|all| all.div_f64(targets.len() as f64));
        let mut last_error = Error::ConnectionFailed;
        for (source, target) in sources.into_iter().zip(targets) {
            match connect(source, *target, limit_each) {
                Ok(stream) => {
                    let config = details.config;
                    let buffers =
                        LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size());
                    return Ok(Some(BoundStream { stream, buffers }));
                }
                Err(error) => last_error = classify(error, Timeout::Connect),
            }
        }
        Err(last_error)
    }
}

fn connect(
    source: SocketAddr,
    target: SocketAddr,
    limit: Option<Duration>,
) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::for_address(target), Type::STREAM, None)?;
    socket.bind(&source.into())?;
    socket.set_tcp_nodelay(true)?;

    match limit {
        Some(limit) => socket.connect_timeout(&target.into(), limit)?,
        None => socket.connect(&target.into())?,
    }
    Ok(socket.into())
}

fn limit(timeout: NextTimeout) -> Option<Duration> {
    timeout.not_zero().map(|time| *time)
}

fn classify(error: io::Error, timeout: Timeout) -> Error {
    match error.kind() {
        ErrorKind::TimedOut | ErrorKind::WouldBlock => Error::Timeout(timeout),
        _ => Error::Io(error),
    }
}

#[derive(Debug)]
pub(crate) struct BoundStream {
    stream: TcpStream,
    buffers: LazyBuffers,
}

impl Transport for BoundStream {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.set_write_timeout(limit(timeout))?;
        let written = self.stream.write_all(&self.buffers.output()[..amount]);
        written.map_err(|error| classify(error, timeout.reason))
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.set_read_timeout(limit(timeout))?;
        let read = self.stream.read(self.buffers.input_append_buf());
        let amount = read.map_err(|error| classify(error, timeout.reason))?;

        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    /// Between requests, anything that can be read means that the BMC is closing the connection.
    fn is_open(&mut self) -> bool {
        if self.stream.set_nonblocking(true).is_err() {
            return false;
        }
        let peeked = self.stream.peek(&mut [0]);
        let is_silent = peeked.is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        is_silent && self.stream.set_nonblocking(false).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::net::TcpListener;

    use ureq::Agent;
    use ureq::unversioned::resolver::DefaultResolver;

    use super::*;

    fn agent(response_timeout: Duration) -> Agent {
        let config =
            Agent::config_builder().proxy(None).timeout_recv_response(Some(response_timeout));
        let connector = BindingConnector { source_for: |_| "127.0.0.2:0".parse().unwrap() };
        Agent::with_parts(config.build(), connector, DefaultResolver::default())
    }

    fn listen() -> (TcpListener, String) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        (listener, url)
    }

    #[test]
    fn requests_share_one_connection_from_the_chosen_address() {
        let (listener, url) = listen();
        std::thread::spawn(move || {
            let (stream, peer) = listener.accept().unwrap();
            for line in BufReader::new(&stream).lines().map_while(Result::ok) {
                if line.is_empty() {
                    write!(&stream, "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{}", peer.ip())
                        .unwrap();
                }
            }
        });

        let agent = agent(Duration::from_secs(60));
        for _ in 0..2 {
            let mut response = agent.get(&url).call().unwrap();
            assert_eq!(response.body_mut().read_to_string().unwrap(), "127.0.0.2");
        }
    }

    #[test]
    fn a_silent_server_causes_a_timeout() {
        let (_listener, url) = listen();
        let error = agent(Duration::from_millis(20)).get(&url).call().unwrap_err();
        assert!(matches!(error, Error::Timeout(Timeout::RecvResponse)), "{error}");
    }
}
