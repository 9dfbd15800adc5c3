//! `corosync.conf` as typed settings ([`Config`]).
//!
//! [`parse`] reads the text into a tree of sections, validates each key against the table in `keys`, and then builds
//! the settings and checks how they combine. Problems are collected in [`Findings`] with their line numbers, so that
//! one run reports all of them. An error rejects the file; a warning does not.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use membership_base::NodeId;
use membership_quorum::TieBreaker;

use crate::abandoned::{self, Abandoned};
use crate::cmap::{self, CmapEntry};
use crate::device::{self, Device};
use crate::keys;
use crate::logging::{self, Logging};
use crate::nodes::{self, Node};
use crate::tree::{self, ConfErrors, Findings, Section, Warning};
use crate::value::CmapValue;
use crate::values::Values;

/// Default port of link 0; link *n* uses this plus *n*.
const DEFAULT_PORT: u16 = 5405;
/// The DSCP value that asks networks for low delay.
const EXPEDITED_FORWARDING: u8 = 46;

/// The configured transport. It is always UDP unicast here; the value is kept for tools.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Transport {
    /// The default.
    #[default]
    Knet,
    /// One link, unicast.
    Udpu,
    /// Multicast in Corosync; unicast here.
    Udp,
}

/// `totem {}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TotemConfig {
    /// `cluster_name`, empty if not given.
    pub cluster_name: String,
    pub transport: Transport,
    /// `ip_version`; if `None`, inferred from the addresses.
    pub ip_version: Option<String>,
    /// `link_mode`, falling back to `rrp_mode`, then `passive`.
    pub link_mode: String,
    /// False only if the file explicitly disables encryption.
    pub encrypted: bool,
    /// Whether Corosync would encrypt too. Unlike Systole, it does not by default.
    pub is_encrypted_by_corosync: bool,
    /// `keyfile`; `None` is the default path.
    pub keyfile: Option<String>,
    /// Token timeout, including `token_coefficient` for each node above two.
    pub token: Duration,
    /// Grace period before a missing node is fenced, unless it is known to be down earlier. Equals the token
    /// timeout, or zero with `detection: fast` and no `token`.
    pub grace_period: Duration,
    /// The time by which the grace period is extended where that is safe: `consensus`, or else one token timeout.
    /// Corosync reports a loss only after `token` plus `consensus`. Its default for `consensus` is 1.2 token timeouts,
    /// but Corosync spends part of that on finding that a link works again.
    pub grace_extension: Duration,
    pub token_retransmit: Option<Duration>,
    pub hold: Option<Duration>,
    pub join: Option<Duration>,
    pub consensus: Option<Duration>,
    /// `window_size`, if given.
    pub window: Option<u32>,
    pub max_messages: Option<u32>,
    /// `netmtu`: the largest IP packet to send, if the path supports it.
    pub netmtu: u32,
    /// `ip_dscp`: the code point of the ring's packets, from 0 to 63.
    pub dscp: u8,
    pub heartbeat_interval: Option<Duration>,
    pub heartbeat_suspect: Option<Duration>,
    pub heartbeat_suspect_max: Option<Duration>,
    pub heartbeat_confirm: Option<Duration>,
    /// Port by link number, where `interface {}` sets one.
    pub ports: BTreeMap<u8, u16>,
    /// `knet_link_priority` by link number, where given.
    pub link_priority: BTreeMap<u8, u8>,
}

/// `quorum {}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quorum {
    /// Whether a provider is set; without one every partition is quorate.
    pub enabled: bool,
    /// `expected_votes`; without it the sum of the nodes' votes.
    pub expected_votes: Option<u32>,
    pub two_node: bool,
    /// `wait_for_all`. Defaults to on with `two_node`. Also on with `last_man_standing` and
    /// `allow_downscale`, where two partitions could otherwise be quorate.
    pub wait_for_all: bool,
    /// `auto_tie_breaker`, and `auto_tie_breaker_node`.
    pub auto_tie_breaker: Option<TieBreaker>,
    pub last_man_standing: bool,
    /// `allow_downscale`, if `expected_votes` leaves room for it.
    pub allow_downscale: bool,
    pub last_man_standing_window: Duration,
    /// `device {}`: the witness.
    pub device: Option<Device>,
}

