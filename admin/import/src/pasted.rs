//! Handles commands that were pasted from a web page or a terminal: refuses typographic characters, whose meaning is
//! ambiguous, and strips prompts and command output. Line numbers are preserved.

use anyhow::bail;
use common_text::{Lookalike, lookalike};

use crate::words::line_list;

/// Fails if a script has a typographic character outside of quotes and comments.
pub(super) fn ensure_plain(text: &str) -> anyhow::Result<()> {
    for (number, line) in (1..).zip(text.lines()) {
        let mut previous = ' ';
        for c in unquoted(line) {
            if let Some(odd) = lookalike(c) {
                bail!(odd.in_line(number));
            }
            if matches!(c, '–' | '—' | '−') && matches!(previous, ' ' | '=') {
                bail!(
                    "line {number} contains a typographic dash (U+{:04X}); use - or --",
                    u32::from(c)
                );
            }
            previous = c;
        }
    }
    Ok(())
}

/// The same for the output of a program, whose values may have typographic quotes and dashes.
pub(super) fn ensure_ordinary_spaces(text: &str) -> anyhow::Result<()> {
    for (number, line) in (1..).zip(text.lines()) {
        let mut found = unquoted(line).into_iter().filter_map(lookalike);
        if let Some(odd) = found.find(|odd| !matches!(odd, Lookalike::Quote(_))) {
            bail!(odd.in_line(number));
        }
    }
    Ok(())
}

/// The characters of a line without its comment, and without what is between ordinary quotes.
fn unquoted(line: &str) -> Vec<char> {
    let mut kept = Vec::new();
    let mut open_quote = None;

    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        let begins_word = kept.last().is_none_or(|previous| *previous == ' ');
        let is_escape = c == '\\' && chars.as_str().starts_with(['"', '\'', '\\']);
        match open_quote {
            None | Some('"') if is_escape => _ = chars.next(),
            Some(quote) if c == quote => open_quote = None,
            Some(_) => {}
            None if c == '#' && begins_word && is_comment(line, chars.as_str()) => break,
            None => {
                if c == '"' || c == '\'' {
                    open_quote = Some(c);
                }
                kept.push(c);
            }
        }
    }
    kept
}

/// One warning for all of these lines, because a pasted text may need it on every other one.
pub(super) fn note_on_lines(lines: &[usize], remark: &str) -> Option<String> {
    let (first, others) = lines.split_first()?;
    if others.is_empty() {
        return Some(format!("line {first}: {remark}"));
    }
    Some(format!("line {first}: {remark} (also on {})", line_list(others)))
}

/// Whether a `#` at the start of a word begins a comment, and is neither a prompt nor part of `#uname`.
fn is_comment(line: &str, rest: &str) -> bool {
    (rest.starts_with(' ') || line.trim_start().starts_with('#')) && program(rest).is_none()
}

/// `pcs` or `crm`, if the text starts with that command.
fn program(text: &str) -> Option<&str> {
    let mut words = text.split_whitespace();
    let mut first = words.next()?;
    if first == "sudo" {
        first = words.take(4).find(|word| word.ends_with("pcs") || word.ends_with("crm"))?;
    }
    first.rsplit('/').next().filter(|name| ["pcs", "crm"].contains(name))
}

/// Whether a line is a shell prompt or a call of pcs or crm, so that the lines after it are its output.
pub(super) fn is_command(line: &str) -> bool {
    after_prompt(line).is_some() || program(line.trim_start_matches(['#', ' '])).is_some()
}

/// The text after a shell or crm prompt, if the line has one.
fn after_prompt(line: &str) -> Option<&str> {
    let (prompt, rest) = line.trim_start().split_once(['#', '$'])?;
    let name = prompt.trim_end();
    let is_word = !name.contains(|c: char| c.is_whitespace() || "='\"".contains(c));
    let is_apart = rest.is_empty() || rest.starts_with(' ');
    let is_prompt = match name {
        "" => line.trim_start().starts_with("$ "),
        _ if name.starts_with('[') && name.ends_with(']') => is_word || name.contains('@'),
        _ if !is_word => false,
        _ if name.starts_with("crm(") => true,
        _ if name.contains(":~") || name.contains(":/") => is_apart,
        _ => name == prompt && is_apart && (name.contains('@') || program(rest).is_some()),
    };
    is_prompt.then(|| rest.trim_start())
}

