//! Interprets a shell script statically, without executing anything.
//!
//! Constant variables, braces and `for` loops over constant words are expanded. Commands with unknown
//! arguments, and conditional commands, are skipped with a warning.

mod expand;
mod lexer;
mod report;

use anyhow::{anyhow, ensure};

use super::impact::Impact;
use super::state::ImportState;
use common_text::words::leading_name;
use expand::Variables;
pub(super) use lexer::COMMANDS_MAX;
use lexer::{ControlOperator, Piece, SimpleCommand, Word, bare};
use report::Reporter;

/// Importer input extracted from a script.
pub(super) enum Input {
    Call(Call),
    /// The starting line number and text of lines in the importer's own syntax.
    Verbatim(usize, String),
}

/// An invocation of the program being imported.
pub(super) struct Call {
    pub(super) line: usize,
    /// The name of the program, and its arguments.
    pub(super) words: Vec<String>,
    /// Here-document lines, with line numbers.
    pub(super) input: Vec<(usize, String)>,
    /// Whether standard input is the output of another command.
    pub(super) is_piped: bool,
}

/// An open compound command.
struct Block {
    /// The closing reserved word.
    end: &'static str,
    /// Whether the commands may or may not run.
    is_conditional: bool,
    repeats: Option<Loop>,
}

struct Loop {
    variable: String,
    /// Remaining values, in reverse order.
    values: Vec<String>,
    /// Index of the first command in the body.
    body: usize,
}

#[derive(Default)]
struct Shell {
    variables: Variables,
    blocks: Vec<Block>,
    /// The next block is the body of a function.
    defines_function: bool,
    /// The reason why the import has stopped.
    ended: Option<&'static str>,
    /// The previous command is known to have succeeded.
    succeeded: bool,
    /// The previous command was conditional, and so is the rest of its pipeline.
    was_conditional: bool,
}

/// Whether a script names a program as a command, directly or in a variable.
pub(super) fn mentions(text: &str, program: &str) -> bool {
    const BEFORE: [&str; 9] = ["sudo", "env", "time", "exec", "if", "!", "then", "else", "do"];
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.flat_map(|line| line.split([';', '&', '|', '(', '{'])).any(|command| {
        let mut words = command.split_whitespace();
        let first = words.next().unwrap_or_default();
        let is_it = |word: &str| {
            word.trim_end_matches(['"', '\'']).rsplit(['/', '=', '"', '\'']).next() == Some(program)
        };
        is_it(first)
            || ((BEFORE.contains(&first) || first.contains('=')) && words.take(4).any(is_it))
    })
}

/// Passes each invocation of `program` to `import`, which returns whether it was applied. Lines whose first
/// word satisfies `is_verbatim` are passed unchanged.
pub(super) fn follow(
    text: &str,
    program: &str,
    is_verbatim: fn(&str) -> bool,
    found: &mut ImportState,
    mut import: impl FnMut(&mut ImportState, Input) -> bool,
) -> anyhow::Result<()> {
    let commands = lexer::commands(text, is_verbatim, &mut found.notes)?;
    let (mut shell, mut next, mut count) = (Shell::default(), 0, 0);
    let mut reporter = Reporter::new(program, &commands);
    while let Some(command) = commands.get(next) {
        (next, count) = (next + 1, count + 1);
        ensure!(
            count <= COMMANDS_MAX,
            "the script has more than {COMMANDS_MAX} commands with its loops unrolled"
        );
        let is_conditional = match command.joint {
            ControlOperator::Sequence => false,
            ControlOperator::And => !shell.succeeded,
            ControlOperator::Or => true,
            ControlOperator::Pipe => shell.was_conditional,
        };
        shell.was_conditional = is_conditional;
        let words = shell.reserved_words(command, is_conditional, &mut next);
        let obstacle = shell.obstacle(is_conditional);
        let input = match &command.verbatim {
            Some(text) => Ok(Some(Input::Verbatim(command.line, text.clone()))),
            None => {
                let call = shell.simple(command, words, obstacle, program, found);
                call.map(|call| call.map(Input::Call))
            }
        };

        let outcome = match input {
            Ok(Some(input)) => {
                reporter.follows_call = true;
                Some(import(found, input))
            }
            Ok(None) => {
                reporter.interpreted(found, &mut shell.variables, command, words)?;
                None
            }
            Err(why) => {
                reporter.skipped(found, &mut shell.variables, command, words, &why)?;
                Some(false)
            }
        };
        shell.variables.ensure_bounded()?;
        // After a success, the command after '||' does not run. After a failure, nothing is known.
        if command.joint != ControlOperator::Or && !words.is_empty() {
            shell.succeeded = outcome.unwrap_or(obstacle.is_none());
        }
    }
    Ok(())
}

