//! The single failures after which a node cannot be fenced.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use cib_model::WATCHDOG_AGENT;

use crate::agent::SBD;
use crate::device::{Agents, Configuration, Device};

/// A failure domain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// The power supply of the node itself, or of its hypervisor.
    Power,
    Network(String),
    Device(String),
}

/// The failures that all fencing methods of a node have in common, each with the affected nodes. With
/// `two_node`, a lost node keeps quorum and feeds its watchdog.
pub(crate) fn single_failures<'a>(
    config: &Configuration,
    agents: &Agents,
    missing_agents: &BTreeSet<String>,
    nodes: impl Iterator<Item = &'a str>,
    two_node: bool,
) -> BTreeMap<Cause, Vec<&'a str>> {
    let mut causes: BTreeMap<Cause, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        let mut ways = config.ways(node, agents, |_| true);
        if two_node || config.without_watchdog.contains_key(node) {
            ways.retain(|way| way.iter().all(|device| device.agent != WATCHDOG_AGENT));
        }

        // If no method can run at all, that is a finding of its own, and the others hold once it is repaired.
        let can_run =
            |way: &Vec<&Device>| way.iter().all(|device| !missing_agents.contains(&device.agent));
        if ways.iter().any(can_run) {
            ways.retain(can_run);
        }

        let of_way = |way: &Vec<&Device>| way.iter().flat_map(|device| needs(device)).collect();
        let common = ways.iter().map(of_way).reduce(|a: BTreeSet<Cause>, b| &a & &b);
        for cause in common.unwrap_or_default() {
            causes.entry(cause).or_default().push(node);
        }
    }
    causes
}

/// The failure domains that a device depends on. Node watchdogs have none.
fn needs(device: &Device) -> Vec<Cause> {
    if device.agent == WATCHDOG_AGENT {
        return Vec::new();
    }
    if let Some(disks) = device.params.get("devices").filter(|disks| !disks.trim().is_empty()) {
        let count = disks.split([',', ';']).filter(|disk| !disk.trim().is_empty()).count();
        if count >= 3 && SBD.contains(&device.agent.as_str()) {
            return Vec::new();
        }
        return vec![Cause::Device(format!("the storage {disks}"))];
    }

    let mut causes = Vec::new();
    if device.kind().fails_with_host() == Some(true) {
        causes.push(Cause::Power);
    }
    match address(device) {
        Some(address) => {
            causes.extend(network_of(address).map(Cause::Network));
            causes.push(Cause::Device(format!("the device at {address}")));
        }
        None => causes.push(Cause::Device(device.id.clone())),
    }
    causes
}

/// The device's network address.
pub(crate) fn address(device: &Device) -> Option<&str> {
    let values = ["ip", "ipaddr"].into_iter().filter_map(|name| device.params.get(name));
    values.map(|value| value.trim()).find(|value| !value.is_empty())
}

/// The subnet of an address, assuming the usual prefix length; `None` for a host name.
pub(crate) fn network_of(address: &str) -> Option<String> {
    Some(match address.parse().ok()? {
        IpAddr::V4(ip) => {
            let [a, b, c, _] = ip.octets();
            format!("{a}.{b}.{c}.0/24")
        }
        IpAddr::V6(ip) => {
            let [a, b, c, d, ..] = ip.segments();
            format!("{a:x}:{b:x}:{c:x}:{d:x}::/64")
        }
    })
}