/// Strips prompts and command output. `is_input` returns whether a line that starts with a given word is input even
/// without a prompt.
pub(super) fn without_prompts(
    text: &str,
    is_input: fn(&str) -> bool,
    notes: &mut Vec<String>,
) -> String {
    fn after_hash(line: &str) -> Option<&str> {
        line.trim_start().strip_prefix("# ").filter(|rest| program(rest).is_some())
    }
    let begins_input = |line: &str| {
        program(line).is_some() || line.split_whitespace().next().is_some_and(is_input)
    };
    // A lone '#' is root's prompt in many guides. It begins a comment if the file has any other command.
    let hash_is_prompt = !text.starts_with("#!")
        && !text.lines().any(|line| begins_input(after_prompt(line).unwrap_or(line)));
    let command = |line| after_prompt(line).or_else(|| after_hash(line).filter(|_| hash_is_prompt));
    let is_session = text.lines().any(|line| command(line).is_some());
    if !is_session {
        return text.to_owned();
    }
    if hash_is_prompt && let Some(at) = text.lines().position(|line| after_hash(line).is_some()) {
        let why = "because the file has no other commands";
        notes.push(format!("line {}: '#' is read as a prompt, not as a comment, {why}", at + 1));
    }
    let (mut out, mut is_continued, mut in_output) = (String::new(), false, false);
    // The lines of a here-document have no prompt either.
    let has_output = !text.contains("<<");
    let mut outputs = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let is_blank = line.trim().is_empty() || line.trim_start().starts_with('#');
        let input = match command(line) {
            _ if is_continued => Some(line.trim_start().strip_prefix("> ").unwrap_or(line)),
            None if has_output && !is_blank && !begins_input(line) => None,
            input => input.or(Some(line)),
        };
        if input.is_none() && !in_output {
            outputs.push(number);
        }
        in_output = input.is_none() || (in_output && line.trim().is_empty());
        is_continued = input.is_some_and(|input| input.trim_end().ends_with('\\'));
        out.push_str(input.unwrap_or_default());
        out.push('\n');
    }

    let remark =
        "the text up to the next command has no prompt, so it is skipped as command output";
    notes.extend(note_on_lines(&outputs, remark));
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commands(text: &str) -> (String, Vec<String>) {
        let mut notes = Vec::new();
        (without_prompts(text, |_| false, &mut notes), notes)
    }

    #[test]
    fn a_typographic_character_is_refused_with_its_line() {
        for (line, character) in [
            ("pcs a=“b c”", "a typographic quote (U+201C)"),
            ("pcs a='b' d=1″", "a typographic quote (U+2033)"),
            ("pcs\u{a0}x", "a non-breaking space (U+00A0)"),
            ("pcs x –group", "a typographic dash (U+2013)"),
            ("# pcs \u{200b}x", "an invisible character (U+200B)"),
        ] {
            let error = ensure_plain(&format!("pcs a\n{line}\n")).unwrap_err().to_string();
            assert!(error.starts_with(&format!("line 2 contains {character}")), "{error}");
        }
    }

    #[test]
    fn quoted_text_and_comments_may_have_any_character() {
        ensure_plain("# it’s “x”\npcs a=\"“b”\u{a0}\\\" – c\" # don’t\n").unwrap();
    }

    #[test]
    fn prompts_and_output_are_removed() {
        for prompt in ["[root@a ~]# ", "root@a:/etc# ", "a:~ # ", "$ ", "node1# ", "[ann@a b]$ "] {
            let (text, notes) = commands(&format!("{prompt}pcs a \\\n> b\nAdding (it's\nmore\n"));
            assert_eq!(text, "pcs a \\\nb\n\n\n", "{prompt}");
            assert!(notes.len() == 1 && notes[0].starts_with("line 3"), "{notes:?}");
        }
        assert_eq!(commands("crm(live/a)configure# commit").0, "commit\n");
    }

    #[test]
    fn a_hash_is_only_a_prompt_in_a_file_without_other_commands() {
        assert_eq!(commands("# pcs a\n# why\n").0, "pcs a\n# why\n");
        for text in ["# pcs a\npcs b\n", "#!/bin/sh\n# pcs a\n", "true # pcs a\n"] {
            assert_eq!(commands(text).0, text);
        }
    }
}
