//! Results as text or XML.
//!
//! A tool describes its results once, through [`Out`]. As text, they are printed as nested lists;
//! as XML, they are collected in `pacemaker-result`, which ends with the exit status.

use std::borrow::Cow;
use std::io::Write;

use admin_base::error::ToolError;
use admin_base::exit::exit_text;
use admin_base::print::for_stdout;
use cib_xml::{escape_text, open_tag};
use common_text::{escaped, single_line};

use crate::args::{ParsedArgs, quoted};
use crate::html::Page;

/// The version of the XML schema that the results follow.
pub const API_VERSION: &str = "2.38";

/// The Pacemaker version reported to other programs.
pub(crate) const RELEASE: &str = "3.0.2";

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Text,
    Xml,
    /// HTML, for tools that support it.
    Html,
    /// No output.
    Silent,
}

/// Part of an XML result.
#[derive(Clone, Debug)]
enum Part {
    Element(Element),
    Text(String),
    /// Text that is inserted without escaping.
    Raw(String),
}

/// An element of an XML result.
#[derive(Clone, Debug)]
pub struct Element {
    name: String,
    attrs: Vec<(String, String)>,
    parts: Vec<Part>,
}

impl Element {
    /// An empty element.
    pub fn new(name: &str) -> Element {
        Element { name: name.into(), attrs: Vec::new(), parts: Vec::new() }
    }

    /// Whether the element has this name.
    pub fn is(&self, name: &str) -> bool {
        self.name == name
    }

    /// Adds an attribute.
    pub fn attr(mut self, name: &str, value: impl ToString) -> Element {
        self.attrs.push((name.into(), value.to_string()));
        self
    }

    /// Adds an attribute if there is a value.
    pub fn maybe(self, name: &str, value: Option<impl ToString>) -> Element {
        match value {
            Some(value) => self.attr(name, value),
            None => self,
        }
    }

    /// Adds a child.
    pub fn child(mut self, child: Element) -> Element {
        self.push(child);
        self
    }

    /// Adds a child.
    pub fn push(&mut self, child: Element) {
        self.parts.push(Part::Element(child));
    }

    /// Adds text.
    pub fn text(mut self, text: impl Into<String>) -> Element {
        self.parts.push(Part::Text(text.into()));
        self
    }

    /// Adds text without escaping it.
    pub fn raw(mut self, text: impl Into<String>) -> Element {
        self.parts.push(Part::Raw(text.into()));
        self
    }

    /// The exit status and the output of a program.
    pub(crate) fn command(code: i32, stdout: &str, stderr: &str) -> Element {
        let mut command = Element::new("command").attr("code", code);
        for (source, text) in [("stdout", stdout), ("stderr", stderr)] {
            if !text.is_empty() {
                command.push(Element::new("output").attr("source", source).raw(text));
            }
        }
        command
    }

    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// A copy of an XML node.
    pub fn of(node: cib_xml::Node<'_>) -> Element {
        let mut out = Element::new(node.name());
        out.attrs = node.attrs().map(|(n, v)| (n.to_string(), v.to_string())).collect();
        for child in node.all_children() {
            match child.kind() {
                cib_xml::Kind::Element => out.push(Element::of(child)),
                cib_xml::Kind::Text => out.parts.push(Part::Text(child.text().into())),
                cib_xml::Kind::Comment => {}
            }
        }
        out
    }

    fn write(&self, depth: usize, out: &mut String) {
        out.extend(std::iter::repeat_n("  ", depth));
        open_tag(&self.name, self.attrs.iter().map(|(n, v)| (n.as_str(), v.as_str())), out);
        if self.parts.is_empty() {
            out.push_str("/>\n");
            return;
        }
        out.push('>');
        let elements = self.parts.iter().all(|p| matches!(p, Part::Element(_)));
        if elements {
            out.push('\n');
        }
        for part in &self.parts {
            match part {
                Part::Element(e) => e.write(if elements { depth + 1 } else { 0 }, out),
                Part::Text(t) => escape_text(t, out),
                Part::Raw(t) => {
                    out.push_str("<![CDATA[");
                    out.push_str(&t.replace("]]>", "]]]]><![CDATA[>"));
                    out.push_str("]]>");
                }
            }
        }
        if elements {
            out.extend(std::iter::repeat_n("  ", depth));
        }
        out.push_str("</");
        out.push_str(&self.name);
        out.push_str(">\n");
    }

