//! State that resource agents store in the configuration, such as which replica has the latest data.
//!
//! Restoring an older configuration must not bring back stale state. The CIB does not record who wrote an
//! element, so ownership is detected in two ways:
//!
//! - by the names that well-known agents use. This also covers values written under Pacemaker, or by a hook
//!   that the cluster does not call, such as DRBD's fence handler;
//! - by a mark, which a tool adds when an agent uses it to write anything else ([`marks`]).
//!
//! Ownership is per name: it applies on all nodes, and persists after the agent deletes the value.

pub mod marks;

use std::collections::BTreeSet;

use cib_model::{OPTIONS, is_true, section};
use cib_xml::{Doc, Node, NodeId};

/// Names of node attributes and cluster properties that agents write, as prefix and suffix.
const WELL_KNOWN: [(&str, &str); 7] = [
    ("", "-data-status"),              // pgsql
    ("", "_REPL_INFO"),                // mysql, mariadb, redis
    ("rmq-node-attr-last-known-", ""), // rabbitmq-cluster
    ("hana_", ""),                     // SAPHanaSR
    ("lpa_", "_lpt"),                  // SAPHanaSR
    ("db2hadr_", ""),                  // db2
    ("azure-events", ""),              // azure-events, azure-events-az
];
/// Blocks of cluster properties that belong to agents, or to the nodes during a rolling reboot.
const WELL_KNOWN_BLOCKS: [&str; 6] = [
    "systole-deleted-volumes",
    "mysql_replication",
    "redis_replication",
    "SAPHanaSR",
    database_replication::names::RECORDS,
    crm_procedures::reboot::record::BLOCK,
];
/// Node attributes that are named after a resource, but are set by the administrator.
const SETTINGS_OF_AGENTS: [&str; 2] = ["_mysql_master_IP", "-tunnel-port"];

/// The kinds of elements that agents keep state in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A permanent node attribute.
    NodeAttribute,
    /// A node's utilization attribute.
    Capacity,
    /// A cluster property.
    Property,
    /// A constraint; its name is its id.
    Constraint,
}

impl Kind {
    /// Name used in messages. Marks are derived from it, so it must not change.
    pub fn name(self) -> &'static str {
        match self {
            Kind::NodeAttribute => "node attribute",
            Kind::Capacity => "capacity",
            Kind::Property => "property",
            Kind::Constraint => "constraint",
        }
    }
}

/// The identity of an [`Item`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key<'a> {
    pub kind: Kind,
    pub name: &'a str,
    /// The node name, for per-node items.
    pub node: Option<&'a str>,
}

/// An element of the configuration that could hold an agent's state.
#[derive(Clone, Copy)]
pub struct Item<'a> {
    pub key: Key<'a>,
    /// The name-value pair or constraint.
    pub element: Node<'a>,
}

impl Item<'_> {
    /// Whether both have the same value, regardless of location.
    pub fn has_value_of(&self, other: &Item<'_>) -> bool {
        match self.key.kind {
            Kind::Constraint => self.element.is_written_as(other.element),
            _ => self.element.attr("value") == other.element.attr("value"),
        }
    }

    /// Whether this is a cluster setting, which remains configuration even if an agent sets it.
    fn is_setting(&self) -> bool {
        let name = self.key.name;
        match self.key.kind {
            Kind::NodeAttribute => matches!(name, "standby" | "maintenance"),
            Kind::Property => OPTIONS.iter().any(|o| o.name == name || o.former == Some(name)),
            Kind::Capacity | Kind::Constraint => false,
        }
    }
}

/// All node attributes, cluster properties and constraints of a CIB.
pub fn items(cib: &Doc) -> Vec<Item<'_>> {
    let children = |name| section(cib.root(), name).into_iter().flat_map(Node::children);
    let mut blocks = Vec::new();
    for node in children("nodes") {
        let name = node.attr("uname").or(node.attr("id"));
        for block in node.children() {
            let is_capacity = block.name() == "utilization";
            blocks.push((
                if is_capacity { Kind::Capacity } else { Kind::NodeAttribute },
                name,
                block,
            ));
        }
    }
    let properties = children("crm_config").filter(|block| !marks::is_block(*block));
    blocks.extend(properties.map(|block| (Kind::Property, None, block)));
    let pairs = blocks.into_iter().flat_map(|(kind, node, block)| {
        block.children_named("nvpair").filter_map(move |element| {
            Some(Item { key: Key { kind, name: element.attr("name")?, node }, element })
        })
    });
    let constraints = children("constraints").filter_map(|element| {
        let key = Key { kind: Kind::Constraint, name: element.attr("id")?, node: None };
        Some(Item { key, element })
    });
    pairs.chain(constraints).collect()
}

