//! The faults that are measured, and what makes each of them matter to the cluster.

use std::time::Duration;

use clap::ValueEnum;
use clap::builder::PossibleValue;
use tests_lab::{ClusterSoftware, NodeFault};

use super::site::{ADDRESS, Manager, Site};
use crate::patroni;

/// How long a brief fault lasts.
const MOMENT: Duration = Duration::from_secs(2);

const CASES: [Case; 24] = [
    Case::of("host-off", NodeFault::HostOff),
    Case::of("host-frozen", NodeFault::HostFrozen),
    Case::of("daemon-killed", NodeFault::DaemonKilled),
    Case::of("daemon-frozen", NodeFault::DaemonFrozen),
    Case::of("cable-pulled", NodeFault::CablePulled),
    Case::of("cable-pulled-briefly", NodeFault::CablePulled).briefly(),
    Case::of("cut-off-from-peers", NodeFault::CutOffFromPeers),
    Case::of("receives-nothing-from-peers", NodeFault::ReceivesNothingFromPeers),
    Case::of("sends-nothing-to-peers", NodeFault::SendsNothingToPeers),
    Case::of("heavy-packet-loss", NodeFault::PacketLoss(30)),
    Case::of("large-packets-lost", NodeFault::LargePacketsLost),
    Case::of("link-flapping", NodeFault::LinkFlapping),
    Case::of("state-disk-hung", NodeFault::StateDiskHung),
    Case::of("state-disk-full", NodeFault::StateDiskFull),
    Case::of("address-removed", NodeFault::AddressRemoved(ADDRESS)),
    Case::of("container-killed", NodeFault::ContainerKilled),
    Case::of("container-frozen", NodeFault::ContainerFrozen),
    Case::of("database-killed", NodeFault::DatabaseKilled),
    Case::of("database-frozen", NodeFault::DatabaseFrozen),
    Case::of("replication-blocked", NodeFault::ReplicationBlocked),
    Case::of("data-disk-hung", NodeFault::DataDiskHung),
    Case::of("data-disk-failing", NodeFault::DataDiskFailing),
    Case::of("standby-disk-hung", NodeFault::DataDiskHung).on_standby(),
    Case::of("standby-replay-stalled", NodeFault::ReplayStalled).on_standby(),
];

/// A row of the report: a fault of the node with the services, or of a standby.
#[derive(Clone, Copy)]
pub(super) struct Case {
    option: &'static str,
    fault: NodeFault,
    is_brief: bool,
    is_on_standby: bool,
}

impl ValueEnum for Case {
    fn value_variants<'a>() -> &'a [Case] {
        &CASES
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(PossibleValue::new(self.option))
    }
}

impl Case {
    const fn of(option: &'static str, fault: NodeFault) -> Case {
        Case { option, fault, is_brief: false, is_on_standby: false }
    }

    const fn briefly(self) -> Case {
        Case { is_brief: true, ..self }
    }

    const fn on_standby(self) -> Case {
        Case { is_on_standby: true, ..self }
    }

    pub(super) fn name(self) -> String {
        self.option.replace('-', " ")
    }

    pub(super) fn applies_to(self, manager: Manager) -> bool {
        match self.fault {
            NodeFault::AddressRemoved(_)
            | NodeFault::ContainerKilled
            | NodeFault::ContainerFrozen => manager != Manager::Patroni,
            NodeFault::DatabaseKilled
            | NodeFault::DatabaseFrozen
            | NodeFault::ReplicationBlocked
            | NodeFault::DataDiskHung
            | NodeFault::DataDiskFailing
            | NodeFault::ReplayStalled => manager != Manager::Pacemaker,
            _ => true,
        }
    }

    /// The directory that needs a file system of its own.
    pub(super) fn disk(self, manager: Manager) -> Option<&'static str> {
        self.fault.disk(software(manager))
    }

    pub(super) fn cause(self, site: &Site) -> anyhow::Result<()> {
        let node = if self.is_on_standby { site.standby() } else { &site.active };

        // The lab does not freeze the processes in a container together with their host.
        if self.fault == NodeFault::HostFrozen && site.manager != Manager::Patroni {
            NodeFault::ContainerFrozen.inject(site, node)?;
        }

        let injected = self.fault.inject_under(software(site.manager), site, node)?;
        if self.is_brief {
            std::thread::sleep(MOMENT);
            return injected.end();
        }

        match self.fault {
            NodeFault::LargePacketsLost => {
                change_configuration(site)?;
                write_large_wal_record(site)
            }
            NodeFault::StateDiskHung | NodeFault::StateDiskFull => change_configuration(site),
            _ => Ok(()),
        }
    }
}

fn software(manager: Manager) -> ClusterSoftware {
    match manager {
        Manager::Systole => ClusterSoftware::SYSTOLE,
        Manager::Pacemaker => ClusterSoftware {
            main_daemon: "pacemaker-controld",
            all_daemons: &["corosync", "pacemakerd", "/pacemaker-"],
            state_disk: "/var/lib/pacemaker",
        },
        Manager::Patroni => ClusterSoftware {
            main_daemon: "patroni.yml",
            all_daemons: &["patroni.yml"],
            state_disk: patroni::STATE,
        },
    }
}

/// Causes a large message and a write to every state disk. Patroni writes to etcd all the time.
fn change_configuration(site: &Site) -> anyhow::Result<()> {
    if site.manager != Manager::Patroni {
        let change = "crm_attribute -t rsc_defaults -n description -v $(head -c 6000 /dev/urandom | base64 -w0)";
        site.spawn(site.observer(), &["sh", "-c", change])?;
    }
    Ok(())
}

/// The clients' rows are small, so replication would otherwise send its first large packet at a random time, or never.
fn write_large_wal_record(site: &Site) -> anyhow::Result<()> {
    if site.manager == Manager::Pacemaker {
        return Ok(());
    }
    let query = "select pg_logical_emit_message(false, 'bench', repeat('x', 6000))";
    let script = format!("cd /; runuser -u postgres -- psql -h /run/postgresql -c \"{query}\"");
    site.sh(&site.active, &script).map(drop)
}
