//! The configuration that an import builds.
//!
//! Statements are applied one by one to a copy of the CIB, so they can refer to existing objects. Each is
//! applied atomically or skipped with a warning. An existing element is replaced only by one of the same kind
//! and id, in place, and keeps its child resources.

mod options;
mod resources;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::time::{Duration, Instant};

use admin_ops::shared::edit::{KINDS, pair, xml_id};
use admin_ops::syntax::xml_file::WITH_FOREIGN_ID;
use anyhow::{Context, bail, ensure};
use application_compose::Source;
use cib_xml::{Doc, Node, NodeId};
use crm_api::Info;

use super::words::{WORDS_MAX, Words, one_of, shown};
pub(super) use resources::Parts;
use warnings::Skipped;

/// Maximum replicas per bundle.
const REPLICAS_MAX: u32 = 1000;
/// Time limit for applying a file. Typical files take a fraction of a second.
const TIME_MAX: Duration = Duration::from_secs(30);
/// Constraint attributes that reference resources.
pub(super) const REFERENCES: [&str; 4] = ["rsc", "with-rsc", "first", "then"];

/// The cluster's CIB with the imported statements applied.
pub struct ImportState {
    pub(super) doc: Doc,
    configuration: NodeId,
    /// Elements from this index on come from the file.
    first_new: usize,
    /// `None` without a cluster.
    pub(super) info: Option<Info>,
    /// Whether the CIB is in a file, to which nodes can be added freely.
    pub is_file: bool,
    /// Whether the input was XML. That may have been saved from a cluster, with the state of its agents.
    pub is_xml: bool,
    /// Whether a definition replaces an existing one. False for create commands.
    pub(super) replaces: bool,
    /// When [`TIME_MAX`] began to run.
    pub(super) started: Instant,
    /// The line of the current statement.
    line: usize,
    /// Old and new version of each element that the current statement replaced.
    replaced: Vec<(NodeId, NodeId)>,
    /// The ids of the cluster's elements that the file has replaced.
    redefined: BTreeSet<String>,
    /// The elements to validate at the end of the current statement.
    changed: Vec<NodeId>,
    /// For each resource or pattern, the constraints that reference it or once did.
    constraints: BTreeMap<String, BTreeSet<NodeId>>,
    /// Cluster options as `NAME=VALUE`; an empty value removes one.
    pub(super) properties: Vec<String>,
    /// Nodes mentioned in the file.
    pub(super) nodes: Vec<String>,
    /// Skipped statements, until [`ImportState::finish`] adds them to the notes.
    skipped: Vec<Skipped>,
    /// Whether a part of the configuration in the file cannot be imported. The notes name it.
    pub is_incomplete: bool,
    /// Warnings about skipped or altered input, the most important first.
    pub notes: Vec<String>,
    /// For a Compose file: what belongs to its application beside the CIB.
    pub application: Option<Source>,
    /// Follow-up steps for the user.
    pub steps: Vec<String>,
}

impl ImportState {
    /// Starts with an empty configuration. Undefined references are not checked.
    pub fn without_cluster() -> ImportState {
        ImportState::new(cib_store::empty_cib(), None)
    }

    /// Starts with the CIB of a cluster.
    pub fn in_cluster(cib: &Doc, info: Info) -> ImportState {
        ImportState::new(cib.clone(), Some(info))
    }

    fn new(mut doc: Doc, info: Option<Info>) -> ImportState {
        let known = doc.root().child("configuration").map(Node::id);
        let configuration =
            known.unwrap_or_else(|| doc.append_element(doc.root_id(), "configuration"));
        let constraints = doc.node(configuration).child("constraints");
        let constraints: Vec<NodeId> =
            constraints.into_iter().flat_map(Node::children).map(Node::id).collect();
        let mut found = ImportState {
            first_new: doc.arena_len(),
            doc,
            configuration,
            info,
            is_file: false,
            is_xml: false,
            replaces: true,
            started: Instant::now(),
            line: 0,
            replaced: Vec::new(),
            redefined: BTreeSet::new(),
            changed: Vec::new(),
            constraints: BTreeMap::new(),
            properties: Vec::new(),
            nodes: Vec::new(),
            skipped: Vec::new(),
            is_incomplete: false,
            notes: Vec::new(),
            application: None,
            steps: Vec::new(),
        };
        constraints.into_iter().for_each(|constraint| found.index(constraint));
        found
    }

