//! Fault scripts: generation from a seed, formatting and parsing.
//!
//! A script is a text file: first the cluster (`hosts 3 boot 1000`, followed by `unfencing` if its nodes
//! require it), then one fault per line, with its start and duration in milliseconds: `at 1200 for 800
//! stop-daemon node2`. Lines that begin with `#` are comments.

use std::fmt::{self, Display};
use std::str::FromStr;

use tests_lab::NodeFault;

use crate::random::Random;

/// Names of the resources whose activity is recorded, without the clone.
pub(crate) const RESOURCES: [&str; 6] = ["alpha", "beta", "gamma", "first", "second", FRONT];
/// The resource that is colocated with the promoted instance of [`ROLES`], and ordered after its promotion.
pub(crate) const FRONT: &str = "front";
/// The resource that supports live migration.
pub(crate) const MIGRATES: &str = "gamma";
/// A clone with one promoted instance, and the name under which its promotion is recorded.
pub(crate) const ROLES: &str = "roles";
pub(crate) const PROMOTED: &str = "roles.promoted";
/// The resource that an operator creates and deletes.
pub(crate) const EXTRA: &str = "extra";

/// The actions of all agents, of the agent of [`ROLES`], and of the agent of [`MIGRATES`].
const ACTIONS: [&str; 3] = ["start", "stop", "monitor"];
const ROLE_ACTIONS: [&str; 6] = ["start", "stop", "monitor", "promote", "demote", "notify"];
/// The actions during which a daemon may be killed.
const INTERRUPTED_ACTIONS: [&str; 4] = ["start", "stop", "promote", "demote"];
const MIGRATION_ACTIONS: [&str; 5] = ["start", "stop", "monitor", "migrate_to", "migrate_from"];
/// The time span in which faults begin.
const BEGIN_MS_MAX: u64 = 14_000;
const LAST_MS_MAX: u64 = 6_000;
/// The duration of half of the faults: short enough that a lost host is back before the cluster
/// acts.
const SHORT_MS: u64 = 1_500;

/// The pauses of [`Script::pauses`], and the time between them.
const PAUSES_MS: [u64; 7] = [300, 500, 800, 1_200, 1_700, 2_300, 3_000];
const PAUSE_APART_MS: u64 = 5_000;

/// How long a flapping cable is unplugged and plugged in.
pub(crate) const FLAP_MS: [u64; 4] = [150, 400, 250, 600];
/// The time from one outage to the next.
pub(crate) const OUTAGE_MS: u64 = (FLAP_MS[0] + FLAP_MS[1] + FLAP_MS[2] + FLAP_MS[3]) / 2;

/// The words in a script for those of the lab's faults that have no parameter.
const NODE_FAULTS: [(&str, NodeFault); 5] = [
    ("kill-daemon", NodeFault::DaemonKilled),
    ("stop-daemon", NodeFault::DaemonFrozen),
    ("freeze", NodeFault::HostFrozen),
    ("deaf", NodeFault::ReceivesNothingFromPeers),
    ("mute", NodeFault::SendsNothingToPeers),
];

/// The actions of a resource's agent.
fn actions(resource: &str) -> &'static [&'static str] {
    match resource {
        ROLES => &ROLE_ACTIONS,
        MIGRATES => &MIGRATION_ACTIONS,
        _ => &ACTIONS,
    }
}

/// A 1-based host number.
pub(crate) type Host = usize;

/// The host's name in the lab.
pub(crate) fn host_name(host: Host) -> String {
    format!("node{host}")
}

/// The failure mode of a fence device or an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trouble {
    /// Reports a failure.
    Fails,
    /// Does not respond while the fault lasts.
    Hangs,
    /// Takes a second per request.
    Slow,
}