fn first_word(words: &[Word]) -> String {
    match words.first().and_then(|word| word.first()) {
        Some(Piece::Bare(text) | Piece::Quoted(text)) => text.clone(),
        Some(Piece::Variable { name, .. }) => format!("${name}"),
        _ => "$".to_owned(),
    }
}

/// The variable that a word assigns to.
fn assigned(word: &[Piece]) -> Option<&str> {
    let Some(Piece::Bare(text)) = word.first() else { return None };
    let name = leading_name(text);
    let rest = &text[name.len()..];
    (!name.is_empty() && (rest.starts_with('=') || rest.starts_with("+="))).then_some(name)
}

impl Shell {
    /// The reason, if any, why a command at this point cannot be imported.
    fn obstacle(&self, is_conditional: bool) -> Option<&'static str> {
        let in_block = self.blocks.last().is_some_and(|block| block.is_conditional);
        let block =
            "the command is in a condition, a function or a loop that only a shell can evaluate";
        let joint = "the command depends on the exit status of the previous command";
        self.ended.or(in_block.then_some(block)).or(is_conditional.then_some(joint))
    }

    fn open(&mut self, end: &'static str, is_conditional: bool, repeats: Option<Loop>) {
        let is_conditional = self.obstacle(is_conditional).is_some();
        self.blocks.push(Block { end, is_conditional, repeats });
    }

    /// Opens and closes blocks, and returns the words after the reserved ones. The end of a loop sets `next`.
    fn reserved_words<'a>(
        &mut self,
        command: &'a SimpleCommand,
        is_conditional: bool,
        next: &mut usize,
    ) -> &'a [Word] {
        let mut words = &command.words[..];
        if words.last().and_then(|word| bare(word)) == Some("()") {
            self.defines_function = true;
            return &[];
        }
        while let [first, rest @ ..] = words {
            words = rest;
            match bare(first).unwrap_or_default() {
                "then" | "else" | "elif" | "do" => {}
                "if" => self.open("fi", true, None),
                "while" | "until" | "select" => self.open("done", true, None),
                "case" => {
                    self.open("esac", true, None);
                    return &[];
                }
                "function" => {
                    self.defines_function = true;
                    words = rest.get(1..).unwrap_or_default();
                }
                sign @ ("{" | "(") => {
                    let is_conditional =
                        std::mem::take(&mut self.defines_function) || is_conditional;
                    self.open(if sign == "{" { "}" } else { ")" }, is_conditional, None);
                }
                "for" => {
                    self.begin_loop(rest, is_conditional || command.problem.is_some(), *next);
                    return &[];
                }
                end @ ("fi" | "done" | "esac" | "}" | ")") => self.close(end, next),
                _ => return &command.words[command.words.len() - rest.len() - 1..],
            }
        }
        words
    }

    fn begin_loop(&mut self, words: &[Word], is_conditional: bool, body: usize) {
        let variable = words.first().and_then(|word| bare(word)).unwrap_or_default().to_owned();
        let mut values = match words {
            [_, keyword, values @ ..] if bare(keyword) == Some("in") => {
                self.variables.fields(values).unwrap_or_default()
            }
            _ => Vec::new(),
        };
        values.reverse();
        // Wildcards would expand to file names.
        let is_known = self.obstacle(is_conditional).is_none()
            && !values.iter().any(|value| value.contains(['*', '?', '[']));
        match values.pop().filter(|_| is_known) {
            Some(first) => {
                self.variables.known.insert(variable.clone(), first);
                self.open("done", false, Some(Loop { variable, values, body }));
            }
            None => {
                self.variables.known.remove(&variable);
                self.open("done", true, None);
            }
        }
    }

    fn close(&mut self, end: &str, next: &mut usize) {
        // The ')' after a pattern of 'case' closes nothing.
        let Some(block) = self.blocks.last_mut().filter(|block| block.end == end) else { return };
        if let Some(repeats) = block.repeats.as_mut().filter(|_| !block.is_conditional)
            && let Some(value) = repeats.values.pop()
        {
            self.variables.known.insert(repeats.variable.clone(), value);
            *next = repeats.body;
        } else {
            self.succeeded &= !block.is_conditional;
            self.blocks.pop();
        }
    }

    fn assign(&mut self, word: &[Piece], is_certain: bool) {
        let Some(name) = assigned(word) else { return };
        let text = self.variables.text(word).ok().filter(|_| is_certain);
        match text.as_deref().and_then(|text| text[name.len()..].strip_prefix('=')) {
            Some(value) => self.variables.known.insert(name.to_owned(), value.to_owned()),
            None => self.variables.known.remove(name),
        };
    }

    /// Interprets a simple command as an invocation of `program`; `None` if it only affects the shell.
    fn simple(
        &mut self,
        command: &SimpleCommand,
        words: &[Word],
        obstacle: Option<&'static str>,
        program: &str,
        found: &mut ImportState,
    ) -> anyhow::Result<Option<Call>> {
        let obstacle = obstacle.or(command.problem);
        let (assignments, words) =
            words.split_at(words.iter().take_while(|word| assigned(word).is_some()).count());
        let Some((first, arguments)) = words.split_first() else {
            assignments.iter().for_each(|word| self.assign(word, obstacle.is_none()));
            return Ok(None);
        };
        match bare(first).unwrap_or_default() {
            "export" | "readonly" | "local" | "declare" => {
                arguments.iter().for_each(|word| self.assign(word, obstacle.is_none()));
                return Ok(None);
            }
            "true" | ":" => return Ok(None),
            // Otherwise, this is the statement of crm.
            "set" if arguments.is_empty() || first_word(arguments).starts_with(['-', '+']) => {
                return Ok(None);
            }
            "exit" => {
                if obstacle.is_none() {
                    self.ended = Some("the command comes after 'exit'");
                }
                return Ok(None);
            }
            "break" | "continue" => {
                let is_loop = |block: &Block| block.end == "done";
                let from = self.blocks.iter().rposition(is_loop).unwrap_or(self.blocks.len());
                self.blocks[from..].iter_mut().for_each(|block| block.is_conditional = true);
                anyhow::bail!("the rest of the loop is not imported");
            }
            "read" | "unset" => {
                let names = arguments.iter().filter_map(|word| bare(word));
                names.for_each(|name| _ = self.variables.known.remove(name));
            }
            "source" | "." | "eval" => self.variables.known.clear(),
            _ => {}
        }
        let foreign = || anyhow!("not a {program} command");
        self.variables.had_braces = false;
        let begin = self.variables.fields(&words[..1])?;
        if begin
            .first()
            .is_some_and(|name| name_of(name) != program && !WRAPPERS.contains(&name_of(name)))
        {
            return Err(foreign());
        }
        let mut words = self.variables.fields(words)?;
        words.drain(..wrappers(&words));
        if words.first().map(|name| name_of(name)) != Some(program) {
            return Err(foreign());
        }
        program.clone_into(&mut words[0]);
        if let Some(why) = obstacle {
            anyhow::bail!(why);
        }
        if self.variables.had_braces {
            let line = command.line;
            found.notes.push(format!(
                "line {line}: braces are expanded as in bash; quote them to keep them"
            ));
        }
        let mut input = Vec::new();
        for (line, word) in &command.input {
            match self.variables.text(word) {
                Ok(text) => input.push((*line, text)),
                Err(why) => {
                    let sketch = self.variables.sketch(std::slice::from_ref(word))?.join(" ");
                    let statement: Vec<String> =
                        sketch.split_whitespace().map(str::to_owned).collect();
                    let impact = Impact::of_statement(&statement);
                    found.warn_skipped(*line, &statement[..statement.len().min(2)], &why, impact);
                }
            }
        }
        let is_piped = command.joint == ControlOperator::Pipe;
        Ok(Some(Call { line: command.line, words, input, is_piped }))
    }
}

/// Programs that run the command in their arguments.
const WRAPPERS: [&str; 5] = ["sudo", "env", "time", "command", "exec"];

/// The name of a program without its directory.
fn name_of(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Number of words before the actual command, as in `sudo -u root pcs`.
fn wrappers(words: &[String]) -> usize {
    let mut at = 0;
    while let Some(word) = words.get(at) {
        at += match word.as_str() {
            "-u" | "-g" if at > 0 => 2,
            // 'command -v' only looks the program up.
            word if at > 0 && word != "-v" && (word.starts_with('-') || word.contains('=')) => 1,
            word if WRAPPERS.contains(&name_of(word)) => 1,
            _ => break,
        };
    }
    at.min(words.len())
}

#[cfg(test)]
mod tests;
