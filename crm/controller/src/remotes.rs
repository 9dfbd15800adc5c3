//! The remote node state that every member tracks.
//!
//! A remote node runs only an executor. The member that runs its connection resource (the connection host, or
//! router) executes operations there and maintains the node's history in the CIB. The connection may move,
//! and the connection host may be lost while the remote node's resources keep running. All members therefore
//! replicate:
//! - the resources that may be running there: an activating operation is recorded as pending in the CIB, and
//!   then requested with a message that is delivered only once all members have it;
//! - their start parameters, which a stop needs: all members track the requests and results.
//!
//! This state is an over-approximation: a new connection probes all of it.

use std::collections::BTreeMap;

use crm_executor::{Operation, Started, StartedWith};
use membership_base::NodeId;

use crate::fate::Fate;
use crate::history::succeeded;
use crate::{Fenced, Hello, WireReport};

/// The parameters that tell an agent in a guest node where that runs.
const PLACEMENT: [&str; 2] = ["CRM_meta_physical_host", "CRM_meta_container_attribute_target"];

/// The remote nodes, by name, which is also the id of the connection resource.
#[derive(Default)]
pub(crate) struct Remotes {
    routers: BTreeMap<String, NodeId>,
    started: BTreeMap<String, Started>,
    fates: BTreeMap<String, Fate>,
    /// The [`PLACEMENT`] of the last operation on each node that had one.
    placements: BTreeMap<String, Vec<(String, String)>>,
    /// The nodes that have come up or gone down, until that is reported.
    news: Vec<(String, bool)>,
}

/// The effect of a finished operation on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Connected {
    /// Newly established; the remote node's state is unknown.
    New,
    /// Moved here from another member.
    Moved,
    /// Closed.
    Ended,
}

impl Connected {
    /// The change that a successful operation on a connection has made.
    pub(crate) fn by(report: &WireReport) -> Option<Connected> {
        let operation = &report.operation;
        if !operation.agent.is_remote_connection() || !succeeded(report) {
            return None;
        }
        match operation.action.as_str() {
            "start" => Some(Connected::New),
            "migrate_from" => Some(Connected::Moved),
            "stop" => Some(Connected::Ended),
            _ => None,
        }
    }
}

impl Remotes {
    /// The member that is connected to a remote node.
    pub(crate) fn router(&self, node: &str) -> Option<NodeId> {
        self.routers.get(node).copied()
    }

    /// The connected remote nodes, each with its connection host.
    pub(crate) fn connected(&self) -> impl Iterator<Item = (&String, NodeId)> {
        self.routers.iter().map(|(node, router)| (node, *router))
    }

    /// A new view begins.
    pub(crate) fn enter(&mut self, members: &[NodeId]) {
        self.routers.retain(|_, router| members.contains(router));
    }

    /// The start parameters that one member of each transitional set broadcasts.
    pub(crate) fn start_params(&self) -> BTreeMap<String, BTreeMap<String, StartedWith>> {
        let known = self.started.iter().filter(|(_, started)| !started.all().is_empty());
        known.map(|(node, started)| (node.clone(), started.all().clone())).collect()
    }

    /// Merges a member's join message, which is authoritative for its own connections.
    pub(crate) fn greeted(&mut self, sender: NodeId, hello: &Hello) {
        self.routers.retain(|_, router| *router != sender);
        self.routers.extend(hello.connected.iter().map(|node| (node.clone(), sender)));
        // These nodes came up earlier, and other members have already reported that.
        for node in &hello.connected {
            self.fates.entry(node.clone()).or_default().connected();
        }
        for (node, started) in &hello.started_remotely {
            self.started.entry(node.clone()).or_default().learn(started.clone());
        }
    }

    /// Records that a connection host was asked to run this operation on a remote node.
    pub(crate) fn ordered(&mut self, node: &str, operation: &Operation) {
        self.started.entry(node.to_owned()).or_default().ordered(operation);

        let placement =
            operation.params.iter().filter(|(name, _)| PLACEMENT.contains(&name.as_str()));
        let placement: Vec<(String, String)> = placement.cloned().collect();
        if !placement.is_empty() {
            self.placements.insert(node.to_owned(), placement);
        }
    }

    pub(crate) fn placement(&self, node: &str) -> Vec<(String, String)> {
        self.placements.get(node).cloned().unwrap_or_default()
    }

    /// Records that a resource is being migrated to a remote node.
    pub(crate) fn expect(&mut self, node: &str, migration: &Operation) {
        self.started.entry(node.to_owned()).or_default().expect(migration);
    }

    pub(crate) fn added(&mut self, node: &str) {
        if self.started_on(node).is_empty() && !self.fate(node).is_connected() {
            self.fates.entry(node.to_owned()).or_default().added();
        }
    }

    /// Records the result of an operation on a remote node.
    pub(crate) fn ended(&mut self, report: &WireReport) {
        let started = self.started.entry(report.node.clone()).or_default();
        let _ = started.ended(&report.operation, &report.outcome);
    }

    /// Records a change of the connection to a remote node.
    pub(crate) fn connection(&mut self, node: &str, member: NodeId, change: Connected) {
        match change {
            Connected::New | Connected::Moved => {
                self.routers.insert(node.to_owned(), member);
                self.change(node, Fate::connected);
            }
            Connected::Ended => self.lost(node, member),
        }
    }

    /// Records that a member has lost its connection to a remote node.
    pub(crate) fn lost(&mut self, node: &str, member: NodeId) {
        if self.router(node) == Some(member) {
            self.routers.remove(node);
            self.change(node, Fate::disconnected);
        }
    }

    pub(crate) fn fate(&self, node: &str) -> Fate {
        self.fates.get(node).copied().unwrap_or_default()
    }

    /// Takes the result of a fence operation. Returns whether it shows that the node is down.
    pub(crate) fn fence_ended(&mut self, fenced: &Fenced) -> bool {
        let is_down = self.change(&fenced.target, |fate| fate.fence_ended(fenced, None));
        if is_down {
            self.started.remove(&fenced.target);
        }
        is_down
    }

    pub(crate) fn guest_stopped(&mut self, node: &str) {
        self.change(node, Fate::guest_stopped);
        self.started.remove(node);
    }

    fn change<T>(&mut self, node: &str, transition: impl FnOnce(&mut Fate) -> T) -> T {
        let mut fate = self.fate(node);
        let was_up = fate.is_connected();
        let result = transition(&mut fate);

        if fate.is_connected() != was_up {
            self.news.push((node.to_owned(), fate.is_connected()));
        }
        // A client may fence any name, so only a node that has answered gets a record.
        if fate.is_connected() || self.fates.contains_key(node) {
            self.fates.insert(node.to_owned(), fate);
        }
        result
    }

    /// The remote nodes that have come up or gone down since the last call, in order.
    pub(crate) fn take_state_changes(&mut self) -> Vec<(String, bool)> {
        std::mem::take(&mut self.news)
    }

    /// The resources that may be running on a remote node.
    pub(crate) fn started_on(&self, node: &str) -> BTreeMap<String, StartedWith> {
        self.started.get(node).map(|started| started.all().clone()).unwrap_or_default()
    }
}
