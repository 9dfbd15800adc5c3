//! The record of a switch in the CIB's configuration, which both stacks replicate and store.
//!
//! It carries the transient node attributes and the tickets across the restart of the daemons. Without its
//! promotion scores, for example, the new stack would demote every database.

use std::collections::{BTreeMap, BTreeSet};

use cib_xml::{Doc, Node};
use serde::{Deserialize, Serialize};

/// The id of the record's `cluster_property_set`.
pub const BLOCK: &str = "systole-takeover";
const WAS_IN_MAINTENANCE: &str = "systole-takeover-was-in-maintenance";
const NODES: &str = "systole-takeover-nodes";
const TICKETS: &str = "systole-takeover-tickets";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    pub was_in_maintenance: bool,
    /// `None` until the attributes have been saved.
    pub nodes: Option<Nodes>,
    pub tickets: Tickets,
}

pub type Nodes = BTreeMap<String, NodeState>;
/// The attributes of each ticket that has a state.
pub type Tickets = BTreeMap<String, BTreeMap<String, String>>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeState {
    pub attributes: BTreeMap<String, String>,
    /// The active resources, without fence devices.
    pub resources: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attribute {
    pub node: String,
    pub name: String,
    pub value: String,
}

impl Record {
    /// # Errors
    /// If the saved attributes are not valid.
    pub fn read(cib: &Doc) -> Result<Option<Record>, serde_json::Error> {
        let section = cib_model::section(cib.root(), "crm_config");
        let Some(block) = section.and_then(|section| section.find_id(BLOCK)) else {
            return Ok(None);
        };
        let value = |id| block.find_id(id)?.attr("value");
        Ok(Some(Record {
            was_in_maintenance: value(WAS_IN_MAINTENANCE) == Some("true"),
            nodes: value(NODES).map(serde_json::from_str).transpose()?,
            tickets: serde_json::from_str(value(TICKETS).unwrap_or("{}"))?,
        }))
    }

    pub fn to_doc(&self) -> Doc {
        let mut doc = Doc::new("cluster_property_set");
        doc.set_attr(doc.root_id(), "id", BLOCK);
        let nodes = self.nodes.as_ref().map(|nodes| (NODES, serde_json::json!(nodes).to_string()));
        let flag = (WAS_IN_MAINTENANCE, self.was_in_maintenance.to_string());
        let tickets = (TICKETS, serde_json::json!(self.tickets).to_string());
        for (name, value) in [flag, tickets].into_iter().chain(nodes) {
            doc.append_with(
                doc.root_id(),
                "nvpair",
                &[("id", name), ("name", name), ("value", &value)],
            );
        }
        doc
    }

    /// The saved attributes of tickets that are unset now. A revocation since the restart therefore stays.
    pub fn missing_tickets(&self, now: &Tickets) -> Tickets {
        let mut missing = self.tickets.clone();
        missing.retain(|id, saved| {
            let may_restore = !is_leased(saved);
            saved.retain(|name, _| !now.get(id).is_some_and(|now| now.contains_key(name)));
            may_restore && !saved.is_empty()
        });
        missing
    }

    /// The saved attributes that are unset now. A value that a probe has set is newer, and stays.
    pub fn missing_in(&self, now: &Nodes) -> Vec<Attribute> {
        let mut missing = Vec::new();
        for (node, saved) in self.nodes.iter().flatten() {
            // A node that has lost resources may have rebooted. Its old score could promote a stale replica.
            let intact = now.get(node).filter(|now| now.resources.is_superset(&saved.resources));
            let Some(now) = intact else { continue };
            for (name, value) in saved.attributes.clone() {
                if !now.attributes.contains_key(&name) {
                    missing.push(Attribute { node: node.clone(), name, value });
                }
            }
        }
        missing
    }
}

/// Whether `booth` manages the ticket with these attributes. Its lease may pass to another site at any time.
pub fn is_leased(ticket: &BTreeMap<String, String>) -> bool {
    ticket.contains_key("expires")
}

/// Whether the nodes with this CIB may be running different stacks.
pub fn is_unfinished(cib: &Doc, now: cib_model::Time) -> bool {
    matches!(Record::read(cib), Ok(Some(Record { nodes: Some(_), .. })))
        && cib_model::cluster_options(cib.root(), now).flag("maintenance-mode")
}

/// A node's transient attributes, except for those that describe its daemon.
pub fn attributes(cib: &Doc, node: &str) -> BTreeMap<String, String> {
    let is_carried = |name: &str| match name.strip_prefix('#') {
        Some(name) => ["health", "node-unfenced", "digests-"].iter().any(|p| name.starts_with(p)),
        None => !matches!(name, "shutdown" | "terminate"),
    };
    let mut states = cib.root().child("status").into_iter().flat_map(Node::children);
    let state = states.find(|state| state.attr("uname") == Some(node));
    let sets = state.and_then(|state| state.child("transient_attributes")).into_iter();
    sets.flat_map(|sets| sets.children_named("instance_attributes"))
        .flat_map(Node::children)
        .filter_map(|pair| pair.attr("name").zip(pair.attr("value")))
        .filter(|(name, value)| is_carried(name) && !value.is_empty())
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(pairs: &[(&str, &str)], resources: &[&str]) -> Nodes {
        let pair =
            |(name, value): &(&str, &str)| format!("<nvpair name='{name}' value='{value}'/>");
        let cib = format!(
            "<cib><status><node_state uname='a'><transient_attributes><instance_attributes>{}\
             </instance_attributes></transient_attributes></node_state></status></cib>",
            pairs.iter().map(pair).collect::<String>()
        );
        let attributes = attributes(&Doc::parse(&cib).unwrap(), "a");
        let resources = resources.iter().map(ToString::to_string).collect();
        [("a".to_owned(), NodeState { attributes, resources })].into()
    }

    fn saved() -> Record {
        let pairs = [
            ("#feature-set", "3"),
            ("#health-cpu", "green"),
            ("master-db", "10"),
            ("note", "&lt;\"&#10;"),
            ("shutdown", "0"),
        ];
        let tickets =
            tickets(r#"{"a": {"granted": "true"}, "b": {"granted": "true", "expires": "9"}}"#);
        Record { was_in_maintenance: true, nodes: Some(nodes(&pairs, &["db"])), tickets }
    }

    fn tickets(json: &str) -> Tickets {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn revoked_and_leased_tickets_are_not_granted_again() {
        let missing = |now| saved().missing_tickets(&tickets(now));
        assert_eq!(missing("{}"), tickets(r#"{"a": {"granted": "true"}}"#));
        assert_eq!(missing(r#"{"a": {"granted": "false"}}"#), Tickets::new());
    }

    #[test]
    fn record_survives_the_cib() {
        let block = saved().to_doc().to_compact_xml();
        let cib =
            format!("<cib><configuration><crm_config>{block}</crm_config></configuration></cib>");
        assert_eq!(Record::read(&Doc::parse(&cib).unwrap()).unwrap(), Some(saved()));
    }

    #[test]
    fn only_unset_attributes_are_restored() {
        let missing = saved().missing_in(&nodes(&[("note", "new")], &["db"]));
        let names: Vec<&str> = missing.iter().map(|attribute| &*attribute.name).collect();
        assert_eq!(names, ["#health-cpu", "master-db"]);
    }

    #[test]
    fn a_node_that_lost_a_resource_gets_no_attributes() {
        assert_eq!(saved().missing_in(&nodes(&[], &[])), []);
    }
}
