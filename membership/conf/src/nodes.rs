//! `nodelist {}`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use membership_base::NodeId;

use crate::tree::{Findings, Section};
use crate::values::Values;

/// Maximum links per node.
const LINKS: u8 = 8;
/// Maximum nodes per ring.
pub(crate) const NODES_MAX: usize = 256;

/// A configured node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// `nodeid`.
    pub id: NodeId,
    pub name: Option<String>,
    /// `ringN_addr` by link number: an address or a name to resolve.
    pub addresses: BTreeMap<u8, String>,
    /// `quorum_votes`.
    pub votes: u32,
    /// `votes_only`: the node has no resource manager.
    pub votes_only: bool,
    /// First line of the node's section.
    pub line: usize,
}

/// Reads all nodes; ids, names and addresses are checked to be unique.
pub(crate) fn read(root: &Section, found: &mut Findings<'_>) -> Vec<Node> {
    let lists = root.sections.iter().filter(|s| s.name == "nodelist");
    let transport = Values::of(root, "totem").text("transport");
    let unicast = matches!(transport.as_deref(), Some("udp" | "udpu"));
    let mut nodes: Vec<Node> = Vec::new();
    for section in lists.flat_map(|l| &l.sections).filter(|s| s.name == "node") {
        let values = Values::one(section, "nodelist.node");
        let addresses: BTreeMap<u8, String> = (0..LINKS)
            .filter_map(|link| Some((link, values.text(&format!("ring{link}_addr"))?)))
            .collect();
        let is_missing = section.get("nodeid").is_none();
        let of_address = addresses.get(&0).filter(|_| is_missing && unicast);
        let of_address = of_address.and_then(|address| address_as_id(address));
        let Some(id) = values.number("nodeid").or(of_address) else {
            if is_missing {
                found.error(
                    section.line,
                    "nodelist.node.nodeid",
                    "is missing",
                    "give every node a unique id, such as `nodeid: 1`; if a CIB exists, use the node's id \
                     from the CIB",
                );
            }
            continue;
        };
        if addresses.is_empty() {
            found.error(
                section.line,
                "nodelist.node.ring0_addr",
                format!("node {id} has no address"),
                "set its address or host name, such as `ring0_addr: 192.0.2.1`",
            );
        }
        let node = Node {
            id: NodeId(id),
            name: values.text("name"),
            addresses,
            votes: values.number("quorum_votes").unwrap_or(1),
            votes_only: values.switch("votes_only").unwrap_or(false),
            line: section.line,
        };
        check_unique(&node, &nodes, found);
        nodes.push(node);
        if nodes.len() > NODES_MAX {
            let problem = format!("more than {NODES_MAX} nodes");
            found.error(section.line, "nodelist", problem, "remove some nodes");
            break;
        }
    }
    if nodes.is_empty() && found.errors.is_empty() {
        found.error(
            1,
            "nodelist",
            "no node is configured",
            "add a `nodelist { node { ring0_addr: ... nodeid: ... } }`",
        );
    }
    nodes
}

/// Derives a missing node id from the address, as Corosync does for `udp` and `udpu`.
fn address_as_id(address: &str) -> Option<u32> {
    address.parse().ok().map(|address: Ipv4Addr| address.into())
}

fn check_unique(node: &Node, before: &[Node], found: &mut Findings<'_>) {
    for other in before {
        if other.id == node.id {
            let problem = format!("{} is already used by the node in line {}", node.id, other.line);
            let remedy = "give every node a unique id";
            found.error(node.line, "nodelist.node.nodeid", problem, remedy);
        }
        if node.name.is_some() && other.name == node.name {
            let name = node.name.as_deref().unwrap_or("");
            let problem = format!("\"{name}\" is already used by the node in line {}", other.line);
            found.error(node.line, "nodelist.node.name", problem, "give every node a unique name");
        }
        for (link, address) in &node.addresses {
            if other.addresses.get(link) == Some(address) {
                let key = format!("nodelist.node.ring{link}_addr");
                let problem =
                    format!("{address} is already used by the node in line {}", other.line);
                found.error(node.line, &key, problem, "give every node a unique address");
            }
        }
    }
}
