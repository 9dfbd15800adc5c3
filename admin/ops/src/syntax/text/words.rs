//! Tokenizer for the configuration text.

use anyhow::{bail, ensure};
use common_text::{Lookalike, lookalike};

/// Each word becomes an element or an attribute, and each entry a document.
const WORDS_MAX: usize = 500_000;
const ENTRIES_MAX: usize = 50_000;

/// An entry with its starting line; 0 if it does not come from a text.
pub(super) struct Entry {
    pub(super) line: usize,
    pub(super) words: Vec<String>,
}

/// Splits a text into entries.
///
/// # Errors
/// If a quote is not closed, or the first line is a continuation line.
pub(super) fn entries(text: &str) -> anyhow::Result<Vec<Entry>> {
    ensure!(
        text.split_whitespace().nth(WORDS_MAX).is_none(),
        "the input is too large: it has more than {WORDS_MAX} words"
    );
    admin_base::complexity::check_configuration(text.as_bytes()).map_err(anyhow::Error::msg)?;

    let mut entries: Vec<Entry> = Vec::new();
    let mut word: Option<String> = None;
    let mut quote: Option<(char, usize)> = None;
    for (number, line) in (1..).zip(text.lines()) {
        let continues = line.starts_with(char::is_whitespace);
        match entries.last_mut() {
            _ if quote.is_some() => word.get_or_insert_default().push('\n'),
            // XML is kept verbatim.
            Some(last) if continues && is_xml(&last.words) => {
                last.words[2].extend([line, "\n"]);
                continue;
            }
            _ if line.trim().is_empty() || line.trim_start().starts_with('#') => continue,
            last if continues => {
                let text = "the line is indented, but there is no entry to continue";
                ensure!(last.is_some(), "line {number}: {text}");
            }
            _ => entries.push(Entry { line: number, words: Vec::new() }),
        }
        ensure!(
            entries.len() <= ENTRIES_MAX,
            "the input is too large: it has more than {ENTRIES_MAX} entries"
        );
        let Some(entry) = entries.last_mut() else { continue };
        let mut chars = line.chars();
        while let Some(c) = chars.next() {
            match (quote, c) {
                (Some((end, _)), _) if c == end => quote = None,
                (None, '\\') if !chars.as_str().is_empty() && chars.as_str().trim().is_empty() => {
                    bail!("line {number}: whitespace follows the trailing backslash; remove both")
                }
                (None | Some(('"', _)), '\\') => {
                    // A trailing backslash, which other tools require for continuation, is ignored.
                    let next = chars.next();
                    next.into_iter().for_each(|next| word.get_or_insert_default().push(next));
                }
                (None, '\'' | '"') => {
                    quote = Some((c, number));
                    word.get_or_insert_default();
                }
                (None, _) if c.is_whitespace() => entry.words.extend(word.take()),
                (None, _) => {
                    check_unquoted(c, word.as_deref(), number)?;
                    word.get_or_insert_default().push(c);
                }
                _ => word.get_or_insert_default().push(c),
            }
        }
        if quote.is_none() {
            entry.words.extend(word.take());
            if matches!(&entry.words[..], [kind, _] if kind == "xml") {
                entry.words.push(String::new());
            }
        }
    }
    let open = quote.map_or(0, |(_, line)| line);
    ensure!(quote.is_none(), "line {open}: unterminated quoted string");
    Ok(entries)
}

/// Rejects a character that was probably pasted from a document. `before` is the start of its token.
fn check_unquoted(c: char, before: Option<&str>, line: usize) -> anyhow::Result<()> {
    let begins = before.is_none_or(|before| before.ends_with('='));
    match lookalike(c).filter(|odd| begins || !matches!(odd, Lookalike::Quote(_))) {
        Some(odd) => bail!(
            "line {line} contains {odd}; {}. If it is intentional, put the word in straight quotes",
            odd.remedy()
        ),
        None => Ok(()),
    }
}

fn is_xml(words: &[String]) -> bool {
    words.len() == 3 && words[0] == "xml"
}

/// Maximum line width, unless a single token is longer.
const WIDTH: usize = 96;

/// Joins tokens into wrapped lines, indenting continuation lines.
pub(super) fn join(words: &[String]) -> String {
    let (mut text, mut width) = (String::new(), 0);
    for word in words {
        let word =
            quoted(word, |c| !c.is_whitespace() && !"'\"\\".contains(c) && lookalike(c).is_none());
        let length = word.chars().count();
        match width {
            0 => {}
            // At the beginning of a line, '#' would begin a comment.
            _ if width + length >= WIDTH && !word.starts_with('#') => {
                text.push_str("\n        ");
                width = 8;
            }
            _ => {
                text.push(' ');
                width += 1;
            }
        }
        text.push_str(&word);
        width += length;
    }
    text
}

fn quoted(word: &str, is_plain: impl Fn(char) -> bool) -> String {
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        // Prefer double quotes where they are equivalent and more readable.
        false if word.contains('\'') && !word.contains(['"', '\\', '$', '`', '!']) => {
            format!("\"{word}\"")
        }
        false => format!("'{}'", word.replace('\'', "'\\''")),
    }
}
