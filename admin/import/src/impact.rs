//! Estimates what a skipped statement would have changed, so that the most important warnings come first.
//!
//! The statement could not be parsed, so the estimate relies on keywords. A statement with any impact makes the
//! import incomplete.

use crate::words::{is_pair, name_of};

/// Options of resources and of the cluster that decide where, or in which order, resources run.
const PLACEMENT_OPTIONS: [&str; 17] = [
    "clone-max",
    "clone-min",
    "clone-node-max",
    "default-resource-stickiness",
    "interleave",
    "master-max",
    "migration-threshold",
    "node-health-strategy",
    "ordered",
    "placement-strategy",
    "priority",
    "promotable",
    "promoted-max",
    "promoted-node-max",
    "resource-stickiness",
    "standby",
    "symmetric-cluster",
];
/// Arguments of pcs that put a resource into a group, a clone or a bundle.
const ENCLOSING: [&str; 10] = [
    "--after",
    "--before",
    "--clone",
    "--group",
    "--master",
    "bundle",
    "clone",
    "group",
    "master",
    "promotable",
];
/// Subcommands of pcs and crm that change where resources run.
const MOVING: [&str; 18] = [
    "attribute",
    "ban",
    "clear",
    "demote",
    "migrate",
    "move",
    "move-with-constraint",
    "online",
    "promote",
    "relocate",
    "standby",
    "unban",
    "unclone",
    "ungroup",
    "unmigrate",
    "unmove",
    "unstandby",
    "utilization",
];
/// Subcommands of pcs and crm that only print something.
const QUERIES: [&str; 8] =
    ["config", "describe", "help", "list", "locate", "ref", "show", "status"];
/// The commands of pcs that have subcommands.
const PCS_NOUNS: [&str; 13] = [
    "acl",
    "alert",
    "booth",
    "cluster",
    "constraint",
    "host",
    "node",
    "property",
    "qdevice",
    "quorum",
    "resource",
    "stonith",
    "tag",
];
/// Statements of `crm configure` that define or change groups, clones and constraints, or may do so.
const CRM_PLACEMENT: [&str; 19] = [
    "bundle",
    "clone",
    "collocation",
    "colocation",
    "delete",
    "edit",
    "erase",
    "filter",
    "group",
    "load",
    "location",
    "master",
    "modgroup",
    "ms",
    "order",
    "rename",
    "rsc_ticket",
    "tag",
    "xml",
];

/// What is lost with a skipped statement, in ascending order of importance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Impact {
    /// Nothing: a query, or a command of an unrelated program.
    Nothing,
    /// A part of the configuration.
    Configuration,
    /// Where, or in which order, resources run.
    Placement,
}

impl Impact {
    /// For any shell command. It may run a cluster tool indirectly, as `ssh NODE pcs …` does.
    pub(crate) fn of_command(words: &[String]) -> Impact {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let Some((first, arguments)) = words.split_first() else { return Impact::Nothing };

        if ["echo", "printf"].contains(first) {
            let substitutions =
                words.iter().filter(|word| word.contains("$(") || word.contains('`'));
            return highest(substitutions.map(|word| Impact::of_script(word)));
        }

        let mut impact = highest(words.iter().map(|word| Impact::of_script(word)));
        for (at, word) in words.iter().enumerate() {
            impact = impact.max(of_tool(word, &words[at + 1..]));
        }

        // A variable or a shell function may stand for the tool.
        let is_variable = first.starts_with('$');
        if is_variable || matches!(arguments, ["constraint" | "resource" | "configure", ..]) {
            impact = impact.max(of_tool("pcs", arguments)).max(of_tool("crm", arguments));
        }
        if is_variable {
            impact = impact.max(Impact::Configuration);
        }
        impact
    }

    /// For shell code that has not been parsed, such as a command substitution.
    pub(crate) fn of_script(text: &str) -> Impact {
        let commands = text.split([';', '&', '|', '(', ')', '`', '\n']);
        highest(commands.map(|command| {
            let words = command.split_whitespace().skip_while(|word| *word == "sudo");
            match words.collect::<Vec<_>>().split_first() {
                Some((program, arguments)) => of_tool(program, arguments),
                None => Impact::Nothing,
            }
        }))
    }

