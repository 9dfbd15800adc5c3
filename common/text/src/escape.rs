//! Makes text safe to show: control characters could move a terminal's cursor, or forge a line of a log.

use std::borrow::Cow;
use std::fmt::Write;

/// `text` with all control characters escaped, except for line breaks and tabs.
///
/// Those below U+0020 become `\x1b` and the like, the others `\u009b`. JSON has only the latter unescaped,
/// so it keeps its meaning.
pub fn escaped(text: &str) -> Cow<'_, str> {
    escape(text, |c| c.is_control() && !matches!(c, '\n' | '\t'))
}

/// As [`escaped`], with `\n` for line breaks.
pub fn single_line(text: &str) -> Cow<'_, str> {
    escape(text, |c| c.is_control() && c != '\t' || matches!(c, '\u{2028}' | '\u{2029}'))
}

fn escape(text: &str, is_special: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&is_special) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            _ if !is_special(c) => out.push(c),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            ..' ' => _ = write!(out, "\\x{:02x}", u32::from(c)),
            _ => _ = write!(out, "\\u{:04x}", u32::from(c)),
        }
    }
    Cow::Owned(out)
}

/// Truncates `text` to at most `max` bytes, ending in `...` if shortened.
pub fn shortened(text: &str, max: usize) -> Cow<'_, str> {
    if text.len() <= max {
        return Cow::Borrowed(text);
    }
    Cow::Owned(format!("{}...", &text[..text.floor_char_boundary(max.saturating_sub(3))]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let text = "ü\t\x1b[2J\x07\r\n\x7f\u{9b}";
        assert_eq!(escaped(text), "ü\t\\x1b[2J\\x07\\r\n\\u007f\\u009b");
        assert_eq!(single_line(text), "ü\t\\x1b[2J\\x07\\r\\n\\u007f\\u009b");
    }

    #[test]
    fn truncates_at_character_boundary() {
        assert_eq!(shortened("aüüü", 7), "aüüü");
        assert_eq!(shortened("aüüü", 5), "a...");
    }
}
