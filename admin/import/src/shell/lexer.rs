//! Splits a shell script into simple commands and unexpanded words.

use anyhow::{Context, bail, ensure};
use common_text::words::leading_name;

/// Maximum number of commands in a script, including unrolled loops.
pub(crate) const COMMANDS_MAX: usize = 100_000;
/// Maximum number of words and variables in a script.
const PIECES_MAX: usize = 1_000_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Piece {
    /// Text outside of quotes, in which braces are special.
    Bare(String),
    Quoted(String),
    Variable {
        name: String,
        is_quoted: bool,
    },
    /// An expansion that only a shell can do, such as `$(hostname)`, as it is written.
    Unknown(String),
}

pub(super) type Word = Vec<Piece>;

/// The text of a word without quotes or expansions, such as a reserved word.
pub(super) fn bare(word: &[Piece]) -> Option<&str> {
    match word {
        [Piece::Bare(text)] => Some(text),
        _ => None,
    }
}

/// The operator before a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ControlOperator {
    #[default]
    Sequence,
    And,
    Or,
    Pipe,
}

/// A simple command. Its words include reserved words; parentheses are separate commands.
#[derive(Debug, Default)]
pub(super) struct SimpleCommand {
    pub(super) line: usize,
    pub(super) joint: ControlOperator,
    pub(super) words: Vec<Word>,
    /// Here-document lines.
    pub(super) input: Vec<(usize, Word)>,
    /// The reason why the command cannot be imported.
    pub(super) problem: Option<&'static str>,
    /// Replaces the words for lines in another syntax, see [`commands`].
    pub(super) verbatim: Option<String>,
}

/// A here-document that begins on the next line.
struct PendingHereDoc {
    /// Index of the owning command.
    command: usize,
    delimiter: String,
    expands: bool,
    strips_tabs: bool,
}

struct Lexer<'a> {
    rest: &'a str,
    line: usize,
    pieces: usize,
    notes: &'a mut Vec<String>,
    done: Vec<SimpleCommand>,
    current: SimpleCommand,
    pending: Vec<PendingHereDoc>,
}

/// The commands of a script. A line whose first word satisfies `is_verbatim` is not split.
pub(super) fn commands(
    text: &str,
    is_verbatim: fn(&str) -> bool,
    notes: &mut Vec<String>,
) -> anyhow::Result<Vec<SimpleCommand>> {
    let (done, pending, current) = (Vec::new(), Vec::new(), SimpleCommand::default());
    let mut lexer = Lexer { rest: text, line: 1, pieces: 0, notes, done, current, pending };
    while !lexer.rest.is_empty() {
        let first = lexer.rest.trim_start_matches([' ', '\t']).split(char::is_whitespace).next();
        match first.is_some_and(is_verbatim) {
            true => lexer.verbatim()?,
            false => lexer.command_line()?,
        }
    }
    Ok(lexer.done)
}

impl<'a> Lexer<'a> {
    fn bump(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        self.line += usize::from(c == '\n');
        Some(c)
    }

    /// Consumes `text`, which has no line break, if it comes next.
    fn eat(&mut self, text: &str) -> bool {
        self.rest.strip_prefix(text).map(|rest| self.rest = rest).is_some()
    }

