//! `crm_mon` as a background process.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use admin_base::error::ToolError;
use admin_base::exit;

use crate::args::ParsedArgs;

/// The default pid file.
const PID_FILE: &str = "/tmp/ClusterMon.pid";

/// Options whose values are paths; made absolute because the process changes its working directory.
const FILES: [&str; 5] = ["output-to", "as-html", "pid-file", "external-agent", "xml-file"];

/// Re-executes this program in the background with the same options, and writes the pid file.
///
/// # Errors
/// If it is already running or cannot be started, or the pid file cannot be written.
pub(super) fn start(given: &ParsedArgs) -> Result<(), ToolError> {
    if !["output-to", "as-html", "external-agent"].iter().any(|option| given.has(option)) {
        let text = "--daemonize requires --output-to or --external-agent";
        return Err(ToolError::new(exit::USAGE, text));
    }
    let pid_file = absolute(given.get("pid-file").unwrap_or(PID_FILE));
    if let Some(pid) = running(&pid_file) {
        return Err(ToolError::new(
            exit::ERROR,
            format!("already running: process {pid} in {pid_file}"),
        ));
    }
    let mut command = Command::new("/proc/self/exe");
    command.arg0("crm_mon").arg(format!("--pid-file={pid_file}"));
    for (name, value) in given.iter().filter(|(n, _)| !matches!(*n, "daemonize" | "pid-file")) {
        command.arg(match value {
            Some(value) if FILES.contains(&name) => format!("--{name}={}", absolute(value)),
            Some(value) => format!("--{name}={value}"),
            None => format!("--{name}"),
        });
    }
    command.env(super::BACKGROUND, "1").current_dir("/").process_group(0);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let failed = |e: std::io::Error| ToolError::new(exit::ERROR, format!("cannot daemonize: {e}"));
    let mut child = command.spawn().map_err(failed)?;
    // Write the pid file only once the process is running.
    common_fs::volatile::write(&pid_file, format!("{}\n", child.id())).map_err(|e| {
        // Without a pid file the process cannot be found, so kill it; it may have already exited.
        let _ = child.kill();
        ToolError::new(exit::CANTCREAT, format!("{pid_file}: {e}"))
    })
}

fn absolute(path: &str) -> String {
    match std::path::absolute(path) {
        Ok(path) if !path.as_os_str().is_empty() => path.to_string_lossy().into_owned(),
        _ => path.to_string(),
    }
}

/// The pid in the file, if it is a running `crm_mon`.
fn running(pid_file: &str) -> Option<u32> {
    let pid: u32 = common_fs::bounded::read_to_string(pid_file, common_fs::SETTINGS_MAX)
        .ok()?
        .trim()
        .parse()
        .ok()?;
    let line = std::fs::read(Path::new("/proc").join(pid.to_string()).join("cmdline")).ok()?;
    String::from_utf8_lossy(&line).contains("crm_mon").then_some(pid)
}
