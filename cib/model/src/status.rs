//! The recorded status: node states and operation history.

use std::fmt;
use std::sync::Arc;

use cib_xml::{Attr, Doc, Node, NodeId};
use smallvec::SmallVec;

use crate::attrs::Str;
use crate::nvpair::Blocks;
use crate::reader::Reader;
use crate::text::{scan_int, scan_prefix};

/// How the execution of an operation ended, apart from the agent's exit status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExecStatus {
    Unknown,
    Pending,
    Done,
    Cancelled,
    TimedOut,
    NotSupported,
    Error,
    ErrorHard,
    ErrorFatal,
    NotInstalled,
    NotConnected,
    Invalid,
    NoFenceDevice,
    NoSecrets,
}

impl ExecStatus {
    /// Converts a recorded status code; `None` if it is unknown.
    pub fn from_code(code: i32) -> Option<ExecStatus> {
        Some(match code {
            -2 => ExecStatus::Unknown,
            -1 => ExecStatus::Pending,
            0 => ExecStatus::Done,
            1 => ExecStatus::Cancelled,
            2 => ExecStatus::TimedOut,
            3 => ExecStatus::NotSupported,
            4 => ExecStatus::Error,
            5 => ExecStatus::ErrorHard,
            6 => ExecStatus::ErrorFatal,
            7 => ExecStatus::NotInstalled,
            8 => ExecStatus::NotConnected,
            9 => ExecStatus::Invalid,
            10 => ExecStatus::NoFenceDevice,
            11 => ExecStatus::NoSecrets,
            _ => return None,
        })
    }
}

/// One `<lrm_rsc_op>`.
#[derive(Clone, Debug)]
pub struct HistoryOp {
    /// Interval in milliseconds.
    pub interval_ms: u32,
    /// The exit status that was expected, from the transition key; -1 without a key.
    pub target_rc: i32,
    /// Call id; -1 for a pending operation.
    pub call_id: i32,
    /// Exit status, if it is a number.
    pub rc: Option<i32>,
    /// Execution status as a number, if it is one.
    pub status: Option<i32>,
    /// The operation name, if it is a common one.
    usual: Option<&'static str>,
    /// See [`HistoryOp::is_last_failure`].
    last_failure: Option<bool>,
    recorded: Recorded,
}

/// A handle to a history element. History makes up most of a CIB and is rarely read in full, so its strings
/// stay in the document.
#[derive(Clone)]
struct Recorded {
    source: Arc<HistorySource>,
    element: NodeId,
}

/// The document that a history is read from, with the positions of the relevant attribute names.
pub(crate) struct HistorySource {
    doc: Arc<Doc>,
    words: [Option<u32>; LazyAttr::NAMES.len()],
    /// Maps each attribute name to its eagerly parsed field, if any.
    facts: Vec<Option<ParsedAttr>>,
}

/// Attributes that are read lazily, as written.
#[derive(Clone, Copy)]
enum LazyAttr {
    Id,
    Operation,
    Key,
    Magic,
    OnNode,
    ExitReason,
    Digest,
    RestartDigest,
    SecureDigest,
    ForceRestart,
    SecureParams,
    FeatureSet,
    FenceHeld,
    MigrateSource,
    MigrateTarget,
    LastRcChange,
    ExecTime,
    QueueTime,
    Class,
    Provider,
    Type,
    Container,
    UntoldStart,
    UntoldPromotion,
    ShutdownLock,
}

impl LazyAttr {
    /// The attribute names, in the order above.
    const NAMES: [&str; LazyAttr::ShutdownLock as usize + 1] = [
        "id",
        "operation",
        "operation_key",
        "transition-magic",
        "on_node",
        "exit-reason",
        "op-digest",
        "op-restart-digest",
        "op-secure-digest",
        "op-force-restart",
        "op-secure-params",
        "crm_feature_set",
        "fence-held",
        "migrate_source",
        "migrate_target",
        "last-rc-change",
        "exec-time",
        "queue-time",
        "class",
        "provider",
        "type",
        "container",
        "untold-start",
        "untold-promote",
        "shutdown-lock",
    ];
}

