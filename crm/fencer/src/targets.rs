//! Detects nodes whose fence devices control the same host. Fencing one of them would power off the other and
//! report success, so resources would run twice.
//!
//! Host names are not resolved. The system UUID check (`identity`) catches the cases that the parameters do
//! not show.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use cib_model::WATCHDOG_AGENT;

use crate::agent::{IPMI, REDFISH, built_in_for_bmc, is_bmc_agent};
use crate::device::{Configuration, Device, HostCheck};

/// Parameters that do not select the host, or that are compared separately.
const NOT_SELECTING: [&str; 12] = [
    "action",
    "delay",
    "ip",
    "ipaddr",
    "method",
    "plug",
    "port",
    "power_wait",
    "priority",
    "quiet",
    "retry_on",
    "verbose",
];
/// Parameters that do not select the host at a given address. Without one, an account may select it.
const LOGIN: [&str; 13] = [
    "community",
    "identity_file",
    "login",
    "passwd",
    "passwd_script",
    "password",
    "password_script",
    "snmp_version",
    "ssl",
    "ssl_fingerprint",
    "ssl_insecure",
    "ssl_secure",
    "username",
];

/// Two nodes whose fence devices control the same host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedTarget {
    pub nodes: [String; 2],
    /// The device of each node; may be the same device.
    pub devices: [String; 2],
    /// The shared target, such as "BMC 10.0.1.2".
    pub target: String,
}

impl SharedTarget {
    /// Suggested fix.
    pub const REMEDY: &str = "give each node its own BMC address or plug (ip, plug, systems_uri, pcmk_host_list, \
                              pcmk_host_map)";

    /// Describes the misconfigured devices and the consequence.
    pub fn consequence(&self) -> String {
        let [first, second] = &self.devices;
        let devices = if first == second { first.clone() } else { format!("{first} or {second}") };
        format!("{devices} would power off the wrong node and report success")
    }
}

impl fmt::Display for SharedTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [first, second] = &self.nodes;
        write!(f, "nodes {first} and {second} have the same {}", self.target)
    }
}

/// A device's identity on the network or in its API.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Endpoint<'a> {
    /// `None` for a BMC, whose identity does not depend on the protocol.
    agent: Option<&'a str>,
    address: Option<String>,
    /// Further parameters that may select the host.
    selectors: Vec<(&'a str, String)>,
}

/// A node's use of an endpoint.
struct Use<'a> {
    node: String,
    device: &'a Device,
    /// `None` for the only host of a BMC.
    plug: Option<String>,
}

impl Configuration {
    /// Returns the pairs of nodes with the same target. `nodes` lists the known nodes.
    pub fn shared_targets(&self, nodes: &[String]) -> Vec<SharedTarget> {
        let levels: Vec<_> = nodes.iter().map(|node| (node, self.levels_for(node))).collect();
        let mut uses: BTreeMap<Endpoint<'_>, Vec<Use<'_>>> = BTreeMap::new();
        for device in
            self.devices.values().filter(|d| !d.listens_for_dumps() && d.agent != WATCHDOG_AGENT)
        {
            let mut served = device.hosts();
            let check = device.host_check(None);
            for (node, levels) in levels.iter().filter(|_| check != HostCheck::StaticList) {
                let is_used = match levels {
                    Some(levels) => levels.iter().any(|level| level.devices.contains(&device.id)),
                    // The BMC of a single host cannot list nodes, and answers for any name.
                    None => check != HostCheck::DynamicList || is_bmc_agent(&device.agent),
                };
                served.extend(is_used.then(|| (*node).clone()));
            }
            // With two nodes, a ban from the device's own host is enough to select its target.
            served.retain(|node| {
                let mut others = nodes.iter().filter(|other| !other.eq_ignore_ascii_case(node));
                nodes.len() < 2 || others.any(|other| !device.banned.contains(other))
            });

            for node in served {
                let Some((endpoint, plugs)) = target(device, &node) else { continue };
                let used = plugs.into_iter().map(|plug| Use { node: node.clone(), device, plug });
                uses.entry(endpoint).or_default().extend(used);
            }
        }
        let mut found = Vec::new();
        let mut seen = BTreeSet::new();
        for (endpoint, uses) in &uses {
            for (at, second) in uses.iter().enumerate() {
                // One pair per node keeps the report short if many nodes share a target.
                let Some(first) = uses[..at].iter().find(|first| collide(first, second, nodes))
                else {
                    continue;
                };
                if seen.insert([first, second].map(|used| (&used.node, &used.device.id))) {
                    found.push(SharedTarget {
                        nodes: [first, second].map(|used| used.node.clone()),
                        devices: [first, second].map(|used| used.device.id.clone()),
                        target: describe(endpoint, first.plug.as_deref()),
                    });
                }
            }
        }
        found
    }
}

