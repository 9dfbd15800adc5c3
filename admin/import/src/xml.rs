//! Pacemaker's XML: any elements, sections or CIBs.
//!
//! Invariants:
//! - no resource, constraint, node or option of the cluster is deleted;
//! - an entry replaces the one with its id, in place, so a second import of the same file changes nothing;
//! - the file is imported as a whole or not at all. Unlike a script, XML has no statements that could be skipped.

mod options;
mod resources;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use admin_ops::syntax::xml_file::{WITH_FOREIGN_ID, XmlFile, tag};
use cib_xml::{Node, NodeId};

use crate::state::{ImportState, settings};

/// One file on its way into the configuration.
struct Merge<'a> {
    found: &'a mut ImportState,
    file: &'a XmlFile<'a>,
}

pub(crate) fn read(found: &mut ImportState, text: &str) -> anyhow::Result<()> {
    let file = XmlFile::parse(text)?;
    let converted = file.converted(&found.doc)?;
    found.notes.extend(converted.notes);
    found.is_xml = true;

    let mut merge = Merge { found, file: &file };
    merge.drop_earlier_parts_of_locations(converted.cib.root());

    let sections = converted.cib.root().children_named("configuration").flat_map(Node::children);
    for section in sections {
        for entry in section.children() {
            merge.entry(section.name(), entry)?;
        }
    }
    for part in converted.parts {
        merge.part(part)?;
    }

    // Without a cluster, the file may refer to anything.
    if found.info.is_some() {
        file.validate(&found.doc)?;
    }
    Ok(())
}

fn location_ids<'a>(elements: impl Iterator<Item = Node<'a>>) -> BTreeSet<&'a str> {
    let locations = elements.filter(|element| element.name() == "rsc_location");
    locations.filter_map(|location| location.attr("id")).collect()
}

impl Merge<'_> {
    /// A location constraint with several rules is stored as one constraint for each. Its new definition replaces all of
    /// them, also if it has another number of rules.
    fn drop_earlier_parts_of_locations(&mut self, converted: Node<'_>) {
        let written = location_ids(self.file.roots().flat_map(Node::descendants));
        let kept = location_ids(converted.descendants());
        let is_replaced = |id: &str| {
            !kept.contains(id) && written.contains(cib_schema::split_from(id).unwrap_or(id))
        };

        let Some(section) = cib_model::section(self.found.doc.root(), "constraints") else {
            return;
        };
        let mut replaced = Vec::new();
        for location in section.children_named("rsc_location") {
            if location.attr("id").is_some_and(is_replaced) {
                replaced.push(location.id());
            }
        }

        for location in replaced {
            self.found.doc.detach(location);
        }
    }

    fn entry(&mut self, section: &str, entry: Node<'_>) -> anyhow::Result<()> {
        match section {
            "crm_config" | "rsc_defaults" | "op_defaults" => self.options(section, entry),
            "nodes" => self.node(entry),
            "resources" => self.resource(entry, None).map(drop),
            "fencing-topology" => self.level(entry),
            _ => {
                let parent = self.found.section(section);
                self.put(parent, entry)
            }
        }
    }

    /// Adds an element to `parent`, or puts it in the place of the one with its id.
    fn put(&mut self, parent: NodeId, element: Node<'_>) -> anyhow::Result<()> {
        let old = if WITH_FOREIGN_ID.contains(&element.name()) {
            let mut siblings = self.found.doc.node(parent).children_named(element.name());
            siblings.find(|known| known.attr("id") == element.attr("id")).map(Node::id)
        } else {
            self.counterpart(element)?
        };

        match old {
            Some(old) if self.found.doc.node(old).parent().map(Node::id) == Some(parent) => {
                self.replace(old, element)
            }
            Some(old) => return Err(self.taken(element, old)),
            None => {
                self.found.doc.append_copy(parent, element);
            }
        }
        Ok(())
    }

    fn replace(&mut self, old: NodeId, element: Node<'_>) {
        self.note_removed_settings(old, element);
        let doc = &mut self.found.doc;
        let Some(parent) = doc.node(old).parent().map(Node::id) else { return };

        let new = doc.copy_detached(element);
        doc.attach(parent, new, Some(old));
        doc.detach(old);
    }

    /// The cluster's element with the same id.
    ///
    /// # Errors
    /// If that is of another kind.
    fn counterpart(&self, element: Node<'_>) -> anyhow::Result<Option<NodeId>> {
        let Some(old) = element.attr("id").and_then(|id| self.found.find(id)) else {
            return Ok(None);
        };
        let is_clone = |element: Node<'_>| matches!(element.name(), "clone" | "master");
        if old.name() != element.name() && !(is_clone(old) && is_clone(element)) {
            return Err(self.taken(element, old.id()));
        }
        Ok(Some(old.id()))
    }

    fn taken(&self, element: Node<'_>, old: NodeId) -> anyhow::Error {
        let old = self.found.doc.node(old);
        let place = old.parent().map(tag).unwrap_or_default();
        let reason = format!(
            "the cluster already has {} in {place}; delete that, or use another id",
            tag(old)
        );
        self.file.error(element, &reason)
    }

    fn note_removed_settings(&mut self, old: NodeId, element: Node<'_>) {
        let old = self.found.doc.node(old);
        let lost = Vec::from_iter(settings(old).difference(&settings(element)).cloned());
        if !lost.is_empty() {
            let id = element.attr("id").unwrap_or_default();
            let note = format!(
                "the new definition of {id} removes these existing settings: {}",
                lost.join(", ")
            );
            self.found.notes.push(self.file.located(element, &note));
        }
    }

    /// A node has one level with each index, whatever its id.
    fn level(&mut self, level: Node<'_>) -> anyhow::Result<()> {
        const KEY: [&str; 5] =
            ["index", "target", "target-pattern", "target-attribute", "target-value"];

        let section = self.found.section("fencing-topology");
        let is_same = |known: &Node<'_>| {
            !self.found.is_new(known.id())
                && KEY.iter().all(|name| known.attr(name) == level.attr(name))
        };
        let same = self.found.doc.node(section).children().find(is_same).map(Node::id);
        match (self.counterpart(level)?, same) {
            (None, Some(same)) => self.replace(same, level),
            _ => self.put(section, level)?,
        }
        Ok(())
    }

    /// An element from within an entry, such as an `<op>`, can only replace an existing one.
    fn part(&mut self, part: Node<'_>) -> anyhow::Result<()> {
        let Some(old) = self.counterpart(part)? else {
            let reason = format!(
                "the cluster has no {} to update; put it inside the resource, constraint or section that it belongs to",
                tag(part)
            );
            return Err(self.file.error(part, &reason));
        };
        self.replace(old, part);
        Ok(())
    }
}
