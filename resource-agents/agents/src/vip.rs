//! `vip`: an IP address that moves between hosts.

mod announce;
mod binding;
mod config;
mod connection_cache;
pub(crate) mod frame;
mod gateway;
pub(crate) mod own;
mod place;
mod tenure;
mod tickle;
pub(crate) mod watch;

use std::net::IpAddr;
use std::time::{Duration, Instant};

use cib_model::agent_log::WARNING;
use cib_model::not_ready::{CHECK, Lack};
use nix::libc;
use resource_agents_netlink::{
    Address, AddressListing, Link, Netlink, NewAddress, UndecodableAddress,
};

use crate::metadata::{Action, Kind, Metadata, Parameter};
use crate::ocf::{Context, ExitCode, Failure};
use announce::Announcement;
use binding::Binding;
use config::{Broadcast, Config, address};
use own::Record;
use place::{AddressSpec, Placement};
use tenure::{Tenure, TenureFiles};

pub(crate) const METADATA: Metadata = Metadata {
    name: "vip",
    short: "An IPv4 or IPv6 address that moves between hosts",
    long: "Adds an address to a network interface, announces it (gratuitous ARP or unsolicited neighbour \
        advertisement, repeated in the background), and monitors its presence. If a network manager \
        removes it, the monitor puts it back. If no interface is specified, \
        the one in the address's network is used. The cluster moves the address away from a \
        node whose interface has no carrier, if another node can host it. A node's own address is \
        rejected, and never removed.",
    parameters: &[
        Parameter::new("ip", Kind::Text, None, "Address", "The IPv4 or IPv6 address.")
            .required()
            .unique(),
        Parameter::new(
            "cidr_netmask",
            Kind::Text,
            None,
            "Network prefix length",
            "In bits (24), or for IPv4 as a mask (255.255.255.0). Defaults to the prefix length of the \
             interface's network.",
        ),
        Parameter::new(
            "nic",
            Kind::Text,
            None,
            "Network interface",
            "Name of the interface. By default the one whose network contains the address, or \
             that has a direct route to it.",
        ),
        Parameter::new(
            "iflabel",
            Kind::Text,
            None,
            "Label of the address",
            "IPv4 only: tools show it as INTERFACE:LABEL, which may have at most 15 characters.",
        ),
        Parameter::new(
            "broadcast",
            Kind::Text,
            None,
            "Broadcast address",
            "IPv4 only: an address, \"+\" for the network's last address, \"-\" for none. By \
             default the network's last address.",
        ),
        Parameter::new(
            "nodad",
            Kind::Boolean,
            Some("true"),
            "Skip IPv6 duplicate address detection",
            "IPv6 only: skip the kernel's duplicate address detection, which takes about a \
             second. The cluster already ensures that only one host has the address.",
        ),
        Parameter::new(
            "preferred_lft",
            Kind::Text,
            Some("forever"),
            "IPv6 preferred lifetime",
            "IPv6 only: \"forever\" or seconds; 0 keeps the address from being used as the \
             source of outgoing connections.",
        ),
        Parameter::new(
            "conflict_wait",
            Kind::Integer,
            Some("0"),
            "Address conflict check time, in milliseconds",
            "IPv4 only: how long to check whether another host uses the address before adding it \
             (at most 2000). Start fails if one does. 0 skips the check.",
        )
        .reloadable(),
        Parameter::new(
            "arp_count",
            Kind::Integer,
            Some("5"),
            "Number of announcements",
            "How many times the address is announced after start (at most 100). The first \
             announcement is sent before start returns, the others in the background.",
        )
        .reloadable(),
        Parameter::new(
            "arp_interval",
            Kind::Integer,
            Some("200"),
            "Milliseconds between announcements",
            "Pause between two announcements, 10 to 10000.",
        )
        .reloadable(),
        Parameter::new(
            "arp_repeat_delay",
            Kind::Integer,
            Some("5000"),
            "Delay before repeating announcements, in milliseconds",
            "The announcements are repeated once after this delay (at most 60000), for switches and \
             neighbours that missed them. 0 disables the repetition.",
        )
        .reloadable(),
        Parameter::new(
            "follow_carrier",
            Kind::Boolean,
            Some("true"),
            "Move when the link is lost",
            "Avoid nodes whose interface is down or has no carrier, as long as another node can host the \
             address. Set to false if another resource brings the link up.",
        )
        .reloadable(),
        Parameter::new(
            "check_gateway",
            Kind::Text,
            Some("false"),
            "Move when the gateway is unreachable",
            "\"true\" for the gateway of the interface's default route, or an IP address. Every node pings \
             it five times a second through the interface. Nodes that get no reply are avoided, as long \
             as another node can host the address.",
        )
        .reloadable(),
        Parameter::new(
            "tickle",
            Kind::Boolean,
            Some("false"),
            "Reset the previous node's TCP connections",
            "After a move, send a tickle ACK to the clients that were connected to the previous \
             node, so that they reconnect at once instead of waiting for a timeout.",
        )
        .reloadable(),
    ],
    actions: &[
        Action::new("start", 20),
        Action::new("stop", 20),
        Action::monitor(20, 10, None),
        Action::new("reload-agent", 20),
        Action::new("validate-all", 20),
        Action::new("meta-data", 5),
    ],
};