    /// Applies a statement if `read` consumes all of its words.
    pub(super) fn statement(
        &mut self,
        line: usize,
        words: &[String],
        read: impl FnOnce(&mut ImportState, &mut Words<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        ensure!(words.len() <= WORDS_MAX, "the statement has more than {WORDS_MAX} words");
        self.whole(line, |found| {
            let mut words = Words::new(words);
            read(found, &mut words)?;
            words.end()
        })
    }

    /// Adds a warning about the current statement.
    pub(super) fn note(&mut self, text: &str) {
        self.notes.push(format!("line {}: {text}", self.line));
    }

    /// Applies a change atomically: it is rolled back if it fails or the result is invalid.
    pub(super) fn whole(
        &mut self,
        line: usize,
        change: impl FnOnce(&mut ImportState) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        self.ensure_in_time()?;
        let (notes, properties, nodes) =
            (self.notes.len(), self.properties.len(), self.nodes.len());
        self.line = line;
        self.doc.begin();
        let done = change(self).and_then(|()| self.conclude());
        self.replaced.clear();
        let changed = std::mem::take(&mut self.changed);
        if done.is_ok() {
            self.doc.commit();
            changed.into_iter().for_each(|element| self.index(element));
        } else {
            self.doc.rollback();
            self.notes.truncate(notes);
            self.properties.truncate(properties);
            self.nodes.truncate(nodes);
        }
        done
    }

    fn ensure_in_time(&self) -> anyhow::Result<()> {
        let seconds = TIME_MAX.as_secs();
        ensure!(
            self.started.elapsed() < TIME_MAX,
            "the import takes more than {seconds} seconds; split the input into several files"
        );
        Ok(())
    }

    fn conclude(&mut self) -> anyhow::Result<()> {
        for (old, new) in self.replaced.clone() {
            let (old, new) = (self.doc.node(old), self.doc.node(new));
            let lost: Vec<String> = settings(old).difference(&settings(new)).cloned().collect();
            let (id, members) = (new.attr("id").unwrap_or_default().to_owned(), members(new));
            let new = new.id();
            if !lost.is_empty() {
                let lost = lost.join(", ");
                self.note(&format!(
                    "the new definition of {id} removes these existing settings: {lost}"
                ));
            }
            // The members were moved here first; put them after the other children.
            members.into_iter().for_each(|member| self.move_to(new, member, None));
        }
        self.changed.iter().try_for_each(|element| self.validate(self.doc.node(*element)))
    }

    /// Validates one element in isolation, so that the cost does not depend on the CIB size.
    fn validate(&self, element: Node<'_>) -> anyhow::Result<()> {
        let is_section = |node: &Node<'_>| self.is_section(node.id());
        let Some(section) = successors(Some(element), |node| node.parent()).find(is_section) else {
            return Ok(());
        };
        let mut alone = ImportState::without_cluster();
        if let Some(schema) = self.doc.root().attr("validate-with").filter(|name| *name != "none") {
            alone.doc.set_attr(alone.doc.root_id(), "validate-with", schema);
        }
        let section = alone.section(section.name());
        alone.doc.append_copy(section, element);
        let mut problems = cib_schema::validate(&alone.doc).into_iter();
        if let Some(problem) = problems.find(|problem| problem.dangling.is_none()) {
            bail!("{}: {}", problem.element, problem.message);
        }
        let replicas = element.children().filter_map(|child| child.attr("replicas")?.parse().ok());
        ensure!(
            replicas.max().unwrap_or(0) <= u64::from(REPLICAS_MAX),
            "a bundle can have at most {REPLICAS_MAX} replicas"
        );
        Ok(())
    }

    /// Marks an element for validation at the end of the statement.
    pub(super) fn mark_changed(&mut self, element: NodeId) {
        self.changed.push(element);
    }

    fn index(&mut self, constraint: NodeId) {
        let node = self.doc.node(constraint);
        if node.parent().is_some_and(|parent| parent.name() == "constraints") {
            for name in resources_of(node).chain(node.attr("rsc-pattern")) {
                self.constraints.entry(name.to_owned()).or_default().insert(constraint);
            }
        }
    }

    /// Existing and previously imported constraints on a resource or pattern.
    pub(super) fn constraints_on<'a>(&'a self, name: &'a str) -> impl Iterator<Item = Node<'a>> {
        let all = self.constraints.get(name).into_iter().flatten().map(|id| self.doc.node(*id));
        all.filter(move |node| {
            node.parent().is_some()
                && resources_of(*node).chain(node.attr("rsc-pattern")).any(|own| own == name)
        })
    }

    /// Finds a configuration element by id.
    pub(super) fn find(&self, id: &str) -> Option<Node<'_>> {
        let configuration = self.doc.node(self.configuration);
        self.doc.elements_with_id(id).find(|node| {
            node.attr("id") == Some(id)
                && !WITH_FOREIGN_ID.contains(&node.name())
                && node.is_within(configuration)
        })
    }

