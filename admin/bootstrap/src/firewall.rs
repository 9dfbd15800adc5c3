//! Recognizes a firewall that probably blocks a port. Only a packet can show that it does.

use std::fmt;
use std::process::{Command, Stdio};

/// What a host has to accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Node,
    Witness,
}

impl Role {
    /// The port by which a rule for this role is recognized.
    fn port(self) -> u16 {
        match self {
            Role::Node => 5405,
            Role::Witness => 5403,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Firewall {
    Firewalld,
    Ufw,
    Nftables,
}

impl fmt::Display for Firewall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Firewall::Firewalld => "firewalld's default zone",
            Firewall::Ufw => "ufw",
            Firewall::Nftables => "nftables",
        })
    }
}

impl Firewall {
    /// The one on this host, if it has no rule for the role.
    pub fn blocking(role: Role) -> Option<Firewall> {
        if output_of("firewall-cmd", &["--state"]).is_some() {
            // The second service ships with firewalld and has the same ports.
            let own = if role == Role::Node { "systole" } else { "systole-witness" };
            let allows = |service| {
                output_of("firewall-cmd", &[&format!("--query-service={service}")]).is_some()
            };
            return (!allows(own) && !allows("high-availability")).then_some(Firewall::Firewalld);
        }
        if let Some(status) =
            output_of("ufw", &["status", "verbose"]).filter(|text| text.contains("Status: active"))
        {
            return ufw_blocks(&status, role.port()).then_some(Firewall::Ufw);
        }

        let rules = output_of("nft", &["list", "ruleset"])?;
        nftables_blocks(&rules, role.port()).then_some(Firewall::Nftables)
    }

    pub fn remedy(self, role: Role) -> &'static str {
        match (self, role) {
            (Firewall::Firewalld, Role::Node) => {
                "run 'firewall-cmd --permanent --add-service=systole' and 'firewall-cmd --reload'"
            }
            (Firewall::Firewalld, Role::Witness) => {
                "run 'firewall-cmd --permanent --add-service=systole-witness' and 'firewall-cmd --reload'"
            }
            (Firewall::Ufw, Role::Node) => "run 'ufw allow 5405:5412/udp' and 'ufw allow 5405/tcp'",
            (Firewall::Ufw, Role::Witness) => "run 'ufw allow 5403/tcp'",
            (Firewall::Nftables, Role::Node) => {
                "add 'udp dport 5405-5412 accept' and 'tcp dport 5405 accept' to the input chain in \
                 /etc/nftables.conf, and reload it"
            }
            (Firewall::Nftables, Role::Witness) => {
                "add 'tcp dport 5403 accept' to the input chain in /etc/nftables.conf, and reload it"
            }
        }
    }
}

/// A sentence about this host's firewall, after a space; empty if none seems to block.
pub fn advice(role: Role) -> String {
    let host = crate::host::Host::here().name;
    Firewall::blocking(role).map_or_else(String::new, |firewall| {
        format!(
            " On {host}, {firewall} seems to block port {}: {}.",
            role.port(),
            firewall.remedy(role)
        )
    })
}

/// `None` if the program is missing, fails or hangs.
fn output_of(program: &str, words: &[&str]) -> Option<String> {
    let mut command = Command::new("timeout");
    command.args(["10", program]).args(words).stdin(Stdio::null());
    // Python, and so ufw, obeys LANGUAGE even in the C locale.
    command.env("LC_ALL", "C").env("LANGUAGE", "C");
    let output = common_fs::bounded::output(&mut command).ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Whether a line has the port, or a range such as `5400-5412` or `5400:5412` with it.
fn names_port(line: &str, port: u16) -> bool {
    line.split(|c: char| !c.is_ascii_digit() && !"-:.".contains(c)).any(|word| {
        let (first, last) = word.split_once(['-', ':']).unwrap_or((word, word));
        matches!((first.parse::<u16>(), last.parse::<u16>()), (Ok(first), Ok(last)) if (first..=last).contains(&port))
    })
}

fn ufw_blocks(status: &str, port: u16) -> bool {
    let has_rule = |verdict: &str| {
        let mut rules = status.lines().filter(|line| line.contains(verdict));
        rules.any(|line| names_port(line, port) || line.starts_with("Anywhere"))
    };
    let is_open =
        status.contains("allow (incoming)") && !has_rule("DENY IN") && !has_rule("REJECT IN");
    !is_open && !has_rule("ALLOW IN")
}

fn nftables_blocks(rules: &str, port: u16) -> bool {
    let has_rule =
        |verdict: &str| rules.lines().any(|line| line.contains(verdict) && names_port(line, port));
    let drops_by_default =
        rules.lines().any(|line| line.contains("hook input") && line.contains("policy drop"));
    let trusts_hosts = rules
        .lines()
        .any(|line| line.contains("saddr") && line.contains("accept") && !line.contains("port"));
    has_rule(" drop")
        || has_rule(" reject")
        || (drops_by_default && !has_rule("accept") && !trusts_hosts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ufw_blocks_unless_a_rule_has_the_port_or_the_host() {
        let blocks = |rule: &str| {
            ufw_blocks(&format!("Default: deny (incoming), allow (outgoing)\n{rule}"), 5405)
        };
        assert!(blocks("22/tcp ALLOW IN Anywhere"));
        assert!(!blocks("5405:5412/udp ALLOW IN Anywhere"));
        assert!(!blocks("Anywhere ALLOW IN 10.0.0.0/24"));
        assert!(!ufw_blocks("Default: allow (incoming)", 5405));
    }

    #[test]
    fn nftables_blocks_by_its_policy_or_by_a_rule() {
        let blocks = |policy: &str, rule: &str| {
            nftables_blocks(
                &format!("type filter hook input priority filter; policy {policy};\n{rule}"),
                5405,
            )
        };
        assert!(blocks("drop", "tcp dport 22 accept"));
        assert!(blocks("accept", "udp dport 5405 drop"));
        assert!(!blocks("drop", "udp dport { 53, 5404-5412 } accept"));
        assert!(!blocks("accept", ""));
    }

    #[test]
    fn answers_are_not_translated() {
        assert_eq!(output_of("printenv", &["LC_ALL", "LANGUAGE"]).unwrap(), "C\nC\n");
    }
}
