//! Builds the tree of lines from their indentation.
//!
//! The text may have passed through a web page, a mail or an editor, which change the width of the indentation
//! and wrap lines. Every line ends up in the tree, or in the text of the line that it continues.

use anyhow::ensure;

use super::lines::{Line, REST};
use super::{RESOURCES, SECTIONS};
use crate::pasted::{ensure_ordinary_spaces, is_command, note_on_lines};

/// Maximum nesting depth. Without nested rules, pcs needs eight levels.
const DEPTH_MAX: usize = 32;
const TAB_WIDTH: usize = 8;
/// The labels of the parts of a resource.
const PARTS: [&str; 6] =
    ["Attributes", "Description", "Meta Attributes", "Meta Attrs", "Operations", "Utilization"];
/// Other labels that begin a nested line.
const LABELS: [&str; 21] = [
    "Constraint",
    "Date Spec",
    "Disabled on",
    "Docker",
    "Duration",
    "Enabled on",
    "Expression",
    "Heuristics",
    "Meta options",
    "Model",
    "Network",
    "Node",
    "Options",
    "Podman",
    "Port Mapping",
    "Recipient",
    "Recipients",
    "Resource Set",
    "Rule",
    "Rules",
    "Storage Mapping",
];
/// The labels of messages that pcs prints between its output.
const MESSAGES: [&str; 3] = ["Deprecation Warning", "Error", "Warning"];

#[derive(Default)]
struct Tree {
    /// The latest line, preceded by the lines that contain it.
    open: Vec<Line>,
    outermost: Vec<Line>,
    /// The numbers of the lines without indentation that continue the previous one.
    reflowed: Vec<usize>,
}

/// Parses the top-level lines. Warns about values that may have lost a space.
pub(super) fn parse(text: &str, notes: &mut Vec<String>) -> anyhow::Result<Vec<Line>> {
    ensure_ordinary_spaces(text)?;

    let mut tree = Tree::default();
    let mut follows_gap = false;
    for (number, raw) in (1..).zip(text.lines()) {
        let text = plain(raw);
        if text.is_empty() {
            follows_gap = true;
            continue;
        }

        let is_constraint = tree.open.first().is_some_and(Line::is_constraint_section);
        let line = Line { number, indent: indent(raw), text, is_constraint, inner: Vec::new() };
        tree.add(line, follows_gap, notes)?;
        follows_gap = false;
    }

    tree.close(0);
    notes.extend(note_on_lines(&tree.reflowed, "the line is read as the rest of the previous one"));
    Ok(tree.outermost)
}

/// A line without its indentation, and with spaces for its tabs. A quoted value keeps those if the rest of the line has
/// none, because then they were not added by copying.
pub(super) fn plain(line: &str) -> String {
    let text = line.trim();
    let mut unquoted = text.split('"').step_by(2);
    if unquoted.any(|part| part.contains('\t')) { text.replace('\t', " ") } else { text.to_owned() }
}

/// The width of a line's indentation, in columns.
fn indent(line: &str) -> usize {
    let mut width = 0;
    for c in line.chars() {
        match c {
            '\t' => width += TAB_WIDTH - width % TAB_WIDTH,
            c if c.is_whitespace() => width += 1,
            _ => break,
        }
    }
    width
}

impl Tree {
    fn add(
        &mut self,
        line: Line,
        follows_gap: bool,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        // The first line of a pasted text often loses its indentation, so the name decides.
        if is_section(&line) {
            self.close(0);
            self.open.push(line);
            return Ok(());
        }

        if self.open.first().is_none_or(|outermost| line.indent <= outermost.indent) {
            return self.add_unindented(line, follows_gap, notes);
        }

        if self.is_wrapped(&line)
            && let Some(last) = self.open.last_mut()
        {
            last.add_rest(&line.text, notes);
            return Ok(());
        }

        self.close(line.indent);
        ensure!(self.open.len() < DEPTH_MAX, "line {} is nested too deeply", line.number);
        self.open.push(line);
        Ok(())
    }

    /// Adds a line that is neither a known section nor nested in one.
    fn add_unindented(
        &mut self,
        line: Line,
        follows_gap: bool,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        let label = line.split().0;
        let is_in_resource =
            self.open.first().is_some_and(|top| RESOURCES.contains(&top.split().0));
        // Otherwise, resources would be imported without their parameters.
        ensure!(
            !(is_in_resource && PARTS.contains(&label)),
            "line {}: '{label}' is not indented below its resource; save the output of pcs to a file \
             instead of copying it",
            line.number
        );

        let may_be_heading = follows_gap && !self.open.is_empty() && !line.text.contains('=');
        if is_command(&line.text) {
            self.close(0);
            self.outermost.push(line);
        } else if is_heading(&line) || may_be_heading {
            // An unknown section does not belong to the constraints above it.
            let is_constraint = line.is_constraint && (has_label(&line) || !is_heading(&line));
            self.close(0);
            self.open.push(Line { is_constraint, ..line });
        } else if let Some(last) = self.open.last_mut().filter(|last| is_reflowed(last, &line)) {
            self.reflowed.push(line.number);
            last.add_rest(&line.text, notes);
        } else {
            // A pager's prompt or a remark does not end the section around it.
            self.outermost.push(line);
        }
        Ok(())
    }

    /// Whether pcs has wrapped the latest line, and this is its rest.
    fn is_wrapped(&self, line: &Line) -> bool {
        let (last, step) = match &self.open[..] {
            [] => return false,
            [only] if is_section(only) => return false,
            [section, ..] if section.text == "Tags:" => return false,
            [only] => (only, 0),
            [outermost, first, ..] => {
                (&self.open[self.open.len() - 1], first.indent - outermost.indent)
            }
        };

        // If a level is as wide as a continuation, an editor has changed the indentation.
        let is_deep = line.indent >= last.indent + REST.max(2 * step);
        is_deep && (last.has_open_quote() || !has_label(line))
    }

    /// Closes the open lines that cannot be parents at this indentation.
    fn close(&mut self, indent: usize) {
        while let Some(line) = self.open.pop_if(|line| line.indent >= indent) {
            match self.open.last_mut() {
                Some(outer) => outer.inner.push(line),
                None => self.outermost.push(line),
            }
        }
    }
}

fn is_section(line: &Line) -> bool {
    match line.split() {
        // A resource set lists its members after the same label.
        ("Resources", members) => members.is_empty() && line.text.ends_with(':'),
        (label, _) => SECTIONS.contains(&label) && line.text.contains(':'),
    }
}

/// Whether a line has the form of a heading, known or not.
fn is_heading(line: &Line) -> bool {
    let label = line.split().0;
    label.len() < line.text.len()
        && label.starts_with(|c: char| c.is_ascii_uppercase())
        && label.chars().all(|c| c.is_ascii_alphabetic() || " /".contains(c))
        && !MESSAGES.contains(&label)
}

fn has_label(line: &Line) -> bool {
    let label = line.split().0;
    let is_known = RESOURCES.contains(&label) || PARTS.contains(&label) || LABELS.contains(&label);
    (is_known && line.text.contains(':')) || line.text.starts_with("Level ")
}

/// Whether an unindented line is evidently the rest of `last`, as a mail program wraps it.
fn is_reflowed(last: &Line, line: &Line) -> bool {
    if is_section(last) || MESSAGES.contains(&line.split().0) {
        return false;
    }

    let first_word = line.text.split(' ').next().unwrap_or_default();
    last.has_open_quote()
        || (last.text.contains('=') && first_word.contains('='))
        || line.text.ends_with(')')
}
