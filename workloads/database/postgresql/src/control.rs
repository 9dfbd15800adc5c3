//! The socket between the agent's actions and the supervisor: one line of JSON each way.
//!
//! A supervisor outlives a package upgrade, so these messages must stay backward compatible.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) use database_replication::monitor::Status;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::config;
use resource_agents_agents::ocf::Context;

const LINE_MAX: u64 = 1 << 20;
/// How long the supervisor waits for an action to send its command.
const ORDER_TIME: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    Status,
    Promote,
    Demote,
    /// The environment of `start` or `reload-agent`.
    Configure(BTreeMap<String, String>),
    Stop,
    /// Asks a primary for a new account of what is at stake, with the time of the question in milliseconds.
    Account(i64),
}

/// A hash keeps the path within the limit for sockets.
pub(super) fn path(context: &Context) -> PathBuf {
    let hash = cib_xml::digest::md5_hex(config::id(context).as_bytes());
    context.state_dir().join(format!("postgresql-{}.sock", &hash[..16]))
}

pub(super) fn send(mut to: impl Write, message: &impl Serialize) -> io::Result<()> {
    to.write_all((serde_json::to_string(message)? + "\n").as_bytes())
}

pub(super) fn receive<T: DeserializeOwned>(from: impl Read) -> io::Result<T> {
    let mut line = String::new();
    BufReader::new(from.take(LINE_MAX)).read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}

pub(super) fn ask(path: &Path, order: &Order, time: Duration) -> io::Result<Status> {
    let stream = UnixStream::connect(path)?;
    stream.set_read_timeout(Some(time))?;
    send(&stream, order)?;
    receive(&stream)
}

/// Serves commands forever. `answer` must not block.
pub(super) fn serve(listener: &UnixListener, answer: impl Fn(Order) -> Status) {
    for stream in listener.incoming().flatten() {
        // The action may have been killed meanwhile.
        let order = stream.set_read_timeout(Some(ORDER_TIME)).and_then(|()| receive(&stream));
        let _ = order.and_then(|order| send(&stream, &answer(order)));
    }
}
