//! The top level of `--help`: the verbs by task, with the everyday ones first.

use clap::Command;

/// A heading, and its verbs in order.
const GROUPS: [(&str, &[&str]); 8] = [
    ("Ask the cluster", &["health", "check", "drill", "status", "explain", "incident"]),
    (
        "Run services",
        &["resource", "constraint", "database", "volume", "app", "node", "procedure", "update"],
    ),
    (
        "Change the configuration",
        &["import", "apply", "edit", "confirm", "history", "config", "property", "cib"],
    ),
    ("Set up a cluster", &["demo", "cluster", "stonith", "sbd", "quorum", "keygen", "web"]),
    ("Manage access, alerts and sites", &["acl", "secret", "alert", "tag", "ticket"]),
    ("Examine one subject", &["readiness", "verify", "doctor", "membership", "support-bundle"]),
    ("Move from Pacemaker", &["compare", "takeover"]),
    ("Daemons and manuals", &["daemon", "remote", "witness", "completion", "man"]),
];

/// Replaces the list of verbs, because clap cannot put them under headings.
pub(crate) fn grouped(command: Command) -> Command {
    let names = GROUPS.iter().flat_map(|(_, verbs)| *verbs);
    let width = names.map(|name| name.len()).max().unwrap_or(0);
    let styles = command.get_styles();
    let header = styles.get_header();
    let literal = styles.get_literal();

    let mut list = String::new();
    for (heading, verbs) in GROUPS {
        list += &format!("{header}{heading}:{header:#}\n");
        for verb in verbs.iter().filter_map(|name| command.find_subcommand(name)) {
            let about = verb.get_about().map(ToString::to_string).unwrap_or_default();
            list += &format!("  {literal}{:width$}{literal:#}  {about}\n", verb.get_name());
        }
        list += "\n";
    }

    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{list}{header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    command.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_verb_is_in_one_group() {
        let command = crate::command();
        let visible = command.get_subcommands().filter(|verb| !verb.is_hide_set());
        let mut verbs: Vec<&str> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, verbs)| *verbs).copied().collect();
        verbs.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, verbs);
    }

    #[test]
    fn the_help_begins_with_health_and_check() {
        let help = crate::command().render_help().to_string();
        let listed = help.lines().skip_while(|line| *line != "Ask the cluster:").skip(1);
        let first: Vec<&str> = listed.map_while(|line| line.split_whitespace().next()).collect();
        assert_eq!(first, ["health", "check", "drill", "status", "explain", "incident"]);
        assert!(help.contains("--json"), "{help}");
    }
}
