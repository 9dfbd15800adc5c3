//! Evaluates a node's network for one virtual address. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use resource_agents_netlink::{Address, Link, LinkKind, Route};

use super::debounce::{Debouncer, Fault};
use crate::vip::announce::has_neighbours;
use crate::vip::binding;
use crate::vip::config::{Config, Gateway};
use crate::vip::gateway::Target;
use crate::vip::place::{self, AddressSpec};

/// Consecutive unanswered pings that count as a fault.
const MISSED_MAX: u32 = 3;
/// How many next hops of a multipath route are pinged.
const GATEWAYS_MAX: usize = 8;
/// How long a network manager may take to restore the addresses of a link that has returned.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long an address may be here without the agent's record before it is reported. The first probe of a resource
/// whose address exists already takes less.
const STRAY_AFTER: Duration = Duration::from_secs(5);
/// Tickle ACK schedule after the address arrives. Client replies only get here once the announcements have
/// taken effect, and Linux replies at most twice a second.
const TICKLES_MS: [u64; 4] = [50, 700, 2000, 6000];

#[derive(Default)]
pub(super) struct Snapshot {
    pub(super) links: Vec<Link>,
    pub(super) addresses: Vec<Address>,
    /// The default and direct routes of all tables, if [`Watched::needs_routes`].
    pub(super) routes: Vec<Route>,
    /// Those of the addresses that the agent has added or adopted.
    pub(super) managed: BTreeSet<IpAddr>,
    /// The index that the agent has recorded for each address and `nic`.
    pub(super) bindings: BTreeMap<(IpAddr, Option<String>), u32>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    Announce(Link, IpAddr),
    Tickle { ip: IpAddr, is_last: bool },
}

pub(super) struct Watched {
    config: Config,
    /// The interface that was last found. Network managers remove the addresses of one without carrier.
    nic: Option<String>,
    /// When the interface last had no link.
    link_lost: Option<Duration>,
    debouncer: Debouncer,
    /// Whether the resource is active here, and has its address.
    is_here: bool,
    /// Since when the address is on an interface although the resource is not active.
    stray_since: Option<Duration>,
    announcements: Vec<Duration>,
    tickles: Vec<Duration>,
}

impl Watched {
    /// Carries over the state of `before` if it had the same address and interface.
    pub(super) fn new(config: Config, before: Option<Watched>) -> Watched {
        match before.filter(|before| before.config.wanted == config.wanted) {
            Some(before) => Watched { config, ..before },
            None => Watched {
                config,
                nic: None,
                link_lost: None,
                debouncer: Debouncer::default(),
                is_here: false,
                stray_since: None,
                announcements: Vec::new(),
                tickles: Vec::new(),
            },
        }
    }

    pub(super) fn wanted(&self) -> &AddressSpec {
        &self.config.wanted
    }

