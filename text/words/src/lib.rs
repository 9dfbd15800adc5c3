//! Splits text into commands and words as a shell does, without expanding anything.

/// A command of a script.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Command {
    /// Starting line, 1-based.
    pub(crate) line: usize,
    pub(crate) words: Vec<String>,
    /// A shell would perform variable or command substitution.
    pub(crate) expands: bool,
}

/// A tokenized script.
#[derive(Debug, Default)]
pub(crate) struct Script {
    pub(crate) commands: Vec<Command>,
    /// 1-based line of an unterminated quote; the remaining text is in the last word.
    pub(crate) open_quote: Option<usize>,
}

/// Splits a script. The file of a redirection counts as another command.
pub(crate) fn script(text: &str) -> Script {
    let mut commands = vec![Command::default()];
    let mut word: Option<String> = None;
    let (mut quote, mut line) = (None, 1);
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let begun = line;
        line += usize::from(c == '\n');
        match (quote, c) {
            (Some((end, _)), _) if c == end => quote = None,
            (None | Some(('"', _)), '\\') => {
                let next = chars.next();
                line += usize::from(next == Some('\n'));
                // Within quotes, a backslash escapes only these characters.
                let stays = quote.is_some() && !next.is_some_and(|next| "$`\"\\\n".contains(next));
                let next = next.filter(|next| *next != '\n');
                let kept = stays.then_some('\\').into_iter().chain(next);
                kept.for_each(|c| word.get_or_insert_default().push(c));
            }
            (None, '\'' | '"') => {
                quote = Some((c, begun));
                word.get_or_insert_default();
            }
            (None, '#') if word.is_none() => {
                while chars.next().is_some_and(|c| c != '\n') {}
                line += 1;
                commands.push(Command::default());
            }
            (None, _) if " \t\n|&;<>()".contains(c) => {
                finish(&mut commands, word.take(), begun);
                if !matches!(c, ' ' | '\t') {
                    commands.push(Command::default());
                }
            }
            _ => {
                if let (Some(command), '$' | '`', None | Some(('"', _))) =
                    (commands.last_mut(), c, quote)
                {
                    command.expands = true;
                }
                word.get_or_insert_default().push(c);
            }
        }
    }
    finish(&mut commands, word, line);
    commands.retain(|command| !command.words.is_empty());
    Script { commands, open_quote: quote.map(|(_, line)| line) }
}

fn finish(commands: &mut [Command], word: Option<String>, line: usize) {
    if let (Some(command), Some(word)) = (commands.last_mut(), word) {
        if command.words.is_empty() {
            command.line = line;
        }
        command.words.push(word);
    }
}

/// Splits a single command into words.
pub(crate) fn split(text: &str) -> anyhow::Result<Vec<String>> {
    let Script { mut commands, open_quote } = script(text);
    anyhow::ensure!(open_quote.is_none(), "a quotation mark is missing in: {text}");
    anyhow::ensure!(commands.len() < 2, "quote the characters |&;<>() and # in: {text}");
    Ok(commands.pop().unwrap_or_default().words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tracks_line_numbers_and_removes_quotes() {
        let found = script("# first\npcs a 'b c' \\\n  d=\"e f\"\n\nx y; z 'open\n");
        let plain: Vec<(usize, String)> =
            found.commands.iter().map(|c| (c.line, c.words.join("|"))).collect();
        assert_eq!(plain[..2], [(2, "pcs|a|b c|d=e f".to_owned()), (5, "x|y".to_owned())]);
        assert_eq!(found.open_quote, Some(5));
        assert_eq!(split("a 'b c'").unwrap(), ["a", "b c"]);
        assert_eq!(split(r#""a\b\"c\\" d\e"#).unwrap(), [r#"a\b"c\"#, "de"]);
        let expands = |text| script(text).commands.iter().any(|command| command.expands);
        assert_eq!(["a $b", "a \"`b`\"", "a '$b' \\$c"].map(expands), [true, true, false]);
        assert!(split("a 'b").is_err() && split("a;b").is_err() && split("").unwrap().is_empty());
    }
}