/// `resources {}`: the watchdog of this host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Watchdog {
    /// `watchdog_device`.
    pub device: Option<String>,
    /// `watchdog_timeout` of that device, in seconds.
    pub timeout_s: Option<u32>,
}

/// A parsed `corosync.conf`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// `totem {}`.
    pub totem: TotemConfig,
    /// `nodelist {}`, in the file's order.
    pub nodes: Vec<Node>,
    /// `abandoned {}`.
    pub abandoned: Vec<Abandoned>,
    /// `quorum {}`.
    pub quorum: Quorum,
    /// `logging {}`.
    pub logging: Logging,
    /// `system { sched_rr }`: real-time priority for the ring's thread.
    pub sched_rr: bool,
    /// `system { priority }`: nice value of the ring thread when it has no real-time priority.
    pub nice: Option<i8>,
    /// `resources {}`.
    pub watchdog: Watchdog,
    /// All keys of the file, sorted.
    pub cmap: Vec<CmapEntry>,
    /// Problems that do not prevent startup.
    pub warnings: Vec<Warning>,
}

impl Config {
    pub fn port(&self, link: u8) -> u16 {
        self.totem.ports.get(&link).copied().unwrap_or(DEFAULT_PORT + u16::from(link))
    }

    /// `expected_votes` if set, otherwise the sum of all nodes' votes. With a quorum device, never less than
    /// the total of all votes.
    pub fn expected_votes(&self) -> u32 {
        let sum = self.nodes.iter().fold(0, |acc: u32, n| acc.saturating_add(n.votes));
        let expected = self.quorum.expected_votes;
        match &self.quorum.device {
            Some(device) => expected.unwrap_or(0).max(sum.saturating_add(device.votes)),
            None => expected.unwrap_or(sum),
        }
    }

    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.iter().find(|n| n.id == id)
    }

    pub fn has_abandoned(&self, id: NodeId) -> bool {
        self.abandoned.iter().any(|node| node.id == id)
    }

    /// Node names as shown by tools.
    pub fn names(&self) -> BTreeMap<NodeId, String> {
        let name = |id| self.node_name(id).map_or_else(|| format!("node{id}"), str::to_owned);
        self.nodes.iter().map(|n| (n.id, name(n.id))).collect()
    }

    /// Nodes that have no name and whose first address is not a host name, with that address. They are named
    /// after their host names, which only they know.
    pub fn unnamed(&self) -> BTreeMap<NodeId, String> {
        let mut unnamed = BTreeMap::new();
        for node in &self.nodes {
            if node.name.is_none()
                && let Some(address) = node.addresses.values().next()
                && address.parse::<IpAddr>().is_ok()
            {
                unnamed.insert(node.id, address.clone());
            }
        }
        unnamed
    }

    /// The votes of each node.
    pub fn votes(&self) -> BTreeMap<NodeId, u32> {
        self.nodes.iter().map(|n| (n.id, n.votes)).collect()
    }

    /// The vote-only nodes.
    pub fn votes_only(&self) -> BTreeSet<NodeId> {
        self.nodes.iter().filter(|n| n.votes_only).map(|n| n.id).collect()
    }

    /// A node's display name: its name, or else its first address.
    pub fn node_name(&self, id: NodeId) -> Option<&str> {
        let node = self.node(id)?;
        node.name.as_deref().or_else(|| node.addresses.values().next().map(String::as_str))
    }
}

/// Parses `text`, using the file name `corosync.conf` in messages.
///
/// # Errors
/// All errors found.
pub fn parse(text: &str) -> Result<Config, ConfErrors> {
    parse_named("corosync.conf", text)
}

