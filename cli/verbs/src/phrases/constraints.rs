//! The forms of `pcs constraint` that create a constraint.

use admin_ops::configure::resource::words::infinity;
use admin_ops::syntax::text::for_shell;
use cib_model::Role;
use common_text::command;

use super::{Translation, owned};

const ACTIONS: [&str; 4] = ["start", "stop", "promote", "demote"];

/// Translates the words after `constraint`. `None` if they are not in a form of pcs.
pub(super) fn translate(words: &[&str]) -> Option<Translation> {
    let ours = match words {
        // These are our own forms, even if a resource has the name of a keyword.
        ["order" | "colocation", _, "then" | "with", _] => return None,
        [kind @ ("order" | "colocation"), "set", rest @ ..] if rest.len() > 1 => sets(kind, rest),
        ["order", rest @ ..] => order(rest)?,
        ["colocation", "add", rest @ ..] if rest.len() > 1 => colocation(rest)?,
        ["colocation", rest @ ..] if rest.len() > 2 => colocation(rest)?,
        ["location", "add", id, resource, node, score] => {
            let preference = format!("{node}={}", score.trim_start_matches("score="));
            Ok(owned(&["location", resource, "prefers", &preference, "--id", id]))
        }
        ["location", resource, "rule", rest @ ..] => rule(resource, rest),
        ["ticket", "add", ticket, rest @ ..] if !rest.is_empty() => ticket_of(ticket, rest)?,
        _ => return None,
    };
    Some(ours.map(|words| std::iter::once("constraint".to_owned()).chain(words).collect()))
}

/// Splits off the `NAME=VALUE` words at the end.
fn split_pairs<'a>(words: &'a [&'a str]) -> (&'a [&'a str], &'a [&'a str]) {
    let pairs = words.iter().rev().take_while(|word| word.contains('=')).count();
    words.split_at(words.len() - pairs)
}

/// A resource, which may follow a qualifier: an action or a role.
fn qualified<'a>(
    words: &[&'a str],
    is_qualifier: impl Fn(&str) -> bool,
) -> Option<(Option<&'a str>, &'a str)> {
    match *words {
        [resource] => Some((None, resource)),
        [qualifier, resource] if is_qualifier(qualifier) => Some((Some(qualifier), resource)),
        _ => None,
    }
}

fn is_role(word: &str) -> bool {
    Role::parse(word).is_some()
}

/// Appends pcs's options as ours, which have the same names.
fn with_options(mut ours: Vec<String>, pairs: &[&str], known: &[&str]) -> Translation {
    for pair in pairs {
        let name = pair.split('=').next().unwrap_or_default();
        if !known.contains(&name) {
            let kind = &ours[0];
            return Err(format!(
                "{} has no option '{name}'; use {}",
                command!("systole constraint {}", kind),
                command!("systole config add {} ID … {}", kind, pair)
            ));
        }
        ours.push(format!("--{pair}"));
    }
    Ok(ours)
}

/// `[ACTION] FIRST then [ACTION] SECOND [OPTIONS]`
fn order(words: &[&str]) -> Option<Translation> {
    let (words, pairs) = split_pairs(words);
    let at = words.iter().position(|word| *word == "then")?;
    let is_action = |word: &str| ACTIONS.contains(&word);
    let (first_action, first) = qualified(&words[..at], is_action)?;
    let (then_action, then) = qualified(&words[at + 1..], is_action)?;

    let mut ours = owned(&["order", first, "then", then]);
    ours.extend(first_action.map(|action| format!("--first-action={action}")));
    // In pcs, the second action is `start` whatever the first one is.
    let then_action = then_action.or(first_action.map(|_| "start"));
    ours.extend(then_action.map(|action| format!("--then-action={action}")));
    Some(with_options(ours, pairs, &["id", "kind", "symmetrical", "first-action", "then-action"]))
}

/// `[ROLE] RESOURCE with [ROLE] OTHER [SCORE] [OPTIONS]`; old versions of pcs omit `with`.
fn colocation(words: &[&str]) -> Option<Translation> {
    let (mut words, pairs) = split_pairs(words);
    let is_score = |word: &&str| word.parse::<i32>().is_ok() || infinity(word).is_some();
    let score = words.last().copied().filter(is_score);
    if score.is_some() {
        words = &words[..words.len() - 1];
    }

    let (dependent, primary) = match words.iter().position(|word| *word == "with") {
        Some(at) => (&words[..at], &words[at + 1..]),
        None if words.len() == 2 => words.split_at(1),
        None => return None,
    };
    let (role, resource) = qualified(dependent, is_role)?;
    let (with_role, with) = qualified(primary, is_role)?;

    let mut ours = owned(&["colocation", resource, "with", with]);
    ours.extend(score.map(|score| format!("--score={score}")));
    ours.extend(role.map(|role| format!("--role={role}")));
    ours.extend(with_role.map(|role| format!("--with-role={role}")));
    Some(with_options(ours, pairs, &["id", "score"]))
}

/// `WORDS [set WORDS]… [setoptions OPTIONS]`
fn sets(kind: &str, words: &[&str]) -> Translation {
    let end = words.iter().position(|word| *word == "setoptions").unwrap_or(words.len());
    let pairs = words.get(end + 1..).unwrap_or_default();

    let mut ours = vec![kind.to_owned()];
    for set in words[..end].split(|word| *word == "set") {
        ours.push(format!("--set={}", set.join(" ")));
    }
    let known: &[&str] =
        if kind == "order" { &["id", "kind", "symmetrical"] } else { &["id", "score"] };
    with_options(ours, pairs, known)
}

/// `[OPTIONS] EXPRESSION`, whose expression may be one word.
fn rule(resource: &str, words: &[&str]) -> Translation {
    let is_option = |word: &&&str| word.contains('=') && !word.contains(' ');
    let (options, expression) = words.split_at(words.iter().take_while(is_option).count());

    let mut rule = Vec::new();
    let mut pairs = Vec::new();
    for option in options {
        match option.split_once('=').unwrap_or_default() {
            ("score", score) => rule.push(format!("score={}", infinity(score).unwrap_or(score))),
            ("role", role) => {
                rule.push(format!("role={}", Role::parse(role).map_or(role, |r| r.text())))
            }
            ("score-attribute", _) => rule.push((*option).to_owned()),
            _ => pairs.push(*option),
        }
    }
    rule.push(match expression {
        [whole] => (*whole).to_owned(),
        words => for_shell(&owned(words)),
    });

    let ours =
        vec!["location".to_owned(), resource.to_owned(), format!("--rule={}", rule.join(" "))];
    with_options(ours, &pairs, &["id"])
}

/// `[ROLE] RESOURCE [OPTIONS]`
fn ticket_of(ticket: &str, words: &[&str]) -> Option<Translation> {
    let (words, pairs) = split_pairs(words);
    let (role, resource) = qualified(words, is_role)?;

    let mut ours = owned(&["ticket", ticket, resource]);
    ours.extend(role.map(|role| format!("--role={role}")));
    Some(with_options(ours, pairs, &["id", "loss-policy"]))
}
