//! The whole configuration as human-editable text.
//!
//! The text consists of [entries](crate::syntax::entry). Each begins at the start of a line, and indented lines
//! continue it. Tokens use shell quoting. Elements that entries cannot express are written as XML, so nothing
//! is lost; cluster-maintained options are omitted.
//!
//! Parsing needs the current CIB, because the text leaves out generated ids and XML comments. An entry whose tokens
//! are unchanged keeps its element as it is. A changed entry is built anew, and reuses the ids of the element that it
//! replaces. Finally, resources are nested in their groups, clones and bundles, which list them by id.

pub mod completeness;
mod unmatched;
mod words;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use admin_base::agent_state::marks;
use admin_base::exit;
use anyhow::{Context, bail, ensure};
use cib_store::unconfirmed;
use cib_xml::{Doc, Kind, Node, NodeId, Style};
use serde::Serialize;
use unmatched::Unmatched;
use utoipa::ToSchema;

use crate::ErrorKind;
use crate::shared::edit::{KINDS, refusal};
use crate::syntax::entry::{self, ids_in, with_ids, without_others};
use crate::syntax::replace::{CLUSTER_MAINTAINED_OPTIONS, with_file};
pub use common_text::for_shell;

/// The sections, in the order in which they are shown.
const SECTIONS: [&str; 10] = [
    "nodes",
    "crm_config",
    "rsc_defaults",
    "op_defaults",
    "resources",
    "constraints",
    "fencing-topology",
    "tags",
    "acls",
    "alerts",
];
const INDENT: &str = "    ";

/// A configuration entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = ConfigurationEntry)]
pub struct Object {
    /// Such as `tag`, `alert`, `acl-role`, `bundle` or `order`.
    pub kind: String,
    /// The entry's id, or the name of a node.
    pub id: Option<String>,
    /// The complete entry. Passwords are shown as `****`.
    pub text: String,
}

/// An element of the configuration and its text.
struct RenderedEntry {
    section: &'static str,
    element: NodeId,
    /// Tokens per line; `None` if the element is written as XML.
    lines: Option<Vec<Vec<String>>>,
}

impl RenderedEntry {
    /// The entry, without a trailing newline.
    fn text(&self, cib: &Doc) -> String {
        match &self.lines {
            Some(lines) => {
                let lines: Vec<String> = lines.iter().map(|line| words::join(line)).collect();
                lines.join(&format!("\n{INDENT}"))
            }
            None => {
                let words = self.words(cib);
                let xml = words.last().map_or("", |xml| xml.trim_end());
                format!("xml {}\n{xml}", self.section)
            }
        }
    }

    /// The entry's tokens, as the parser would return them.
    fn words(&self, cib: &Doc) -> Vec<String> {
        match &self.lines {
            Some(lines) => lines.concat(),
            None => {
                let xml = printable_xml(cib.node(self.element), Style::Pretty);
                let xml = xml.lines().map(|line| format!("{INDENT}{line}\n")).collect();
                vec!["xml".to_owned(), self.section.to_owned(), xml]
            }
        }
    }
}

/// XML that also escapes the control characters from U+0080 on.
fn printable_xml(element: Node<'_>, style: Style) -> String {
    let mut xml = String::new();
    for c in element.to_xml(style).chars() {
        match entry::is_unprintable(c) {
            true => xml += &format!("&#x{:02X};", u32::from(c)),
            false => xml.push(c),
        }
    }
    xml
}

fn section<'a>(cib: &'a Doc, name: &str) -> Option<Node<'a>> {
    cib_model::section(cib.root(), name)
}

/// All elements that have an entry, child resources before their parents.
fn render_entries(cib: &Doc) -> Vec<RenderedEntry> {
    let mut entries = Vec::new();
    for name in SECTIONS {
        let Some(section) = section(cib, name) else { continue };
        for element in section.children().filter(|element| !is_maintained(*element)) {
            render_element(name, element, &mut entries);
        }
    }
    entries
}