    /// The interface on which the agent would find the address.
    fn holder<'a>(&self, network: &'a Snapshot) -> Option<&'a Link> {
        let wanted = &self.config.wanted;
        let bound = network.bindings.get(&(wanted.ip, wanted.nic.clone())).copied();
        let holders = binding::holders(wanted, bound, &network.links, &network.addresses);
        holders.first().map(|(link, _)| *link)
    }

    /// The interface to which something other than the cluster has added the address.
    fn stray_link<'a>(&self, network: &'a Snapshot) -> Option<&'a Link> {
        let wanted = &self.config.wanted;
        if network.managed.contains(&wanted.ip) {
            return None;
        }

        // Linux answers for an address on all interfaces. But the servers behind a load balancer have it on `lo`.
        let anywhere = AddressSpec { nic: None, ..wanted.clone() };
        let holders = binding::holders(&anywhere, None, &network.links, &network.addresses);
        let mut links = holders.into_iter().map(|(link, _)| link);
        let is_exposed = |link: &&Link| link.kind != LinkKind::Loopback && has_neighbours(link);
        self.holder(network).or_else(|| links.find(is_exposed))
    }

    /// The address and its interface, if it has been here for a while although the resource is not active.
    pub(super) fn stray(&self, now: Duration, network: &Snapshot) -> Option<String> {
        let link = self.stray_link(network)?;
        (now >= self.stray_since? + STRAY_AFTER)
            .then(|| format!("{} on {}", self.config.wanted.ip, link.name))
    }

    /// The interface that has the address or would get it, possibly after being brought up.
    fn link<'a>(&self, network: &'a Snapshot) -> Option<&'a Link> {
        let Snapshot { links, addresses, routes, .. } = network;
        self.holder(network).or_else(|| {
            let find = |links: &[Link]| place::find(&self.config.wanted, links, addresses, routes);
            let all_up = links.iter().map(|link| Link { up: true, ..link.clone() });
            let place = find(links).or_else(|_| find(&all_up.collect::<Vec<_>>())).ok()?;
            links.iter().find(|link| link.index == place.link.index)
        })
    }

    /// Whether no interface could get the address, even if it were brought up.
    pub(super) fn lacks_interface(&self, network: &Snapshot) -> bool {
        self.link(network).is_none()
    }

    /// `network` has no routes yet.
    pub(super) fn needs_routes(&self, network: &Snapshot) -> bool {
        self.config.gateway == Gateway::Default || self.link(network).is_none()
    }

    /// The hosts to ping. One answer is enough, because a multipath route works through any of its gateways.
    pub(super) fn gateways(&self, network: &Snapshot) -> Vec<Target> {
        if self.config.gateway == Gateway::Unchecked {
            return Vec::new();
        }
        let Some(link) = self.link(network) else { return Vec::new() };

        let ips = match self.config.gateway {
            Gateway::Given(ip) => vec![ip],
            _ => default_gateways(link, self.config.wanted.ip, &network.routes),
        };
        ips.into_iter().map(|ip| Target { index: link.index, nic: link.name.clone(), ip }).collect()
    }

    fn problem(
        &mut self,
        now: Duration,
        network: &Snapshot,
        missed: impl Fn(&Target) -> u32,
    ) -> Option<String> {
        let found = self.link(network);
        let remembered = || network.links.iter().find(|l| Some(&l.name) == self.nic.as_ref());
        // An interface that does not exist is not a fault: an earlier resource may create it.
        let link = found.or_else(remembered)?;
        let name = self.nic.insert(link.name.clone()).clone();
        if self.config.follow_carrier {
            if let Some(loss) = link_loss(link, &network.links) {
                self.link_lost = Some(now);
                return Some(loss);
            }
            if found.is_none() && self.link_lost.is_some_and(|at| now < at + RESTORE_TIMEOUT) {
                return Some(format!("{name} has no address in that network"));
            }
        }

        if self.config.gateway == Gateway::Unchecked {
            return None;
        }
        let gateways = self.gateways(network);
        let Some(first) = gateways.first() else {
            return Some(format!("{name} has no route to a gateway"));
        };
        let are_all_silent = gateways.iter().all(|gateway| missed(gateway) >= MISSED_MAX);
        are_all_silent.then(|| format!("the gateway {} is not responding on {name}", first.ip))
    }

    /// Processes the current network state. `missed` counts the pings since the last reply.
    pub(super) fn step(
        &mut self,
        now: Duration,
        network: &Snapshot,
        missed: impl Fn(&Target) -> u32,
    ) -> Vec<Action> {
        let (problem, was_failing) =
            (self.problem(now, network, missed), self.debouncer.is_failing());
        self.debouncer.observe(now, problem);
        self.stray_since = self.stray_link(network).map(|_| self.stray_since.unwrap_or(now));

        let is_active = network.managed.contains(&self.config.wanted.ip);
        let holder = self.holder(network).filter(|_| is_active);
        let was_here = std::mem::replace(&mut self.is_here, holder.is_some());
        let Some(link) = holder else {
            self.announcements.clear();
            self.tickles.clear();
            return Vec::new();
        };
        if was_failing && !self.debouncer.is_failing() {
            self.announce_again(now);
        }
        if !was_here && self.config.tickle {
            self.tickles = TICKLES_MS.map(|ms| now + Duration::from_millis(ms)).to_vec();
        }
        let (ip, mut actions) = (self.config.wanted.ip, Vec::new());
        if take_due(&mut self.announcements, now) && link.carrier && has_neighbours(link) {
            actions.push(Action::Announce(link.clone(), ip));
        }
        if take_due(&mut self.tickles, now) {
            actions.push(Action::Tickle { ip, is_last: self.tickles.is_empty() });
        }
        actions
    }

    /// Schedules the startup announcements again. They are dropped if the resource is not active on this node.
    pub(super) fn announce_again(&mut self, now: Duration) {
        let Config { announcements, pause, repeat, .. } = self.config;
        let starts = [Some(now), repeat.map(|delay| now + delay + pause * announcements)];
        let series = |start| (0..announcements).map(move |number| start + pause * number);
        self.announcements = starts.into_iter().flatten().flat_map(series).collect();
    }

    pub(super) fn fault(&self) -> Option<Fault> {
        self.debouncer.fault()
    }

    /// The address, if the other nodes need to know its connections.
    pub(super) fn tracked(&self) -> Option<IpAddr> {
        (self.is_here && self.config.tickle).then_some(self.config.wanted.ip)
    }

    /// When the next step is due, even if nothing changes.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.announcements
            .iter()
            .chain(&self.tickles)
            .copied()
            .chain(self.debouncer.deadline())
            .min()
    }
}

