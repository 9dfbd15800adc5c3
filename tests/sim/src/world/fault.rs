//! The faults of random runs and text scenarios, with their text form.

use std::fmt;
use std::time::Duration;

use membership_base::NodeId;

use super::bmc::Quirk;
use super::releases::Release;
use crate::disk::Forgetting;

/// The beginning or end of a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// `power off NODE…`
    PowerOff(Vec<NodeId>),
    /// `power on NODE…`
    PowerOn(Vec<NodeId>),
    /// `kill daemon on NODE`: its resources keep running.
    KillDaemon(NodeId),
    /// `daemon on NODE hangs for TIME`, while Corosync keeps running there. Only on Corosync.
    Hang(NodeId, Duration),
    /// `kill corosync on NODE`: it is restarted with the daemon. Only on Corosync.
    KillCorosync(NodeId),
    /// `start daemon on NODE`
    StartDaemon(NodeId),
    /// `shut down NODE`: its daemon leaves cleanly.
    ShutDown(NodeId),
    /// `pause NODE for TIME`
    Pause(NodeId, Duration),
    /// `partition NODE… | NODE… | …`: the unlisted nodes form one more partition.
    Partition(Vec<Vec<NodeId>>),
    /// `heal`: ends all partitions and repairs all connections.
    Heal,
    /// `NODE hears nothing`: it can still send.
    Deaf(NodeId),
    /// `NODE loses datagrams above NUMBER bytes`, in both directions, until `heal`.
    BlackHole(NodeId, usize),
    /// `NODE hears again`
    Hears(NodeId),
    /// `NODE does not hear NODE`, on any link or `on link NUMBER`.
    Unheard {
        /// The receiver.
        by: NodeId,
        /// The sender.
        from: NodeId,
        /// The link; `None` for all.
        link: Option<u8>,
    },
    /// `link NUMBER fails`, for all nodes.
    LinkFails(u8),
    /// `link NUMBER works`
    LinkWorks(u8),
    /// `NODE fence device fails`
    DeadDevice(NodeId),
    /// `NODE fence device works`
    LiveDevice(NodeId),
    /// `NODE fence device is unreliable`: it may hang, or cut the power and report a failure.
    UnreliableDevice(NodeId),
    /// `NODE bmc QUIRK`. Only in runs with BMCs.
    Bmc(NodeId, Quirk),
    /// `pull the cord of NODE`: its BMC loses power too, until `power on`. Only in runs with BMCs.
    PullCord(NodeId),
    /// `NODE is not ready`: every start fails there, and its agent blames the host.
    NotReady(NodeId),
    /// `NODE is ready`
    Ready(NodeId),
    /// `NODE cannot fork for TIME`: no resource agent can be started there.
    NoForks(NodeId, Duration),
    /// `witness stops`
    WitnessStops,
    /// `witness starts`, without its previous state.
    WitnessStarts,
    /// `NODE does not reach the witness`
    WitnessCut(NodeId),
    /// `NODE reaches the witness again`
    WitnessReached(NodeId),
    /// `witness loses its connection to NODE`, and the node does not notice.
    ResetAtWitness(NodeId),
    /// `NODE loses its connection to the witness`, and the witness does not notice.
    ResetAtNode(NodeId),
    /// `disk of NODE is full`
    DiskFull(NodeId),
    /// `disk of NODE hangs`: it completes no write, and reports no error.
    DiskHangs(NodeId),
    /// `disk of NODE has room`, and works.
    DiskFree(NodeId),
    /// `disk of NODE is saved` in a snapshot.
    Snapshot(NodeId),
    /// `disk of NODE is wiped`, `is reverted`, `has a damaged CIB` or `has a damaged journal`. The host loses
    /// power first.
    Forget(NodeId, Forgetting),
    /// `disks take up to TIME` longer.
    SlowDisks(Duration),
    /// `ring of NODE is full`: it rejects the next message.
    RingFull(NodeId),
    /// `install next release on NODE`, or `second-next`, or `same`: for its next daemon.
    Install(NodeId, Release),
    /// `fence devices take TIME` longer, before and after they switch.
    SlowDevices(Duration),
    /// `WHAT NUMBER times in a thousand`; see [`Often`].
    Often(Often, u64),
    /// `datagrams take up to TIME` longer.
    Jitter(Duration),
    /// `hosts boot fast`, or `slowly`.
    FastBoots(bool),
    /// `clock of NODE shows TIME` since 1970.
    Clock(NodeId, Duration),
    /// `NODE writes a crash dump for TIME`: its kernel has crashed, and the host reboots afterwards.
    Dump(NodeId, Duration),
    /// `somebody says that NODE writes a crash dump`
    ForgedDump(NodeId),
    /// `remote host loses power`
    FarOff,
    /// `remote host boots`, or its daemon is started.
    FarOn,
    /// `remote host shuts down` its daemon.
    FarLeaves,
    /// `remote connection breaks`: both sides stay up.
    FarHangsUp,
    /// `remote host is out of reach`, for all members.
    FarCut,
    /// `remote host is in reach`
    FarReached,
}

