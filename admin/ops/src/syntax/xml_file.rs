//! A user's XML file: any number of elements, sections or CIBs in a row.
//!
//! Errors name the line and column in that file, also if they show only once it is combined with the cluster's CIB.

mod convert;

use std::collections::BTreeMap;

use anyhow::anyhow;
use cib_schema::Problem;
use cib_xml::{Doc, Node, ParseError, Position};

pub use self::convert::Converted;
use crate::ErrorKind;

/// The element that is put around the file, on a line of its own.
const WRAPPER: &str = "whole-file";
/// One mistake often causes further violations of the schema, so only the first few are shown.
const PROBLEMS_MAX: usize = 5;
/// Elements whose id refers to another element, a user or a node.
pub const WITH_FOREIGN_ID: [&str; 6] =
    ["acl_target", "acl_user", "node", "obj_ref", "resource_ref", "role"];

/// Each section, and the kinds of element in it.
pub(crate) const SECTIONS: [(&str, &[&str]); 10] = [
    ("crm_config", &["cluster_property_set"]),
    ("nodes", &["node"]),
    ("resources", &["primitive", "group", "clone", "master", "bundle", "template"]),
    ("constraints", &["rsc_location", "rsc_colocation", "rsc_order", "rsc_ticket"]),
    ("fencing-topology", &["fencing-level"]),
    ("tags", &["tag"]),
    ("acls", &["acl_role", "acl_target", "acl_group", "acl_user"]),
    ("alerts", &["alert"]),
    ("rsc_defaults", &[]),
    ("op_defaults", &[]),
];

pub struct XmlFile<'a> {
    text: &'a str,
    /// The file inside the [`WRAPPER`].
    doc: Doc,
}

/// Whether a text is meant to be XML.
pub fn is_xml(text: &str) -> bool {
    text.trim_start().starts_with('<')
}

impl<'a> XmlFile<'a> {
    /// # Errors
    /// If the text is not well-formed, or has no element.
    pub fn parse(text: &'a str) -> anyhow::Result<XmlFile<'a>> {
        let opened = format!("<{WRAPPER}>\n{text}");
        let doc = match Doc::parse(&format!("{opened}\n</{WRAPPER}>")) {
            Ok(doc) => doc,
            Err(error) => return Err(malformed(text, &opened, error)),
        };
        let file = XmlFile { text, doc };

        let stray =
            file.doc.root().all_children().find(|child| child.kind() == cib_xml::Kind::Text);
        if let Some(stray) = stray {
            let words = stray.text().trim().lines().next().unwrap_or_default();
            let line = text
                .lines()
                .position(|line| line.trim() == words)
                .map(|at| format!("line {}: ", at + 1));
            let shown = String::from_iter(words.chars().take(20));
            return Err(anyhow!(
                "{}the text {shown:?} is outside of all elements",
                line.unwrap_or_default()
            ));
        }
        if file.roots().next().is_none() {
            return Err(anyhow!("the file has no element"));
        }
        Ok(file)
    }

    /// The outermost elements.
    pub fn roots(&self) -> impl Iterator<Item = Node<'_>> {
        self.doc.root().children()
    }

    /// Such as `line 3, column 5`, for an element of this file.
    pub fn place(&self, element: Node<'_>) -> String {
        let position = element.position().unwrap_or(Position { line: 2, column: 1 });
        place(self.text, Position { line: position.line - 1, ..position })
    }

    /// An error about the element of this file from which `copy` was made.
    pub fn error(&self, copy: Node<'_>, reason: &str) -> anyhow::Error {
        ErrorKind::Invalid.error(self.located(copy, reason))
    }

    /// A text that begins with the place from which `copy` was made, if it was.
    pub fn located(&self, copy: Node<'_>, text: &str) -> String {
        match self.original(copy) {
            Some(original) => format!("{}: {text}", self.place(original)),
            None => text.to_owned(),
        }
    }

    /// The element of this file from which an element of another document was made. Ids survive both the upgrade of a
    /// schema and the merge with a CIB, so the search goes by the nearest element that has one.
    fn original(&self, copy: Node<'_>) -> Option<Node<'_>> {
        if std::ptr::eq(copy.doc(), &raw const self.doc) {
            return Some(self.doc.node(copy.id()));
        }

        let key =
            |element: Node<'_>| element.attr("uname").or(element.attr("id")).map(str::to_owned);
        let is_alike = |own: &Node<'_>| {
            let is_converted = (own.name(), copy.name()) == ("master", "clone");
            (own.name() == copy.name() || is_converted) && key(*own) == key(copy)
        };
        let is_unique = copy.attr("id").is_some() && !WITH_FOREIGN_ID.contains(&copy.name());
        if is_unique {
            let found = self
                .doc
                .elements_with_id(copy.attr("id")?)
                .filter(is_alike)
                .max_by_key(|own| own.id());
            if found.is_some() {
                return found;
            }
        }

        let parent = copy.parent()?;
        if parent.name() == "configuration" || parent.parent()?.name() == "configuration" {
            return self.doc.root().descendants().find(is_alike);
        }
        let parent = self.original(parent)?;
        Some(parent.children().find(is_alike).unwrap_or(parent))
    }

