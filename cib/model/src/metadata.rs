//! The parser for the metadata of resource and fence agents.
//!
//! Sources: OCF Resource Agent API 1.1, "Metadata", and the fence-agents API (`FenceAgentAPI.md`). The
//! serialized fields are the JSON output of `systole resource describe`.

use cib_xml::{Doc, Kind, Node, ParseError};
use serde::Serialize;

use crate::text::is_true;

/// Parameters that the cluster itself passes to fence agents.
pub const SUPPLIED_FENCE_PARAMETERS: [&str; 4] = ["action", "port", "plug", "nodename"];

#[derive(Clone, Debug, Serialize)]
pub struct AgentMetadata {
    /// The agent's name.
    pub agent: String,
    /// The version of the agent itself.
    pub version: Option<String>,
    /// The version of the OCF API that it implements; empty if it declares none.
    #[serde(skip)]
    pub api_version: String,
    pub summary: String,
    pub description: String,
    pub parameters: Vec<AgentParameter>,
    pub actions: Vec<AgentAction>,
}

#[derive(Clone, Debug, Serialize)]
pub struct AgentParameter {
    pub name: String,
    pub required: bool,
    /// Value type, as declared by the agent.
    pub r#type: String,
    pub default: Option<String>,
    /// The accepted values, if the agent restricts them.
    pub values: Vec<String>,
    pub summary: String,
    pub description: String,
    /// The former name of this parameter.
    #[serde(skip)]
    pub obsoletes: Option<String>,
    #[serde(skip)]
    pub deprecated: bool,
    /// Whether the value is a secret.
    #[serde(skip)]
    pub private: bool,
    #[serde(skip)]
    pub unique: bool,
    #[serde(skip)]
    pub reloadable: bool,
}

/// A supported operation, with the agent's recommended options.
#[derive(Clone, Debug, Serialize)]
pub struct AgentAction {
    pub name: String,
    pub timeout: Option<String>,
    pub interval: Option<String>,
    /// The resource role that the operation applies to.
    pub role: Option<String>,
    #[serde(skip)]
    pub start_delay: Option<String>,
    /// The value of `OCF_CHECK_LEVEL`.
    #[serde(skip)]
    pub depth: Option<String>,
    /// Whether a fence action must run on its target.
    #[serde(skip)]
    pub on_target: bool,
    /// Whether the cluster must run this fence action before a node starts resources.
    #[serde(skip)]
    pub automatic: bool,
}

impl AgentMetadata {
    /// Parses the output of the action `meta-data`.
    ///
    /// # Errors
    /// If `text` is not valid XML.
    pub fn parse(text: &str) -> Result<AgentMetadata, ParseError> {
        // Skip the DOCTYPE, which the parser rejects and which is irrelevant here.
        let start = text.find("<resource-agent").unwrap_or(0);
        // Remote nodes of Pacemaker 2.1.5 to 2.1.7 send each line end as the two characters `\n`.
        let doc = Doc::parse(text[start..].trim_end_matches("\\n"))?;
        let root = doc.root();
        let all = |list: &str, name: &'static str| {
            root.child(list).into_iter().flat_map(move |list| list.children_named(name))
        };
        Ok(AgentMetadata {
            agent: owned(root, "name").unwrap_or_default(),
            version: owned(root, "version"),
            api_version: text_of(root, "version"),
            // Fence agents put the summary in an attribute.
            summary: owned(root, "shortdesc").unwrap_or_else(|| text_of(root, "shortdesc")),
            description: text_of(root, "longdesc"),
            parameters: all("parameters", "parameter").filter_map(AgentParameter::read).collect(),
            actions: all("actions", "action").filter_map(AgentAction::read).collect(),
        })
    }

    pub fn parameter(&self, name: &str) -> Option<&AgentParameter> {
        self.parameters.iter().find(|parameter| parameter.name == name)
    }
}

impl AgentParameter {
    fn read(node: Node<'_>) -> Option<AgentParameter> {
        let content = node.child("content");
        let values = content.into_iter().flat_map(|content| content.children_named("option"));
        Some(AgentParameter {
            name: owned(node, "name")?,
            required: is_true(node.attr("required")),
            r#type: content.and_then(|c| owned(c, "type")).unwrap_or_else(|| "string".into()),
            default: content.and_then(|content| owned(content, "default")),
            values: values.filter_map(|option| owned(option, "value")).collect(),
            summary: text_of(node, "shortdesc"),
            description: text_of(node, "longdesc"),
            obsoletes: owned(node, "obsoletes"),
            deprecated: is_true(node.attr("deprecated")),
            private: is_true(node.attr("private")),
            unique: is_true(node.attr("unique")),
            reloadable: is_true(node.attr("reloadable")),
        })
    }

    /// Whether the parameter is required and has no default.
    pub fn must_be_set(&self) -> bool {
        self.required && self.default.is_none()
    }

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

impl AgentAction {
    fn read(node: Node<'_>) -> Option<AgentAction> {
        Some(AgentAction {
            name: owned(node, "name")?,
            timeout: owned(node, "timeout"),
            interval: owned(node, "interval"),
            role: owned(node, "role"),
            start_delay: owned(node, "start-delay"),
            depth: owned(node, "depth"),
            on_target: is_true(node.attr("on_target")),
            // `required` is the old name of `automatic`.
            automatic: is_true(node.attr("automatic")) || is_true(node.attr("required")),
        })
    }
}

fn owned(node: Node<'_>, attribute: &str) -> Option<String> {
    node.attr(attribute).map(str::to_owned)
}

/// A child's text with normalized white space, since agents wrap and indent it arbitrarily.
fn text_of(node: Node<'_>, child: &str) -> String {
    let parts = node.child(child).into_iter().flat_map(Node::all_children);
    let texts = parts.filter(|part| part.kind() == Kind::Text).map(Node::text);
    texts.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ")
}
