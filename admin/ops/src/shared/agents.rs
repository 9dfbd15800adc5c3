//! Locally installed agents and their metadata.

use admin_base::agents::{self, Agent};
use admin_base::rules::{Agents, Installed};
use anyhow::{Context, anyhow, bail};
pub use cib_model::{AgentAction as Action, AgentMetadata, AgentParameter as Parameter};

/// Names of the installed agents of a class or provider; by default, all except systemd and init services.
///
/// # Errors
/// If the class does not exist or has no agents.
pub fn names(spec: Option<&str>) -> anyhow::Result<Vec<String>> {
    let found = match spec {
        None => agents::all(),
        Some(spec) => agents::of(spec).with_context(|| {
            format!(
                "'{spec}' is not an agent class; valid classes are ocf (or ocf:PROVIDER), stonith, \
                 systemd, lsb and service"
            )
        })?,
    };
    if let (Some(spec), true) = (spec, found.is_empty()) {
        let providers = agents::providers().join(", ");
        bail!("no agent of '{spec}' is installed on this node; the OCF providers are {providers}");
    }
    Ok(found.iter().map(ToString::to_string).collect())
}

/// Parses an agent name: CLASS:PROVIDER:NAME, CLASS:NAME, or the bare name of an OCF agent of provider
/// `heartbeat`.
///
/// # Errors
/// If the name has none of these forms.
pub fn named(word: &str) -> anyhow::Result<Agent> {
    // Older versions of crm_mon print two colons, and guides copy that.
    let word = &word.replacen("ocf::", "ocf:", 1);
    let parts: Vec<&str> = word.split(':').collect();
    let (class, provider, name) = match parts[..] {
        [name] => ("ocf", Some("heartbeat"), name),
        ["ocf", provider, name] => ("ocf", Some(provider), name),
        [class @ ("systemd" | "stonith" | "lsb" | "service"), name] => (class, None, name),
        _ => bail!(
            "'{word}' is not a valid agent name; use ocf:PROVIDER:NAME, systemd:UNIT, stonith:NAME \
             or lsb:NAME"
        ),
    };
    Ok(Agent {
        class: class.to_owned(),
        provider: provider.map(str::to_owned),
        name: name.to_owned(),
    })
}

/// Looks up an installed agent by name.
///
/// # Errors
/// If the name is invalid or the agent is not installed; the error suggests a similar name.
pub fn installed(word: &str) -> anyhow::Result<Agent> {
    let agent = named(word)?;
    if agent.is_installed() {
        return Ok(agent);
    }
    let remedy = agent.remedy(Installed.similar(&agent)).text;
    bail!("the agent {agent} is not installed on this node; {remedy}")
}

/// Queries an agent's metadata.
///
/// # Errors
/// If the metadata is missing or unreadable.
pub fn describe(agent: &Agent) -> anyhow::Result<AgentMetadata> {
    described(agent, &agent.any_metadata().map_err(|reason| anyhow!(reason))?)
}

/// Parses an agent's metadata, and gives it the agent's qualified name.
///
/// # Errors
/// If `text` is not valid XML.
pub fn described(agent: &Agent, text: &str) -> anyhow::Result<AgentMetadata> {
    let parsed = AgentMetadata::parse(text)
        .with_context(|| format!("cannot parse the metadata of {agent}"))?;
    Ok(AgentMetadata { agent: agent.to_string(), ..parsed })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_metadata_is_an_error() {
        for text in ["", "<resource-agent", "<resource-agent>", "no XML"] {
            let result = described(&named("ocf:t:x").unwrap(), text);
            assert!(result.is_err(), "{text}");
        }
    }
}