/// Probabilistic faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Often {
    /// Datagrams are lost.
    Lost,
    /// Datagrams arrive twice.
    Repeated,
    /// An attacker replays datagrams, also to other nodes.
    Redirected,
    /// Agents fail.
    AgentsFail,
    /// Agents take up to 25 s.
    AgentsSlow,
    /// Agents hang or report wrong results.
    AgentsHang,
    /// Plans take up to 500 ms.
    PlansSlow,
    /// An attacker forges port-unreachable replies from the receiver.
    Denied,
}

const OFTEN: [(Often, &str); 8] = [
    (Often::Lost, "datagrams are lost"),
    (Often::Repeated, "datagrams are repeated"),
    (Often::Redirected, "datagrams are redirected"),
    (Often::AgentsFail, "agents fail"),
    (Often::AgentsSlow, "agents are slow"),
    (Often::AgentsHang, "agents hang"),
    (Often::PlansSlow, "plans are slow"),
    (Often::Denied, "ports are said to be closed"),
];

/// Kinds of faults, each with its own recovery time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Hosts lose power.
    Power,
    /// Daemons exit.
    Daemon,
    /// Hosts are paused.
    Pause,
    /// The network is partitioned, or nodes do not receive datagrams.
    Cut,
    /// Datagrams are lost, delayed, duplicated or redirected.
    Noise,
    /// Fence devices fail or are slow.
    Devices,
    /// Agents fail, hang or are slow.
    Agents,
    /// Disks are full, slow or hang.
    Disks,
    /// Plans are slow.
    Plans,
    /// Wall clocks are stepped.
    Clocks,
    /// Hosts are not ready for a while.
    Hosts,
}

impl Fault {
    /// The kind of fault that this event begins or ends.
    pub fn kind(&self) -> Kind {
        match self {
            Fault::PowerOff(_) | Fault::PowerOn(_) | Fault::FastBoots(_) => Kind::Power,
            Fault::KillDaemon(_) | Fault::StartDaemon(_) | Fault::ShutDown(_) => Kind::Daemon,
            Fault::KillCorosync(_) => Kind::Daemon,
            Fault::Pause(..) | Fault::Hang(..) => Kind::Pause,
            Fault::Partition(_) | Fault::Heal | Fault::Deaf(_) | Fault::Hears(_) => Kind::Cut,
            Fault::Unheard { .. } | Fault::LinkFails(_) | Fault::LinkWorks(_) => Kind::Cut,
            Fault::BlackHole(..) => Kind::Cut,
            Fault::WitnessStops | Fault::WitnessStarts => Kind::Cut,
            Fault::WitnessCut(_) | Fault::WitnessReached(_) => Kind::Cut,
            Fault::ResetAtWitness(_) | Fault::ResetAtNode(_) => Kind::Cut,
            Fault::RingFull(_) | Fault::Install(..) => Kind::Daemon,
            Fault::DeadDevice(_) | Fault::LiveDevice(_) | Fault::SlowDevices(_) => Kind::Devices,
            Fault::UnreliableDevice(_) | Fault::Bmc(..) | Fault::PullCord(_) => Kind::Devices,
            Fault::DiskFull(_) | Fault::DiskHangs(_) => Kind::Disks,
            Fault::DiskFree(_) | Fault::SlowDisks(_) => Kind::Disks,
            Fault::Often(Often::AgentsFail | Often::AgentsSlow | Often::AgentsHang, _) => {
                Kind::Agents
            }
            Fault::Often(Often::PlansSlow, _) => Kind::Plans,
            Fault::Often(..) | Fault::Jitter(_) => Kind::Noise,
            Fault::NotReady(_) | Fault::Ready(_) | Fault::NoForks(..) => Kind::Hosts,
            Fault::Clock(..) => Kind::Clocks,
            Fault::Dump(..) | Fault::Snapshot(_) | Fault::Forget(..) => Kind::Power,
            Fault::ForgedDump(_) => Kind::Devices,
            Fault::FarOff | Fault::FarOn | Fault::FarLeaves => Kind::Power,
            Fault::FarHangsUp | Fault::FarCut | Fault::FarReached => Kind::Cut,
        }
    }

