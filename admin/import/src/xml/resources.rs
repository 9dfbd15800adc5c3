//! Resources, which can be members of others.

use admin_ops::shared::edit::KINDS;
use admin_ops::syntax::xml_file::tag;
use cib_xml::{Doc, Node, NodeId};

use super::Merge;
use crate::state::members;

/// Whether a file defines a resource anew. It may also have a node or a user of the same name.
fn is_defined_in(file: &Doc, resource: Node<'_>) -> bool {
    let mut resources = file.root().descendants().filter(|one| KINDS.contains(&one.name()));
    resource.attr("id").is_some_and(|id| resources.any(|one| one.attr("id") == Some(id)))
}

impl Merge<'_> {
    /// Defines a resource, as the last member of `container` if there is one. Returns its element.
    pub(super) fn resource(
        &mut self,
        source: Node<'_>,
        container: Option<NodeId>,
    ) -> anyhow::Result<NodeId> {
        let old = self.counterpart(source)?;
        let former_members = old.map(|old| self.member_ids(old)).unwrap_or_default();
        let (parent, next) = match container {
            Some(container) => (container, None),
            None => self.place_of(source, old),
        };

        // The old element stays until the new one has taken the members that it names.
        let new = self.found.doc.copy_shallow(source);
        self.found.doc.attach(parent, new, next);
        for child in source.children() {
            if KINDS.contains(&child.name()) {
                self.resource(child, Some(new))?;
            } else {
                self.found.doc.append_copy(new, child);
            }
        }

        if let Some(old) = old {
            self.note_removed_settings(old, source);
            self.keep_members(old, new, &former_members, source);
            self.remove_replaced(old, source)?;
        }
        Ok(new)
    }

    fn member_ids(&self, container: NodeId) -> Vec<String> {
        let doc = &self.found.doc;
        let ids = members(doc.node(container))
            .into_iter()
            .filter_map(|member| doc.node(member).attr("id"));
        ids.map(str::to_owned).collect()
    }

    /// The parent and the successor of a resource that the file puts into no other. It stays in its group or clone,
    /// unless the file defines that too.
    fn place_of(&mut self, source: Node<'_>, old: Option<NodeId>) -> (NodeId, Option<NodeId>) {
        let section = self.found.section("resources");
        let Some(parent) = old.and_then(|old| self.found.doc.node(old).parent()) else {
            return (section, None);
        };

        if is_defined_in(source.doc(), parent) { (section, None) } else { (parent.id(), old) }
    }

    /// Moves the members that the file does not name from `old` to `new`, each behind its former predecessor.
    fn keep_members(
        &mut self,
        old: NodeId,
        new: NodeId,
        former_order: &[String],
        source: Node<'_>,
    ) {
        for member in members(self.found.doc.node(old)) {
            let doc = &self.found.doc;
            let id = doc.node(member).attr("id").unwrap_or_default();
            let present = members(doc.node(new));

            // A clone or bundle has room for only one.
            if doc.node(new).name() != "group" && !present.is_empty() {
                let note = format!(
                    "{id} is no longer in {}, and stays as a resource of its own",
                    tag(source)
                );
                self.found.notes.push(self.file.located(source, &note));
                let section = self.found.section("resources");
                self.found.move_to(section, member, None);
                continue;
            }

            let mut predecessors =
                former_order.iter().take_while(|known| *known != id).collect::<Vec<_>>();
            predecessors.reverse();
            let position_of =
                |id: &String| present.iter().position(|one| doc.node(*one).attr("id") == Some(id));
            let position = predecessors.into_iter().find_map(position_of).map_or(0, |at| at + 1);
            let next = match present.get(position) {
                Some(next) => Some(*next),
                None => {
                    present.last().and_then(|last| doc.node(*last).next_sibling()).map(Node::id)
                }
            };
            self.found.move_to(new, member, next);
        }
    }

    /// # Errors
    /// If that leaves a group or clone empty which the file does not define anew.
    fn remove_replaced(&mut self, old: NodeId, source: Node<'_>) -> anyhow::Result<()> {
        let parent = self.found.doc.node(old).parent().map(Node::id);
        self.found.doc.detach(old);

        let Some(parent) = parent.map(|parent| self.found.doc.node(parent)) else { return Ok(()) };
        if matches!(parent.name(), "group" | "clone" | "master")
            && members(parent).is_empty()
            && !is_defined_in(source.doc(), parent)
        {
            let reason = format!(
                "{} would leave {} empty, and an import deletes nothing; dissolve that first",
                tag(source),
                tag(parent)
            );
            return Err(self.file.error(source, &reason));
        }
        Ok(())
    }
}