/// Parses `text`, using the file name `file` in messages.
///
/// # Errors
/// All errors found.
pub fn parse_named(file: &str, text: &str) -> Result<Config, ConfErrors> {
    let mut found = Findings::new(file);
    let root = tree::read(text, &mut found);

    for entry in &root.entries {
        found.warn(entry.line, &entry.key, "is outside any section and is ignored");
    }
    for section in &root.sections {
        check_section(section, &section.name, &mut found);
    }

    let nodes = nodes::read(&root, &mut found);
    let abandoned = abandoned::read(&root, &nodes, &mut found);
    let totem = read_totem(&root, &nodes, &mut found);
    let mut quorum = read_quorum(&root, &nodes, &mut found);
    quorum.device = device::read(&root, &totem.cluster_name, &nodes, &mut found);
    check_votes_only(&root, &nodes, &mut found);
    let logging = logging::read(&root, &mut found);

    let sched_rr = Values::of(&root, "system").switch("sched_rr").unwrap_or(true);
    let nice = read_nice(&Values::of(&root, "system"), sched_rr, &mut found);

    let resources = Values::of(&root, "resources");
    let device = resources.text("watchdog_device").filter(|path| !matches!(&**path, "off" | ""));
    let watchdog = Watchdog { device, timeout_s: resources.number("watchdog_timeout") };

    if !found.errors.is_empty() {
        found.errors.sort_by_key(|e| e.line);
        return Err(ConfErrors(found.errors));
    }

    found.warnings.sort_by_key(|w| w.line);
    let cmap = cmap::flatten(&root);
    let warnings = found.warnings;
    Ok(Config {
        totem,
        nodes,
        abandoned,
        quorum,
        logging,
        sched_rr,
        nice,
        watchdog,
        cmap,
        warnings,
    })
}

/// Recursively validates a section's keys against the key table.
fn check_section(section: &Section, path: &str, found: &mut Findings<'_>) {
    if !keys::SECTIONS.contains(&path) {
        found.warn(section.line, path, "unknown section, ignored");
        return;
    }

    if !keys::OPAQUE.contains(&path) {
        check_entries(section, path, found);
    }
    if let Some((_, text)) = keys::UNSUPPORTED.iter().find(|(name, _)| *name == path) {
        found.warn(section.line, path, *text);
    }

    for child in &section.sections {
        check_section(child, &format!("{path}.{}", child.name), found);
    }
}

/// Reports the unknown keys, invalid values and ignored keys directly in a section.
fn check_entries(section: &Section, path: &str, found: &mut Findings<'_>) {
    for entry in &section.entries {
        let name = format!("{path}.{}", entry.key);
        if path == "quorum.device.heuristics" && entry.key.starts_with(keys::COMMAND) {
            continue;
        }
        let Some(key) = keys::find(path, &entry.key) else {
            found.warn(entry.line, &name, "unknown key, ignored");
            continue;
        };
        // An empty value means no watchdog.
        if name == "resources.watchdog_device" && entry.value.is_empty() {
            continue;
        }
        match key.kind.read(&entry.value) {
            Err((expected, example)) => found.error(
                entry.line,
                &name,
                format!("\"{}\" is not {expected}", entry.value),
                format!("use, for example, `{}: {example}`", entry.key),
            ),
            Ok(_) => {
                if let Some(why) = key.warning(&entry.value) {
                    found.warn(entry.line, &name, format!("has no effect: {why}"));
                }
            }
        }
    }
}