/// Common operation names, most frequent first. These need no later lookup.
const USUAL: [&str; 7] =
    ["monitor", "start", "stop", "promote", "demote", "migrate_to", "migrate_from"];

/// Attributes of an `<lrm_rsc_op>` that are parsed eagerly.
#[derive(Clone, Copy)]
enum ParsedAttr {
    Id,
    Interval,
    CallId,
    Rc,
    Status,
    Key,
    Operation,
}

impl ParsedAttr {
    fn named(name: &str) -> Option<ParsedAttr> {
        Some(match name {
            "id" => ParsedAttr::Id,
            "interval" => ParsedAttr::Interval,
            "call-id" => ParsedAttr::CallId,
            "rc-code" => ParsedAttr::Rc,
            "op-status" => ParsedAttr::Status,
            "transition-key" => ParsedAttr::Key,
            "operation" => ParsedAttr::Operation,
            _ => return None,
        })
    }
}

impl HistorySource {
    pub(crate) fn new(doc: &Arc<Doc>) -> Arc<HistorySource> {
        let mut words = [None; LazyAttr::NAMES.len()];
        let mut facts = Vec::new();
        for (number, name) in (0..).zip(doc.names()) {
            if let Some(word) = LazyAttr::NAMES.iter().position(|known| *known == name) {
                words[word] = Some(number);
            }
            facts.push(ParsedAttr::named(name));
        }
        Arc::new(HistorySource { doc: doc.clone(), words, facts })
    }
}

impl Recorded {
    fn new(node: Node<'_>, source: &Arc<HistorySource>) -> Recorded {
        Recorded { source: source.clone(), element: node.id() }
    }

    fn attrs(&self) -> impl Iterator<Item = Attr<'_>> {
        self.source.doc.node(self.element).numbered_attrs()
    }

    fn word(&self, word: LazyAttr) -> Option<&str> {
        let name = self.source.words[word as usize]?;
        self.source.doc.node(self.element).numbered_attr(name)
    }
}

impl fmt::Debug for Recorded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.attrs().map(|attr| (attr.name(), attr.value()))).finish()
    }
}

