//! Name-value pairs of resources, nodes and the cluster.

use std::collections::{BTreeMap, BTreeSet};

use admin_ops::configure::property;
use admin_ops::shared::edit::{pair, pairs_of};
use admin_ops::state::node;
use admin_ops::syntax::replace::CLUSTER_MAINTAINED_OPTIONS;
use admin_ops::writing::preview::after;
use cib_xml::{Doc, Node, NodeId};
use common_text::command;

use super::ImportState;
use crate::words::name_of;

/// The placeholder that `crm` prints for a password.
const HIDDEN: &str = "******";

impl ImportState {
    /// Adds a block of name-value pairs, if there are any.
    pub(crate) fn pairs(
        &mut self,
        parent: NodeId,
        block: &str,
        pairs: &[String],
    ) -> anyhow::Result<()> {
        if pairs.is_empty() {
            return Ok(());
        }
        let block = self.part(parent, block);
        self.fill(block, pairs)
    }

    /// Sets name-value pairs in a block, keeping its other pairs.
    pub(crate) fn fill(&mut self, block: NodeId, pairs: &[String]) -> anyhow::Result<()> {
        let known = self.doc.node(block).children_named("nvpair");
        let mut known: BTreeMap<String, NodeId> =
            known.filter_map(|pair| Some((pair.attr("name")?.to_owned(), pair.id()))).collect();
        for text in pairs {
            let (name, value) = pair(text)?;
            let nvpair = *known.entry(name.to_owned()).or_insert_with(|| {
                let id = self.id(block, "", name);
                self.element(block, "nvpair", &[("id", &id), ("name", name)])
            });
            self.doc.set_attr(nvpair, "value", value);
        }
        Ok(())
    }

    /// As [`ImportState::fill`], but an empty value removes a pair.
    pub(crate) fn update_block(&mut self, block: NodeId, pairs: &[String]) -> anyhow::Result<()> {
        let (unset, set): (Vec<String>, Vec<String>) =
            pairs.iter().cloned().partition(|p| is_unset(p));
        let unset: BTreeSet<&str> = unset.iter().map(|pair| name_of(pair)).collect();
        let gone = self.doc.node(block).children_named("nvpair");
        let gone = gone.filter(|pair| pair.attr("name").is_some_and(|name| unset.contains(name)));
        let gone: Vec<NodeId> = gone.map(Node::id).collect();
        gone.into_iter().for_each(|pair| self.doc.detach(pair));
        self.fill(block, &set)
    }

    /// The first unconditional block of this kind.
    pub(crate) fn plain_block(&self, parent: NodeId, kind: &str) -> Option<NodeId> {
        let mut blocks = self.doc.node(parent).children_named(kind);
        blocks
            .find(|block| block.child("rule").is_none() && block.attr("id").is_some())
            .map(Node::id)
    }

    /// Sets and removes pairs in the [`ImportState::plain_block`] of `parent`, which is added if necessary.
    pub(crate) fn update(
        &mut self,
        parent: NodeId,
        kind: &str,
        pairs: &[String],
    ) -> anyhow::Result<()> {
        let block = match self.plain_block(parent, kind) {
            Some(block) => block,
            None if pairs.iter().all(|pair| is_unset(pair)) => return Ok(()),
            None => {
                let owner = self.doc.node(parent);
                let stem = match (owner.name(), owner.attr("id")) {
                    ("node", Some(id)) if kind == "instance_attributes" => format!("nodes-{id}"),
                    ("node", Some(id)) => format!("nodes-{id}-{kind}"),
                    (name, id) => format!("{}-{kind}", id.unwrap_or(name)),
                };
                let id = self.free_id(&stem);
                self.element(parent, kind, &[("id", &id)])
            }
        };
        self.mark_changed(if self.is_section(parent) { block } else { parent });
        self.update_block(block, pairs)
    }

    /// Returns a node's element. Without a cluster, its id is taken from the file, or else from its name.
    pub(crate) fn node(&mut self, name: &str, id: Option<&str>) -> anyhow::Result<NodeId> {
        let section = self.section("nodes");
        let mut known = self.doc.node(section).children();
        if let Some(known) = known.find(|node| node.attr("uname") == Some(name)) {
            return Ok(known.id());
        }
        let (id, is_member) = match &self.info {
            Some(info) => {
                (node::id(&self.doc, info, name)?, info.nodes.iter().any(|node| node.1 == name))
            }
            None => (id.unwrap_or(name).to_owned(), true),
        };
        let kind = if is_member { "" } else { "remote" };
        Ok(self.element(section, "node", &[("id", &id), ("uname", name), ("type", kind)]))
    }

