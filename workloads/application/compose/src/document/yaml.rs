//! A YAML tree with line numbers.
//!
//! Reading a node marks it as used, and [`YamlNode::unused`] lists the rest, so an unknown setting cannot be
//! dropped silently.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;

use anyhow::{Context, bail, ensure};
use common_text::{Lookalike, lookalike};
use granit_parser::{Event, Parser, ScalarStyle, Tag};

/// Maximum number of nodes in a file, after alias expansion.
const PARTS_MAX: usize = 100_000;
/// Maximum memory for nodes and anchor copies, in bytes.
const BYTES_MAX: usize = 32 << 20;
/// Maximum nesting depth.
const DEPTH_MAX: usize = 64;

/// A place in a file, as it follows the word "line" in a message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) number: usize,
    /// `None` for the file that the user has named first.
    file: Option<Rc<str>>,
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.file {
            Some(file) => write!(f, "{} of {file}", self.number),
            None => write!(f, "{}", self.number),
        }
    }
}

/// Compose's tags, which matter when a node overrides another one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Merge {
    Extend,
    Override,
    Reset,
}

/// A YAML node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct YamlNode {
    /// Line of the node, or of its key.
    pub(crate) line: Line,
    value: Value,
    /// It takes nothing from a node that it overrides.
    is_final: bool,
    /// Tagged `!reset`.
    is_reset: bool,
    is_used: Cell<bool>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Value {
    /// Null, read as an empty string, list or map.
    Nothing,
    /// A scalar.
    Text(String),
    List(Vec<YamlNode>),
    Map(Vec<(String, YamlNode)>),
}

impl YamlNode {
    fn new(number: usize, value: Value) -> YamlNode {
        let line = Line { number, file: None };
        YamlNode { line, value, is_final: false, is_reset: false, is_used: Cell::new(false) }
    }

    /// A node at the same place, with another value.
    fn with(&self, value: Value) -> YamlNode {
        YamlNode { line: self.line.clone(), ..YamlNode::new(0, value) }
    }

    pub(crate) fn emptied(&self) -> YamlNode {
        self.with(Value::Nothing)
    }

    pub(crate) fn is_null(&self) -> bool {
        self.value == Value::Nothing
    }

    /// The same tree, without marking anything as used. All scalars are strings.
    pub(crate) fn to_json(&self) -> serde_json::Value {
        match &self.value {
            Value::Nothing => serde_json::Value::Null,
            Value::Text(text) => text.as_str().into(),
            Value::List(items) => items.iter().map(YamlNode::to_json).collect(),
            Value::Map(entries) => {
                entries.iter().map(|(key, part)| (key.clone(), part.to_json())).collect()
            }
        }
    }

    pub(crate) fn is_map(&self) -> bool {
        matches!(self.value, Value::Map(_))
    }

    pub(crate) fn get(&self, key: &str) -> Option<&YamlNode> {
        self.entries().iter().find(|(name, _)| name == key).map(|(_, part)| part)
    }

    /// Map entries; empty for other nodes. An entry counts as used only once it is read itself.
    pub(crate) fn entries(&self) -> &[(String, YamlNode)] {
        let entries = match &self.value {
            Value::Map(entries) => &entries[..],
            Value::Nothing => &[],
            _ => return &[],
        };
        self.is_used.set(true);
        entries
    }

    /// List items, or the node itself as a single item.
    pub(crate) fn items(&self) -> &[YamlNode] {
        let items = match &self.value {
            Value::List(items) => &items[..],
            Value::Nothing => &[],
            Value::Text(text) if text.is_empty() => &[],
            _ => return std::slice::from_ref(self),
        };
        self.is_used.set(true);
        items
    }

    pub(crate) fn text(&self) -> Option<&str> {
        let text = match &self.value {
            Value::Nothing => "",
            Value::Text(text) => text,
            _ => return None,
        };
        self.is_used.set(true);
        Some(text)
    }

