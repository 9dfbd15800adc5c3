//! Framing for the daemon's socket, and a blocking client for local and remote tools.
//!
//! A frame consists of a length (4 bytes, little endian, excluding itself), the lowest and the highest
//! protocol version that the sender supports (1 byte each), and one postcard-encoded [`Request`] or
//! [`Response`].

#![forbid(unsafe_code)]

pub mod idle;
mod ping;
pub mod remote;

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crm_api::alone::Command;
use crm_api::{PROTOCOL, Request, Response, exit};
use membership_base::Versions;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio_rustls::rustls::{ClientConnection, StreamOwned};

/// Maximum frame size.
pub const FRAME_MAX: usize = 256 << 20;

/// The names of the daemons that can run stand-alone.
pub const ALONE: [&str; 3] = [ATTRIBUTES, EXECUTOR, FENCER];
/// The attribute manager.
pub const ATTRIBUTES: &str = "pacemaker-attrd";
/// The executor, which exists as a daemon only in stand-alone mode.
pub const EXECUTOR: &str = "pacemaker-execd";
/// The fencer.
pub const FENCER: &str = "pacemaker-fenced";

/// The socket directory: `SYSTOLE_RUN_DIR`, by default `/run/systole`.
pub fn run_dir() -> PathBuf {
    std::env::var_os("SYSTOLE_RUN_DIR").unwrap_or_else(|| "/run/systole".into()).into()
}

/// Path of the daemon's socket.
pub fn socket_path() -> PathBuf {
    socket_of(&run_dir(), "systole")
}

/// Socket path of the daemon `name`.
pub fn socket_of(run_dir: &Path, name: &str) -> PathBuf {
    run_dir.join(format!("{name}.sock"))
}

/// Error of a request to the daemon.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Connecting to the local socket failed.
    #[error(
        "cannot reach the cluster daemon at {path}: {source}; start it with \
         'systemctl start systole' (or 'systole daemon')"
    )]
    Connect { path: String, source: io::Error },
    /// Connecting to a node from another host failed.
    #[error("cannot connect to the cluster at {server}: {reason}")]
    Away {
        /// Host and port.
        server: String,
        reason: String,
    },
    /// The connection broke.
    #[error("lost the connection to the cluster daemon: {0}")]
    Broken(#[from] io::Error),
    /// The request timed out.
    #[error(
        "the cluster daemon on this node did not respond within {0} s: it may be waiting for other nodes \
         or a disk, or be overloaded; see 'systole status' and its log. The request may still take effect"
    )]
    TimedOut(u64),
    /// The message is malformed.
    #[error("the cluster daemon uses an incompatible protocol: {0}")]
    Protocol(String),
    /// The peer runs an incompatible release.
    #[error(
        "this tool and the cluster daemon on this node are from incompatible releases (protocol {ours} \
         here, {0} at the other end): restart the daemon so that it runs the installed release",
        ours = PROTOCOL
    )]
    Release(Versions),
    /// The daemon rejected the request.
    #[error("{reason}")]
    Failed {
        /// Exit status for the tool.
        code: i32,
        reason: String,
    },
}

impl Error {
    /// The tool's exit status for this error.
    pub fn exit_code(&self) -> i32 {
        match self {
            Error::Connect { .. } | Error::Away { .. } | Error::Broken(_) => exit::DISCONNECT,
            Error::TimedOut(_) => exit::TIMEOUT,
            Error::Protocol(_) | Error::Release(_) => 76,
            Error::Failed { code, .. } => *code,
        }
    }
}

/// Encodes a message as a frame.
///
/// # Errors
/// If the frame is larger than [`FRAME_MAX`].
pub fn encode<T: Serialize>(message: &T) -> Result<Vec<u8>, Error> {
    let bytes = vec![0, 0, 0, 0, PROTOCOL.lowest, PROTOCOL.highest];
    let mut bytes =
        postcard::to_extend(message, bytes).map_err(|e| Error::Protocol(e.to_string()))?;
    let length = bytes.len() - 4;
    if length > FRAME_MAX {
        return Err(Error::Protocol(format!("a message of {length} bytes is too large")));
    }
    bytes[..4].copy_from_slice(&(length as u32).to_le_bytes());
    Ok(bytes)
}

/// Decodes a frame body (the bytes after the length).
///
/// # Errors
/// If the sender's release is incompatible, or the message is malformed.
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, Error> {
    let [lowest, highest, message @ ..] = body else {
        return Err(Error::Protocol(format!("a frame of {} bytes is too short", body.len())));
    };
    let theirs = Versions::new(*lowest, *highest);
    PROTOCOL.common(theirs).ok_or(Error::Release(theirs))?;
    postcard::from_bytes(message).map_err(|error| match theirs == PROTOCOL {
        true => Error::Protocol(error.to_string()),
        // A message that only one of the two releases supports.
        false => Error::Release(theirs),
    })
}

