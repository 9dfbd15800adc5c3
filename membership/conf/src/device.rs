//! `quorum { device {} }`: the witness, as corosync-qdevice(8) describes it.

use std::time::Duration;

use membership_base::NodeId;
use membership_qdevice::wire::{Algorithm, TieBreaker, Tls};

use crate::keys;
use crate::nodes::Node;
use crate::tree::{Findings, Section};
use crate::values::Values;

/// Default witness port.
const PORT: u32 = 5403;
/// The witness's limits on the heartbeat interval.
const HEARTBEAT_MIN: Duration = Duration::from_secs(1);
const HEARTBEAT_MAX: Duration = Duration::from_secs(120);
/// Maximum number of heuristics commands.
const COMMANDS_MAX: usize = 32;

/// The quorum device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Device {
    /// `votes`, or the number the algorithm requires.
    pub votes: u32,
    pub timeout: Duration,
    /// `sync_timeout`: how long a membership change may wait for the witness.
    pub sync_timeout: Duration,
    /// `external`: a program such as `corosync-qdevice` connects to the witness, instead of the daemon.
    pub is_external: bool,
    /// `net.host`: an address or a name.
    pub host: String,
    /// `net.port`.
    pub port: u16,
    /// `net.tls`.
    pub tls: Tls,
    /// `net.algorithm`.
    pub algorithm: Algorithm,
    /// `net.tie_breaker`.
    pub tie_breaker: TieBreaker,
    /// Whether the file sets it.
    pub has_tie_breaker: bool,
    /// `net.keep_active_partition_tie_breaker`.
    pub keep_active: bool,
    /// `net.connect_timeout`.
    pub connect_timeout: Duration,
    /// `net.force_ip_version`: 4 or 6, if the address family is forced.
    pub ip_version: Option<u8>,
    /// `heuristics`, unless they are off.
    pub heuristics: Option<Heuristics>,
}

impl Device {
    /// How long a vote stays valid without a heartbeat from the witness: 80% of `timeout`.
    pub fn heartbeat(&self) -> Duration {
        (self.timeout * 4 / 5).clamp(HEARTBEAT_MIN, HEARTBEAT_MAX)
    }

    /// The node that `net.tie_breaker` names by its id.
    pub fn tie_breaker_node(&self) -> Option<NodeId> {
        match self.tie_breaker {
            TieBreaker::Node(id) => Some(id),
            TieBreaker::Lowest | TieBreaker::Highest => None,
        }
    }
}

/// Commands that check a node's health.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heuristics {
    /// Timeout for periodic runs.
    pub timeout: Duration,
    /// Timeout for runs at a membership change.
    pub sync_timeout: Duration,
    /// Interval between periodic runs; `None` with `mode: sync`.
    pub interval: Option<Duration>,
    /// `exec_NAME`: each a program and its arguments.
    pub commands: Vec<Vec<String>>,
}

/// Reads the section, if there is one.
pub(crate) fn read(
    root: &Section,
    cluster: &str,
    nodes: &[Node],
    found: &mut Findings<'_>,
) -> Option<Device> {
    let quorum = root.sections.iter().filter(|s| s.name == "quorum");
    let section = quorum.flat_map(|s| &s.sections).rfind(|s| s.name == "device")?;
    let v = Values::one(section, "quorum.device");
    let net = Values::children(section, "net", "quorum.device.net");
    let errors = found.errors.len();
    if section.get("model").is_none() {
        let remedy = "use `model: net`, the only supported model";
        found.error(section.line, "quorum.device.model", "is missing", remedy);
    }
    if net.line_of("host").is_none() {
        let remedy = "specify the witness, such as `host: witness.example.org`";
        found.error(section.line, "quorum.device.net.host", "is missing", remedy);
    }
    if cluster.is_empty() {
        let remedy = "set a cluster name, which identifies the cluster to the witness";
        found.error(section.line, "totem.cluster_name", "is missing", remedy);
    }
    if v.flag("master_wins") == Some(true) {
        let problem = "is not supported: members of one partition would disagree on quorum, because the \
            option applies only to nodes connected to the witness";
        let remedy =
            "remove it; the partition that the witness selects has enough votes without it";
        found.error(v.line("master_wins"), "quorum.device.master_wins", problem, remedy);
    }
    let algorithm = match net.text("algorithm").as_deref() {
        Some("lms") => Algorithm::Lms,
        _ => Algorithm::FfSplit,
    };
    let votes = read_votes(&v, algorithm, nodes, found);
    let tie_breaker = read_tie_breaker(&net, nodes, found);
    let timeout = v.millis("timeout").unwrap_or(Duration::from_secs(10));
    let sync_timeout = v.millis("sync_timeout").unwrap_or(Duration::from_secs(30));
    let mut device = Device {
        votes,
        timeout,
        sync_timeout,
        is_external: v.switch("external").unwrap_or(false),
        host: net.text("host").unwrap_or_default(),
        port: u16::try_from(net.number("port").unwrap_or(PORT)).unwrap_or(u16::MAX),
        tls: match net.text("tls").as_deref() {
            Some("off") => Tls::Off,
            Some("required") => Tls::Required,
            _ => Tls::On,
        },
        algorithm,
        tie_breaker,
        has_tie_breaker: net.text("tie_breaker").is_some(),
        keep_active: net.switch("keep_active_partition_tie_breaker").unwrap_or(true),
        connect_timeout: Duration::ZERO,
        ip_version: match net.text("force_ip_version").as_deref() {
            Some("4") => Some(4),
            Some("6") => Some(6),
            _ => None,
        },
        heuristics: None,
    };
    device.connect_timeout = net.millis("connect_timeout").unwrap_or(device.heartbeat());
    device.heuristics = read_heuristics(section, &device, found);
    (found.errors.len() == errors).then_some(device)
}

