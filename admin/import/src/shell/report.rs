//! Reports the commands of a script that are not passed to the importer.

use std::collections::BTreeSet;

use anyhow::anyhow;

use super::expand::Variables;
use super::lexer::{Piece, SimpleCommand, Word};
use super::{first_word, name_of, wrappers};
use crate::impact::Impact;
use crate::state::ImportState;

/// Keywords that begin a part of a resource's definition in pcs or crm.
const PARTS: [&str; 7] = ["clone", "meta", "op", "operations", "params", "promotable", "rule"];

pub(super) struct Reporter<'a> {
    /// The program whose commands are imported.
    program: &'a str,
    /// The variables that the script expands anywhere.
    expanded: BTreeSet<&'a str>,
    /// The previous command was passed to the importer, or seemed to continue such a command.
    pub(super) follows_call: bool,
}

impl<'a> Reporter<'a> {
    pub(super) fn new(program: &'a str, commands: &'a [SimpleCommand]) -> Reporter<'a> {
        let mut expanded = BTreeSet::new();
        for command in commands {
            let input = command.input.iter().map(|(_, line)| line);
            for piece in command.words.iter().chain(input).flatten() {
                if let Piece::Variable { name, .. } = piece {
                    expanded.insert(name.as_str());
                }
            }
        }
        Reporter { program, expanded, follows_call: false }
    }

    /// Reports a command that cannot be imported. `words` are those after its reserved words.
    pub(super) fn skipped(
        &mut self,
        found: &mut ImportState,
        variables: &mut Variables,
        command: &SimpleCommand,
        words: &[Word],
        why: &anyhow::Error,
    ) -> anyhow::Result<()> {
        if self.report_continuation(found, variables, command.line, words)? {
            return Ok(());
        }

        let sketch = variables.sketch(words)?;
        let call = &sketch[wrappers(&sketch)..];
        let (beginning, mut impact) = match call.split_first() {
            Some((name, arguments)) if name_of(name) == self.program => self.describe(arguments),
            // This statement of crm has the name of a shell command.
            Some((name, _)) if name == "set" => (vec![name.clone()], Impact::of_statement(call)),
            _ => (vec![first_word(words)], Impact::of_command(&sketch)),
        };

        for (_, line) in &command.input {
            let line = variables.sketch(std::slice::from_ref(line))?.join(" ");
            impact = impact.max(Impact::of_script(&line));
        }
        found.warn_skipped(command.line, &beginning, why, impact);
        Ok(())
    }

    /// Checks a command that seems to affect only the shell, such as an assignment.
    pub(super) fn interpreted(
        &mut self,
        found: &mut ImportState,
        variables: &mut Variables,
        command: &SimpleCommand,
        words: &[Word],
    ) -> anyhow::Result<()> {
        if self.report_continuation(found, variables, command.line, words)? {
            return Ok(());
        }

        for word in command.words.iter().filter(|word| has_substitution(word)) {
            let word = std::slice::from_ref(word);
            let impact = Impact::of_script(&variables.sketch(word)?.join(" "));
            if impact != Impact::Nothing {
                let why = anyhow!("a command within '$(…)' or backticks is not imported");
                found.warn_skipped(command.line, &[first_word(word)], &why, impact);
            }
        }
        Ok(())
    }

    /// The first words and the impact of a call of the program.
    fn describe(&self, arguments: &[String]) -> (Vec<String>, Impact) {
        let impact = match self.program {
            "crm" => Impact::of_crm(arguments),
            _ => Impact::of_pcs(arguments),
        };
        let command = match arguments {
            [option, _file, command @ ..] if option == "-f" => command,
            command => command,
        };

        let mut beginning = vec![self.program.to_owned()];
        beginning.extend(command.iter().take(3).cloned());
        (beginning, impact)
    }

    /// Reports arguments that a missing backslash has cut off from a call. Returns whether the words are such.
    fn report_continuation(
        &mut self,
        found: &mut ImportState,
        variables: &mut Variables,
        line: usize,
        words: &[Word],
    ) -> anyhow::Result<bool> {
        self.follows_call &= self.are_arguments(words);
        if self.follows_call {
            let impact = Impact::of_arguments(&variables.sketch(words)?);
            let why =
                anyhow!("it seems to continue the previous line, which does not end with '\\'");
            found.warn_skipped(line, &[first_word(words)], &why, impact);
        }
        Ok(self.follows_call)
    }

    fn are_arguments(&self, words: &[Word]) -> bool {
        let first = first_word(words);
        if first.starts_with("--") || PARTS.contains(&first.as_str()) {
            return true;
        }

        // A shell takes a parameter for an assignment. It gives itself away by never being read.
        let Some((name, _)) = first.split_once('=') else { return false };
        name.starts_with(|c: char| c.is_ascii_lowercase())
            && !self.expanded.contains(name)
            && !words.iter().any(|word| has_substitution(word))
    }
}

fn has_substitution(word: &[Piece]) -> bool {
    word.iter().any(|piece| matches!(piece, Piece::Unknown(_)))
}