/// The kinds and names that agents own according to any of these CIBs.
pub fn owned<'a>(cibs: &[&'a Doc]) -> BTreeSet<(Kind, &'a str)> {
    let marked: BTreeSet<&str> = cibs.iter().flat_map(|cib| marks::ids(cib)).collect();
    let resources: Vec<Node<'_>> = cibs.iter().flat_map(|cib| primitives(cib)).collect();
    let id = |resource: &Node<'a>| resource.attr("id");
    let all: BTreeSet<&str> = resources.iter().filter_map(id).collect();
    let promotable: Vec<&str> =
        resources.iter().filter(|resource| is_promotable(**resource)).filter_map(id).collect();
    let is_owned = |item: &Item<'_>| {
        let Key { kind, name, .. } = item.key;
        let is_marked = || !marked.is_empty() && marked.contains(&*marks::id_of(kind, name));
        !item.is_setting() && (is_well_known(item, &all, &promotable) || is_marked())
    };
    let found = cibs.iter().flat_map(|cib| items(cib)).filter(is_owned);
    found.map(|item| (item.key.kind, item.key.name)).collect()
}

fn is_well_known(item: &Item<'_>, resources: &BTreeSet<&str>, promotable: &[&str]) -> bool {
    let name = item.key.name;
    let is_listed =
        || WELL_KNOWN.iter().any(|(start, end)| name.starts_with(start) && name.ends_with(end));
    // Agents of promotable clones name their state after the resource.
    let is_named_after = |id: &&str| {
        name.strip_prefix(id)
            .is_some_and(|rest| rest.starts_with(['-', '_']) && !SETTINGS_OF_AGENTS.contains(&rest))
    };
    match item.key.kind {
        Kind::NodeAttribute => {
            let scored = name.strip_prefix("master-").map(without_instance);
            scored.is_some_and(|id| resources.contains(id))
                || is_listed()
                || promotable.iter().any(is_named_after)
        }
        Kind::Property => {
            let block = item.element.parent().and_then(|block| block.attr("id"));
            is_listed() || block.is_some_and(|id| WELL_KNOWN_BLOCKS.contains(&id))
        }
        Kind::Constraint => name.starts_with(crm_procedures::split::DRBD_FENCE_PREFIX),
        Kind::Capacity => false,
    }
}

/// Attaches a copied element before the same sibling as in its original CIB, to preserve its position.
pub fn attach_in_place(cib: &mut Doc, parent: NodeId, copy: NodeId, original: Node<'_>) {
    let following = std::iter::successors(original.next_sibling(), |node| node.next_sibling());
    let sibling = |id| cib.node(parent).children().find(|child| child.attr("id") == Some(id));
    let next = following.filter_map(|node| node.attr("id")).find_map(sibling).map(Node::id);
    cib.attach(parent, copy, next);
}

/// A resource id without the clone instance number.
fn without_instance(name: &str) -> &str {
    name.split_once(':').map_or(name, |(id, _)| id)
}

fn primitives(cib: &Doc) -> impl Iterator<Item = Node<'_>> {
    let all = section(cib.root(), "resources").into_iter().flat_map(Node::descendants);
    all.filter(|element| element.name() == "primitive")
}

fn is_promotable(primitive: Node<'_>) -> bool {
    std::iter::successors(primitive.parent(), |element| element.parent()).any(|parent| {
        let mut meta = parent.children_named("meta_attributes").flat_map(Node::children);
        parent.name() == "master"
            || meta
                .any(|pair| pair.attr("name") == Some("promotable") && is_true(pair.attr("value")))
    })
}
