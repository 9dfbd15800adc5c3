//! Restores the firewall rules of a container's networks and published ports.
//!
//! Podman adds them at the start, and a reload of the firewall removes some or all: firewalld forgets that it trusts the
//! network, and other firewalls flush whole tables. Docker needs no help: its daemon follows firewalld, and its proxy
//! process keeps serving the ports.
//!
//! A repair interrupts the container's network for a moment, so it is tried only a few times for each loss. A failure is
//! only logged: a container in an unusual network may need no such rules.

mod listing;
mod survey;

use std::path::PathBuf;
use std::time::Duration;

use cib_model::agent_log::WARNING;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::survey::{Attachment, Needs, Survey};
use super::command::Command;
use super::config::Config;
use super::{networks, ports};

/// A hung engine must not make the monitor time out.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(10);
/// A repair during a reload of the firewall can be lost again, so one attempt is not enough.
const REPAIRS_MAX: u32 = 3;

/// What the earlier monitors of a container have found.
#[derive(Serialize, Deserialize)]
struct Record {
    /// The container's first process, which tells it from its predecessors.
    pid: Option<i32>,
    needs: Needs,
    /// The rules when they were last complete, or beyond repair.
    accepted: Survey,
    /// The [`listing::generation`] of those rules.
    generation: Option<u32>,
    failed_repairs: u32,
}

impl Record {
    fn path(config: &Config) -> PathBuf {
        config.started_mark.with_extension("firewall")
    }

    fn read(config: &Config, pid: Option<i32>) -> Option<Record> {
        let json = std::fs::read_to_string(Record::path(config)).ok()?;
        serde_json::from_str::<Record>(&json).ok().filter(|record| record.pid == pid)
    }

    fn write(&self, config: &Config) -> std::io::Result<()> {
        common_fs::volatile::write(Record::path(config), serde_json::to_string(self)?)
    }
}

/// Call when the container is gone.
pub(super) fn forget(config: &Config) {
    let _ = std::fs::remove_file(Record::path(config));
}

/// Call in each recurring monitor of a running container.
pub(super) fn restore_rules(config: &Config, pid: Option<i32>) {
    let Ok(command) = config.command() else { return };
    if !command.has_quirk(|engine| engine.loses_rules_on_firewall_reload) {
        return;
    }
    let command = command.within(ENGINE_TIMEOUT);

    // It is read before the rules, so that no later change goes unnoticed.
    let generation = listing::generation();
    let mut record = match Record::read(config, pid) {
        Some(record) if record.needs.attachments.is_empty() => return,
        Some(record) if generation.is_some() && record.generation == generation => return,
        Some(record) => record,
        None => {
            let Some(needs) = needs(&command, config) else { return };
            Record { pid, needs, accepted: Survey::default(), generation: None, failed_repairs: 0 }
        }
    };

    let Some(mut found) = look(&record.needs) else { return };
    if found.is_worse_than(&record.accepted) {
        found = repair(&command, config, &record).unwrap_or(found);
    }

    if found.is_worse_than(&record.accepted) && record.failed_repairs + 1 < REPAIRS_MAX {
        record.failed_repairs += 1;
    } else {
        record = Record { accepted: found, generation, failed_repairs: 0, ..record };
    }
    if let Err(error) = record.write(config) {
        eprintln!("cannot write {}: {error}", Record::path(config).display());
    }
}

/// `None` if no command could list the rules.
fn look(needs: &Needs) -> Option<Survey> {
    let has_ipv6 = needs.attachments.iter().any(|attachment| attachment.address.contains(':'));
    Some(Survey::of(&listing::rules(has_ipv6)?, needs))
}

/// Has the engine add its rules again, and returns the result.
fn repair(command: &Command, config: &Config, record: &Record) -> Option<Survey> {
    let name = &config.name;
    if let Err(failure) = command.call_successfully(&["network", "reload", name]) {
        eprintln!(
            "{WARNING}the firewall has lost rules for the network of {name}, and they cannot be restored: {}",
            failure.reason.unwrap_or_default()
        );
        return None;
    }

    let found = look(&record.needs)?;
    if found.is_worse_than(&record.accepted) {
        eprintln!(
            "the firewall lacks rules for the network of {name}, also after 'network reload'"
        );
    } else {
        eprintln!(
            "{WARNING}the firewall had lost rules for the network of {name}; they are restored"
        );
    }
    Some(found)
}

/// Asks the engine for the container's addresses in networks that pass the host's firewall.
fn needs(command: &Command, config: &Config) -> Option<Needs> {
    let json = command.inspect(&config.name, "{{json .NetworkSettings.Networks}}").ok()?;
    let joined: Value = serde_json::from_str(&json).ok()?;

    let mut attachments = Vec::new();
    for (name, lease) in joined.as_object().into_iter().flatten() {
        let addresses =
            [("IPAddress", "IPPrefixLen"), ("GlobalIPv6Address", "GlobalIPv6PrefixLen")];
        let addresses: Vec<_> = addresses
            .into_iter()
            .filter_map(|(address, prefix_len)| {
                let address = lease[address].as_str()?.parse().ok()?;
                Some((address, u32::try_from(lease[prefix_len].as_u64()?).ok()?))
            })
            .collect();
        if addresses.is_empty() {
            continue;
        }

        let network = networks::inspect(command, name)?;
        if network["driver"] != "bridge" {
            continue;
        }
        for (address, prefix_len) in addresses {
            attachments.push(Attachment::new(address, prefix_len, network["internal"] == true));
        }
    }

    let is_reachable = attachments.iter().any(|attachment| !attachment.is_internal);
    let ports = if is_reachable { ports::host_ports(config) } else { Vec::new() };
    Some(Needs { attachments, ports })
}
