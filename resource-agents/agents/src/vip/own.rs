//! Distinguishes a node's own addresses from virtual ones. Removing its own would disconnect the node.
//!
//! An address is a node's own if it is in `corosync.conf`, or is configured on this host in a way that the
//! agent cannot have caused. The second test is skipped for addresses with a [`Record`], because a virtual
//! address looks like the node's own once the real one is gone.

use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, Ipv6Addr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};

use resource_agents_netlink::{Address, Link, LinkKind, Netlink, Route, same_network};

use super::place::{AddressSpec, bits_max};
use super::{METADATA, Network};
use crate::ocf::Context;

const COROSYNC_CONF: &str = "/etc/corosync/corosync.conf";
/// Total timeout for resolving the names in `corosync.conf`.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);
const REMEDY: &str = "a virtual address must be an unused address";

/// A marker file showing that the cluster manages this address on this host.
pub(super) struct Record(PathBuf);

impl Record {
    pub(super) fn of(context: &Context, ip: IpAddr) -> Record {
        Record(context.state_dir().join(format!("vip-{ip}.managed")))
    }

    pub(super) fn exists(&self) -> bool {
        self.0.exists()
    }

    /// The address works without the record, so a failure is only a warning.
    pub(super) fn create(&self) {
        if self.exists() {
            return;
        }
        let directory = self.0.parent().unwrap_or(Path::new("/"));
        if let Err(error) =
            fs::create_dir_all(directory).and_then(|()| common_fs::volatile::write(&self.0, ""))
        {
            eprintln!("cannot create {}: {error}", self.0.display());
        }
    }

    pub(super) fn remove(&self) {
        let _ = fs::remove_file(&self.0);
    }
}

pub(super) fn default_context() -> Context {
    let directory = std::env::var("HA_RSCTMP").ok().map(|path| ("HA_RSCTMP".to_owned(), path));
    Context::new(BTreeMap::from_iter(directory), "validate-all", &METADATA)
}

/// Records that `vip` has added this address. Release 0.1.0 left no such record.
pub fn adopt_address(ip: IpAddr) {
    Record::of(&default_context(), ip).create();
}

/// Why `ip` cannot be a virtual address, if it is known here to be a node's own. `nic` is the
/// configured interface.
pub fn node_address(ip: IpAddr, nic: Option<&str>) -> Option<String> {
    let wanted = AddressSpec { ip, prefix_len: None, nic: nic.map(str::to_owned) };
    in_corosync_conf(ip, true)
        .or_else(|| on_this_host(&default_context(), &wanted, &mut Network::read().ok()?))
}

/// Why `ip` should not become a virtual address, if it is this host's gateway or the cluster's witness. The agent does
/// not refuse those, because a cluster may provide the gateway of other networks.
pub fn needed_address(ip: IpAddr) -> Option<String> {
    let routes = Netlink::open()
        .and_then(|mut netlink| netlink.routes_where(|route| route.gateway == Some(ip)));
    if routes.is_ok_and(|routes| !routes.is_empty()) {
        return Some(format!("{ip} is a gateway of this node; {REMEDY}"));
    }

    let own = Netlink::open().and_then(|mut netlink| netlink.addresses());
    if let Some(own) =
        own.unwrap_or_default().iter().find(|own| is_reserved(ip, own.ip, own.prefix_len))
    {
        let network = format!("{}/{}", own.ip, own.prefix_len);
        return Some(format!("{ip} is the network or broadcast address of {network}; {REMEDY}"));
    }

    let text = common_fs::read(Path::new(COROSYNC_CONF)).ok()?;
    let witness = membership_conf::parse(&text).ok()?.quorum.device?.host;
    let is_witness = cached(&witness, Instant::now() + RESOLVE_TIMEOUT).contains(&ip);
    is_witness.then(|| format!("{ip} is the address of the witness; {REMEDY}"))
}

/// Whether `ip` is the first or last address of an IPv4 network. The smallest networks reserve none (RFC 3021).
fn is_reserved(ip: IpAddr, member: IpAddr, prefix_len: u8) -> bool {
    let (IpAddr::V4(ip), IpAddr::V4(member), 1..=30) = (ip, member, prefix_len) else {
        return false;
    };
    let host_bits = u32::MAX >> prefix_len;
    [member.to_bits() & !host_bits, member.to_bits() | host_bits].contains(&ip.to_bits())
}

