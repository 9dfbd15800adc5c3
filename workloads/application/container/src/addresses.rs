//! Gives a service's new container the addresses of the one that it replaces.
//!
//! Clients such as nginx resolve a name only once. Docker hands out the lowest free address, so they go on working
//! there, but Podman takes the next one. The hardware address is kept too, because the clients cache it. The clients
//! are on the same host, so the records need not outlast a boot.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cib_model::container::{RunOptions, bundle_of};
use resource_agents_agents::container_spec::Network;
use serde::{Deserialize, Serialize};

use super::command::Command;
use super::config::Config;
use super::runtime::{Runtime, State};

const SUFFIX: &str = ".addresses";

/// A container's addresses in one network, as `podman inspect` names them.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Lease {
    #[serde(rename = "IPAddress")]
    ipv4: String,
    #[serde(rename = "GlobalIPv6Address")]
    ipv6: String,
    #[serde(rename = "MacAddress")]
    hardware: String,
}

/// By the name of the network.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Leases(BTreeMap<String, Lease>);

impl Leases {
    /// The addresses that the container had last, or else those of a replica that has left this host.
    pub(super) fn inherit(command: &Command, config: &Config) -> Leases {
        if !applies(command, config) {
            return Leases::default();
        }

        let own = file_of(config);
        if !own.exists()
            && let Some(vacant) = vacant_file(command, config, &own)
        {
            // Another replica may have been faster.
            let _ = common_fs::volatile::rename(&vacant, &own);
        }
        let json = std::fs::read_to_string(own).unwrap_or_default();
        serde_json::from_str(&json).unwrap_or_default()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The options of `run` and `network connect` that ask for the addresses in a network.
    pub(super) fn options(&self, network: &Network) -> Vec<String> {
        if !network.addresses.is_empty() {
            return Vec::new();
        }
        let Some(lease) = self.0.get(&network.name) else { return Vec::new() };

        let all = [("ip", &lease.ipv4), ("ip6", &lease.ipv6), ("mac-address", &lease.hardware)];
        let known = all.into_iter().filter(|(_, address)| !address.is_empty());
        known.map(|(option, address)| format!("--{option}={address}")).collect()
    }
}

/// Records the addresses of a container that has just started. A failure is only logged.
pub(super) fn remember(command: &Command, config: &Config) {
    if !applies(command, config) {
        return;
    }

    let json = command.inspect(&config.name, "{{json .NetworkSettings.Networks}}");
    let mut leases: Leases = serde_json::from_str(&json.unwrap_or_default()).unwrap_or_default();
    // A container that has exited already has none, and its successor needs the earlier ones.
    leases.0.retain(|_, lease| !lease.ipv4.is_empty() || !lease.ipv6.is_empty());
    if leases.is_empty() {
        return;
    }

    let file = file_of(config);
    let json = serde_json::to_string(&leases).expect("all keys are strings");
    let written = std::fs::create_dir_all(file.with_file_name(""))
        .and_then(|()| common_fs::volatile::write(&file, json));
    if let Err(error) = written {
        eprintln!("cannot write {}: {error}", file.display());
    }
}

fn applies(command: &Command, config: &Config) -> bool {
    let has_own = RunOptions::parse(&config.run_opts).mac_address.is_some();
    let would_change = command.has_quirk(|engine| engine.rotates_addresses);
    config.is_service && !config.networks.is_empty() && would_change && !has_own
}

fn file_of(config: &Config) -> PathBuf {
    config.started_mark.with_file_name(format!("container-{}{SUFFIX}", config.name))
}

/// The record of another replica of the same service that has no container here.
fn vacant_file(command: &Command, config: &Config, own: &Path) -> Option<PathBuf> {
    let bundle = bundle_of(&config.name)?;
    for entry in std::fs::read_dir(own.parent()?).ok()?.flatten() {
        let file = entry.file_name();
        let name =
            file.to_str().and_then(|file| file.strip_prefix("container-")?.strip_suffix(SUFFIX));
        if let Some(name) = name.filter(|name| bundle_of(name) == Some(bundle))
            && command.state(name) == Ok(State::Absent)
        {
            return Some(entry.path());
        }
    }
    None
}