/// Whether two uses of an endpoint control the same host for different nodes.
fn collide(first: &Use<'_>, second: &Use<'_>, nodes: &[String]) -> bool {
    if first.plug.is_some() && second.plug.is_some() && first.plug != second.plug {
        return false;
    }
    let [a, b] = [first, second].map(|used| used.node.to_ascii_lowercase());
    let has =
        |names: &[String], name: &str| names.iter().any(|known| known.eq_ignore_ascii_case(name));
    if has(nodes, &a) && has(nodes, &b) {
        return a != b;
    }
    // Host lists often have several names for one node.
    let is_alias = a == b || a.starts_with(&format!("{b}.")) || b.starts_with(&format!("{a}."));
    let is_listed_together = has(&first.device.hosts(), &b) || has(&second.device.hosts(), &a);
    !is_alias && (nodes.is_empty() || !is_listed_together)
}

/// The endpoint and plugs that a device controls to fence a node; `None` if the configuration does not
/// determine them.
fn target<'a>(device: &'a Device, node: &str) -> Option<(Endpoint<'a>, Vec<Option<String>>)> {
    let param = |names: &[&str]| {
        names
            .iter()
            .filter_map(|name| device.param(name))
            .map(str::trim)
            .find(|value| !value.is_empty())
    };
    let is_scsi = matches!(device.agent.as_str(), "fence_scsi" | "fence_systole_scsi");
    let argument = device.param("pcmk_host_argument");
    let fixed = match argument {
        _ if is_scsi => param(&["key"]),
        None | Some("plug" | "port" | "none") => param(&["plug", "port"]),
        Some(name) => param(&[name]),
    };
    let is_mapped =
        argument != Some("none") && (!is_scsi || matches!(argument, Some("key" | "nodename")));
    let named = fixed.map(str::to_owned).or_else(|| device.mapped(node).filter(|_| is_mapped));
    let plug = named.clone().unwrap_or_else(|| node.to_owned());
    let plug_is_address =
        cib_model::is_true(device.param("port_as_ip")) || matches!(argument, Some("ip" | "ipaddr"));
    let address = if plug_is_address { Some(plug.as_str()) } else { param(&["ip", "ipaddr"]) };
    let system = param(&["systems_uri", "systems-uri"]);
    if [address, Some(plug.as_str()), system].contains(&Some(cib_model::STORED)) {
        return None;
    }
    let protocol = built_in_for_bmc(&device.agent);
    if !is_bmc_agent(&device.agent) {
        let selects = |name: &str| {
            let is_login = address.is_some() && LOGIN.contains(&name);
            !(is_login
                || NOT_SELECTING.contains(&name)
                || name.starts_with("pcmk_")
                || name.ends_with("_timeout"))
        };
        let selectors = device.params.iter().filter(|(name, _)| selects(name));
        let selectors = selectors.map(|(name, value)| (name.as_str(), value.clone())).collect();
        let endpoint =
            Endpoint { agent: Some(&device.agent), address: address.map(canonical), selectors };
        return Some((
            endpoint,
            plug.split(',').map(|plug| Some(plug.trim().to_owned())).collect(),
        ));
    }
    let (host, port) = match address?.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, Some(port)),
        _ => (address?, param(&["ipport"])),
    };
    // Virtual BMCs differ in the port only.
    let port = port.filter(|port| !["22", "443", "623"].contains(port));
    let bridged = param(&["target"]).filter(|_| protocol == Some(IPMI));
    let selectors = [("ipport", port), ("target", bridged)].into_iter();
    let selectors = selectors.filter_map(|(name, value)| Some((name, value?.to_owned()))).collect();
    let system = system
        .or(named.as_deref().filter(|_| !plug_is_address))
        .filter(|_| protocol == Some(REDFISH));
    let system = system.and_then(|uri| uri.trim_end_matches('/').rsplit('/').next());
    Some((
        Endpoint { agent: None, address: Some(canonical(host)), selectors },
        vec![system.map(str::to_owned)],
    ))
}

/// The IPv4 address of the BMC that a device uses for a node. `None` if the address alone does not select the
/// host: behind another port, a bridge or a Redfish system, there may be any host.
pub(crate) fn bmc_address(device: &Device, node: &str) -> Option<Ipv4Addr> {
    let (endpoint, plugs) = target(device, node)?;
    if endpoint.agent.is_some() || !endpoint.selectors.is_empty() || plugs != [None] {
        return None;
    }
    endpoint.address?.parse().ok()
}

/// Normalizes an address or host name.
fn canonical(address: &str) -> String {
    let address = address.trim_matches(['[', ']']).trim_end_matches('.');
    address
        .parse::<IpAddr>()
        .map_or_else(|_| address.to_ascii_lowercase(), |ip| ip.to_canonical().to_string())
}

/// Selectors are left out, as they may be secret.
fn describe(endpoint: &Endpoint<'_>, plug: Option<&str>) -> String {
    let (address, plug) = (endpoint.address.as_deref(), plug.unwrap_or_default());
    match endpoint.agent {
        None => format!("BMC {}", address.unwrap_or_default()),
        Some(agent) => format!("plug {plug} of {}", address.unwrap_or(agent)),
    }
}
