//! Keeps a host from being abandoned while its fence device reads it as on.

use std::time::Duration;

use admin_base::devices::power;
use admin_ops::ErrorKind;
use admin_ops::state::facts;
use common_text::command;
use crm_fencer::{Configuration, HostPower, Reading};

use crate::session::Session;

/// What to do about a host that reads as on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::cluster) enum IfPowered {
    Refuse,
    /// The operator has stated that the device is wrong.
    Warn,
}

/// Asks the fence devices. Returns a sentence for each host that is not known to be off.
pub(super) fn check(
    session: &mut Session,
    nodes: &[String],
    if_powered: IfPowered,
) -> anyhow::Result<Vec<String>> {
    let state = facts::state(session)?;
    let local = &state.info.name;
    let config =
        Configuration::from(cib_model::fencing_on(state.cib.root(), state.now, Some(local)));
    let timeout = Duration::from_millis(state.model.options.duration_ms("fencing-timeout").into());

    if !config.devices.is_empty() {
        progress!(session.json, "Asking the fence devices for the power of {}.", nodes.join(", "));
    }
    let mut readings = power::read(&config, local, nodes, timeout);

    let mut powered = Vec::new();
    let mut doubts = Vec::new();
    for node in nodes {
        let of_node = readings.remove(node).unwrap_or_default();
        match config.power_of(node, &of_node) {
            HostPower::Off => {}
            HostPower::On { device } => {
                doubts.push(format!("The fence device {device} reads {node} as on."));
                powered.push((node.as_str(), device));
            }
            HostPower::Unknown => {
                let mut text = format!("No fence device confirms that {node} is off");
                for (device, reading) in &of_node {
                    if let Reading::Failed(reason) = reading {
                        text += &format!(" ({device}: {reason})");
                    }
                }
                doubts.push(text + ".");
            }
        }
    }

    if !powered.is_empty() && if_powered == IfPowered::Refuse {
        return Err(refusal(nodes, &powered));
    }
    Ok(doubts)
}

/// `powered` has each node that reads as on, with the device that says so.
fn refusal(nodes: &[String], powered: &[(&str, String)]) -> anyhow::Error {
    let mut findings = Vec::new();
    let mut fences = Vec::new();
    for (node, device) in powered {
        findings.push(format!("the fence device {device} reads {node} as on"));
        fences.push(command!("systole stonith fence {} --action off", node).to_string());
    }

    let forced = command!("systole node abandon").with([nodes, &["--force".to_owned()]].concat());
    ErrorKind::Refused.error(format!(
        "{}. A host that is on may be running services, so nothing was changed. If it is only cut off, restore the \
         network. To give it up, switch it off with {}, which ends whatever it runs, and repeat this command. If the \
         host is gone and the device is wrong, for example because another host has its outlet now, run {forced}",
        findings.join(", and "),
        fences.join(" and ")
    ))
}
