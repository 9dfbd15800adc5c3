//! Published ports: lets the runtime bind them to a floating address, and restores their forwarding.

use std::fs::File;
use std::io::Write;
use std::net::IpAddr;
use std::process::Command as Process;

use cib_model::agent_log::WARNING;
use cib_model::container::RunOptions;

use super::config::Config;

/// A hung engine must not make the monitor time out.
const RELOAD_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

/// The commands that print the rules of Podman's firewall drivers.
const LISTINGS: [&[&str]; 3] = [
    &["iptables-save", "-t", "nat"],
    &["ip6tables-save", "-t", "nat"],
    &["nft", "list", "ruleset"],
];

/// While this exists, sockets can be bound to addresses that the host does not have.
pub(super) struct BindingPermit {
    setting: &'static str,
    _lock: File,
}

impl Drop for BindingPermit {
    fn drop(&mut self) {
        if let Err(error) = set(self.setting, "0") {
            eprintln!("cannot reset {}: {error}", self.setting);
        }
    }
}

/// The runtime binds a socket to reserve a published port, but a floating address follows only a healthy container.
/// `None` if the host permits that anyway, or cannot be made to; the runtime then reports the address.
pub(super) fn permit_binding(address: IpAddr) -> Option<BindingPermit> {
    let setting = match address {
        IpAddr::V4(_) => "/proc/sys/net/ipv4/ip_nonlocal_bind",
        IpAddr::V6(_) => "/proc/sys/net/ipv6/ip_nonlocal_bind",
    };

    // Another start must not take this permit for the host's own setting.
    let lock = common_fs::volatile::create("/run/lock/systole-container-ports").ok()?;
    lock.lock().ok()?;
    if std::fs::read_to_string(setting).ok()?.trim() != "0" {
        return None;
    }
    set(setting, "1").ok()?;
    Some(BindingPermit { setting, _lock: lock })
}

fn set(setting: &str, value: &str) -> std::io::Result<()> {
    File::options().write(true).open(setting)?.write_all(value.as_bytes())
}

/// A reload of the firewall removes the rules for Podman's ports. Docker needs no help: its proxy process keeps
/// serving them.
///
/// A failure is only logged: a container in an unusual network may need no such rules.
pub(super) fn restore_forwarding(config: &Config) {
    let Some(port) = first_host_port(config) else { return };
    let Ok(command) = config.command() else { return };
    if !command.has_quirk(|engine| engine.loses_ports_on_firewall_reload) {
        return;
    }
    if is_forwarded(port) != Some(false) {
        return;
    }

    let name = &config.name;
    match command.within(RELOAD_TIMEOUT).call_successfully(&["network", "reload", name]) {
        Ok(_) if is_forwarded(port) == Some(true) => {
            eprintln!(
                "{WARNING}the firewall had lost the rules for the published ports of {name}; they are restored"
            );
        }
        Ok(_) => eprintln!("no firewall rule forwards the published port {port} of {name}"),
        Err(failure) => eprintln!("{}", failure.reason.unwrap_or_default()),
    }
}

fn first_host_port(config: &Config) -> Option<u16> {
    let options = RunOptions::parse(&config.run_opts);
    if config.network.iter().chain(&options.networks).any(|network| network == "host") {
        return None;
    }

    let mut ports = config.ports.iter().chain(&options.ports);
    ports.find_map(|port| port.rsplit(':').nth(1)?.parse().ok())
}

/// `None` if no command could list the rules.
fn is_forwarded(port: u16) -> Option<bool> {
    let mut found = None;
    for words in LISTINGS {
        let Ok(output) = common_fs::bounded::output(Process::new(words[0]).args(&words[1..]))
        else {
            continue;
        };
        if output.status.success() && forwards(&String::from_utf8_lossy(&output.stdout), port) {
            return Some(true);
        }
        found = found.or(output.status.success().then_some(false));
    }
    found
}

fn forwards(rules: &str, port: u16) -> bool {
    let port = port.to_string();
    let mut translations = rules.lines().filter(|rule| rule.to_lowercase().contains("dnat"));
    translations.any(|rule| {
        let mut words =
            rule.split([' ', ':', '-', ',']).skip_while(|word| !word.starts_with("dport"));
        words.nth(1) == Some(&port)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_translation_of_the_port_counts() {
        assert!(forwards(
            "-A NETAVARK-DN-1D87 -p tcp -m tcp --dport 8080 -j DNAT --to-destination 10.89.0.2:80",
            8080
        ));
        assert!(forwards("\t\ttcp dport 8080 dnat ip to 10.89.0.2:80", 8080));
        assert!(!forwards(
            "-A CNI-DN-1 -p tcp -m tcp --dport 80 -j DNAT --to-destination 10.89.0.2:8080",
            8080
        ));
        assert!(!forwards("\t\ttcp dport 8080 accept", 8080));
    }
}
