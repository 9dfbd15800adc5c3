//! Locally installed agents and their metadata.

use admin_base::agents::{self, Agent};
use admin_base::checks::{Agents, Installed};
use anyhow::{Context, anyhow, bail};
use cib_xml::{Doc, Kind, Node};
use serde::Serialize;

/// An agent's metadata.
#[derive(Clone, Debug, Serialize)]
pub struct AgentMetadata {
    /// Fully qualified name.
    pub agent: String,
    pub version: Option<String>,
    /// Short description.
    pub summary: String,
    /// Long description.
    pub description: String,
    pub parameters: Vec<Parameter>,
    pub actions: Vec<Action>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Parameter {
    pub name: String,
    pub required: bool,
    /// Value type, as declared by the agent.
    pub r#type: String,
    pub default: Option<String>,
    /// The accepted values, if the agent restricts them.
    pub values: Vec<String>,
    /// Short description.
    pub summary: String,
    /// Long description.
    pub description: String,
}

/// A supported operation, with the agent's recommended options.
#[derive(Clone, Debug, Serialize)]
pub struct Action {
    pub name: String,
    pub timeout: Option<String>,
    pub interval: Option<String>,
    /// The resource role that the operation applies to.
    pub role: Option<String>,
}

impl Parameter {
    /// Summary of type, default and similar properties.
    pub fn notes(&self) -> String {
        let mut notes = vec![self.r#type.clone()];
        notes.extend(self.required.then(|| "required".to_owned()));
        let default = self.default.iter().filter(|text| !text.is_empty());
        notes.extend(default.map(|text| format!("default {text}")));
        let values = &self.values;
        notes.extend((!values.is_empty()).then(|| format!("one of {}", values.join(", "))));
        notes.join("; ")
    }

    /// The parameter's description.
    pub fn about(&self) -> &str {
        if self.description.is_empty() { &self.summary } else { &self.description }
    }
}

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
    let remedy = match Installed.similar(&agent) {
        Some(other) => format!("did you mean {other}?"),
        None => "see 'systole resource agents'".to_owned(),
    };
    bail!("the agent {agent} is not installed on this node; {remedy}")
}

/// Queries an agent's metadata.
///
/// # Errors
/// If the metadata is missing or unreadable.
pub fn describe(agent: &Agent) -> anyhow::Result<AgentMetadata> {
    described(agent, &agent.any_metadata().map_err(|reason| anyhow!(reason))?)
}

/// Parses an agent's metadata.
///
/// # Errors
/// If `text` is not valid XML.
pub fn described(agent: &Agent, text: &str) -> anyhow::Result<AgentMetadata> {
    let root = text.find("<resource-agent").unwrap_or(0);
    let doc = Doc::parse(&text[root..])
        .with_context(|| format!("cannot parse the metadata of {agent}"))?;
    let root = doc.root();
    let owned = |node: Node<'_>, name: &str| node.attr(name).map(str::to_owned);
    let all = |list: &str, name: &'static str| {
        root.child(list).into_iter().flat_map(move |list| list.children_named(name))
    };
    let parameter = |node: Node<'_>| {
        let content = node.child("content");
        let values = content.into_iter().flat_map(|c| c.children_named("option"));
        Some(Parameter {
            name: owned(node, "name")?,
            required: matches!(node.attr("required"), Some("1" | "true" | "yes")),
            r#type: content.and_then(|c| owned(c, "type")).unwrap_or_else(|| "string".into()),
            default: content.and_then(|c| owned(c, "default")),
            values: values.filter_map(|option| owned(option, "value")).collect(),
            summary: words_of(node, "shortdesc").join(" "),
            description: words_of(node, "longdesc").join(" "),
        })
    };
    let action = |node: Node<'_>| {
        Some(Action {
            name: owned(node, "name")?,
            timeout: owned(node, "timeout"),
            interval: owned(node, "interval"),
            role: owned(node, "role"),
        })
    };
    Ok(AgentMetadata {
        agent: agent.to_string(),
        version: owned(root, "version"),
        // Fence agents put the summary in an attribute.
        summary: match root.attr("shortdesc") {
            Some(text) => text.to_owned(),
            None => words_of(root, "shortdesc").join(" "),
        },
        description: words_of(root, "longdesc").join(" "),
        parameters: all("parameters", "parameter").filter_map(parameter).collect(),
        actions: all("actions", "action").filter_map(action).collect(),
    })
}

/// Splits a child's text into words, since agents wrap and indent it arbitrarily.
fn words_of(node: Node<'_>, child: &str) -> Vec<String> {
    let parts = node.child(child).into_iter().flat_map(|child| child.all_children());
    let texts = parts.filter(|part| part.kind() == Kind::Text).map(|part| part.text());
    texts.flat_map(str::split_whitespace).map(str::to_owned).collect()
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
