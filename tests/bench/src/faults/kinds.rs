//! The faults, and how each is caused.

use std::time::Duration;

use anyhow::ensure;
use clap::ValueEnum;
use nix::sys::signal::Signal::{self, SIGKILL, SIGSTOP};
use tests_lab::{CLIENT, DiskFault};

use super::site::{ADDRESS, Manager, Site};
use crate::patroni;

const DATA_DISK: &str = "/var/lib/postgresql";

/// A fault of the node with the services, unless its name says standby.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Fault {
    HostOff,
    HostFrozen,
    DaemonKilled,
    DaemonFrozen,
    CablePulled,
    CablePulledBriefly,
    CutOffFromPeers,
    ReceivesNothingFromPeers,
    SendsNothingToPeers,
    HeavyPacketLoss,
    LargePacketsLost,
    LinkFlapping,
    StateDiskHung,
    StateDiskFull,
    AddressRemoved,
    ContainerKilled,
    ContainerFrozen,
    DatabaseKilled,
    DatabaseFrozen,
    ReplicationBlocked,
    DataDiskHung,
    DataDiskFailing,
    StandbyDiskHung,
    StandbyReplayStalled,
}

impl Fault {
    pub(super) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().replace('-', " ")).unwrap_or_default()
    }

    pub(super) fn applies_to(self, manager: Manager) -> bool {
        match self {
            Fault::AddressRemoved | Fault::ContainerKilled | Fault::ContainerFrozen => {
                manager != Manager::Patroni
            }
            Fault::DatabaseKilled
            | Fault::DatabaseFrozen
            | Fault::ReplicationBlocked
            | Fault::DataDiskHung
            | Fault::DataDiskFailing
            | Fault::StandbyDiskHung
            | Fault::StandbyReplayStalled => manager != Manager::Pacemaker,
            _ => true,
        }
    }

    /// The directory that needs a file system of its own.
    pub(super) fn disk(self, manager: Manager) -> Option<&'static str> {
        match self {
            Fault::StateDiskHung | Fault::StateDiskFull => Some(state_disk(manager)),
            Fault::DataDiskHung | Fault::DataDiskFailing | Fault::StandbyDiskHung => {
                Some(DATA_DISK)
            }
            _ => None,
        }
    }

    pub(super) fn cause(self, site: &Site) -> anyhow::Result<()> {
        let node = site.active.as_str();
        let state_disk = state_disk(site.manager);
        let daemon = match site.manager {
            Manager::Systole => "systole daemon",
            Manager::Pacemaker => "pacemaker-controld",
            Manager::Patroni => "patroni.yml",
        };

        match self {
            Fault::HostOff => site.power_off(node)?,
            Fault::HostFrozen => {
                signal_container(site, SIGSTOP)?;
                site.freeze(node)?;
            }
            Fault::DaemonKilled => signal(site, node, daemon, SIGKILL)?,
            Fault::DaemonFrozen => freeze_daemons(site, daemon)?,
            Fault::CablePulled => site.set_cable(node, false)?,
            Fault::CablePulledBriefly => {
                site.set_cable(node, false)?;
                std::thread::sleep(Duration::from_secs(2));
                site.set_cable(node, true)?;
            }
            Fault::CutOffFromPeers => site.isolate(node),
            Fault::ReceivesNothingFromPeers => site.deafen(node),
            Fault::SendsNothingToPeers => site.mute(node),
            Fault::HeavyPacketLoss => {
                run(site, &drop_packets(site, "numgen random mod 100 < 30")?)?
            }
            Fault::LargePacketsLost => {
                run(site, &drop_packets(site, "ip length > 1000")?)?;
                change_configuration(site)?;
                write_large_wal_record(site)?;
            }
            Fault::LinkFlapping => {
                let cut = drop_packets(site, "")?;
                let flap =
                    format!("while :; do {cut}\nsleep 2; nft delete table inet lab; sleep 1; done");
                site.spawn(node, &["sh", "-c", &flap])?;
            }
            Fault::StateDiskHung => {
                site.set_disk_fault(node, state_disk, DiskFault::Hung)?;
                change_configuration(site)?;
            }
            Fault::StateDiskFull => {
                let fill = "fallocate -l 4G large; head -c 512M /dev/zero >small; sync small";
                run(site, &format!("cd {state_disk} && {{ {fill}; }}"))?;
                change_configuration(site)?;
            }
            Fault::AddressRemoved => run(site, &format!("ip address del {ADDRESS}/24 dev eth0"))?,
            Fault::ContainerKilled => signal_container(site, SIGKILL)?,
            Fault::ContainerFrozen => signal_container(site, SIGSTOP)?,
            Fault::DatabaseKilled => signal(site, node, "bin/postgres ", SIGKILL)?,
            Fault::DatabaseFrozen => {
                signal(site, node, "bin/postgres ", SIGSTOP)?;
                signal(site, node, "postgres: ", SIGSTOP)?;
            }
            Fault::ReplicationBlocked => run(site, &drop_packets(site, "tcp dport 5432")?)?,
            Fault::DataDiskHung => site.set_disk_fault(node, DATA_DISK, DiskFault::Hung)?,
            Fault::DataDiskFailing => site.set_disk_fault(node, DATA_DISK, DiskFault::Failing)?,
            Fault::StandbyDiskHung => {
                site.set_disk_fault(site.standby(), DATA_DISK, DiskFault::Hung)?
            }
            Fault::StandbyReplayStalled => signal(site, site.standby(), ": startup", SIGSTOP)?,
        }
        Ok(())
    }
}

