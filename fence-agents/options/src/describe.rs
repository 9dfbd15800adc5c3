//! An agent's help and metadata.

use cib_xml::{escaped_attribute, escaped_text};

use crate::{Kind, Spec};

/// An agent's self-description.
pub struct Agent {
    /// A short description of the fencing method.
    pub short: &'static str,
    /// The full description.
    pub long: &'static str,
    /// The options, in metadata order.
    pub specs: &'static [Spec],
    /// The attributes of each action, starting with its name.
    pub actions: &'static [&'static str],
}

/// One `parameter` element; `old` for the deprecated name of the same option.
fn parameter(spec: &Spec, old: bool) -> String {
    let (name, note) = match (spec.old_name, old) {
        (Some(old_name), true) => (old_name, " deprecated=\"1\"".to_owned()),
        (Some(old_name), false) => (spec.name, format!(" obsoletes=\"{old_name}\"")),
        (None, _) => (spec.name, String::new()),
    };
    let required = u8::from(spec.required);
    let kind = match spec.kind {
        Kind::Text => "string",
        Kind::Integer => "integer",
        Kind::Seconds => "second",
        Kind::Switch => "boolean",
        Kind::Choice(_) => "select",
    };
    let default = spec.default.map(|text| format!(" default=\"{}\"", escaped_attribute(text)));
    let default = default.unwrap_or_default();
    let content = match spec.kind {
        Kind::Choice(choices) => {
            let options: String = choices
                .iter()
                .map(|choice| format!("\t\t\t<option value=\"{choice}\" />\n"))
                .collect();
            format!("<content type=\"{kind}\"{default} >\n{options}\t\t</content>")
        }
        _ => format!("<content type=\"{kind}\"{default} />"),
    };
    format!(
        "\t<parameter name=\"{name}\" unique=\"0\" required=\"{required}\"{note}>\n\
         \t\t<getopt mixed=\"{}\" />\n\
         \t\t{content}\n\
         \t\t<shortdesc lang=\"en\">{}</shortdesc>\n\
         \t</parameter>\n",
        spec.synopsis(),
        escaped_text(spec.text)
    )
}

/// The metadata of an agent invoked as `name`.
pub fn metadata(name: &str, agent: &Agent) -> String {
    let mut parameters = String::new();
    for spec in agent.specs {
        if spec.old_name.is_some() {
            parameters.push_str(&parameter(spec, true));
        }
        parameters.push_str(&parameter(spec, false));
    }
    let actions: String =
        agent.actions.iter().map(|action| format!("\t<action {action} />\n")).collect();
    format!(
        "<?xml version=\"1.0\" ?>\n\
         <resource-agent name=\"{name}\" shortdesc=\"{}\" >\n\
         <longdesc>{}</longdesc>\n\
         <vendor-url></vendor-url>\n\
         <parameters>\n{parameters}</parameters>\n\
         <actions>\n{actions}</actions>\n\
         </resource-agent>",
        escaped_attribute(agent.short),
        escaped_text(agent.long)
    )
}

/// The help text of an agent invoked as `name`.
pub fn usage(name: &str, agent: &Agent) -> String {
    let mut text = format!("Usage:\n\t{name} [options]\nOptions:\n");
    for spec in agent.specs {
        text.push_str(&format!("   {:<34} {}\n", spec.synopsis(), spec.text));
    }
    let name_of = |action: &&str| action.split('"').nth(1).unwrap_or_default().to_owned();
    let actions: Vec<String> = agent.actions.iter().map(name_of).collect();
    text.push_str(&format!(
        "Actions: {}\nWithout arguments, options are read from standard input as name=value lines.",
        actions.join(", ")
    ));
    text
}
