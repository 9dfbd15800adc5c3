//! Identifies the local node and resolves the addresses of the others.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use membership_base::NodeId;
use membership_conf::Config;

/// Why the local node cannot be identified.
#[derive(Debug, thiserror::Error)]
#[error("{}{}", self.what(), appended(self.remedy()))]
pub enum AddressError {
    /// No node has the explicitly given name.
    NoSuchNode(String),
    /// No node matches this host's name or addresses.
    NotFound { hostname: String },
    /// This host has addresses of more than one node.
    Ambiguous(String),
    /// An address of the local node cannot be resolved.
    Unresolved {
        link: u8,
        /// The address in the configuration.
        address: String,
        /// The resolver's error.
        problem: String,
    },
}

impl AddressError {
    /// The message without its remedy.
    pub fn what(&self) -> String {
        match self {
            AddressError::NoSuchNode(name) => {
                format!("no node in corosync.conf has the name or address \"{name}\"")
            }
            AddressError::NotFound { hostname } => format!(
                "this host is not in corosync.conf: no node there is named \"{hostname}\" or has one of \
                 this host's addresses"
            ),
            AddressError::Ambiguous(nodes) => {
                format!("this host has addresses of several nodes in corosync.conf ({nodes})")
            }
            AddressError::Unresolved { link, address, problem } => {
                format!("cannot resolve ring{link}_addr \"{address}\" of the local node: {problem}")
            }
        }
    }

    /// Whether the error may be due to a name service that is not up yet.
    pub fn may_pass(&self, config: &Config) -> bool {
        match self {
            AddressError::Unresolved { address, .. } => address.parse::<IpAddr>().is_err(),
            AddressError::NotFound { .. } => {
                let mut addresses = config.nodes.iter().flat_map(|node| node.addresses.values());
                addresses.any(|address| resolve_all(address).is_empty())
            }
            AddressError::NoSuchNode(_) | AddressError::Ambiguous(_) => false,
        }
    }

    pub fn remedy(&self) -> Option<String> {
        match self {
            AddressError::NotFound { hostname } => {
                Some(format!("add the node, or set its `name` to \"{hostname}\""))
            }
            AddressError::Ambiguous(_) => Some("set their `name`".to_owned()),
            AddressError::NoSuchNode(_) | AddressError::Unresolved { .. } => None,
        }
    }
}

/// A remedy as the end of its error's message.
pub(crate) fn appended(remedy: Option<String>) -> String {
    remedy.map_or_else(String::new, |text| format!("; {text}"))
}

/// The local node: the one named `name` if given, else the one whose name is the host's, else the
/// one that has an address of this host.
///
/// # Errors
/// If there is no such node, or more than one.
pub fn find_local(config: &Config, name: Option<&str>) -> Result<NodeId, AddressError> {
    if let Some(name) = name {
        let fits = |n: &&membership_conf::Node| {
            n.name.as_deref() == Some(name) || n.addresses.values().any(|a| a == name)
        };
        let node = config.nodes.iter().find(fits);
        return node.map(|n| n.id).ok_or_else(|| AddressError::NoSuchNode(name.to_owned()));
    }
    let hostname = nix::unistd::gethostname().unwrap_or_default();
    let hostname = hostname.to_string_lossy().into_owned();
    let short = hostname.split('.').next().unwrap_or(&hostname);
    for candidate in [hostname.as_str(), short] {
        let named = |n: &&membership_conf::Node| n.name.as_deref() == Some(candidate);
        if let Some(node) = config.nodes.iter().find(named) {
            return Ok(node.id);
        }
    }
    let ours = local_addresses();
    let here = |address: &String| {
        let ips = resolve_all(address);
        ips.iter().any(|ip| ours.contains(ip))
    };
    let fitting: Vec<NodeId> =
        config.nodes.iter().filter(|n| n.addresses.values().any(here)).map(|n| n.id).collect();
    match fitting.as_slice() {
        [one] => Ok(*one),
        [] => Err(AddressError::NotFound { hostname }),
        many => {
            let list: Vec<String> = many.iter().map(ToString::to_string).collect();
            Err(AddressError::Ambiguous(list.join(", ")))
        }
    }
}

/// As [`find_local`], for a node that is about to start.
///
/// # Errors
/// Also if none of the node's addresses resolves.
pub fn find_resolved_local(config: &Config, name: Option<&str>) -> Result<NodeId, AddressError> {
    let local = find_local(config, name)?;

    let mut first_error = None;
    for (link, address) in config.node(local).into_iter().flat_map(|node| &node.addresses) {
        let Err(problem) = resolve(address, 0, config.totem.ip_version.as_deref()) else {
            return Ok(local);
        };
        let address = address.clone();
        first_error.get_or_insert(AddressError::Unresolved { link: *link, address, problem });
    }
    first_error.map_or(Ok(local), Err)
}