fn state_disk(manager: Manager) -> &'static str {
    match manager {
        Manager::Systole | Manager::Pacemaker => "/var/lib/pacemaker",
        Manager::Patroni => patroni::STATE,
    }
}

fn run(site: &Site, script: &str) -> anyhow::Result<()> {
    site.sh(&site.active, script).map(drop)
}

/// Signals a program, but not the script that restarts it in place of its unit.
fn signal(site: &Site, node: &str, program: &str, signal: Signal) -> anyhow::Result<()> {
    let mut processes = site.processes(node)?;
    processes.retain(|(_, command)| command.contains(program) && !command.contains("sh -c"));
    ensure!(!processes.is_empty(), "'{program}' is not running on {node}");

    for (pid, _) in processes {
        // A child may have ended since it was listed.
        let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), signal);
    }
    Ok(())
}

/// Systole's one daemon does the work of Corosync and of all daemons of Pacemaker, so these are frozen together.
fn freeze_daemons(site: &Site, daemon: &str) -> anyhow::Result<()> {
    if site.manager != Manager::Pacemaker {
        return signal(site, &site.active, daemon, SIGSTOP);
    }
    signal(site, &site.active, "corosync", SIGSTOP)?;
    signal(site, &site.active, "pacemakerd", SIGSTOP)?;
    signal(site, &site.active, "/pacemaker-", SIGSTOP)
}

/// The lab does not list the processes in a container, but its host sees them.
fn signal_container(site: &Site, signal: Signal) -> anyhow::Result<()> {
    if site.manager == Manager::Patroni {
        return Ok(());
    }
    run(site, &format!("pkill --signal {signal} --exact httpd"))
}

/// A script that drops the matching packets between a node and its peers. Its clients still reach it.
fn drop_packets(site: &Site, condition: &str) -> anyhow::Result<String> {
    let client = site.address(CLIENT)?;
    Ok(format!(
        "nft 'table inet lab {{
            chain i {{ type filter hook input priority 0; iif eth0 ip saddr != {client} {condition} drop; }}
            chain o {{ type filter hook output priority 0; oif eth0 ip daddr != {client} {condition} drop; }}
        }}'"
    ))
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
    run(site, &format!("cd /; runuser -u postgres -- psql -h /run/postgresql -c \"{query}\""))
}