    /// For the arguments of pcs.
    pub(crate) fn of_pcs(arguments: &[String]) -> Impact {
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        of_pcs(&arguments).unwrap_or(Impact::Configuration)
    }

    /// For the arguments of crm.
    pub(crate) fn of_crm(arguments: &[String]) -> Impact {
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        // Without a level, crm reads statements from a file or from its standard input.
        of_crm(&arguments).unwrap_or(Impact::Placement)
    }

    /// For a statement of `crm configure`.
    pub(crate) fn of_statement(words: &[String]) -> Impact {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        of_statement(&words)
    }

    /// For some arguments of a command that defines or changes a resource.
    pub(crate) fn of_arguments(arguments: &[impl AsRef<str>]) -> Impact {
        let encloses = |word: &str| ENCLOSING.contains(&name_of(word));
        match arguments.iter().any(|word| encloses(word.as_ref())) {
            true => Impact::Placement,
            false => Impact::of_options(arguments),
        }
    }

    /// For words that may name options, as in `NAME=VALUE`, `NAME:` or `ID.NAME`.
    pub(crate) fn of_options(words: &[impl AsRef<str>]) -> Impact {
        let is_placement = |word: &str| {
            let name = name_of(word).trim_end_matches(':');
            PLACEMENT_OPTIONS.contains(&name.rsplit('.').next().unwrap_or(name))
        };
        match words.iter().any(|word| is_placement(word.as_ref())) {
            true => Impact::Placement,
            false => Impact::Configuration,
        }
    }
}

fn highest(impacts: impl Iterator<Item = Impact>) -> Impact {
    impacts.max().unwrap_or(Impact::Nothing)
}

/// `word` may also be an argument that merely names the tool, as in `dnf install pcs`.
fn of_tool(word: &str, arguments: &[&str]) -> Impact {
    /// Limits the work for a command in which every word names a tool.
    const ARGUMENTS_MAX: usize = 200;

    let arguments = &arguments[..arguments.len().min(ARGUMENTS_MAX)];
    let name = word.rsplit('/').next().unwrap_or(word);
    let name = name.trim_matches(|c: char| !c.is_ascii_alphanumeric()).to_ascii_lowercase();
    let has = |options: &[&str]| arguments.iter().any(|word| options.contains(&name_of(word)));

    match name.as_str() {
        "pcs" => of_pcs(arguments).unwrap_or(Impact::Nothing),
        "crm" => of_crm(arguments).unwrap_or(Impact::Nothing),
        name if name != "cibadmin" && !name.starts_with("crm_") => Impact::Nothing,
        _ if arguments.is_empty() || has(&["-Q", "-Ql", "-G", "--query"]) => Impact::Nothing,
        "cibadmin" | "crm_standby" | "crm_ticket" => Impact::Placement,
        "crm_resource" if has(&["-M", "--move", "-B", "--ban", "-U", "--clear"]) => {
            Impact::Placement
        }
        "crm_resource" if has(&["-p", "--set-parameter", "-d", "--delete-parameter"]) => {
            Impact::of_options(arguments)
        }
        "crm_attribute" => Impact::of_options(arguments),
        _ => Impact::Nothing,
    }
}

/// `None` if the arguments contain no command of pcs.
fn of_pcs(arguments: &[&str]) -> Option<Impact> {
    let is_command = |at: &usize| {
        let is_file = arguments[..*at].last() == Some(&"-f");
        !is_file && (PCS_NOUNS.contains(&arguments[*at]) || QUERIES.contains(&arguments[*at]))
    };
    let command = &arguments[(0..arguments.len()).find(is_command)?..];
    let is_plain = |word: &&str| !word.starts_with('-') && !word.contains('>');
    let words: Vec<&str> = command.iter().copied().filter(is_plain).collect();

    Some(match words[..] {
        ["config", "restore" | "checkpoint", ..] => Impact::Placement,
        ["constraint", kind] if kind.starts_with('$') => Impact::Placement,
        [] | [_] | ["constraint", _] | ["cluster", "cib", ..] => Impact::Nothing,
        [noun, verb, ..] if QUERIES.contains(&noun) || QUERIES.contains(&verb) => Impact::Nothing,
        ["constraint", _, "config" | "list" | "show", ..] | [_, "group", "list"] => Impact::Nothing,
        ["constraint" | "tag", ..] | ["cluster", "cib-push" | "edit", ..] => Impact::Placement,
        ["resource" | "stonith" | "node" | "cluster", verb, ..] if MOVING.contains(&verb) => {
            Impact::Placement
        }
        ["resource" | "stonith", ..] => Impact::of_arguments(command),
        _ => Impact::of_options(command),
    })
}