    /// Whether this event begins a fault.
    pub fn is_harm(&self) -> bool {
        let over = matches!(
            self,
            Fault::PowerOn(_)
                | Fault::StartDaemon(_)
                | Fault::Heal
                | Fault::Ready(_)
                | Fault::Hears(_)
                | Fault::LinkWorks(_)
                | Fault::WitnessStarts
                | Fault::WitnessReached(_)
                | Fault::LiveDevice(_)
                | Fault::DiskFree(_)
                | Fault::Install(_, Release::Previous | Release::Same)
                | Fault::FastBoots(_)
                | Fault::Often(_, 0)
                | Fault::Snapshot(_)
                | Fault::FarOn
                | Fault::FarReached
        );
        !over
    }

    /// Parses a fault; `None` if the text is not one.
    pub fn parse(text: &str) -> Option<Fault> {
        let words: Vec<&str> = text.split_whitespace().collect();
        Some(match words[..] {
            ["power", "off", ref names @ ..] => Fault::PowerOff(nodes(names)?),
            ["power", "on", ref names @ ..] => Fault::PowerOn(nodes(names)?),
            ["kill", "daemon", "on", name] => Fault::KillDaemon(node(name)?),
            ["daemon", "on", name, "hangs", "for", time] => {
                Fault::Hang(node(name)?, duration(time)?)
            }
            ["kill", "corosync", "on", name] => Fault::KillCorosync(node(name)?),
            ["start", "daemon", "on", name] => Fault::StartDaemon(node(name)?),
            ["shut", "down", name] => Fault::ShutDown(node(name)?),
            ["pause", name, "for", time] => Fault::Pause(node(name)?, duration(time)?),
            ["partition", ref names @ ..] => Fault::Partition(
                names.split(|word| *word == "|").map(nodes).collect::<Option<_>>()?,
            ),
            ["heal"] => Fault::Heal,
            ["remote", "host", "loses", "power"] => Fault::FarOff,
            ["remote", "host", "boots"] => Fault::FarOn,
            ["remote", "host", "shuts", "down"] => Fault::FarLeaves,
            ["remote", "connection", "breaks"] => Fault::FarHangsUp,
            ["remote", "host", "is", "out", "of", "reach"] => Fault::FarCut,
            ["remote", "host", "is", "in", "reach"] => Fault::FarReached,
            [name, "hears", "nothing"] => Fault::Deaf(node(name)?),
            [name, "loses", "datagrams", "above", size, "bytes"] => {
                Fault::BlackHole(node(name)?, size.parse().ok()?)
            }
            [name, "hears", "again"] => Fault::Hears(node(name)?),
            [name, "is", "not", "ready"] => Fault::NotReady(node(name)?),
            [name, "is", "ready"] => Fault::Ready(node(name)?),
            [name, "cannot", "fork", "for", time] => Fault::NoForks(node(name)?, duration(time)?),
            ["witness", "stops"] => Fault::WitnessStops,
            ["witness", "starts"] => Fault::WitnessStarts,
            [name, "does", "not", "reach", "the", "witness"] => Fault::WitnessCut(node(name)?),
            [name, "reaches", "the", "witness", "again"] => Fault::WitnessReached(node(name)?),
            ["witness", "loses", "its", "connection", "to", name] => {
                Fault::ResetAtWitness(node(name)?)
            }
            [name, "loses", "its", "connection", "to", "the", "witness"] => {
                Fault::ResetAtNode(node(name)?)
            }
            [by, "does", "not", "hear", from, ref link @ ..] => {
                let link = match link {
                    [] => None,
                    ["on", "link", number] => Some(number.parse().ok()?),
                    _ => return None,
                };
                Fault::Unheard { by: node(by)?, from: node(from)?, link }
            }
            ["link", number, "fails"] => Fault::LinkFails(number.parse().ok()?),
            ["link", number, "works"] => Fault::LinkWorks(number.parse().ok()?),
            [name, "fence", "device", "fails"] => Fault::DeadDevice(node(name)?),
            [name, "fence", "device", "works"] => Fault::LiveDevice(node(name)?),
            [name, "fence", "device", "is", "unreliable"] => Fault::UnreliableDevice(node(name)?),
            [name, "bmc", ref quirk @ ..] => Fault::Bmc(node(name)?, Quirk::parse(quirk)?),
            ["pull", "the", "cord", "of", name] => Fault::PullCord(node(name)?),
            ["disk", "of", name, "is", "full"] => Fault::DiskFull(node(name)?),
            ["disk", "of", name, "hangs"] => Fault::DiskHangs(node(name)?),
            ["disk", "of", name, "has", "room"] => Fault::DiskFree(node(name)?),
            ["disk", "of", name, "is", "saved"] => Fault::Snapshot(node(name)?),
            ["disk", "of", name, ref what @ ..] => {
                let how = Forgetting::ALL.into_iter().find(|how| how.text() == what.join(" "))?;
                Fault::Forget(node(name)?, how)
            }
            ["disks", "take", "up", "to", time] => Fault::SlowDisks(duration(time)?),
            ["ring", "of", name, "is", "full"] => Fault::RingFull(node(name)?),
            ["install", release, "release", "on", name] => {
                Fault::Install(node(name)?, Release::named(release)?)
            }
            ["fence", "devices", "take", time] => Fault::SlowDevices(duration(time)?),
            ["datagrams", "take", "up", "to", time] => Fault::Jitter(duration(time)?),
            ["hosts", "boot", "fast"] => Fault::FastBoots(true),
            ["hosts", "boot", "slowly"] => Fault::FastBoots(false),
            ["clock", "of", name, "shows", time] => Fault::Clock(node(name)?, duration(time)?),
            [name, "writes", "a", "crash", "dump", "for", time] => {
                Fault::Dump(node(name)?, duration(time)?)
            }
            ["somebody", "says", "that", name, "writes", "a", "crash", "dump"] => {
                Fault::ForgedDump(node(name)?)
            }
            [ref what @ .., number, "times", "in", "a", "thousand"] => {
                let what = what.join(" ");
                let (often, _) = OFTEN.iter().find(|(_, name)| *name == what)?;
                Fault::Often(*often, number.parse().ok()?)
            }
            _ => return None,
        })
    }
}

