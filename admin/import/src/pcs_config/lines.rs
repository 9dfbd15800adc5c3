//! Lexical structure of a line of pcs output: its label, words and quoting.

use anyhow::{Context, anyhow, ensure};

use crate::words::{Words, shown};

/// pcs indents child lines by one or two spaces, and wrapped continuation lines by at least four.
pub(super) const REST: usize = 4;
/// Minimum terminal width at which pcs wraps lines.
const WIDTH_MIN: usize = 40;
/// What pcs appends to the label of something whose rule does not apply at the moment.
const STATES: [&str; 2] = [" (expired)", " (not yet in effect)"];

/// A line and its child lines.
#[derive(Debug)]
pub(super) struct Line {
    /// 1-based.
    pub(super) number: usize,
    pub(super) indent: usize,
    pub(super) text: String,
    /// Whether the latest heading above the line is that of constraints.
    pub(super) is_constraint: bool,
    pub(super) inner: Vec<Line>,
}

impl Line {
    /// Appends a continuation line. pcs wraps at spaces and after hyphens, and splits only words longer than
    /// a line.
    pub(super) fn add_rest(&mut self, rest: &str, notes: &mut Vec<String>) {
        let last = self.text.rsplit(' ').next().unwrap_or_default();
        let next = rest.split(' ').next().unwrap_or_default();
        let quoted = incomplete(&self.text);
        let after_hyphen = last.ends_with('-') && last.contains(|c: char| c != '-');
        let in_value = quoted.is_none()
            && last.contains('=')
            && !next.contains('=')
            && !next.starts_with('(')
            && self.indent + REST + last.len() + next.len() > WIDTH_MIN;
        if let Some(name) = quoted {
            let note = format!(
                "line {}: the value of {name} spans several lines; check its whitespace",
                self.number
            );
            if notes.last() != Some(&note) {
                notes.push(note);
            }
        }
        if !after_hyphen && !in_value {
            self.text.push(' ');
        }
        self.text.push_str(rest);
    }

    /// `KIND: REST`; the rest may be missing.
    pub(super) fn split(&self) -> (&str, &str) {
        match self.text.split_once(": ") {
            Some((kind, rest)) => (kind, rest.trim_start()),
            None => (self.text.strip_suffix(':').unwrap_or(&self.text), ""),
        }
    }

    /// The kind, without a remark such as `(expired)`.
    pub(super) fn label(&self) -> &str {
        let kind = self.split().0;
        STATES.iter().find_map(|state| kind.strip_suffix(state)).unwrap_or(kind)
    }

    /// The text of a line that must not have nested lines.
    pub(super) fn leaf(&self) -> anyhow::Result<&str> {
        match self.inner.first() {
            None => Ok(&self.text),
            Some(nested) => Err(nested.unexpected()),
        }
    }

    /// The error for a line that does not belong where it is.
    pub(super) fn unexpected(&self) -> anyhow::Error {
        anyhow!("line {}: '{}' is not supported here", self.number, self.shown())
    }

    /// The beginning of the line for a message, without values.
    pub(super) fn shown(&self) -> String {
        shown(self.split().0)
    }

    /// The number of the last nested line, or else the line's own.
    pub(super) fn last_number(&self) -> usize {
        self.inner.last().map_or(self.number, Line::last_number)
    }

    pub(super) fn is_constraint_section(&self) -> bool {
        self.split().0.ends_with(" Constraints")
    }

    pub(super) fn has_open_quote(&self) -> bool {
        incomplete(&self.text).is_some()
    }
}

/// Splits off a trailing `(id:ID)`. pcs prints some ids only on request.
pub(super) fn id_at_end(text: &str) -> (&str, &str) {
    let found = text.strip_suffix(')').and_then(|text| text.rsplit_once("(id:"));
    found.map_or((text, ""), |(text, id)| (text.trim_end(), id.trim()))
}

/// Parses a text that contains only `NAME=VALUE` pairs.
pub(super) fn pairs(text: &str) -> anyhow::Result<Vec<String>> {
    distinct(&words(text)?)
}