    /// Consumes the rest of the line, including the newline.
    fn physical_line(&mut self) -> &'a str {
        let (line, rest) = self.rest.split_once('\n').unwrap_or((self.rest, ""));
        (self.rest, self.line) = (rest, self.line + 1);
        line
    }

    /// Consumes a backslash at the end of a line.
    fn continuation(&mut self) -> bool {
        let Some(after) = self.rest.strip_prefix('\\') else { return false };
        let end = after.trim_start_matches([' ', '\t']);
        if !end.starts_with('\n') {
            return false;
        }
        if end.len() < after.len() {
            self.notes.push(format!(
                "line {}: there is a space after the backslash at the end of the line; the command is read as \
                 continued, although a shell would end it there",
                self.line
            ));
        }
        self.physical_line();
        true
    }

    fn blanks(&mut self) {
        while self.eat(" ") || self.eat("\t") || self.continuation() {}
    }

    fn verbatim(&mut self) -> anyhow::Result<()> {
        let (line, mut text) = (self.line, String::new());
        loop {
            let part = self.physical_line();
            text.extend([part, "\n"]);
            if !part.trim_end().ends_with('\\') {
                break;
            }
        }
        self.current = SimpleCommand { line, verbatim: Some(text), ..SimpleCommand::default() };
        self.end(ControlOperator::Sequence)
    }

    /// Ends the current command, if there is one.
    fn end(&mut self, next: ControlOperator) -> anyhow::Result<()> {
        if !self.current.words.is_empty() || self.current.verbatim.is_some() {
            ensure!(
                self.done.len() < COMMANDS_MAX,
                "the script has more than {COMMANDS_MAX} commands"
            );
            self.done.push(std::mem::take(&mut self.current));
            self.current.joint = next;
        } else if next != ControlOperator::Sequence {
            self.current.joint = next;
        }
        Ok(())
    }

    fn add(&mut self, line: usize, word: Word) {
        if self.current.words.is_empty() {
            self.current.line = line;
        }
        self.current.words.push(word);
    }

    /// Reads up to the next line break that is neither quoted nor escaped, and the here-documents after it.
    fn command_line(&mut self) -> anyhow::Result<()> {
        // Parentheses among the arguments of a command.
        let mut misplaced = 0_usize;
        loop {
            self.blanks();
            let line = self.line;
            if self.rest.is_empty() || self.rest.starts_with(['#', '\n']) {
                self.physical_line();
                self.end(ControlOperator::Sequence)?;
                return self.here_documents();
            } else if self.eat("&&") {
                self.end(ControlOperator::And)?;
            } else if self.eat("||") {
                self.end(ControlOperator::Or)?;
            } else if self.eat("|&") || self.eat("|") {
                self.end(ControlOperator::Pipe)?;
            } else if self.rest.starts_with(['<', '>']) || self.rest.starts_with("&>") {
                self.redirection()?;
            } else if self.eat(";") || self.eat("&") {
                self.end(ControlOperator::Sequence)?;
            } else if self.eat("()") || self.eat("( )") {
                self.add(line, vec![Piece::Bare("()".to_owned())]);
                self.end(ControlOperator::Sequence)?;
            } else if self.rest.starts_with('(') && !self.current.words.is_empty() {
                self.bump();
                misplaced += 1;
                self.current.problem = Some("the command has an unquoted parenthesis");
            } else if misplaced > 0 && self.eat(")") {
                misplaced -= 1;
            } else if self.rest.starts_with(['(', ')']) {
                let word = vec![Piece::Bare(self.bump().into_iter().collect())];
                self.end(ControlOperator::Sequence)?;
                self.add(line, word);
                self.end(ControlOperator::Sequence)?;
            } else {
                let word = self.word()?;
                let is_number = bare(&word).is_some_and(|text| text.parse::<u8>().is_ok());
                if !is_number || !self.rest.starts_with(['<', '>']) {
                    self.add(line, word);
                }
            }
        }
    }

    fn redirection(&mut self) -> anyhow::Result<()> {
        let operators = ["<<<", "<<-", "<<", "<&", "<", "&>>", "&>", ">>", ">&", ">|", ">"];
        let operator = operators.into_iter().find(|operator| self.eat(operator));
        self.blanks();
        let (line, target) = (self.line, self.word()?);
        match operator.unwrap_or_default() {
            "<<<" => self.current.input = vec![(line, target)],
            operator @ ("<<" | "<<-") => {
                let text = target.iter().map(|piece| match piece {
                    Piece::Bare(text) | Piece::Quoted(text) => text.as_str(),
                    _ => "",
                });
                self.pending.push(PendingHereDoc {
                    command: self.done.len(),
                    delimiter: text.collect(),
                    expands: bare(&target).is_some(),
                    strips_tabs: operator == "<<-",
                });
            }
            "<" if bare(&target) != Some("/dev/null") => {
                self.current.problem =
                    Some("'<' redirects input from a file or begins a placeholder");
            }
            _ => {}
        }
        Ok(())
    }

    fn here_documents(&mut self) -> anyhow::Result<()> {
        for PendingHereDoc { command, delimiter, expands, strips_tabs } in
            std::mem::take(&mut self.pending)
        {
            let (begin, mut input) = (self.line - 1, Vec::new());
            loop {
                ensure!(!self.rest.is_empty(), "line {begin}: unterminated here-document");
                if strips_tabs {
                    self.rest = self.rest.trim_start_matches('\t');
                }
                if self.rest.split('\n').next() == Some(&delimiter) {
                    self.physical_line();
                    break;
                }
                let (line, mut word) = (self.line, Word::new());
                if expands {
                    self.quoted('\n', &mut word)?;
                } else {
                    let text = self.physical_line().to_owned();
                    self.push(&mut word, Piece::Quoted(text))?;
                }
                input.push((line, word));
            }
            if let Some(command) = self.done.get_mut(command) {
                command.input = input;
            }
        }
        Ok(())
    }

    fn push(&mut self, word: &mut Word, piece: Piece) -> anyhow::Result<()> {
        self.pieces += 1;
        ensure!(self.pieces <= PIECES_MAX, "the script has more than {PIECES_MAX} words");
        word.reserve_exact(usize::from(word.is_empty()));
        word.push(piece);
        Ok(())
    }

    fn push_char(&mut self, word: &mut Word, c: char, is_quoted: bool) -> anyhow::Result<()> {
        match (word.last_mut(), is_quoted) {
            (Some(Piece::Quoted(text)), true) | (Some(Piece::Bare(text)), false) => text.push(c),
            (_, true) => self.push(word, Piece::Quoted(c.into()))?,
            (_, false) => self.push(word, Piece::Bare(c.into()))?,
        }
        Ok(())
    }

    fn word(&mut self) -> anyhow::Result<Word> {
        let mut word = Word::new();
        loop {
            while self.continuation() {}
            if self.rest.starts_with(|c| " \t\n|&;<>()".contains(c)) {
                return Ok(word);
            }
            match self.bump() {
                None => return Ok(word),
                Some('\\') => {
                    let c = self.bump().unwrap_or('\\');
                    self.push_char(&mut word, c, true)?;
                }
                Some(mark @ ('\'' | '"')) => self.quoted(mark, &mut word)?,
                Some(c @ ('$' | '`')) => self.expansion(c, false, &mut word)?,
                Some(c) => self.push_char(&mut word, c, false)?,
            }
        }
    }

    /// Reads up to `end`: a quotation mark, or the end of a line in a here-document.
    fn quoted(&mut self, end: char, word: &mut Word) -> anyhow::Result<()> {
        let line = self.line;
        self.push(word, Piece::Quoted(String::new()))?;
        loop {
            let c = self.bump();
            match c.with_context(|| format!("line {line}: unterminated quoted string"))? {
                c if c == end => return Ok(()),
                c if end == '\'' => self.push_char(word, c, true)?,
                '\\' if self.rest.starts_with(['$', '`', '\\', '\n', end]) => {
                    if let Some(c) = self.bump().filter(|c| *c != '\n') {
                        self.push_char(word, c, true)?;
                    }
                }
                c @ ('$' | '`') => self.expansion(c, true, word)?,
                c => self.push_char(word, c, true)?,
            }
        }
    }

    /// Reads what follows a `$` or a backtick.
    fn expansion(&mut self, sign: char, is_quoted: bool, word: &mut Word) -> anyhow::Result<()> {
        let braced = self.rest.strip_prefix('{').map(leading_name);
        let braced =
            braced.filter(|name| !name.is_empty() && self.rest[name.len() + 1..].starts_with('}'));
        let name = braced.unwrap_or_else(|| leading_name(self.rest));
        if sign == '$' && !name.is_empty() {
            self.rest = &self.rest[name.len() + if braced.is_some() { 2 } else { 0 }..];
            return self.push(word, Piece::Variable { name: name.to_owned(), is_quoted });
        }

        let start = self.rest;
        if sign == '`' {
            self.skip_to('`', '`')?;
        } else if self.eat("{") {
            self.skip_to('{', '}')?;
        } else if self.eat("(") {
            self.skip_to('(', ')')?;
        } else if !is_quoted && self.eat("'") {
            self.skip_to('\'', '\'')?;
        } else if self.rest.starts_with(|c: char| c.is_ascii_digit() || "@*#?$!-".contains(c)) {
            self.bump();
        } else {
            return self.push_char(word, sign, is_quoted);
        }

        let source = &start[..start.len() - self.rest.len()];
        self.push(word, Piece::Unknown(format!("{sign}{source}")))
    }

    /// Skips an expansion whose `open` has been read.
    fn skip_to(&mut self, open: char, close: char) -> anyhow::Result<()> {
        let (line, mut depth, mut quote) = (self.line, 1_usize, None);
        while depth > 0 {
            match self.bump() {
                None => bail!("line {line}: unterminated '{open}'"),
                Some('\\') if quote != Some('\'') => _ = self.bump(),
                Some(c) if quote.is_some() => quote = quote.filter(|end| *end != c),
                Some(c) if c == close => depth -= 1,
                Some(c) if c == open => depth += 1,
                Some(c @ ('"' | '\'')) if open != close => quote = Some(c),
                Some(_) => {}
            }
        }
        Ok(())
    }
}
