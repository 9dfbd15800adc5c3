//! Lets a client on this host run the runtime's client for a command; see [`handover_socket`].

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::process::Command as Process;
use std::time::Duration;

use resource_agents_agents::container_spec::handover_socket;
use resource_agents_agents::ocf::Failure;

/// Returns the exit status; `None` at the timeout. In that case and after an error, the command may still run.
pub(super) fn run(id: &str, process: &Process, timeout: Duration) -> Result<Option<i64>, Failure> {
    match exchange(id, process, timeout) {
        Ok(status) => Ok(Some(status)),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
        Err(_) => Err(Failure::generic("The command was killed, because its client has ended")),
    }
}

fn exchange(id: &str, process: &Process, timeout: Duration) -> io::Result<i64> {
    let mut client = UnixStream::connect(handover_socket(id).ok_or(ErrorKind::InvalidInput)?)?;
    client.set_read_timeout(Some(timeout.max(Duration::from_secs(1))))?;

    let words = std::iter::once(process.get_program()).chain(process.get_args());
    let words: Vec<_> = words.map(|word| word.to_string_lossy()).collect();
    writeln!(client, "{}", serde_json::to_string(&words)?)?;

    let mut status = String::new();
    BufReader::new(client.take(16)).read_line(&mut status)?;
    status.trim().parse().map_err(io::Error::other)
}
