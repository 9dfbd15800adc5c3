//! Calls the cluster's tools, through which the agent reads and writes the CIB on any kind of node.

use std::process::{Command as Process, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use cib_model::exit;
use common_fs::shortage;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// A stop must not time out because the daemon does not answer.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The exit status for an attribute or element that does not exist.
const NO_SUCH_OBJECT: i32 = 105;

/// The tool's output; `None` if what it is asked for does not exist.
pub(super) fn call(tool: &str, arguments: &[&str]) -> Result<Option<String>, String> {
    let failed = |reason: &dyn std::fmt::Display| format!("{tool}: {reason}");

    let mut process = Process::new(tool);
    process.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = shortage::spawn(&mut process).map_err(|error| failed(&error))?;

    let pid = Pid::from_raw(child.id().cast_signed());
    let (sender, receiver) = mpsc::channel();
    shortage::thread(move || sender.send(common_fs::bounded::wait_with_output(child)).is_ok());
    let Ok(output) = receiver.recv_timeout(TIMEOUT) else {
        // It may have just exited.
        let _ = kill(pid, Signal::SIGKILL);
        return Err(failed(&"no response"));
    };

    let output = output.map_err(|error| failed(&error))?;
    match output.status.code() {
        Some(exit::OK) => Ok(Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())),
        Some(NO_SUCH_OBJECT) => Ok(None),
        _ => Err(failed(&String::from_utf8_lossy(&output.stderr).trim())),
    }
}
