//! Runs fence agents and devices on this machine.

use std::fs::File;
use std::io::{Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::{Duration, Instant};

use crm_fencer::{AGENT_DIRS, BUILT_IN, Device, complaint, is_agent_name, lacks_sbd_disks};
use nix::sys::memfd::{MFdFlags, memfd_create};

use crate::error::ToolError;
use crate::{exit, secrets};

pub type Options = Vec<(String, String)>;

/// Maximum bytes of agent stderr to read.
const TEXT_MAX: u64 = 1 << 16;

/// The binary that contains the built-in agents. The web server also uses this crate, and is installed next
/// to it.
pub(crate) fn program() -> PathBuf {
    let own = std::env::current_exe().unwrap_or_default();
    let name = own.file_name().unwrap_or_default().to_string_lossy();
    match name.starts_with("systole-web") {
        true => own.with_file_name("systole"),
        false => "/proc/self/exe".into(),
    }
}

/// The agents that can be run here.
pub fn installed() -> Vec<String> {
    let mut names: Vec<String> = BUILT_IN.map(str::to_string).to_vec();
    for entry in AGENT_DIRS.iter().filter_map(|dir| std::fs::read_dir(dir).ok()).flatten().flatten()
    {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with("fence_") {
            names.push(name);
        }
    }
    names.sort();
    names.dedup();
    names
}

pub fn command(agent: &str) -> Result<Command, ToolError> {
    if !is_agent_name(agent) {
        return Err(ToolError::new(
            exit::USAGE,
            format!("'{agent}' is not a valid fence agent name"),
        ));
    }
    let found = AGENT_DIRS.iter().map(|dir| Path::new(dir).join(agent)).find(|path| path.exists());
    match found {
        Some(path) => Ok(Command::new(path)),
        None if BUILT_IN.contains(&agent) => {
            let mut command = Command::new(program());
            command.arg(agent);
            Ok(command)
        }
        None => Err(ToolError::new(
            exit::NOSUCH,
            format!("the fence agent {agent} is not installed on this node"),
        )),
    }
}

/// Runs the agent with options on its standard input, as the fencer does.
pub fn call(agent: &str, options: &Options) -> Result<Output, ToolError> {
    let failed =
        |e: std::io::Error| ToolError::new(exit::ERROR, format!("the fence agent {agent}: {e}"));
    let mut command = command(agent)?;
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    start(&mut command, options).and_then(Child::wait_with_output).map_err(failed)
}

fn start(command: &mut Command, options: &Options) -> std::io::Result<Child> {
    let mut child = command.stdin(Stdio::piped()).spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        for (name, value) in options {
            // An agent that does not read its input closes the pipe, which is legitimate.
            let _ = writeln!(stdin, "{name}={}", value.replace(['\n', '\r'], " "));
        }
    }
    Ok(child)
}

/// The agent used to query a device. The built-in SBD agent finds the node's disks by itself.
fn agent_for<'a>(device: &'a Device, options: &Options) -> &'a str {
    if lacks_sbd_disks(&device.agent, options) { "fence_systole_sbd" } else { &device.agent }
}

/// Checks that a device responds within the timeout.
///
/// # Errors
/// The reason for the failure.
pub fn answers(device: &Device, time_limit: Duration) -> Result<(), String> {
    let options = device.options("monitor", None, None);
    let options = secrets::fill_in(&device.id, options).map_err(|error| error.text)?;
    let mut command = command(agent_for(device, &options)).map_err(|error| error.text)?;
    let (status, stderr_output) = run_with_timeout(&mut command, &options, time_limit)?;
    match status.success() {
        true => Ok(()),
        false => {
            Err(complaint(&stderr_output).unwrap_or("the agent reported no reason").to_owned())
        }
    }
}

/// Runs an agent with a timeout. Returns its exit status and stderr.
///
/// # Errors
/// If the agent cannot be executed or times out.
pub(crate) fn run_with_timeout(
    agent: &mut Command,
    options: &Options,
    time_limit: Duration,
) -> Result<(ExitStatus, String), String> {
    // Use a memfd: processes that outlive the agent could keep a pipe open indefinitely.
    let stderr_output =
        memfd_create("complaints", MFdFlags::MFD_CLOEXEC).map_err(|e| e.to_string())?;
    let mut stderr_output = File::from(stderr_output);
    agent.stderr(stderr_output.try_clone().map_err(|e| e.to_string())?).stdout(Stdio::null());
    let mut child = start(agent, options).map_err(|e| e.to_string())?;
    let begun = Instant::now();
    let status = loop {
        match child.try_wait().map_err(|e| e.to_string())? {
            Some(status) => break status,
            None if begun.elapsed() < time_limit => std::thread::sleep(Duration::from_millis(20)),
            None => {
                // The agent may have just exited.
                let _ = child.kill().and_then(|()| child.wait());
                return Err(format!("timed out after {} s", time_limit.as_secs()));
            }
        }
    };
    let mut text = Vec::new();
    let read =
        stderr_output.rewind().and_then(|()| stderr_output.take(TEXT_MAX).read_to_end(&mut text));
    read.map_err(|e| e.to_string())?;
    Ok((status, String::from_utf8_lossy(&text).into_owned()))
}

/// The output of a device.
pub fn action_output(device: &Device, action: &str) -> Result<String, ToolError> {
    let options = secrets::fill_in(&device.id, device.options(action, None, None))?;
    let done = call(agent_for(device, &options), &options)?;
    if done.status.success() {
        return Ok(String::from_utf8_lossy(&done.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&done.stderr).into_owned();
    let why = complaint(&stderr).unwrap_or("the agent reported no reason");
    Err(ToolError::new(
        exit::ERROR,
        format!("the device {} failed to execute '{action}': {why}", device.id),
    ))
}
