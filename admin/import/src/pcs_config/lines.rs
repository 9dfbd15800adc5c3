//! Lexical structure of pcs output: indentation, words and quoting.

use admin_ops::edit::pair;
use anyhow::{Context, ensure};

/// Maximum nesting depth. Without nested rules, pcs needs eight levels.
const DEPTH_MAX: usize = 32;
/// pcs indents child lines by one or two spaces, and wrapped continuation lines by at least four.
const REST: usize = 4;
/// Minimum terminal width at which pcs wraps lines.
const WIDTH_MIN: usize = 40;

/// A line and its child lines.
#[derive(Debug)]
pub(super) struct Line {
    /// 1-based.
    pub(super) number: usize,
    indent: usize,
    pub(super) text: String,
    pub(super) inner: Vec<Line>,
}

/// Parses the top-level lines. Warns about values that may have lost a space.
pub(super) fn lines(text: &str, notes: &mut Vec<String>) -> anyhow::Result<Vec<Line>> {
    let (mut open, mut outermost): (Vec<Line>, Vec<Line>) = (Vec::new(), Vec::new());
    for (number, line) in (1..).zip(text.lines()) {
        let text = line.trim();
        if text.is_empty() {
            continue;
        }
        let indent = line.len() - line.trim_start().len();
        close(&mut open, &mut outermost, indent);
        ensure!(open.len() < DEPTH_MAX, "line {number} is nested too deeply");
        let begun = open.last_mut();
        match begun.filter(|line| indent >= line.indent + REST && line.inner.is_empty()) {
            Some(line) => line.add_rest(text, notes),
            None => open.push(Line { number, indent, text: text.to_owned(), inner: Vec::new() }),
        }
    }
    close(&mut open, &mut outermost, 0);
    Ok(outermost)
}

/// Closes the open lines that cannot be parents at this indentation.
fn close(open: &mut Vec<Line>, outermost: &mut Vec<Line>, indent: usize) {
    while let Some(line) = open.pop_if(|line| line.indent >= indent) {
        open.last_mut().map_or(&mut *outermost, |outer| &mut outer.inner).push(line);
    }
}

impl Line {
    /// Appends a continuation line. pcs wraps at spaces and after hyphens, and splits only words longer than
    /// a line.
    fn add_rest(&mut self, rest: &str, notes: &mut Vec<String>) {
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
}

/// Splits off a trailing `(id:ID)`. pcs prints some ids only on request.
pub(super) fn id_at_end(text: &str) -> (&str, &str) {
    let found = text.strip_suffix(')').and_then(|text| text.rsplit_once("(id:"));
    found.map_or((text, ""), |(text, id)| (text.trim_end(), id.trim()))
}

/// All `NAME=VALUE` pairs of a text that otherwise contains only ids.
pub(super) fn pairs(text: &str) -> anyhow::Result<Vec<String>> {
    let words = words(text)?.into_iter().filter(|word| !word.starts_with('('));
    let check = |word: String| {
        pair(&word)?;
        anyhow::Ok(word)
    };
    words.map(check).collect()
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
