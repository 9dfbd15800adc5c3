//! Phrases of pcs and crm: each is rewritten to the `systole` command with the same effect, or answered with
//! the closest one. Other [`guesses`] are answered too.
//!
//! No phrase matches a command of our own, unless that names a resource like a keyword, such as a group
//! `add`. Nothing is rewritten in a command line with `--`.

mod constraints;
mod guesses;
mod table;
#[cfg(test)]
mod tests;

use std::ffi::OsString;

use clap::Command;
use common_text::command;

use self::table::{ACCEPTED, ANSWERED};

/// The words that replace a phrase, or the text that answers it.
type Translation = Result<Vec<String>, String>;

/// Rewrites a command line (program name first), if it is a known phrase.
///
/// # Errors
/// The answer to a phrase that has no exact equivalent.
pub(crate) fn translated(args: Vec<OsString>, command: &Command) -> Result<Vec<OsString>, String> {
    let texts: Option<Vec<&str>> = args.iter().skip(1).map(|arg| arg.to_str()).collect();
    let Some(texts) = texts.filter(|texts| !texts.contains(&"--")) else { return Ok(args) };
    let (words, mut options) = separate(&texts, command);
    if asks_for_own_help(&words, &options, command) {
        return Ok(args);
    }
    let guess = || guesses::answer(&words, command).map(Err);
    let Some(translation) = translate(&words).or_else(guess) else { return Ok(args) };

    // A new resource gets no default operations but its monitors, as in pcs with this option.
    options.retain(|option| *option != "--no-default-ops");
    let mut rewritten = vec![args[0].clone()];
    rewritten.extend(translation?.into_iter().map(OsString::from));
    rewritten.extend(options.into_iter().map(OsString::from));
    Ok(rewritten)
}

/// Without its argument, a command of our own can look like a phrase, such as `resource show`.
fn asks_for_own_help(words: &[&str], options: &[&str], command: &Command) -> bool {
    let verb = words.iter().try_fold(command, |parent, word| parent.find_subcommand(word));
    verb.is_some() && options.iter().any(|option| matches!(*option, "-h" | "--help"))
}

/// Splits arguments into words and options with their values. A negative score is a word.
fn separate<'a>(args: &[&'a str], command: &Command) -> (Vec<&'a str>, Vec<&'a str>) {
    let mut words: Vec<&str> = Vec::new();
    let mut options = Vec::new();

    let mut args = args.iter().copied();
    while let Some(arg) = args.next() {
        if !arg.starts_with("--") && arg != "-h" {
            words.push(arg);
            continue;
        }
        options.push(arg);
        let noun = words.first().and_then(|noun| command.find_subcommand(noun));
        if takes_value(noun.unwrap_or(command), arg.trim_start_matches('-')) {
            options.extend(args.next());
        }
    }
    (words, options)
}

/// Whether the next argument is the value of this option, in the command or any of its verbs.
fn takes_value(command: &Command, name: &str) -> bool {
    let mut named = command.get_arguments().filter(|arg| arg.get_long() == Some(name));
    named.any(|arg| arg.get_action().takes_values() && !arg.is_require_equals_set())
        || command.get_subcommands().any(|verb| takes_value(verb, name))
}

fn translate(words: &[&str]) -> Option<Translation> {
    let first_match = |table: &'static [(&str, &str)]| {
        table.iter().find_map(|(phrase, ours)| Some((*ours, captures(phrase, words)?)))
    };
    if let Some((ours, captures)) = first_match(ANSWERED) {
        return Some(Err(answer(ours, &captures)));
    }
    if let Some((ours, captures)) = first_match(ACCEPTED) {
        return Some(Ok(filled(ours, &captures)));
    }

    match words {
        ["resource", "create", id, agent, rest @ ..] => creation(id, agent, rest),
        // pcs names the level first.
        ["stonith", "level", "add", index, node, devices @ ..] if is_number(index) && !is_number(node) => {
            Some(Ok(owned(&[&["stonith", "level", "add", node, index], devices].concat())))
        }
        ["constraint", rest @ ..] => constraints::translate(rest),
        ["fence" | "fencing", ..] => Some(Err(
            "the noun is 'stonith': see 'systole stonith --help'; 'systole stonith fence NODE' fences a node".to_owned(),
        )),
        ["configure", ..] => Some(Err(
            "use 'systole config add' for one entry, or 'systole import' for a file of crm commands".to_owned(),
        )),
        _ => None,
    }
}

