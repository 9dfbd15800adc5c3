//! Compares the firewall's rules with what a container needs. Pure.
//!
//! The rules depend on Podman's version and drivers, so a survey does not interpret them. It notes which chains have a
//! rule for the container, and a later survey must find the same.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

use super::listing::Rule;

/// The chains from which the kernel reaches those of the engine.
const ENTRY_CHAINS: [&str; 5] = ["INPUT", "FORWARD", "OUTPUT", "PREROUTING", "POSTROUTING"];
/// How the names of the engine's chains begin.
const ENGINE_CHAINS: [&str; 2] = ["NETAVARK", "CNI-"];

#[derive(Serialize, Deserialize)]
pub(super) struct Needs {
    pub(super) attachments: Vec<Attachment>,
    /// The published ports on the host.
    pub(super) ports: Vec<u16>,
}

/// A container's address in a bridged network.
#[derive(Serialize, Deserialize)]
pub(super) struct Attachment {
    pub(super) address: String,
    subnet: String,
    /// Only some versions of Podman add rules for such a network.
    pub(super) is_internal: bool,
}

impl Attachment {
    pub(super) fn new(address: IpAddr, prefix_len: u32, is_internal: bool) -> Attachment {
        let network: IpAddr = match address {
            IpAddr::V4(ip) => {
                let host_bits = u32::MAX.checked_shr(prefix_len).unwrap_or(0);
                Ipv4Addr::from_bits(ip.to_bits() & !host_bits).into()
            }
            IpAddr::V6(ip) => {
                let host_bits = u128::MAX.checked_shr(prefix_len).unwrap_or(0);
                Ipv6Addr::from_bits(ip.to_bits() & !host_bits).into()
            }
        };
        let subnet = format!("{network}/{prefix_len}");
        Attachment { address: address.to_string(), subnet, is_internal }
    }

    /// Whether a rule is for this container or its whole network. Those of its neighbours name the subnet too, but
    /// leave with them: the rules for their ports, and CNI's chain for each container.
    fn is_served_by(&self, rule: &Rule) -> bool {
        if rule.text.contains("dport") {
            return false;
        }
        let is_shared = !rule.chain.starts_with("CNI-");
        rule.text.split([' ', ',']).any(|word| {
            (is_shared && word == self.subnet) || word.split('/').next() == Some(&self.address)
        })
    }
}

/// A rule that is missing, whatever was there before.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Gap {
    /// No rule lets this subnet reach other networks.
    Unrouted(String),
    /// firewalld runs, and would reject what this subnet asks of the host, such as names.
    Untrusted(String),
    Unforwarded(u16),
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Survey {
    /// The chains that have a rule for the container, each with its table and the subnet.
    chains: BTreeSet<String>,
    /// The subnets for which firewalld has a rule; `None` if it does not run.
    trusted: Option<BTreeSet<String>>,
    gaps: BTreeSet<Gap>,
}

impl Survey {
    pub(super) fn of(rules: &[Rule], needs: &Needs) -> Survey {
        let (of_firewalld, others): (Vec<&Rule>, Vec<&Rule>) =
            rules.iter().partition(|rule| is_of_firewalld(rule));
        let mut chains = BTreeSet::new();
        let mut trusted = BTreeSet::new();
        let mut gaps = BTreeSet::new();

        for attachment in &needs.attachments {
            let subnet = &attachment.subnet;
            let own: Vec<_> = others.iter().filter(|rule| attachment.is_served_by(rule)).collect();
            chains.extend(own.iter().map(|rule| format!("{} {} {subnet}", rule.table, rule.chain)));

            if of_firewalld.iter().any(|rule| attachment.is_served_by(rule)) {
                trusted.insert(subnet.clone());
            } else if !attachment.is_internal {
                if !of_firewalld.is_empty() {
                    gaps.insert(Gap::Untrusted(subnet.clone()));
                }
                if own.is_empty() {
                    gaps.insert(Gap::Unrouted(subnet.clone()));
                }
            }
        }

        for rule in others.iter().filter(|rule| leads_to_engine(rule)) {
            chains.insert(format!("{} {}", rule.table, rule.chain));
        }
        for port in &needs.ports {
            if !rules.iter().any(|rule| forwards(rule, *port)) {
                gaps.insert(Gap::Unforwarded(*port));
            }
        }

        let trusted = (!of_firewalld.is_empty()).then_some(trusted);
        Survey { chains, trusted, gaps }
    }

    pub(super) fn is_worse_than(&self, before: &Survey) -> bool {
        let has_lost_trust = match (&before.trusted, &self.trusted) {
            (Some(before), Some(now)) => !before.is_subset(now),
            _ => false,
        };
        has_lost_trust
            || !before.chains.is_subset(&self.chains)
            || !self.gaps.is_subset(&before.gaps)
    }
}

