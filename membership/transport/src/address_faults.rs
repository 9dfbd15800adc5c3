//! Finds the addresses that explain why a link does not work.

use std::collections::BTreeSet;
use std::net::IpAddr;

use membership_base::NodeId;
use membership_conf::Config;

use crate::address::{local_addresses, resolve_all};
use crate::shared::{LinkStatus, Status};

/// What is wrong with a node's address on one link, as the local host sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AddressFault {
    /// The local node's address is on no interface.
    Missing(IpAddr),
    /// Other nodes have real addresses. Debian maps the host's own name to a loopback address.
    Loopback {
        name: String,
        address: IpAddr,
    },
    Unresolved {
        name: String,
    },
    /// The name has had another address since the ring resolved it.
    Changed {
        name: String,
        used: IpAddr,
        current: IpAddr,
    },
}

/// The faults by node and link number. Links that work are not examined. Blocks while names are resolved.
pub fn address_faults(config: &Config, status: &Status) -> Vec<(NodeId, u8, AddressFault)> {
    let host = Host { addresses: local_addresses(), resolve: &resolve_all };
    host.faults(config, status.me, &status.links)
}

struct Host<'a> {
    /// Empty if they are not known.
    addresses: BTreeSet<IpAddr>,
    resolve: &'a dyn Fn(&str) -> Vec<IpAddr>,
}

impl Host<'_> {
    fn faults(
        &self,
        config: &Config,
        me: NodeId,
        links: &[LinkStatus],
    ) -> Vec<(NodeId, u8, AddressFault)> {
        let mut found = Vec::new();
        for node in &config.nodes {
            for (number, name) in &node.addresses {
                let link = links.iter().find(|link| link.link == *number);
                let fault = match link {
                    Some(link) => self.on_open_link(link, node.id == me, node.id, name),
                    // The ring opens a link once the local node's name resolves.
                    None if node.id == me => self.of_name(name, None),
                    None => None,
                };
                found.extend(fault.map(|fault| (node.id, *number, fault)));
            }
        }
        found
    }

    fn on_open_link(
        &self,
        link: &LinkStatus,
        is_local: bool,
        node: NodeId,
        name: &str,
    ) -> Option<AddressFault> {
        let used = if is_local {
            let is_dead = !link.peers.is_empty() && link.peers.iter().all(|(.., is_up)| !is_up);
            is_dead.then_some(&link.local)?
        } else {
            link.peers
                .iter()
                .find(|(peer, _, is_up)| *peer == node && !is_up)
                .map(|peer| &peer.1)?
        };
        let Ok(address) = used.parse::<IpAddr>() else { return self.of_name(name, None) };

        if let Some(fault @ AddressFault::Changed { .. }) = self.of_name(name, Some(address)) {
            return Some(fault);
        }
        if address.is_loopback() {
            let all = link.peers.iter().map(|peer| &peer.1).chain([&link.local]);
            let has_real =
                all.filter_map(|text| text.parse().ok()).any(|other: IpAddr| !other.is_loopback());
            return has_real.then(|| AddressFault::Loopback { name: name.to_owned(), address });
        }

        let is_missing =
            is_local && !self.addresses.is_empty() && !self.addresses.contains(&address);
        is_missing.then_some(AddressFault::Missing(address))
    }

    fn of_name(&self, name: &str, used: Option<IpAddr>) -> Option<AddressFault> {
        let resolved = (self.resolve)(name);
        let name = name.to_owned();
        let Some(current) = resolved.first().copied() else {
            return Some(AddressFault::Unresolved { name });
        };

        let used = used.filter(|used| !resolved.contains(used))?;
        Some(AddressFault::Changed { name, used, current })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    /// The faults on node 1, whose host has 10.0.0.1. `names` are the current addresses of `a` and `b`.
    fn faults(used: [&str; 2], names: [&str; 2], is_up: bool) -> Vec<(u32, AddressFault)> {
        let text = "totem {\nversion: 2\ncluster_name: c\n}\nnodelist {\nnode {\nnodeid: 1\nring0_addr: a\n}\n\
                    node {\nnodeid: 2\nring0_addr: b\n}\n}\n";
        let config = membership_conf::parse_named("test", text).unwrap();
        let resolve =
            |name: &str| Vec::from_iter(names[usize::from(name == "b")].parse::<IpAddr>().ok());
        let host = Host { addresses: [ip("10.0.0.1")].into(), resolve: &resolve };

        let peers = vec![(NodeId(2), used[1].to_owned(), is_up)];
        let link = LinkStatus { link: 0, local: used[0].to_owned(), peers };
        let found = host.faults(&config, NodeId(1), &[link]);
        found.into_iter().map(|(node, _, fault)| (node.0, fault)).collect()
    }

    #[test]
    fn a_silent_link_is_explained_by_its_addresses() {
        let unchanged = |addresses| faults(addresses, addresses, false);
        assert_eq!(unchanged(["10.0.0.1", "10.0.0.2"]), []);
        assert_eq!(unchanged(["127.0.0.1", "127.0.0.2"]), [], "a cluster on one host");
        assert_eq!(
            unchanged(["10.0.0.9", "10.0.0.2"]),
            [(1, AddressFault::Missing(ip("10.0.0.9")))]
        );
        assert_eq!(
            unchanged(["10.0.0.1", ""]),
            [(2, AddressFault::Unresolved { name: "b".to_owned() })]
        );

        let loopback = AddressFault::Loopback { name: "a".to_owned(), address: ip("127.0.1.1") };
        assert_eq!(unchanged(["127.0.1.1", "10.0.0.2"]), [(1, loopback)]);
    }

    #[test]
    fn a_changed_name_matters_only_if_the_link_is_down() {
        let (used, names) = (["10.0.0.1", "10.0.0.2"], ["10.0.0.1", "10.0.0.7"]);
        let changed = AddressFault::Changed {
            name: "b".to_owned(),
            used: ip(used[1]),
            current: ip(names[1]),
        };
        assert_eq!(faults(used, names, false), [(2, changed)]);
        assert_eq!(faults(used, names, true), []);
    }
}