/// An operator's command. It is undone at the end of the fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Changes a parameter of a resource.
    Update(String),
    /// Puts a node in standby.
    Standby(Host),
    /// Moves a resource to a node.
    Move(String, Host),
    /// Stops a resource.
    Disable(String),
    /// Puts the cluster in maintenance mode.
    Maintenance,
    /// Fences a node.
    Fence(Host),
    /// Creates a resource, and deletes it at the end.
    Create,
    /// Cleans up failures.
    Cleanup,
    /// Sets a transient attribute of a node.
    Attribute(Host),
    /// Stops a node's cluster services, and starts them again at the end.
    Leave(Host),
}

/// A kind of fault, with the affected hosts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// The host loses its power until the end.
    CutPower(Vec<Host>),
    /// One of the lab's faults. The other kinds concern several hosts, or need the agents, disks or clock of a round.
    OnNode(NodeFault, Host),
    /// `ROLES` is restarted, and the daemon is killed during the next action of this name on the host.
    KillDuring(String, Host),
    /// The network is partitioned into these groups.
    Split(Vec<Vec<Host>>),
    /// The second host does not receive datagrams from the first.
    OneWay(Host, Host),
    /// The cable is unplugged and plugged in again.
    Flap(Host),
    /// Outgoing packets are delayed by up to this many milliseconds.
    Jitter(Host, u16),
    /// The host's wall clock is stepped by this many seconds.
    Clock(Host, i32),
    /// The fence device of a host misbehaves.
    Device(Host, Trouble),
    /// An action of a resource's agent on a host misbehaves.
    Agent(String, String, Host, Trouble),
    /// The disk with the CIB is full.
    FillDisk(Host),
    /// Other processes saturate the CPU.
    Hog(Host),
    /// An operator's command.
    Operator(Command),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// Start time, relative to when all resources are running.
    pub at_ms: u64,
    pub for_ms: u64,
    pub kind: Kind,
}

impl Fault {
    /// The host whose daemon this suspends.
    pub(crate) fn paused_host(&self) -> Option<Host> {
        match self.kind {
            Kind::OnNode(NodeFault::DaemonFrozen | NodeFault::HostFrozen, host) => Some(host),
            _ => None,
        }
    }
}

/// The script of a round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Script {
    /// The number of hosts.
    pub hosts: usize,
    /// Boot time of a host.
    pub boot_ms: u64,
    /// Whether a storage switch is fenced together with the power, so that nodes have to be unfenced.
    pub unfencing: bool,
    pub faults: Vec<Fault>,
}

impl Script {
    /// Generates the script for a seed.
    pub fn draw(hosts: usize, seed: u64) -> Self {
        let mut random = Random::new(seed);
        let boot_ms = *random.pick(&[0, 300, 1000, 3000]);
        // In half of the rounds all faults hit one host, so no other host may be fenced.
        let focus = random.chance(2).then(|| random.below(hosts) + 1);
        let most = *random.pick(&[4, 4, 9, 18]);
        let count = 2 + random.below(most);
        let mut faults: Vec<Fault> =
            (0..count).map(|_| draw_fault(&mut random, hosts, focus)).collect();
        faults.sort_by_key(|fault| fault.at_ms);
        Self { hosts, boot_ms, unfencing: random.chance(2), faults }
    }

    /// Pauses of one host, from a short one to the longest that the others must tolerate, each after the
    /// cluster has settled again. `host` is 1-based; `whole` also stops its agents.
    pub fn pauses(hosts: usize, host: Host, whole: bool) -> Self {
        let pause = if whole { NodeFault::HostFrozen } else { NodeFault::DaemonFrozen };
        let kind = Kind::OnNode(pause, host);
        let mut at_ms = 0;
        let fault = |for_ms: &u64| {
            let fault = Fault { at_ms, for_ms: *for_ms, kind: kind.clone() };
            at_ms += for_ms + PAUSE_APART_MS;
            fault
        };
        Self { hosts, boot_ms: 0, unfencing: false, faults: PAUSES_MS.iter().map(fault).collect() }
    }

