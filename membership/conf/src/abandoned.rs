//! `abandoned {}`: the nodes that an operator has declared to be gone for good.

use std::fmt;

use membership_base::NodeId;

use crate::nodes::{NODES_MAX, Node};
use crate::tree::{Findings, Section};
use crate::values::Values;

const PATH: &str = "abandoned.node";

/// A former node. Its id is never used again, but a new node may have its name and addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Abandoned {
    pub id: NodeId,
    pub name: String,
    /// Lets the members tell the node, if it returns, that it was abandoned.
    pub notice_key: [u8; 16],
}

/// The node's part of the file.
impl fmt::Display for Abandoned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "    node {{")?;
        writeln!(f, "        nodeid: {}", self.id)?;
        writeln!(f, "        name: {}", self.name)?;
        writeln!(f, "        notice_key: {:032x}", u128::from_be_bytes(self.notice_key))?;
        write!(f, "    }}")
    }
}

pub(crate) fn read(root: &Section, nodes: &[Node], found: &mut Findings<'_>) -> Vec<Abandoned> {
    let lists = root.sections.iter().filter(|section| section.name == "abandoned");
    let mut all = Vec::new();

    for section in lists.flat_map(|list| &list.sections).filter(|section| section.name == "node") {
        let Some(node) = read_node(&Values::one(section, PATH)) else {
            let problem = "needs `nodeid`, `name`, and a `notice_key` of 32 hexadecimal digits";
            let remedy = "copy the section from another node, or remove it";
            found.error(section.line, PATH, problem, remedy);
            continue;
        };
        if nodes.iter().any(|listed| listed.id == node.id) {
            let problem = format!("{} is also in the node list", node.id);
            let remedy = "give the node in the node list an id that has never been used";
            found.error(section.line, "abandoned.node.nodeid", problem, remedy);
        }
        if all.len() == NODES_MAX {
            let problem = format!("more than {NODES_MAX} nodes");
            found.error(section.line, "abandoned", problem, "remove those whose disks are wiped");
            break;
        }
        all.push(node);
    }
    all
}

fn read_node(values: &Values<'_>) -> Option<Abandoned> {
    let digits = values.text("notice_key").filter(|digits| digits.len() == 32)?;
    Some(Abandoned {
        id: NodeId(values.number("nodeid")?),
        name: values.text("name")?,
        notice_key: u128::from_str_radix(&digits, 16).ok()?.to_be_bytes(),
    })
}