fn read_totem(root: &Section, nodes: &[Node], found: &mut Findings<'_>) -> TotemConfig {
    let values = Values::of(root, "totem");

    // As in Corosync, the token timeout grows by `token_coefficient` for each node above two.
    let above_two = u32::try_from(nodes.len().saturating_sub(2)).unwrap_or(0);
    let token = values.number("token").unwrap_or(3000);
    let coefficient = values.number("token_coefficient").unwrap_or(650);
    let token = u64::from(token) + u64::from(coefficient) * u64::from(above_two);
    let is_fast =
        values.text("detection").as_deref() == Some("fast") && values.get("token").is_none();

    if values.get("key").is_some() {
        found.error(
            values.line("key"),
            "totem.key",
            "the key must not be stored in a world-readable file",
            "move it to a file of mode 0400 (`systole keygen` creates one) named in `keyfile`",
        );
    }

    let grace_period = Duration::from_millis(if is_fast { 0 } else { token });
    let totem = TotemConfig {
        cluster_name: values.text("cluster_name").unwrap_or_default(),
        transport: match values.text("transport").as_deref() {
            Some("udpu") => Transport::Udpu,
            Some("udp") => Transport::Udp,
            _ => Transport::Knet,
        },
        ip_version: values.text("ip_version"),
        link_mode: read_link_mode(&values, nodes, found),
        encrypted: is_encrypted(&values, found),
        is_encrypted_by_corosync: match values.text("crypto_cipher") {
            Some(cipher) => cipher != "none",
            None => values.switch("secauth") == Some(true),
        },
        keyfile: values.text("keyfile"),
        token: Duration::from_millis(token),
        grace_period,
        grace_extension: if is_fast {
            Duration::ZERO
        } else {
            values.millis("consensus").unwrap_or(grace_period)
        },
        token_retransmit: values.millis("token_retransmit"),
        hold: values.millis("hold"),
        join: values.millis("join"),
        consensus: values.millis("consensus"),
        window: values.number("window_size"),
        max_messages: values.number("max_messages"),
        netmtu: values.number("netmtu").unwrap_or(1500),
        dscp: match values.get("ip_dscp") {
            Some((_, CmapValue::U8(code))) => code,
            _ => EXPEDITED_FORWARDING,
        },
        heartbeat_interval: values.millis("heartbeat_interval"),
        heartbeat_suspect: values.millis("heartbeat_suspect"),
        heartbeat_suspect_max: values.millis("heartbeat_suspect_max"),
        heartbeat_confirm: values.millis("heartbeat_confirm"),
        ports: for_links(&values, "mcastport"),
        link_priority: for_links(&values, "knet_link_priority"),
    };

    check_times(&totem, &values, found);
    totem
}

fn read_link_mode(values: &Values<'_>, nodes: &[Node], found: &mut Findings<'_>) -> String {
    let rrp_mode = values.text("rrp_mode");
    if rrp_mode.as_deref() == Some("none") && nodes.iter().any(|n| n.addresses.len() > 1) {
        let text = "all links in the node list are used; to use only one, remove the addresses of the \
            others";
        found.warn(values.line("rrp_mode"), "totem.rrp_mode", text);
    }
    let mode = values.text("link_mode").or(rrp_mode.filter(|mode| mode != "none"));
    mode.unwrap_or_else(|| "passive".to_owned())
}

/// Reads `system { priority }`, which is `max`, `min`, or a number as for nice(1).
fn read_nice(values: &Values<'_>, sched_rr: bool, found: &mut Findings<'_>) -> Option<i8> {
    let text = values.text("priority")?;
    if sched_rr {
        let text = "has no effect: the ring has real-time priority, unless `sched_rr` is off";
        found.warn(values.line("priority"), "system.priority", text);
        return None;
    }

    let nice = match text.as_str() {
        "max" => Some(-20),
        "min" => Some(19),
        number => number.parse().ok().filter(|n| (-20..=19).contains(n)),
    };
    if nice.is_none() {
        let problem = format!("\"{text}\" is not `max`, `min` or a number from -20 to 19");
        found.error(values.line("priority"), "system.priority", problem, "use `priority: max`");
    }
    nice
}

/// The values of a key of `interface {}`, by link number.
fn for_links<T: TryFrom<u32>>(totem: &Values<'_>, name: &str) -> BTreeMap<u8, T> {
    let subsections = totem.sections.iter().flat_map(|section| &section.sections);

    let mut by_link = BTreeMap::new();
    for interface in subsections.filter(|section| section.name == "interface") {
        let values = Values::one(interface, "totem.interface");
        let link = values.number("linknumber").or_else(|| values.number("ringnumber")).unwrap_or(0);
        if let Ok(link) = u8::try_from(link)
            && let Some(number) = values.number(name)
            && let Ok(value) = T::try_from(number)
        {
            by_link.insert(link, value);
        }
    }
    by_link
}