/// Why an interface has no connection to its network.
fn link_loss(link: &Link, links: &[Link]) -> Option<String> {
    let state = |link: &Link| match (link.up, link.carrier) {
        (false, _) => "is down",
        (true, false) => "has no carrier",
        (true, true) => "is blocked by spanning tree",
    };
    if !link.up || !link.carrier {
        return Some(format!("{} {}", link.name, state(link)));
    }

    let uplink = link.dead_uplink(links)?;
    Some(format!("{}, the uplink of {}, {}", uplink.name, link.name, state(uplink)))
}

/// The gateways of the interface's best default route, for the family of `ip`. The main table has none for an
/// interface in a VRF, or for one that is used by policy routing, so the other tables count after it.
fn default_gateways(link: &Link, ip: IpAddr, routes: &[Route]) -> Vec<IpAddr> {
    let is_default = |route: &&Route| {
        route.prefix_len == 0 && route.ipv6 == ip.is_ipv6() && route.link == Some(link.index)
    };
    let defaults = routes.iter().filter(is_default).filter(|route| route.gateway.is_some());

    let rank = |route: &Route| (!route.is_in_main_table(), route.metric);
    let best = defaults.clone().map(rank).min();
    let next_hops = defaults.filter(|route| Some(rank(route)) == best);
    next_hops.filter_map(|route| route.gateway).take(GATEWAYS_MAX).collect()
}