    /// Whether an element comes from the file.
    pub(super) fn is_new(&self, element: NodeId) -> bool {
        element.index() >= self.first_new
    }

    /// Whether an element comes from the file, and has not replaced one of the cluster.
    pub(super) fn is_added(&self, element: Node<'_>) -> bool {
        self.is_new(element.id())
            && element.attr("id").is_none_or(|id| !self.redefined.contains(id))
    }

    fn is_section(&self, element: NodeId) -> bool {
        self.doc.node(element).parent().map(Node::id) == Some(self.configuration)
    }

    pub(super) fn section(&mut self, name: &str) -> NodeId {
        let known = self.doc.node(self.configuration).child(name).map(Node::id);
        known.unwrap_or_else(|| self.doc.append_element(self.configuration, name))
    }

    /// Adds an element with these attributes, omitting empty ones.
    pub(super) fn element(
        &mut self,
        parent: NodeId,
        name: &str,
        attributes: &[(&str, &str)],
    ) -> NodeId {
        let element = self.doc.append_element(parent, name);
        self.set(element, attributes);
        element
    }

    /// Sets attributes, omitting empty ones.
    pub(super) fn set(&mut self, element: NodeId, attributes: &[(&str, &str)]) {
        for (name, value) in attributes.iter().filter(|(_, value)| !value.is_empty()) {
            self.doc.set_attr(element, name, &canonical(name, value));
        }
    }

    /// Sets attributes that the user wrote as `NAME=VALUE`. The schema decides which ones exist.
    pub(super) fn set_written(&mut self, element: NodeId, pairs: &[String]) -> anyhow::Result<()> {
        for text in pairs {
            let (name, value) = pair(text)?;
            ensure!(!value.is_empty(), "{} has no value", shown(name));
            let known = self.doc.node(element).attr(name);
            let fits = known.is_none_or(|known| known == canonical(name, value));
            ensure!(fits, "{name} has two different values");
            self.set(element, &[(name, value)]);
        }
        Ok(())
    }

    /// Adds an element with an id. In a section, if [`ImportState::replaces`] is set, it replaces the existing
    /// element with that id and inherits its child resources.
    pub(super) fn define(
        &mut self,
        parent: NodeId,
        name: &str,
        id: &str,
    ) -> anyhow::Result<NodeId> {
        ensure!(!id.is_empty(), "the id is missing");
        let is_entry = self.is_section(parent);
        let old = self.find(id).filter(|old| {
            let is_alike = old.name() == name || (old.name(), name) == ("master", "clone");
            let is_here = old.is_within(self.doc.node(parent));
            self.replaces && is_entry && is_alike && is_here && !self.is_new(old.id())
        });
        let old = old.and_then(|old| Some((old.id(), old.parent()?.id(), members(old))));
        if old.is_none() {
            self.ensure_new(id)?;
        }
        let new = self.element(parent, name, &[("id", id)]);
        if let Some((old, parent, members)) = old {
            self.move_to(parent, new, Some(old));
            self.doc.detach(old);
            members.into_iter().for_each(|member| self.move_to(new, member, None));
            self.replaced.push((old, new));
            self.redefined.insert(id.to_owned());
        }
        if is_entry {
            self.changed.push(new);
        }
        Ok(new)
    }