    /// A scalar, without marking it as used.
    pub(crate) fn peek(&self) -> Option<&str> {
        match &self.value {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Reads a boolean. Any other value stays unused.
    pub(crate) fn flag(&self) -> Option<bool> {
        let text = self.text()?;
        let flag = if text.is_empty() { Some(false) } else { cib_model::parse_bool(text) };
        self.is_used.set(flag.is_some());
        flag
    }

    /// Marks the node as used only if it has one of these values, which need no translation.
    pub(crate) fn expect(&self, texts: &[&str]) {
        let fits =
            self.text().is_some_and(|text| texts.iter().any(|own| own.eq_ignore_ascii_case(text)));
        self.is_used.set(fits);
    }

    /// Marks the node and its descendants as used without reading them.
    pub(crate) fn accept(&self) {
        self.is_used.set(true);
        for node in self.inner() {
            node.accept();
        }
    }

    pub(crate) fn accept_if_unread(&self) {
        if !self.is_used.get() {
            self.accept();
        }
    }

    /// Marks the node as unused again: it was read, but has no effect.
    pub(crate) fn reject(&self) {
        self.is_used.set(false);
    }

    fn inner(&self) -> impl Iterator<Item = &YamlNode> {
        let (items, entries): (&[YamlNode], &[(String, YamlNode)]) = match &self.value {
            Value::List(items) => (items, &[]),
            Value::Map(entries) => (&[], entries),
            Value::Nothing | Value::Text(_) => (&[], &[]),
        };
        items.iter().chain(entries.iter().map(|(_, part)| part))
    }

    /// The outermost unused descendants, each with its line and key path. Excludes `x-` extensions.
    pub(crate) fn unused(&self) -> Vec<(&Line, Vec<&str>)> {
        let mut all = Vec::new();
        self.collect_unused(&mut Vec::new(), &mut all);
        all
    }

    fn collect_unused<'a>(
        &'a self,
        keys: &mut Vec<&'a str>,
        all: &mut Vec<(&'a Line, Vec<&'a str>)>,
    ) {
        match &self.value {
            _ if !self.is_used.get() => all.push((&self.line, keys.clone())),
            Value::Map(entries) => {
                let is_extension =
                    |key: &str, part: &YamlNode| key.starts_with("x-") && !part.is_used.get();
                for (key, part) in entries.iter().filter(|(key, part)| !is_extension(key, part)) {
                    keys.push(key);
                    part.collect_unused(keys, all);
                    keys.pop();
                }
            }
            _ => {
                for item in self.inner() {
                    item.collect_unused(keys, all);
                }
            }
        }
    }

    /// Size including descendants.
    fn size(&self) -> Size {
        let text = match &self.value {
            Value::Text(text) => text.len(),
            Value::Map(entries) => {
                entries.iter().map(|(key, _)| key.len() + size_of::<String>()).sum()
            }
            Value::Nothing | Value::List(_) => 0,
        };
        let own = Size { parts: 1, bytes: text + size_of::<YamlNode>(), depth: 1 };
        self.inner().map(YamlNode::size).fold(own, |sum, inner| Size {
            parts: sum.parts + inner.parts,
            bytes: sum.bytes + inner.bytes,
            depth: sum.depth.max(inner.depth + 1),
        })
    }

    pub(crate) fn get_mut(&mut self, key: &str) -> Option<&mut YamlNode> {
        let Value::Map(entries) = &mut self.value else { return None };
        entries.iter_mut().find(|(name, _)| name == key).map(|(_, part)| part)
    }

    /// Removes an entry from a map.
    pub(crate) fn take(&mut self, key: &str) -> Option<YamlNode> {
        let Value::Map(entries) = &mut self.value else { return None };
        let at = entries.iter().position(|(name, _)| name == key)?;
        Some(entries.remove(at).1)
    }

    /// List items, or the node itself as a single item.
    pub(crate) fn items_mut(&mut self) -> &mut [YamlNode] {
        if !matches!(self.value, Value::List(_)) {
            return std::slice::from_mut(self);
        }
        let Value::List(items) = &mut self.value else { return &mut [] };
        items
    }

    /// Adds an entry to a map.
    pub(crate) fn insert(&mut self, key: &str, part: YamlNode) {
        if let Value::Map(entries) = &mut self.value {
            entries.push((key.to_owned(), part));
        }
    }

    /// The values of a map; none for other nodes.
    pub(crate) fn values_mut(&mut self) -> Vec<&mut YamlNode> {
        let Value::Map(entries) = &mut self.value else { return Vec::new() };
        entries.iter_mut().map(|(_, part)| part).collect()
    }

    /// Calls `change` for this node and its descendants.
    fn change_all(&mut self, change: &impl Fn(&mut YamlNode)) {
        change(self);
        match &mut self.value {
            Value::List(items) => {
                for item in items {
                    item.change_all(change);
                }
            }
            Value::Map(entries) => {
                for (_, part) in entries {
                    part.change_all(change);
                }
            }
            Value::Nothing | Value::Text(_) => {}
        }
    }

    /// Makes this a copy that nothing has read yet, and whose messages name another line.
    pub(crate) fn relocate(&mut self, line: &Line) {
        self.change_all(&|node| {
            node.line = line.clone();
            node.is_used.set(false);
        });
    }

    /// Makes the messages about this tree name its file.
    pub(crate) fn name_file(&mut self, file: &Rc<str>) {
        self.change_all(&|node| node.line.file = Some(file.clone()));
    }

    /// The bytes of memory, including descendants.
    pub(crate) fn weight(&self) -> usize {
        self.size().bytes
    }

    /// Keeps this node from taking anything from one that it overrides.
    pub(crate) fn make_final(&mut self) {
        self.is_final = true;
    }

    /// Turns a scalar into a list with one item.
    pub(crate) fn make_list(&mut self) {
        if let Value::Text(_) = self.value {
            self.value = Value::List(vec![self.with(self.value.clone())]);
        }
    }

    /// Gives each name without a value, in a map or a list of `NAME=VALUE`, the one that `value_of` has.
    pub(crate) fn fill_in<'a>(&mut self, value_of: impl Fn(&str) -> Option<&'a str>) {
        self.list_to_map();
        let Value::Map(entries) = &mut self.value else { return };
        for (name, part) in entries.iter_mut().filter(|(_, part)| part.is_null()) {
            if let Some(value) = value_of(name) {
                part.value = Value::Text(value.to_owned());
            }
        }
    }

