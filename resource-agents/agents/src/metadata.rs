//! The agents' metadata.

use std::fmt::Write;

use cib_xml::{escaped_attribute, escaped_text};

/// Type of a parameter's value as the metadata names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Text,
    Integer,
    Boolean,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Text => "string",
            Self::Integer => "integer",
            Self::Boolean => "boolean",
        }
    }
}

/// One parameter.
pub struct Parameter {
    pub name: &'static str,
    pub kind: Kind,
    pub default: Option<&'static str>,
    pub required: bool,
    pub unique: bool,
    /// Changes take effect by the `reload-agent` action, without a restart.
    pub reloadable: bool,
    pub short: &'static str,
    pub long: &'static str,
}

impl Parameter {
    /// A parameter that is neither required nor unique nor reloadable.
    pub const fn new(
        name: &'static str,
        kind: Kind,
        default: Option<&'static str>,
        short: &'static str,
        long: &'static str,
    ) -> Self {
        Self { name, kind, default, required: false, unique: false, reloadable: false, short, long }
    }

    pub const fn required(mut self) -> Self {
        self.required = true;
        self
    }

    pub const fn unique(mut self) -> Self {
        self.unique = true;
        self
    }

    pub const fn reloadable(mut self) -> Self {
        self.reloadable = true;
        self
    }
}

/// A supported action with the suggested timeout and, for monitors, interval.
pub struct Action {
    pub name: &'static str,
    pub timeout_s: u32,
    pub interval_s: Option<u32>,
    pub role: Option<&'static str>,
}

impl Action {
    pub const fn new(name: &'static str, timeout_s: u32) -> Self {
        Self { name, timeout_s, interval_s: None, role: None }
    }

    pub const fn monitor(timeout_s: u32, interval_s: u32, role: Option<&'static str>) -> Self {
        Self { name: "monitor", timeout_s, interval_s: Some(interval_s), role }
    }
}

/// The description of an agent.
pub struct Metadata {
    pub name: &'static str,
    pub short: &'static str,
    pub long: &'static str,
    pub parameters: &'static [Parameter],
    pub actions: &'static [Action],
}

/// The document type of OCF 1.0, extended by the attributes that OCF 1.1 added, so that validators
/// that only know 1.0 accept the document.
const DOCUMENT_TYPE: &str = r#"<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd" [
<!ATTLIST action name CDATA #REQUIRED>
<!ATTLIST parameter reloadable (1|0) "0">
]>"#;

impl Metadata {
    /// Finds a parameter's description.
    pub fn parameter(&self, name: &str) -> Option<&Parameter> {
        self.parameters.iter().find(|parameter| parameter.name == name)
    }

    /// Whether the agent supports the action.
    pub fn supports(&self, action: &str) -> bool {
        self.actions.iter().any(|known| known.name == action)
    }

    /// The line that is printed if the agent is called without a valid action.
    pub fn usage(&self) -> String {
        let mut names: Vec<&str> = self.actions.iter().map(|action| action.name).collect();
        names.dedup();
        format!("usage: {} ({})", self.name, names.join("|"))
    }

    /// The document the `meta-data` action prints.
    pub fn to_xml(&self) -> String {
        let mut xml = format!(
            "<?xml version=\"1.0\"?>\n{DOCUMENT_TYPE}\n<resource-agent name=\"{}\" \
             version=\"{}\">\n<version>1.1</version>\n",
            self.name,
            env!("CARGO_PKG_VERSION")
        );
        let out = &mut xml;
        describe(out, self.long, self.short);
        put(out, "<parameters>");
        for parameter in self.parameters {
            put(
                out,
                &format!(
                    "<parameter name=\"{}\" required=\"{}\" unique=\"{}\" reloadable=\"{}\">",
                    parameter.name,
                    u8::from(parameter.required),
                    u8::from(parameter.unique),
                    u8::from(parameter.reloadable)
                ),
            );
            describe(out, parameter.long, parameter.short);
            let default = parameter
                .default
                .map(|text| format!(" default=\"{}\"", escaped_attribute(text)))
                .unwrap_or_default();
            put(out, &format!("<content type=\"{}\"{default}/>", parameter.kind.name()));
            put(out, "</parameter>");
        }
        put(out, "</parameters>\n<actions>");
        for action in self.actions {
            let interval =
                action.interval_s.map(|s| format!(" interval=\"{s}s\"")).unwrap_or_default();
            let depth = if action.name == "monitor" { " depth=\"0\"" } else { "" };
            let role = action.role.map(|role| format!(" role=\"{role}\"")).unwrap_or_default();
            put(
                out,
                &format!(
                    "<action name=\"{}\" timeout=\"{}s\"{interval}{depth}{role}/>",
                    action.name, action.timeout_s
                ),
            );
        }
        put(out, "</actions>\n</resource-agent>");
        xml
    }
}

fn put(out: &mut String, line: &str) {
    out.push_str(line);
    out.push('\n');
}

fn describe(out: &mut String, long: &str, short: &str) {
    // Writing to a String cannot fail.
    let _ = writeln!(out, "<longdesc lang=\"en\">{}</longdesc>", escaped_text(long));
    let _ = writeln!(out, "<shortdesc lang=\"en\">{}</shortdesc>", escaped_text(short));
}