    /// As [`ImportState::define`], in the section with this name.
    pub(super) fn entry(&mut self, section: &str, name: &str, id: &str) -> anyhow::Result<NodeId> {
        let section = self.section(section);
        self.define(section, name, id)
    }

    pub(super) fn move_to(&mut self, parent: NodeId, element: NodeId, before: Option<NodeId>) {
        self.doc.detach(element);
        self.doc.attach(parent, element, before);
    }

    pub(super) fn ensure_new(&self, id: &str) -> anyhow::Result<()> {
        match self.find(id) {
            None => Ok(()),
            Some(known) if self.is_new(known.id()) => bail!("'{id}' is defined twice"),
            Some(known) => bail!(
                "the cluster already has the {} '{id}'; change or delete that, or use another id",
                known.name()
            ),
        }
    }

    /// Fails if there is a cluster, and neither it nor the file has a resource, template or tag with this id.
    pub(super) fn ensure_known(&self, id: &str) -> anyhow::Result<()> {
        let is_known = self.find(id).is_some_and(|node| {
            KINDS.contains(&node.name()) || ["template", "tag"].contains(&node.name())
        });
        ensure!(is_known || self.info.is_none(), "the resource '{}' does not exist", shown(id));
        Ok(())
    }

    fn first_id(&self, stem: &str, is_free: impl Fn(&str) -> bool) -> String {
        let stem = xml_id(stem);
        // A sequential search would be quadratic if thousands of elements share a stem.
        let numbers = (2..20).chain(self.doc.arena_len()..);
        let mut ids = std::iter::once(stem.clone()).chain(numbers.map(|n| format!("{stem}-{n}")));
        // The range is unbounded, so a free id exists.
        ids.find(|id| is_free(id)).unwrap_or_default()
    }

    /// Returns an unused id.
    pub(super) fn free_id(&self, stem: &str) -> String {
        self.first_id(stem, |id| self.find(id).is_none())
    }

    /// Returns the given id for a child of `parent`, or generates one. In a section, this may reuse the id
    /// from an earlier import of the same element, so that importing again adds no duplicate.
    pub(super) fn id(&self, parent: NodeId, given: &str, stem: &str) -> String {
        let is_earlier = |known: Node<'_>| {
            !self.is_new(known.id()) && known.parent().map(Node::id) == Some(parent)
        };
        match (given, self.doc.node(parent).attr("id")) {
            ("", None) => self.first_id(stem, |id| self.find(id).is_none_or(is_earlier)),
            ("", Some(owner)) => self.free_id(&format!("{owner}-{stem}")),
            (given, _) => given.to_owned(),
        }
    }

    /// Adds an element with a new id derived from its parent's.
    pub(super) fn part(&mut self, parent: NodeId, name: &str) -> NodeId {
        let id = self.id(parent, "", name);
        self.element(parent, name, &[("id", &id)])
    }

    pub(super) fn tag(&mut self, id: &str, members: &[&str]) -> anyhow::Result<()> {
        let tag = self.entry("tags", "tag", id)?;
        for member in members {
            self.ensure_known(member)?;
            self.element(tag, "obj_ref", &[("id", member)]);
        }
        Ok(())
    }

    /// Adds a fencing level. If [`ImportState::replaces`] is set, it changes the cluster's level with the same target and
    /// index instead.
    pub(super) fn level(
        &mut self,
        id: &str,
        target: &[(&str, &str)],
        index: &str,
        devices: &str,
    ) -> anyhow::Result<NodeId> {
        let section = self.section("fencing-topology");
        let known = self.doc.node(section).children().find(|level| {
            let is_replaced = self.replaces && !self.is_new(level.id());
            level.attr("index") == Some(index)
                && target.iter().all(|(name, value)| level.attr(name) == Some(value))
                && (is_replaced || level.attr("devices") == Some(devices))
        });
        let level = match known.map(Node::id) {
            Some(known) if self.replaces => known,
            Some(_) => bail!("this fencing level already exists"),
            None => {
                let name = target.first().context("the fencing level has no target")?.1;
                let own = self.free_id(&format!("fl-{name}-{index}"));
                self.define(section, "fencing-level", if id.is_empty() { &own } else { id })?
            }
        };
        self.set(level, &[&[("index", index), ("devices", devices)], target].concat());
        self.changed.push(level);
        Ok(level)
    }

    /// Finalizes the CIB. `before` is the cluster's current CIB.
    pub fn finish(&mut self, before: Option<&Doc>) -> anyhow::Result<Doc> {
        self.ensure_in_time()?;
        self.uncover(before);
        self.check_nodes();
        self.order_warnings();
        self.with_properties()
    }
}

