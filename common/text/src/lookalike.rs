//! Characters that word processors and web pages substitute for ASCII. Commands copied from them look right
//! but mean something else.

use std::fmt;

/// A character that is invisible or easily mistaken for another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lookalike {
    /// A space other than U+0020, such as the non-breaking one.
    Space(char),
    /// A typographic quote.
    Quote(char),
    /// A zero-width character.
    Invisible(char),
}

/// What kind of lookalike this is, if any.
pub fn lookalike(c: char) -> Option<Lookalike> {
    match c {
        '\u{a0}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{205f}' | '\u{3000}' => {
            Some(Lookalike::Space(c))
        }
        '‘' | '’' | '‚' | '“' | '”' | '„' | '′' | '″' | '«' | '»' => {
            Some(Lookalike::Quote(c))
        }
        '\u{ad}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2060}' | '\u{feff}' => {
            Some(Lookalike::Invisible(c))
        }
        _ => None,
    }
}

impl Lookalike {
    /// The first lookalike in a name, where none is valid.
    pub fn in_name(name: &str) -> Option<Lookalike> {
        name.chars().find_map(lookalike)
    }

    /// The first lookalike in a value that is probably a mistake. Quotes only count at the start, because
    /// elsewhere they are usually intentional.
    pub fn in_value(value: &str) -> Option<Lookalike> {
        let is_odd = |found: &Lookalike| !matches!(found, Lookalike::Quote(_));
        let first = value.chars().next().and_then(lookalike);
        first.or_else(|| value.chars().filter_map(lookalike).find(is_odd))
    }

    /// The message for a line that is refused because of it.
    pub fn in_line(self, line: impl fmt::Display) -> String {
        format!("line {line} contains {self}; {}", self.remedy())
    }

    /// Advice for the user.
    pub fn remedy(self) -> &'static str {
        match self {
            Lookalike::Space(_) => "replace it with an ordinary space",
            Lookalike::Quote(_) => "use a straight quote, or remove it",
            Lookalike::Invisible(_) => "type the text again",
        }
    }
}

impl fmt::Display for Lookalike {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, c) = match *self {
            Lookalike::Space(c @ ('\u{a0}' | '\u{202f}')) => ("a non-breaking space", c),
            Lookalike::Space(c) => ("a typographic space", c),
            Lookalike::Quote(c) => ("a typographic quote", c),
            Lookalike::Invisible(c) => ("an invisible character", c),
        };
        write!(f, "{kind} (U+{:04X})", u32::from(c))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_spaces_but_not_quotes_within_values() {
        let found = |value| Lookalike::in_value(value).map(|found| found.to_string());
        assert_eq!(found("Büro’s “main” server"), None);
        assert_eq!(found("“a”").unwrap(), "a typographic quote (U+201C)");
        assert_eq!(found("a\u{a0}b=c").unwrap(), "a non-breaking space (U+00A0)");
        assert_eq!(found("a\u{200b}").unwrap(), "an invisible character (U+200B)");
    }
}
