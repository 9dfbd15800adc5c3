//! Answers a command that does not exist with the one that was probably meant.

use clap::Command;

use crate::examples::visible;

/// The most commands that an answer names. More would be no help.
const NAMED_MAX: usize = 4;

/// Words of other programs, each with ours for the same, in the order of preference.
const SYNONYMS: &[(&[&str], &[&str])] = &[
    (&["list", "ls", "ps"], &["list", "status", "show"]),
    (&["status", "show", "get", "info", "inspect", "describe"], &["status", "show", "list"]),
    (&["add", "new", "create"], &["create", "add", "deploy"]),
    (&["remove", "rm", "del", "delete", "destroy", "drop", "down"], &["delete", "remove"]),
    (&["set", "update", "edit", "change", "modify", "configure"], &["update", "set", "deploy"]),
    (&["up", "apply", "install", "upgrade", "scale"], &["deploy"]),
    (&["failover", "switch", "move", "migrate"], &["switchover", "move"]),
    (&["drain", "cordon"], &["standby"]),
    (&["undrain", "uncordon"], &["unstandby"]),
    (&["log"], &["logs"]),
    (&["grow", "extend"], &["resize"]),
    (&["undo", "revert", "rollback"], &["undo", "rollback"]),
];

/// Other names for our nouns.
const NOUNS: &[(&[&str], &str)] = &[
    (&["db", "pg", "postgres", "postgresql"], "database"),
    (&["application", "compose", "container", "stack"], "app"),
    (&["service", "rsc"], "resource"),
    (&["drbd"], "volume"),
];

/// The answer, if `words` do not name a command, and resemble one.
pub(super) fn answer(words: &[&str], command: &Command) -> Option<String> {
    let mut parent = command;
    let mut known = 0;
    while let Some(verb) = words.get(known).and_then(|word| parent.find_subcommand(word)) {
        parent = verb;
        known += 1;
    }

    let word = *words.get(known)?;
    if !parent.has_subcommands() || word == "help" {
        return None;
    }

    let path = &words[..known];
    let mut meant =
        Vec::from_iter(synonym(parent, word).map(|verb| [path, &[verb]].concat().join(" ")));
    if meant.is_empty() && known == 0 {
        meant.extend(other_noun(command, word, words.get(1).copied()));
    }
    if meant.is_empty() {
        meant = elsewhere(command, &words[..=known]);
    }
    if meant.is_empty() || meant.len() > NAMED_MAX {
        return None;
    }

    let quoted = Vec::from_iter(meant.iter().map(|path| format!("'systole {path}'")));
    Some(format!("use {}", quoted.join(" or ")))
}

/// The verb of `parent` that means the same as `word`.
fn synonym(parent: &Command, word: &str) -> Option<&'static str> {
    let rows = SYNONYMS.iter().filter(|(theirs, _)| theirs.contains(&word));
    // At the top, these words are commands with a meaning of their own.
    let is_verb = |verb: &&str| {
        parent.find_subcommand(verb).is_some()
            && !(parent.get_name() == "systole" && *verb == "update")
    };
    rows.flat_map(|(_, ours)| ours.iter().copied()).find(is_verb)
}

/// The command for a noun in the plural or with another name, and its verb if that is known.
fn other_noun(command: &Command, word: &str, verb: Option<&str>) -> Option<String> {
    let singular = word.strip_suffix('s').unwrap_or(word);
    let renamed =
        NOUNS.iter().find(|(theirs, _)| theirs.contains(&word) || theirs.contains(&singular));
    let noun = command.find_subcommand(renamed.map_or(singular, |(_, ours)| ours))?;

    let verb = verb.unwrap_or("list");
    let verb = noun.find_subcommand(verb).map(Command::get_name).or_else(|| synonym(noun, verb));
    Some([Some(noun.get_name()), verb].into_iter().flatten().collect::<Vec<_>>().join(" "))
}

/// The commands that end with these words, or with a synonym of the last one.
fn elsewhere(command: &Command, words: &[&str]) -> Vec<String> {
    let Some((last, path)) = words.split_last() else { return Vec::new() };
    let rows = SYNONYMS.iter().filter(|(theirs, _)| theirs.contains(last));
    let all = visible(command);

    for verb in std::iter::once(*last).chain(rows.flat_map(|(_, ours)| ours.iter().copied())) {
        let ending = format!(" {}", [path, &[verb]].concat().join(" "));
        let found = Vec::from_iter(
            all.iter().map(|(path, _)| path).filter(|path| path.ends_with(&ending)).cloned(),
        );
        if !found.is_empty() {
            return found;
        }
    }
    Vec::new()
}