    /// The element as XML text.
    pub fn to_text(&self) -> String {
        let mut out = String::new();
        self.write(0, &mut out);
        out
    }
}

/// The output of a tool.
pub struct Out {
    pub tool: String,
    pub format: Format,
    /// Whether to print as little as possible.
    pub quiet: bool,
    /// Number of `--verbose` flags.
    pub verbose: usize,
    request: String,
    stack: Vec<Element>,
    errors: Vec<String>,
    /// Open lists; the title of a list is printed with its first entry.
    lists: usize,
    /// Whether an empty line is pending.
    spaced: bool,
    /// The output file, if it is not standard output.
    path: Option<String>,
    buffer: String,
    /// HTML page options.
    pub(crate) page: Page,
    /// Whether XML has the outermost element of `crm_mon --as-xml`, which has no exit status.
    pub(crate) as_crm_mon: bool,
}

impl Out {
    /// Creates the output for the command line of `tool`.
    ///
    /// # Errors
    /// If the format is unknown or the file cannot be created.
    pub fn new(tool: &str, args: &[String], given: &ParsedArgs) -> Result<Out, String> {
        let format = match given.get("output-as") {
            None | Some("text" | "console") => Format::Text,
            Some("xml") => Format::Xml,
            Some("html") => Format::Html,
            Some("none") => Format::Silent,
            Some(other) => return Err(format!("Invalid value for --output-as: {other}")),
        };
        let path = given.get("output-to").filter(|path| *path != "-").map(str::to_string);
        if let Some(path) = &path {
            common_fs::volatile::write(path, "").map_err(|e| format!("Cannot open {path}: {e}"))?;
        }
        Ok(Out {
            tool: tool.into(),
            format,
            quiet: given.has("quiet"),
            verbose: given.count("verbose"),
            request: quoted(tool, args),
            stack: Vec::new(),
            errors: Vec::new(),
            lists: 0,
            spaced: false,
            path,
            buffer: String::new(),
            page: Page::of(given),
            as_crm_mon: false,
        })
    }

    /// For a tool that only supports text.
    pub fn plain(tool: &str) -> Out {
        Out {
            tool: tool.into(),
            format: Format::Text,
            quiet: false,
            verbose: 0,
            request: tool.into(),
            stack: Vec::new(),
            errors: Vec::new(),
            lists: 0,
            spaced: false,
            path: None,
            buffer: String::new(),
            page: Page::default(),
            as_crm_mon: false,
        }
    }

    /// Whether results are XML.
    pub fn is_xml(&self) -> bool {
        self.format == Format::Xml
    }

    /// Whether results are text, or a page made from it.
    fn is_text(&self) -> bool {
        matches!(self.format, Format::Text | Format::Html)
    }

    /// Prints data, escaped only on a terminal; does nothing in XML mode.
    pub fn print(&mut self, text: &str) {
        self.print_with_controls(&self.data(text));
    }

    /// Prints a bare value on one line, for scripts.
    pub(crate) fn value(&mut self, value: &str) {
        self.print(value);
        self.print("\n");
    }

