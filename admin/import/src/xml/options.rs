//! Cluster options, defaults and node attributes.
//!
//! Their blocks are shared by many settings, and have the same few ids in every file. So they are merged pair by pair.

use admin_base::agent_state::marks;
use admin_ops::state::node;
use admin_ops::syntax::replace::{CLUSTER_MAINTAINED_OPTIONS, is_maintained_block};
use cib_xml::{Node, NodeId};

use super::Merge;

/// Whether a block applies always and everywhere, and has no precedence of its own.
fn is_plain(block: Node<'_>) -> bool {
    block.child("rule").is_none() && block.attr("score").is_none() && block.attr("id").is_some()
}

/// Whether two names mean the same setting. Some cluster options have a former name.
fn is_same_name(block: &str, one: &str, other: &str) -> bool {
    let has_both = |option: &cib_model::OptionDef| {
        [one, other].iter().all(|name| option.name == *name || option.former == Some(name))
    };
    one == other || (block == "cluster_property_set" && cib_model::OPTIONS.iter().any(has_both))
}

impl Merge<'_> {
    pub(super) fn options(&mut self, section: &str, block: Node<'_>) -> anyhow::Result<()> {
        // These are the state of the cluster from which the file was saved.
        if is_maintained_block(block) || marks::is_block(block) {
            return Ok(());
        }
        let parent = self.found.section(section);
        self.block(parent, block)
    }

    /// Merges the attributes of a node with those of the node of that name.
    pub(super) fn node(&mut self, source: Node<'_>) -> anyhow::Result<()> {
        let name = source.attr("uname").unwrap_or_default();
        let section = self.found.section("nodes");
        let known =
            self.found.doc.node(section).children().find(|node| node.attr("uname") == Some(name));

        let node = match (known.map(Node::id), &self.found.info) {
            (Some(known), _) => known,
            // The cluster would wait for a node that is not a member, and fence it.
            (None, Some(info)) if !self.found.is_file => {
                if let Err(error) = node::id(&self.found.doc, info, name) {
                    let note = format!(
                        "this node is skipped, because it is not in the cluster: {error:#}"
                    );
                    self.found.notes.push(self.file.located(source, &note));
                    self.found.is_incomplete |= source.children().next().is_some();
                    return Ok(());
                }
                self.found.node(name, None)?
            }
            (None, _) => self.add_node(section, source)?,
        };

        for name in ["description", "score"] {
            if let Some(value) = source.attr(name) {
                self.found.doc.set_attr(node, name, value);
            }
        }
        for block in source.children() {
            self.block(node, block)?;
        }
        Ok(())
    }

    fn add_node(&mut self, section: NodeId, source: Node<'_>) -> anyhow::Result<NodeId> {
        let mut nodes = self.found.doc.node(section).children();
        if let Some(other) = nodes.find(|node| node.attr("id") == source.attr("id")) {
            return Err(self.taken(source, other.id()));
        }
        let node = self.found.doc.copy_shallow(source);
        self.found.doc.attach(section, node, None);
        Ok(node)
    }

    fn block(&mut self, parent: NodeId, source: Node<'_>) -> anyhow::Result<()> {
        if let Some(target) = source.attr("id-ref") {
            let mut known = self.found.doc.node(parent).children();
            if !known.any(|block| block.attr("id-ref") == Some(target)) {
                self.found.doc.append_copy(parent, source);
            }
            return Ok(());
        }

        // The ids of nodes' blocks often contain a number that another node has here.
        let id = source.attr("id").unwrap_or_default();
        let own = self
            .found
            .doc
            .node(parent)
            .children_named(source.name())
            .find(|block| block.attr("id") == Some(id));
        let mut own = own.map(Node::id);
        if !is_plain(source) {
            match own {
                Some(block) => self.adopt_conditions(block, source),
                None => return self.put(parent, source),
            }
        }

        for pair in source.children_named("nvpair") {
            if !self.is_maintained(source, pair) && !self.update_pair(parent, own, source, pair) {
                let block = *own.get_or_insert_with(|| self.add_block(parent, source));
                self.add_pair(block, pair);
            }
        }
        Ok(())
    }

    /// Gives an existing block the score and the rule that the file has for it.
    fn adopt_conditions(&mut self, block: NodeId, source: Node<'_>) {
        let doc = &mut self.found.doc;
        if let Some(score) = source.attr("score") {
            doc.set_attr(block, "score", score);
        }

        let Some(rule) = source.child("rule") else { return };
        let old = doc.node(block).child("rule").map(Node::id);
        let next = old.or(doc.node(block).children().next().map(Node::id));
        let new = doc.copy_detached(rule);
        doc.attach(block, new, next);
        if let Some(old) = old {
            doc.detach(old);
        }
    }

    /// Whether the cluster sets this option by itself. It notes if the file has another value.
    fn is_maintained(&mut self, block: Node<'_>, pair: Node<'_>) -> bool {
        let name = pair.attr("name").unwrap_or_default();
        if block.name() != "cluster_property_set" || !CLUSTER_MAINTAINED_OPTIONS.contains(&name) {
            return false;
        }

        let setting = format!("{name}={}", pair.attr("value").unwrap_or_default());
        if !self.found.set_properties(vec![setting]).is_empty() {
            let note = format!("{name} is not imported, because the cluster sets it automatically");
            self.found.notes.push(self.file.located(pair, &note));
        }
        true
    }

    /// Sets the value where the cluster has it: in the block with the same id, or else in another one without
    /// conditions, which could take precedence over a new one. Returns whether there is such a place.
    fn update_pair(
        &mut self,
        parent: NodeId,
        own: Option<NodeId>,
        source: Node<'_>,
        pair: Node<'_>,
    ) -> bool {
        let doc = &self.found.doc;
        let is_alternative = |block: &Node<'_>| {
            is_plain(source) && is_plain(*block) && !self.found.is_new(block.id())
        };
        let others = doc.node(parent).children_named(source.name()).filter(is_alternative);

        let is_same = |known: &Node<'_>| match (known.attr("name"), pair.attr("name")) {
            _ if pair.attr("id-ref").is_some() => known.attr("id-ref") == pair.attr("id-ref"),
            (Some(one), Some(other)) => {
                known.attr("id").is_some() && is_same_name(source.name(), one, other)
            }
            _ => false,
        };
        let blocks = own.map(|block| doc.node(block)).into_iter().chain(others);
        let pairs = blocks.flat_map(|block| block.children_named("nvpair"));

        // A block may have a name twice. The rules then report that.
        let candidates = pairs.filter(|known| is_same(known) && !self.found.is_new(known.id()));
        let best = candidates.min_by_key(|known| known.attr("id") != pair.attr("id"));
        let Some(known) = best.map(Node::id) else { return false };

        if let Some(value) = pair.attr("value") {
            self.found.doc.set_attr(known, "value", value);
        }
        true
    }

    fn add_block(&mut self, parent: NodeId, source: Node<'_>) -> NodeId {
        let id = self.found.free_id(source.attr("id").unwrap_or_default());
        self.found.doc.append_with(parent, source.name(), &[("id", &id)])
    }

    /// Its id may belong to another setting here, which must stay.
    fn add_pair(&mut self, block: NodeId, pair: Node<'_>) {
        let id = pair.attr("id").map(|id| self.found.free_id(id));
        let copy = self.found.doc.append_copy(block, pair);
        if let Some(id) = id {
            self.found.doc.set_attr(copy, "id", &id);
        }
    }
}