/// Fills an entry of [`ANSWERED`], in which single quotes separate commands from the text between them.
fn answer(entry: &str, captures: &Captures<'_>) -> String {
    let mut text = "use ".to_owned();
    for (index, part) in entry.split('\'').enumerate() {
        if index % 2 == 1 {
            text += part;
            continue;
        }
        let arguments = filled(part.trim_start_matches("systole "), captures);
        text += &command!("systole").with(arguments).to_string();
    }
    text
}

fn is_number(word: &str) -> bool {
    word.parse::<u32>().is_ok()
}

fn owned(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

/// The words that a phrase's placeholders stand for.
type Captures<'a> = Vec<(&'a str, &'a [&'a str])>;

/// Matches words against a phrase in the notation of [`table`].
fn captures<'a>(phrase: &'a str, mut words: &'a [&'a str]) -> Option<Captures<'a>> {
    let mut found = Captures::new();
    for part in phrase.split(' ') {
        if part.ends_with('*') {
            found.push((part, words));
            return Some(found);
        }

        let (word, rest) = words.split_at_checked(1)?;
        if part.starts_with('$') {
            found.push((part, word));
        } else if !part.split('|').any(|keyword| keyword == word[0]) {
            return None;
        }
        words = rest;
    }
    words.is_empty().then_some(found)
}

/// Replaces the placeholders in a command.
fn filled(command: &str, captures: &Captures<'_>) -> Vec<String> {
    let lookup =
        |name: &str| captures.iter().find(|(known, _)| *known == name).map(|(_, words)| *words);

    let mut words = Vec::new();
    for part in command.split(' ') {
        if let Some(captured) = lookup(part) {
            words.extend(owned(captured));
            continue;
        }
        let sides = part.split('=').map(|side| lookup(side).map_or(side, |captured| captured[0]));
        words.push(sides.collect::<Vec<_>>().join("="));
    }
    words
}

/// `resource create`, with pcs's keywords for the parent of the resource.
fn creation(id: &str, agent: &str, words: &[&str]) -> Option<Translation> {
    // In a rule, a keyword could be a value.
    let mut before_rules = words.iter().take_while(|word| **word != "rule");
    let at = before_rules
        .position(|word| matches!(*word, "clone" | "promotable" | "master" | "group" | "bundle"))?;
    let is_pair = |word: &str| word.contains('=');

    let mut ours = vec!["resource", "create", id, agent];
    ours.extend(&words[..at]);
    match &words[at..] {
        ["group", name, rest @ ..] => ours.extend([&["--group", *name], rest].concat()),
        ["bundle", name, rest @ ..] => ours.extend([&["--bundle", *name], rest].concat()),
        ["group" | "bundle"] | [] => return None,
        [_, name, ..] if !is_pair(name) && !matches!(*name, "meta" | "op") => {
            return Some(Err(format!(
                "the new clone is always named {id}-clone; for another name, create {id} alone, and use \
                 {}",
                command!("systole config add clone {} {}", name, id)
            )));
        }
        [kind, rest @ ..] => {
            ours.push(if *kind == "clone" { "--clone" } else { "--promotable" });
            if rest.first().is_some_and(|word| is_pair(word)) {
                ours.push("meta");
            }
            ours.extend(rest);
        }
    }
    Some(Ok(owned(&ours)))
}