fn take_due(times: &mut Vec<Duration>, now: Duration) -> bool {
    let count = times.len();
    times.retain(|at| *at > now);
    times.len() < count
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ocf::Context;
    use crate::vip::METADATA;
    use crate::vip::place::tests::{address, link, route};

    fn watched(params: &str) -> Watched {
        let pairs = format!("ip=10.0.0.100 {params}");
        let pairs = pairs.split_whitespace().filter_map(|pair| pair.split_once('='));
        let variables = pairs.map(|(name, value)| (format!("OCF_RESKEY_{name}"), value.to_owned()));
        let context = Context::new(variables.collect(), "monitor", &METADATA);
        Watched::new(Config::of(&context).unwrap(), None)
    }

    /// `eth0` is in the address's network; `eth1` is down.
    fn network() -> Snapshot {
        Snapshot {
            links: vec![link(2, "eth0", true), link(3, "eth1", false)],
            addresses: vec![address(2, "10.0.0.1/24"), address(3, "10.1.0.1/24")],
            routes: vec![route(2, "0.0.0.0/0", Some("10.0.0.254"))],
            ..Snapshot::default()
        }
    }

    /// Adds the address as the agent does.
    fn start(network: &mut Snapshot) {
        let added = address(2, "10.0.0.100/24");
        network.managed.insert(added.ip);
        network.bindings.insert((added.ip, Some("eth0".to_owned())), 2);
        network.addresses.push(added);
    }

    fn problem(watched: &mut Watched, network: &Snapshot, missed: u32) -> String {
        watched.problem(Duration::ZERO, network, |_| missed).unwrap_or_default()
    }

    /// The times of the actions from `from` on, in milliseconds.
    fn times(watched: &mut Watched, network: &Snapshot, from: u64) -> Vec<u128> {
        let (mut next, mut times) = (Some(Duration::from_millis(from)), Vec::new());
        while let Some(now) = next {
            times.extend(watched.step(now, network, |_| 0).iter().map(|_| now.as_millis()));
            next = watched.deadline();
        }
        times
    }

    #[test]
    fn only_the_link_of_the_address_counts() {
        let mut network = network();
        assert_eq!(problem(&mut watched(""), &network, 0), "");
        assert_eq!(problem(&mut watched("nic=eth1"), &network, 0), "eth1 is down");
        assert_eq!(problem(&mut watched("ip=10.1.0.100"), &network, 0), "eth1 is down");
        assert_eq!(problem(&mut watched("nic=vlan7"), &network, 0), "");
        network.links[0].carrier = false;
        assert_eq!(problem(&mut watched(""), &network, 0), "eth0 has no carrier");
        assert_eq!(problem(&mut watched("follow_carrier=false"), &network, 0), "");
    }

    #[test]
    fn a_link_whose_addresses_are_removed_with_its_carrier_is_remembered() {
        let (mut vip, mut network) = (watched(""), network());
        assert_eq!(problem(&mut vip, &network, 0), "");
        network.links[0].carrier = false;
        let own = network.addresses.remove(0);
        assert_eq!(problem(&mut vip, &network, 0), "eth0 has no carrier");
        network.links[0].carrier = true;
        assert_eq!(problem(&mut vip, &network, 0), "eth0 has no address in that network");
        network.addresses.push(own);
        assert_eq!(problem(&mut vip, &network, 0), "");
    }

    #[test]
    fn a_silent_gateway_is_a_fault_only_on_request() {
        let mut network = network();
        assert_eq!(problem(&mut watched(""), &network, 9), "");
        assert_eq!(problem(&mut watched("check_gateway=true"), &network, 2), "");
        let silent = problem(&mut watched("check_gateway=true"), &network, 3);
        assert_eq!(silent, "the gateway 10.0.0.254 is not responding on eth0");
        network.routes.clear();
        let lacking = problem(&mut watched("check_gateway=true"), &network, 0);
        assert_eq!(lacking, "eth0 has no route to a gateway");
        assert!(problem(&mut watched("check_gateway=10.0.0.7"), &network, 3).contains("10.0.0.7"));
    }

    #[test]
    fn a_gateway_is_taken_from_another_table_if_the_main_one_has_none() {
        let mut network = network();
        network.routes.insert(0, Route { table: 10, ..route(2, "0.0.0.0/0", Some("10.0.0.253")) });
        let pinged = |network: &Snapshot| watched("check_gateway=true").gateways(network)[0].ip;

        assert_eq!(pinged(&network).to_string(), "10.0.0.254");
        network.routes.pop();
        assert_eq!(pinged(&network).to_string(), "10.0.0.253");
    }

    #[test]
    fn one_gateway_of_a_multipath_route_is_enough() {
        let mut network = network();
        network.routes.push(route(2, "0.0.0.0/0", Some("10.0.0.253")));
        let first_is_silent =
            |target: &Target| if target.ip.to_string() == "10.0.0.254" { 9 } else { 0 };

        let mut vip = watched("check_gateway=true");
        assert_eq!(vip.problem(Duration::ZERO, &network, first_is_silent), None);
        assert!(problem(&mut vip, &network, 9).contains("is not responding"));
    }

    #[test]
    fn a_bridge_without_its_uplink_is_a_fault() {
        let mut network = network();
        network.links[0] = Link { kind: LinkKind::Bridge, ..link(2, "br0", true) };
        network.links.push(Link { master: Some(2), ..link(4, "veth12ab", true) });
        network.links.push(Link { master: Some(2), carrier: false, ..link(5, "eth0", true) });

        let found = problem(&mut watched(""), &network, 0);
        assert_eq!(found, "eth0, the uplink of br0, has no carrier");
        assert_eq!(problem(&mut watched("follow_carrier=false"), &network, 0), "");
    }

    #[test]
    fn only_the_holder_announces_after_a_change_of_members_or_when_its_link_returns() {
        let (mut vip, mut network) = (watched("arp_count=2"), network());
        vip.announce_again(Duration::ZERO);
        assert_eq!(times(&mut vip, &network, 0), [0; 0]);
        start(&mut network);
        assert_eq!(times(&mut vip, &network, 0), [0; 0], "the agent announces a start");
        vip.announce_again(Duration::ZERO);
        assert_eq!(times(&mut vip, &network, 0), [0, 200, 5400, 5600]);
        network.links[0].carrier = false;
        assert_eq!(times(&mut vip, &network, 10_000), [0; 0]);
        network.links[0].carrier = true;
        assert_eq!(times(&mut vip, &network, 20_000), [20_000, 20_200, 25_400, 25_600]);
    }

    #[test]
    fn clients_are_tickled_when_the_address_arrives() {
        let (mut vip, mut network) = (watched("tickle=true"), network());
        assert_eq!((times(&mut vip, &network, 0), vip.tracked()), (vec![], None));
        start(&mut network);
        assert_eq!(times(&mut vip, &network, 1000), [1050, 1700, 3000, 7000]);
        assert!(vip.tracked().is_some());
    }

    #[test]
    fn an_address_that_the_agent_has_not_added_is_reported_and_never_announced() {
        let (mut vip, mut network) = (watched("tickle=true"), network());
        network.addresses.push(address(2, "10.0.0.100/24"));
        vip.announce_again(Duration::ZERO);
        assert_eq!((times(&mut vip, &network, 0), vip.tracked()), (vec![], None));
        assert_eq!(vip.stray(Duration::ZERO, &network), None, "a probe may still adopt it");
        assert_eq!(vip.stray(STRAY_AFTER, &network).unwrap(), "10.0.0.100 on eth0");

        network.managed.insert(vip.wanted().ip);
        assert_eq!(vip.stray(STRAY_AFTER, &network), None);
    }

    #[test]
    fn a_copy_on_another_interface_counts_unless_that_is_the_loopback() {
        for (name, expected) in [("eth9", Some("10.0.0.100 on eth9")), ("lo", None)] {
            let (mut vip, mut network) = (watched("nic=eth0"), network());
            network.links.push(link(9, name, true));
            network.addresses.push(address(9, "10.0.0.100/32"));
            vip.step(Duration::ZERO, &network, |_| 0);
            assert_eq!(vip.stray(STRAY_AFTER, &network).as_deref(), expected);
        }
    }

    #[test]
    fn an_address_is_followed_when_its_interface_is_renamed() {
        let (mut vip, mut network) = (watched("nic=eth0 arp_count=1"), network());
        start(&mut network);
        network.links[0].name = "lan0".to_owned();
        vip.announce_again(Duration::ZERO);
        assert_eq!(times(&mut vip, &network, 0), [0, 5200]);
        assert_eq!(vip.stray(STRAY_AFTER, &network), None);
    }
}
