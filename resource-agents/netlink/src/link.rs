//! Links: listing, veth pairs, bridges, up and down, bridge membership, namespaces.

use std::os::fd::AsRawFd;

use netlink_packet_core::{DefaultNla, Emitable, NLM_F_CREATE, NLM_F_EXCL};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::link::{
    InfoBridge, InfoData, InfoKind, InfoVeth, LinkAttribute, LinkExtentMask, LinkFlags, LinkInfo,
    LinkMessage,
};
use nix::libc;

use crate::wire::{self, Attributes};
use crate::{Error, Namespace, Netlink};

/// The length of `struct ifinfomsg`.
const HEADER: usize = 16;
/// From `linux/if_link.h` and `linux/if_bridge.h`.
const IFLA_BRPORT_STATE: u16 = 1;
const BR_STATE_FORWARDING: u8 = 3;

/// The kind of device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkKind {
    Loopback,
    /// One end of a veth pair.
    Veth,
    Bridge,
    /// Hardware and everything else; the kernel's name of the kind if it gives one.
    Other(Option<String>),
}

/// One network interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// The kernel's number of the interface in this namespace.
    pub index: u32,
    /// Name, such as `eth0`.
    pub name: String,
    /// Further names, such as those that udev derives from the slot or the hardware address.
    pub alternative_names: Vec<String>,
    /// Hardware address; six bytes for Ethernet, may be empty.
    pub mac: Vec<u8>,
    /// Largest packet in bytes.
    pub mtu: u32,
    /// Set up by the administrator (`IFF_UP`).
    pub up: bool,
    /// Has carrier (`IFF_LOWER_UP`).
    pub carrier: bool,
    /// Is an Ethernet-like device that uses ARP.
    pub arp: bool,
    /// For IP over InfiniBand, the hardware broadcast address.
    pub infiniband: Option<Vec<u8>>,
    pub kind: LinkKind,
    /// Index of the bridge (or other master) it is a port of.
    pub master: Option<u32>,
    /// Is the port of a bridge that forwards nothing through it, for example while spanning tree is still listening.
    pub is_blocked: bool,
    /// Index of the interface that it is stacked on, as a VLAN is on its card.
    pub lower: Option<u32>,
}

/// The other end of a new veth pair.
#[derive(Debug, Clone, Copy)]
pub struct VethPeer<'a> {
    /// Name of the other end.
    pub name: &'a str,
    /// The peer's namespace; `None` for the socket's.
    pub namespace: Option<Namespace<'a>>,
    /// The peer's hardware address; `None` lets the kernel choose.
    pub mac: Option<[u8; 6]>,
}

impl Netlink {
    /// Lists all interfaces of the namespace.
    pub fn links(&mut self) -> Result<Vec<Link>, Error> {
        // Only with a mask does the kernel size its buffers for the largest entry. Without one, the listing ends at
        // an interface that has many alternative names.
        let mut message = LinkMessage::default();
        message.attributes.push(LinkAttribute::ExtMask(vec![LinkExtentMask::SkipStats]));
        self.dump(RouteNetlinkMessage::GetLink(message), "list network interfaces", Link::decode)
    }

    /// Finds an interface by name.
    pub fn link(&mut self, name: &str) -> Result<Option<Link>, Error> {
        Ok(self.links()?.into_iter().find(|link| link.is_named(name)))
    }

    /// Index of the interface with this name; an error if there is none.
    pub fn link_index(&mut self, name: &str) -> Result<u32, Error> {
        self.link(name)?.map(|link| link.index).ok_or_else(|| Error::NoSuchLink(name.to_owned()))
    }

    /// Creates a veth pair; this end stays in the socket's namespace.
    pub fn add_veth(&mut self, name: &str, peer: VethPeer<'_>) -> Result<(), Error> {
        let mut other = LinkMessage::default();
        other.attributes.push(LinkAttribute::IfName(peer.name.to_owned()));
        if let Some(mac) = peer.mac {
            other.attributes.push(LinkAttribute::Address(mac.to_vec()));
        }
        if let Some(namespace) = peer.namespace {
            other.attributes.push(namespace.attribute());
        }
        let info = vec![
            LinkInfo::Kind(InfoKind::Veth),
            LinkInfo::Data(InfoData::Veth(InfoVeth::Peer(other))),
        ];
        self.add_link(name, info)
    }

