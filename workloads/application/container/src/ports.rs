//! Published ports: lets the runtime bind them to a floating address.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::net::IpAddr;

use cib_model::container::RunOptions;

use super::config::Config;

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

/// The published ports that have a fixed number on the host.
pub(super) fn host_ports(config: &Config) -> Vec<u16> {
    let options = RunOptions::parse(&config.run_opts);
    let ports = config.ports.iter().chain(&options.ports);
    let numbers: BTreeSet<u16> =
        ports.filter_map(|port| port.rsplit(':').nth(1)?.parse().ok()).collect();

    // Podman joins consecutive ports into a range, whose rule names only its ends.
    let begins_range = |port: &u16| *port > 0 && !numbers.contains(&(port - 1));
    numbers.iter().copied().filter(begins_range).collect()
}