    /// Adds the settings of `base` that this node lacks. Lists are joined.
    pub(crate) fn inherit(&mut self, base: YamlNode) {
        self.inherit_each(base, &YamlNode::inherit);
    }

    /// As [`YamlNode::inherit`], but `merge` combines the entries that both maps have.
    pub(crate) fn inherit_each(
        &mut self,
        mut base: YamlNode,
        merge: &dyn Fn(&mut YamlNode, YamlNode),
    ) {
        if self.is_final || base.is_null() {
            return;
        }
        if self.is_null() {
            *self = base;
            return;
        }
        if self.is_map() != base.is_map() {
            self.list_to_map();
            base.list_to_map();
        }
        if matches!(self.value, Value::List(_)) || matches!(base.value, Value::List(_)) {
            self.make_list();
            base.make_list();
        }

        match (&mut self.value, base.value) {
            (Value::Map(own), Value::Map(inherited)) => {
                let keys = own.iter().enumerate().map(|(at, (key, _))| (key.clone(), at));
                let positions: BTreeMap<String, usize> = keys.collect();
                for (key, part) in inherited {
                    match positions.get(&key) {
                        Some(at) => merge(&mut own[*at].1, part),
                        None => own.push((key, part)),
                    }
                }
                // `!reset` removes an entry, such as a variable or a service.
                own.retain(|(_, part)| !part.is_reset);
            }
            (Value::List(own), Value::List(mut inherited)) => {
                inherited.retain(|item| own.iter().all(|own| own.value != item.value));
                own.splice(0..0, inherited);
            }
            _ => {}
        }
    }

    /// Turns a list of `NAME=VALUE` into a map.
    pub(crate) fn list_to_map(&mut self) {
        let Value::List(items) = &self.value else { return };
        let entry = |item: &YamlNode| {
            let Value::Text(text) = &item.value else { return None };
            Some(match text.split_once('=') {
                Some((name, value)) => (name.to_owned(), item.with(Value::Text(value.to_owned()))),
                None => (text.clone(), item.emptied()),
            })
        };
        if let Some(mut entries) = items.iter().map(entry).collect::<Option<Vec<_>>>() {
            // Of several values for a name, the last one counts.
            let mut names = BTreeSet::new();
            entries.reverse();
            entries.retain(|(name, _)| names.insert(name.clone()));
            entries.reverse();
            self.value = Value::Map(entries);
        }
    }

    /// Replaces all scalars except keys.
    pub(crate) fn replace(
        &mut self,
        with: &mut impl FnMut(&Line, &str) -> anyhow::Result<String>,
    ) -> anyhow::Result<()> {
        match &mut self.value {
            Value::Nothing => {}
            Value::Text(text) => *text = with(&self.line, text)?,
            Value::List(items) => {
                for item in items {
                    item.replace(with)?;
                }
            }
            Value::Map(entries) => {
                for (_, part) in entries {
                    part.replace(with)?;
                }
            }
        }
        Ok(())
    }
}

#[derive(Clone, Copy, Default)]
struct Size {
    parts: usize,
    bytes: usize,
    depth: usize,
}

