//! Finds out which firewall this host has, so that a remedy can name its command. Only a packet shows what it blocks.

use std::net::IpAddr;
use std::process::{Command, Stdio};

use crm_readiness::paths::Firewall;
use resource_agents_netlink::same_network;

/// More than one is rare, and each makes the remedy longer.
const CHAINS_MAX: usize = 3;

/// This host's firewall, with the zones that decide on a packet.
pub enum Identified {
    /// With the output of `firewall-cmd --get-active-zones`.
    Firewalld(String),
    Other(Firewall),
}

/// Runs other programs, for some seconds at worst.
pub fn identify(is_ipv6: bool) -> Identified {
    if let Some(zones) = output_of("firewall-cmd", &["--get-active-zones"]) {
        return Identified::Firewalld(zones);
    }

    let ufw = common_fs::bounded::read_to_string("/etc/ufw/ufw.conf", 1 << 16).unwrap_or_default();
    if ufw.lines().any(|line| line.trim() == "ENABLED=yes") {
        return Identified::Other(Firewall::Ufw);
    }

    let chains = input_chains(&output_of("nft", &["list", "chains"]).unwrap_or_default());
    if !chains.is_empty() {
        return Identified::Other(Firewall::Nftables { chains });
    }

    let program = if is_ipv6 { "ip6tables" } else { "iptables" };
    let rules = output_of(program, &["-S", "INPUT"]).unwrap_or_default();
    if rules.lines().any(|rule| rule != "-P INPUT ACCEPT") {
        return Identified::Other(Firewall::Iptables { is_ipv6 });
    }
    Identified::Other(Firewall::NotFound)
}

impl Identified {
    /// For the packets from `source` that arrive on an interface.
    pub fn for_packets(&self, source: IpAddr, interface: &str) -> Firewall {
        match self {
            Identified::Firewalld(zones) => {
                Firewall::Firewalld { zone: zone_of(zones, source, interface) }
            }
            Identified::Other(firewall) => firewall.clone(),
        }
    }
}

/// `None` if the program is missing, fails or hangs.
fn output_of(program: &str, words: &[&str]) -> Option<String> {
    let mut command = Command::new("timeout");
    command.args(["6", program]).args(words).stdin(Stdio::null());
    // Python obeys LANGUAGE even in the C locale.
    command.env("LC_ALL", "C").env("LANGUAGE", "C");
    let output = common_fs::bounded::output(&mut command).ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// firewalld goes by the source before the interface. Without either, its default zone decides.
fn zone_of(active_zones: &str, source: IpAddr, interface: &str) -> Option<String> {
    let has_source = |network: &str| {
        let (ip, prefix_len) = network.split_once('/').unwrap_or((network, ""));
        let whole = if source.is_ipv4() { 32 } else { 128 };
        ip.parse().is_ok_and(|ip| same_network(ip, source, prefix_len.parse().unwrap_or(whole)))
    };

    let mut zone = "";
    let mut of_interface = None;
    for line in active_zones.lines() {
        let mut words = line.split_whitespace();
        match words.next() {
            Some(name) if !line.starts_with(' ') => zone = name,
            Some("sources:") if words.clone().any(has_source) => return Some(zone.to_owned()),
            Some("interfaces:") if words.any(|name| name == interface) => {
                of_interface = Some(zone.to_owned());
            }
            _ => {}
        }
    }
    of_interface
}

/// Reads the output of `nft list chains`.
fn input_chains(listing: &str) -> Vec<[String; 3]> {
    let mut found = Vec::new();
    let (mut table, mut chain) = (["", ""], "");
    for line in listing.lines() {
        match Vec::from_iter(line.split_whitespace())[..] {
            ["table", family, name, ..] => table = [family, name],
            ["chain", name, ..] => chain = name,
            // A chain named `INPUT` belongs to iptables.
            ["type", "filter", "hook", "input", ..]
                if chain != "INPUT" && matches!(table[0], "inet" | "ip" | "ip6") =>
            {
                found.push([table[0], table[1], chain].map(str::to_owned));
            }
            _ => {}
        }
    }
    found.truncate(CHAINS_MAX);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_zone_of_the_source_goes_before_that_of_the_interface() {
        let zones = "dmz\n  interfaces: eth0 eth1\ninternal\n  sources: ipset:x 10.0.0.0/24\npublic (default)\n";
        let zone = |source: &str, interface| zone_of(zones, source.parse().unwrap(), interface);
        assert_eq!(zone("10.0.0.2", "eth0").unwrap(), "internal");
        assert_eq!(zone("10.0.1.2", "eth1").unwrap(), "dmz");
        assert_eq!(zone("fd00::2", "eth2"), None);
    }

    #[test]
    fn only_the_input_chains_of_nftables_itself_count() {
        let listing = "table ip filter {\n chain INPUT {\n type filter hook input priority filter; policy accept;\n }\n}\n\
            table inet site {\n chain out {\n type filter hook output priority 0;\n }\n\
            chain in {\n type filter hook input priority 0; policy drop;\n }\n}\n";
        assert_eq!(input_chains(listing), [["inet", "site", "in"]]);
    }

    #[test]
    fn answers_are_not_translated() {
        assert_eq!(output_of("printenv", &["LC_ALL", "LANGUAGE"]).unwrap(), "C\nC\n");
    }
}