    /// Checks a CIB that was made from this file against its schema.
    ///
    /// # Errors
    /// The first violations, each with its place in the file.
    pub fn validate(&self, cib: &Doc) -> anyhow::Result<()> {
        self.refuse(cib, cib_schema::validate(cib))
    }

    fn refuse(&self, cib: &Doc, mut problems: Vec<Problem>) -> anyhow::Result<()> {
        if problems.is_empty() {
            return Ok(());
        }

        // One line is enough for a constraint that has lost both of its resources.
        problems.dedup_by(|next, one| next.path == one.path && next.dangling.is_some());

        let mut lines =
            Vec::from_iter(problems.iter().take(PROBLEMS_MAX).map(|one| self.describe(cib, one)));
        if problems.len() > PROBLEMS_MAX {
            lines.push(format!("and {} more", problems.len() - PROBLEMS_MAX));
        }
        Err(ErrorKind::Invalid.error(lines.join("\n")))
    }

    fn describe(&self, cib: &Doc, problem: &Problem) -> String {
        let found = cib.xpath_elements(&problem.path).unwrap_or_default();
        let Some(element) = found.last().map(|id| cib.node(*id)) else {
            return format!("<{}>: {}", problem.element, problem.message);
        };

        let advice = advice(element).map(|advice| format!("; {advice}")).unwrap_or_default();
        if let Some(original) = self.original(element) {
            return format!(
                "{}: {}: {}{advice}",
                self.place(original),
                tag(element),
                problem.message
            );
        }
        match &problem.dangling {
            Some(id) => format!(
                "{} in the cluster still refers to {id}, which the file lacks",
                tag(element)
            ),
            None => format!("{} in the cluster: {}", tag(element), problem.message),
        }
    }

    /// # Errors
    /// If two elements of the configuration have the same id.
    fn ensure_unique_ids(&self, elements: &[Node<'_>]) -> anyhow::Result<()> {
        let mut seen = BTreeMap::new();
        for element in elements.iter().flat_map(|element| element.descendants()) {
            let Some(id) = element.attr("id") else { continue };
            if !WITH_FOREIGN_ID.contains(&element.name())
                && let Some(first) = seen.insert(id, element)
            {
                let reason = format!("the id '{id}' is already used at {}", self.place(first));
                return Err(self.error(element, &reason));
            }
        }
        Ok(())
    }
}

/// An element as a message names it.
pub fn tag(element: Node<'_>) -> String {
    match element.attr("id") {
        Some(id) => format!("<{} id=\"{id}\">", element.name()),
        None => format!("<{}>", element.name()),
    }
}

/// The present form of an old spelling.
fn advice(element: Node<'_>) -> Option<&'static str> {
    match (element.name(), element.attr("type")) {
        ("master", _) => Some(
            "write <clone> with the meta-attribute promotable=true, or use 'systole import', which converts it",
        ),
        ("node", Some("normal")) => Some("write type=\"member\", or omit it"),
        _ => None,
    }
}

/// Editors count columns in characters.
fn place(text: &str, position: Position) -> String {
    let line = text.lines().nth(position.line.saturating_sub(1)).unwrap_or_default();
    let before = line.get(..position.column.saturating_sub(1)).unwrap_or(line);
    format!("line {}, column {}", position.line, before.chars().count() + 1)
}

/// Describes the `error` in the wrapped text without mentioning the wrapper.
fn malformed(text: &str, opened: &str, mut error: ParseError) -> anyhow::Error {
    let is_at_wrapper = error.position.line > opened.split('\n').count();
    if is_at_wrapper && let Err(unclosed) = Doc::parse(opened) {
        error = unclosed;
    }
    error.position.line = error.position.line.saturating_sub(1).max(1);

    // This has the better reason for an end tag without a start.
    if let Err(plain) = Doc::parse(text)
        && plain.position == error.position
    {
        error = plain;
    }
    let reason = error.reason.replace(&format!("`</{WRAPPER}>`"), "the end of the file");
    anyhow!("{}: {reason}", place(text, error.position))
}