/// Like [`node_address`], for an agent action.
pub(super) fn reason(
    context: &Context,
    wanted: &AddressSpec,
    network: &mut Network,
) -> Option<String> {
    // A failover must not wait for DNS. The node that owns the address rejects it in its probe.
    let is_here = network.addresses.iter().any(|address| address.ip == wanted.ip);
    let resolve = is_here && !Record::of(context, wanted.ip).exists();
    in_corosync_conf(wanted.ip, resolve).or_else(|| on_this_host(context, wanted, network))
}

/// Remote nodes and containers have no such file. The daemon reports one that is invalid.
pub(super) fn in_corosync_conf(ip: IpAddr, resolve: bool) -> Option<String> {
    let text = common_fs::read(Path::new(COROSYNC_CONF)).ok()?;
    let config = membership_conf::parse(&text).ok()?;
    let deadline = Instant::now() + RESOLVE_TIMEOUT;
    ring_address(&config, ip, |name| if resolve { cached(name, deadline) } else { Vec::new() })
}

/// Caches DNS results for a minute, so that checking many resources does not wait for each.
fn cached(name: &str, deadline: Instant) -> Vec<IpAddr> {
    static CACHE: Mutex<BTreeMap<String, (Instant, Vec<IpAddr>)>> = Mutex::new(BTreeMap::new());
    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    cache.retain(|_, (at, _)| at.elapsed() < Duration::from_secs(60));
    let look_up = || (Instant::now(), resolved(name, deadline).unwrap_or_default());
    cache.entry(name.to_owned()).or_insert_with(look_up).1.clone()
}

fn ring_address(
    config: &membership_conf::Config,
    ip: IpAddr,
    resolve: impl Fn(&str) -> Vec<IpAddr>,
) -> Option<String> {
    let matches = |text: &str| match text.split('%').next().unwrap_or(text).parse::<IpAddr>() {
        Ok(literal) => literal == ip,
        Err(_) => resolve(text).contains(&ip),
    };
    config.nodes.iter().find_map(|node| {
        let (link, _) = node.addresses.iter().find(|(_, text)| matches(text))?;
        let name = node.name.clone().unwrap_or_else(|| node.id.to_string());
        Some(format!(
            "{ip} is the address of node {name} (ring{link}_addr in corosync.conf); {REMEDY}"
        ))
    })
}

/// `None` if there is no answer in time.
fn resolved(name: &str, deadline: Instant) -> Option<Vec<IpAddr>> {
    let (sender, receiver) = mpsc::channel();
    let name = name.to_owned();
    let work = move || {
        let found = (name.as_str(), 0).to_socket_addrs().into_iter().flatten();
        let _ = sender.send(found.map(|address| address.ip()).collect());
    };
    let thread = std::thread::Builder::new().spawn(work).ok()?;
    let found = receiver.recv_timeout(deadline.saturating_duration_since(Instant::now())).ok()?;
    let _ = thread.join();
    Some(found)
}

fn on_this_host(context: &Context, wanted: &AddressSpec, network: &mut Network) -> Option<String> {
    let address = network.addresses.iter().find(|address| address.ip == wanted.ip)?;
    let link = network.links.iter().find(|link| link.index == address.link)?;
    let is_managed = |address: &Address| Record::of(context, address.ip).exists();
    if is_managed(address) {
        return None;
    }
    let neighbours = network.addresses.iter().filter(|other| other.link == link.index);
    let others: Vec<&Address> =
        neighbours.filter(|other| other.ip != address.ip && !is_managed(other)).collect();
    let routes = || network.netlink.routes().unwrap_or_default();
    let evidence = evidence(wanted, address, link, &others, routes)?;
    Some(format!(
        "{} is this node's own address on {} ({evidence}); {REMEDY}",
        wanted.ip, link.name
    ))
}