/// Encryption is on unless the file disables it. The `crypto_*` keys take precedence over the older `secauth`.
fn is_encrypted(values: &Values<'_>, found: &mut Findings<'_>) -> bool {
    let cipher = values.text("crypto_cipher");
    let hash = values.text("crypto_hash");
    match (cipher.as_deref(), hash.as_deref()) {
        (None, None) => values.switch("secauth") != Some(false),
        (Some("none"), None | Some("none")) => false,
        (Some("none"), Some(_)) => {
            let text = "authentication without encryption is not supported: \
                        messages are encrypted as well";
            found.warn(values.line("crypto_cipher"), "totem.crypto_cipher", text);
            true
        }
        _ => true,
    }
}

/// Reports timeouts that contradict each other.
fn check_times(totem: &TotemConfig, values: &Values<'_>, found: &mut Findings<'_>) {
    let suspect = totem.heartbeat_suspect.unwrap_or(Duration::from_millis(250));
    let interval = totem.heartbeat_interval.unwrap_or(Duration::from_millis(50));
    if suspect < interval * 2 {
        let (line, name) = if totem.heartbeat_suspect.is_some() {
            (values.line("heartbeat_suspect"), "totem.heartbeat_suspect")
        } else {
            (values.line("heartbeat_interval"), "totem.heartbeat_interval")
        };
        let problem = format!(
            "a node would be suspected after {} ms, but heartbeats are sent only every {} ms",
            suspect.as_millis(),
            interval.as_millis()
        );
        let remedy =
            "set heartbeat_suspect to at least twice heartbeat_interval, preferably five times";
        found.error(line, name, problem, remedy);
    }

    if totem.consensus.is_some_and(|c| c < totem.token) {
        let text = "shorter than the token timeout";
        found.warn(values.line("consensus"), "totem.consensus", text);
    }
}

fn read_quorum(root: &Section, nodes: &[Node], found: &mut Findings<'_>) -> Quorum {
    let values = Values::of(root, "quorum");
    let two_node = values.flag("two_node").unwrap_or(false);
    let last_man_standing = values.flag("last_man_standing").unwrap_or(false);
    let expected_votes = values.number("expected_votes");
    let has_tie_breaker = values.flag("auto_tie_breaker").unwrap_or(false);

    let votes: u64 = nodes.iter().map(|n| u64::from(n.votes)).sum();
    let expected = expected_votes.map_or(votes, u64::from);
    let has_device = has_device_section(&values);

    let wants_downscale = values.flag("allow_downscale").unwrap_or(false);
    let allow_downscale = wants_downscale && expected < votes && !has_device;
    if wants_downscale && !allow_downscale {
        let text = "has no effect: the expected votes never fall below `expected_votes`, which is the sum \
            of all votes unless it is set lower and no quorum device is configured";
        found.warn(values.line("allow_downscale"), "quorum.allow_downscale", text);
    }

    let shrinks = last_man_standing || allow_downscale;
    let quorum = Quorum {
        enabled: values.get("provider").is_some(),
        expected_votes,
        two_node,
        wait_for_all: values.flag("wait_for_all").unwrap_or(two_node || shrinks),
        auto_tie_breaker: has_tie_breaker.then(|| read_tie_breaker(&values, nodes, found)),
        last_man_standing,
        allow_downscale,
        last_man_standing_window: values
            .millis("last_man_standing_window")
            .unwrap_or(Duration::from_secs(10)),
        device: None,
    };

    // Report the options that cannot be combined.
    if two_node && !nodes.is_empty() && (nodes.len() > 2 || expected != 2) {
        let problem = format!("{} nodes with {expected} expected votes, not 2", nodes.len());
        let remedy = "remove `two_node` unless there are exactly two nodes with one vote each";
        found.error(values.line("two_node"), "quorum.two_node", problem, remedy);
    }
    for (name, on) in [
        ("two_node", two_node),
        ("auto_tie_breaker", has_tie_breaker),
        ("last_man_standing", last_man_standing),
    ] {
        if has_device && on {
            let problem = "cannot be combined with a quorum device, which supersedes it";
            let remedy = format!("remove `{name}`, or the section `device`");
            found.error(values.line(name), &format!("quorum.{name}"), problem, remedy);
        }
    }

    if shrinks && !quorum.wait_for_all {
        let text = "with `last_man_standing` or `allow_downscale`, two partitions can be quorate unless \
            this option is enabled";
        found.warn(values.line("wait_for_all"), "quorum.wait_for_all", text);
    }
    if two_node && has_tie_breaker {
        let problem = "cannot be combined with `two_node`, which keeps both partitions quorate";
        let remedy = "remove one of them";
        found.error(values.line("auto_tie_breaker"), "quorum.auto_tie_breaker", problem, remedy);
    }
    if !quorum.enabled && !values.sections.is_empty() {
        let text = "no provider is configured: every partition is quorate";
        found.warn(values.line("provider"), "quorum.provider", text);
    }
    quorum
}

