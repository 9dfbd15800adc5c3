//! `stonith_admin`: manual fencing, devices, and the fencing history.

use admin_base::dates::Date;
use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::live::{request_component, request_standalone};
use crm_api::alone::Command;
use crm_api::{Request, Response};
use crm_fencer::{Record, State};
use crm_ipc::FENCER;

use crate::args::{Opt, ParsedArgs, flag, value};
use crate::devices;
use crate::output::{Element, Out};
use crate::show::{Fencing, time_text};

pub(crate) const OPTIONS: &[Opt] = &[
    value("reboot", 'B', "Reboot a node"),
    value("fence", 'F', "Power off a node"),
    value("unfence", 'U', "Power on a node"),
    value("confirm", 'C', "Confirm that a node is down"),
    value(
        "history",
        'H',
        "Show a node's last fencing action (* for all nodes); with --verbose, its full history",
    ),
    value("last", 'h', "Show when a node was last fenced, with --quiet in seconds since 1970"),
    flag("cleanup", 'c', "With --history: delete the history"),
    flag("broadcast", 'b', "With --history: query all nodes")
        .implied("every node has the full history"),
    flag("list-registered", 'L', "List all devices"),
    value("list", 'l', "List the devices that can fence a node"),
    flag("list-installed", 'I', "List the installed agents"),
    value("list-targets", 's', "List the nodes that a device can fence"),
    value("query", 'Q', "Check whether a device responds"),
    flag("metadata", 'M', "Show the metadata of --agent"),
    flag("validate", 'K', "Validate the --option parameters with --agent"),
    value("agent", 'a', "A fence agent, such as fence_ipmilan"),
    value("option", 'o', "A parameter NAME=VALUE"),
    value("env-option", 'e', "Set parameter NAME from the environment variable OCF_RESKEY_NAME"),
    value(
        "device",
        'v',
        "Device to add to a level; with --validate: the device whose secrets are used",
    ),
    value("timeout", 't', "Timeout for one agent execution"),
    value("tolerance", ' ', "Do nothing if the same action succeeded within this time"),
    value("tag", 'T', "A name for the operation in logs and in the history"),
    value(
        "delay",
        'y',
        "Seconds to wait in addition to the devices' delays, -1 for no delay at all",
    ),
    value("register", 'R', "Register a device with a standalone fencer"),
    value("deregister", 'D', "Remove a device from a standalone fencer"),
    value("register-level", 'r', "Add --device to a node's topology level in a standalone fencer"),
    value("deregister-level", 'd', "Remove a node's topology level from a standalone fencer"),
    value("index", 'i', "Topology level number"),
    flag("as-node-id", 'n', "With --last: interpret the argument as a node id"),
];

const COMMANDS: [&str; 17] = [
    "reboot",
    "fence",
    "unfence",
    "confirm",
    "history",
    "last",
    "list-registered",
    "list",
    "list-installed",
    "list-targets",
    "query",
    "metadata",
    "validate",
    "register",
    "deregister",
    "register-level",
    "deregister-level",
];

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> i32 {
    let done = perform(given, out).map(|()| exit::OK);
    out.status(done)
}

fn perform(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    let Some(command) = given.last_of(&COMMANDS) else {
        return Err(ToolError::new(exit::USAGE, "No command specified"));
    };
    let target = given.get(command).unwrap_or_default().to_string();
    match command {
        "reboot" => fence(given, target, "reboot"),
        "fence" => fence(given, target, "off"),
        "unfence" => fence(given, target, "on"),
        "confirm" => {
            ask(&Request::ConfirmFenced { target: target.clone() })?;
            out.line(&format!("Confirmed that node {target} is down"));
            Ok(())
        }
        "history" | "last" => {
            let target = if given.has("as-node-id") { name_of(target)? } else { target };
            if command == "last" { last(&target, out) } else { history(given, &target, out) }
        }
        "list-installed" => devices::list_installed(out),
        "list-targets" => devices::list_targets(&target, out),
        "query" => query(given, target, out),
        "metadata" => devices::metadata(given, out),
        "validate" => devices::validate(given, out),
        "register" | "deregister" | "register-level" | "deregister-level" => {
            change(registration(given, command, target)?)
        }
        _ => registered((command == "list").then_some(target), out),
    }
}

fn registration(given: &ParsedArgs, command: &str, name: String) -> Result<Command, ToolError> {
    let usage = |text: &str| ToolError::new(exit::USAGE, text);
    let index = || {
        let index = given.get("index").and_then(|text| text.trim().parse().ok());
        index.ok_or_else(|| usage("--index is required: specify the level number"))
    };
    Ok(match command {
        "register" => Command::AddDevice {
            id: name,
            agent: given.get("agent").ok_or_else(|| usage("--agent is required"))?.to_owned(),
            params: devices::parameters(given)?,
        },
        "deregister" => Command::RemoveDevice { id: name },
        "register-level" => {
            let devices: Vec<String> = given.all("device").into_iter().map(str::to_owned).collect();
            if devices.is_empty() {
                return Err(usage("--device is required: specify a device for the level"));
            }
            Command::AddLevel { target: name, index: index()?, devices }
        }
        _ => Command::RemoveLevel { target: name, index: index()? },
    })
}