impl Size {
    /// Adds to the total, before the memory is allocated.
    fn add(&mut self, line: usize, parts: usize, bytes: usize) -> anyhow::Result<()> {
        (self.parts, self.bytes) = (self.parts + parts, self.bytes + bytes);
        ensure!(
            self.parts <= PARTS_MAX && self.bytes <= BYTES_MAX,
            "line {line}: the file is too large: more than {PARTS_MAX} keys and values or {} MiB, with its \
             aliases expanded",
            BYTES_MAX >> 20
        );
        Ok(())
    }
}

/// An open list or map.
struct OpenCollection {
    anchor: usize,
    part: YamlNode,
    merge: Merge,
    /// The key whose value comes next, and its line.
    key: Option<(String, usize)>,
    /// For each key, its position in the map.
    positions: BTreeMap<String, usize>,
    /// Keys written in this map, as opposed to merged into it.
    written: BTreeSet<String>,
}

impl OpenCollection {
    fn add(
        &mut self,
        mut part: YamlNode,
        merge: Merge,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        let entries = match &mut self.part.value {
            Value::Map(entries) => entries,
            Value::List(items) if merge != Merge::Reset => {
                items.push(part);
                return Ok(());
            }
            _ => return Ok(()),
        };
        let Some((key, line)) = self.key.take() else {
            let Value::Text(key) = part.value else {
                bail!("line {}: a key must be a string", part.line)
            };
            self.key = Some((key, part.line.number));
            return Ok(());
        };
        let mut insert =
            |key: String, part: YamlNode, replaces: bool| match self.positions.get(&key) {
                Some(at) if replaces => entries[*at].1 = part,
                Some(_) => {}
                None => {
                    self.positions.insert(key.clone(), entries.len());
                    entries.push((key, part));
                }
            };
        if key != "<<" {
            if !self.written.insert(key.clone()) {
                notes.push(format!(
                    "line {line}: the key {key} is repeated; its earlier value is ignored"
                ));
            }
            part.line.number = line;
            part.is_final = merge != Merge::Extend;
            part.is_reset = merge == Merge::Reset;
            if part.is_reset {
                part.value = Value::Nothing;
            }
            insert(key, part, true);
            return Ok(());
        }
        let maps = if let Value::List(maps) = part.value { maps } else { vec![part] };
        for map in maps {
            let Value::Map(more) = map.value else {
                bail!("line {line}: only maps can be merged with '<<'")
            };
            for (key, part) in more {
                insert(key, part, false);
            }
        }
        Ok(())
    }
}

/// Reads the first document of a file.
pub(crate) fn read(text: &str, notes: &mut Vec<String>) -> anyhow::Result<YamlNode> {
    for (number, line) in (1..).zip(text.lines()) {
        if let Some(odd) = odd_space_in_structure(line) {
            bail!(odd.in_line(number));
        }
    }
    parse(text, notes)
}

/// What looks like the space in a line's indentation, or after its `-` or key. YAML would take it for text.
fn odd_space_in_structure(line: &str) -> Option<Lookalike> {
    let content = line.trim_start_matches([' ', '\t', '-']);
    let after_key = match content.split_once(':') {
        Some((key, value)) if !key.contains([' ', '"', '\'', '#']) => value,
        _ => "",
    };

    let beginnings = [content, after_key].into_iter().filter_map(|part| part.chars().next());
    beginnings.filter_map(lookalike).find(|odd| !matches!(odd, Lookalike::Quote(_)))
}

/// Warns about an application-specific tag, unless it is one of Compose's.
fn merge_of(tag: Option<&Tag>, line: usize, notes: &mut Vec<String>) -> Merge {
    let Some(tag) = tag.filter(|tag| !tag.is_yaml_core_schema()) else { return Merge::Extend };
    match tag.suffix() {
        "override" => Merge::Override,
        "reset" => Merge::Reset,
        other => {
            notes.push(format!("line {line}: the tag !{other} is ignored"));
            Merge::Extend
        }
    }
}

/// The value of a scalar without ASCII quotes.
fn plain(text: &str, line: usize, notes: &mut Vec<String>) -> anyhow::Result<Value> {
    if let Some(odd) = text.chars().next().and_then(lookalike) {
        bail!("{}. If it is intentional, put the value in straight quotes", odd.in_line(line));
    }

    if let Some(dash) = text.chars().next().filter(|c| ['–', '—', '−'].contains(c)) {
        bail!(
            "line {line} contains a typographic dash (U+{:04X}); use '-', or put the value in straight quotes",
            u32::from(dash)
        );
    }

    let mut words = text.split([' ', '=', ':']);
    if let Some(odd) = words.find_map(Lookalike::in_value) {
        notes.push(format!("line {line}: {odd} is kept as part of the value"));
    }
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Ok(Value::Nothing),
        _ => Ok(Value::Text(text.to_owned())),
    }
}

