//! The control sockets of a node's quorum device and of a witness. Both respond with the text to print.

use std::io::Write;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use crate::error::ToolError;
use crate::exit;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
pub struct Socket<'a> {
    pub path: &'a str,
    /// What to check if the socket cannot be used.
    pub hint: &'a str,
}

pub const NODE: Socket<'static> = Socket {
    path: "/run/corosync-qdevice/corosync-qdevice.sock",
    hint: "is this node's daemon running, and is there a `device` in corosync.conf?",
};

pub const WITNESS: Socket<'static> = Socket {
    path: "/run/corosync-qnetd/corosync-qnetd.sock",
    hint: "is a witness running on this host?",
};

/// Whether the host with this root directory runs a witness or is set up as one, and is no node.
pub(crate) fn is_only_witness(root: &Path) -> bool {
    let has = |path: &str| root.join(path.trim_start_matches('/')).exists();
    (has(WITNESS.path) || has("/etc/corosync/qnetd/cert.pem"))
        && !has("/etc/corosync/corosync.conf")
}

impl Socket<'_> {
    /// Sends a command, such as `status`, and returns the response.
    ///
    /// # Errors
    /// If the socket cannot be used, or the command fails.
    pub fn request(self, command: &str) -> Result<String, ToolError> {
        let Socket { path, hint } = self;
        let failed = |text: &str| ToolError::new(exit::ERROR, text);
        let reply = exchange(path, &format!("{command}\n"))
            .map_err(|error| failed(&format!("cannot use {path}: {error}; {hint}")))?;
        match reply.split_once('\n') {
            Some(("OK", text)) => Ok(text.to_owned()),
            Some((_, reason)) => Err(failed(reason.trim())),
            None => Err(failed("incomplete response")),
        }
    }
}

fn exchange(socket: &str, line: &str) -> std::io::Result<String> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.write_all(line.as_bytes())?;
    common_fs::bounded::text(stream, common_fs::SETTINGS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_witness_may_also_be_a_node_of_another_cluster() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("etc/corosync");
        std::fs::create_dir_all(directory.join("qnetd")).unwrap();
        assert!(!is_only_witness(root.path()));

        common_fs::volatile::write(directory.join("qnetd/cert.pem"), "").unwrap();
        assert!(is_only_witness(root.path()));

        common_fs::volatile::write(directory.join("corosync.conf"), "").unwrap();
        assert!(!is_only_witness(root.path()));
    }
}
