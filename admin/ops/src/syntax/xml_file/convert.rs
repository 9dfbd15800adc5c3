//! Gathers the elements of a file in one CIB, and brings that to the cluster's schema.
//!
//! Old spellings are converted by the upgrade of schemas. A file that names no schema is taken to have the newest one
//! that accepts it.

use std::collections::BTreeSet;

use cib_schema::{Dropped, Problem, Schema, Step};
use cib_xml::{Doc, Kind, Node, NodeId};

use super::{SECTIONS, XmlFile, tag};
use crate::ErrorKind;

/// The last schema of each series, and the last that has `<node type="normal">` without `<tags>`.
const OLDER: [&str; 4] = ["3.10", "2.10", "1.3", "1.2"];
/// What the status section consists of.
const STATUS: [&str; 7] = [
    "status",
    "node_state",
    "transient_attributes",
    "lrm",
    "lrm_resources",
    "lrm_resource",
    "lrm_rsc_op",
];

/// The content of a file, in the cluster's schema.
pub struct Converted<'a> {
    /// A CIB with the entries of all sections. They may refer to elements that it lacks.
    pub cib: Doc,
    /// The outermost elements that belong inside an entry, such as an `<op>`.
    pub parts: Vec<Node<'a>>,
    /// What was converted, or left out.
    pub notes: Vec<String>,
}

/// The elements of a file, by what they are.
#[derive(Default)]
struct Sorted<'a> {
    /// Each with the name of its section.
    entries: Vec<(&'static str, Node<'a>)>,
    parts: Vec<Node<'a>>,
    declared: Option<Schema>,
}

