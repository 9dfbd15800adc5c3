//! The addresses that nodes have read from their own BMCs.
//!
//! An address identifies a node only if exactly one node reports it. The converse does not hold: NAT, a proxy or
//! IPv6 may lead to a BMC through an address that it does not report.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// A BMC has at most this many LAN channels.
const ADDRESSES_MAX: usize = 11;

/// The BMC addresses of each node, in the order of the BMC's channels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BmcAddresses(BTreeMap<String, Vec<Ipv4Addr>>);

impl BmcAddresses {
    /// The private transient attribute in which a node reports its addresses.
    pub const ATTRIBUTE: &str = "#bmc-addresses";

    /// The value of the attribute.
    pub fn encode(addresses: &[Ipv4Addr]) -> String {
        let texts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        texts.join(",")
    }

    /// Sets a node's addresses from the value of the attribute, without those that cannot identify a BMC.
    pub fn set(&mut self, node: &str, value: &str) {
        let parsed = value.split(',').filter_map(|text| text.trim().parse().ok());
        let addresses = parsed.filter(can_identify).take(ADDRESSES_MAX).collect();
        self.0.insert(node.to_owned(), addresses);
    }

    /// The only node that reports an address.
    pub(crate) fn owner(&self, address: Ipv4Addr) -> Option<&str> {
        let mut owners = self.0.iter().filter(|(_, addresses)| addresses.contains(&address));
        match (owners.next(), owners.next()) {
            (Some((node, _)), None) => Some(node),
            _ => None,
        }
    }

    /// The addresses that identify a node.
    pub fn of(&self, node: &str) -> Vec<Ipv4Addr> {
        let mut own = Vec::new();
        for address in self.0.get(node).into_iter().flatten() {
            if self.owner(*address) == Some(node) && !own.contains(address) {
                own.push(*address);
            }
        }
        own
    }
}

/// An unused channel has 0.0.0.0, and the USB interface between a BMC and its host usually has a link-local address.
fn can_identify(address: &Ipv4Addr) -> bool {
    !(address.is_unspecified()
        || address.is_loopback()
        || address.is_link_local()
        || address.is_multicast()
        || address.is_broadcast())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_routable_addresses_of_one_node_identify_it() {
        let mut addresses = BmcAddresses::default();
        addresses.set("a", "0.0.0.0,169.254.0.17,192.168.0.120,10.0.1.1,10.0.2.1,10.0.1.1");
        addresses.set("b", "192.168.0.120,127.0.0.1,255.255.255.255,none");

        assert_eq!(BmcAddresses::encode(&addresses.of("a")), "10.0.1.1,10.0.2.1");
        assert!(addresses.of("b").is_empty());
        assert!(addresses.of("c").is_empty());
    }
}