/// Evidence that `address` was not added as a virtual one. `others` are the interface's other addresses that
/// are not known to be virtual.
fn evidence(
    wanted: &AddressSpec,
    address: &Address,
    link: &Link,
    others: &[&Address],
    routes: impl FnOnce() -> Vec<Route>,
) -> Option<&'static str> {
    let ip = address.ip;
    if address.dynamic {
        return Some("assigned by DHCP or a router");
    }
    if ip == Ipv6Addr::LOCALHOST {
        return Some("the loopback address");
    }
    if address.secondary || address.prefix_len == bits_max(ip) {
        return None;
    }
    let mut others = others.iter().filter(|other| {
        let is_alike = other.ip.is_ipv4() == ip.is_ipv4();
        is_alike && other.local_scope == address.local_scope && !other.secondary
    });
    if wanted.nic.is_some() {
        // With an interface given, the agent also adds addresses of a network that is new there.
        let is_only = others.next().is_none() && link.kind != LinkKind::Loopback;
        return is_only.then_some("the interface's only address");
    }
    // Without an interface, the agent needs another address or a route to the network.
    let by_address = others.any(|other| same_network(other.ip, ip, other.prefix_len));
    let leads_there = |route: &Route| {
        let is_own = route.prefix_len == address.prefix_len
            && (ip.is_ipv6() || route.preferred_source == Some(ip));
        let is_direct = route.link == Some(link.index) && route.gateway.is_none();
        let contains = |to| route.prefix_len > 0 && same_network(to, ip, route.prefix_len);
        !is_own && is_direct && route.destination.is_some_and(contains)
    };
    (!by_address && !routes().iter().any(leads_there))
        .then_some("the node's only address in that network")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_ends_of_a_network_are_reserved() {
        let is = |ip: &str, prefix_len| {
            is_reserved(ip.parse().unwrap(), "10.0.0.1".parse().unwrap(), prefix_len)
        };
        assert!(is("10.0.0.0", 24) && is("10.0.0.255", 24) && is("10.0.255.255", 16));
        assert!(!is("10.0.0.255", 16) && !is("10.0.1.0", 24) && !is("10.0.0.0", 31));
    }
    use crate::vip::place::tests::{address, link, route};

    #[test]
    fn every_link_of_every_node_counts_in_any_notation() {
        let text = "totem {\nversion: 2\ncluster_name: c\n}\nquorum {\nprovider: \
                    corosync_votequorum\n}\nnodelist {\nnode {\nnodeid: 1\nname: alpha\n\
                    ring0_addr: 10.0.0.1\nring1_addr: fd00:0::1\n}\nnode {\nnodeid: 2\n\
                    name: beta\nring0_addr: beta.example\nring1_addr: fd00::2\n}\n}\n";
        let config = membership_conf::parse(text).unwrap();
        let resolve = |_: &str| vec!["10.0.0.2".parse().unwrap()];
        let found = |ip: &str| ring_address(&config, ip.parse().unwrap(), resolve);
        assert!(found("10.0.0.1").unwrap().contains("node alpha (ring0_addr"));
        assert!(found("fd00::1").unwrap().contains("node alpha (ring1_addr"));
        assert!(found("10.0.0.2").unwrap().contains("node beta (ring0_addr"));
        assert_eq!(found("10.0.0.100"), None);
    }

    fn is_own(found: &Address, nic: bool, others: &[&Address], routes: &[Route]) -> bool {
        let wanted =
            AddressSpec { ip: found.ip, prefix_len: None, nic: nic.then(|| "eth0".into()) };
        evidence(&wanted, found, &link(2, "eth0", true), others, || routes.to_vec()).is_some()
    }

    #[test]
    fn distinguishes_own_from_virtual_addresses() {
        let primary = address(2, "10.0.0.1/24");
        let secondary = Address { secondary: true, ..address(2, "10.0.0.9/24") };
        let kernel = Route { preferred_source: Some(primary.ip), ..route(2, "10.0.0.0/24", None) };
        for nic in [false, true] {
            assert!(is_own(&primary, nic, &[&secondary], std::slice::from_ref(&kernel)));
            assert!(is_own(&address(2, "fd00::1/64"), nic, &[&primary], &[]));
            assert!(is_own(&Address { dynamic: true, ..secondary.clone() }, nic, &[], &[]));
            assert!(!is_own(&secondary, nic, &[&primary], &[]));
            assert!(!is_own(&address(2, "10.0.0.9/32"), nic, &[], &[]));
            assert!(!is_own(&address(2, "10.0.0.9/25"), nic, &[&primary], &[]));
            assert!(!is_own(&address(2, "fd00::9/64"), nic, &[&address(2, "fd00::1/64")], &[]));
        }
        let elsewhere = address(2, "10.5.0.9/24");
        assert!(!is_own(&elsewhere, true, &[&primary], &[]));
        assert!(!is_own(&elsewhere, false, &[&primary], &[route(2, "10.5.0.0/24", None)]));
    }
}