/// Appends the entries of an element's child resources, and then the element's own entry.
fn render_element(section: &'static str, element: Node<'_>, entries: &mut Vec<RenderedEntry>) {
    let lines = entry::lines(section, element);

    // An element that is written as XML includes its child resources.
    if lines.is_some() {
        for member in element.children().filter(|child| KINDS.contains(&child.name())) {
            render_element(section, member, entries);
        }
    }
    entries.push(RenderedEntry { section, element: element.id(), lines });
}

/// Whether the element holds only cluster-maintained options, a procedure, an unconfirmed change, or
/// agent marks.
fn is_maintained(element: Node<'_>) -> bool {
    let mut children = element.children().peekable();
    let has_only_maintained_options = element.name() == "cluster_property_set"
        && children.peek().is_some()
        && children.all(|child| {
            child.attr("name").is_some_and(|n| CLUSTER_MAINTAINED_OPTIONS.contains(&n))
        });
    has_only_maintained_options
        || unconfirmed::is_holder(element)
        || marks::is_block(element)
        || crm_procedures::registry::is_record(workloads_list::ALL, element)
}

/// Whether this kind of entry is a constraint.
pub fn is_constraint(kind: &str) -> bool {
    entry::place(kind).is_some_and(|(section, _)| section == "constraints")
        || kind.starts_with("rsc_")
}

/// The configuration as text.
pub fn print(cib: &Doc) -> String {
    let mut text = String::new();
    let mut section = None;
    for rendered in render_entries(cib) {
        if section.is_some_and(|section| section != rendered.section) {
            text.push('\n');
        }
        section = Some(rendered.section);
        text.extend([&*rendered.text(cib), "\n"]);
    }
    text
}

/// The configuration as a file, between the comments that show whether it is [complete](completeness).
pub fn print_file(cib: &Doc) -> String {
    format!("{}\n{}{}\n", completeness::FIRST_LINE, print(cib), completeness::LAST_LINE)
}

/// The entries of a resource and of its members.
pub fn of_resource(resource: Node<'_>) -> String {
    let mut entries = Vec::new();
    render_element("resources", resource, &mut entries);
    entries.iter().map(|rendered| rendered.text(resource.doc()) + "\n").collect()
}

/// The configuration as individual entries.
pub fn objects(cib: &Doc) -> Vec<Object> {
    let object = |rendered: RenderedEntry| {
        let element = cib.node(rendered.element);
        let kind = entry::kind(rendered.section, element.name()).unwrap_or(element.name());
        let id = element.attr("uname").or(element.attr("id")).map(str::to_owned);
        Object { kind: kind.to_owned(), id, text: rendered.text(cib) }
    };
    render_entries(cib).into_iter().map(object).collect()
}

/// The configuration as shell-quoted entries for a command line.
pub fn commands(cib: &Doc) -> Vec<String> {
    let command = |rendered: RenderedEntry| match rendered.lines {
        Some(lines) => for_shell(&lines.concat()),
        None => {
            let xml = printable_xml(cib.node(rendered.element), Style::Compact);
            for_shell(&["xml".to_owned(), rendered.section.to_owned(), xml])
        }
    };
    render_entries(cib).into_iter().map(command).collect()
}

/// Splits a single line into tokens, handling quotes.
///
/// # Errors
/// If a quote is not closed.
pub fn words_of(line: &str) -> anyhow::Result<Vec<String>> {
    // After another word, '#' does not begin a comment.
    let entries = words::entries(&format!("- {line}"))?;
    Ok(entries.into_iter().flat_map(|entry| entry.words).skip(1).collect())
}

/// The line number of an entry that does not come from a text.
const NO_LINE: usize = 0;

/// A parsed entry and the origin of its element.
struct ParsedEntry {
    /// The line on which the entry begins, or [`NO_LINE`].
    line: usize,
    section: &'static str,
    /// The element, with ids; `None` if unchanged.
    new: Option<Doc>,
    /// The element of the current CIB that this entry keeps or replaces.
    former: Option<NodeId>,
    /// The ids of the child resources, which have entries of their own.
    members: Vec<String>,
    id: Option<String>,
    /// Whether the element has been added to the new configuration.
    is_placed: bool,
}

