//! Finds a bridge that has carrier although it is cut off from the network. Pure.
//!
//! A bridge has carrier as long as any of its ports has. So the port of a virtual machine or container hides the loss
//! of the card, also from a VLAN on top of that bridge. Bonds and VLANs on a card pass a loss on by themselves.

use crate::{Link, LinkKind};

/// The kernel's limit on stacked interfaces (`MAX_NEST_DEV`).
const DEPTH_MAX: usize = 8;
/// The kinds of port that keep their carrier when the host is cut off.
const GUESTS_AND_TUNNELS: [&str; 9] =
    ["tun", "dummy", "netkit", "vxlan", "geneve", "gretap", "ip6gretap", "erspan", "ip6erspan"];

impl Link {
    /// An uplink that is down, blocked or without carrier, if this interface is a bridge or lies on one, and none of that bridge's uplinks
    /// works. A bridge that has only the ports of guests needs no uplink. `links` are all interfaces.
    pub fn dead_uplink<'a>(&self, links: &'a [Link]) -> Option<&'a Link> {
        dead_uplink(self, links, DEPTH_MAX)
    }
}

fn dead_uplink<'a>(link: &Link, links: &'a [Link], depth: usize) -> Option<&'a Link> {
    let depth = depth.checked_sub(1)?;
    if link.kind != LinkKind::Bridge {
        let lower = links.iter().find(|lower| Some(lower.index) == link.lower)?;
        return dead_uplink(lower, links, depth);
    }

    let mut first_dead = None;
    for port in links {
        if port.master != Some(link.index) || !is_uplink(port) {
            continue;
        }
        let forwards = port.up && port.carrier && !port.is_blocked;
        let dead = if forwards { dead_uplink(port, links, depth)? } else { port };
        first_dead.get_or_insert(dead);
    }
    first_dead
}

/// Whether a port of a bridge leads to the network, and its carrier shows that it works.
fn is_uplink(port: &Link) -> bool {
    match &port.kind {
        // If the node is itself a container, its card is a veth, with the name of a card.
        LinkKind::Veth => ["eth", "en", "host"].iter().any(|prefix| port.name.starts_with(prefix)),
        LinkKind::Other(Some(kind)) => !GUESTS_AND_TUNNELS.contains(&kind.as_str()),
        LinkKind::Other(None) => true,
        LinkKind::Loopback | LinkKind::Bridge => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BRIDGE: u32 = 1;

    fn link(index: u32, name: &str, kind: LinkKind) -> Link {
        Link {
            index,
            name: name.to_owned(),
            alternative_names: Vec::new(),
            mac: Vec::new(),
            mtu: 1500,
            up: true,
            carrier: true,
            arp: true,
            infiniband: None,
            kind,
            master: None,
            is_blocked: false,
            lower: None,
        }
    }

    fn other(kind: &str) -> LinkKind {
        LinkKind::Other(Some(kind.to_owned()))
    }

    /// A bridge with these ports and a virtual machine's, and a VLAN on top of it.
    fn host(ports: &[(&str, LinkKind, bool)]) -> Vec<Link> {
        let mut links = vec![
            link(BRIDGE, "br0", LinkKind::Bridge),
            Link { lower: Some(BRIDGE), ..link(2, "br0.40", other("vlan")) },
            Link { master: Some(BRIDGE), ..link(3, "vnet0", other("tun")) },
        ];
        for (index, (name, kind, carrier)) in (4..).zip(ports.iter().cloned()) {
            links.push(Link { master: Some(BRIDGE), carrier, ..link(index, name, kind) });
        }
        links
    }

    #[track_caller]
    fn check(ports: &[(&str, LinkKind, bool)], expected: Option<&str>) {
        let links = host(ports);
        for link in &links[..2] {
            let found = link.dead_uplink(&links).map(|uplink| uplink.name.as_str());
            assert_eq!(found, expected, "{}", link.name);
        }
    }

    #[test]
    fn a_guest_does_not_hide_a_dead_uplink() {
        let container = ("veth12ab", LinkKind::Veth, true);
        check(&[("eno1", LinkKind::Other(None), false), container.clone()], Some("eno1"));
        check(&[("bond0", other("bond"), false), ("vxlan7", other("vxlan"), true)], Some("bond0"));
        check(&[("eth0", LinkKind::Veth, false), container], Some("eth0"));
    }

    #[test]
    fn one_working_uplink_is_enough() {
        let card = LinkKind::Other(None);
        check(&[("eno1", card.clone(), false), ("eno2", card, true)], None);
    }

    #[test]
    fn a_bridge_for_guests_needs_no_uplink() {
        check(&[("veth12ab", LinkKind::Veth, false), ("vnet1", other("tun"), false)], None);
    }

    #[test]
    fn a_loop_of_interfaces_ends() {
        let mut links = host(&[]);
        links[1].master = Some(BRIDGE);
        assert_eq!(links[0].dead_uplink(&links), None);
    }
}
