//! Runs fence agents and devices on this machine.

pub mod power;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use cib_model::fence_obstacle::{self, Obstacle};
use crm_fencer::{AGENT_DIRS, BUILT_IN, Device, complaint, is_agent_name, lacks_sbd_disks};

use crate::child::{self, ChildOutput};
use crate::error::ToolError;
use crate::{exit, secrets};

pub type Options = Vec<(String, String)>;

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

fn installed_path(agent: &str) -> Option<PathBuf> {
    AGENT_DIRS.iter().map(|dir| Path::new(dir).join(agent)).find(|path| path.exists())
}

pub(crate) fn command(agent: &str) -> Result<Command, ToolError> {
    if !is_agent_name(agent) {
        return Err(ToolError::new(
            exit::USAGE,
            format!("'{agent}' is not a valid fence agent name"),
        ));
    }
    match installed_path(agent) {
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

/// Validates a device's parameters if its agent is built in and does so without looking at this host's disks.
pub(crate) fn validate(
    agent: &str,
    params: &[(String, String)],
    time_limit: Duration,
) -> Result<(), String> {
    // The cluster supplies the target, which is the BMC's address with `port_as_ip`.
    let (target, is_built_in) = match agent {
        "fence_systole_ipmi" | "fence_systole_redfish" => ("plug", true),
        "fence_ipmilan" | "fence_redfish" => ("plug", installed_path(agent).is_none()),
        "fence_systole_kdump" => ("nodename", true),
        "fence_kdump" => ("nodename", installed_path(agent).is_none()),
        _ => return Ok(()),
    };
    if !is_built_in {
        return Ok(());
    }

    let mut options = vec![(target.to_owned(), "node".to_owned())];
    options.extend(params.iter().filter(|(name, _)| !name.starts_with("pcmk_")).cloned());
    // The last occurrence wins.
    options.push(("action".to_owned(), "validate-all".to_owned()));
    options.push(("quiet".to_owned(), "0".to_owned()));

    let mut command = Command::new(program());
    let Ok(done) = child::run(command.arg(agent), &input(&options), Some(time_limit)) else {
        return Ok(());
    };
    match failure_reason(&done).split_once(": Failed: ") {
        Some((_, reason)) => Err(reason.to_owned()),
        None => Ok(()),
    }
}

/// Runs the agent with options on its standard input, as the fencer does.
pub fn call(agent: &str, options: &Options) -> Result<ChildOutput, ToolError> {
    child::run(&mut command(agent)?, &input(options), None)
        .map_err(|error| ToolError::new(exit::ERROR, format!("the fence agent {agent}: {error}")))
}

fn input(options: &Options) -> String {
    let line =
        |(name, value): &(String, String)| format!("{name}={}\n", value.replace(['\n', '\r'], " "));
    options.iter().map(line).collect()
}

fn failure_reason(done: &ChildOutput) -> &str {
    complaint(&done.stderr).unwrap_or("the agent reported no reason")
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
    test(device, time_limit).map_err(|failure| failure.reason)
}

/// Why a device has failed its test.
pub struct TestFailure {
    pub reason: String,
    pub obstacle: Option<Obstacle>,
}

impl From<String> for TestFailure {
    fn from(reason: String) -> TestFailure {
        TestFailure { reason, obstacle: None }
    }
}

/// Like [`answers`], with the kind of the failure.
///
/// # Errors
/// If the device does not respond within the timeout.
pub fn test(device: &Device, time_limit: Duration) -> Result<(), TestFailure> {
    let options = device.options("monitor", None, None);
    let options = secrets::fill_in(&device.id, options).map_err(|error| error.text)?;
    let mut command = command(agent_for(device, &options)).map_err(|error| error.text)?;
    command.env(fence_obstacle::VARIABLE, "1");

    let done = child::run(&mut command, &input(&options), Some(time_limit));
    match done.map_err(|error| error.to_string())? {
        done if done.succeeded() => Ok(()),
        ChildOutput { status: None, .. } => {
            Err(format!("timed out after {} s", time_limit.as_secs()).into())
        }
        done => Err(TestFailure {
            reason: failure_reason(&done).to_owned(),
            obstacle: Obstacle::in_output(&done.stdout),
        }),
    }
}

/// The output of a device.
pub fn action_output(device: &Device, action: &str) -> Result<String, ToolError> {
    let options = secrets::fill_in(&device.id, device.options(action, None, None))?;
    let done = call(agent_for(device, &options), &options)?;
    if done.succeeded() {
        return Ok(done.stdout);
    }
    let why = failure_reason(&done);
    Err(ToolError::new(
        exit::ERROR,
        format!("the device {} failed to execute '{action}': {why}", device.id),
    ))
}