fn node(name: &str) -> Option<NodeId> {
    Some(NodeId(name.strip_prefix("node")?.parse().ok()?))
}

fn nodes(names: &[&str]) -> Option<Vec<NodeId>> {
    names.iter().map(|name| node(name)).collect()
}

/// Parses a number of seconds, with an optional fraction.
pub(crate) fn duration(text: &str) -> Option<Duration> {
    let seconds: f64 = text.strip_suffix('s')?.parse().ok()?;
    let possible = (0.0..1e12).contains(&seconds);
    possible.then(|| Duration::from_millis((seconds * 1000.0).round() as u64))
}

/// Formats seconds for [`duration`].
pub(crate) struct Seconds(pub(crate) Duration);

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}s", self.0.as_millis() as f64 / 1000.0)
    }
}

fn named(ids: &[NodeId]) -> String {
    ids.iter().map(|id| format!("node{id}")).collect::<Vec<_>>().join(" ")
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::PowerOff(ids) => write!(f, "power off {}", named(ids)),
            Fault::PowerOn(ids) => write!(f, "power on {}", named(ids)),
            Fault::KillDaemon(id) => write!(f, "kill daemon on node{id}"),
            Fault::Hang(id, time) => write!(f, "daemon on node{id} hangs for {}", Seconds(*time)),
            Fault::KillCorosync(id) => write!(f, "kill corosync on node{id}"),
            Fault::StartDaemon(id) => write!(f, "start daemon on node{id}"),
            Fault::ShutDown(id) => write!(f, "shut down node{id}"),
            Fault::Pause(id, time) => write!(f, "pause node{id} for {}", Seconds(*time)),
            Fault::Partition(parts) => {
                let parts: Vec<String> = parts.iter().map(|part| named(part)).collect();
                write!(f, "partition {}", parts.join(" | "))
            }
            Fault::Heal => write!(f, "heal"),
            Fault::Deaf(id) => write!(f, "node{id} hears nothing"),
            Fault::BlackHole(id, size) => write!(f, "node{id} loses datagrams above {size} bytes"),
            Fault::Hears(id) => write!(f, "node{id} hears again"),
            Fault::Unheard { by, from, link: None } => {
                write!(f, "node{by} does not hear node{from}")
            }
            Fault::Unheard { by, from, link: Some(link) } => {
                write!(f, "node{by} does not hear node{from} on link {link}")
            }
            Fault::LinkFails(link) => write!(f, "link {link} fails"),
            Fault::LinkWorks(link) => write!(f, "link {link} works"),
            Fault::NotReady(id) => write!(f, "node{id} is not ready"),
            Fault::Ready(id) => write!(f, "node{id} is ready"),
            Fault::NoForks(id, time) => write!(f, "node{id} cannot fork for {}", Seconds(*time)),
            Fault::WitnessStops => write!(f, "witness stops"),
            Fault::WitnessStarts => write!(f, "witness starts"),
            Fault::WitnessCut(id) => write!(f, "node{id} does not reach the witness"),
            Fault::WitnessReached(id) => write!(f, "node{id} reaches the witness again"),
            Fault::ResetAtWitness(id) => write!(f, "witness loses its connection to node{id}"),
            Fault::ResetAtNode(id) => write!(f, "node{id} loses its connection to the witness"),
            Fault::DeadDevice(id) => write!(f, "node{id} fence device fails"),
            Fault::LiveDevice(id) => write!(f, "node{id} fence device works"),
            Fault::UnreliableDevice(id) => write!(f, "node{id} fence device is unreliable"),
            Fault::Bmc(id, quirk) => write!(f, "node{id} bmc {quirk}"),
            Fault::PullCord(id) => write!(f, "pull the cord of node{id}"),
            Fault::DiskFull(id) => write!(f, "disk of node{id} is full"),
            Fault::DiskHangs(id) => write!(f, "disk of node{id} hangs"),
            Fault::DiskFree(id) => write!(f, "disk of node{id} has room"),
            Fault::Snapshot(id) => write!(f, "disk of node{id} is saved"),
            Fault::Forget(id, how) => write!(f, "disk of node{id} {}", how.text()),
            Fault::SlowDisks(time) => write!(f, "disks take up to {}", Seconds(*time)),
            Fault::RingFull(id) => write!(f, "ring of node{id} is full"),
            Fault::Install(id, release) => {
                write!(f, "install {} release on node{id}", release.name())
            }
            Fault::SlowDevices(time) => write!(f, "fence devices take {}", Seconds(*time)),
            Fault::Often(what, per_mille) => {
                let name = OFTEN.iter().find(|(often, _)| often == what).map_or("", |(_, n)| n);
                write!(f, "{name} {per_mille} times in a thousand")
            }
            Fault::Jitter(time) => write!(f, "datagrams take up to {}", Seconds(*time)),
            Fault::FastBoots(fast) => {
                write!(f, "hosts boot {}", if *fast { "fast" } else { "slowly" })
            }
            Fault::Clock(id, time) => write!(f, "clock of node{id} shows {}", Seconds(*time)),
            Fault::Dump(id, time) => {
                write!(f, "node{id} writes a crash dump for {}", Seconds(*time))
            }
            Fault::ForgedDump(id) => write!(f, "somebody says that node{id} writes a crash dump"),
            Fault::FarOff => write!(f, "remote host loses power"),
            Fault::FarOn => write!(f, "remote host boots"),
            Fault::FarLeaves => write!(f, "remote host shuts down"),
            Fault::FarHangsUp => write!(f, "remote connection breaks"),
            Fault::FarCut => write!(f, "remote host is out of reach"),
            Fault::FarReached => write!(f, "remote host is in reach"),
        }
    }
}
