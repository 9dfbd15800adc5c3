//! The faults of one node. The chaos tests and the benchmarks choose from this list, so that a fault has the same
//! effect wherever it is checked or measured.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, bail, ensure};
use nix::sys::signal::Signal::{self, SIGCONT, SIGKILL, SIGSTOP};
use nix::unistd::Pid;

use crate::{CLIENT, DiskFault, Lab};

/// A part of the postmaster's command line.
const POSTMASTER: &str = "bin/postgres ";

/// Each filter has a table of its own, so that overlapping faults end separately.
static NEXT_TABLE: AtomicUsize = AtomicUsize::new(0);

/// What can happen to a node. Faults of a disk need it in [`LabBuilder::lossy`](crate::LabBuilder::lossy).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeFault {
    /// The host is switched off; its BMC keeps running.
    HostOff,
    /// The host and its BMC lose power.
    NoPower,
    /// All processes are suspended, but the kernel still answers.
    HostFrozen,
    /// The host has power and a link, but runs nothing and answers nothing.
    KernelHung,

    /// The host's service manager restarts the daemon.
    DaemonKilled,
    DaemonFrozen,

    CablePulled,
    /// The switch drops all of the node's packets, but the link stays up.
    DroppedPackets,
    /// The switch drops the packets between the node and the other nodes, also after a fence.
    NetworkSplit,
    /// The node itself drops the packets to and from the other nodes, until it is switched off.
    CutOffFromPeers,
    ReceivesNothingFromPeers,
    SendsNothingToPeers,
    ReceivesNothingFrom(Ipv4Addr),
    /// This percentage of the packets is lost, in both directions. This and the next three spare the client.
    PacketLoss(u8),
    LargePacketsLost,
    /// All packets are lost for two seconds out of three.
    LinkFlapping,
    ReplicationBlocked,

    StateDiskHung,
    StateDiskFull,
    DataDiskHung,
    DataDiskFailing,

    /// Someone deletes this address from the interface.
    AddressRemoved(Ipv4Addr),
    /// The container is one that runs `httpd`.
    ContainerKilled,
    ContainerFrozen,
    /// Only the postmaster is killed.
    DatabaseKilled,
    DatabaseFrozen,
    /// The process of Systole's agent that watches the postmaster.
    SupervisorKilled,
    /// A standby receives WAL, but does not replay it.
    ReplayStalled,
}

/// The cluster manager on a node. Programs are given by a part of their command lines.
#[derive(Clone, Copy)]
pub struct ClusterSoftware {
    /// The program that [`NodeFault::DaemonKilled`] kills.
    pub main_daemon: &'static str,
    /// The programs that together do the work of Systole's one daemon.
    pub all_daemons: &'static [&'static str],
    /// The directory with the cluster's state.
    pub state_disk: &'static str,
}

impl ClusterSoftware {
    pub const SYSTOLE: ClusterSoftware = ClusterSoftware {
        main_daemon: "systole daemon",
        all_daemons: &["systole daemon"],
        state_disk: "/var/lib/pacemaker",
    };
}

impl NodeFault {
    /// The directory with the data of PostgreSQL.
    const DATA_DISK: &str = "/var/lib/postgresql";

    /// Causes the fault on a node of Systole. It lasts until [`Injected::end`], also if that value is dropped.
    pub fn inject<'a>(self, lab: &'a Lab, node: &str) -> anyhow::Result<Injected<'a>> {
        self.inject_under(ClusterSoftware::SYSTOLE, lab, node)
    }

    /// Like `inject`, on a node of any cluster manager.
    pub fn inject_under<'a>(
        self,
        software: ClusterSoftware,
        lab: &'a Lab,
        node: &str,
    ) -> anyhow::Result<Injected<'a>> {
        let table = format!("fault{}", NEXT_TABLE.fetch_add(1, Ordering::Relaxed));
        let injected = Injected { fault: self, software, lab, node: node.to_owned(), table };
        injected.begin()?;
        Ok(injected)
    }

    /// The directory that needs a file system of its own.
    pub fn disk(self, software: ClusterSoftware) -> Option<&'static str> {
        match self {
            NodeFault::StateDiskHung | NodeFault::StateDiskFull => Some(software.state_disk),
            NodeFault::DataDiskHung | NodeFault::DataDiskFailing => Some(NodeFault::DATA_DISK),
            _ => None,
        }
    }
}