    /// The same cluster with other faults.
    pub fn with(&self, faults: &[Fault]) -> Self {
        Self { faults: faults.to_vec(), ..*self }
    }
}

fn draw_fault(random: &mut Random, hosts: usize, focus: Option<Host>) -> Fault {
    let at_ms = random.below_u64(BEGIN_MS_MAX);
    let longest = if random.chance(2) { SHORT_MS } else { LAST_MS_MAX };
    let for_ms = 300 + random.below_u64(longest - 300);
    Fault { at_ms, for_ms, kind: draw_kind(random, hosts, focus) }
}

fn draw_kind(random: &mut Random, hosts: usize, focus: Option<Host>) -> Kind {
    let host = focus.unwrap_or_else(|| random.below(hosts) + 1);
    let other = (1..hosts).map(|step| (host - 1 + step) % hosts + 1).collect::<Vec<_>>();
    let other = *random.pick(&other);
    match random.below(20) {
        0 => Kind::CutPower(vec![host]),
        1 if focus.is_none() => {
            let all = random.chance(3);
            let hit = (1..=hosts).filter(|_| all || random.chance(2)).collect::<Vec<_>>();
            Kind::CutPower(if hit.is_empty() { vec![host] } else { hit })
        }
        1 | 2 => Kind::OnNode(NodeFault::DaemonKilled, host),
        3 => Kind::OnNode(NodeFault::DaemonFrozen, host),
        4 => Kind::OnNode(NodeFault::HostFrozen, host),
        5 | 6 => draw_split(random, hosts, host, focus.is_some()),
        7 if random.chance(2) => Kind::OneWay(host, other),
        7 => Kind::OneWay(other, host),
        8 => Kind::Flap(host),
        9 => Kind::OnNode(NodeFault::PacketLoss(*random.pick(&[5, 10, 20, 30])), host),
        10 => Kind::Device(
            host,
            *random.pick(&[Trouble::Fails, Trouble::Hangs, Trouble::Slow, Trouble::Slow]),
        ),
        11 => {
            let trouble = *random.pick(&[Trouble::Fails, Trouble::Hangs]);
            let resource = if random.chance(4) { ROLES } else { *random.pick(&RESOURCES) };
            let action = *random.pick(actions(resource));
            Kind::Agent(resource.into(), action.into(), host, trouble)
        }
        12 => Kind::FillDisk(host),
        13 => Kind::Hog(host),
        14 if random.chance(2) => Kind::OnNode(NodeFault::ReceivesNothingFromPeers, host),
        14 => Kind::OnNode(NodeFault::SendsNothingToPeers, host),
        15 => Kind::Jitter(host, *random.pick(&[20, 80, 200])),
        16 => Kind::Clock(host, *random.pick(&[-3600, -5, 5, 3600])),
        17 => Kind::KillDuring((*random.pick(&INTERRUPTED_ACTIONS)).into(), host),
        _ => Kind::Operator(draw_command(random, host)),
    }
}

/// Isolates one host, or forms two or three random groups.
fn draw_split(random: &mut Random, hosts: usize, host: Host, alone: bool) -> Kind {
    let count = if alone { 1 } else { 2 + random.below(2) };
    let mut groups = vec![Vec::new(); count];
    for member in 1..=hosts {
        groups[random.below(count)].push(member);
    }
    groups.retain(|group| !group.is_empty());
    if groups.len() < 2 {
        let others = (1..=hosts).filter(|member| *member != host).collect();
        groups = vec![vec![host], others];
    }
    Kind::Split(groups)
}

fn draw_command(random: &mut Random, host: Host) -> Command {
    let resource = || RESOURCES.map(str::to_owned);
    match random.below(14) {
        0..3 => Command::Update(random.pick(&resource()).clone()),
        10 => Command::Update(ROLES.to_owned()),
        11 => Command::Leave(host),
        12 => Command::Move(MIGRATES.to_owned(), host),
        3 => Command::Standby(host),
        4 => Command::Move(random.pick(&resource()[..3]).clone(), host),
        5 => Command::Disable(random.pick(&resource()).clone()),
        6 => Command::Maintenance,
        7 => Command::Fence(host),
        8 => Command::Create,
        _ if random.chance(2) => Command::Cleanup,
        _ => Command::Attribute(host),
    }
}

