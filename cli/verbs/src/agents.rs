//! `systole resource agents` and `systole resource describe`: the agents installed on this machine,
//! and their metadata.

use std::fmt::Write;

use admin_ops::shared::agents::{self, AgentMetadata};

use crate::{print_json, print_list};

/// Prints the agents of a class or provider; by default, all except systemd and init services.
pub(crate) fn list(spec: Option<&str>, json: bool) -> anyhow::Result<()> {
    print_list(json, &agents::names(spec)?, String::clone);
    Ok(())
}

/// Prints an agent's metadata in readable form.
pub(crate) fn describe(word: &str, json: bool) -> anyhow::Result<()> {
    let described = agents::describe(&agents::installed(word)?)?;
    match json {
        true => print_json(&described),
        false => out!("{}", text(&described)),
    }
    Ok(())
}

/// Line width of human-readable output.
const WIDTH: usize = 80;

/// Appends `text`, word-wrapped and indented.
fn wrap(out: &mut String, indent: usize, text: &str) {
    let mut column = 0;
    for word in text.split(' ').filter(|word| !word.is_empty()) {
        let length = word.chars().count();
        if column > 0 && column + 1 + length <= WIDTH {
            let _ = write!(out, " {word}");
            column += 1 + length;
            continue;
        }
        if column > 0 {
            out.push('\n');
        }
        let _ = write!(out, "{:indent$}{word}", "");
        column = indent + length;
    }
    if column > 0 {
        out.push('\n');
    }
}

fn text(described: &AgentMetadata) -> String {
    let mut out = String::new();
    wrap(&mut out, 0, &format!("{} - {}", described.agent, described.summary));
    if !described.description.is_empty() {
        out.push('\n');
        wrap(&mut out, 0, &described.description);
    }
    if !described.parameters.is_empty() {
        out.push_str("\nParameters\n");
    }
    for parameter in &described.parameters {
        wrap(&mut out, 2, &format!("{} ({})", parameter.name, parameter.notes()));
        wrap(&mut out, 6, parameter.about());
    }
    if !described.actions.is_empty() {
        out.push_str("\nOperations\n");
    }
    for action in &described.actions {
        let notes =
            [("timeout", &action.timeout), ("interval", &action.interval), ("role", &action.role)];
        let notes = notes
            .iter()
            .filter_map(|(name, value)| value.as_ref().map(|value| format!(" {name}={value}")));
        let _ = writeln!(out, "  {}{}", action.name, notes.collect::<String>());
    }
    out
}

#[cfg(test)]
mod tests {
    use admin_ops::shared::agents::{described, named};

    use super::*;

    const META: &str = "<?xml version=\"1.0\"?>\n<!DOCTYPE resource-agent SYSTEM \
        \"ra-api-1.dtd\">\n<resource-agent name=\"x\" version=\"2\"><longdesc>\n  What it\n  does.\n\
        </longdesc><shortdesc>An example</shortdesc><parameters><parameter name=\"ip\" \
        required=\"1\"><longdesc>The address.</longdesc><content type=\"string\"/></parameter>\
        <parameter name=\"mode\"><shortdesc>How</shortdesc><content type=\"select\" \
        default=\"a\"><option value=\"a\"/><option value=\"b\"/></content></parameter>\
        </parameters><actions><action name=\"monitor\" timeout=\"20s\" interval=\"10s\"/>\
        </actions></resource-agent>";

    #[test]
    fn formats_agent_description() {
        let described = described(&named("ocf:t:x").unwrap(), META).unwrap();
        assert_eq!(
            text(&described),
            "ocf:t:x - An example\n\nWhat it does.\n\nParameters\n  ip (string; required)\n      \
             The address.\n  mode (select; default a; one of a, b)\n      How\n\nOperations\n  \
             monitor timeout=20s interval=10s\n"
        );
    }

    #[test]
    fn long_text_is_word_wrapped() {
        let mut out = String::new();
        wrap(&mut out, 4, &"word ".repeat(40));
        assert!(out.lines().count() > 1);
        assert!(out.lines().all(|line| line.len() <= WIDTH && line.starts_with("    word")));
    }
}