/// Default response timeout.
pub const ANSWER_TIME: Duration = Duration::from_secs(30);

/// Returns the response timeout for this request.
pub fn time_for(request: &Request) -> Duration {
    match request {
        // The response comes when fencing ends, which may take several devices and retries.
        Request::Fence { timeout_ms, delay_ms, .. } => {
            let delay = Duration::from_millis(delay_ms.unwrap_or(0));
            ANSWER_TIME + Duration::from_millis(*timeout_ms).saturating_mul(4).saturating_add(delay)
        }
        // The device may respond only to the second action that is tried.
        Request::Alone(Command::AskDevice { timeout_ms, .. }) => {
            ANSWER_TIME + Duration::from_millis(*timeout_ms).saturating_mul(2)
        }
        // Each node may restart its instance, and do so again to undo that. The daemon bounds each step.
        Request::ReloadService(_) => Duration::from_secs(3600),
        _ => ANSWER_TIME,
    }
}

enum Stream {
    Local(UnixStream),
    Remote(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Stream {
    fn set_read_timeout(&self, time: Option<Duration>) -> io::Result<()> {
        match self {
            Stream::Local(stream) => stream.set_read_timeout(time),
            Stream::Remote(stream) => stream.sock.set_read_timeout(time),
        }
    }

    fn set_write_timeout(&self, time: Option<Duration>) -> io::Result<()> {
        match self {
            Stream::Local(stream) => stream.set_write_timeout(time),
            Stream::Remote(stream) => stream.sock.set_write_timeout(time),
        }
    }

    fn shutdown(&self) -> io::Result<()> {
        match self {
            Stream::Local(stream) => stream.shutdown(Shutdown::Both),
            Stream::Remote(stream) => stream.sock.shutdown(Shutdown::Both),
        }
    }
}

/// A tool's connection to a daemon.
pub struct Client {
    stream: Stream,
    /// Timeout for the next response; `None` waits indefinitely.
    time_limit: Option<Duration>,
    /// The daemon's highest version of the protocol, once it has answered.
    version: Option<u8>,
}

impl Client {
    /// Connects to the local daemon.
    ///
    /// # Errors
    /// If the daemon is not listening.
    pub fn connect() -> Result<Client, Error> {
        Client::connect_to(&socket_path())
    }

    /// Connects to a stand-alone daemon; `None` if none of this name is running.
    pub fn connect_to_standalone(name: &str) -> Option<Client> {
        Client::connect_to(&socket_of(&run_dir(), name)).ok()
    }

    /// Connects to the daemon that listens at `path`.
    ///
    /// # Errors
    /// If no daemon is listening.
    pub fn connect_to(path: &Path) -> Result<Client, Error> {
        match UnixStream::connect(path) {
            Ok(stream) => Client::over(Stream::Local(stream)),
            Err(source) => Err(Error::Connect { path: path.display().to_string(), source }),
        }
    }

    fn over(stream: Stream) -> Result<Client, Error> {
        stream.set_write_timeout(Some(ANSWER_TIME))?;
        let mut client = Client { stream, time_limit: None, version: None };
        client.wait_for(Some(ANSWER_TIME))?;
        Ok(client)
    }

    fn wait_for(&mut self, time_limit: Option<Duration>) -> Result<(), Error> {
        if self.time_limit != time_limit {
            self.stream.set_read_timeout(time_limit)?;
            self.time_limit = time_limit;
        }
        Ok(())
    }

    /// Sends a request and waits for the response. After [`Request::Subscribe`], [`Client::receive`] waits
    /// for events without a timeout.
    ///
    /// # Errors
    /// If the connection breaks, the request times out, or the daemon rejects it.
    pub fn ask(&mut self, request: &Request) -> Result<Response, Error> {
        self.wait_for(Some(time_for(request)))?;
        self.send(request)?;
        let response = self.receive()?;
        if request.subscribes() {
            self.wait_for(None)?;
        }
        Ok(response)
    }

    /// Whether the daemon has this protocol version. An older one closes the connection after a request that
    /// it does not know.
    ///
    /// # Errors
    /// As [`Client::ask`].
    pub fn supports(&mut self, version: u8) -> Result<bool, Error> {
        if self.version.is_none() {
            self.ask(&Request::Info)?;
        }
        Ok(self.version >= Some(version))
    }

    /// Sends a request without waiting; responses arrive in request order. A caller that pipelines more
    /// requests than the daemon reads ahead must receive responses in between.
    ///
    /// # Errors
    /// If the connection breaks.
    pub fn send(&mut self, request: &Request) -> Result<(), Error> {
        let Err(error) = self.stream.write_all(&encode(request)?) else { return Ok(()) };
        // When the daemon rejects a client, it sends the reason before closing the connection.
        match self.receive() {
            Err(refusal @ Error::Failed { .. }) => Err(refusal),
            _ => Err(self.broken(error)),
        }
    }

    /// Waits for the next response or event.
    ///
    /// # Errors
    /// If the connection breaks, the timeout expires, or the daemon rejects the request.
    pub fn receive(&mut self) -> Result<Response, Error> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length).map_err(|error| self.broken(error))?;
        let length = u32::from_le_bytes(length) as usize;
        if length > FRAME_MAX {
            return Err(Error::Protocol(format!("a frame of {length} bytes is too large")));
        }
        let mut body = vec![0; length];
        self.stream.read_exact(&mut body).map_err(|error| self.broken(error))?;
        self.version = body.get(1).copied();
        match decode(&body)? {
            Response::Failed { code, reason } => Err(Error::Failed { code, reason }),
            response => Ok(response),
        }
    }

