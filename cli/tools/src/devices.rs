//! Runs fence agents and devices on this machine.

use std::fs::File;
use std::io::{Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::{Duration, Instant};

use cib_model::FenceAgent;
use crm_fencer::{
    AGENT_DIRS, BUILT_IN, Configuration, Device, HostCheck, complaint, is_agent_name,
    lacks_sbd_disks,
};
use nix::sys::memfd::{MFdFlags, memfd_create};

use crate::args::ParsedArgs;
use crate::error::ToolError;
use crate::exit;
use crate::output::{Element, Out};
use crate::secrets;

type Options = Vec<(String, String)>;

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
pub(crate) fn installed() -> Vec<String> {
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

pub(crate) fn list_installed(out: &mut Out) -> Result<(), ToolError> {
    print_devices("installed fence devices", &installed(), out);
    Ok(())
}

/// Prints devices or agents; `title` names the list in XML.
pub(crate) fn print_devices(title: &str, names: &[String], out: &mut Out) {
    let mut xml = Element::new("list").attr("name", title).attr("count", names.len());
    for name in names {
        out.line(name);
        xml.push(Element::new("item").attr("name", "device").text(name));
    }
    if !out.quiet {
        let plural = if names.len() == 1 { "" } else { "s" };
        out.line(&format!("{} fence device{plural} found", names.len()));
    }
    out.xml(xml);
}

pub(crate) fn command(agent: &str) -> Result<Command, ToolError> {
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
fn call(agent: &str, options: &Options) -> Result<Output, ToolError> {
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

fn named(given: &ParsedArgs) -> Result<&str, ToolError> {
    given.get("agent").ok_or_else(|| ToolError::new(exit::USAGE, "--agent is required"))
}

pub(crate) fn metadata(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    let agent = named(given)?;
    let done = call(agent, &vec![("action".into(), "metadata".into())])?;
    let text = String::from_utf8_lossy(&done.stdout).into_owned();
    if !done.status.success() || text.trim().is_empty() {
        return Err(ToolError::new(exit::ERROR, format!("{agent} has no usable metadata")));
    }
    out.print(&text);
    out.xml(Element::new("metadata").raw(text));
    Ok(())
}

/// The parameters in `--option` and `--env-option`.
pub(crate) fn parameters(given: &ParsedArgs) -> Result<Options, ToolError> {
    let mut options = Options::new();
    for text in given.all("option") {
        let bad = || {
            ToolError::new(exit::INVALID_PARAM, format!("'{text}' is not of the form NAME=VALUE"))
        };
        let (name, value) = text.split_once('=').filter(|(n, _)| !n.is_empty()).ok_or_else(bad)?;
        options.push((name.into(), value.into()));
    }
    for name in given.all("env-option") {
        let bad = |_| ToolError::new(exit::INVALID_PARAM, format!("OCF_RESKEY_{name} is not set"));
        let value = std::env::var(format!("OCF_RESKEY_{name}")).map_err(bad)?;
        options.push((name.into(), value));
    }
    Ok(options)
}

pub(crate) fn validate(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    let agent = named(given)?;
    let mut options = vec![("action".to_string(), "validate-all".to_string())];
    options.extend(parameters(given)?);
    let device = given.get("device").unwrap_or_default();
    let done = call(agent, &secrets::fill_in(device, options)?)?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (stdout, stderr) = (text(&done.stdout), text(&done.stderr));
    let valid = done.status.success();
    if !out.quiet {
        let word = if valid { "succeeded" } else { "failed" };
        out.line(&format!("Validation of {agent} {word}"));
        out.print(&stdout);
        out.print(&stderr);
    }
    let mut xml = Element::new("validate").attr("agent", agent).attr("valid", valid);
    let mut command = Element::new("command").attr("code", done.status.code().unwrap_or(1));
    for (source, text) in [("stdout", stdout), ("stderr", stderr)] {
        if !text.is_empty() {
            command.push(Element::new("output").attr("source", source).raw(text));
        }
    }
    xml.push(command);
    out.xml(xml);
    if valid { Ok(()) } else { Err(ToolError::silent(exit::ERROR)) }
}

/// The device as the CIB describes it.
fn device(id: &str) -> Result<Device, ToolError> {
    let doc = crate::connect::connect().and_then(|mut cib| cib.read())?;
    let now = crate::dates::Date::now().time();
    let fencing = cib_model::fencing_on(doc.root(), now, crate::live::local_name().as_deref());
    let mut devices = Configuration::from(fencing).devices;
    devices
        .remove(id)
        .ok_or_else(|| ToolError::new(exit::NOSUCH, format!("fence device '{id}' does not exist")))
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
fn action_output(device: &Device, action: &str) -> Result<String, ToolError> {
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

pub(crate) fn query(id: &str, out: &mut Out) -> Result<(), ToolError> {
    let device = device(id)?;
    action_output(&device, "monitor")?;
    out.line(&format!("Device {id} is responding"));
    Ok(())
}

pub(crate) fn list_targets(id: &str, out: &mut Out) -> Result<(), ToolError> {
    let device = device(id)?;
    let metadata = call(&device.agent, &vec![("action".into(), "metadata".into())])?;
    let agent = FenceAgent::from_metadata(&String::from_utf8_lossy(&metadata.stdout));
    let names = match device.host_check(agent.as_ref()) {
        HostCheck::StaticList => device.hosts(),
        HostCheck::DynamicList => {
            let names = action_output(&device, "list")?;
            let first = |line: &str| line.split([',', ' ', '\t']).next().map(str::to_string);
            names.lines().filter_map(first).filter(|name| !name.is_empty()).collect()
        }
        HostCheck::Status => {
            let text = format!("device {id} can only be queried for one node at a time");
            return Err(ToolError::new(exit::ERROR, text));
        }
        HostCheck::None => {
            let text = format!("device {id} is used for every node (pcmk_host_check=none)");
            return Err(ToolError::new(exit::ERROR, text));
        }
    };
    let mut xml = Element::new("list").attr("name", "fence targets");
    for name in &names {
        out.line(name);
        xml.push(Element::new("item").text(name));
    }
    let plural = if names.len() == 1 { "" } else { "s" };
    out.line(&format!("{} fence target{plural} found", names.len()));
    out.xml(xml.attr("count", names.len()));
    Ok(())
}