impl ParsedEntry {
    /// An entry that keeps its element of the current CIB.
    fn unchanged(cib: &Doc, line: usize, rendered: &RenderedEntry) -> ParsedEntry {
        let element = cib.node(rendered.element);
        // An XML entry includes its child resources, which have no entries of their own.
        let is_xml = rendered.lines.is_none();
        let members = if is_xml { Vec::new() } else { without_others(element).1 };

        ParsedEntry {
            line,
            section: rendered.section,
            new: None,
            former: Some(rendered.element),
            members,
            id: element.attr("id").map(str::to_owned),
            is_placed: false,
        }
    }

    /// The beginning of an error message about this entry.
    fn error_prefix(&self) -> String {
        if self.line == NO_LINE { String::new() } else { format!("line {}: ", self.line) }
    }
}

/// Parses the text and returns the CIB with that configuration.
///
/// # Errors
/// If the text is invalid; the error includes the line number. Text without nodes is rejected: it is empty or
/// partial, and the rest of the configuration would be deleted.
pub fn parse(cib: &Doc, text: &str) -> anyhow::Result<Doc> {
    let entries =
        words::entries(text).map_err(|error| refusal(exit::DATAERR, error.to_string()))?;
    let after = assemble(cib, render_entries(cib), entries)?;

    let has_nodes =
        |cib: &Doc| section(cib, "nodes").is_some_and(|nodes| nodes.child("node").is_some());
    if has_nodes(cib) && !has_nodes(&after) {
        let reason = "the input defines no nodes, so it is not a complete configuration, and everything \
            else would be deleted; 'systole config show' prints the complete configuration, and 'systole \
            config add' adds an entry";
        return Err(refusal(exit::ERROR, reason));
    }
    Ok(after)
}

/// The CIB with one more entry.
///
/// # Errors
/// If the entry is invalid or its id is taken.
pub fn with_entry(cib: &Doc, words: &[String]) -> anyhow::Result<Doc> {
    let current = render_entries(cib);
    let entries = current.iter().map(|rendered| rendered.words(cib)).chain([words.to_vec()]);
    let entries = entries.map(|words| words::Entry { line: NO_LINE, words }).collect();
    assemble(cib, current, entries)
}

/// Returns the CIB with the configuration that `entries` describe. `current` has the entries of `cib`.
fn assemble(
    cib: &Doc,
    current: Vec<RenderedEntry>,
    entries: Vec<words::Entry>,
) -> anyhow::Result<Doc> {
    // The elements that no entry keeps have been deleted, or are the former versions of changed entries.
    let kept = match_unchanged(cib, &current, &entries);
    let kept_indices: BTreeSet<usize> = kept.iter().flatten().copied().collect();
    let not_kept = current.iter().enumerate().filter(|(ix, _)| !kept_indices.contains(ix));
    let mut unmatched =
        Unmatched::of(not_kept.map(|(_, rendered)| (rendered.section, cib.node(rendered.element))));

    let mut used_ids: BTreeSet<String> = ids_in(cib.root()).collect();
    let mut line_by_id = BTreeMap::new();
    let mut parsed_entries = Vec::new();
    for (entry, kept) in entries.iter().zip(kept) {
        let location = || match entry.line {
            NO_LINE => "the entry is not valid".to_owned(),
            line => format!("line {line}"),
        };
        let parsed = match kept {
            Some(ix) => ParsedEntry::unchanged(cib, entry.line, &current[ix]),
            None => {
                parse_changed(cib, entry, &mut unmatched, &mut used_ids).with_context(location)?
            }
        };

        if let Some(id) = &parsed.id
            && let Some(other_line) = line_by_id.insert((parsed.section, id.clone()), parsed.line)
        {
            let prefix = if other_line == NO_LINE { String::new() } else { parsed.error_prefix() };
            return Err(ErrorKind::Exists.error(format!("{prefix}'{id}' already exists")));
        }
        parsed_entries.push(parsed);
    }

    let configuration = build_configuration(cib, parsed_entries)?;
    with_file(cib, &configuration)
}