pub(crate) fn local_addresses() -> BTreeSet<IpAddr> {
    let Ok(all) = nix::ifaddrs::getifaddrs() else { return BTreeSet::new() };
    all.filter_map(|i| {
        let address = i.address?;
        let v4 = address.as_sockaddr_in().map(|a| IpAddr::V4(a.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|a| IpAddr::V6(a.ip())))
    })
    .collect()
}

pub(crate) fn resolve_all(address: &str) -> Vec<IpAddr> {
    match (address, 0).to_socket_addrs() {
        Ok(found) => found.map(|a| a.ip()).collect(),
        Err(_) => Vec::new(),
    }
}

/// Resolves a name to the address family that `ip_version` prefers (IPv6 by default).
pub(crate) fn resolve(
    address: &str,
    port: u16,
    ip_version: Option<&str>,
) -> Result<SocketAddr, String> {
    let found: Vec<SocketAddr> =
        (address, port).to_socket_addrs().map_err(|e| e.to_string())?.collect();
    membership_conf::choose_address(&found, ip_version)
        .ok_or_else(|| "no address of the configured IP version".to_owned())
}

/// Peer addresses by node and link.
pub(crate) type PeerAddresses = BTreeMap<(NodeId, u8), SocketAddr>;

/// An address that could not be resolved yet.
#[derive(Clone, Debug)]
pub(crate) struct Unresolved {
    pub(crate) node: NodeId,
    pub(crate) link: u8,
    pub(crate) address: String,
    pub(crate) port: u16,
}

impl Unresolved {
    /// Whether the configuration has this address for this node and link.
    pub(crate) fn is_in(&self, config: &Config) -> bool {
        let address = config.node(self.node).and_then(|node| node.addresses.get(&self.link));
        address == Some(&self.address) && config.port(self.link) == self.port
    }
}

/// Keeps the old configuration's addresses for unchanged names that cannot be resolved now.
pub(crate) fn reuse_resolved(
    places: &mut PeerAddresses,
    unresolved: &[Unresolved],
    old: &Config,
    known: &PeerAddresses,
) {
    for same in unresolved.iter().filter(|u| u.is_in(old)) {
        let key = (same.node, same.link);
        places.extend(known.get(&key).map(|place| (key, *place)));
    }
}

/// Which of the local node's addresses must resolve.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OwnLinks {
    All,
    Any,
}

/// Resolves all addresses, and lists those that have to be tried again.
pub(crate) fn resolve_nodes(
    config: &Config,
    me: NodeId,
    required: OwnLinks,
) -> Result<(PeerAddresses, Vec<Unresolved>), AddressError> {
    let (mut places, mut later) = (PeerAddresses::new(), Vec::new());
    let mut own_error = None;
    for node in &config.nodes {
        for (link, address) in &node.addresses {
            let port = config.port(*link);
            match resolve(address, port, config.totem.ip_version.as_deref()) {
                Ok(place) => {
                    places.insert((node.id, *link), place);
                }
                Err(problem) => {
                    tracing::warn!(node = %node.id, link, %address, %problem, "unresolved address");
                    if node.id == me {
                        let address = address.clone();
                        own_error.get_or_insert(AddressError::Unresolved {
                            link: *link,
                            address,
                            problem,
                        });
                    }
                    later.push(Unresolved {
                        node: node.id,
                        link: *link,
                        address: address.clone(),
                        port,
                    });
                }
            }
        }
    }

    let has_link = places.keys().any(|(node, _)| *node == me);
    if let Some(error) = own_error
        && (required == OwnLinks::All || !has_link)
    {
        return Err(error);
    }

    let own = places.iter().filter(|((node, _), _)| *node == me);
    common_net::set_own_addresses(own.map(|(_, place)| place.ip()).collect());

    for (link, ip) in cut_off(&places, me) {
        tracing::warn!(
            "ring{link}_addr of this node resolves to {ip}, which other hosts cannot reach: correct this \
             host's entry in /etc/hosts, or use an IP address in corosync.conf"
        );
    }
    Ok((places, later))
}