    /// Creates a bridge without spanning tree and multicast snooping, which would delay or drop the
    /// first packets.
    pub fn add_bridge(&mut self, name: &str) -> Result<(), Error> {
        let data = vec![InfoBridge::ForwardDelay(0), InfoBridge::MulticastSnooping(false)];
        let info = vec![LinkInfo::Kind(InfoKind::Bridge), LinkInfo::Data(InfoData::Bridge(data))];
        self.add_link(name, info)
    }

    fn add_link(&mut self, name: &str, info: Vec<LinkInfo>) -> Result<(), Error> {
        let mut message = LinkMessage::default();
        message.attributes.push(LinkAttribute::IfName(name.to_owned()));
        message.attributes.push(LinkAttribute::LinkInfo(info));
        let request = RouteNetlinkMessage::NewLink(message);
        self.request(request, NLM_F_CREATE | NLM_F_EXCL, || format!("create interface {name}"))
    }

    /// Removes an interface; for a veth pair, both ends.
    pub fn delete_link(&mut self, index: u32) -> Result<(), Error> {
        let mut message = LinkMessage::default();
        message.header.index = index;
        let request = RouteNetlinkMessage::DelLink(message);
        self.request(request, 0, || format!("remove interface number {index}"))
    }

    fn set_link(
        &mut self,
        index: u32,
        what: &str,
        change: impl FnOnce(&mut LinkMessage),
    ) -> Result<(), Error> {
        let mut message = LinkMessage::default();
        message.header.index = index;
        change(&mut message);
        let request = RouteNetlinkMessage::SetLink(message);
        self.request(request, 0, || format!("{what} (interface number {index})"))
    }

    /// Sets an interface up or down.
    pub fn set_up(&mut self, index: u32, up: bool) -> Result<(), Error> {
        let what = if up { "set an interface up" } else { "set an interface down" };
        self.set_link(index, what, |message| {
            message.header.change_mask = LinkFlags::Up;
            message.header.flags = if up { LinkFlags::Up } else { LinkFlags::empty() };
        })
    }

    /// Makes the interface a port of a bridge; `None` removes it from its bridge.
    pub fn set_master(&mut self, index: u32, master: Option<u32>) -> Result<(), Error> {
        self.set_link(index, "change the bridge of an interface", |message| {
            message.attributes.push(LinkAttribute::Controller(master.unwrap_or(0)));
        })
    }

    /// Turns on `promote_secondaries`. Unlike the sysctl, this works where `/proc/sys` is read-only.
    pub fn promote_secondaries(&mut self, index: u32) -> Result<(), Error> {
        const IFLA_AF_SPEC: u16 = 26;
        const AF_INET: u16 = 2;
        const IFLA_INET_CONF: u16 = 1;
        const IPV4_DEVCONF_PROMOTE_SECONDARIES: u16 = 20;
        // Linux 7.2 refuses the request without this flag, and earlier kernels ignore it.
        const NLA_F_NESTED: u16 = 1 << 15;

        let mut nested =
            DefaultNla::new(IPV4_DEVCONF_PROMOTE_SECONDARIES, 1u32.to_ne_bytes().to_vec());
        for kind in [IFLA_INET_CONF, AF_INET, IFLA_AF_SPEC] {
            let mut payload = vec![0; nested.buffer_len()];
            nested.emit(&mut payload);
            nested = DefaultNla::new(kind | NLA_F_NESTED, payload);
        }

        self.set_link(index, "turn on promote_secondaries", |message| {
            message.attributes.push(LinkAttribute::Other(nested));
        })
    }

    /// Renames the interface, which must be down.
    pub fn rename_link(&mut self, index: u32, name: &str) -> Result<(), Error> {
        self.set_link(index, "rename an interface", |message| {
            message.attributes.push(LinkAttribute::IfName(name.to_owned()));
        })
    }

    /// Sets the hardware address.
    pub fn set_mac(&mut self, index: u32, mac: [u8; 6]) -> Result<(), Error> {
        self.set_link(index, "set a hardware address", |message| {
            message.attributes.push(LinkAttribute::Address(mac.to_vec()));
        })
    }
}

impl Namespace<'_> {
    fn attribute(&self) -> LinkAttribute {
        match self {
            Self::Pid(pid) => LinkAttribute::NetNsPid(*pid),
            Self::Fd(fd) => LinkAttribute::NetNsFd(fd.as_raw_fd()),
        }
    }
}

impl Link {
    /// Whether this is the interface's name, or one of its alternative names.
    pub fn is_named(&self, name: &str) -> bool {
        self.name == name || self.alternative_names.iter().any(|other| other == name)
    }