impl XmlFile<'_> {
    /// # Errors
    /// If no schema up to that of `cluster` accepts the file, or its conversion would lose a resource.
    pub fn converted(&self, cluster: &Doc) -> anyhow::Result<Converted<'_>> {
        let mut sorted = Sorted::default();
        for root in self.roots() {
            self.sort(root, &mut sorted)?;
        }
        let entries = sorted.entries.iter().map(|(_, entry)| *entry);
        self.ensure_unique_ids(&Vec::from_iter(entries.chain(sorted.parts.iter().copied())))?;

        let mut cib = assembled(&sorted.entries);
        let named = cluster.root().attr("validate-with").and_then(Schema::named);
        let target = named.unwrap_or(Schema::LATEST).min(Schema::LATEST);
        let (schema, missing) = self.schema_of(&cib, sorted.declared, target)?;

        let mut notes = Vec::new();
        if schema < target {
            notes = self.upgrade(&mut cib, schema, target, &missing)?;
        }
        if admin_base::roles::are_former(cluster) {
            admin_base::roles::use_former_names(&mut cib);
        }
        Ok(Converted { cib, parts: sorted.parts, notes })
    }

    fn sort<'a>(&self, element: Node<'a>, sorted: &mut Sorted<'a>) -> anyhow::Result<()> {
        let name = element.name();
        if name == "cib" {
            sorted.declared = element.attr("validate-with").and_then(Schema::named);
            for child in element.children().filter(|child| child.name() != "status") {
                self.sort(child, sorted)?;
            }
        } else if name == "configuration" {
            for child in element.children() {
                self.sort(child, sorted)?;
            }
        } else if let Some((section, _)) = SECTIONS.iter().find(|(section, _)| *section == name) {
            sorted.entries.extend(element.children().map(|entry| (*section, entry)));
        } else if let Some((section, _)) = SECTIONS.iter().find(|(_, kinds)| kinds.contains(&name))
        {
            sorted.entries.push((section, element));
        } else if STATUS.contains(&name) {
            let reason =
                format!("<{name}> is part of the status, which the cluster records by itself");
            return Err(self.error(element, &reason));
        } else if element.attr("id").is_some() {
            sorted.parts.push(element);
        } else {
            let known = SECTIONS.iter().flat_map(|(section, kinds)| kinds.iter().chain([section]));
            let hint = admin_base::rules::hint(name, known.copied());
            let reason = format!(
                "<{name}> is neither a section of the configuration nor an entry with an id{hint}"
            );
            return Err(self.error(element, &reason));
        }
        Ok(())
    }

    /// The schema in which the file is written, and the ids that it refers to without defining them.
    fn schema_of(
        &self,
        cib: &Doc,
        declared: Option<Schema>,
        target: Schema,
    ) -> anyhow::Result<(Schema, BTreeSet<String>)> {
        // The same text can mean something else in an older schema, so the file's own word comes first.
        let older = declared.into_iter().filter(|schema| *schema < target);
        let guessed =
            OLDER.into_iter().filter_map(Schema::version).filter(|schema| *schema < target);

        let mut closest: Option<Vec<Problem>> = None;
        for schema in older.chain([target]).chain(guessed) {
            let (missing, problems): (Vec<Problem>, Vec<Problem>) =
                cib_schema::validate_with(cib, schema)
                    .into_iter()
                    .partition(|one| one.dangling.is_some());
            if problems.is_empty() {
                return Ok((schema, missing.into_iter().filter_map(|one| one.dangling).collect()));
            }
            if closest.as_ref().is_none_or(|closest| distance(&problems) < distance(closest)) {
                closest = Some(problems);
            }
        }

        self.refuse(cib, closest.unwrap_or_default())?;
        Ok((target, BTreeSet::new()))
    }

    /// Returns the notes on what has changed.
    fn upgrade(
        &self,
        cib: &mut Doc,
        from: Schema,
        to: Schema,
        missing: &BTreeSet<String>,
    ) -> anyhow::Result<Vec<String>> {
        let mut notes = self.old_spellings(cib, to);
        cib.set_attr(cib.root_id(), "validate-with", &from.to_string());

        // An upgrade needs a valid CIB, so stand-ins take the place of what only the cluster has. The validator stops
        // after a number of problems, so it may take several rounds to find them all.
        let mut stand_ins = BTreeSet::new();
        let mut missing = missing.clone();
        while !missing.is_subset(&stand_ins) {
            let resources = section(cib, "resources");
            for id in missing.difference(&stand_ins) {
                cib.append_with(
                    resources,
                    "primitive",
                    &[("id", id), ("class", "lsb"), ("type", "stand-in")],
                );
            }
            stand_ins.append(&mut missing);
            missing =
                cib_schema::validate(cib).into_iter().filter_map(|one| one.dangling).collect();
        }

        let original = cib.clone();
        let mut losses = Vec::new();
        let upgraded = cib_schema::upgrade_with_progress(cib, Some(&to.to_string()), &mut |step| {
            if let Step::Dropped(dropped) = step {
                losses.push(dropped.clone());
            }
        });
        upgraded.map_err(|error| ErrorKind::Invalid.error(error.to_string()))?;

        for loss in losses {
            match loss {
                Dropped::Resource(reason) => {
                    return Err(self.lost_resource(&original, cib, &reason));
                }
                Dropped::Unsupported(reason) => notes.push(reason),
                Dropped::Option { name, operation, .. } => {
                    notes.push(format!(
                        "{name} of the operation {operation} has no effect, and is left out"
                    ));
                }
                Dropped::Reference { .. } => {}
            }
        }

        let resources = section(cib, "resources");
        let is_stand_in =
            |entry: &Node<'_>| entry.attr("id").is_some_and(|id| stand_ins.contains(id));
        for stand_in in
            Vec::from_iter(cib.node(resources).children().filter(is_stand_in).map(Node::id))
        {
            cib.detach(stand_in);
        }
        Ok(notes)
    }

    /// A note on each `<master>`, because that becomes another kind of element.
    fn old_spellings(&self, cib: &Doc, target: Schema) -> Vec<String> {
        let is_converted =
            |element: &Node<'_>| element.name() == "master" && target >= Schema::LATEST;
        let note = |master: Node<'_>| {
            self.located(master, &format!("{} becomes a <clone> with promotable=true", tag(master)))
        };
        cib.root().descendants().filter(is_converted).map(note).collect()
    }

    fn lost_resource(&self, original: &Doc, upgraded: &Doc, reason: &str) -> anyhow::Error {
        let is_lost = |element: &Node<'_>| {
            matches!(element.name(), "primitive" | "template" | "bundle")
                && element
                    .attr("id")
                    .is_some_and(|id| crm_procedures::edit::resource(upgraded, id).is_none())
        };
        self.error(original.root().descendants().find(is_lost).unwrap_or(original.root()), reason)
    }
}

/// How far a file is from a schema. A `<master>` that the schema lacks would hide the real mistake inside it.
fn distance(problems: &[Problem]) -> (usize, usize) {
    (problems.iter().filter(|problem| problem.element == "master").count(), problems.len())
}

fn assembled(entries: &[(&str, Node<'_>)]) -> Doc {
    let mut cib = cib_store::empty_cib();
    for (name, entry) in entries {
        let parent = section(&mut cib, name);
        append_without_comments(&mut cib, parent, *entry);
    }
    cib
}

/// A section, which is added if it is missing.
fn section(cib: &mut Doc, name: &str) -> NodeId {
    let configuration = cib.root().child("configuration").expect("an empty CIB has one");
    let known = configuration.child(name).map(Node::id);
    let configuration = configuration.id();
    known.unwrap_or_else(|| cib.append_element(configuration, name))
}

fn append_without_comments(cib: &mut Doc, parent: NodeId, source: Node<'_>) {
    let copy = cib.copy_shallow(source);
    cib.attach(parent, copy, None);
    for child in source.all_children().filter(|child| child.kind() != Kind::Comment) {
        append_without_comments(cib, copy, child);
    }
}
