//! Links: listing, veth pairs, bridges, up and down, bridge membership, namespaces.

use std::os::fd::AsRawFd;

use netlink_packet_core::{DefaultNla, Emitable, NLM_F_CREATE, NLM_F_EXCL};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::link::{
    InfoBridge, InfoData, InfoKind, InfoVeth, LinkAttribute, LinkFlags, LinkInfo, LinkLayerType,
    LinkMessage,
};

use crate::{Error, Namespace, Netlink};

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
        let request = RouteNetlinkMessage::GetLink(LinkMessage::default());
        let entries = self.dump(request, "list network interfaces")?;
        Ok(entries
            .into_iter()
            .filter_map(|entry| match entry {
                RouteNetlinkMessage::NewLink(message) => Some(Link::from_message(message)),
                _ => None,
            })
            .collect())
    }

    /// Finds an interface by name.
    pub fn link(&mut self, name: &str) -> Result<Option<Link>, Error> {
        Ok(self.links()?.into_iter().find(|link| link.name == name))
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
    pub(crate) fn from_message(message: LinkMessage) -> Self {
        let flags = message.header.flags;
        let is_infiniband = message.header.link_layer_type == LinkLayerType::Infiniband;
        let mut link = Self {
            index: message.header.index,
            name: String::new(),
            mac: Vec::new(),
            mtu: 0,
            up: flags.contains(LinkFlags::Up),
            carrier: flags.contains(LinkFlags::LowerUp),
            arp: message.header.link_layer_type == LinkLayerType::Ether
                && !flags.contains(LinkFlags::Noarp),
            infiniband: None,
            kind: LinkKind::Other(None),
            master: None,
        };
        for attribute in message.attributes {
            match attribute {
                LinkAttribute::IfName(name) => link.name = name,
                LinkAttribute::Address(mac) => link.mac = mac,
                LinkAttribute::Broadcast(all) if is_infiniband => link.infiniband = Some(all),
                LinkAttribute::Mtu(mtu) => link.mtu = mtu,
                LinkAttribute::Controller(master) => link.master = Some(master),
                LinkAttribute::LinkInfo(infos) => {
                    for info in infos {
                        if let LinkInfo::Kind(kind) = info {
                            link.kind = match kind {
                                InfoKind::Veth => LinkKind::Veth,
                                InfoKind::Bridge => LinkKind::Bridge,
                                other => LinkKind::Other(Some(other.to_string())),
                            };
                        }
                    }
                }
                _ => {}
            }
        }
        if flags.contains(LinkFlags::Loopback) {
            link.kind = LinkKind::Loopback;
        }
        link
    }
}
