//! Matches a host to a configured node.

use std::net::{IpAddr, ToSocketAddrs};

use membership_conf::{Config, Node};
use serde::{Deserialize, Serialize};

/// A host's self-reported name and addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    pub name: String,
    pub addresses: Vec<IpAddr>,
}

impl Host {
    /// The local host.
    pub fn here() -> Host {
        let name = nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned();
        let interfaces = nix::ifaddrs::getifaddrs().into_iter().flatten();
        let addresses = interfaces.filter_map(|interface| {
            let address = interface.address?;
            let v4 = address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
            v4.or_else(|| address.as_sockaddr_in6().map(|address| IpAddr::V6(address.ip())))
        });
        // Loopback addresses do not identify a host.
        Host { name, addresses: addresses.filter(|address| !address.is_loopback()).collect() }
    }

    /// Finds the node with this host's name, or else one of its addresses. The daemon uses the same rule.
    pub fn find_node<'a>(&self, config: &'a Config) -> Option<&'a Node> {
        let short = self.name.split('.').next().unwrap_or_default();
        let named = |name: &str| config.nodes.iter().find(|n| n.name.as_deref() == Some(name));
        let has = |address: &String| {
            let found = (address.as_str(), 0).to_socket_addrs().into_iter().flatten();
            found.into_iter().any(|known| self.addresses.contains(&known.ip()))
        };
        let by_address = || config.nodes.iter().find(|node| node.addresses.values().any(has));
        named(&self.name).or_else(|| named(short)).or_else(by_address)
    }

    /// The name of the matching node, or else the host name.
    pub fn node_name<'a>(&'a self, config: Option<&'a Config>) -> &'a str {
        let node = config.and_then(|config| self.find_node(config));
        node.map_or(self.name.as_str(), name)
    }
}

/// The name of a node written by [`crate::conf::new_file`], which names every node.
pub fn name(node: &Node) -> &str {
    node.name.as_deref().or(node.addresses.values().next().map(String::as_str)).unwrap_or_default()
}

/// The node's name if it has an address, or else its first address.
pub fn reachable_name(node: &Node) -> String {
    let name = name(node);
    let address = node.addresses.values().next();
    let is_known = (name, 22).to_socket_addrs().is_ok_and(|mut found| found.next().is_some());
    if is_known { name.to_owned() } else { address.cloned().unwrap_or_default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_matches_by_name_then_by_address() {
        let node = |id: u32, name: &str| {
            format!("node {{\n nodeid: {id}\n name: {name}\n ring0_addr: 192.0.2.{id}\n}}\n")
        };
        let nodes = format!("nodelist {{\n{}{}}}\n", node(1, "a"), node(2, "b"));
        let config =
            membership_conf::parse(&format!("totem {{\n version: 2\n}}\n{nodes}")).unwrap();
        let is = |host: &str, address: &str| {
            let addresses = vec![address.parse().unwrap()];
            Host { name: host.to_owned(), addresses }.find_node(&config).map(|node| node.id.0)
        };
        assert_eq!(is("b.example.org", "192.0.2.1"), Some(2));
        assert_eq!(is("other", "192.0.2.1"), Some(1));
        assert_eq!(is("other", "192.0.2.9"), None);
        let host = Host { name: "b.example.org".to_owned(), addresses: Vec::new() };
        assert_eq!(host.node_name(Some(&config)), "b");
        assert_eq!(host.node_name(None), "b.example.org");
        assert!(Host::here().addresses.iter().all(|address| !address.is_loopback()));
    }
}
