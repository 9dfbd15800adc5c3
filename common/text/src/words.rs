//! Splits text into words and removes quotes and backslashes, without expanding anything.

/// The variants of shell-style quoting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// A POSIX shell: `#` begins a comment, and a newline or one of `|&;<>()` ends a command.
    Shell,
    /// As `Shell`, but a backslash is an ordinary character.
    Verbatim,
    /// Compose and pcs: only white space, quotes and backslashes are special.
    Plain,
    /// As `Plain`, but a standalone `#` begins a comment.
    Crm,
    /// Parameters of agents: as `Plain`, but a backslash escapes any character, even in double quotes.
    Parameter,
}

/// The result of splitting.
#[derive(Debug)]
pub struct Script {
    /// The words of each command. Only a shell has more than one; the file of a redirection counts as one.
    pub commands: Vec<Vec<String>>,
    /// False if the text ends within a quotation, or a parameter ends with a backslash.
    pub is_complete: bool,
}

pub fn script(text: &str, dialect: Dialect) -> Script {
    let (mut commands, mut words, mut word) = (Vec::new(), Vec::new(), None::<String>);
    let (mut quote, mut has_open_escape) = (None, false);
    let is_shell = matches!(dialect, Dialect::Shell | Dialect::Verbatim);
    let is_escaped_in_quotes = |c: &char| match dialect {
        Dialect::Shell => "$`\"\\\n".contains(*c),
        Dialect::Plain | Dialect::Crm => "\"\\".contains(*c),
        Dialect::Parameter => true,
        Dialect::Verbatim => false,
    };
    let is_space =
        |c: char| c.is_ascii_whitespace() || dialect == Dialect::Parameter && c.is_whitespace();
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        let is_alone = chars.peek().is_none_or(char::is_ascii_whitespace);
        match (quote, c) {
            (Some(end), _) if c == end => quote = None,
            (None | Some('"'), '\\') if dialect != Dialect::Verbatim => {
                let escaped = chars.next_if(|next| quote.is_none() || is_escaped_in_quotes(next));
                has_open_escape = dialect == Dialect::Parameter && escaped.is_none();
                if !(is_shell && escaped == Some('\n')) {
                    word.get_or_insert_default().push(escaped.unwrap_or(c));
                }
            }
            (None, '\'' | '"') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (None, '#') if word.is_none() && dialect == Dialect::Crm && is_alone => break,
            (None, '#') if word.is_none() && is_shell => {
                while chars.next_if(|next| *next != '\n').is_some() {}
            }
            (None, _) if is_shell && "\n|&;<>()".contains(c) => {
                words.extend(word.take());
                commands.push(std::mem::take(&mut words));
            }
            (None, _) if is_space(c) => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    commands.push(words);
    commands.retain(|words| !words.is_empty());
    Script { commands, is_complete: quote.is_none() && !has_open_escape }
}

/// The words of a single command; `None` if the text is incomplete or has several commands.
pub fn split(text: &str, dialect: Dialect) -> Option<Vec<String>> {
    let Script { mut commands, is_complete } = script(text, dialect);
    (is_complete && commands.len() < 2).then(|| commands.pop().unwrap_or_default())
}

/// The text that [`Dialect::Parameter`] splits into these words.
pub fn joined(words: &[impl AsRef<str>]) -> String {
    let quoted = |word: &str| {
        if word.is_empty() || word.contains(|c: char| c.is_whitespace() || "'\"\\".contains(c)) {
            format!("'{}'", word.replace('\'', r"'\''"))
        } else {
            word.to_owned()
        }
    };
    let words: Vec<String> = words.iter().map(|word| quoted(word.as_ref())).collect();
    words.join(" ")
}

/// The name of a variable at the start of the text; empty if there is none. Compose has the same rule.
pub fn leading_name(text: &str) -> &str {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    if text.starts_with(|c: char| c.is_ascii_digit()) { "" } else { &text[..end] }
}

#[cfg(test)]
mod tests {
    use super::Dialect::{Crm, Parameter, Plain, Shell};
    use super::*;

    #[test]
    fn joined_words_are_split_unchanged() {
        let words = ["plain", "", "a b", "it's", r#"J={"a":"b"}"#, r"^a\.b\", "x\n\\\ny", "#;*$("];
        assert_eq!(split(&joined(&words), Parameter).unwrap(), words);
    }

    #[test]
    fn a_shell_script_is_split_into_commands() {
        let found = script("# first\npcs a 'b c' \\\n  d=\"e f\"\n\nx y; z 'open\n", Shell);
        let commands: Vec<String> = found.commands.iter().map(|words| words.join("|")).collect();
        assert_eq!(commands, ["pcs|a|b c|d=e f", "x|y", "z|open\n"]);
        assert!(!found.is_complete);
        assert_eq!(split("a 'b c'", Shell).unwrap(), ["a", "b c"]);
        assert_eq!(split(r#""a\b\"c\\" d\e"#, Shell).unwrap(), [r#"a\b"c\"#, "de"]);
        assert_eq!(["a 'b", "a;b", ""].map(|text| split(text, Shell)), [None, None, Some(vec![])]);
    }

    #[test]
    fn dialects_differ_in_escapes_and_comments() {
        let words = |dialect| split(r#""\$\a" #b # c"#, dialect).unwrap().join("|");
        let expected = [r"$\a", r"\$\a|#b|#|c", r"\$\a|#b", "$a|#b|#|c"];
        assert_eq!([Shell, Plain, Crm, Parameter].map(words), expected);
        assert_eq!(
            (split("a\\", Plain), split("a\\", Parameter)),
            (Some(vec!["a\\".into()]), None)
        );
    }
}
