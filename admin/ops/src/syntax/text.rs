//! The whole configuration as human-editable text.
//!
//! The text consists of [entries](crate::syntax::entry). Each begins at the start of a line, and indented lines
//! continue it. Tokens use shell quoting. Elements that entries cannot express are written as XML, so nothing
//! is lost; cluster-maintained options are omitted.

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
fn all(cib: &Doc) -> Vec<RenderedEntry> {
    fn add(section: &'static str, element: Node<'_>, all: &mut Vec<RenderedEntry>) {
        let lines = entry::lines(section, element);
        if lines.is_some() {
            let members = element.children().filter(|child| KINDS.contains(&child.name()));
            members.for_each(|member| add(section, member, all));
        }
        all.push(RenderedEntry { section, element: element.id(), lines });
    }
    let mut shown = Vec::new();
    for name in SECTIONS {
        let elements = section(cib, name).into_iter().flat_map(|section| section.children());
        elements.filter(|e| !is_maintained(*e)).for_each(|element| add(name, element, &mut shown));
    }
    shown
}

/// Whether the element holds only cluster-maintained options, a procedure, an unconfirmed change, or
/// agent marks.
fn is_maintained(element: Node<'_>) -> bool {
    let mut children = element.children().peekable();
    let is_own = element.name() == "cluster_property_set"
        && children.peek().is_some()
        && children.all(|child| {
            child.attr("name").is_some_and(|n| CLUSTER_MAINTAINED_OPTIONS.contains(&n))
        });
    is_own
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
    for shown in all(cib) {
        if section.is_some_and(|section| section != shown.section) {
            text.push('\n');
        }
        section = Some(shown.section);
        text.extend([&*shown.text(cib), "\n"]);
    }
    text
}

/// The configuration as individual entries.
pub fn objects(cib: &Doc) -> Vec<Object> {
    let object = |shown: RenderedEntry| {
        let element = cib.node(shown.element);
        let kind = entry::kind(shown.section, element.name()).unwrap_or(element.name());
        let id = element.attr("uname").or(element.attr("id")).map(str::to_owned);
        Object { kind: kind.to_owned(), id, text: shown.text(cib) }
    };
    all(cib).into_iter().map(object).collect()
}