impl HistoryOp {
    pub fn id(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::Id)
    }

    /// Whether it is the entry for an operation's last failure (`ID_last_failure_0`); `None` if it has no id.
    pub fn is_last_failure(&self) -> Option<bool> {
        self.last_failure
    }

    /// Name of the operation.
    pub fn operation(&self) -> Option<&str> {
        self.usual.or_else(|| self.recorded.word(LazyAttr::Operation))
    }

    /// The operation key, or the id for old entries without one.
    pub fn key(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::Key).filter(|key| !key.is_empty()).or_else(|| self.id())
    }

    /// The transition magic.
    pub fn magic(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::Magic)
    }

    /// Node that it ran on, as recorded.
    pub fn on_node(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::OnNode)
    }

    /// The agent's failure message.
    pub fn exit_reason(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::ExitReason)
    }

    /// Whether fencing is withheld for this failure because it did not help on another node.
    pub fn is_fence_held(&self) -> bool {
        self.recorded.word(LazyAttr::FenceHeld) == Some("true")
    }

    /// Digest over all parameters.
    pub fn digest(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::Digest)
    }

    /// Digest over parameters that need a restart.
    pub fn restart_digest(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::RestartDigest)
    }

    /// Digest over parameters that are not secret.
    pub fn secure_digest(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::SecureDigest)
    }

    /// Names of parameters that need a restart.
    pub fn force_restart(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::ForceRestart)
    }

    /// Names of secret parameters.
    pub fn secure_params(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::SecureParams)
    }

    /// Feature set of the node that recorded it.
    pub fn feature_set(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::FeatureSet)
    }

    /// A migration's source node.
    pub fn migrate_source(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::MigrateSource)
    }

    /// A migration's target node.
    pub fn migrate_target(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::MigrateTarget)
    }

    /// When the result changed last, seconds since the epoch.
    pub fn last_rc_change(&self) -> Option<i64> {
        self.recorded.word(LazyAttr::LastRcChange).and_then(scan_int)
    }

    /// Execution time in milliseconds, as written.
    pub fn exec_time(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::ExecTime)
    }

    /// Queue time in milliseconds, as written.
    pub fn queue_time(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::QueueTime)
    }

    /// Whether this is a probe.
    pub fn is_probe(&self) -> bool {
        self.interval_ms == 0 && self.usual == Some("monitor")
    }

    /// Whether this probe failed because the service is not installed or cannot run on the node, which counts
    /// as "not running" instead of "failed".
    pub fn is_masked_probe_failure(&self) -> bool {
        self.is_probe() && (matches!(self.rc, Some(2 | 5)) || self.status == Some(7))
    }

    /// Transition number and sender, from the magic (`status:rc;key`).
    pub fn transition(&self) -> Option<(i64, &str)> {
        let (_, key) = self.magic()?.split_once(';')?;
        decode_key(key).map(|(transition, _, sender)| (transition, sender.trim()))
    }

    fn read(node: Node<'_>, source: &Arc<HistorySource>) -> HistoryOp {
        let mut op = HistoryOp {
            interval_ms: 0,
            target_rc: -1,
            call_id: -1,
            rc: None,
            status: None,
            usual: None,
            last_failure: None,
            recorded: Recorded::new(node, source),
        };
        for attr in node.numbered_attrs() {
            let Some(fact) = source.facts[attr.name_index()] else { continue };
            let value = attr.value();
            match fact {
                ParsedAttr::Id => op.last_failure = Some(value.ends_with("_last_failure_0")),
                ParsedAttr::Interval => {
                    let interval = scan_int(value).and_then(|n| u32::try_from(n).ok());
                    op.interval_ms = interval.unwrap_or(0);
                }
                ParsedAttr::CallId => op.call_id = scan_int(value).map_or(-1, clamped),
                ParsedAttr::Rc => op.rc = scan_int(value).map(clamped),
                ParsedAttr::Status => op.status = scan_int(value).map(clamped),
                ParsedAttr::Key => op.target_rc = decode_key(value).map_or(-1, |d| clamped(d.1)),
                ParsedAttr::Operation => op.usual = USUAL.into_iter().find(|name| *name == value),
            }
        }
        op
    }
}

fn clamped(number: i64) -> i32 {
    i32::try_from(number).unwrap_or(if number < 0 { i32::MIN } else { i32::MAX })
}

/// Transition, expected exit status and sender of a transition key
/// (`action:transition:rc:uuid`).
fn decode_key(key: &str) -> Option<(i64, i64, &str)> {
    let mut rest = key;
    let mut number = || {
        let (number, after) = scan_prefix(rest)?;
        rest = after.strip_prefix(':').or_else(|| after.split_once(':').map(|(_, rest)| rest))?;
        Some(number)
    };
    let (_action, transition, rc) = (number()?, number()?, number()?);
    Some((transition, rc, rest))
}

/// The exit status that a transition key expects.
pub fn expected_status(key: &str) -> Option<i32> {
    decode_key(key).map(|(_, status, _)| clamped(status))
}

/// One `<lrm_resource>`.
#[derive(Clone, Debug)]
pub struct ResourceHistory {
    /// Operations in document order. Usually just a probe, since most resources do not run on most nodes.
    pub ops: SmallVec<[HistoryOp; 1]>,
    recorded: Recorded,
}

impl ResourceHistory {
    fn read(node: Node<'_>, source: &Arc<HistorySource>) -> ResourceHistory {
        let ops = node.children_named("lrm_rsc_op").map(|op| HistoryOp::read(op, source));
        let mut ops: SmallVec<_> = ops.collect();
        // Spare capacity would dominate the model's memory use.
        ops.shrink_to_fit();
        ResourceHistory { ops, recorded: Recorded::new(node, source) }
    }