    /// Decodes an entry of the kernel. Every attribute is optional, so that no interface is left out for one of them.
    pub(crate) fn decode(entry: &[u8]) -> Option<Link> {
        let hardware = wire::u16_at(entry, 2)?;
        let index = wire::u32_at(entry, 4)?;
        let flags = LinkFlags::from_bits_retain(wire::u32_at(entry, 8)?);
        let attributes = Attributes(entry.get(HEADER..)?);

        // A card has no kind. As the port of a bond or bridge it has link info nonetheless, about its master.
        let info = attributes.get(libc::IFLA_LINKINFO).map(Attributes);
        let kind_name = info.and_then(|info| info.text(libc::IFLA_INFO_KIND));
        let kind = match kind_name.as_deref() {
            _ if flags.contains(LinkFlags::Loopback) => LinkKind::Loopback,
            Some("veth") => LinkKind::Veth,
            Some("bridge") => LinkKind::Bridge,
            _ => LinkKind::Other(kind_name),
        };

        // For a veth, the attribute names its peer. With a namespace id, it is an index of that namespace.
        let is_stacked =
            kind != LinkKind::Veth && attributes.get(libc::IFLA_LINK_NETNSID).is_none();
        let lower = if is_stacked { attributes.number(libc::IFLA_LINK) } else { None };

        let infiniband = match hardware {
            libc::ARPHRD_INFINIBAND => attributes.get(libc::IFLA_BROADCAST).map(<[u8]>::to_vec),
            _ => None,
        };

        let properties = Attributes(attributes.get(libc::IFLA_PROP_LIST).unwrap_or_default());
        let alternative_names = properties.all(libc::IFLA_ALT_IFNAME).map(wire::text_of).collect();

        Some(Link {
            index,
            name: attributes.text(libc::IFLA_IFNAME).unwrap_or_else(|| format!("if{index}")),
            alternative_names,
            mac: attributes.get(libc::IFLA_ADDRESS).unwrap_or_default().to_vec(),
            mtu: attributes.number(libc::IFLA_MTU).unwrap_or(0),
            up: flags.contains(LinkFlags::Up),
            carrier: flags.contains(LinkFlags::LowerUp),
            arp: hardware == libc::ARPHRD_ETHER && !flags.contains(LinkFlags::Noarp),
            infiniband,
            kind,
            master: attributes.number(libc::IFLA_MASTER),
            is_blocked: info.and_then(port_state).is_some_and(|state| state != BR_STATE_FORWARDING),
            lower,
        })
    }
}

/// The state of a bridge's port, from its link info. `None` for any other interface.
fn port_state(info: Attributes<'_>) -> Option<u8> {
    if info.text(libc::IFLA_INFO_SLAVE_KIND)? != "bridge" {
        return None;
    }
    let port = Attributes(info.get(libc::IFLA_INFO_SLAVE_DATA)?);
    port.get(IFLA_BRPORT_STATE)?.first().copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::tests::attribute;

    fn decoded(attributes: &[Vec<u8>]) -> Link {
        Link::decode(&[vec![0; HEADER], attributes.concat()].concat()).unwrap()
    }

    #[test]
    fn a_card_in_a_bond_has_no_kind() {
        let info = [
            attribute(libc::IFLA_INFO_SLAVE_KIND, b"bond\0"),
            attribute(libc::IFLA_INFO_SLAVE_DATA, &attribute(1, &[0])),
        ];
        let link = decoded(&[
            attribute(libc::IFLA_IFNAME, b"eno1\0"),
            attribute(libc::IFLA_LINKINFO, &info.concat()),
            attribute(libc::IFLA_MASTER, &7_u32.to_ne_bytes()),
        ]);
        assert_eq!((&*link.name, link.kind, link.master), ("eno1", LinkKind::Other(None), Some(7)));
    }

    #[test]
    fn a_link_with_undecodable_attributes_is_listed() {
        let info = [attribute(libc::IFLA_INFO_KIND, b"bridge\0"), attribute(2, &[1])];
        let link = decoded(&[
            attribute(libc::IFLA_IFNAME, b"b\xfcro\0"),
            attribute(libc::IFLA_IFALIAS, b"alias in Latin-1: \xe4\0"),
            attribute(libc::IFLA_MASTER, &[1]),
            attribute(libc::IFLA_LINKINFO, &info.concat()),
            attribute(libc::IFLA_MTU, &1500_u32.to_ne_bytes()),
        ]);
        assert_eq!((&*link.name, link.kind, link.mtu), ("b\u{fffd}ro", LinkKind::Bridge, 1500));
    }
}
