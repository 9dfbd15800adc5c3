//! The tokens of a statement.
//!
//! A parser can only consume tokens from the front, and [`ImportState::statement`](crate::ImportState::statement)
//! rejects a statement with leftover tokens, so an unknown token cannot be dropped silently.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};
pub(super) use common_text::words::Dialect;

/// Maximum number of words per statement.
pub(super) const WORDS_MAX: usize = 10_000;
/// Maximum characters of a word shown in a message.
const SHOWN_MAX: usize = 60;
/// Maximum line numbers listed in a message; the rest are counted.
const LINES_MAX: usize = 5;

/// The operators in the conditions of rules, and the types that they can compare.
pub(super) const COMPARISONS: [&str; 6] = ["lt", "gt", "lte", "gte", "eq", "ne"];
pub(super) const TYPES: [&str; 4] = ["string", "integer", "number", "version"];

/// The words that have not been consumed yet.
pub(super) struct Words<'a> {
    rest: &'a [String],
}

impl<'a> Words<'a> {
    pub(super) fn new(words: &'a [String]) -> Words<'a> {
        Words { rest: words }
    }

    pub(super) fn peek(&self) -> Option<&'a str> {
        self.ahead(0)
    }

    /// The word after the next `count` ones.
    pub(super) fn ahead(&self, count: usize) -> Option<&'a str> {
        self.rest.get(count).map(String::as_str)
    }

    pub(super) fn take_if(&mut self, fits: impl FnOnce(&str) -> bool) -> Option<&'a str> {
        let word = self.peek().filter(|word| fits(word))?;
        self.rest = &self.rest[1..];
        Some(word)
    }

    /// The next word, which is required; `what` names it for the error.
    pub(super) fn take(&mut self, what: &str) -> anyhow::Result<&'a str> {
        self.take_if(|word| !word.is_empty()).with_context(|| format!("{what} is missing"))
    }

    pub(super) fn take_while(&mut self, fits: impl Fn(&str) -> bool) -> Vec<&'a str> {
        std::iter::from_fn(|| self.take_if(&fits)).collect()
    }

    /// Consumes the next word if it is this one.
    pub(super) fn accept(&mut self, keyword: &str) -> bool {
        self.take_if(|word| word == keyword).is_some()
    }

    /// Consumes the next word if it matches a keyword, ignoring case. Returns the canonical spelling.
    pub(super) fn keyword(&mut self, keywords: &[&'static str]) -> Option<&'static str> {
        let keyword = one_of(self.peek()?, keywords)?;
        self.rest = &self.rest[1..];
        Some(keyword)
    }

    /// Consumes the next word if it begins with `prefix`, and returns the rest of it.
    pub(super) fn prefixed(&mut self, prefix: &str) -> Option<&'a str> {
        self.take_if(|word| word.starts_with(prefix)).map(|word| &word[prefix.len()..])
    }

    /// Consumes the `NAME=VALUE` words that follow.
    ///
    /// # Errors
    /// If a name has two values, as one of them would be lost.
    pub(super) fn pairs(&mut self) -> anyhow::Result<Vec<String>> {
        let (mut pairs, mut known) = (Vec::new(), BTreeMap::new());
        while let Some(word) = self.take_if(is_pair) {
            let name = name_of(word);
            match known.insert(name, word) {
                None => pairs.push(word.to_owned()),
                Some(other) => ensure!(other == word, "{} has two different values", shown(name)),
            }
        }
        Ok(pairs)
    }

    /// Fails if a word is left.
    pub(super) fn end(&self) -> anyhow::Result<()> {
        match self.peek() {
            None => Ok(()),
            Some(word) => bail!("'{}' is not expected or not supported here", shown(word)),
        }
    }
}

/// Whether a word is `NAME=VALUE`. In crm, `$` and `@` begin ids and references.
pub(super) fn is_pair(word: &str) -> bool {
    word.contains('=') && !word.starts_with(['=', '$', '@'])
}

/// The name in `NAME=VALUE`.
pub(super) fn name_of(pair: &str) -> &str {
    pair.split_once('=').map_or(pair, |(name, _)| name)
}

/// The value of the first `NAME=VALUE` with this name.
pub(super) fn value_of<'a>(pairs: &'a [String], name: &str) -> Option<&'a str> {
    pairs.iter().find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

/// The keyword that equals `word`, ignoring case.
pub(super) fn one_of(word: &str, keywords: &[&'static str]) -> Option<&'static str> {
    keywords.iter().copied().find(|keyword| keyword.eq_ignore_ascii_case(word))
}

/// Formats a word for a message: truncated, and without its value, which may be a password.
pub(super) fn shown(word: &str) -> String {
    let name = word.split_inclusive('=').next().unwrap_or_default();
    let begin: String = name.chars().take(SHOWN_MAX).collect();
    if begin.len() < word.len() { begin + "…" } else { begin }
}

/// Formats line numbers for a message, such as `lines 3, 4, 7 and 20 more`.
pub(super) fn line_list(lines: &[usize]) -> String {
    let first: Vec<String> = lines.iter().take(LINES_MAX).map(usize::to_string).collect();
    let first = first.join(", ");
    match lines.len() {
        1 => format!("line {first}"),
        count if count <= LINES_MAX => format!("lines {first}"),
        count => format!("lines {first} and {} more", count - LINES_MAX),
    }
}

/// Splits a statement into words.
pub(super) fn split(text: &str, dialect: Dialect) -> anyhow::Result<Vec<String>> {
    let words =
        common_text::words::split(text, dialect).context("a quotation mark is not closed")?;
    ensure!(words.len() <= WORDS_MAX, "the statement has more than {WORDS_MAX} words");
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_backslashes_are_removed() {
        let words = split(r#"a="say \"b c\" d:\e \\" 'x "y\' f\ g #uname '' # z"#, Dialect::Crm);
        assert_eq!(words.unwrap(), [r#"a=say "b c" d:\e \"#, "x \"y\\", "f g", "#uname", ""]);
        assert_eq!(split("run #1 # x", Dialect::Plain).unwrap(), ["run", "#1", "#", "x"]);
        assert!(split("a 'b", Dialect::Plain).is_err());
    }

    #[test]
    fn messages_show_no_values() {
        let all = ["password=a", "password=b"].map(str::to_owned);
        let error = Words::new(&all).pairs().unwrap_err().to_string();
        assert_eq!(error, "password has two different values");
        assert!(Words::new(&all).end().unwrap_err().to_string().starts_with("'password=…' is"));
    }
}