/// A fault that is in effect.
pub struct Injected<'a> {
    fault: NodeFault,
    software: ClusterSoftware,
    lab: &'a Lab,
    node: String,
    /// The nftables table, for a fault that filters packets.
    table: String,
}

impl Injected<'_> {
    fn begin(&self) -> anyhow::Result<()> {
        let lab = self.lab;
        let node = self.node.as_str();
        let state_disk = self.software.state_disk;

        match self.fault {
            NodeFault::HostOff => lab.power_off(node)?,
            NodeFault::NoPower => lab.pull_cord(node)?,
            NodeFault::HostFrozen => lab.freeze(node)?,
            NodeFault::KernelHung => {
                // The hosts share this machine's kernel, which would still answer.
                lab.partition(&[&[node]])?;
                lab.freeze(node)?;
            }

            NodeFault::DaemonKilled => self.signal(&[self.software.main_daemon], SIGKILL)?,
            NodeFault::DaemonFrozen => self.signal(self.software.all_daemons, SIGSTOP)?,

            NodeFault::CablePulled => lab.set_cable(node, false)?,
            NodeFault::DroppedPackets => lab.partition(&[&[node]])?,
            NodeFault::NetworkSplit => lab.split_off(node)?,
            NodeFault::CutOffFromPeers => {
                let peers = self.peers()?;
                self.run(&self.filter(&[drop_input(&peers, ""), drop_output(&peers, "")]))?;
            }
            NodeFault::ReceivesNothingFromPeers => {
                self.run(&self.filter(&[drop_input(&self.peers()?, "")]))?;
            }
            NodeFault::SendsNothingToPeers => {
                self.run(&self.filter(&[drop_output(&self.peers()?, "")]))?;
            }
            NodeFault::ReceivesNothingFrom(sender) => {
                self.run(&self.filter(&[drop_input(&sender.to_string(), "")]))?;
            }
            NodeFault::PacketLoss(percent) => {
                self.run(&self.filter_all(&format!("numgen random mod 100 < {percent}"))?)?;
            }
            NodeFault::LargePacketsLost => self.run(&self.filter_all("ip length > 1000")?)?,
            NodeFault::LinkFlapping => {
                let cut = self.filter_all("")?;
                let restore = self.delete_filter();
                let flap = format!("while :; do {cut}\nsleep 2; {restore}; sleep 1; done");
                lab.spawn(node, &["sh", "-c", &flap])?;
            }
            NodeFault::ReplicationBlocked => self.run(&self.filter_all("tcp dport 5432")?)?,

            NodeFault::StateDiskHung => lab.set_disk_fault(node, state_disk, DiskFault::Hung)?,
            NodeFault::StateDiskFull => {
                let fill = "fallocate -l 4G large; head -c 512M /dev/zero >small; sync small";
                self.run(&format!("cd {state_disk} && {{ {fill}; }}"))?;
            }
            NodeFault::DataDiskHung => {
                lab.set_disk_fault(node, NodeFault::DATA_DISK, DiskFault::Hung)?;
            }
            NodeFault::DataDiskFailing => {
                lab.set_disk_fault(node, NodeFault::DATA_DISK, DiskFault::Failing)?;
            }

            NodeFault::AddressRemoved(address) => {
                self.run(&format!("ip address del {address}/24 dev eth0"))?;
            }
            NodeFault::ContainerKilled => self.signal_container(SIGKILL)?,
            NodeFault::ContainerFrozen => self.signal_container(SIGSTOP)?,
            NodeFault::DatabaseKilled => self.signal(&[POSTMASTER], SIGKILL)?,
            NodeFault::DatabaseFrozen => self.signal(&[POSTMASTER, "postgres: "], SIGSTOP)?,
            NodeFault::SupervisorKilled => self.signal(&["postgresql supervise"], SIGKILL)?,
            NodeFault::ReplayStalled => self.signal(&[": startup"], SIGSTOP)?,
        }
        Ok(())
    }

    /// Undoes the fault. This may fail if the node has been fenced meanwhile.
    pub fn end(self) -> anyhow::Result<()> {
        let lab = self.lab;
        let node = self.node.as_str();

        match self.fault {
            NodeFault::HostOff => lab.power_on(node)?,
            NodeFault::HostFrozen => lab.thaw(node)?,
            NodeFault::DaemonFrozen => self.signal(self.software.all_daemons, SIGCONT)?,
            NodeFault::CablePulled => lab.set_cable(node, true)?,
            NodeFault::CutOffFromPeers
            | NodeFault::ReceivesNothingFromPeers
            | NodeFault::SendsNothingToPeers
            | NodeFault::ReceivesNothingFrom(_)
            | NodeFault::PacketLoss(_)
            | NodeFault::LargePacketsLost
            | NodeFault::ReplicationBlocked => self.run(&self.delete_filter())?,
            // The host or the cluster repairs these.
            NodeFault::DaemonKilled
            | NodeFault::AddressRemoved(_)
            | NodeFault::ContainerKilled
            | NodeFault::DatabaseKilled
            | NodeFault::SupervisorKilled => {}
            lasting => bail!("{lasting:?} cannot be ended"),
        }
        Ok(())
    }

    fn run(&self, script: &str) -> anyhow::Result<()> {
        self.lab.sh(&self.node, script).map(drop)
    }

    /// Signals each program in turn, but not a script that restarts it in place of its unit.
    fn signal(&self, programs: &[&str], signal: Signal) -> anyhow::Result<()> {
        for program in programs {
            let mut processes = self.lab.processes(&self.node)?;
            processes.retain(|(_, line)| line.contains(program) && !line.contains("sh -c"));
            ensure!(!processes.is_empty(), "'{program}' is not running on {}", self.node);

            for (pid, _) in processes {
                // A child may have ended since it was listed.
                let _ = nix::sys::signal::kill(Pid::from_raw(pid), signal);
            }
        }
        Ok(())
    }

    /// The lab does not list the processes in a container, but its host sees them.
    fn signal_container(&self, signal: Signal) -> anyhow::Result<()> {
        self.run(&format!("pkill --signal {signal} --exact httpd")).context("no container runs")
    }

    /// The addresses of the other nodes, as a set of nftables.
    fn peers(&self) -> anyhow::Result<String> {
        let mut addresses = Vec::new();
        for peer in self.lab.nodes().iter().filter(|peer| **peer != self.node) {
            addresses.push(self.lab.address(peer)?.to_string());
        }
        Ok(format!("{{ {} }}", addresses.join(", ")))
    }

    /// A script that drops the matching packets between the node and all hosts but the client.
    fn filter_all(&self, condition: &str) -> anyhow::Result<String> {
        let hosts = format!("!= {}", self.lab.address(CLIENT)?);
        Ok(self.filter(&[drop_input(&hosts, condition), drop_output(&hosts, condition)]))
    }

    /// A script that installs these chains.
    fn filter(&self, chains: &[String]) -> String {
        format!("nft 'table inet {} {{\n{}\n}}'", self.table, chains.join("\n"))
    }

    fn delete_filter(&self) -> String {
        format!("nft delete table inet {}", self.table)
    }
}

fn drop_input(senders: &str, condition: &str) -> String {
    let rule = format!("iif eth0 ip saddr {senders} {condition} drop");
    format!("chain input {{ type filter hook input priority 0; {rule}; }}")
}

fn drop_output(receivers: &str, condition: &str) -> String {
    let rule = format!("oif eth0 ip daddr {receivers} {condition} drop");
    format!("chain output {{ type filter hook output priority 0; {rule}; }}")
}
