//! What a trial has found, and the commands that repair it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use common_text::{CommandLine, command};
use serde::{Deserialize, Serialize};

use super::{Port, Purpose};

/// The transient node attribute with a node's [`Findings`]. It exists only if there are any.
pub const ATTRIBUTE: &str = "#paths";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Findings {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub closed: Vec<Closed>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub narrow: Vec<Narrow>,
    /// Why this host cannot make a trial.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub untried: Option<String>,
}

impl Findings {
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("all keys are strings")
    }

    pub fn decode(value: &str) -> Option<Findings> {
        serde_json::from_str(value).ok()
    }

    /// No port is reached over a link that is down, and that is a problem of its own.
    pub fn allow_for_lost_link(&mut self) {
        self.closed.retain(|closed| closed.has_open_sibling);
    }
}

/// The answer to a tool that has asked for a trial.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tried {
    /// For the needs that the tool has named.
    pub asked: Findings,
    /// What the node's attribute is about to become, if the trial has changed it.
    pub news: Option<Findings>,
}

/// A port at which no probe has arrived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Closed {
    pub service: String,
    pub purpose: Purpose,
    pub port: Port,
    pub address: IpAddr,
    /// The nodes that have tried in vain.
    pub from: Vec<String>,
    /// Whether another port of the same need is open.
    pub has_open_sibling: bool,
    pub firewall: Firewall,
}

impl Closed {
    /// Whether this is a defect of its node, given the findings of `all` nodes that are up; `None` if it does no harm.
    ///
    /// The nodes only stand in for a service's clients. So a port for those is a defect only if it is open on another
    /// node. If it is closed on all, the firewalls may well have a rule for the clients alone.
    pub fn is_defect(&self, all: &BTreeMap<&str, Findings>) -> Option<bool> {
        let is_same = |other: &Closed| other.service == self.service && other.port == self.port;
        let has_it_closed = |node: &String| {
            all.get(node.as_str()).is_some_and(|own| own.closed.iter().any(is_same))
        };
        let is_closed_everywhere = self.from.iter().all(has_it_closed);

        match self.purpose {
            Purpose::Peers => Some(true),
            Purpose::Partner => is_closed_everywhere.then_some(true),
            Purpose::Clients if !is_closed_everywhere => Some(true),
            // Many servers have a port for their administration, which no firewall is meant to let in.
            Purpose::Clients => (!self.has_open_sibling).then_some(false),
            Purpose::Join => Some(false),
        }
    }
}

/// A path that loses packets of the size that both of its ends would use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Narrow {
    pub from: String,
    pub address: IpAddr,
    pub interface: String,
    /// The bytes of the packets that are lost.
    pub lost: u32,
    /// Whether packets of [`Size::Standard`](super::Size::Standard) arrive.
    pub is_standard_enough: bool,
    /// The services that it keeps from working. Clients seldom use more than the standard size.
    pub services: Vec<String>,
}

/// What filters a host's incoming packets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Firewall {
    /// Without a zone, its default one.
    Firewalld {
        zone: Option<String>,
    },
    Ufw,
    /// The family, table and name of each input chain. A packet has to pass all of them.
    Nftables {
        chains: Vec<[String; 3]>,
    },
    Iptables {
        is_ipv6: bool,
    },
    #[default]
    NotFound,
}

impl Firewall {
    /// The commands that open a port.
    pub fn commands(&self, port: Port) -> Vec<CommandLine> {
        let Port { number, .. } = port;
        let protocol = port.protocol();
        match self {
            // A reload would also drop the rules that other programs have added.
            Firewall::Firewalld { zone } => {
                let mut now = vec!["firewall-cmd".to_owned()];
                now.extend(zone.iter().map(|zone| format!("--zone={zone}")));
                now.push(format!("--add-port={number}/{protocol}"));
                let mut for_good = now.clone();
                for_good.insert(1, "--permanent".to_owned());
                vec![CommandLine::new(now), CommandLine::new(for_good)]
            }
            Firewall::Ufw => vec![command!("ufw allow {}/{}", number, protocol)],
            Firewall::Nftables { chains } => {
                let insert = |[family, table, chain]: &[String; 3]| {
                    let rule = [protocol, "dport", &number.to_string(), "accept"].map(String::from);
                    command!("nft insert rule {} {} {}", family, table, chain).with(rule)
                };
                chains.iter().map(insert).collect()
            }
            Firewall::Iptables { is_ipv6 } => {
                let program = if *is_ipv6 { "ip6tables" } else { "iptables" };
                vec![command!("{} -I INPUT -p {} --dport {} -j ACCEPT", program, protocol, number)]
            }
            Firewall::NotFound => Vec::new(),
        }
    }

    /// A clause that says how to open these ports on the host `node`.
    pub fn advice(&self, node: &str, ports: &[Port]) -> String {
        let commands = ports.iter().flat_map(|port| self.commands(*port));
        let commands = Vec::from_iter(commands.map(|line| line.to_string()));
        let listed = common_text::format::listed(&commands);
        match self {
            Firewall::NotFound => format!(
                "no firewall was found on {node}, so look at the routes to it, and at the filters of its \
                 network or hypervisor"
            ),
            Firewall::Nftables { .. } | Firewall::Iptables { .. } => {
                format!("on {node}, run {listed}, and add that to the rules that it loads at boot")
            }
            Firewall::Firewalld { .. } | Firewall::Ufw => {
                format!(
                    "on {node}, run {listed}; if that rule exists, remove the one that overrides it"
                )
            }
        }
    }
}