/// For each of `entries`, the index of the entry in `current` that has the same tokens, if there is one.
///
/// Tokens are compared because not every entry has an id. Identical entries are paired in order, so no index is
/// returned twice.
fn match_unchanged(
    cib: &Doc,
    current: &[RenderedEntry],
    entries: &[words::Entry],
) -> Vec<Option<usize>> {
    let mut indices_by_words: BTreeMap<Vec<String>, VecDeque<usize>> = BTreeMap::new();
    for (ix, rendered) in current.iter().enumerate() {
        indices_by_words.entry(rendered.words(cib)).or_default().push_back(ix);
    }

    let mut matches = Vec::new();
    for entry in entries {
        let candidates = indices_by_words.get_mut(&entry.words);
        matches.push(candidates.and_then(VecDeque::pop_front));
    }
    matches
}

/// Parses an entry that was added or changed. Its former version, if any, is taken out of `unmatched`.
fn parse_changed(
    cib: &Doc,
    entry: &words::Entry,
    unmatched: &mut Unmatched<'_>,
    used_ids: &mut BTreeSet<String>,
) -> anyhow::Result<ParsedEntry> {
    if let [kind, section, xml] = &entry.words[..]
        && kind == "xml"
    {
        return parse_xml(entry.line, section, xml);
    }

    let read = entry::read(&entry.words)?;
    let new = read.element.root();
    let former = unmatched.take(read.section, new);
    if new.name() == "node" && former.is_none() {
        let node = new.attr("uname").unwrap_or_default();
        bail!("node '{node}' does not exist; nodes are added with 'systole cluster node add'");
    }

    let mut element = read.element.clone();
    if matches!(read.section, "rsc_defaults" | "op_defaults") && former.is_none() {
        // The id that the tools give to the first block.
        let id = format!("{}-options", read.section);
        if used_ids.insert(id.clone()) {
            element.set_attr(element.root_id(), "id", &id);
        }
    }

    let former_element = former.map(|former| without_others(cib.node(former)).0);
    let element = with_ids(element.root(), former_element.as_ref().map(Doc::root), used_ids);
    let id = element.root().attr("id").map(str::to_owned);
    Ok(ParsedEntry {
        line: entry.line,
        section: read.section,
        new: Some(element),
        former,
        members: read.members,
        id,
        is_placed: false,
    })
}

/// Parses an entry of the form `xml SECTION ELEMENT`.
fn parse_xml(line: usize, section: &str, xml: &str) -> anyhow::Result<ParsedEntry> {
    let Some(section) = SECTIONS.into_iter().find(|known| *known == section) else {
        bail!("'xml' must be followed by a section name: {}", SECTIONS.join(", "));
    };
    let element = Doc::parse(xml).context("invalid XML element")?;
    let id = element.root().attr("id").map(str::to_owned);

    Ok(ParsedEntry {
        line,
        section,
        new: Some(element),
        former: None,
        members: Vec::new(),
        id,
        is_placed: false,
    })
}

/// Assembles all entries into a `<configuration>`, nesting resources in their parents.
fn build_configuration(cib: &Doc, entries: Vec<ParsedEntry>) -> anyhow::Result<Doc> {
    let mut builder = ConfigurationBuilder::new(cib, entries);
    let nested = builder.nested_resources()?;
    for name in SECTIONS {
        builder.add_section(name, &nested);
    }

    // Only the resources in a cycle of parents, and their members, cannot be reached from the top level.
    if let Some(entry) = builder.entries.iter().find(|entry| !entry.is_placed) {
        bail!("resource '{}' contains itself", entry.id.as_deref().unwrap_or_default());
    }
    Ok(builder.doc)
}

/// Turns the flat list of entries into the tree of a `<configuration>`.
struct ConfigurationBuilder<'a> {
    /// The current CIB, from which unchanged and unlisted elements are copied.
    cib: &'a Doc,
    entries: Vec<ParsedEntry>,
    /// The index in `entries` of each resource, by id.
    resources: BTreeMap<String, usize>,
    doc: Doc,
}

