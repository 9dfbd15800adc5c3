//! Expands variables and braces in the words of a script.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};

use super::lexer::{Piece, Word};
use crate::words::WORDS_MAX;

/// Maximum total bytes produced by a script's expansions.
const BYTES_MAX: usize = 16 << 20;
/// Fixed cost per word or piece, so that empty ones are bounded too.
const OVERHEAD: usize = 1;

/// The variables whose values are known from the script itself.
#[derive(Default)]
pub(super) struct Variables {
    pub(super) known: BTreeMap<String, String>,
    produced: usize,
    /// Braces have been expanded since this was last reset.
    pub(super) had_braces: bool,
}

impl Variables {
    /// Fails once the expansions exceed the size limit.
    pub(super) fn ensure_bounded(&self) -> anyhow::Result<()> {
        ensure!(
            self.produced <= BYTES_MAX,
            "the script is too large: more than {} MiB with its variables and loops expanded",
            BYTES_MAX >> 20
        );
        Ok(())
    }

    fn count(&mut self, bytes: usize) -> anyhow::Result<()> {
        self.produced += bytes + OVERHEAD;
        self.ensure_bounded()
    }

    fn value(&mut self, piece: &Piece) -> anyhow::Result<String> {
        let text = match piece {
            Piece::Bare(text) | Piece::Quoted(text) => text.clone(),
            Piece::Variable { name, .. } => self.known.get(name).cloned().with_context(|| {
                format!("the value of ${name} is not known; assign it a fixed value in the script")
            })?,
            Piece::Unknown(_) => {
                bail!("only a shell can expand '$' or '`' here; write the literal value instead")
            }
        };
        self.count(text.len())?;
        Ok(text)
    }

    /// Expands without field splitting: for an assigned value or a here-document line.
    pub(super) fn text(&mut self, word: &[Piece]) -> anyhow::Result<String> {
        word.iter().map(|piece| self.value(piece)).collect()
    }

    /// Approximates the arguments of a skipped command: what cannot be expanded stays as it is written.
    pub(super) fn sketch(&mut self, words: &[Word]) -> anyhow::Result<Vec<String>> {
        let mut arguments = Vec::new();
        for word in words {
            let mut text = String::new();
            for piece in word {
                let part = match piece {
                    Piece::Bare(part) | Piece::Quoted(part) | Piece::Unknown(part) => part.clone(),
                    Piece::Variable { name, .. } => {
                        self.known.get(name).cloned().unwrap_or_else(|| format!("${name}"))
                    }
                };
                self.count(part.len())?;
                text.push_str(&part);
            }

            if matches!(word[..], [Piece::Variable { is_quoted: false, .. }]) {
                arguments.extend(text.split_whitespace().take(WORDS_MAX).map(str::to_owned));
            } else {
                arguments.push(text);
            }
            if arguments.len() >= WORDS_MAX {
                break;
            }
        }
        Ok(arguments)
    }

    /// Expands words into arguments.
    pub(super) fn fields(&mut self, words: &[Word]) -> anyhow::Result<Vec<String>> {
        let mut fields = Vec::new();
        for word in words {
            // In reverse order.
            let mut open = vec![word.clone()];
            while let Some(word) = open.pop() {
                match self.alternatives(&word)? {
                    Some(all) => open.extend(all.into_iter().rev()),
                    None => self.split(&word, &mut fields)?,
                }
                ensure!(
                    fields.len() + open.len() <= WORDS_MAX,
                    "the command has more than {WORDS_MAX} words"
                );
            }
        }
        Ok(fields)
    }

    fn split(&mut self, word: &[Piece], fields: &mut Vec<String>) -> anyhow::Result<()> {
        let mut field = None::<String>;
        for piece in word {
            let value = self.value(piece)?;
            match piece {
                Piece::Variable { is_quoted: false, .. } => {
                    for c in value.chars() {
                        match c {
                            ' ' | '\t' | '\n' => fields.extend(field.take()),
                            _ => field.get_or_insert_default().push(c),
                        }
                        ensure!(
                            fields.len() <= WORDS_MAX,
                            "the command has more than {WORDS_MAX} words"
                        );
                    }
                }
                _ => field.get_or_insert_default().push_str(&value),
            }
        }
        fields.extend(field);
        Ok(())
    }

    /// The words for the first `{a,b}` or `{1..3}` in a word, if it has one.
    fn alternatives(&mut self, word: &[Piece]) -> anyhow::Result<Option<Vec<Word>>> {
        let size = |piece: &Piece| match piece {
            Piece::Bare(text)
            | Piece::Quoted(text)
            | Piece::Variable { name: text, .. }
            | Piece::Unknown(text) => text.len() + size_of::<Piece>(),
        };
        let mut is_open = false;
        for (at, piece) in word.iter().enumerate() {
            let Piece::Bare(text) = piece else { continue };
            let is_list = text.contains(',') || text.contains("..");
            ensure!(
                !(is_open && is_list),
                "braces that contain quotes or variables are not supported"
            );
            let Some((before, items, after)) = braces(text)? else {
                is_open = text.rfind('{') > text.rfind('}');
                let is_begun = is_open && text.rfind(',') > text.rfind('{') && at + 1 < word.len();
                ensure!(!is_begun, "braces that contain quotes or variables are not supported");
                continue;
            };
            self.had_braces = true;
            self.count(items.len() * word.iter().map(size).sum::<usize>())?;
            let with = |item: String| {
                let mut word = word.to_vec();
                word[at] = Piece::Bare(format!("{before}{item}{after}"));
                word
            };
            return Ok(Some(items.into_iter().map(with).collect()));
        }
        Ok(None)
    }
}

/// The first list or range in braces, with the text before and after it.
fn braces(text: &str) -> anyhow::Result<Option<(&str, Vec<String>, &str)>> {
    let mut open = Vec::new();
    for (at, sign) in text.match_indices(['{', '}']) {
        if sign == "{" {
            open.push(at);
            continue;
        }
        let Some(begin) = open.pop() else { continue };
        let inner = &text[begin + 1..at];
        if !inner.contains(',') && !inner.contains("..") {
            ensure!(!inner.contains('{') || open.len() < 2, "nested braces are not supported");
            continue;
        }
        ensure!(open.is_empty() && !inner.contains('{'), "nested braces are not supported");
        let items = match inner.split_once("..").filter(|_| !inner.contains(',')) {
            Some((from, to)) => range(from, to).context("the range in braces is not supported")?,
            None => inner.split(',').take(WORDS_MAX + 1).map(str::to_owned).collect(),
        };
        return Ok(Some((&text[..begin], items, &text[at + 1..])));
    }
    Ok(None)
}

/// Ascending numbers, padded with zeros if the first one is.
fn range(from: &str, to: &str) -> Option<Vec<String>> {
    let width = if from.len() > 1 && from.starts_with('0') { from.len().max(to.len()) } else { 0 };
    let (from, to) = (from.parse::<u32>().ok()?, to.parse::<u32>().ok()?);
    let numbers = (from..=to).take(WORDS_MAX + 1).map(|number| format!("{number:0width$}"));
    (from <= to && width < 16).then(|| numbers.collect())
}
