//! Where the nodes stand.

use std::collections::{BTreeMap, BTreeSet};

use cib_xml::Node;

/// The permanent node attribute that names a node's room or data centre.
pub const SITE_ATTRIBUTE: &str = "site-name";

/// The site of each node that has one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sites(BTreeMap<String, String>);

impl Sites {
    pub fn of(cib: Node<'_>) -> Sites {
        crate::section(cib, "nodes").map(Sites::in_section).unwrap_or_default()
    }

    /// A site does not depend on the time, so blocks with a rule do not count.
    pub fn in_section(nodes: Node<'_>) -> Sites {
        let mut sites = BTreeMap::new();
        for node in nodes.children() {
            let blocks = node.children_named("instance_attributes");
            let mut pairs =
                blocks.filter(|block| block.child("rule").is_none()).flat_map(Node::children);
            let pair = pairs.find(|pair| pair.attr("name") == Some(SITE_ATTRIBUTE));

            if let Some(name) = node.attr("uname")
                && let Some(site) = pair.and_then(|pair| pair.attr("value"))
                && !site.is_empty()
            {
                sites.insert(name.to_owned(), site.to_owned());
            }
        }
        Sites(sites)
    }

    pub fn site_of(&self, node: &str) -> Option<&str> {
        self.0.get(node).map(String::as_str)
    }

    /// Whether both nodes are known to stand in different sites.
    pub fn are_apart(&self, one: &str, other: &str) -> bool {
        self.site_of(one).zip(self.site_of(other)).is_some_and(|(one, other)| one != other)
    }

    /// The nodes of each site. Empty unless there are several sites.
    pub fn nodes_by_site(&self) -> BTreeMap<&str, BTreeSet<&str>> {
        let mut all: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for (node, site) in &self.0 {
            all.entry(site).or_default().insert(node);
        }
        if all.len() < 2 {
            all.clear();
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use cib_xml::Doc;

    use super::*;

    #[test]
    fn a_node_without_a_site_is_apart_from_none() {
        let node = |name: &str, site: &str| {
            format!(
                "<node id='{name}' uname='{name}'><instance_attributes id='i{name}'>\
                 <nvpair id='p{name}' name='site-name' value='{site}'/></instance_attributes></node>"
            )
        };
        let xml =
            [node("a", "north"), node("b", "north"), node("c", "south"), node("d", "")].concat();
        let sites = Sites::in_section(Doc::parse(&format!("<nodes>{xml}</nodes>")).unwrap().root());

        assert_eq!(["b", "c", "d"].map(|other| sites.are_apart("a", other)), [false, true, false]);
        assert_eq!(Vec::from_iter(sites.nodes_by_site().into_keys()), ["north", "south"]);
    }
}