/// `ffsplit` decides between equal halves with one vote per node; `lms` must let the last node be quorate
/// alone.
fn read_votes(
    v: &Values<'_>,
    algorithm: Algorithm,
    nodes: &[Node],
    found: &mut Findings<'_>,
) -> u32 {
    let sum = nodes.iter().fold(0u32, |acc, n| acc.saturating_add(n.votes));
    let (needed, name) = match algorithm {
        Algorithm::Lms => (sum.saturating_sub(1).max(1), "lms"),
        _ => (1, "ffsplit"),
    };
    if let Some(votes) = v.number("votes").filter(|votes| *votes != needed) {
        let problem = format!("{votes} votes, but `algorithm: {name}` needs {needed}");
        let remedy = format!("set `votes: {needed}`, or remove the line");
        found.error(v.line("votes"), "quorum.device.votes", problem, remedy);
    }
    if algorithm == Algorithm::FfSplit
        && let Some(node) = nodes.iter().find(|n| n.votes != 1)
    {
        let problem = format!("{} votes, but `algorithm: ffsplit` needs one per node", node.votes);
        let remedy = "remove `quorum_votes`, or set `algorithm: lms`";
        found.error(node.line, "nodelist.node.quorum_votes", problem, remedy);
    }
    needed
}

fn read_tie_breaker(net: &Values<'_>, nodes: &[Node], found: &mut Findings<'_>) -> TieBreaker {
    let text = net.text("tie_breaker").unwrap_or_else(|| "lowest".to_owned());
    match (text.as_str(), text.parse().map(NodeId)) {
        ("lowest", _) => TieBreaker::Lowest,
        ("highest", _) => TieBreaker::Highest,
        (_, Ok(id)) if nodes.iter().any(|n| n.id == id) => TieBreaker::Node(id),
        _ => {
            found.error(
                net.line("tie_breaker"),
                "quorum.device.net.tie_breaker",
                format!("\"{text}\" is not `lowest`, `highest` or the id of a configured node"),
                "use, for example, `tie_breaker: lowest`",
            );
            TieBreaker::Lowest
        }
    }
}

fn read_heuristics(
    section: &Section,
    device: &Device,
    found: &mut Findings<'_>,
) -> Option<Heuristics> {
    let path = "quorum.device.heuristics";
    let v = Values::children(section, "heuristics", path);
    let mode = v.text("mode").filter(|mode| mode != "off")?;
    let mut commands = Vec::new();
    for entry in v.sections.iter().flat_map(|s| &s.entries) {
        if !entry.key.starts_with(keys::COMMAND) {
            continue;
        }
        let name = format!("{path}.{}", entry.key);
        match words(&entry.value) {
            Some(words) if words.first().is_some_and(|program| program.starts_with('/')) => {
                commands.push(words);
            }
            Some(_) => {
                let problem = "the program path is not absolute";
                found.error(entry.line, &name, problem, "use, for example, `/bin/true`");
            }
            None => {
                let problem = "unmatched quotation mark or trailing backslash";
                found.error(entry.line, &name, problem, "add or remove one");
            }
        }
    }
    if commands.is_empty() || commands.len() > COMMANDS_MAX {
        let problem = format!("{} commands", commands.len());
        let remedy = format!("add 1 to {COMMANDS_MAX} lines of the form `exec_NAME: COMMAND`");
        found.error(v.line("mode"), path, problem, remedy);
    }
    let regular = mode == "on";
    if regular && device.algorithm == Algorithm::Lms {
        let text = "with `algorithm: lms`, the results are used only when the membership changes";
        found.warn(v.line("mode"), "quorum.device.heuristics.mode", text);
    }
    let interval = v.millis("interval").unwrap_or(device.timeout * 3);
    Some(Heuristics {
        timeout: v.millis("timeout").unwrap_or(device.timeout / 2),
        sync_timeout: v.millis("sync_timeout").unwrap_or(device.sync_timeout / 2),
        interval: regular.then_some(interval),
        commands,
    })
}

/// Splits a command line at spaces, honouring double quotes and backslash escapes.
fn words(text: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quoted = false;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            '"' => {
                quoted = !quoted;
                word.get_or_insert_default();
            }
            '\\' => word.get_or_insert_default().push(chars.next()?),
            c if c.is_whitespace() && !quoted => words.extend(word.take()),
            c => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    (!quoted).then_some(words)
}

#[cfg(test)]
mod tests {
    use super::words;

    #[test]
    fn a_command_line_is_split_like_in_a_shell() {
        let all = |text| words(text).map(|w| w.join("|"));
        assert_eq!(all("/bin/ping -c 1  \"a b\"c").as_deref(), Some("/bin/ping|-c|1|a bc"));
        assert_eq!(all(r#"/bin/x \"a\ b \\ """#).as_deref(), Some(r#"/bin/x|"a b|\|"#));
        assert_eq!((all("\"a"), all("a\\")), (None, None));
        assert_eq!(words(" "), Some(vec![]));
    }
}