/// An element's direct child resources.
pub(super) fn members(element: Node<'_>) -> Vec<NodeId> {
    element.children().filter(|child| KINDS.contains(&child.name())).map(Node::id).collect()
}

/// The resources that a constraint references.
pub(super) fn resources_of(constraint: Node<'_>) -> impl Iterator<Item = &str> {
    let sets = constraint.children_named("resource_set").flat_map(Node::children);
    let own = REFERENCES.into_iter().filter_map(move |name| constraint.attr(name));
    own.chain(sets.filter_map(|reference| reference.attr("id")))
}

/// Names of an element's optional settings, excluding child resources.
pub(super) fn settings(element: Node<'_>) -> BTreeSet<String> {
    const OPTIONAL: [&str; 5] =
        ["description", "influence", "node-attribute", "resource-discovery", "role"];
    let parts = element.children().filter(|child| !KINDS.contains(&child.name()));
    let parts = parts.flat_map(Node::descendants).filter_map(|part| {
        let named = |kind: &str, name: &str| Some(format!("{kind} {}", part.attr(name)?));
        match part.name() {
            "nvpair" => part.attr("name").map(str::to_owned),
            "op" => {
                let role = part.attr("role").map(|name| format!(" role={}", role(name)));
                Some(named("op", "name")? + &role.unwrap_or_default())
            }
            "obj_ref" | "resource_ref" => named("member", "id"),
            "recipient" => named("recipient", "id"),
            "port-mapping" => named("port", "port").or_else(|| named("ports", "range")),
            "storage-mapping" => named("volume", "target-dir"),
            name @ ("rule" | "select") => Some(name.to_owned()),
            _ => None,
        }
    });
    let own = OPTIONAL.into_iter().filter(|name| element.attr(name).is_some());
    parts.chain(own.map(str::to_owned)).collect()
}

/// Normalizes a role to its Pacemaker 2.1 name; other words are unchanged.
pub(super) fn role(name: &str) -> &str {
    match one_of(name, &["Master", "Slave", "Promoted", "Unpromoted", "Started", "Stopped"]) {
        Some("Master") => "Promoted",
        Some("Slave") => "Unpromoted",
        known => known.unwrap_or(name),
    }
}

/// Normalizes an attribute value to the schema's spelling.
fn canonical(name: &str, value: &str) -> String {
    match name {
        "role" | "rsc-role" | "with-rsc-role" => role(value).to_owned(),
        "kind" => {
            one_of(value, &["Mandatory", "Optional", "Serialize"]).unwrap_or(value).to_owned()
        }
        "symmetrical" | "sequential" | "require-all" => {
            cib_model::parse_bool(value).map_or_else(|| value.to_owned(), |is| is.to_string())
        }
        _ => value.to_owned(),
    }
}
