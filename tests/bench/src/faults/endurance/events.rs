//! The faults and the planned work of an endurance run. Each ends by itself.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tests_lab::{BMC_PASSWORD, Database, NodeFault, TIME_LIMIT};

use crate::faults::site::{ADDRESS, Site};

/// Shorter than the token timeout.
const MOMENT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Event {
    /// A fault of the victim, which the cluster has to repair.
    Fault(NodeFault),
    /// The victim is cut off until a node is fenced.
    Isolation,
    /// A fault of the victim that lasts for a [`MOMENT`].
    Brief(NodeFault),
    /// A fault of a service, on whichever node it runs.
    OfService(NodeFault),
    Standby,
    Switchover,
    ContainerRestart,
    DatabaseRestart,
    ConfigurationChanges,
    FaultWhileAway,
    Maintenance,
    Refresh,
    DeviceChanged,
    BackupRestored,
    NodeReplaced,
}

impl Event {
    pub(super) const ALL: [Event; 19] = [
        Event::Fault(NodeFault::HostOff),
        Event::Isolation,
        Event::Brief(NodeFault::CablePulled),
        Event::Brief(NodeFault::HostFrozen),
        Event::Fault(NodeFault::DaemonKilled),
        Event::Fault(NodeFault::DatabaseKilled),
        Event::OfService(NodeFault::ContainerKilled),
        Event::OfService(NodeFault::AddressRemoved(ADDRESS)),
        Event::Standby,
        Event::Switchover,
        Event::ContainerRestart,
        Event::DatabaseRestart,
        Event::ConfigurationChanges,
        Event::FaultWhileAway,
        Event::Maintenance,
        Event::Refresh,
        Event::DeviceChanged,
        Event::BackupRestored,
        Event::NodeReplaced,
    ];

    pub(super) const NODE_FAILURES: [Event; 2] =
        [Event::Fault(NodeFault::HostOff), Event::Isolation];

    pub(super) fn prepare(self, site: &Site, victim: &str) -> anyhow::Result<()> {
        if Event::NODE_FAILURES.contains(&self) { bring_services_to(site, victim) } else { Ok(()) }
    }

    pub(super) fn may_need_fence(self) -> bool {
        matches!(self, Event::Fault(NodeFault::HostOff) | Event::Isolation | Event::FaultWhileAway)
    }

    pub(super) fn cause(self, site: &Site, victim: &str) -> anyhow::Result<()> {
        match self {
            Event::Fault(fault) => _ = fault.inject(site, victim)?,
            Event::Isolation => {
                let began = Instant::now();
                // If a node of a pair still reached the witness, it might fence the observer.
                let is_pair = site.nodes().len() == 2;
                let fault =
                    if is_pair { NodeFault::CablePulled } else { NodeFault::CutOffFromPeers };
                fault.inject(site, victim)?;

                ensure!(
                    Database::holds_soon(|| !site.fenced(began).is_empty()),
                    "no node was fenced"
                );
                // The fence has ended the other fault.
                site.set_cable(victim, true)?;
            }
            Event::Brief(fault) => {
                let injected = fault.inject(site, victim)?;
                std::thread::sleep(MOMENT);
                injected.end()?;
            }
            Event::OfService(fault) => inject_into_service(site, fault)?,
            Event::Standby => {
                operate(site, &format!("systole node standby {victim} --wait=100"))?;
                operate(site, &format!("systole node unstandby {victim}"))?;
            }
            Event::Switchover => operate(site, "systole database switchover pg")?,
            Event::ContainerRestart => operate(site, "systole resource restart web")?,
            Event::DatabaseRestart => operate(site, "systole database restart pg")?,
            Event::FaultWhileAway => {
                operate(
                    site,
                    &format!("systole stonith fence {victim} --action off; crm_resource --wait"),
                )?;
                inject_into_service(site, NodeFault::ContainerKilled)?;
                Event::Refresh.cause(site, victim)?;
                site.power_on(victim)?;
            }
            // The health says how to end it.
            Event::Maintenance => {
                operate(site, "systole property set maintenance-mode=true; crm_resource --wait")?;
                site.kill_daemon(victim);
                super::operator::follow_remedies(site)?;
            }
            Event::Refresh => operate(site, "systole resource refresh; crm_resource --wait")?,
            Event::DeviceChanged => {
                let update = format!("systole stonith update fence-{victim}");
                operate(
                    site,
                    &format!(
                        "{update} password=wrong; crm_resource --wait; {update} password={BMC_PASSWORD}"
                    ),
                )?;
            }
            Event::BackupRestored => {
                operate(site, "systole resource create recent ocf:systole:dummy --wait=100")?;
                operate(
                    site,
                    &format!("systole cluster restore {} --yes", super::operator::BACKUP),
                )?;
            }
            Event::NodeReplaced => replace_node(site, victim)?,
            Event::ConfigurationChanges => {
                // Large values fill the history quickly.
                let value = "$(head -c 6000 /dev/urandom | base64 -w0)";
                let change = format!("crm_attribute -t rsc_defaults -n description -v {value}");
                operate(
                    site,
                    &format!(
                        "for i in $(seq 50); do {change}; done; crm_attribute -t rsc_defaults -n description -D"
                    ),
                )?;
            }
        }
        Ok(())
    }
}

