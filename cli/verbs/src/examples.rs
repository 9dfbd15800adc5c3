//! An example in the help of each command that takes arguments, and the summaries that a shared type cannot give.

mod table;

use clap::Command;

use self::table::{EXAMPLES, SUMMARIES};

pub(crate) fn added(command: Command) -> Command {
    described(command, "")
}

/// `path` has the words that lead to the command, each followed by a space.
fn described(command: Command, path: &str) -> Command {
    // `mut_subcommand` would move the command to the end of its list.
    command.mut_subcommands(|mut verb| {
        let path = format!("{path}{}", verb.get_name());
        if let Some((_, summary)) = SUMMARIES.iter().find(|(known, _)| *known == path) {
            verb = verb.about(summary);
        }

        let own = EXAMPLES.iter().filter(|(known, _)| *known == path);
        let lines =
            String::from_iter(own.map(|(_, arguments)| format!("\n  systole {path} {arguments}")));
        if !lines.is_empty() {
            verb = verb.after_help(format!("Example:{lines}"));
        }
        described(verb, &format!("{path} "))
    })
}

/// All commands that the help shows, each with its words.
pub(crate) fn visible(command: &Command) -> Vec<(String, &Command)> {
    let mut all = Vec::new();
    for verb in command.get_subcommands().filter(|verb| !verb.is_hide_set()) {
        let name = verb.get_name();
        all.push((name.to_owned(), verb));
        all.extend(
            visible(verb).into_iter().map(|(path, inner)| (format!("{name} {path}"), inner)),
        );
    }
    all
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::ffi::OsString;

    use common_text::words::{Dialect, split};

    use super::*;

    #[test]
    fn the_examples_are_valid_commands() {
        let command = crate::command();
        for (verb, arguments) in EXAMPLES {
            let line = format!("systole {verb} {arguments}");
            let words = Vec::from_iter(
                split(&line, Dialect::Shell).unwrap().into_iter().map(OsString::from),
            );
            assert_eq!(
                crate::phrases::translated(words.clone(), &command),
                Ok(words.clone()),
                "{line}"
            );

            let parsed = command.clone().try_get_matches_from(words);
            assert!(parsed.is_ok(), "{line}: {}", parsed.unwrap_err());
        }
    }

    #[test]
    fn each_command_that_takes_arguments_has_an_example() {
        const COMMON: [&str; 5] = ["json", "force", "file", "dry-run", "wait"];

        let command = crate::command();
        let mut lacking = Vec::new();
        for (path, verb) in visible(&command) {
            let mut arguments = verb.get_arguments().filter(|argument| !argument.is_hide_set());
            let takes_any =
                arguments.any(|one| one.get_long().is_none_or(|name| !COMMON.contains(&name)));
            if takes_any && !verb.has_subcommands() && verb.get_after_help().is_none() {
                lacking.push(path);
            }
        }
        assert_eq!(lacking, [""; 0]);
    }

    #[test]
    fn each_command_has_its_own_summary() {
        let command = crate::command();
        let mut by_summary: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (path, verb) in visible(&command) {
            let summary = verb.get_about().unwrap_or_else(|| panic!("{path} has no summary"));
            by_summary.entry(summary.to_string()).or_default().push(path);
        }
        by_summary.retain(|summary, paths| paths.len() > 1 || summary.contains("object"));
        assert!(by_summary.is_empty(), "{by_summary:#?}");
    }

    #[test]
    fn the_tables_name_only_existing_commands() {
        let command = crate::command();
        let known = visible(&command);
        for (path, _) in EXAMPLES.iter().chain(SUMMARIES) {
            assert!(known.iter().any(|(own, _)| own == path), "{path}");
        }
    }
}
