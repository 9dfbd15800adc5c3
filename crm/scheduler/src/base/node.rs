//! The scheduler's node type.

use cib_model::{Attrs, Str};
use rustc_hash::FxHashMap;

use super::RscIx;
use super::names::Sym;
use super::table::Slot;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeKind {
    Cluster,
    /// A remote or guest node.
    Remote,
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) id: Str,
    pub(crate) name: Str,
    pub(crate) kind: NodeKind,
    /// The initial values for this node in every row.
    pub(crate) base: Slot,
    pub(crate) attrs: Attrs,
    pub(crate) capacity: Vec<(Str, i32)>,
    /// Whether the node has resource failure attributes.
    pub(crate) has_failures: bool,
    pub(crate) online: bool,
    pub(crate) shutdown: bool,
    pub(crate) unclean: bool,
    pub(crate) pending: bool,
    pub(crate) maintenance: bool,
    pub(crate) standby: bool,
    /// Standby because an operation failed.
    pub(crate) fail_standby: bool,
    pub(crate) seen: bool,
    pub(crate) expected_up: bool,
    /// Whether the node's history has been unpacked.
    pub(crate) unpacked: bool,
    /// Whether the node's connection must be reset, or its guest resource recovered.
    pub(crate) remote_reset: bool,
    pub(crate) remote_fenced: bool,
    /// Whether the cluster was connected to the node and has not recorded a disconnect.
    pub(crate) connected: bool,
    /// Whether the node's executor has been notified of maintenance mode.
    pub(crate) remote_maint: bool,
    pub(crate) probes_allowed: bool,
    pub(crate) running: Vec<RscIx>,
    /// The connection, for remote nodes.
    pub(crate) remote: Option<RscIx>,
    /// Sum of the priorities of its active resources.
    pub(crate) priority: i32,
    pub(crate) digests: FxHashMap<(RscIx, Sym, u32), Digests>,
}

impl Node {
    pub(crate) fn new(id: &str, name: &str, kind: NodeKind, score: i32) -> Node {
        let mut attrs = Attrs::new();
        let kind_text = if kind == NodeKind::Remote { "remote" } else { "cluster" };
        attrs.set("#kind", kind_text);
        Node {
            id: id.into(),
            name: name.into(),
            kind,
            base: Slot { present: true, score, ..Slot::default() },
            attrs,
            capacity: Vec::new(),
            online: false,
            shutdown: false,
            unclean: false,
            pending: false,
            has_failures: false,
            maintenance: false,
            standby: false,
            fail_standby: false,
            seen: false,
            expected_up: false,
            unpacked: false,
            remote_reset: false,
            remote_fenced: false,
            connected: false,
            remote_maint: false,
            probes_allowed: true,
            running: Vec::new(),
            remote: None,
            priority: 0,
            digests: FxHashMap::default(),
        }
    }
}

/// The result of comparing digests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DigestMatch {
    Match,
    /// Some parameter changed.
    Mismatch,
    /// A parameter that requires a restart changed.
    Restart,
    /// No digest was recorded.
    Unknown,
}

/// Digests of an operation's parameters.
#[derive(Clone, Debug)]
pub(crate) struct Digests {
    pub(crate) matches: DigestMatch,
    pub(crate) all: Str,
    pub(crate) secure: Option<Str>,
    pub(crate) restart: Option<Str>,
}