/// Joins a node again, without its cluster state. Of three nodes, it is also removed first.
fn replace_node(site: &Site, node: &str) -> anyhow::Result<()> {
    if site.nodes().len() > 2 {
        operate(site, &format!("systole cluster node remove {node}"))?;
    } else {
        operate(site, &format!("systole node standby {node} --wait=100"))?;
        site.sh(node, "systole cluster stop")?;
        operate(site, &format!("systole node unstandby {node}"))?;
    }
    site.sh(node, "flock /run/systole/systole.lock rm -rf /etc/corosync/* /var/lib/pacemaker/* /run/systole/*")?;

    let invite = format!(
        "rm -f /run/token; setsid systole --json cluster node add {node} {} >/run/token 2>&1 &
         until grep -sm1 '\"token\"' /run/token; do sleep 0.2; done",
        site.address(node)?
    );
    let invitation: serde_json::Value = serde_json::from_str(&site.sh(site.observer(), &invite)?)?;
    site.sh(node, &format!("echo {} | systole cluster join", invitation["token"]))?;
    site.spawn(node, &["sh", "-c", "while systole daemon; [ $? = 137 ]; do :; done"])?;
    Ok(())
}

/// Otherwise the services would soon stay on the node that has no faults.
fn bring_services_to(site: &Site, node: &str) -> anyhow::Result<()> {
    for group in ["front", "site"] {
        let is_there =
            format!("crm_resource --locate --quiet --resource {group} | grep -qx {node}");
        let moves = format!(
            "systole resource move {group} {node} --wait=100; systole resource clear {group}"
        );
        operate(site, &format!("if ! {is_there}; then {moves}; fi"))?;
    }

    if site.json(site.observer(), "database status pg")?["primary"] != node {
        operate(site, &format!("systole database switchover pg --to {node}"))?;
    }
    ensure!(Database::holds_soon(|| is_database_redundant(site)), "the database has no successor");
    Ok(())
}

/// Whether the database could fail over, and none of its servers is still being repaired.
pub(super) fn is_database_redundant(site: &Site) -> bool {
    let Ok(status) = site.json(site.observer(), "database status pg") else { return false };
    let mut instances = status["instances"].as_array().into_iter().flatten();
    status["can_fail_over"] == true
        && instances.all(|one| one["role"] == "primary" || one["state"] == "streaming")
}

pub(super) fn operate(site: &Site, script: &str) -> anyhow::Result<()> {
    let output = site.exec(site.observer(), &["sh", "-ec", script], 3 * TIME_LIMIT)?;
    ensure!(output.success(), "{script}: {}{}", output.stdout, output.stderr);
    Ok(())
}

/// The fault can only be caused on the node with the service.
fn inject_into_service(site: &Site, fault: NodeFault) -> anyhow::Result<()> {
    let injected = site.nodes().iter().find_map(|node| fault.inject(site, node).ok());
    injected.map(drop).with_context(|| format!("{fault:?} fails on every node"))
}