fn has_device_section(quorum: &Values<'_>) -> bool {
    let mut subsections = quorum.sections.iter().flat_map(|section| &section.sections);
    subsections.any(|section| section.name == "device")
}

/// Rejects vote-only nodes together with options that change what a quorum is. Such nodes do not know the cluster's
/// history, so the set of nodes required to proceed is only defined when quorum is a majority of all votes.
fn check_votes_only(root: &Section, nodes: &[Node], found: &mut Findings<'_>) {
    let Some(first) = nodes.iter().find(|n| n.votes_only) else { return };
    let name = "nodelist.node.votes_only";
    if nodes.iter().all(|n| n.votes_only) {
        let remedy = "remove `votes_only` from the nodes that should run resources";
        found.error(first.line, name, "no node would run resources", remedy);
    }

    let values = Values::of(root, "quorum");
    let has_device = has_device_section(&values);
    let votes: u64 = nodes.iter().map(|n| u64::from(n.votes)).sum();
    for (other, on) in [
        ("expected_votes", values.number("expected_votes").is_some_and(|n| u64::from(n) != votes)),
        ("last_man_standing", values.flag("last_man_standing").unwrap_or(false)),
        ("allow_downscale", values.flag("allow_downscale").unwrap_or(false)),
        ("device", has_device),
    ] {
        if on {
            let problem = format!("cannot be combined with `{other}` in the section `quorum`");
            found.error(first.line, name, problem, "remove one of them");
        }
    }
}

fn read_tie_breaker(values: &Values<'_>, nodes: &[Node], found: &mut Findings<'_>) -> TieBreaker {
    let text = values.text("auto_tie_breaker_node").unwrap_or_else(|| "lowest".to_owned());
    match text.as_str() {
        "lowest" => return TieBreaker::Lowest,
        "highest" => return TieBreaker::Highest,
        _ => {}
    }

    let ids: Option<Vec<NodeId>> =
        text.split_whitespace().map(|w| w.parse().ok().map(NodeId)).collect();
    match ids {
        Some(ids) if ids.iter().all(|id| nodes.iter().any(|n| n.id == *id)) => {
            if ids.len() > 1 {
                let text = "only the first node is used: a node that appears to be down may be in the \
                    other partition, and then both partitions would have quorum";
                found.warn(
                    values.line("auto_tie_breaker_node"),
                    "quorum.auto_tie_breaker_node",
                    text,
                );
            }
            TieBreaker::List(ids)
        }
        _ => {
            found.error(
                values.line("auto_tie_breaker_node"),
                "quorum.auto_tie_breaker_node",
                format!("\"{text}\" is not `lowest`, `highest` or a list of configured node ids"),
                "use, for example, `auto_tie_breaker_node: lowest`",
            );
            TieBreaker::Lowest
        }
    }
}
