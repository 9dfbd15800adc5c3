//! Repairs commands pasted from a web page or a terminal, preserving line numbers.

use common_text::{
    DOUBLE_QUOTES, Lookalike, SINGLE_QUOTES, is_typographic_quote, is_unusual_space, lookalike,
};

use crate::words::line_list;

pub(super) const SPACE_REPLACED: &str =
    "a non-breaking or other Unicode space is read as an ordinary space";
pub(super) const INVISIBLE_REMOVED: &str = "an invisible character is ignored";

pub(super) fn is_invisible(c: char) -> bool {
    matches!(lookalike(c), Some(Lookalike::Invisible(_)))
}

/// The lines of each kind of repair. A pasted text may need one on every line, so each kind gets one warning.
#[derive(Default)]
pub(super) struct Repairs(Vec<(&'static str, Vec<usize>)>);

impl Repairs {
    pub(super) fn add(&mut self, line: usize, repair: &'static str) {
        match self.0.iter_mut().find(|(known, _)| *known == repair) {
            Some((_, lines)) => lines.push(line),
            None => self.0.push((repair, vec![line])),
        }
    }

    pub(super) fn report(self, notes: &mut Vec<String>) {
        for (repair, lines) in self.0 {
            let mut note = format!("line {}: {repair}", lines[0]);
            if lines.len() > 1 {
                note.push_str(&format!(" (also on {})", line_list(&lines[1..])));
            }
            notes.push(note);
        }
    }
}

/// Converts quotes, spaces and dashes to ASCII, and strips prompts and command output. `is_input` returns
/// whether a line starting with a given word is input even without a prompt.
pub(super) fn repaired(text: &str, is_input: fn(&str) -> bool, notes: &mut Vec<String>) -> String {
    let mut plain = String::with_capacity(text.len());
    let mut repairs = Repairs::default();
    for (number, line) in (1..).zip(text.lines()) {
        for change in normalize_typography(line, &mut plain) {
            repairs.add(number, change);
        }
        plain.push('\n');
    }
    repairs.report(notes);

    without_prompts(&plain, is_input, notes)
}

/// Appends a line, replacing typographic characters outside quotes. Returns what was found.
fn normalize_typography(line: &str, out: &mut String) -> Vec<&'static str> {
    let (mut found, mut rest) = (Vec::new(), line);
    let mut tell = |text: &'static str| {
        if !found.contains(&text) {
            found.push(text);
        }
    };
    let (mut quote, mut previous) = (None, ' ');
    // Once a search for the closing quote has failed, all later ones would.
    let mut may_close = [true; 2];
    while let Some(c) = rest.chars().next() {
        rest = &rest[c.len_utf8()..];
        let mut plain = c;
        match quote {
            _ if c == '\\' && quote != Some('\'') && rest.starts_with(['"', '\'', '\\']) => {
                out.push(c);
                plain = char::from(rest.as_bytes()[0]);
                rest = &rest[1..];
            }
            Some(end) => quote = quote.filter(|_| c != end),
            None if c == '"' || c == '\'' => quote = Some(c),
            None if c == '#' && previous == ' ' && is_comment(line, rest) => {
                out.push(c);
                out.push_str(rest);
                break;
            }
            None if is_unusual_space(c) => {
                tell(SPACE_REPLACED);
                plain = ' ';
            }
            None if is_invisible(c) => {
                tell(INVISIBLE_REMOVED);
                continue;
            }
            None if matches!(c, '–' | '—' | '−') && matches!(previous, ' ' | '=') => {
                tell("a typographic dash is read as '-', or as '--' before an option");
                let is_score = rest.starts_with(|c: char| !c.is_ascii_lowercase());
                if !is_score && !rest.starts_with("inf") && !rest.starts_with("f ") {
                    out.push('-');
                }
                plain = '-';
            }
            None if is_typographic_quote(c) => {
                let (kind, mark, marks) = if DOUBLE_QUOTES.contains(&c) {
                    (0, '"', DOUBLE_QUOTES)
                } else {
                    (1, '\'', SINGLE_QUOTES)
                };
                let opens = matches!(previous, ' ' | '\t' | '=') && may_close[kind];
                let is_end = |c: char| c == mark || marks.contains(&c);
                match opens.then(|| rest.split_once(is_end)).flatten() {
                    Some((inner, after)) => {
                        tell("typographic quotes are read as ordinary quotes");
                        out.push(mark);
                        out.push_str(inner);
                        (plain, rest) = (mark, after);
                    }
                    None => {
                        may_close[kind] &= !opens;
                        tell("a typographic quote is kept as part of a word");
                    }
                }
            }
            None => {}
        }
        out.push(plain);
        previous = plain;
    }
    found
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

fn without_prompts(text: &str, is_input: fn(&str) -> bool, notes: &mut Vec<String>) -> String {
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
    let mut outputs = Repairs::default();
    for (number, line) in (1..).zip(text.lines()) {
        let is_blank = line.trim().is_empty() || line.trim_start().starts_with('#');
        let input = match command(line) {
            _ if is_continued => Some(line.trim_start().strip_prefix("> ").unwrap_or(line)),
            None if has_output && !is_blank && !begins_input(line) => None,
            input => input.or(Some(line)),
        };
        if input.is_none() && !in_output {
            outputs.add(
                number,
                "the text up to the next command has no prompt, so it is skipped as command output",
            );
        }
        in_output = input.is_none() || (in_output && line.trim().is_empty());
        is_continued = input.is_some_and(|input| input.trim_end().ends_with('\\'));
        out.push_str(input.unwrap_or_default());
        out.push('\n');
    }
    outputs.report(notes);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn repair(text: &str) -> (String, Vec<String>) {
        let mut notes = Vec::new();
        (repaired(text, |_| false, &mut notes), notes)
    }

    #[test]
    fn typographic_characters_are_replaced_with_a_warning() {
        let (text, notes) = repair("pcs a=“b c” d=”1″\npcs\u{a0}x –group –100\npcs Bob’s\n");
        assert_eq!(text, "pcs a=\"b c\" d=\"1\"\npcs x --group -100\npcs Bob’s\n");
        let lines: Vec<&str> = notes.iter().map(|note| &note[..6]).collect();
        assert_eq!(lines, ["line 1", "line 2", "line 2", "line 3"]);
    }

    #[test]
    fn a_repair_on_many_lines_has_one_warning() {
        let (_, notes) = repair(&"pcs\u{a0}a\n".repeat(400));
        let others = "(also on lines 2, 3, 4, 5, 6 and 394 more)";
        assert_eq!(notes, [format!("line 1: {SPACE_REPLACED} {others}")]);
    }

    #[test]
    fn quoted_text_and_comments_stay_as_they_are() {
        let text = "# it’s “x”\npcs a=\"“b”\u{a0}\\\" – c\" # don’t\n";
        assert_eq!(repair(text), (text.to_owned(), Vec::new()));
    }

    #[test]
    fn prompts_and_output_are_removed() {
        for prompt in ["[root@a ~]# ", "root@a:/etc# ", "a:~ # ", "$ ", "node1# ", "[ann@a b]$ "] {
            let (text, notes) = repair(&format!("{prompt}pcs a \\\n> b\nAdding (it's\nmore\n"));
            assert_eq!(text, "pcs a \\\nb\n\n\n", "{prompt}");
            assert!(notes.len() == 1 && notes[0].starts_with("line 3"), "{notes:?}");
        }
        assert_eq!(repair("crm(live/a)configure# commit").0, "commit\n");
    }

    #[test]
    fn a_hash_is_only_a_prompt_in_a_file_without_other_commands() {
        assert_eq!(repair("# pcs a\n# why\n").0, "pcs a\n# why\n");
        for text in ["# pcs a\npcs b\n", "#!/bin/sh\n# pcs a\n", "true # pcs a\n"] {
            assert_eq!(repair(text).0, text);
        }
    }
}
