//! Reads `crm configure show` output and scripts of `crm configure` commands.
//!
//! A file of definitions is applied like `crm configure load update`: order does not matter, and definitions
//! replace existing ones. Commands are applied in order, and cannot create an object that already exists.
//! A statement that edits an object, such as `modgroup`, comes after the definitions above it in both cases.
//!
//! Source: the manual page crm(8), and the behaviour of crmsh 4.4.

mod constraints;
mod edits;
mod lists;
mod prefixes;
mod resources;
mod rules;
#[cfg(test)]
mod tests;

use anyhow::{anyhow, bail, ensure};

use super::agents::Agents;
use super::impact::Impact;
use super::shell::{self, COMMANDS_MAX, Call, Input};
use super::state::ImportState;
use super::words::{Dialect, Words, one_of, split};

/// Definition keywords, in the order in which definitions are applied.
const DEFINITIONS: [&[&str]; 6] = [
    &["node", "property", "rsc_defaults", "op_defaults", "rsc_template"],
    &["primitive"],
    &["group"],
    &["clone", "ms", "master"],
    &["tag", "monitor"],
    &["location", "colocation", "collocation", "order", "rsc_ticket", "fencing_topology"],
];
/// Commands that identify the input as a command session.
const SESSION: [&str; 2] = ["configure", "commit"];
/// Commands that do not change the configuration.
const NEUTRAL: [&str; 9] = ["commit", "verify", "show", "end", "up", "cd", "quit", "exit", "bye"];

/// Whether a definition can begin with this word.
pub(super) fn is_definition(word: &str) -> bool {
    DEFINITIONS.iter().any(|words| words.contains(&word))
}

/// Whether a line starting with this word is a crm statement rather than a shell command.
pub(super) fn is_statement(word: &str) -> bool {
    is_definition(word)
        || SESSION.contains(&word)
        || ["verify", "end", "quit", "bye", "modgroup", "delete", "rename"].contains(&word)
}

struct Statement {
    line: usize,
    words: Vec<String>,
}

impl Statement {
    fn is_edit(&self) -> bool {
        self.words.first().is_some_and(|first| one_of(first, &edits::KEYWORDS).is_some())
    }
}

struct Reader<'a> {
    agents: &'a Agents,
    /// Definitions deferred until the next edit, or the end of the file.
    waiting: Vec<Statement>,
}

/// `text` is [without prompts](super::pasted::without_prompts).
pub(super) fn read(found: &mut ImportState, text: &str, agents: &Agents) -> anyhow::Result<()> {
    let mut reader = Reader { agents, waiting: Vec::new() };
    let are_commands = text.lines().any(|line| {
        let mut words = line.split_whitespace();
        let first = words.next().unwrap_or_default();
        SESSION.contains(&first) || (first == "crm" && words.eq(["configure"]))
    });
    if shell::mentions(text, "crm") && text.lines().any(is_for_shell) {
        let mut failure = Ok(());
        shell::follow(text, "crm", is_statement, found, |found, input| {
            let done = match input {
                Input::Call(call) => reader.call(found, &call),
                Input::Verbatim(line, text) => {
                    reader.lines(found, (line..).zip(text.lines()), are_commands)
                }
            };
            done.map_err(|error| failure = Err(error)).unwrap_or(false)
        })?;
        failure?;
    } else {
        reader.lines(found, (1..).zip(text.lines()), are_commands)?;
    }
    reader.load(found);
    Ok(())
}

/// Whether a line calls `crm`. In a definition, that word can be part of a value or a name.
fn is_for_shell(line: &str) -> bool {
    let is_pair = line.split_whitespace().next().is_some_and(|word| word.contains('='));
    shell::mentions(line, "crm")
        && !line.split_whitespace().next().is_some_and(is_statement)
        && !(is_pair && line.starts_with([' ', '\t']))
}

/// Splits lines into statements. A trailing backslash joins a line to the next, without a space.
fn statements<'a>(
    found: &mut ImportState,
    mut lines: impl Iterator<Item = (usize, &'a str)>,
) -> anyhow::Result<Vec<Statement>> {
    let (mut all, mut count) = (Vec::new(), 0);
    while let Some((line, first)) = lines.next() {
        let (mut text, mut part) = (String::new(), first.trim());
        let is_comment = part.starts_with('#');
        while part.ends_with('\\') {
            text.push_str(part.trim_end_matches('\\'));
            let (number, next) = lines.next().unwrap_or_default();
            part = next.trim();
            if is_comment && !part.is_empty() && !part.starts_with('#') {
                let why = anyhow!("the comment before it ends with a backslash");
                let words = part.split_whitespace().map(str::to_owned).collect();
                warn_skipped(found, &Statement { line: number, words }, &why);
            }
        }
        text.push_str(part);
        if is_comment || text.is_empty() {
            continue;
        }
        count += 1;
        ensure!(count <= COMMANDS_MAX, "the file has more than {COMMANDS_MAX} statements");
        match split(&text, Dialect::Crm) {
            Ok(words) => all.push(Statement { line, words }),
            Err(why) => {
                let words = text.split_whitespace().map(str::to_owned).collect();
                warn_skipped(found, &Statement { line, words }, &why);
            }
        }
    }
    Ok(all)
}

