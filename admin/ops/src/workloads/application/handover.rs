//! Runs the container runtime's client with the streams of this process, when the local agent asks for that.

use std::fs::{self, DirBuilder};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::UnixListener;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use resource_agents_agents::container_spec::handover_socket;

/// Linux's usual limit on a command line.
const REQUEST_MAX: u64 = 2 << 20;

/// The socket is in a directory that only root can enter.
pub(super) struct Handover {
    path: PathBuf,
    listener: UnixListener,
}

impl Handover {
    pub(super) fn listen(id: &str) -> io::Result<Handover> {
        let path = handover_socket(id).ok_or(ErrorKind::InvalidInput)?;
        DirBuilder::new().recursive(true).mode(0o700).create(path.with_file_name(""))?;

        let listener = UnixListener::bind(&path)?;
        listener.set_nonblocking(true)?;
        Ok(Handover { path, listener })
    }

    /// Returns false at once if the agent is not ready. The agent ends a command that exceeds its time limit.
    pub(super) fn run_if_asked(&self) -> io::Result<bool> {
        let mut agent = match self.listener.accept() {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            accepted => accepted?.0,
        };
        agent.set_read_timeout(Some(Duration::from_secs(30)))?;
        let mut line = String::new();
        BufReader::new((&agent).take(REQUEST_MAX)).read_line(&mut line)?;
        let words: Vec<String> = serde_json::from_str(&line)?;
        let (program, arguments) = words.split_first().ok_or(ErrorKind::InvalidData)?;

        let status = Command::new(program).args(arguments).status()?;
        let code = status.code().unwrap_or(128 + status.signal().unwrap_or(0));
        // If the agent has gone, the procedure says why.
        let _ = writeln!(agent, "{code}");
        Ok(true)
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        // The agent removes old files too.
        let _ = fs::remove_file(&self.path);
    }
}