/// With its iptables backend, firewalld has no table of its own.
fn is_of_firewalld(rule: &Rule) -> bool {
    rule.table.ends_with(" firewalld") || rule.chain.contains("_ZONES")
}

fn leads_to_engine(rule: &Rule) -> bool {
    ENTRY_CHAINS.contains(&rule.chain.as_str())
        && ENGINE_CHAINS.iter().any(|name| rule.text.contains(name))
}

/// Whether the rule translates this port, or a range that begins with it.
fn forwards(rule: &Rule, port: u16) -> bool {
    let words = rule.text.split([' ', ':', '-', ',']);
    let matched = words.skip_while(|word| !word.starts_with("dport")).nth(1);
    rule.text.to_lowercase().contains("dnat") && matched == Some(&port.to_string())
}

#[cfg(test)]
mod tests {
    use super::super::listing::{of_iptables, of_nftables};
    use super::*;

    const NETAVARK: &str = "table inet netavark {
\tchain INPUT {
\t\tip saddr 10.89.0.0/24 meta l4proto { tcp, udp } th dport 53 accept
\t}
\tchain FORWARD {
\t\tip saddr 10.89.0.0/24 accept
\t}
\tchain nv_dnat {
\t\ttcp dport 8080 dnat ip to 10.89.0.2:80
\t}
}\n";
    const FIREWALLD: &str = "table inet firewalld { # progname firewalld
\tchain filter_INPUT_POLICIES {
\t\tip saddr 10.89.0.0/24 jump filter_IN_trusted
\t\treject with icmpx admin-prohibited
\t}
}\n";
    const IPTABLES: &str = "*filter
-A FORWARD -j NETAVARK_FORWARD
-A NETAVARK_FORWARD -s 10.89.0.0/24 -j ACCEPT
*nat
-A POSTROUTING -s 10.89.0.0/24 -j NETAVARK-1D87
-A NETAVARK-DN-1D87 -p tcp -m tcp --dport 8080 -j DNAT --to-destination 10.89.0.2:80\n";

    fn survey(rules: &[Rule], is_internal: bool, ports: &[u16]) -> Survey {
        let attachments = vec![Attachment::new([10, 89, 0, 2].into(), 24, is_internal)];
        Survey::of(rules, &Needs { attachments, ports: ports.to_vec() })
    }

    fn without(listing: &str, word: &str) -> String {
        listing.lines().filter(|line| !line.contains(word)).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn firewalld_must_trust_the_network_while_it_runs() {
        let look = |firewalld: &str, is_internal| {
            survey(&of_nftables(&format!("{NETAVARK}{firewalld}")), is_internal, &[])
        };
        let reloaded = without(FIREWALLD, "trusted");

        for is_internal in [false, true] {
            let before = look(FIREWALLD, is_internal);
            assert!(!before.is_worse_than(&Survey::default()));
            assert!(look(&reloaded, is_internal).is_worse_than(&before));
            assert!(!look("", is_internal).is_worse_than(&before), "it was stopped");
        }
        assert!(look(&reloaded, false).is_worse_than(&look("", false)), "it was started");
        assert!(!look(&reloaded, false).is_worse_than(&look(&reloaded, false)));
    }

    #[test]
    fn the_loss_of_any_chain_is_noticed() {
        let look = |listing: &str| survey(&of_iptables("iptables-save", listing), false, &[8080]);
        let before = look(IPTABLES);
        assert!(!before.is_worse_than(&Survey::default()));

        for lost in ["-A FORWARD", "ACCEPT", "POSTROUTING", "DNAT"] {
            assert!(look(&without(IPTABLES, lost)).is_worse_than(&before), "{lost}");
        }
        assert!(!look(&format!("{IPTABLES}-A INPUT -j DROP")).is_worse_than(&before));
    }

    #[test]
    fn the_rules_of_a_neighbour_may_leave() {
        let look = |listing: &str| survey(&of_iptables("iptables-save", listing), false, &[8080]);
        for neighbours in [
            "-A NETAVARK-DN-2 -s 10.89.0.0/24 -p tcp --dport 81 -j NETAVARK-HOSTPORT-SETMARK",
            "-A CNI-3f09 -d 10.89.0.0/24 -j ACCEPT",
        ] {
            assert!(!look(IPTABLES).is_worse_than(&look(&format!("{IPTABLES}{neighbours}"))));
        }
    }

    #[test]
    fn a_first_survey_needs_a_rule_for_the_subnet_and_each_port() {
        let is_lacking = |listing, is_internal, ports| {
            survey(&of_nftables(listing), is_internal, ports).is_worse_than(&Survey::default())
        };
        assert!(!is_lacking(NETAVARK, false, &[8080]));
        assert!(is_lacking(NETAVARK, false, &[8080, 80]));
        assert!(is_lacking(NETAVARK, false, &[53]), "only a translation counts");
        assert!(is_lacking("", false, &[]));
        assert!(!is_lacking("", true, &[]));
    }
}