impl Reader<'_> {
    /// Applies commands, or defers definitions to [`Reader::load`]. Returns whether all succeeded.
    fn lines<'a>(
        &mut self,
        found: &mut ImportState,
        lines: impl Iterator<Item = (usize, &'a str)>,
        are_commands: bool,
    ) -> anyhow::Result<bool> {
        let mut succeeded = true;
        for statement in statements(found, lines)? {
            if are_commands || statement.is_edit() {
                self.load(found);
                succeeded &= self.command(found, &statement);
            } else {
                self.waiting.push(statement);
            }
        }
        Ok(succeeded)
    }

    /// Handles a `crm` invocation in a script.
    fn call(&mut self, found: &mut ImportState, call: &Call) -> anyhow::Result<bool> {
        const OPTIONS: [&str; 8] = ["-F", "--force", "-w", "--wait", "-n", "--no", "-d", "--debug"];
        let mut words = Words::new(&call.words[1..]);
        words.take_while(|word| OPTIONS.contains(&word));
        if words.peek() == Some("-f") && words.ahead(1) == Some("-") {
            words.take_while(|word| word == "-f" || word == "-");
        }
        let is_level =
            words.take_if(|word| word.len() > 3 && "configure".starts_with(word)).is_some();
        let input = call.input.iter().map(|(line, text)| (*line, text.as_str()));
        let rest = words.take_while(|_| true);
        let edits_resource =
            matches!(rest[..], ["resource", list, ..] if edits::RESOURCE_LISTS.contains(&list));
        let why = match rest[..] {
            [] if call.is_piped && call.input.is_empty() => {
                anyhow!("statements from a pipe are not read; use a here-document")
            }
            [] => return self.lines(found, input, true),
            ["load", "update", "-"] if is_level && !call.input.is_empty() => {
                self.lines(found, input, false)?;
                self.load(found);
                return Ok(true);
            }
            _ if !is_level && !edits_resource => anyhow!(
                "only the commands of 'crm configure', and meta, param and utilization of 'crm resource' \
                 are supported"
            ),
            _ if !call.input.is_empty() => anyhow!("this command does not read a here-document"),
            _ => match split(
                &rest.iter().map(|word| requoted(word)).collect::<Vec<_>>().join(" "),
                Dialect::Plain,
            ) {
                Ok(words) => {
                    self.load(found);
                    return Ok(self.command(found, &Statement { line: call.line, words }));
                }
                Err(why) => why,
            },
        };
        let begin = &call.words[..call.words.len().min(3)];
        found.warn_skipped(call.line, begin, &why, Impact::of_crm(&call.words[1..]));
        Ok(false)
    }

    fn command(&self, found: &mut ImportState, statement: &Statement) -> bool {
        found.replaces = false;
        self.apply(found, statement).inspect_err(|why| warn_skipped(found, statement, why)).is_ok()
    }

    /// Applies the deferred definitions.
    fn load(&mut self, found: &mut ImportState) {
        found.replaces = true;
        let mut all = std::mem::take(&mut self.waiting);
        all.sort_by_key(|statement| {
            let first = statement.words.first().map_or("", String::as_str);
            DEFINITIONS.iter().position(|words| one_of(first, words).is_some())
        });
        // A definition may depend on a later one, as when a resource moves between groups.
        all.retain(|statement| self.apply(found, statement).is_err());
        for statement in &all {
            if let Err(why) = self.apply(found, statement) {
                warn_skipped(found, statement, &why);
            }
        }
    }

    fn apply(&self, found: &mut ImportState, statement: &Statement) -> anyhow::Result<()> {
        found.statement(statement.line, &statement.words, |found, words| {
            words.accept("configure");
            if words.keyword(&NEUTRAL).is_some() {
                words.keyword(&["force", ".."]);
                return Ok(());
            }
            let Some(first) = words.take_if(|_| true) else { return Ok(()) };
            match &*first.to_ascii_lowercase() {
                "node" => lists::node(found, words),
                kind @ ("property" | "rsc_defaults" | "op_defaults") => {
                    lists::options(found, words, kind, statement.line)
                }
                "primitive" => resources::primitive(found, words, "primitive", self.agents),
                "rsc_template" => resources::primitive(found, words, "template", self.agents),
                kind @ ("group" | "clone" | "ms" | "master") => {
                    resources::container(found, words, kind)
                }
                "monitor" => resources::monitor(found, words),
                "tag" => found
                    .tag(words.take("the id")?.trim_end_matches(':'), &words.take_while(|_| true)),
                "location" => constraints::location(found, words),
                "colocation" | "collocation" => constraints::colocation(found, words),
                "order" => constraints::order(found, words),
                "rsc_ticket" => constraints::ticket(found, words),
                "fencing_topology" | "fencing-topology" => constraints::topology(found, words),
                "modgroup" => edits::modgroup(found, words),
                "set" => edits::set(found, words),
                "rename" => edits::rename(found, words),
                "delete" | "rm" => edits::delete(found, words),
                "resource" => edits::resource(found, words),
                other => {
                    let common = [
                        "clone",
                        "colocation",
                        "group",
                        "location",
                        "order",
                        "primitive",
                        "property",
                    ];
                    let hint = admin_base::rules::hint(other, common.into_iter());
                    ensure!(hint.is_empty(), "unknown statement{hint}");
                    bail!(
                        "this statement is not supported; use the equivalent 'systole' command, or \
                         'systole edit'"
                    )
                }
            }
        })
    }
}

fn warn_skipped(found: &mut ImportState, statement: &Statement, why: &anyhow::Error) {
    let Statement { line, words } = statement;
    found.warn_skipped(*line, &words[..words.len().min(2)], why, Impact::of_statement(words));
}

/// crm joins its arguments and splits them again, quoting only arguments that contain a space.
fn requoted(word: &str) -> String {
    let mark = if word.contains('"') { '\'' } else { '"' };
    match word.contains(' ') && !word.contains(mark) {
        true => format!("{mark}{word}{mark}"),
        false => word.to_owned(),
    }
}