    /// The names of the cluster's nodes; without a cluster, those in the file.
    pub(crate) fn node_names(&self) -> BTreeSet<String> {
        let configured =
            self.doc.node(self.configuration).children_named("nodes").flat_map(Node::children);
        let names = configured.filter_map(|node| node.attr("uname")).map(str::to_owned);
        match &self.info {
            Some(info) => names.chain(info.nodes.iter().map(|node| node.1.clone())).collect(),
            None => names.chain(self.nodes.iter().cloned()).collect(),
        }
    }

    pub(super) fn check_nodes(&mut self) {
        let Some(info) = &self.info else { return };
        for name in self.nodes.iter().collect::<BTreeSet<_>>() {
            if let Err(error) = node::id(&self.doc, info, name) {
                self.notes.push(format!(
                    "the file refers to a node that is not in this cluster: {error:#}"
                ));
            }
        }
    }

    /// Sets cluster options, skipping those that the cluster maintains itself. Returns the skipped names
    /// whose values differ from the cluster's.
    pub(crate) fn set_properties(&mut self, pairs: Vec<String>) -> Vec<String> {
        let (own, others): (Vec<String>, Vec<String>) =
            pairs.into_iter().partition(|text| CLUSTER_MAINTAINED_OPTIONS.contains(&name_of(text)));
        self.properties.extend(others);
        let is_set = |text: &&String| {
            property::list(&self.doc)
                .iter()
                .any(|(name, value)| **text == format!("{name}={value}"))
        };
        own.iter().filter(|text| !is_set(text)).map(|text| name_of(text).to_owned()).collect()
    }

    /// Warns about the options that [`ImportState::set_properties`] has skipped.
    pub(crate) fn note_automatic(&mut self, line: usize, names: &[String]) {
        if !names.is_empty() {
            self.notes.push(format!(
                "line {line}: not imported because the cluster sets them automatically: {}",
                names.join(", ")
            ));
        }
    }

    /// The CIB with the cluster options applied. The last value of an option wins.
    pub(crate) fn with_properties(&self) -> anyhow::Result<Doc> {
        let mut seen = BTreeSet::new();
        let mut last: Vec<String> = self
            .properties
            .iter()
            .rev()
            .filter(|text| seen.insert(name_of(text)))
            .cloned()
            .collect();
        last.reverse();
        // Removing an option that is not set changes nothing.
        last.retain(|text| {
            !is_unset(text) || property::set(&self.doc, std::slice::from_ref(text)).is_ok()
        });
        match last.is_empty() {
            true => Ok(self.doc.clone()),
            false => Ok(after(&self.doc, &property::set(&self.doc, &last)?)?),
        }
    }

    /// Replaces masked values with the cluster's current ones, or drops them if there are none.
    pub(super) fn uncover(&mut self, live: Option<&Doc>) {
        let hidden = self.doc.node(self.configuration).descendants().filter(|node| {
            node.name() == "nvpair" && node.attr("value") == Some(HIDDEN) && self.is_new(node.id())
        });
        let hidden: Vec<(NodeId, String, String)> = hidden
            .filter_map(|pair| {
                let owner = pair.parent()?.parent()?.attr("id")?.to_owned();
                Some((pair.id(), owner, pair.attr("name")?.to_owned()))
            })
            .collect();
        for (pair, owner, name) in hidden {
            let known = live.into_iter().flat_map(|live| {
                let all = live.elements_with_id(&owner);
                all.filter(|node| node.attr("id") == Some(&owner) && node.is_within(live.root()))
            });
            let known = known.flat_map(|owner| pairs_of(owner, "instance_attributes"));
            match known.into_iter().find(|(known, _)| *known == name) {
                Some((_, value)) => self.doc.set_attr(pair, "value", &value),
                None => {
                    self.doc.detach(pair);
                    self.notes.push(format!(
                        "the value of {name} of {owner} is redacted in the file; set it with {}",
                        command!("systole resource update {} {}=…", owner, name)
                    ));
                }
            }
        }
    }
}

fn is_unset(text: &str) -> bool {
    text.split_once('=').is_some_and(|(_, value)| value.is_empty())
}