    fn broken(&self, error: io::Error) -> Error {
        if !matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) {
            return Error::Broken(error);
        }
        // A late response must not be mistaken for the response to the next request.
        let _ = self.stream.shutdown();
        Error::TimedOut(self.time_limit.unwrap_or(ANSWER_TIME).as_secs())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_round_trip() {
        let frame = encode(&Request::Info).unwrap();
        assert_eq!(u32::from_le_bytes(frame[..4].try_into().unwrap()) as usize, frame.len() - 4);
        assert_eq!(decode::<Request>(&frame[4..]).unwrap(), Request::Info);
    }

    #[test]
    fn rejects_malformed_frames() {
        assert!(decode::<Request>(&[]).is_err());
        assert!(decode::<Request>(&[PROTOCOL.lowest]).is_err());
        assert!(decode::<Request>(&[PROTOCOL.lowest, PROTOCOL.highest, 255, 255]).is_err());
    }

    #[test]
    fn adjacent_releases_interoperate_and_others_get_a_hint() {
        let highest = PROTOCOL.highest;
        let info = &encode(&Request::Info).unwrap()[6..];
        let from = |lowest, highest, message: &[u8]| {
            decode::<Request>(&[&[lowest, highest], message].concat()).map_err(|e| e.to_string())
        };
        assert_eq!(from(highest, highest + 1, info), Ok(Request::Info));
        for (lowest, message) in [(highest + 1, info), (highest, &[255, 1])] {
            let error = from(lowest, highest + 1, message).unwrap_err();
            assert!(error.contains("restart the daemon"), "{error}");
        }
    }

    fn connected() -> (Client, UnixStream) {
        let (tool, daemon) = UnixStream::pair().unwrap();
        (Client::over(Stream::Local(tool)).unwrap(), daemon)
    }

    #[test]
    fn unresponsive_daemon_causes_a_timeout_error() {
        let (mut client, _daemon) = connected();
        assert_eq!(client.time_limit, Some(ANSWER_TIME));
        client.wait_for(Some(Duration::from_millis(1))).unwrap();
        let error = client.receive().unwrap_err();
        assert_eq!(error.exit_code(), exit::TIMEOUT);
        assert!(error.to_string().contains("did not respond within"), "{error}");
        assert!(matches!(client.ask(&Request::Info), Err(Error::Broken(_))), "no answer is late");
    }

    #[test]
    fn fencing_timeout_covers_its_agents_and_events_have_none() {
        let fence = Request::Fence {
            target: "n".into(),
            action: "off".into(),
            timeout_ms: 120_000,
            delay_ms: Some(0),
            tag: None,
        };
        assert!(time_for(&fence) > Duration::from_secs(120));
        let (mut client, mut daemon) = connected();
        daemon.write_all(&encode(&Response::Done).unwrap()).unwrap();
        client.ask(&Request::Subscribe).unwrap();
        assert_eq!(client.time_limit, None);
    }

    #[test]
    fn rejection_is_received_after_the_daemon_disconnects() {
        let (mut client, mut daemon) = connected();
        let no = Response::Failed { code: exit::INSUFFICIENT_PRIVILEGES, reason: "no".to_owned() };
        daemon.write_all(&encode(&no).unwrap()).unwrap();
        drop(daemon);
        let error = client.ask(&Request::Info).unwrap_err();
        assert_eq!((error.exit_code(), error.to_string().as_str()), (4, "no"));
    }
}
