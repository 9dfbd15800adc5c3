//! A connection with one deadline for all of its reads and writes.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

pub(super) struct Connection {
    stream: TcpStream,
    deadline: Instant,
}

impl Connection {
    pub(super) fn new(stream: TcpStream, timeout: Duration) -> Connection {
        Connection { stream, deadline: Instant::now() + timeout }
    }

    pub(super) fn stream(&self) -> &TcpStream {
        &self.stream
    }

    /// Brings the deadline forward, once the answer is there.
    pub(super) fn end_within(&mut self, time: Duration) {
        self.deadline = self.deadline.min(Instant::now() + time);
    }

    /// Whether the server sends something, or closes the connection, within this time.
    pub(super) fn has_input_within(&self, time: Duration) -> io::Result<bool> {
        self.stream.set_read_timeout(Some(time.min(self.time_left()?)))?;
        match self.stream.peek(&mut [0]) {
            Ok(_) => Ok(true),
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
            {
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// What the server sends next, which is at least one byte.
    pub(super) fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; 1024];
        let count = self.read(&mut bytes)?;
        bytes.truncate(count);
        if bytes.is_empty() { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(bytes) }
    }

    fn time_left(&self) -> io::Result<Duration> {
        let left = self.deadline.checked_duration_since(Instant::now());
        left.filter(|left| !left.is_zero()).ok_or(ErrorKind::TimedOut.into())
    }
}

impl Read for Connection {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            self.stream.set_read_timeout(Some(self.time_left()?))?;
            match self.stream.read(buffer) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                result => return result,
            }
        }
    }
}

impl Write for Connection {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.set_write_timeout(Some(self.time_left()?))?;
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The error for a reply that is not in the expected protocol.
pub(super) fn foreign(protocol: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("the response is not {protocol}"))
}