/// The maximum length of an interface name or label in the kernel, without the terminating zero.
const LABEL_BYTES_MAX: usize = 15;
/// How long a start waits before it fails for lack of an interface. The other nodes report meanwhile whether they have
/// one for an address that has just changed, so that the failure moves no primary in vain.
const REPORT_TIME: std::time::Duration = std::time::Duration::from_secs(1);
/// How long a network manager may take to give an interface its own address back, which can involve DHCP.
const RECONFIGURATION_TIME: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) fn act(context: &Context, action: &str) -> Result<(), Failure> {
    if matches!(action, "monitor" | "stop") {
        return match (address(context), action) {
            (Ok(wanted), "monitor") => monitor(context, &wanted),
            (Ok(wanted), _) => stop(context, &wanted),
            // An invalid address cannot be on an interface.
            (Err(_), "monitor") => Err(Failure::answer(ExitCode::NotRunning)),
            (Err(_), _) => Ok(()),
        };
    }
    let config = Config::of(context)?;
    match action {
        "start" => start(context, &config),
        "reload-agent" => monitor(context, &config.wanted),
        CHECK => Network::read()?.find_usable_place(&config.wanted).map(drop),
        "validate-all" => validate(context, &config),
        _ => Err(Failure::answer(ExitCode::Unimplemented)),
    }
}

/// The current links and addresses of the network namespace.
struct Network {
    netlink: Netlink,
    links: Vec<Link>,
    addresses: Vec<Address>,
    undecodable: Vec<UndecodableAddress>,
}

impl Network {
    fn read() -> Result<Self, Failure> {
        let mut netlink = Netlink::open().map_err(Failure::generic)?;
        let links = netlink.links().map_err(Failure::generic)?;
        let AddressListing { addresses, undecodable } =
            netlink.address_listing().map_err(Failure::generic)?;
        Ok(Self { netlink, links, addresses, undecodable })
    }

    /// The interfaces that have the address, limited to the configured one if given.
    fn holders(&self, context: &Context, wanted: &AddressSpec) -> Vec<(Link, Address)> {
        let bound = Binding::of(context, wanted).and_then(|binding| binding.index());
        let found = binding::holders(wanted, bound, &self.links, &self.addresses);
        found.into_iter().map(|(link, address)| (link.clone(), address.clone())).collect()
    }

    /// Fails if an address that was not found may be there nonetheless: on its own interface, as an entry that cannot
    /// be decoded. Such entries on other interfaces do not matter.
    fn ensure_absence_is_certain(&mut self, wanted: &AddressSpec) -> Result<(), Failure> {
        self.undecodable.retain(|entry| entry.ipv6 == wanted.ip.is_ipv6());
        if self.undecodable.is_empty() {
            return Ok(());
        }

        if let Ok(Placement { link, .. }) = self.find_place(wanted)
            && self.undecodable.iter().any(|entry| entry.link == link.index)
        {
            return Err(Failure::generic(format!(
                "Cannot tell whether {} is on {name}, because the kernel lists an address there that \
                 cannot be decoded; look for it with 'ip address show dev {name}'",
                wanted.ip,
                name = link.name
            )));
        }
        Ok(())
    }

    /// Whether the host has another address in the network of this one.
    fn shares_network(&self, wanted: &AddressSpec) -> bool {
        place::by_network(wanted, &self.links, &self.addresses).is_some()
    }

    fn find_place(&mut self, wanted: &AddressSpec) -> Result<Placement, Failure> {
        // Listing the routes takes seconds on a router.
        if let Some(place) = place::by_network(wanted, &self.links, &self.addresses) {
            return Ok(place);
        }

        let routes = self.netlink.routes_where(|route| place::is_direct_route(route, wanted.ip));
        let routes = routes.map_err(Failure::generic)?;
        place::find(wanted, &self.links, &self.addresses, &routes).map_err(no_interface)
    }

