//! Says how to open the cluster's own ports on this host, for a message about packets that have not arrived.

use std::net::Ipv4Addr;

use crm_readiness::paths::Firewall;
pub use crm_readiness::paths::Port;

/// A sentence after a space; empty if this host has no firewall.
pub fn advice(ports: &[Port]) -> String {
    let host = crate::host::Host::here().name;
    let firewall =
        crm_host::firewall::identify(false).for_packets(Ipv4Addr::UNSPECIFIED.into(), "");
    let zones = match firewall {
        Firewall::NotFound => return String::new(),
        Firewall::Firewalld { .. } => {
            ", with --zone=ZONE if the cluster's network is in another zone"
        }
        _ => "",
    };
    format!(
        " If the firewall does not let {} in yet: {}{zones}.",
        common_text::format::listed(&Vec::from_iter(ports.iter().map(Port::to_string))),
        firewall.advice(&host, ports)
    )
}

/// As [`advice`], for the ports of a node: those of its links, and the one at which a new node joins.
pub fn advice_for_node(config: &membership_conf::Config) -> String {
    let links = config.nodes.iter().flat_map(|node| node.addresses.keys());
    let of_links = links.map(|link| Port { number: config.port(*link), is_udp: true });
    let ports = std::collections::BTreeSet::from_iter(of_links.chain([Port::tcp(config.port(0))]));
    advice(&Vec::from_iter(ports))
}