impl Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Fails => "fails",
            Self::Hangs => "hangs",
            Self::Slow => "slow",
        })
    }
}

fn list(hosts: &[Host]) -> String {
    hosts.iter().map(|host| host_name(*host)).collect::<Vec<_>>().join(",")
}

impl Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Update(resource) => write!(f, "update {resource}"),
            Self::Standby(host) => write!(f, "standby node{host}"),
            Self::Move(resource, host) => write!(f, "move {resource} node{host}"),
            Self::Disable(resource) => write!(f, "disable {resource}"),
            Self::Maintenance => f.write_str("maintenance"),
            Self::Fence(host) => write!(f, "fence node{host}"),
            Self::Create => f.write_str("create"),
            Self::Cleanup => f.write_str("cleanup"),
            Self::Attribute(host) => write!(f, "attribute node{host}"),
            Self::Leave(host) => write!(f, "leave node{host}"),
        }
    }
}

impl Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CutPower(hosts) => write!(f, "cut-power {}", list(hosts)),
            Self::OnNode(NodeFault::PacketLoss(percent), host) => {
                write!(f, "lose node{host} {percent}")
            }
            Self::OnNode(fault, host) => match NODE_FAULTS.iter().find(|(_, known)| known == fault)
            {
                Some((word, _)) => write!(f, "{word} node{host}"),
                None => write!(f, "{fault:?} node{host}"),
            },
            Self::KillDuring(action, host) => write!(f, "kill-during {action} node{host}"),
            Self::Split(groups) => {
                let groups: Vec<String> = groups.iter().map(|group| list(group)).collect();
                write!(f, "split {}", groups.join(" "))
            }
            Self::OneWay(from, to) => write!(f, "one-way node{from} node{to}"),
            Self::Flap(host) => write!(f, "flap node{host}"),
            Self::Jitter(host, most_ms) => write!(f, "jitter node{host} {most_ms}"),
            Self::Clock(host, seconds) => write!(f, "clock node{host} {seconds}"),
            Self::Device(host, trouble) => write!(f, "device node{host} {trouble}"),
            Self::Agent(resource, action, host, trouble) => {
                write!(f, "agent {resource} {action} node{host} {trouble}")
            }
            Self::FillDisk(host) => write!(f, "fill-disk node{host}"),
            Self::Hog(host) => write!(f, "hog node{host}"),
            Self::Operator(command) => write!(f, "operator {command}"),
        }
    }
}

impl Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at {} for {} {}", self.at_ms, self.for_ms, self.kind)
    }
}

impl Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unfencing = if self.unfencing { " unfencing" } else { "" };
        writeln!(f, "hosts {} boot {}{unfencing}", self.hosts, self.boot_ms)?;
        self.faults.iter().try_for_each(|fault| writeln!(f, "{fault}"))
    }
}

/// Parses the tokens of a line; hosts must exist.
struct Words<'a> {
    words: std::str::SplitWhitespace<'a>,
    hosts: usize,
}

