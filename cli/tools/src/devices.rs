//! The commands of `stonith_admin` that run fence agents on this machine.

use admin_base::devices::{Options, action_output, call, installed};
use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::secrets;
use cib_model::FenceAgent;
use crm_fencer::{Configuration, Device, HostCheck};

use crate::args::ParsedArgs;
use crate::output::{Element, Out};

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

fn agent_option(given: &ParsedArgs) -> Result<&str, ToolError> {
    given.get("agent").ok_or_else(|| ToolError::new(exit::USAGE, "--agent is required"))
}

/// Prints the metadata of the agent that `--agent` names.
pub(crate) fn metadata(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    let agent = agent_option(given)?;
    let output = call(agent, &vec![("action".into(), "metadata".into())])?;
    if !output.succeeded() || output.stdout.trim().is_empty() {
        return Err(ToolError::new(exit::ERROR, format!("{agent} has no usable metadata")));
    }
    out.print(&output.stdout);
    out.xml(Element::new("metadata").raw(output.stdout));
    Ok(())
}

/// The parameters in `--option` and `--env-option`.
pub(crate) fn parameters(given: &ParsedArgs) -> Result<Options, ToolError> {
    let mut options = Options::new();
    for text in given.all("option") {
        let invalid = || {
            ToolError::new(exit::INVALID_PARAM, format!("'{text}' is not of the form NAME=VALUE"))
        };
        let (name, value) =
            text.split_once('=').filter(|(n, _)| !n.is_empty()).ok_or_else(invalid)?;
        options.push((name.into(), value.into()));
    }

    for name in given.all("env-option") {
        let invalid =
            |_| ToolError::new(exit::INVALID_PARAM, format!("OCF_RESKEY_{name} is not set"));
        let value = std::env::var(format!("OCF_RESKEY_{name}")).map_err(invalid)?;
        options.push((name.into(), value));
    }
    Ok(options)
}

/// Lets an agent validate the given parameters, with the secrets of `--device` filled in.
pub(crate) fn validate(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    let agent = agent_option(given)?;
    let mut options = vec![("action".to_string(), "validate-all".to_string())];
    // These are for the fencer, which never passes them to an agent.
    options.extend(parameters(given)?.into_iter().filter(|(name, _)| !name.starts_with("pcmk_")));
    let device = given.get("device").unwrap_or_default();
    let output = call(agent, &secrets::fill_in(device, options)?)?;

    let valid = output.succeeded();
    if !out.quiet {
        let word = if valid { "succeeded" } else { "failed" };
        out.line(&format!("Validation of {agent} {word}"));
        out.print(&output.stdout);
        out.print(&output.stderr);
    }

    let command =
        Element::command(output.code().unwrap_or(exit::ERROR), &output.stdout, &output.stderr);
    out.xml(Element::new("validate").attr("agent", agent).attr("valid", valid).child(command));
    if valid { Ok(()) } else { Err(ToolError::silent(exit::ERROR)) }
}

/// The device as the CIB describes it.
fn configured_device(id: &str) -> Result<Device, ToolError> {
    let doc = admin_base::connect::connect().and_then(|mut cib| cib.read())?;
    let now = admin_base::dates::Date::now().time();
    let fencing = cib_model::fencing_on(doc.root(), now, admin_base::live::local_name().as_deref());
    let mut devices = Configuration::from(fencing).devices;
    devices
        .remove(id)
        .ok_or_else(|| ToolError::new(exit::NOSUCH, format!("fence device '{id}' does not exist")))
}

/// Checks that a device responds, by running its `monitor` action.
pub(crate) fn query(id: &str, out: &mut Out) -> Result<(), ToolError> {
    let device = configured_device(id)?;
    action_output(&device, "monitor")?;
    out.line(&format!("Device {id} is responding"));
    Ok(())
}

/// Prints the hosts that a device can fence, from its configuration or its `list` action.
pub(crate) fn list_targets(id: &str, out: &mut Out) -> Result<(), ToolError> {
    let device = configured_device(id)?;
    let metadata = call(&device.agent, &vec![("action".into(), "metadata".into())])?;
    let agent = FenceAgent::from_metadata(&metadata.stdout);

    let names = match device.host_check(agent.as_ref()) {
        HostCheck::StaticList => device.hosts(),
        HostCheck::DynamicList => {
            let names = action_output(&device, "list")?;
            // Each line has a host name, optionally followed by an alias or a status.
            let first_field = |line: &str| line.split([',', ' ', '\t']).next().map(str::to_string);
            names.lines().filter_map(first_field).filter(|name| !name.is_empty()).collect()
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
