//! Queries the daemon through the Corosync library protocol, for data that only the thread serving it has.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use admin_base::error::ToolError;
use admin_base::exit;
use membership_api::frame::{self, HEAD, Kind, OTHERS_MAX, padded};
use membership_api::{CS, Hello, Library, PROTOCOL, Request, Response, SOCKET};

/// Response timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A library client's connections.
pub(crate) struct Connection {
    /// The daemon serves the request connection only while this one is open.
    _events: UnixStream,
    requests: UnixStream,
}

impl Connection {
    /// Connects to the daemon of this node.
    pub(crate) fn open(library: Library) -> Result<Connection, ToolError> {
        let path = crm_ipc::run_dir().join(SOCKET);
        let connect = || {
            UnixStream::connect(&path).map_err(|error| {
                let path = path.display();
                failure(format!("cannot connect to {path}: {error}; is the daemon running?"))
            })
        };
        let events = connect()?;
        let hello = frame::words(&Hello::Events { versions: PROTOCOL, library });
        let Response::Connected { connection, .. } = ask(&events, &hello)? else {
            return Err(ToolError::unexpected_response());
        };
        let requests = connect()?;
        ask(&requests, &frame::words(&Hello::Requests { connection }))?;
        Ok(Connection { _events: events, requests })
    }

    pub(crate) fn ask(&self, request: &Request) -> Result<Response, ToolError> {
        ask(&self.requests, &frame::words(request))
    }
}

fn failure(text: String) -> ToolError {
    ToolError::new(exit::ERROR, text)
}

fn ask(stream: &UnixStream, words: &[u8]) -> Result<Response, ToolError> {
    match exchange(stream, words) {
        Ok(Some(Response::Failed(error))) if error == u32::from(CS::Access) => Err(failure(
            "permission denied: only root, members of the group haclient and users in the uidgid section \
             of corosync.conf have access"
                .to_owned(),
        )),
        Ok(Some(Response::Failed(error))) => {
            Err(failure(format!("the daemon rejected the request with Corosync error {error}; try again")))
        }
        Ok(response) => response.ok_or_else(ToolError::unexpected_response),
        Err(error) => Err(failure(format!("no response from the daemon: {error}"))),
    }
}

/// `None` if the reply is not a valid response.
fn exchange(mut stream: &UnixStream, words: &[u8]) -> io::Result<Option<Response>> {
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    // A rejection can still be read after the daemon has closed the connection.
    let written = stream.write_all(words);
    let mut head = [0; HEAD];
    stream.read_exact(&mut head).map_err(|error| written.err().unwrap_or(error))?;
    let Some((Kind::Words, length @ ..=OTHERS_MAX)) = frame::read_head(head) else {
        return Ok(None);
    };
    let mut bytes = vec![0; padded(length)];
    stream.read_exact(&mut bytes)?;
    Ok(frame::read(&bytes[..length]))
}