impl<'a> Words<'a> {
    fn next(&mut self) -> Result<&'a str, String> {
        self.words.next().ok_or_else(|| "the line ends too early".to_owned())
    }

    fn literal(&mut self, expected: &str) -> Result<(), String> {
        let word = self.next()?;
        if word == expected { Ok(()) } else { Err(format!("'{word}' instead of '{expected}'")) }
    }

    fn number<T: FromStr>(&mut self) -> Result<T, String> {
        let word = self.next()?;
        word.parse().map_err(|_| format!("'{word}' is not a number"))
    }

    fn to_host(&self, word: &str) -> Result<Host, String> {
        let host = word.strip_prefix("node").and_then(|number| number.parse().ok());
        host.filter(|host| (1..=self.hosts).contains(host))
            .ok_or_else(|| format!("there is no host '{word}'"))
    }

    fn host(&mut self) -> Result<Host, String> {
        let word = self.next()?;
        self.to_host(word)
    }

    fn to_hosts(&self, word: &str) -> Result<Vec<Host>, String> {
        word.split(',').map(|word| self.to_host(word)).collect()
    }

    fn resource(&mut self) -> Result<String, String> {
        let word = self.next()?;
        if word == ROLES || RESOURCES.contains(&word) {
            Ok(word.to_owned())
        } else {
            Err(format!("resource '{word}' does not exist"))
        }
    }

    fn action(&mut self, known: &[&str]) -> Result<String, String> {
        let word = self.next()?;
        let known = known.contains(&word).then(|| word.to_owned());
        known.ok_or_else(|| format!("'{word}' is not an action"))
    }

    fn trouble(&mut self) -> Result<Trouble, String> {
        match self.next()? {
            "fails" => Ok(Trouble::Fails),
            "hangs" => Ok(Trouble::Hangs),
            "slow" => Ok(Trouble::Slow),
            word => Err(format!("'{word}' is not a kind of trouble")),
        }
    }

    fn command(&mut self) -> Result<Command, String> {
        Ok(match self.next()? {
            "update" => Command::Update(self.resource()?),
            "standby" => Command::Standby(self.host()?),
            "move" => Command::Move(self.resource()?, self.host()?),
            "disable" => Command::Disable(self.resource()?),
            "maintenance" => Command::Maintenance,
            "fence" => Command::Fence(self.host()?),
            "create" => Command::Create,
            "cleanup" => Command::Cleanup,
            "attribute" => Command::Attribute(self.host()?),
            "leave" => Command::Leave(self.host()?),
            word => return Err(format!("'{word}' is not an operator's command")),
        })
    }

    fn kind(&mut self) -> Result<Kind, String> {
        let word = self.next()?;
        if let Some((_, fault)) = NODE_FAULTS.iter().find(|(known, _)| *known == word) {
            return Ok(Kind::OnNode(*fault, self.host()?));
        }

        Ok(match word {
            "cut-power" => {
                let hosts = self.next()?;
                Kind::CutPower(self.to_hosts(hosts)?)
            }
            "kill-during" => Kind::KillDuring(self.action(&INTERRUPTED_ACTIONS)?, self.host()?),
            "split" => {
                let groups: Vec<&str> = self.words.by_ref().collect();
                Kind::Split(groups.iter().map(|g| self.to_hosts(g)).collect::<Result<_, _>>()?)
            }
            "one-way" => Kind::OneWay(self.host()?, self.host()?),
            "flap" => Kind::Flap(self.host()?),
            "lose" => {
                let host = self.host()?;
                Kind::OnNode(NodeFault::PacketLoss(self.number()?), host)
            }
            "jitter" => Kind::Jitter(self.host()?, self.number()?),
            "clock" => Kind::Clock(self.host()?, self.number()?),
            "device" => Kind::Device(self.host()?, self.trouble()?),
            "agent" => {
                let resource = self.resource()?;
                let action = self.action(actions(&resource))?;
                Kind::Agent(resource, action, self.host()?, self.trouble()?)
            }
            "fill-disk" => Kind::FillDisk(self.host()?),
            "hog" => Kind::Hog(self.host()?),
            "operator" => Kind::Operator(self.command()?),
            _ => return Err(format!("'{word}' is not a fault")),
        })
    }

    fn end(&mut self) -> Result<(), String> {
        self.words.next().map_or(Ok(()), |word| Err(format!("'{word}' is too much")))
    }
}