/// Links on which the local node has a loopback address while other nodes do not. Debian maps the host's own
/// name to such an address.
fn cut_off(places: &PeerAddresses, me: NodeId) -> Vec<(u8, IpAddr)> {
    let is_remote =
        |link| places.iter().any(|((_, other), place)| *other == link && !place.ip().is_loopback());
    let own = places.iter().filter(|((node, link), place)| {
        *node == me && place.ip().is_loopback() && is_remote(*link)
    });
    own.map(|((_, link), place)| (*link, place.ip())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(nodes: &[(&str, &str)]) -> Config {
        let one = |(at, (name, address)): (usize, &(&str, &str))| {
            format!("node {{\nname: {name}\nring0_addr: {address}\nnodeid: {}\n}}\n", at + 1)
        };
        let nodes: String = nodes.iter().enumerate().map(one).collect();
        membership_conf::parse(&format!("nodelist {{\n{nodes}}}\n")).unwrap()
    }

    #[test]
    fn finds_local_node_by_option_hostname_or_address() {
        let by_word = config(&[("a", "203.0.113.251"), ("b", "203.0.113.252")]);
        assert_eq!(find_local(&by_word, Some("b")).unwrap(), NodeId(2));
        assert_eq!(find_local(&by_word, Some("203.0.113.251")).unwrap(), NodeId(1));
        assert!(matches!(find_local(&by_word, Some("c")), Err(AddressError::NoSuchNode(_))));
        let error = find_local(&by_word, None).unwrap_err();
        assert!(matches!(error, AddressError::NotFound { .. }), "{error}");
        let here = config(&[("a", "203.0.113.251"), ("b", "127.0.0.1")]);
        assert_eq!(find_local(&here, None).unwrap(), NodeId(2));
        let name = nix::unistd::gethostname().unwrap().to_string_lossy().into_owned();
        let named = config(&[(&name, "203.0.113.251"), ("b", "127.0.0.1")]);
        assert_eq!(find_local(&named, None).unwrap(), NodeId(1));
    }

    #[test]
    fn only_errors_of_name_resolution_may_pass() {
        let may_pass = |nodes: &[(&str, &str)], name| {
            let config = config(nodes);
            find_resolved_local(&config, name).unwrap_err().may_pass(&config)
        };
        assert!(may_pass(&[("a", "a.invalid")], Some("a")));
        assert!(may_pass(&[("a", "a.invalid")], None));
        assert!(!may_pass(&[("a", "a.invalid")], Some("b")));
        assert!(!may_pass(&[("a", "203.0.113.251")], None));
    }

    #[test]
    fn a_loopback_address_among_others_is_found() {
        let places = |own: &str, other: &str| {
            let place = |text: &str| SocketAddr::new(text.parse().unwrap(), 5405);
            PeerAddresses::from([((NodeId(1), 0), place(own)), ((NodeId(2), 0), place(other))])
        };
        let own = "127.0.1.1".parse().unwrap();
        assert_eq!(cut_off(&places("127.0.1.1", "192.0.2.2"), NodeId(1)), [(0, own)]);
        assert_eq!(cut_off(&places("127.0.1.1", "127.0.0.2"), NodeId(1)), []);
        assert_eq!(cut_off(&places("192.0.2.1", "127.0.0.2"), NodeId(1)), []);
    }

    #[test]
    fn unresolvable_name_keeps_address_unless_changed() {
        let old = config(&[("a", "127.0.0.1"), ("b", "b.invalid"), ("c", "c.invalid")]);
        let new = config(&[("a", "127.0.0.1"), ("b", "b.invalid"), ("c", "d.invalid")]);
        let place = |text: &str| text.parse::<SocketAddr>().unwrap();
        let known = PeerAddresses::from([
            ((NodeId(2), 0), place("203.0.113.2:5405")),
            ((NodeId(3), 0), place("203.0.113.3:5405")),
        ]);
        let unresolved = |node, address: &str| {
            let (address, port) = (address.to_owned(), new.port(0));
            Unresolved { node: NodeId(node), link: 0, address, port }
        };
        let missing = [unresolved(2, "b.invalid"), unresolved(3, "d.invalid")];
        let mut places = PeerAddresses::new();
        reuse_resolved(&mut places, &missing, &old, &known);
        assert_eq!(places, [((NodeId(2), 0), place("203.0.113.2:5405"))].into());
        assert!(!unresolved(3, "c.invalid").is_in(&new), "a late answer for the old name");
    }

    #[test]
    fn the_wanted_ip_version_is_chosen() {
        assert!(resolve("127.0.0.1", 1, None).unwrap().is_ipv4());
        assert!(resolve("::1", 1, Some("ipv4-6")).unwrap().is_ipv6());
        assert!(resolve("::1", 1, Some("ipv4")).is_err());
    }
}