/// `None` if the arguments contain no level of crm.
fn of_crm(arguments: &[&str]) -> Option<Impact> {
    const LEVELS: [&str; 7] = ["cib", "cluster", "corosync", "node", "ra", "resource", "status"];

    let is_configure = |word: &str| word.len() > 3 && "configure".starts_with(word);
    let at = arguments.iter().position(|word| is_configure(word) || LEVELS.contains(word))?;

    Some(match arguments[at..] {
        ["status" | "ra", ..] => Impact::Nothing,
        // The statements come from standard input.
        [level] if is_configure(level) => Impact::Placement,
        [level, ..] if is_configure(level) => of_statement(&arguments[at + 1..]),
        [_, verb, ..] if QUERIES.contains(&verb) => Impact::Nothing,
        [_, verb, ..] if MOVING.contains(&verb) => Impact::Placement,
        _ => Impact::of_options(arguments),
    })
}

fn of_statement(words: &[&str]) -> Impact {
    let words = words.strip_prefix(&["configure"]).unwrap_or(words);
    let keyword = words.first().map(|word| word.to_ascii_lowercase()).unwrap_or_default();
    if QUERIES.contains(&keyword.as_str()) {
        return Impact::Nothing;
    }

    // In a session, the first word may be another level, or a command of that level.
    let moves = words.iter().take(2).any(|word| MOVING.contains(word));
    let is_misspelt = |known: &&str| known.len() > 4 && strsim::osa_distance(known, &keyword) == 1;
    let has_node_attributes = keyword == "node" && words.iter().any(|word| is_pair(word));
    if moves
        || has_node_attributes
        || CRM_PLACEMENT.contains(&keyword.as_str())
        || CRM_PLACEMENT.iter().any(is_misspelt)
    {
        return Impact::Placement;
    }
    Impact::of_options(words)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::words::{Dialect, split};

    #[track_caller]
    fn check(expected: Impact, commands: &[&str]) {
        for command in commands {
            let words = split(command, Dialect::Plain).unwrap();
            assert_eq!(Impact::of_command(&words), expected, "{command}");
        }
    }

    #[test]
    fn constraints_groups_and_moves_affect_placement() {
        check(
            Impact::Placement,
            &[
                "pcs -f config constraint order a then b",
                "pcs constraint $ARGUMENTS",
                "sudo /usr/sbin/pcs resource create a $AGENT --group=g",
                "pcs resource defaults resource-stickiness=$N",
                "pcs resource ban a n1",
                "ssh n1 pcs resource group add g a",
                "ssh n1 'cd /; sudo pcs constraint location a avoids n2'",
                "$CLUSTER constraint colocation add a with b",
                "echo '$(pcs node standby n1)'",
                "crm -F configure modgroup g add a",
                "crm configure colocaton c inf: a b",
                "crm configure load update $FILE",
                "crm resource move a n1",
                "crm_resource -r a --ban",
                "cibadmin --create -o constraints -x file",
            ],
        );
    }

    #[test]
    fn other_changes_affect_the_configuration() {
        check(
            Impact::Configuration,
            &[
                "pcs cluster enable --all",
                "pcs resource create a $AGENT",
                "pcs stonith level clear",
                "crm configure primitive a Dummy",
                "crm resource start a",
                "$COMMAND",
            ],
        );
    }

    #[test]
    fn queries_and_other_programs_affect_nothing() {
        check(
            Impact::Nothing,
            &[
                "echo pcs constraint order a then b",
                "log 'now running pcs constraint order a then b'",
                "dnf install -y pcs resource-agents",
                "which crm",
                "pcs status resources",
                "pcs constraint --full",
                "pcs constraint location show a",
                "crm configure show g",
                "cibadmin -Q",
            ],
        );
    }
}