impl<'a> ConfigurationBuilder<'a> {
    fn new(cib: &'a Doc, entries: Vec<ParsedEntry>) -> Self {
        let mut resources = BTreeMap::new();
        for (ix, entry) in entries.iter().enumerate() {
            if entry.section == "resources"
                && let Some(id) = &entry.id
            {
                resources.insert(id.clone(), ix);
            }
        }
        ConfigurationBuilder { cib, entries, resources, doc: Doc::new("configuration") }
    }

    /// The ids of the resources that have a parent. Fails unless each of them exists and has only one parent.
    fn nested_resources(&self) -> anyhow::Result<BTreeSet<String>> {
        let mut nested = BTreeSet::new();
        for entry in &self.entries {
            for member in &entry.members {
                let at = entry.error_prefix();
                ensure!(
                    self.resources.contains_key(member),
                    "{at}resource '{member}' does not exist"
                );

                let is_first_parent = nested.insert(member.clone());
                ensure!(is_first_parent, "{at}resource '{member}' has two parent resources");
            }
        }
        Ok(nested)
    }

    /// Adds a section with its entries, and with the nodes of the current section that the text omits.
    fn add_section(&mut self, name: &str, nested: &BTreeSet<String>) {
        let cib = self.cib;
        let current = section(cib, name);
        if current.is_none() && !self.entries.iter().any(|entry| entry.section == name) {
            return;
        }
        let parent = self.doc.append_element(self.doc.root_id(), name);

        for ix in 0..self.entries.len() {
            let entry = &self.entries[ix];
            let is_nested =
                name == "resources" && entry.id.as_ref().is_some_and(|id| nested.contains(id));
            if entry.section != name || is_nested {
                continue;
            }

            // Unlisted nodes stay in front of the element that they preceded.
            if let Some(former) = entry.former.map(|former| cib.node(former))
                && former.parent().is_some_and(|parent| parent.name() == name)
            {
                self.copy_unlisted_before(former, parent);
            }
            self.add_entry(ix, parent);
        }

        // Unlisted nodes at the end of the section precede no element.
        if let Some(last) = current.and_then(|section| section.all_children().last())
            && is_unlisted(&last)
        {
            self.copy_unlisted_before(last, parent);
            self.doc.append_copy(parent, last);
        }
    }

    fn copy_unlisted_before(&mut self, node: Node<'_>, parent: NodeId) {
        for unlisted in unlisted_before(node) {
            self.doc.append_copy(parent, unlisted);
        }
    }

    /// Appends the element of `entries[ix]` to `parent`, with its child resources.
    fn add_entry(&mut self, ix: usize, parent: NodeId) {
        let cib = self.cib;
        let entry = &mut self.entries[ix];
        entry.is_placed = true;
        let new = entry.new.take();
        let source = match (&new, entry.former) {
            (Some(new), _) => new.root(),
            (None, Some(former)) => cib.node(former),
            (None, None) => return,
        };
        // In an unchanged element, child resources keep their position among the other children.
        let keeps_positions = new.is_none() && !entry.members.is_empty();
        let mut members = entry.members.clone().into_iter();

        let element = self.doc.copy_shallow(source);
        self.doc.attach(parent, element, None);
        for child in source.all_children() {
            let is_member_position = keeps_positions && KINDS.contains(&child.name());
            if !is_member_position {
                self.doc.append_copy(element, child);
            } else if let Some(member) = members.next() {
                self.add_member(&member, element);
            }
        }

        for member in members {
            self.add_member(&member, element);
        }
    }

    /// Appends the resource `id`, whose existence [`Self::nested_resources`] has checked.
    fn add_member(&mut self, id: &str, parent: NodeId) {
        if let Some(&ix) = self.resources.get(id) {
            self.add_entry(ix, parent);
        }
    }
}

/// Whether the text omits this node: an XML comment, or an element that the cluster maintains.
fn is_unlisted(node: &Node<'_>) -> bool {
    node.kind() == Kind::Comment || is_maintained(*node)
}

/// The nodes directly before an element that the text omits.
fn unlisted_before(element: Node<'_>) -> Vec<Node<'_>> {
    let before = std::iter::successors(element.prev_sibling(), |node| node.prev_sibling());
    let mut found: Vec<Node<'_>> = before.take_while(is_unlisted).collect();
    found.reverse();
    found
}
