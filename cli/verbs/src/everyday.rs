//! Parses the commands that scripts and monitoring run all day. Building the grammar of all commands takes longer than
//! running one of these in a small cluster, so only that of their own noun is built.

use std::ffi::OsString;

use clap::{Args, Command, FromArgMatches, Subcommand};

use crate::options::{self, Options};
use crate::{
    Cli, Global, constraint, explain, force, node, phrases, property, resource, status, verify,
};

/// `None` for another noun, for a request for help, and for any mistake: the whole grammar explains those.
pub(crate) fn parse(args: &[OsString]) -> Option<(Options, Cli)> {
    let grammar = grammar_of(args.iter().skip(1).find(|word| *word != "--json")?.to_str()?)?;
    let args = phrases::translated(args.to_vec(), &grammar).ok()?;
    let found = grammar.try_get_matches_from(args).ok()?;
    Some((Options::read(&found), Cli::from_arg_matches(&found).ok()?))
}

fn grammar_of(noun: &str) -> Option<Command> {
    let noun = match noun {
        "status" => status::Args::augment_args(Command::new("status")),
        "health" => Command::new("health"),
        "explain" => explain::Args::augment_args(Command::new("explain")),
        "verify" => verify::Args::augment_args(Command::new("verify")),
        "resource" => resource::Verb::augment_subcommands(Command::new("resource")),
        "constraint" => constraint::Verb::augment_subcommands(Command::new("constraint")),
        "node" => node::Verb::augment_subcommands(Command::new("node")),
        "property" => property::Verb::augment_subcommands(Command::new("property")),
        _ => return None,
    };
    let root = Global::augment_args(Command::new("systole")).subcommand(noun);
    Some(force::described(options::added(root)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each verb with its arguments, and how many values they take.
    fn outline(command: &Command) -> Vec<String> {
        let arguments = command.get_arguments();
        let own = arguments.map(|arg| format!("{} {:?}", arg.get_id(), arg.get_num_args()));
        let verbs = command.get_subcommands().flat_map(outline);
        [command.get_name().to_owned()].into_iter().chain(own).chain(verbs).collect()
    }

    #[test]
    fn each_grammar_is_a_part_of_the_whole_one() {
        let whole = crate::command();
        let mut compared = 0;
        for noun in whole.get_subcommands() {
            let Some(part) = grammar_of(noun.get_name()) else { continue };
            assert_eq!(outline(part.find_subcommand(noun.get_name()).unwrap()), outline(noun));
            compared += 1;
        }
        assert_eq!(compared, 8);
    }

    #[test]
    fn help_and_mistakes_are_left_to_the_whole_grammar() {
        let is_parsed =
            |line: &str| parse(&Vec::from_iter(line.split(' ').map(OsString::from))).is_some();
        assert!(
            is_parsed("systole --json status") && is_parsed("systole node standby a --dry-run")
        );
        for line in
            ["systole status --help", "systole resource", "systole resource frob", "systole"]
        {
            assert!(!is_parsed(line), "{line}");
        }
    }
}
