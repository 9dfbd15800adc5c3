//! Lists agents, and prints their metadata.

use std::collections::BTreeSet;

use admin_base::agents::{self, Agent, ocf, providers};
use admin_base::error::ToolError;
use admin_base::exit;

use super::usage;
use crate::args::ParsedArgs;
use crate::output::{Element, Out};

/// Lists the installed agents.
pub(super) fn list(command: &str, given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    let spec = given.get(command).unwrap_or_default();
    let names = match command {
        "list-standards" => {
            ["lsb", "ocf", "service", "stonith", "systemd"].map(str::to_string).to_vec()
        }
        "list-ocf-providers" => providers(),
        "list-ocf-alternatives" => {
            let has = |provider: &String| ocf(provider).iter().any(|name| name == spec);
            providers().into_iter().filter(has).collect()
        }
        "list-agents" => {
            let none =
                || ToolError::new(exit::NOSUCH, format!("No agents found for standard '{spec}'"));
            let found = agents::of(spec).ok_or_else(none)?;
            let names: BTreeSet<String> = found.into_iter().map(|agent| agent.name).collect();
            names.into_iter().collect()
        }
        _ => return metadata(spec, out),
    };
    if names.is_empty() {
        return Err(ToolError::new(exit::NOSUCH, format!("Nothing is installed for '{spec}'")));
    }
    let mut xml = Element::new("list");
    for name in names {
        out.line(&name);
        xml.push(Element::new("item").text(name));
    }
    out.xml(xml);
    Ok(())
}

/// Prints the metadata of an agent.
fn metadata(spec: &str, out: &mut Out) -> Result<(), ToolError> {
    // An instance of a unit may have a colon in its name.
    let (class, rest) = spec.split_once(':').unwrap_or((spec, ""));
    let (provider, name) = match (class, rest.split_once(':')) {
        ("ocf", Some((provider, agent))) => (Some(provider.to_string()), agent),
        ("stonith" | "lsb", None) | ("systemd" | "service", _) if !rest.is_empty() => (None, rest),
        _ => return usage(&format!("'{spec}' is not a valid agent specification")),
    };
    let agent = Agent { class: class.to_string(), provider, name: name.to_string() };
    let failed =
        |text| ToolError::new(exit::NOSUCH, format!("Metadata query for {spec} failed: {text}"));
    let text = agent.any_metadata().map_err(failed)?;
    out.print(&text);
    out.xml(Element::new("resource-agent").raw(text));
    Ok(())
}