/// The configuration as shell-quoted entries for a command line.
pub fn commands(cib: &Doc) -> Vec<String> {
    let command = |shown: RenderedEntry| match shown.lines {
        Some(lines) => for_shell(&lines.concat()),
        None => {
            let xml = printable_xml(cib.node(shown.element), Style::Compact);
            for_shell(&["xml".to_owned(), shown.section.to_owned(), xml])
        }
    };
    all(cib).into_iter().map(command).collect()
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

/// A parsed entry and the origin of its element.
struct ParsedEntry {
    line: usize,
    section: &'static str,
    /// The element, with ids; `None` if unchanged.
    new: Option<Doc>,
    former: Option<NodeId>,
    members: Vec<String>,
    id: Option<String>,
    is_placed: bool,
}

/// Parses the text and returns the CIB with that configuration.
///
/// # Errors
/// If the text is invalid; the error includes the line number. Text without nodes is rejected: it is empty or
/// partial, and the rest of the configuration would be deleted.
pub fn parse(cib: &Doc, text: &str) -> anyhow::Result<Doc> {
    let entries =
        words::entries(text).map_err(|error| refusal(exit::DATAERR, error.to_string()))?;
    let after = assemble(cib, all(cib), entries)?;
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
    let shown = all(cib);
    let entries = shown.iter().map(|shown| shown.words(cib)).chain([words.to_vec()]);
    let entries = entries.map(|words| words::Entry { line: 0, words }).collect();
    assemble(cib, shown, entries)
}

fn assemble(
    cib: &Doc,
    shown: Vec<RenderedEntry>,
    entries: Vec<words::Entry>,
) -> anyhow::Result<Doc> {
    let mut shown: Vec<Option<RenderedEntry>> = shown.into_iter().map(Some).collect();
    // Unchanged entries keep their element, even if they have no distinguishing id.
    let mut by_words: BTreeMap<Vec<String>, VecDeque<usize>> = BTreeMap::new();
    for (ix, shown) in shown.iter().flatten().enumerate() {
        by_words.entry(shown.words(cib)).or_default().push_back(ix);
    }
    let keep = |entry: &words::Entry| shown[by_words.get_mut(&entry.words)?.pop_front()?].take();
    let kept: Vec<Option<RenderedEntry>> = entries.iter().map(keep).collect();
    let rest = shown.iter().flatten().map(|shown| (shown.section, cib.node(shown.element)));
    let mut unmatched = Unmatched::of(rest);
    let mut lines = BTreeMap::new();
    let mut used: BTreeSet<String> = ids_in(cib.root()).collect();
    let mut all = Vec::new();
    for (entry, kept) in entries.iter().zip(kept) {
        let at = || match entry.line {
            0 => "the entry is not valid".to_owned(),
            line => format!("line {line}"),
        };
        let read = match kept {
            Some(kept) => {
                let element = cib.node(kept.element);
                ParsedEntry {
                    line: entry.line,
                    section: kept.section,
                    new: None,
                    former: Some(kept.element),
                    // An XML entry includes its child resources, which have no entries of their own.
                    members: kept.lines.map(|_| without_others(element).1).unwrap_or_default(),
                    id: element.attr("id").map(str::to_owned),
                    is_placed: false,
                }
            }
            None => changed(cib, entry, &mut unmatched, &mut used).with_context(at)?,
        };
        let twice = read.id.clone().and_then(|id| lines.insert((read.section, id), read.line));
        if let Some(other) = twice {
            let id = read.id.unwrap_or_default();
            let place = if other == 0 || read.line == 0 {
                String::new()
            } else {
                format!("line {}: ", read.line)
            };
            return Err(ErrorKind::Exists.error(format!("{place}'{id}' already exists")));
        }
        all.push(read);
    }
    let file = configuration(cib, all)?;
    with_file(cib, &file)
}

/// An entry that was added or changed.
fn changed(
    cib: &Doc,
    entry: &words::Entry,
    unmatched: &mut Unmatched<'_>,
    used: &mut BTreeSet<String>,
) -> anyhow::Result<ParsedEntry> {
    if let [kind, section, xml] = &entry.words[..]
        && kind == "xml"
    {
        let section = SECTIONS.into_iter().find(|known| known == section);
        let section = section.with_context(|| {
            format!("'xml' must be followed by a section name: {}", SECTIONS.join(", "))
        })?;
        let new = Doc::parse(xml).context("invalid XML element")?;
        let id = new.root().attr("id").map(str::to_owned);
        let (line, members) = (entry.line, Vec::new());
        return Ok(ParsedEntry {
            line,
            section,
            new: Some(new),
            former: None,
            members,
            id,
            is_placed: false,
        });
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
        if used.insert(id.clone()) {
            element.set_attr(element.root_id(), "id", &id);
        }
    }
    let own = former.map(|former| without_others(cib.node(former)).0);
    let element = with_ids(element.root(), own.as_ref().map(Doc::root), used);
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

/// Assembles all entries into a `<configuration>`, nesting resources in their parents.
fn configuration(cib: &Doc, mut all: Vec<ParsedEntry>) -> anyhow::Result<Doc> {
    let resources = all.iter().enumerate().filter(|(_, read)| read.section == "resources");
    let resources: BTreeMap<String, usize> =
        resources.filter_map(|(ix, read)| Some((read.id.clone()?, ix))).collect();
    let mut inside = BTreeSet::new();
    for read in &all {
        for member in &read.members {
            let at = if read.line == 0 { String::new() } else { format!("line {}: ", read.line) };
            ensure!(resources.contains_key(member), "{at}resource '{member}' does not exist");
            ensure!(
                inside.insert(member.clone()),
                "{at}resource '{member}' has two parent resources"
            );
        }
    }
    let mut doc = Doc::new("configuration");
    for name in SECTIONS {
        if section(cib, name).is_none() && !all.iter().any(|read| read.section == name) {
            continue;
        }
        let root = doc.root_id();
        let at = doc.append_element(root, name);
        for ix in 0..all.len() {
            let is_inside =
                all[ix].id.as_ref().is_some_and(|id| name == "resources" && inside.contains(id));
            if all[ix].section == name && !is_inside {
                let former = all[ix].former.map(|former| cib.node(former));
                let former =
                    former.filter(|former| former.parent().is_some_and(|p| p.name() == name));
                let unlisted = former.into_iter().flat_map(unlisted_before);
                unlisted.for_each(|unlisted| _ = doc.append_copy(at, unlisted));
                place(cib, &mut doc, at, &mut all, &resources, ix);
            }
        }
        let last = section(cib, name).and_then(|section| section.all_children().last());
        for last in last.into_iter().filter(is_unlisted) {
            let all = unlisted_before(last).into_iter().chain([last]);
            all.for_each(|unlisted| _ = doc.append_copy(at, unlisted));
        }
    }
    let lost = all.iter().find(|read| !read.is_placed);
    let id = lost.and_then(|read| read.id.as_deref());
    ensure!(lost.is_none(), "resource '{}' contains itself", id.unwrap_or_default());
    Ok(doc)
}

/// Whether this is a comment or a cluster-internal element.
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

/// Adds an element and its child resources; `resources` has their indices in `all`.
fn place(
    cib: &Doc,
    doc: &mut Doc,
    parent: NodeId,
    all: &mut [ParsedEntry],
    resources: &BTreeMap<String, usize>,
    ix: usize,
) {
    all[ix].is_placed = true;
    let (new, former, members) = (all[ix].new.take(), all[ix].former, all[ix].members.clone());
    let Some(source) = new.as_ref().map(Doc::root).or(former.map(|id| cib.node(id))) else {
        return;
    };
    let element = doc.copy_shallow(source);
    doc.attach(parent, element, None);
    let is_as_before = new.is_none() && !members.is_empty();
    let mut members = members.into_iter();
    let mut place_next = |doc: &mut Doc| {
        resources.get(&members.next()?).map(|ix| place(cib, doc, element, all, resources, *ix))
    };
    for child in source.all_children() {
        // In an unchanged element, child resources keep their position among the other children.
        match is_as_before && KINDS.contains(&child.name()) {
            true => _ = place_next(doc),
            false => _ = doc.append_copy(element, child),
        }
    }
    while place_next(doc).is_some() {}
}