    fn data<'a>(&self, text: &'a str) -> Cow<'a, str> {
        if self.has_file() { Cow::Borrowed(text) } else { for_stdout(text) }
    }

    /// Prints text with the tool's own control sequences.
    pub(crate) fn print_with_controls(&mut self, text: &str) {
        if self.is_text() {
            self.buffer.push_str(text);
            self.spaced = true;
        }
    }

    /// Prints a line, as an entry of the innermost open list.
    pub fn item(&mut self, text: &str) {
        if self.is_text() {
            if self.lists > 0 {
                self.buffer.extend(std::iter::repeat_n("  ", self.lists));
                self.buffer.push_str("* ");
            }
            self.buffer.push_str(&single_line(text));
            self.buffer.push('\n');
            self.spaced = true;
        }
    }

    /// Prints a line that is not part of a list.
    pub fn line(&mut self, text: &str) {
        if self.is_text() {
            self.buffer.push_str(&escaped(text));
            self.buffer.push('\n');
            self.spaced = true;
        }
    }

    /// Opens a list with a title.
    pub fn open(&mut self, title: &str) {
        self.item(&format!("{title}:"));
        self.indent();
    }

    /// Opens a list without a title.
    pub fn indent(&mut self) {
        self.lists += 1;
        self.no_spacer();
    }

    /// Prints an empty line, if something was printed before in the same list.
    pub fn spacer(&mut self) {
        if self.is_text() && self.spaced {
            self.buffer.push('\n');
        }
    }

    /// Skips the next empty line.
    pub fn no_spacer(&mut self) {
        self.spaced = false;
    }

    /// Closes the innermost list.
    pub fn close(&mut self) {
        self.lists = self.lists.saturating_sub(1);
        self.spaced = true;
    }

    /// Adds to the XML result.
    pub fn xml(&mut self, element: Element) {
        if self.format == Format::Xml {
            match self.stack.last_mut() {
                Some(top) => top.push(element),
                None => self.stack.push(Element::new("").child(element)),
            }
        }
    }

    /// Reports an error verbatim.
    pub fn error(&mut self, text: &str) {
        if self.format == Format::Xml {
            self.errors.push(text.into());
        } else {
            self.flush();
            errln!("{text}");
        }
    }

    /// Reports an error, prefixed with the tool name.
    pub fn fail(&mut self, text: &str) {
        let text = format!("{}: {text}", self.tool);
        self.error(&text);
    }

    /// Converts a tool's result to an exit status, reporting any error.
    pub(crate) fn status(&mut self, done: Result<i32, ToolError>) -> i32 {
        done.unwrap_or_else(|ToolError { exit, text }| {
            if !text.is_empty() {
                self.fail(&text);
            }
            exit
        })
    }

    /// The output that has not been written yet.
    #[cfg(test)]
    pub(crate) fn take(&mut self) -> String {
        std::mem::take(&mut self.buffer)
    }

    /// Whether results go to a file.
    pub(crate) fn has_file(&self) -> bool {
        self.path.is_some()
    }

    /// Redirects the output to this file.
    pub(crate) fn set_file(&mut self, path: &str) {
        self.path = Some(path.to_string());
    }

    /// Writes the output; a page only once it is complete.
    pub fn flush(&mut self) {
        if self.format == Format::Html {
            return;
        }
        let text = std::mem::take(&mut self.buffer);
        let written = match &self.path {
            Some(path) => std::fs::File::options()
                .append(true)
                .create(true)
                .open(path)
                .and_then(|mut file| file.write_all(text.as_bytes())),
            None => print_out(&text),
        };
        // A reader that has closed the pipe needs no more output.
        let _ = written;
    }

    /// Replaces the previous output by the new one, as a page if requested.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub(crate) fn replace(&mut self) -> std::io::Result<()> {
        let mut text = std::mem::take(&mut self.buffer);
        if self.format == Format::Html {
            text = self.page.write(&self.tool, &text);
        }
        self.no_spacer();
        match &self.path {
            // The file is replaced atomically, so that readers always see a complete one.
            Some(path) => {
                let new = format!("{path}.new");
                common_fs::volatile::write(&new, text)?;
                common_fs::volatile::rename(&new, path)
            }
            None => print_out(&text),
        }
    }

    /// Wraps the collected elements in the XML result.
    fn result(&mut self, code: i32) -> Element {
        let parts = self.stack.drain(..).flat_map(|top| top.parts).collect();
        if self.as_crm_mon {
            self.errors.drain(..).for_each(|error| errln!("{error}"));
            return Element { parts, ..Element::new("crm_mon") }.attr("version", RELEASE);
        }
        let mut status = Element::new("status").attr("code", code).attr("message", exit_text(code));
        if !self.errors.is_empty() {
            let mut errors = Element::new("errors");
            for error in self.errors.drain(..) {
                errors.push(Element::new("error").text(error));
            }
            status.push(errors);
        }
        Element { parts, ..Element::new("pacemaker-result") }
            .attr("api-version", API_VERSION)
            .attr("request", &self.request)
            .child(status)
    }

    /// Ends the output with the exit status, which is returned.
    pub fn finish(&mut self, code: i32) -> i32 {
        if self.format == Format::Xml {
            let result = self.result(code).to_text();
            let result = self.data(&result);
            self.buffer.push_str(&result);
        }
        if self.format == Format::Html {
            // A reader that has closed the pipe needs no more output.
            let _ = self.replace();
        } else {
            self.flush();
        }
        code
    }
}

fn print_out(text: &str) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush())
}