/// As [`pairs`], but the text may end with the id of the pair, which is not kept.
pub(super) fn nvpairs(text: &str) -> anyhow::Result<Vec<String>> {
    let mut words = words(text)?;
    words.pop_if(|word| match id_at_end(word) {
        ("", id) => !id.is_empty() && !id.contains(' '),
        _ => false,
    });
    distinct(&words)
}

/// Checks that all words are `NAME=VALUE`, and that no name has two values.
pub(super) fn distinct(words: &[String]) -> anyhow::Result<Vec<String>> {
    let mut words = Words::new(words);
    let pairs = words.pairs()?;
    words.end()?;
    Ok(pairs)
}

/// Splits `WORD NAME=VALUE NAME="A VALUE" (WORDS)`. Unquotes values, keeps brackets.
pub(super) fn words(text: &str) -> anyhow::Result<Vec<String>> {
    let (mut words, mut rest) = (Vec::new(), text.trim_start());
    while !rest.is_empty() {
        let (word, after) = first_word(rest)?;
        words.push(word);
        rest = after.trim_start();
    }
    Ok(words)
}

fn first_word(text: &str) -> anyhow::Result<(String, &str)> {
    if text.starts_with('(') {
        let end = text.find(')').context("unclosed bracket")?;
        return Ok((text[..=end].to_owned(), &text[end + 1..]));
    }
    let (word, after) = text.split_at(text.find(' ').unwrap_or(text.len()));
    let Some((name, _)) = word.split_once('=') else { return Ok((word.to_owned(), after)) };
    let value = &text[name.len() + 1..];
    // pcs quotes only values with a space or `=`; other quotes are part of the value.
    let end = end_of_quoted(value).filter(|end| value[1..*end].contains([' ', '=']));
    let Some(end) = end else { return Ok((word.to_owned(), after)) };
    Ok((format!("{name}={}", unquoted(name, &value[..=end])?), &value[end + 1..]))
}

/// Parses the whole text as one value.
pub(super) fn value(name: &str, text: &str) -> anyhow::Result<String> {
    match end_of_quoted(text) {
        Some(end) if end + 1 == text.len() && text.contains(' ') => unquoted(name, text),
        _ => Ok(text.to_owned()),
    }
}

/// Position of a value's closing quote.
fn end_of_quoted(value: &str) -> Option<usize> {
    let mark = value.chars().next().filter(|c| matches!(c, '"' | '\''))?;
    let ends_word = |at: &usize| value[at + 1..].is_empty() || value[at + 1..].starts_with(' ');
    let ends = || value.match_indices(mark).map(|(at, _)| at).skip(1).filter(ends_word);
    // A value may also end in a backslash.
    ends().find(|at| !value[..*at].ends_with('\\')).or_else(|| ends().last())
}

/// Removes the quotes around a value.
fn unquoted(name: &str, value: &str) -> anyhow::Result<String> {
    let inner = &value[1..value.len() - 1];
    if value.starts_with('\'') {
        return Ok(inner.to_owned());
    }
    // Until 0.10.13 and 0.11.2, pcs did not escape inner quotes.
    let is_bare = |(at, _): (usize, &str)| !inner[..at].ends_with('\\');
    ensure!(
        !inner.match_indices('"').any(is_bare),
        "the value of {name} contains quotation marks, so its end is ambiguous; escape each of them with a \
         backslash in the file"
    );
    Ok(inner.replace("\\\"", "\""))
}

/// The name of an unterminated quoted value at the end of the text.
fn incomplete(text: &str) -> Option<&str> {
    let mut rest = text;
    loop {
        let (before, value) = rest.split_once('=')?;
        let end = if !value.starts_with(['"', '\'']) {
            value.find(' ')?
        } else if let Some(end) = end_of_quoted(value) {
            end + 1
        } else {
            return before.rsplit(' ').next();
        };
        rest = &value[end..];
    }
}