    fn find_usable_place(&mut self, wanted: &AddressSpec) -> Result<Placement, Failure> {
        let place = self.find_place(wanted)?;
        if !place.link.up {
            return Err(no_interface(format!("Interface {} is down", place.link.name)));
        }
        Ok(place)
    }
}

fn no_interface(reason: impl std::fmt::Display) -> Failure {
    Failure::generic(reason).for_lack_of(Lack::Interface)
}

fn start(context: &Context, config: &Config) -> Result<(), Failure> {
    let mut network = Network::read()?;
    let ip = config.wanted.ip;
    refuse_if_own(own::reason(context, &config.wanted, &mut network))?;
    if let Some((link, address)) = network.holders(context, &config.wanted).into_iter().next() {
        refuse_if_unusable(&link, &address)?;
        make_addresses_independent(&mut network.netlink, &link, ip);
        remember(context, &config.wanted, &link, &network);
        announce(config, &link);
        return Ok(());
    }
    if context.node().is_some() && network.find_place(&config.wanted).is_err() {
        std::thread::sleep(REPORT_TIME);
        network = Network::read()?;
    }
    let place = add(context, config, &mut network)?;
    eprintln!("{ip}/{} is now on {}", place.prefix_len, place.link.name);
    Ok(())
}

/// Adds the address, and announces it.
fn add(context: &Context, config: &Config, network: &mut Network) -> Result<Placement, Failure> {
    let ip = config.wanted.ip;
    let place = network.find_usable_place(&config.wanted)?;
    if !config.conflict_wait.is_zero() {
        refuse_if_owned(config, &place.link)?;
    }
    let new = new_address(config, &place)?;
    make_addresses_independent(&mut network.netlink, &place.link, ip);
    remember(context, &config.wanted, &place.link, network);
    match network.netlink.add_address(&new) {
        Ok(()) => {}
        Err(error) if error.errno() == Some(libc::EEXIST) => {}
        Err(error) => {
            let code = match error.errno() {
                Some(libc::ENODEV | libc::ENETDOWN) => return Err(no_interface(error)),
                Some(libc::EPERM) => ExitCode::Permission,
                _ => ExitCode::Generic,
            };
            return Err(Failure::new(code, error));
        }
    }
    // Without carrier, the kernel postpones its detection.
    if ip.is_ipv6() && !config.nodad && place.link.carrier {
        wait_until_usable(context, config)?;
    }
    announce(config, &place.link);
    Ok(place)
}

fn new_address(config: &Config, place: &Placement) -> Result<NewAddress, Failure> {
    let ip = config.wanted.ip;
    let mut new = NewAddress::new(place.link.index, ip, place.prefix_len);
    if let Some(label) = &config.label {
        let label = format!("{}:{label}", place.link.name);
        if label.len() > LABEL_BYTES_MAX {
            let reason = format!("Label {label} is longer than {LABEL_BYTES_MAX} characters");
            return Err(Failure::new(ExitCode::Arguments, reason));
        }
        new.label = Some(label);
    }
    if let IpAddr::V4(v4) = ip {
        new.broadcast = match config.broadcast {
            Broadcast::Given(address) => Some(address),
            Broadcast::None => None,
            Broadcast::LastOfNetwork => place::last_of_network(v4, place.prefix_len),
        };
    }
    new.nodad = ip.is_ipv6() && config.nodad;
    new.preferred_lft_s = config.preferred_lft_s;
    Ok(new)
}

fn refuse_if_own(reason: Option<String>) -> Result<(), Failure> {
    reason.map_or(Ok(()), |reason| Err(Failure::new(ExitCode::Configured, reason)))
}

/// An address that exists but does not work must not count as running.
fn refuse_if_unusable(link: &Link, address: &Address) -> Result<(), Failure> {
    if address.dad_failed {
        let ip = address.ip;
        let reason = format!("{ip} on {} is a duplicate: another host uses it", link.name);
        return Err(Failure::generic(reason));
    }
    if !link.up {
        let reason = format!("{} is on interface {}, which is down", address.ip, link.name);
        return Err(no_interface(reason));
    }
    Ok(())
}

