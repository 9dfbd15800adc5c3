//! Resources, their operations, and the groups, clones and bundles that contain them.

use std::collections::BTreeSet;

use admin_base::agents::Agent;
use admin_ops::shared::edit::KINDS;
use anyhow::{Context, ensure};
use cib_xml::{Node, NodeId};

use super::{ImportState, members};
use crate::words::{name_of, shown, value_of};

/// Attributes of an operation; anything else is a parameter of the agent.
const OPERATION: [&str; 11] = [
    "id",
    "interval",
    "timeout",
    "description",
    "start-delay",
    "interval-origin",
    "enabled",
    "record-pending",
    "role",
    "on-fail",
    "name",
];

/// The parts of a resource, each as `NAME=VALUE`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Parts {
    pub(crate) params: Vec<String>,
    pub(crate) meta: Vec<String>,
    pub(crate) utilization: Vec<String>,
    /// Actions with their pairs.
    pub(crate) operations: Vec<(String, Vec<String>)>,
}

impl ImportState {
    /// Finds an existing or previously imported resource.
    pub(crate) fn resource(&self, id: &str) -> anyhow::Result<Node<'_>> {
        let known = self.find(id).filter(|node| KINDS.contains(&node.name()));
        known.with_context(|| format!("the resource '{}' does not exist", shown(id)))
    }

    /// Adds a primitive or a template.
    pub(crate) fn with_agent(
        &mut self,
        kind: &str,
        id: &str,
        agent: &Agent,
    ) -> anyhow::Result<NodeId> {
        let element = self.entry("resources", kind, id)?;
        let provider = agent.provider.as_deref().unwrap_or_default();
        self.set(
            element,
            &[("class", &agent.class), ("provider", provider), ("type", &agent.name)],
        );
        Ok(element)
    }

    pub(crate) fn parts(&mut self, element: NodeId, parts: &Parts) -> anyhow::Result<()> {
        self.pairs(element, "instance_attributes", &parts.params)?;
        self.pairs(element, "meta_attributes", &parts.meta)?;
        self.pairs(element, "utilization", &parts.utilization)?;
        let mut operations = parts.operations.iter();
        operations.try_for_each(|(action, pairs)| self.operation(element, action, pairs).map(drop))
    }

    /// The `operations` element of a resource.
    pub(crate) fn operations(&mut self, resource: NodeId) -> NodeId {
        let known = self.doc.node(resource).child("operations").map(Node::id);
        known.unwrap_or_else(|| self.doc.append_element(resource, "operations"))
    }

    /// Adds an operation to a resource. Without an interval, it is not recurring.
    pub(crate) fn operation(
        &mut self,
        resource: NodeId,
        action: &str,
        pairs: &[String],
    ) -> anyhow::Result<NodeId> {
        let interval = value_of(pairs, "interval").unwrap_or("0s");
        let given = value_of(pairs, "id").unwrap_or_default();
        let id = self.id(resource, given, &format!("{action}-{interval}"));
        let operations = self.operations(resource);
        let op = self.define(operations, "op", &id)?;
        self.set(op, &[("name", action), ("interval", interval)]);
        let (own, further): (Vec<String>, Vec<String>) =
            pairs.iter().cloned().partition(|text| OPERATION.contains(&name_of(text)));
        // Unknown names become operation parameters, which would hide a typo.
        for name in further.iter().map(|text| name_of(text)) {
            let hint = admin_base::rules::hint(name, OPERATION.iter().copied());
            ensure!(hint.is_empty(), "an operation has no option '{name}'{hint}");
        }
        self.set_written(op, &own)?;
        self.pairs(op, "instance_attributes", &further)?;
        Ok(op)
    }

    /// Makes these resources the members of a group, clone or bundle. Any other members become top-level
    /// resources.
    pub(crate) fn enclose(&mut self, outer: NodeId, ids: &[&str]) -> anyhow::Result<()> {
        let name = self.doc.node(outer).attr("id").unwrap_or_default().to_owned();
        ensure!(!ids.is_empty(), "{name} has no members");
        let mut named = BTreeSet::new();
        for id in ids {
            let member = self.resource(id)?;
            ensure!(!self.doc.node(outer).is_within(member), "{name} cannot contain {id}");
            ensure!(named.insert(member.id()), "{id} is listed twice");
            let owner = member.parent().filter(|parent| parent.id() != outer);
            if let Some(owner) = owner.and_then(|parent| parent.attr("id")) {
                anyhow::bail!("{id} already belongs to {owner}");
            }
            self.move_to(outer, member.id(), None);
        }
        let section = self.section("resources");
        for other in members(self.doc.node(outer)).into_iter().filter(|id| !named.contains(id)) {
            self.move_to(section, other, None);
            let id = self.doc.node(other).attr("id").unwrap_or_default().to_owned();
            self.note(&format!(
                "{id} is no longer a member of {name}; it is kept as a standalone resource"
            ));
        }
        Ok(())
    }
}