fn parse(text: &str, notes: &mut Vec<String>) -> anyhow::Result<YamlNode> {
    let mut open: Vec<OpenCollection> = Vec::new();
    let mut anchors: BTreeMap<usize, (YamlNode, Size)> = BTreeMap::new();
    let mut total = Size::default();
    let mut root: Option<YamlNode> = None;

    for event in Parser::new_from_str(text) {
        let (event, span) = event.context("the file is not valid YAML")?;
        let line = span.start.line();
        let too_deep =
            || format!("line {line}: lists and maps are nested more than {DEPTH_MAX} deep");
        let is_empty =
            matches!(&event, Event::Scalar { value, .. } if value.is_empty() || value == "~");
        let (anchor, part, merge) = match &event {
            Event::Scalar { .. } if is_empty && open.is_empty() => continue,
            Event::SequenceStart { .. } | Event::MappingStart { .. } | Event::Scalar { .. }
                if root.is_some() =>
            {
                notes.push(format!(
                    "line {line}: the YAML documents after the first are ignored; give each a file of its \
                     own, and name those with -f"
                ));
                break;
            }
            Event::SequenceStart { anchor_id: anchor, tag, .. }
            | Event::MappingStart { anchor_id: anchor, tag, .. } => {
                ensure!(open.len() < DEPTH_MAX, too_deep());
                total.add(line, 1, size_of::<YamlNode>())?;
                let is_list = matches!(event, Event::SequenceStart { .. });
                let value = if is_list { Value::List(Vec::new()) } else { Value::Map(Vec::new()) };
                open.push(OpenCollection {
                    anchor: *anchor,
                    part: YamlNode::new(line, value),
                    merge: merge_of(tag.as_deref(), line, notes),
                    key: None,
                    positions: BTreeMap::new(),
                    written: BTreeSet::new(),
                });
                continue;
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let done = open.pop().context("unexpected end of a list or map")?;
                (done.anchor, done.part, done.merge)
            }
            Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                total.add(line, 1, text.len() + size_of::<YamlNode>())?;
                let is_string = tag.as_ref().is_some_and(|tag| tag.suffix() == "str");
                let value = match matches!(style, ScalarStyle::Plain { .. }) && !is_string {
                    true => plain(text, line, notes)?,
                    false => Value::Text(text.to_string()),
                };
                (*anchor, YamlNode::new(line, value), merge_of(tag.as_deref(), line, notes))
            }
            Event::Alias { anchor_id: anchor, .. } => {
                let known = anchors.get(anchor);
                let (part, size) =
                    known.with_context(|| format!("line {line}: an alias contains itself"))?;
                ensure!(open.len() + size.depth <= DEPTH_MAX + 1, too_deep());
                total.add(line, size.parts, size.bytes)?;
                (0, part.clone(), Merge::Extend)
            }
            _ => continue,
        };
        if anchor > 0 {
            let size = part.size();
            total.add(line, 0, size.bytes)?;
            anchors.insert(anchor, (part.clone(), size));
        }
        match open.last_mut() {
            Some(parent) => parent.add(part, merge, notes)?,
            None => root = Some(part),
        }
    }
    root.context("the file is empty")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> anyhow::Result<YamlNode> {
        super::read(text, &mut Vec::new())
    }

    #[test]
    fn lists_unused_nodes() {
        let root = read("a: {b: 1, c: 2, x-d: 3}\ne: [4, {f: 5}]\ng: text\nh: 6\n").unwrap();
        root.get("a").unwrap().get("b").unwrap().text();
        for item in root.get("e").unwrap().items() {
            item.text();
        }
        root.get("g").unwrap().entries();
        assert_eq!(root.get("h").unwrap().flag(), None);
        let unused = root.unused().into_iter().map(|(line, keys)| (line.number, keys));
        assert_eq!(
            Vec::from_iter(unused),
            [(1, vec!["a", "c"]), (2, vec!["e"]), (3, vec!["g"]), (4, vec!["h"])]
        );
    }

    #[test]
    fn unusual_input_causes_a_warning() {
        let text = "a:\n  b: '1:2'\nc: 1\nc: !reset 2\nd: !own x=“y”\n---\ne: 3\n";
        let mut notes = Vec::new();
        let root = super::read(text, &mut notes).unwrap();
        assert_eq!(root.get("a").unwrap().get("b").unwrap().text(), Some("1:2"));
        assert!(root.get("c").unwrap().is_null() && root.get("e").is_none());
        let lines: Vec<&str> = notes.iter().map(|note| &note[5..6]).collect();
        assert_eq!(lines, ["4", "5", "5", "7"], "{notes:?}");
        notes.clear();
        super::read("---\na: Bob’s\n---\n", &mut notes).unwrap();
        assert_eq!(notes, [""; 0]);
    }

    #[test]
    fn aliases_count_towards_size_and_depth_limits() {
        let text = format!("a: &a {}\nb: [{}x]", "x".repeat(1 << 20), "*a,".repeat(20_000));
        assert!(read(&text).unwrap_err().to_string().contains("too large"));
        let chain: String = (1..99).map(|n| format!("a{n}: &a{n} [*a{}]\n", n - 1)).collect();
        let error = read(&format!("a0: &a0 x\n{chain}")).unwrap_err();
        assert!(error.to_string().contains("nested more than 64"), "{error}");
    }

    #[test]
    fn a_map_with_many_keys_is_read() {
        let text: String = (0..45_000).map(|n| format!("key{n}: {n}\n")).collect();
        assert_eq!(read(&text).unwrap().get("key44999").unwrap().text(), Some("44999"));
    }

    #[test]
    fn nodes_have_line_numbers_and_maps_merge() {
        let text = "x: &x\n  a: 1\n  b: ~\ny:\n  <<: *x\n  a: 2\nz: [1, 'two']\n";
        let root = read(text).unwrap();
        let y = root.get("y").unwrap();
        assert_eq!(y.get("a").unwrap().text(), Some("2"));
        assert_eq!(y.get("b").unwrap().text(), Some(""));
        assert_eq!(
            (root.get("z").unwrap().line.number, root.get("z").unwrap().items().len()),
            (7, 2)
        );
    }

    #[test]
    fn lines_in_brackets_need_no_indentation_as_in_compose() {
        let root = read("a:\n  b: [\n    'x',\n  ]\n  c: {\nd: 1,\nf: 3\n}\ne: 2\n").unwrap();
        let a = root.get("a").unwrap();
        assert_eq!(a.get("b").unwrap().items().len(), 1);
        assert_eq!(a.get("c").unwrap().get("f").unwrap().text(), Some("3"));
        assert_eq!(root.get("e").unwrap().line.number, 9);
    }

    #[test]
    fn pasted_text_is_refused_with_its_line() {
        for (text, reason) in [
            ("a:\n\u{a0}\u{a0}b: 1", "line 2 contains a non-breaking space (U+00A0)"),
            ("a:\n  b:\u{a0}1", "line 2 contains a non-breaking space"),
            ("a:\n  -\u{2003}1", "line 2 contains a typographic space (U+2003)"),
            ("a:\n  – \"1:2\"", "line 2 contains a typographic dash (U+2013)"),
            ("a:\n  b: [“1:2”]", "line 2 contains a typographic quote (U+201C)"),
        ] {
            let error = read(text).unwrap_err().to_string();
            assert!(error.starts_with(reason), "{error}");
        }
    }

    #[test]
    fn only_unquoted_scalars_are_interpreted() {
        let root = read("a: ['null', ~, NULL, '', True, 'no']\nb:\n").unwrap();
        let items = root.get("a").unwrap().items();
        let nothing: Vec<bool> = items.iter().map(|item| item.value == Value::Nothing).collect();
        assert_eq!(nothing, [false, true, true, false, false, false]);
        assert_eq!(items.iter().position(|item| item.flag() == Some(true)), Some(4));
        assert_eq!(root.get("b").unwrap().value, Value::Nothing);
    }

    #[test]
    fn a_file_that_grows_without_bound_is_refused() {
        let mut text = "a0: &a0 [x, x]\n".to_owned();
        for n in 1..40 {
            text.push_str(&format!("a{n}: &a{n} [*a{}, *a{}]\n", n - 1, n - 1));
        }
        assert!(read(&text).unwrap_err().to_string().contains("too large"));
        assert!(read(&"[".repeat(100)).is_err());
        for wrong in ["", "a: [", "? [a]\n: b", "a: *b"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