    /// The resource's id as the executor knows it.
    pub fn id(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::Id)
    }

    /// Class of the agent.
    pub fn class(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::Class)
    }

    /// Provider of the agent.
    pub fn provider(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::Provider)
    }

    /// Name of the agent.
    pub fn agent(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::Type)
    }

    /// The container that it ran in.
    pub fn container(&self) -> Option<&str> {
        self.recorded.word(LazyAttr::Container)
    }

    /// When the resource was locked to this node, seconds since the epoch, 0 if it was not.
    pub fn shutdown_lock(&self) -> i64 {
        self.recorded.word(LazyAttr::ShutdownLock).and_then(scan_int).unwrap_or(0)
    }

    /// Which of `start` and `promote` still have to be notified to the clone's instances.
    pub fn untold(&self) -> impl Iterator<Item = &'static str> {
        let known = [("start", LazyAttr::UntoldStart), ("promote", LazyAttr::UntoldPromotion)];
        let untold =
            known.into_iter().filter(move |(_, word)| self.recorded.word(*word) == Some("true"));
        untold.map(|(name, _)| name)
    }

    /// All attributes of the element.
    pub fn attrs(&self) -> Vec<(Str, Str)> {
        self.recorded.attrs().map(|attr| (attr.name().into(), attr.value().into())).collect()
    }
}

/// A node's complete operation history.
pub type NodeHistory = Vec<ResourceHistory>;

/// One `<node_state>`.
#[derive(Clone, Debug)]
pub struct NodeState {
    pub id: Option<Str>,
    pub name: Option<Str>,
    /// Whether, or since when, it is a member of the cluster layer.
    pub in_ccm: Option<Str>,
    /// Whether, or since when, its controller is online.
    pub crmd: Option<Str>,
    /// The join state.
    pub join: Option<Str>,
    /// The expected state.
    pub expected: Option<Str>,
    /// For remote nodes: whether the connection was put into maintenance.
    pub in_maintenance: bool,
    /// For remote nodes: whether it was fenced since the last connection.
    pub fenced: bool,
    /// See [`crate::write::Update::JoinedWithoutQuorum`].
    pub joined_without_quorum: bool,
    /// Transient attributes, if there is such a section.
    pub transient: Option<Blocks>,
    /// Transient utilization.
    pub utilization: Blocks,
    /// Operation history, if there is such a section.
    pub history: Option<NodeHistory>,
}

impl NodeState {
    pub(crate) fn read(
        reader: &Reader<'_>,
        source: &Arc<HistorySource>,
        node: Node<'_>,
    ) -> NodeState {
        let owned = |name: &str| node.attr(name).map(Str::from);
        let number = |name: &str| node.attr(name).and_then(scan_int).unwrap_or(0);
        let transient = node.child("transient_attributes");
        let history = node.child("lrm").and_then(|l| l.child("lrm_resources"));
        NodeState {
            id: owned("id"),
            name: owned("uname"),
            in_ccm: owned("in_ccm"),
            crmd: owned("crmd"),
            join: owned("join"),
            expected: owned("expected"),
            in_maintenance: number("node_in_maintenance") > 0,
            fenced: number("node_fenced") > 0,
            joined_without_quorum: number("joined_without_quorum") > 0,
            transient: transient.map(|t| Blocks::read(reader, t, "instance_attributes", "")),
            utilization: transient
                .map(|t| Blocks::read(reader, t, "utilization", ""))
                .unwrap_or_default(),
            history: history.map(|h| {
                let entries = h.children_named("lrm_resource");
                let mut list = Vec::with_capacity(entries.clone().count());
                list.extend(entries.map(|entry| ResourceHistory::read(entry, source)));
                list
            }),
        }
    }
}

/// Resource, operation and interval of an operation key.
pub fn parse_op_key(key: &str) -> Option<(&str, &str, u32)> {
    let (rest, interval) = key.rsplit_once('_')?;
    let interval = interval.parse().ok()?;
    for name in ["migrate_from", "migrate_to"] {
        if let Some(rsc) = rest.strip_suffix(name).and_then(|r| r.strip_suffix('_')) {
            return (!rsc.is_empty()).then_some((rsc, name, interval));
        }
    }
    let (rsc, name) = rest.rsplit_once('_')?;
    for phase in ["_pre_notify", "_post_notify", "_confirmed-pre_notify", "_confirmed-post_notify"]
    {
        if let Some(base) = rsc.strip_suffix(phase) {
            return Some((base, &rest[base.len() + 1..], interval));
        }
    }
    (!rsc.is_empty()).then_some((rsc, name, interval))
}