/// Changes the devices or levels of a stand-alone fencer.
fn change(command: Command) -> Result<(), ToolError> {
    let text = "devices and levels are read from the CIB: configure them there, for example with 'pcs \
        stonith', 'crm configure' or 'systole stonith'";
    let done = request_standalone(FENCER, &Request::Alone(command));
    done.unwrap_or_else(|| Err(ToolError::new(exit::ERROR, text))).map(|_| ())
}

fn query(given: &ParsedArgs, id: String, out: &mut Out) -> Result<(), ToolError> {
    let ask = Command::AskDevice { id: id.clone(), timeout_ms: timeout_ms(given) };
    match request_standalone(FENCER, &Request::Alone(ask)) {
        Some(response) => {
            response?;
            out.line(&format!("Device {id} is responding"));
            Ok(())
        }
        None => devices::query(&id, out),
    }
}

fn timeout_ms(given: &ParsedArgs) -> u64 {
    let timeout = given.get("timeout").map(|t| cib_model::parse_interval_ms(Some(t)));
    u64::from(timeout.unwrap_or(120_000))
}

/// Sends a request to the fencer.
fn ask(request: &Request) -> Result<Response, ToolError> {
    request_component(FENCER, request)
}

fn fence(given: &ParsedArgs, target: String, action: &str) -> Result<(), ToolError> {
    if let Some(tolerance) = given.get("tolerance") {
        let within_s = u64::from(cib_model::parse_interval_ms(Some(tolerance))) / 1000;
        if was_fenced(&target, action, within_s)? {
            return Ok(());
        }
    }
    ask(&Request::Fence {
        target,
        action: action.to_owned(),
        timeout_ms: timeout_ms(given),
        delay_ms: delay_ms(given)?,
        tag: given.get("tag").map(str::to_owned),
    })?;
    Ok(())
}

/// `None` for no delay at all.
fn delay_ms(given: &ParsedArgs) -> Result<Option<u64>, ToolError> {
    let Some(text) = given.get("delay") else { return Ok(Some(0)) };
    match text.trim().parse::<i64>() {
        Ok(-1) => Ok(None),
        Ok(seconds @ 0..) => Ok(Some(seconds.unsigned_abs().saturating_mul(1000))),
        _ => {
            let text = format!("invalid --delay={text}: expected a number of seconds or -1");
            Err(ToolError::new(exit::USAGE, text))
        }
    }
}

/// Whether such a fence completed within the last `within_s` seconds.
fn was_fenced(target: &str, action: &str, within_s: u64) -> Result<bool, ToolError> {
    let all = records(Some(target))?;
    let since = u64::try_from(Date::now().epoch()).unwrap_or(0);
    let since = since.saturating_sub(within_s);
    Ok(all
        .iter()
        .any(|(r, at)| r.action.name() == action && r.state == State::Done && *at >= since))
}

/// The name of the node with this id.
fn name_of(id: String) -> Result<String, ToolError> {
    let Response::Info(info) = ask(&Request::Info)? else {
        return Err(ToolError::unexpected_response());
    };
    let node = info.nodes.iter().find(|(node, ..)| node.0.to_string() == id);
    let unknown = || ToolError::new(exit::NOSUCH, format!("no node has the id {id}"));
    node.map(|(_, name, _)| name.clone()).ok_or_else(unknown)
}

fn registered(target: Option<String>, out: &mut Out) -> Result<(), ToolError> {
    let Response::Devices(list) = ask(&Request::FencingDevices { target })? else {
        return Err(ToolError::unexpected_response());
    };
    devices::print_devices("registered fence devices", &list, out);
    Ok(())
}

/// The history of a node, or of all, with the latest entry last.
fn records(target: Option<&str>) -> Result<Vec<(Record, u64)>, ToolError> {
    let Response::Fencing(mut all) = ask(&Request::FencingHistory)? else {
        return Err(ToolError::unexpected_response());
    };
    all.retain(|(record, _)| target.is_none_or(|name| record.target.eq_ignore_ascii_case(name)));
    Ok(all)
}

/// The node that an argument names; `None` for all.
fn named(target: &str) -> Option<&str> {
    Some(target).filter(|target| !matches!(*target, "" | "*"))
}

fn history(given: &ParsedArgs, target: &str, out: &mut Out) -> Result<(), ToolError> {
    if given.has("cleanup") {
        if !out.quiet {
            out.line(&format!("cleaning up fencing-history for node {target}"));
        }
        let target = named(target).map(str::to_owned);
        return ask(&Request::ClearFencingHistory { target }).map(drop);
    }
    let mut all = records(named(target))?;
    let full = out.verbose > 0 && !out.quiet;
    if !full {
        all =
            all.into_iter().rfind(|(record, _)| record.state == State::Done).into_iter().collect();
    }
    Fencing::new(all, full).print_all(out);
    Ok(())
}

fn last(target: &str, out: &mut Out) -> Result<(), ToolError> {
    let last = records(named(target))?.into_iter().rfind(|(r, _)| r.state == State::Done);
    let when = last.map(|(_, at)| i64::try_from(at).unwrap_or(0));
    out.line(&match when {
        _ if out.quiet => when.unwrap_or(0).to_string(),
        Some(when) => format!("Node {target} last fenced at: {}", time_text(when)),
        None => format!("Node {target} has never been fenced"),
    });
    if let Some(when) = when {
        let element = Element::new("last-fenced").attr("target", target);
        out.xml(element.attr("when", Date::local(when).text(true)));
    }
    Ok(())
}