fn refuse_if_owned(config: &Config, link: &Link) -> Result<(), Failure> {
    let IpAddr::V4(ip) = config.wanted.ip else { return Ok(()) };
    if !link.arp {
        return Ok(());
    }
    match announce::find_owner(link, ip, config.conflict_wait) {
        Ok(None) => Ok(()),
        Ok(Some(mac)) => {
            let owner = frame::mac_text(mac);
            let reason = format!("{ip} is already in use on {} by {owner}", link.name);
            Err(Failure::generic(reason))
        }
        Err(error) if error.raw_os_error() == Some(libc::ENETDOWN) => {
            Err(no_interface(format!("Interface {} is down", link.name)))
        }
        Err(error) => {
            Err(Failure::generic(format!("Cannot check whether {ip} is in use: {error}")))
        }
    }
}

/// Waits for the kernel's duplicate address detection, and removes the address if it is a
/// duplicate.
fn wait_until_usable(context: &Context, config: &Config) -> Result<(), Failure> {
    const WAIT_MAX: Duration = Duration::from_secs(5);
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        let mut network = Network::read()?;
        let Some((link, address)) = network.holders(context, &config.wanted).into_iter().next()
        else {
            return Err(Failure::generic(format!(
                "{} was removed right after it was added",
                config.wanted.ip
            )));
        };
        if address.dad_failed {
            let failure = refuse_if_unusable(&link, &address);
            let prefix_len = address.prefix_len;
            let _ = network.netlink.delete_address(link.index, address.ip, prefix_len);
            return failure;
        }
        if !address.tentative {
            return Ok(());
        }
        if Instant::now() >= deadline {
            let reason = format!("{} is still being checked for duplicates", address.ip);
            return Err(Failure::generic(reason));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Announces the address. A failure is only a warning: the address works, but neighbours with a stale cache
/// entry notice the move later.
fn announce(config: &Config, link: &Link) {
    if config.announcements == 0 || !announce::has_neighbours(link) {
        return;
    }
    let announcement = Announcement {
        link: link.clone(),
        ip: config.wanted.ip,
        times: config.announcements,
        pause: config.pause,
        repeat: config.repeat,
    };
    if let Err(error) = announcement.start() {
        eprintln!("cannot announce {} on {}: {error}", config.wanted.ip, link.name);
    }
}

fn stop(context: &Context, wanted: &AddressSpec) -> Result<(), Failure> {
    TenureFiles::of(context, wanted).end();

    let mut network = Network::read()?;
    let holders = network.holders(context, wanted);
    if holders.is_empty() {
        network.ensure_absence_is_certain(wanted)?;
    } else if let Some(reason) = own::reason(context, wanted, &mut network) {
        // The resource cannot have been started with this address, so there is nothing to undo.
        eprintln!("the address is left in place: {reason}");
        return Ok(());
    }
    for (link, address) in holders {
        make_addresses_independent(&mut network.netlink, &link, address.ip);
        let removed = network.netlink.delete_address(link.index, address.ip, address.prefix_len);
        match removed {
            Ok(()) => eprintln!("{} is no longer on {}", address.ip, link.name),
            Err(error) if matches!(error.errno(), Some(libc::EADDRNOTAVAIL | libc::ENODEV)) => {}
            Err(error) => return Err(Failure::generic(error)),
        }
    }
    let network = Network::read()?;
    if let Some((link, _)) = network.holders(context, wanted).first() {
        return Err(Failure::generic(format!("{} is still on {}", wanted.ip, link.name)));
    }
    forget(context, wanted, &network);
    Ok(())
}

/// Records that the resource is active on this interface. The daemon announces only such addresses.
fn remember(context: &Context, wanted: &AddressSpec, link: &Link, network: &Network) {
    Record::of(context, wanted.ip).create();
    TenureFiles::of(context, wanted).begin_or_continue(link.index, network.shares_network(wanted));
    if let Some(binding) = Binding::of(context, wanted) {
        binding.set(link);
    }
}

fn forget(context: &Context, wanted: &AddressSpec, network: &Network) {
    TenureFiles::of(context, wanted).end();
    if let Some(binding) = Binding::of(context, wanted) {
        binding.remove();
    }

    // Another resource may have the same address on another interface, and shares the record.
    if !network.addresses.iter().any(|address| address.ip == wanted.ip) {
        Record::of(context, wanted.ip).remove();
    }
}

/// Without `promote_secondaries`, removing the first IPv4 address of a subnet removes all the others.
///
/// Adding them back would race with their own stops, and resetting the option would race with any other
/// removal. So it stays on, which also protects this address from the stops of other agents.
fn make_addresses_independent(netlink: &mut Netlink, link: &Link, ip: IpAddr) {
    let option = format!("/proc/sys/net/ipv4/conf/{}/promote_secondaries", link.name);
    if ip.is_ipv6() || std::fs::read_to_string(option).is_ok_and(|value| value.trim() == "1") {
        return;
    }

    // A failed stop would get the node fenced, whereas monitors recover a lost address.
    match netlink.promote_secondaries(link.index) {
        Ok(()) => eprintln!("promote_secondaries is now on for {}", link.name),
        Err(error) => eprintln!("removing an address of {} may remove others: {error}", link.name),
    }
}

fn monitor(context: &Context, wanted: &AddressSpec) -> Result<(), Failure> {
    let mut network = Network::read()?;
    let holders = network.holders(context, wanted);
    let Some((link, address)) = holders.first() else {
        network.ensure_absence_is_certain(wanted)?;
        if context.is_probe() {
            // No stop follows if the address was removed by hand during maintenance.
            forget(context, wanted, &network);
            return Err(Failure::answer(ExitCode::NotRunning));
        }
        return restore(context, wanted).map_err(|reason| {
            TenureFiles::of(context, wanted).end();
            let place = Network::read().and_then(|mut network| network.find_usable_place(wanted));
            let lack = place.err().and_then(|failure| failure.lack);
            let reason = format!("{} {reason}", wanted.ip);
            Failure { lack, ..Failure::new(ExitCode::NotRunning, reason) }
        });
    };
    refuse_if_own(own::reason(context, wanted, &mut network))?;
    remember(context, wanted, link, &network);
    // A missing carrier is not a failure: a restart would not help, and would need a cleanup. The
    // daemon reports it for all nodes (`watch.rs`).
    refuse_if_unusable(link, address)
}

/// Puts back an address that has vanished. The error completes a sentence that begins with the address.
fn restore(context: &Context, wanted: &AddressSpec) -> Result<(), String> {
    let tenure = TenureFiles::of(context, wanted).claim_restoration()?;

    let put_back = || {
        let config = Config::of(context)?;
        let mut network = await_reconfiguration(context, wanted, &tenure)?;
        add(context, &config, &mut network)
    };
    match put_back() {
        Ok(Placement { link, .. }) => {
            eprintln!(
                "{WARNING}{} was removed from {}, and has been put back",
                wanted.ip, link.name
            );
            Ok(())
        }
        Err(failure) => Err(format!("was removed: {}", failure.reason.unwrap_or_default())),
    }
}

/// A network manager may remove the host's own address too, and add it again. Until then the interface cannot be found
/// by its network, and the virtual address would become its primary one.
fn await_reconfiguration(
    context: &Context,
    wanted: &AddressSpec,
    tenure: &Tenure,
) -> Result<Network, Failure> {
    let deadline = Instant::now() + RECONFIGURATION_TIME.min(context.timeout() / 2);
    loop {
        let mut network = Network::read()?;
        let is_ready = if tenure.shares_network {
            network.shares_network(wanted)
        } else {
            network.find_place(wanted).is_ok()
        };
        // An address whose link is lost has to move, and its stop would wait for this monitor.
        let has_link =
            network.links.iter().any(|link| link.index == tenure.link && link.up && link.carrier);

        if is_ready || !has_link || Instant::now() >= deadline {
            return Ok(network);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn validate(context: &Context, config: &Config) -> Result<(), Failure> {
    refuse_if_own(own::in_corosync_conf(config.wanted.ip, true))?;
    // OCF 1.1: only from level 10 on may the result depend on this host.
    if context.check_level() >= 10 {
        let mut network = Network::read()?;
        refuse_if_own(own::reason(context, &config.wanted, &mut network))?;
        if network.holders(context, &config.wanted).is_empty() {
            network.find_place(&config.wanted)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::place::tests::{address, link};
    use super::*;

    #[test]
    fn an_undecodable_address_matters_only_on_the_own_interface() {
        let check = |link_index, ipv6| {
            let mut network = Network {
                netlink: Netlink::open().unwrap(),
                links: vec![link(2, "eth0", true), link(3, "eth1", true)],
                addresses: vec![address(2, "10.0.0.1/24")],
                undecodable: vec![UndecodableAddress { link: link_index, ipv6 }],
            };
            let wanted = AddressSpec { ip: [10, 0, 0, 100].into(), prefix_len: None, nic: None };
            network.ensure_absence_is_certain(&wanted).map_err(|failure| format!("{failure:?}"))
        };

        assert_eq!(check(3, false), Ok(()));
        assert_eq!(check(2, true), Ok(()));
        assert!(check(2, false).unwrap_err().contains("whether 10.0.0.100 is on eth0"));
    }
}