fn read_fault(line: &str, hosts: usize) -> Result<Fault, String> {
    let mut words = Words { words: line.split_whitespace(), hosts };
    words.literal("at")?;
    let at_ms = words.number()?;
    words.literal("for")?;
    let for_ms = words.number()?;
    let kind = words.kind()?;
    words.end()?;
    Ok(Fault { at_ms, for_ms, kind })
}

impl FromStr for Script {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let numbered = (1..).zip(text.lines().map(str::trim));
        let mut lines = numbered.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
        let (_, head) = lines.next().ok_or("it is empty")?;
        let mut words = Words { words: head.split_whitespace(), hosts: 0 };
        words.literal("hosts")?;
        let hosts = words.number()?;
        words.literal("boot")?;
        let boot_ms = words.number()?;
        let unfencing = words.words.clone().next().is_some();
        if unfencing {
            words.literal("unfencing")?;
        }
        words.end()?;
        if !(2..=9).contains(&hosts) {
            return Err(format!("{hosts} hosts are not between 2 and 9"));
        }
        let fault = |(number, line)| {
            read_fault(line, hosts).map_err(|error| format!("line {number}: {error}"))
        };
        let faults = lines.map(fault).collect::<Result<_, _>>()?;
        Ok(Self { hosts, boot_ms, unfencing, faults })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_are_determined_by_their_seed() {
        let scripts: Vec<Script> = (0..50).map(|seed| Script::draw(3, seed)).collect();
        for (seed, script) in (0..).zip(&scripts) {
            assert_eq!(*script, Script::draw(3, seed));
        }
        assert_ne!(scripts[0], scripts[1]);
    }

    #[test]
    fn scripts_round_trip_through_text() {
        for hosts in [2, 3, 5] {
            for seed in 0..300 {
                let script = Script::draw(hosts, seed);
                assert_eq!(script.to_string().parse(), Ok(script));
            }
        }
    }

    #[test]
    fn stored_scenarios_parse() {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/replays");
        for file in std::fs::read_dir(directory).unwrap() {
            let path = file.unwrap().path();
            let script = std::fs::read_to_string(&path).unwrap().parse::<Script>();
            assert!(script.is_ok_and(|script| !script.faults.is_empty()), "{}", path.display());
        }
    }

    #[test]
    fn all_fault_kinds_are_generated() {
        let faults = (0..400).flat_map(|seed| Script::draw(5, seed).faults);
        let mut kinds: Vec<String> = faults
            .map(|fault| {
                let words = fault.kind.to_string();
                let count = if words.starts_with("operator") { 2 } else { 1 };
                words.split(' ').take(count).collect::<Vec<_>>().join(" ")
            })
            .collect();
        kinds.sort();
        kinds.dedup();
        assert_eq!(kinds.len(), 17 + 10, "{kinds:?}");
    }

    #[test]
    fn groups_of_a_split_hold_every_host_once() {
        for seed in 0..400 {
            for fault in Script::draw(5, seed).faults {
                let Kind::Split(groups) = fault.kind else { continue };
                assert!(groups.len() >= 2, "{groups:?}");
                let mut all = groups.concat();
                all.sort_unstable();
                assert_eq!(all, [1, 2, 3, 4, 5], "{groups:?}");
            }
        }
    }

    #[test]
    fn an_invalid_script_is_refused_with_its_line() {
        for (text, expected) in [
            ("", "empty"),
            ("hosts 1 boot 0", "between 2 and 9"),
            ("hosts 3 boot 0\n\nat 1 for 2 flap node4", "line 3: there is no host 'node4'"),
            ("hosts 3 boot 0\nat 1 for x flap node1", "'x' is not a number"),
            ("hosts 3 boot 0\nat 1 for 2 flap node1 node2", "'node2' is too much"),
            (
                "hosts 3 boot 0\nat 1 for 2 agent none stop node1 fails",
                "resource 'none' does not exist",
            ),
            ("hosts 3 boot 0\nat 1 for 2 flood node1", "'flood' is not a fault"),
        ] {
            let error = text.parse::<Script>().unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
